import { expect, jest, test } from '@jest/globals';
import { ReadAheadBudget, RemoteBodyReader, type RemoteBodyReaderDeps } from '../../../../src/kv/bodies/body-reader.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import type { PeerTarget } from '../../../../src/rpc/peer/peer-caller.ts';

test.each([0, 2])(
  'if the consumer stalls, the reader fetches at most one chunk beyond its read-ahead budget of %i chunks',
  async (budgetChunks) => {
    const [chunkBytes, size] = [4, 40];
    const reply = { kind: 'body-fetch-reply', hasBody: true, size, body: Buffer.alloc(chunkBytes) };
    const call = jest.fn(() => Promise.resolve({ kind: 'reply', reply }));
    const deps = {
      caller: { call },
      sleeper: { clock: { monotonicNow: () => 0 } },
      readAheadBudget: new ReadAheadBudget(budgetChunks * chunkBytes),
    };
    const reader = new RemoteBodyReader(
      deps as unknown as RemoteBodyReaderDeps,
      { chunkBytes, fetchBytes: chunkBytes, readAheadWindowBytes: size, callTimeoutMs: 1000, progressTimeoutMs: 1000 },
      {
        name: 'object',
        bodyId: 'body' as BodyId,
        size,
        range: { offset: 0, length: size },
        isInFile: false,
        getReplicas: () => [{ nodeId: null } as PeerTarget],
      },
    );
    await reader.next();
    expect(call).toHaveBeenCalledTimes(budgetChunks + 1);
    let chunkCount = 1;
    while ((await reader.next()) !== null) chunkCount++;
    expect(chunkCount).toBe(size / chunkBytes);
  },
);
