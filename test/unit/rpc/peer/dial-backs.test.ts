/** The receiver of an upload opens its connection. The sender does so only if that fails. */
import { describe, expect, jest, test } from '@jest/globals';
import { KEY_BYTES, type ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import { encodeDialBack } from '../../../../src/rpc/protocol/hello.ts';
import { buildFault } from '../../../../src/rpc/protocol/message.ts';
import { encodeFakeHello } from './hello-bytes.ts';
import { runPeerSimulation, type PeerNode, type PeerSimulation } from './peer-simulation.ts';

const TOKEN = '7'.repeat(32);
const REPLY = { kind: 'reply', reply: { kind: 'stage-reply' } };

interface Pair extends PeerSimulation {
  readonly sender: PeerNode;
  readonly receiver: PeerNode;
  readonly upload: () => Promise<unknown>;
  /** The dials of the sender and of the receiver. The sender's first one is for the `dial-back` request. */
  readonly countDials: () => readonly number[];
}

async function runPair(main: (pair: Pair) => Promise<void>): Promise<void> {
  await runPeerSimulation(1, { splitProbability: 0.5 }, async (simulation) => {
    const [sender, receiver] = [await simulation.startNode('a:1', '1'), await simulation.startNode('b:1', '2')];
    receiver.handle = () => Promise.resolve({ kind: 'stage-reply', state: 'ok', length: 1 });
    const dials = [sender, receiver].map(({ endpoint }) => jest.spyOn(endpoint, 'dial'));
    const chunk = {
      kind: 'stage',
      name: 'x',
      bodyId: TOKEN as BodyId,
      freesSpace: false,
      offset: 0,
      end: null,
      chunks: [Buffer.alloc(1)],
    } as const;
    await main({
      ...simulation,
      sender,
      receiver,
      upload: () => sender.client.call(receiver.self.identity, chunk, 5000),
      countDials: () => dials.map(({ mock }) => mock.calls.length),
    });
  });
}

/** Sends frames to the sender's port. Returns whether it closes the connection, and how many bytes it replies. */
async function probe({ network, sleep }: Pair, frames: readonly Buffer[]): Promise<unknown> {
  const stream = await network.endpoint('evil:1').dial({ host: 'a', port: 1 }, 1000);
  const result = { isClosed: false, bytes: 0 };
  stream.start({
    onBytes: ({ length }) => void (result.bytes += length),
    onDrain: () => {},
    onClose: () => void (result.isClosed = true),
  });
  stream.write(frames);
  await sleep(100);
  stream.destroy();
  return { ...result };
}

describe('an upload connection', () => {
  test('is dialed by the receiver, is reused, and closes when idle', () =>
    runPair(async ({ upload, countDials, network, sleep }) => {
      expect([await upload(), await upload()]).toMatchObject([REPLY, REPLY]);
      expect(countDials()).toEqual([1, 1]);
      await sleep(70_000);
      expect([network.connectionCount('a:1'), network.connectionCount('b:1')]).toEqual([0, 0]);
    }));

  test.each<readonly [string, (pair: Pair) => void, number]>([
    ['does not know the sender as a member', ({ receiver }) => (receiver.self.isMember = false), 0],
    [
      'cannot reach the sender',
      ({ sender }) => (sender.self.identity = { ...sender.self.identity, advertise: 'a:2' }),
      1,
    ],
    ['does not reply', ({ receiver }) => (receiver.dialBack = () => new Promise(() => {})), 0],
    [
      'replies, but never connects',
      ({ receiver }) => (receiver.dialBack = () => Promise.resolve({ kind: 'dial-back-reply' })),
      0,
    ],
  ])('is dialed by the sender if the receiver %s', (_title, prepare, receiverDials) =>
    runPair(async (pair) => {
      prepare(pair);
      expect(await pair.upload()).toMatchObject(REPLY);
      expect(pair.countDials()).toEqual([2, receiverDials]);
    }),
  );

  test('is closed if it arrives after the sender has dialed', () =>
    runPair(async ({ receiver, upload, countDials, network, sleep }) => {
      receiver.dialBack = (...args) => sleep(1000).then(() => receiver.server.dialBack(...args));
      expect(await upload()).toMatchObject(REPLY);
      await sleep(1000);
      expect([countDials(), network.connectionCount('a:1')]).toEqual([[2, 1], 2]);
    }));

  test.each([0, 1, 2, 3, 4, 6, 8])('is released if both nodes stop after %i ms', (delayMs) =>
    runPair(async ({ sender, receiver, upload, network, sleep }) => {
      void upload();
      await sleep(delayMs);
      await Promise.all([sender.stop(), receiver.stop()]);
      await sleep(100);
      expect([network.connectionCount('a:1'), network.connectionCount('b:1')]).toEqual([0, 0]);
    }),
  );
});

test.each([
  [false, [1, 0]],
  [true, [1, 1]],
])('a connection for fetches is dialed back only with byte threads (%s)', (hasThreads, dials) =>
  runPair(async ({ sender, receiver, countDials }) => {
    sender.endpoint.offloadsBulk = () => hasThreads;
    receiver.handle = () => Promise.resolve(buildFault('DHT_ERR_INTERNAL', 'arrived'));
    const range = { key: '0'.repeat(2 * KEY_BYTES) as ObjectKey, bodyId: TOKEN as BodyId, offset: 0, length: 1 };
    const options = { shardBytes: null, wantsDamaged: false, preferredIndex: null, reopensFile: false };
    const fetch = { kind: 'chunk-fetch', ...range, ...options } as const;
    expect(await sender.client.call(receiver.self.identity, fetch, 5000)).toMatchObject({
      reply: { detail: 'arrived' },
    });
    expect(countDials()).toEqual(dials);
  }),
);

describe('a dial-back', () => {
  test('needs an awaited token, which is valid once and only before HELLO', () =>
    runPair(async (pair) => {
      const { promise: requested, resolve } = Promise.withResolvers<string>();
      pair.receiver.dialBack = (_peer, token) => new Promise(() => resolve(token));
      void pair.upload();
      const token = await requested;
      expect(await probe(pair, [encodeDialBack(TOKEN)])).toEqual({ isClosed: true, bytes: 0 });
      expect(await probe(pair, [encodeFakeHello(), encodeDialBack(token)])).toMatchObject({ isClosed: true });
      expect(await probe(pair, [encodeDialBack(token)])).toMatchObject({ isClosed: false });
      expect(await probe(pair, [encodeDialBack(token)])).toEqual({ isClosed: true, bytes: 0 });
    }));

  test('counts toward the connection limit while it is being dialed', async () => {
    await runPeerSimulation(2, {}, async ({ startNode }) => {
      const [a, b] = [await startNode('a:1', '1'), await startNode('b:1', '2', { acceptedConnectionsMax: 2 })];
      const replies = await Promise.all([0, 1, 2].map(() => b.server.dialBack(a.self.identity, TOKEN, 1000)));
      expect(replies.map(({ kind }) => kind)).toEqual(['dial-back-reply', 'dial-back-reply', 'fault']);
    });
  });
});
