import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { BrokerError, PUBLISH_TIMEOUT_MS } from '../../../../../src/common/ports/broker-publisher.ts';
import {
  ReconnectingPublisher,
  type Send,
  type Session,
} from '../../../../../src/platform/runtime/brokers/reconnecting-publisher.ts';

const MESSAGE = { key: 'bucket/key', body: new Uint8Array(), id: 'id' };

function setUp(connect: () => Promise<Send>): { sessions: Session[]; publish: () => Promise<unknown>; close(): void } {
  const sessions: Session[] = [];
  const publisher = new ReconnectingPublisher(
    (session) => {
      sessions.push(session);
      return connect();
    },
    ['hunter2', ''],
  );
  const publish = (): Promise<unknown> => publisher.publish(MESSAGE).catch((error: unknown) => error);
  return { sessions, publish, close: () => void publisher.close() };
}

const connectWith = (send: Send) => (): Promise<Send> => Promise.resolve(send);
const confirm: Send = () => Promise.resolve();
const hang: Send = () => new Promise(() => undefined);

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

test('the first messages share one connection', async () => {
  const { sessions, publish } = setUp(connectWith(confirm));
  expect(sessions).toHaveLength(0);
  expect(await Promise.all([publish(), publish()])).toEqual([undefined, undefined]);
  expect(sessions).toHaveLength(1);
});

test('a timeout closes the connection and fails every message on it', async () => {
  const { sessions, publish } = setUp(connectWith(hang));
  const first = publish();
  await jest.advanceTimersByTimeAsync(PUBLISH_TIMEOUT_MS - 1);
  const second = publish();
  await jest.advanceTimersByTimeAsync(1);
  expect(await Promise.all([first, second])).toEqual([expect.any(BrokerError), expect.any(BrokerError)]);
  expect(sessions[0]?.signal.aborted).toBe(true);
});

test('a message that timed out is not sent when the connection completes', async () => {
  const connection = Promise.withResolvers<Send>();
  const send = jest.fn(confirm);
  void setUp(() => connection.promise).publish();
  await jest.advanceTimersByTimeAsync(PUBLISH_TIMEOUT_MS);
  connection.resolve(send);
  await jest.advanceTimersByTimeAsync(1);
  expect(send).not.toHaveBeenCalled();
});

test('connection attempts back off to one every five seconds', async () => {
  const { sessions, publish } = setUp(() => Promise.reject(new Error('refused')));
  const countAttempts = async (): Promise<number> => {
    for (let i = 0; i < 40; i++) await publish().then(() => jest.advanceTimersByTime(500));
    return sessions.splice(0).length;
  };
  await countAttempts();
  expect(await countAttempts()).toBe(4);
});

test('the loss of an idle connection fails no message', async () => {
  const { sessions, publish } = setUp(connectWith(confirm));
  await publish();
  sessions[0]?.fail(new Error('idle'));
  expect(await publish()).toBeUndefined();
});

test('a rejection keeps the connection', async () => {
  const { sessions, publish } = setUp(connectWith(() => Promise.reject(new BrokerError('too large', true))));
  expect(await publish()).toMatchObject({ isRejection: true });
  expect(sessions[0]?.signal.aborted).toBe(false);
});

test('an error names its causes, without secrets or control characters', async () => {
  const { publish } = setUp(() => Promise.reject(new Error('Failed.', { cause: new Error('bad\r\nhunter2') })));
  expect(await publish()).toMatchObject({ message: 'Failed: bad ***' });
});

test('close fails current and later messages, and leaves no timer', async () => {
  const { sessions, publish, close } = setUp(connectWith(hang));
  const result = publish();
  close();
  expect(await result).toBeInstanceOf(BrokerError);
  jest.advanceTimersByTime(1_000);
  expect(await publish()).toBeInstanceOf(BrokerError);
  expect([sessions.length, jest.getTimerCount()]).toEqual([1, 0]);
});
