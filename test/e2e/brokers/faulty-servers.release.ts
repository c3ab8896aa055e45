/** The drivers against servers that hang or break the protocol. */
import { subscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import type { Worker } from 'node:worker_threads';
import { expect, test } from '@jest/globals';
import { brokerDefinitionSchema } from '../../../src/common/domain/targets/broker.ts';
import { createBrokerPublisher } from '../../../src/platform/runtime/brokers/create-publisher.ts';
import { waitUntil } from '../../support/real-cluster.ts';

const PASSWORD = 'example-password';
const sasl = { username: 'dht', password: PASSWORD };
const TARGETS = {
  kafka: (address: string) => ({ brokers: [address], topic: 'events', sasl }),
  amqp: (address: string) => ({ url: `amqp://dht:${PASSWORD}@${address}`, routingKey: 'events' }),
  nats: (address: string) => ({ servers: [address], subject: 'events', ...sasl }),
};
const TYPES = ['kafka', 'amqp', 'nats'] as const;

/** Returns the error of a message to this server, once the driver has closed every connection. */
async function publishTo(type: keyof typeof TARGETS, serve: (socket: Socket) => void, changes = {}): Promise<string> {
  const sockets = new Set<Socket>();
  await using server = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => undefined).on('close', () => sockets.delete(socket));
    serve(socket.resume());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const target = TARGETS[type](`127.0.0.1:${(server.address() as AddressInfo).port}`);
  const publisher = createBrokerPublisher(brokerDefinitionSchema.parse({ type, name: 'test', ...target, ...changes }));
  const result = await publisher.publish({ key: 'key', body: Buffer.from('{}'), id: 'id' }).catch(String);
  await waitUntil(() => Promise.resolve(sockets.size === 0), 30_000, 'the connections are closed');
  return result ?? 'confirmed';
}

/** Responds to each chunk with the next reply. */
function replyWith(...replies: readonly (string | Buffer)[]): (socket: Socket) => void {
  return (socket) => {
    const remaining = [...replies];
    socket.on('data', () => socket.write(remaining.shift() ?? ''));
  };
}

function encodeAmqpMethod(hex: string): Buffer {
  const payload = hex.replaceAll(' ', '');
  return Buffer.from(`010000${(payload.length / 2).toString(16).padStart(8, '0')}${payload}ce`, 'hex');
}

test('a silent server causes a timeout', async () => {
  const errors = await Promise.all(TYPES.map((type) => publishTo(type, () => undefined)));
  expect(errors).toEqual(TYPES.map(() => expect.stringMatching(/No confirmation|timed? ?out/i)));
});

test.each(TYPES)('%s fails on a reset', async (type) => {
  expect(await publishTo(type, (socket) => socket.resetAndDestroy())).toMatch(/^Error/);
});

test.each(TYPES)('%s fails on an HTTP server', async (type) => {
  expect(await publishTo(type, (socket) => socket.end('HTTP/1.1 400 Bad Request\r\n\r\n'))).toMatch(/^Error/);
});

test("an exception from the Kafka library's event handler fails the message", async () => {
  // The response is too short for a correlation ID.
  expect(await publishTo('kafka', replyWith(Buffer.from('0000000100', 'hex')))).toMatch(/bounds|range/i);
});

test("an unhandled 'error' event of the AMQP library fails the message", async () => {
  const start = encodeAmqpMethod('000a000a 0009 00000000 00000005504c41494e 00000000');
  const tune = encodeAmqpMethod('000a001e 0000 00020000 0000');
  // The library reads the invalid frame before its caller can add a listener.
  const open = Buffer.concat([encodeAmqpMethod('000a0029 00'), Buffer.alloc(8)]);
  expect(await publishTo('amqp', replyWith(start, tune, open))).toMatch(/frame/i);
});

test('a password that the server repeats is redacted', async () => {
  const error = await publishTo('nats', (socket) => {
    socket.write('INFO {"version":"2.10.0","proto":1}\r\n');
    socket.once('data', () => socket.end(`-ERR 'bad ${PASSWORD}'\r\n`));
  });
  expect(error).toContain('bad ***');
});

test('NATS with TLS sends nothing to a server without it', async () => {
  let received = '';
  const serve = (socket: Socket): void =>
    void socket.on('data', (bytes) => (received += String(bytes))).write('INFO {"version":"2.10.0","proto":1}\r\n');
  expect(await publishTo('nats', serve, { tls: {} })).toMatch(/does not support 'tls'/);
  expect(received).toBe('');
});

/** Responds to Kafka's first request. */
function replyToKafka(hex: string): (socket: Socket) => void {
  const body = Buffer.from(hex.replaceAll(' ', ''), 'hex');
  const size = Buffer.from((4 + body.length).toString(16).padStart(8, '0'), 'hex');
  return (socket) =>
    void socket.once('data', (request: Buffer) =>
      socket.end(Buffer.concat([size, request.subarray(8, 12), body])).destroySoon(),
    );
}

const workers: Worker[] = [];
subscribe('worker_threads', (message) => workers.push((message as { worker: Worker }).worker));

/** Sends a single message, and returns the peak memory in bytes of the broker's new thread once that has ended. */
async function awaitThreadEnd(name: string, serve: (socket: Socket) => void): Promise<number> {
  const count = workers.length;
  let peakBytes = 0;
  const hasEnded = async (): Promise<boolean> => {
    const worker = workers[count];
    // The request of a thread that is being terminated may never get a reply.
    void worker?.getHeapStatistics().then(
      (heap) => (peakBytes = Math.max(peakBytes, heap.used_heap_size + heap.external_memory)),
      () => undefined,
    );
    return await Promise.resolve(worker?.threadId === -1);
  };
  const [error] = await Promise.all([
    publishTo('kafka', serve, { name, sasl: null }),
    waitUntil(hasEnded, 120_000, 'the thread has ended'),
  ]);
  // On a slow machine, the message's deadline comes first.
  expect(error).toMatch(/too much memory|No confirmation/);
  return peakBytes;
}

async function isReached(name: string): Promise<boolean> {
  return !/No confirmation|thread/.test(await publishTo('kafka', (socket) => socket.resetAndDestroy(), { name }));
}

test('a thread whose Kafka library allocates without end is replaced', async () => {
  // The response has 2^31 - 2 APIs. The size of the first one's tagged field leads back to its start.
  const serve = replyToKafka('0000 ffffffff07 000000000000 01 00 f3ffffff0f');
  const peakMib = (await awaitThreadEnd('allocating', serve)) / 2 ** 20;
  expect(peakMib).toBeGreaterThan(128);
  expect(peakMib).toBeLessThan(512);
  await waitUntil(() => isReached('allocating'), 60_000, 'the broker is reached again');
});

test('a thread whose Kafka library spins delays no other broker, and ends without a further message', async () => {
  // The first API of the response has 2^31 - 1 tagged fields, whose size of -6 leads back to their start.
  const spin = replyToKafka('0000 02 000000000000 ffffffff07 00 faffffff0f');
  const { promise: whenSpinning, resolve } = Promise.withResolvers<unknown>();
  const whenEnded = awaitThreadEnd('spinning', (socket) => spin(socket.once('data', resolve)));
  await whenSpinning;
  expect(await isReached('other')).toBe(true);
  await whenEnded;
  await waitUntil(() => isReached('spinning'), 60_000, 'the broker is reached again');
});
