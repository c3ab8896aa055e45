import { hash, randomBytes } from 'node:crypto';
import { beforeAll, describe, expect, test } from '@jest/globals';
import { findReplicaSets } from '../../../../../src/cluster/ring/placement.ts';
import { countAllocatedChunks } from '../../../../../src/common/domain/bodies/body-memory.ts';
import type { BodyId, NodeId } from '../../../../../src/common/domain/ids.ts';
import { CHUNK_BYTES } from '../../../../../src/common/domain/limits.ts';
import type { Position } from '../../../../../src/common/domain/cluster/ring-position.ts';
import { ALL_RULES } from '../../../../../src/common/domain/rules.ts';
import { sumLengths } from '../../../../../src/common/encoding/bytes.ts';
import { Sleeper } from '../../../../../src/common/pacing/sleeper.ts';
import { UploadFanOut, type FanOutResult } from '../../../../../src/kv/bodies/write/upload-fan-out.ts';
import type { PeerCaller, PeerTarget } from '../../../../../src/rpc/peer/peer-caller.ts';
import type { StageRequest } from '../../../../../src/rpc/protocol/message.ts';
import { TestSource } from '../../../../support/large-bodies.ts';
import { computeReferenceShard } from '../../../../support/reference-shards.ts';
import { nodeId } from '../../../../support/register-replica.ts';
import { createSingleRangeLayout, flushMicrotasks, ManualClock } from '../../../../support/replica-cluster.ts';
import { reclaimLeakedChunks } from '../../../../support/chunk-pool.ts';

beforeAll(reclaimLeakedChunks);

const [A, B, C, D] = [nodeId('a'), nodeId('b'), nodeId('c'), nodeId('d')];
/** D replaces B. */
const SLOTS = new Map([
  [A, 2],
  [B, 0],
  [C, 1],
  [D, 0],
]);

/** Uploads a 2+1 body during a rebalance, to replicas that only record what they receive. */
class Upload {
  readonly clock = new ManualClock();
  readonly chunks = new Map<NodeId, Buffer[]>([...SLOTS.keys()].map((id) => [id, []]));
  readonly ends = new Map<NodeId, StageRequest['end']>();
  readonly source: TestSource;
  readonly result: Promise<FanOutResult>;

  constructor(bytes: Buffer, chunkBytes: number, stalled: readonly NodeId[] = []) {
    const layout = createSingleRangeLayout(1, [A, B, C, D], [A, B, C], [A, D, C]);
    const sets = { ...findReplicaSets(layout, 1 as Position), slots: SLOTS };
    const call = ({ nodeId: to }: PeerTarget, request: StageRequest): Promise<unknown> =>
      stalled.includes(to as NodeId) ? new Promise(() => undefined) : this.#receive(to as NodeId, request);
    const timeouts = { callTimeoutMs: 30_000, retryTimeoutMs: 10_000, retryMs: 100 };
    const task = { layout, sets, name: 'n', bodyId: '1'.repeat(32) as BodyId, dataShards: 2 };
    this.source = new TestSource(bytes, Math.ceil(0.7 * chunkBytes));
    this.result = new UploadFanOut(
      {
        caller: { call } as PeerCaller,
        sleeper: new Sleeper(this.clock),
        rules: ALL_RULES,
        fastReplicas: new Set([A, D]),
      },
      { chunkBytes, batchChunks: 2, windowBytes: 2 * chunkBytes, lagBytes: 4 * chunkBytes, ...timeouts },
      { ...task, domains: [], omitted: [], isUsable: () => true, freesSpace: false, isRecode: false },
    ).run(this.source);
  }

  /** Reads a chunk only after a delay, like a socket, so that a buffer that is freed too early shows. */
  async #receive(to: NodeId, request: StageRequest): Promise<unknown> {
    for (let tick = 0; tick < (to === D ? 20 : 1); tick++) await Promise.resolve();
    this.chunks.get(to)?.push(Buffer.concat(request.chunks));
    this.ends.set(to, request.end);
    if (request.end !== null) return { kind: 'reply', reply: { kind: 'stage-end-reply', state: 'stored' } };
    const length = request.offset + sumLengths(request.chunks);
    return { kind: 'reply', reply: { kind: 'stage-reply', state: 'ok', length } };
  }
}

async function expectShards(bytes: Buffer, chunkBytes: number): Promise<void> {
  const upload = new Upload(bytes, chunkBytes);
  const body = { size: bytes.length, digest: hash('sha256', bytes) };
  expect(await upload.result).toMatchObject({ body: { ...body, dataShards: 2 }, hasSpareShard: true });
  for (const [id, index] of SLOTS) {
    const shard = Buffer.concat(upload.chunks.get(id) ?? []);
    expect(shard.equals(computeReferenceShard(bytes, 2, index, chunkBytes))).toBe(true);
    expect(upload.ends.get(id)).toEqual({ ...body, shard: { dataShards: 2, index } });
  }
}

describe('a coded upload', () => {
  test('sends each replica the shard of its slot, for every size up to three stripes', async () => {
    for (let size = 1; size <= 48; size++) await expectShards(randomBytes(size), 8);
  });

  test('returns every chunk to the pool, but only after it was sent', async () => {
    const allocatedCount = countAllocatedChunks();
    await expectShards(randomBytes(6 * CHUNK_BYTES - 1), CHUNK_BYTES);
    expect(countAllocatedChunks()).toBeLessThanOrEqual(allocatedCount);
  });

  test('stops reading while a needed replica stalls, and finishes on k shards after two seconds', async () => {
    const upload = new Upload(randomBytes(1_000), 8, [C]);
    await flushMicrotasks();
    expect(upload.source.consumedBytes).toBeLessThan(3 * 16);
    expect(await upload.clock.runUntilSettled(upload.result)).toMatchObject({ kind: 'staged', hasSpareShard: false });
    expect(upload.clock.nowMs / 1000).toBeCloseTo(2, 0);
  });
});
