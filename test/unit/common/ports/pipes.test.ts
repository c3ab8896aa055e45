import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { ByteStream } from '../../../../src/common/ports/byte-network.ts';
import { Pipes } from '../../../../src/common/ports/pipes.ts';
import { createTestClock } from '../../storage/test-disk.ts';

function record(stream: ByteStream): unknown[] {
  const events: unknown[] = [];
  stream.start({
    onBytes: (bytes) => events.push(bytes.toString()),
    onPassed: (message) => events.push(message),
    onDrain: () => events.push('drain'),
    onClose: () => events.push('close'),
  });
  return events;
}

function connect() {
  const clock = createTestClock();
  const pipes = new Pipes();
  const [dialer, listener] = [pipes.connect(clock), pipes.connect(clock)];
  const accepted: ByteStream[] = [];
  listener.listen('b', (stream) => accepted.push(stream));
  const client = assertDefined(dialer.dial('b'), 'a stream');
  // One turn for the delivery, and one for its effect on the sender.
  const settle = (): void => [1, 1].forEach((ms) => clock.advance(ms));
  settle();
  const server = assertDefined(accepted[0], 'a stream');
  return { dialer, listener, client, server, sent: record(client), received: record(server), settle };
}

test('bytes and messages arrive in order on a later turn, and before the end', () => {
  const { client, sent, received, settle } = connect();
  const message = {};
  client.write([Buffer.from('a'), Buffer.from('b')]);
  client.pass?.(message, 1);
  client.end();
  client.write([Buffer.from('late')]);
  expect(received).toEqual([]);
  settle();
  expect([sent, received]).toEqual([['close'], ['ab', message, 'close']]);
  expect(received[1]).toBe(message);
});

test('a paused receiver blocks the sender until it has caught up', () => {
  const { client, server, sent, received, settle } = connect();
  server.pause();
  expect([1, 2, 3].map((message) => client.pass?.(message, 2 ** 20))).toEqual([true, true, false]);
  settle();
  expect([sent, received, client.queuedBytes()]).toEqual([[], [], 3 * 2 ** 20]);
  server.resume();
  settle();
  expect([sent, received, client.queuedBytes()]).toEqual([['drain'], [1, 2, 3], 0]);
});

test('a node that ends loses its name, and closes its streams at both ends even if they are paused', () => {
  const { dialer, listener, client, server, sent, received, settle } = connect();
  client.pause();
  server.pass?.('lost', 1);
  listener.close();
  settle();
  expect([sent, received, dialer.dial('b')]).toEqual([['close'], ['close'], null]);
});
