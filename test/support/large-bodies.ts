import { setImmediate as nextTick } from 'node:timers/promises';
import type { BodyLimits } from '../../src/common/domain/bodies/body-limits.ts';
import { BODY_LIMITS } from '../../src/common/domain/bodies/body-limits.ts';
import type { BodyId } from '../../src/common/domain/ids.ts';
import type { BodyReader, BodySource, GetOutcome } from '../../src/common/domain/registers/object-operation.ts';
import { ALL_RULES } from '../../src/common/domain/rules.ts';
import { objectKey } from '../../src/common/domain/cluster/hasher.ts';
import { createSingleRangeLayout, ReplicaCluster, type ReplicaNode } from './replica-cluster.ts';
import { buildStreamingPut } from './builders.ts';
import type { PutOutcome, PutStreamRequest } from './conditional-writes.ts';
import { peek } from './peek.ts';

/** Limits small enough for a test to inspect every chunk. */
export const SMALL_BODY_LIMITS: BodyLimits = { ...BODY_LIMITS, inlineBytesMax: 16, chunkBytes: 32, lagBytesMax: 256 };

export const KEY = objectKey('n', 48);

/** Creates nodes a to d, of which a, b and c are the replicas. */
export const createLargeBodyCluster = (limits = SMALL_BODY_LIMITS): ReplicaCluster =>
  new ReplicaCluster(4, (ids) => createSingleRangeLayout(1, ids, ids.slice(0, 3)), ALL_RULES, limits);

export function generateBytes(length: number, salt = 1): Buffer {
  return Buffer.from(Array.from({ length }, (_, i) => (i * 7 + salt * 13 + (i >> 5)) & 255));
}

/** A body source that yields fixed-size chunks and counts the bytes consumed. */
export class TestSource implements BodySource {
  consumedBytes = 0;
  readonly #bytes: Buffer;
  readonly #chunkBytes: number;
  /** Rejects once this many bytes have been consumed. */
  failAfterBytes = Infinity;

  constructor(bytes: Buffer, chunkBytes: number) {
    this.#bytes = bytes;
    this.#chunkBytes = chunkBytes;
  }

  next(): Promise<Buffer | null> {
    if (this.consumedBytes >= this.failAfterBytes) return Promise.reject(new Error('Client disconnected.'));
    const chunk = this.#bytes.subarray(this.consumedBytes, this.consumedBytes + this.#chunkBytes);
    this.consumedBytes += chunk.length;
    return Promise.resolve(chunk.length === 0 ? null : chunk);
  }
}

/** Starts a streamed PUT. The caller must advance the clock. */
export function startPut(
  node: ReplicaNode,
  source: BodySource,
  overrides: Partial<PutStreamRequest> = {},
): Promise<PutOutcome> {
  return node.objects.putStream(buildStreamingPut('n', source, overrides));
}

export function putBytes(
  cluster: ReplicaCluster,
  node: ReplicaNode,
  bytes: Buffer,
  overrides: Partial<PutStreamRequest> = {},
): Promise<PutOutcome> {
  return cluster.clock.runUntilSettled(startPut(node, new TestSource(bytes, 20), overrides));
}

export async function getExisting(
  cluster: ReplicaCluster,
  node: ReplicaNode,
): Promise<Extract<GetOutcome, { kind: 'found' }>> {
  const outcome = await cluster.clock.runUntilSettled(node.coordinator.get({ name: 'n', wantBody: true }));
  if (outcome.kind !== 'found') throw new Error(outcome.kind);
  return outcome;
}

export async function readAll(cluster: ReplicaCluster, reader: BodyReader): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for (;;) {
    const chunk = await cluster.clock.runUntilSettled(reader.next());
    if (chunk === null) return Buffer.concat(chunks);
    chunks.push(chunk);
  }
}

/** Fires timers until the condition holds. Throws after `maxSteps` timers. */
export async function advanceUntil(cluster: ReplicaCluster, condition: () => boolean, maxSteps = 1000): Promise<void> {
  for (let i = 0; i < maxSteps; i++) {
    await nextTick();
    if (condition()) return;
    cluster.clock.step();
  }
  throw new Error('The condition was never met.');
}

/** Returns the body ID in the node's accepted record. */
export function getBodyId(node: ReplicaNode): BodyId {
  const id = peek(node.store).getSummary(KEY)?.bodyId;
  if (id === undefined || id === null) throw new Error('no body');
  return id;
}
