import { expect, test } from '@jest/globals';
import { ReadAheadBudget, RemoteBodyReader, type RemoteBodyReaderDeps } from '../../../../src/kv/bodies/body-reader.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import type { PeerTarget } from '../../../../src/rpc/peer/peer-caller.ts';

const CHUNK = 64 * 1024;
const SIZE = 3 * CHUNK;

test.each([
  ['frees the undelivered chunks of a file', true, [CHUNK, 0, 0]],
  ['keeps chunks that a cache may share', false, [CHUNK, CHUNK, CHUNK]],
])('canceling a read %s', async (_name, isInFile, lengths) => {
  const chunks: Buffer[] = [];
  const replies: (() => void)[] = [];
  const call = () =>
    new Promise((resolve) => {
      const body = Buffer.alloc(CHUNK);
      chunks.push(body);
      const reply = { kind: 'body-fetch-reply', isHeld: true, size: SIZE, body };
      replies.push(() => resolve({ kind: 'reply', reply }));
    });
  const deps = {
    caller: { call },
    sleeper: { clock: { monotonicNow: () => 0 } },
    readAheadBudget: new ReadAheadBudget(SIZE),
  };
  const reader = new RemoteBodyReader(
    deps as unknown as RemoteBodyReaderDeps,
    { chunkBytes: CHUNK, fetchBytes: CHUNK, readAheadWindowBytes: SIZE, callTimeoutMs: 1000, progressTimeoutMs: 1000 },
    {
      name: 'key',
      bodyId: 'body' as BodyId,
      size: SIZE,
      range: { offset: 0, length: SIZE },
      isInFile,
      holders: () => [{ nodeId: null } as PeerTarget],
    },
  );
  // The first chunk is delivered, the second is buffered and the third is in flight.
  const first = reader.next();
  replies[0]?.();
  replies[1]?.();
  await first;

  reader.cancel();
  replies[2]?.();
  await new Promise(setImmediate);

  expect(chunks.map((chunk) => chunk.length)).toEqual(lengths);
});
