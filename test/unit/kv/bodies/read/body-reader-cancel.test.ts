import { expect, test } from '@jest/globals';
import {
  ReadAheadBudget,
  RemoteBodyReader,
  type RemoteBodyReaderDeps,
} from '../../../../../src/kv/bodies/read/body-reader.ts';
import { CopySource, type CopyTask } from '../../../../../src/kv/bodies/read/copy-source.ts';
import type { PeerCaller } from '../../../../../src/rpc/peer/peer-caller.ts';

const CHUNK_BYTES = 64 * 1024;
const BODY_BYTES = 3 * CHUNK_BYTES;

test.each([
  ['frees the undelivered chunks of a file', true, [CHUNK_BYTES, 0, 0]],
  ['keeps chunks that a cache may share', false, [CHUNK_BYTES, CHUNK_BYTES, CHUNK_BYTES]],
])('canceling a read %s', async (_name, isInFile, expectedLengths) => {
  const chunks: Buffer[] = [];
  const replies: (() => void)[] = [];
  const call = () =>
    new Promise((resolve) => {
      const body = Buffer.alloc(CHUNK_BYTES);
      chunks.push(body);
      const reply = { kind: 'chunk-fetch-reply', state: 'intact', size: BODY_BYTES, body };
      replies.push(() => resolve({ kind: 'reply', reply }));
    });
  const deps = {
    sleeper: { clock: { monotonicNow: () => 0 } },
    readAheadBudget: new ReadAheadBudget(BODY_BYTES),
  };
  const task = { size: BODY_BYTES, isInFile, getReplicas: () => [{ nodeId: null }] } as unknown as CopyTask;
  const source = new CopySource({ call } as PeerCaller, { chunkBytes: CHUNK_BYTES, callTimeoutMs: 1000 }, task);
  const reader = new RemoteBodyReader(
    deps as unknown as RemoteBodyReaderDeps,
    {
      chunkBytes: CHUNK_BYTES,
      fetchBytes: CHUNK_BYTES,
      readAheadWindowBytes: BODY_BYTES,
      callTimeoutMs: 1000,
      progressTimeoutMs: 1000,
    },
    {
      source,
      size: BODY_BYTES,
      range: { offset: 0, length: BODY_BYTES },
      isInFile,
    },
  );
  // The first chunk is delivered, the second is buffered and the third is in flight.
  const firstRead = reader.next();
  replies[0]?.();
  replies[1]?.();
  await firstRead;

  reader.cancel();
  replies[2]?.();
  await new Promise(setImmediate);

  expect(chunks.map((chunk) => chunk.length)).toEqual(expectedLengths);
});
