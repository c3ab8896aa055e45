import { ZERO_BALLOT, type Ballot } from '../../src/common/domain/registers/ballot.ts';
import { BODY_LIMITS } from '../../src/common/domain/bodies/body-limits.ts';
import { DhtError } from '../../src/common/domain/errors/error-catalog.ts';
import type { BodyId, NodeId } from '../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../src/common/domain/cluster/ring-position.ts';
import { computeBodyDigest } from '../../src/common/encoding/body-digest.ts';
import type { Clock } from '../../src/common/ports/clock.ts';
import type { BodyCheck, BodyWriter, WriteOrigin } from '../../src/storage/io/store.ts';
import { MemoryLog, MemoryStore } from '../simulation/harness/memory/memory-store.ts';
import { peek } from './peek.ts';

/**
 * The simulator's in-memory store with fault injection and resumable uploads, for unit tests. Syncs complete without
 * advancing the clock, except between `pauseSyncs()` and `resumeSyncs()`.
 */
export class FaultyStore extends MemoryStore {
  /** Chunks of unfinished large bodies. */
  readonly staging = new Map<BodyId, Buffer[]>();
  /** When true, new large bodies are rejected. */
  isFull = false;
  /** How long it takes to load an index entry that is not held. */
  loadMs = 0;
  /** When true, `checkCapacity` reports a full volume. */
  isOutOfSpace = false;
  /** Awaited before each append, to simulate a slow or failing disk. */
  beforeAppend: (bodyId: BodyId) => Promise<void> = () => Promise.resolve();
  readonly #writers = new Set<BodyId>();
  readonly #corruptedBodies = new Map<BodyId, Buffer | null>();
  readonly #syncs: { pending: (() => void)[] | null };
  #recoveredPromiseCeiling = ZERO_BALLOT;

  constructor(nodeId: NodeId, clock: Clock) {
    const syncs: { pending: (() => void)[] | null } = { pending: null };
    const syncClock: Clock = {
      monotonicNow: () => clock.monotonicNow(),
      wallNow: () => clock.wallNow(),
      after: (_, completeSync) => {
        if (syncs.pending === null) completeSync();
        else syncs.pending.push(completeSync);
        return { cancel: () => undefined };
      },
    };
    super(new MemoryLog(nodeId), syncClock, {
      keyBits: 48,
      bodies: BODY_LIMITS,
      syncMs: () => 0,
      loads: { clock, drawMs: () => this.loadMs },
    });
    this.#syncs = syncs;
  }

  pauseSyncs(): void {
    this.#syncs.pending ??= [];
  }

  resumeSyncs(): void {
    const pendingSyncs = this.#syncs.pending ?? [];
    this.#syncs.pending = null;
    for (const completeSync of pendingSyncs) completeSync();
  }

  /** Replaces the content of a body until it is written again. Null simulates a lost body. */
  corruptBody(bodyId: BodyId, bytes: Buffer | null): void {
    this.#corruptedBodies.set(bodyId, bytes);
  }

  get writerCount(): number {
    return this.#writers.size;
  }

  override get recoveredPromiseCeiling(): Ballot {
    return this.#recoveredPromiseCeiling;
  }

  override set recoveredPromiseCeiling(ceiling: Ballot) {
    this.#recoveredPromiseCeiling = ceiling;
  }

  override checkCapacity(origin?: WriteOrigin): DhtError | null {
    return this.isOutOfSpace && origin !== 'frees-space'
      ? new DhtError('DHT_ERR_DISK_FULL', 'The volume is full.')
      : null;
  }

  override stage(key: ObjectKey, bodyId: BodyId, bytes: Buffer): Promise<void> {
    this.#corruptedBodies.delete(bodyId);
    return super.stage(key, bodyId, bytes);
  }

  /** Drops the keys from this replica. An entry without an `accepted` ballot is dropped unconditionally. */
  override dropRegisters(entries: readonly { readonly key: ObjectKey; readonly accepted?: Ballot }[]): Promise<void> {
    return super.dropRegisters(
      entries.map(({ key, accepted }) => ({
        key,
        accepted: accepted ?? peek(this).getSummary(key)?.accepted ?? ZERO_BALLOT,
      })),
    );
  }

  override hasBody(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#corruptedBodies.get(bodyId) !== null && super.hasBody(key, bodyId);
  }

  override async readHeldBody(
    key: ObjectKey,
    bodyId: BodyId,
    offset: number,
    length: number,
  ): ReturnType<MemoryStore['readHeldBody']> {
    const original = await super.readHeldBody(key, bodyId, 0, Infinity);
    const bytes = this.#corruptedBodies.has(bodyId) ? this.#corruptedBodies.get(bodyId) : original?.bytes;
    return bytes ? { bytes: Buffer.from(bytes.subarray(offset, offset + length)), size: bytes.length } : null;
  }

  override openBody(
    key: ObjectKey,
    bodyId: BodyId,
    check: BodyCheck = 'SHA256',
    origin?: WriteOrigin,
  ): Promise<BodyWriter | 'busy'> {
    if (this.isFull && origin !== 'frees-space')
      return Promise.reject(new DhtError('DHT_ERR_DISK_FULL', 'Disk is full.'));
    if (this.#writers.has(bodyId) || peek(this).hasBody(key, bodyId)) return Promise.resolve('busy');
    const chunks = this.staging.get(bodyId) ?? [];
    this.staging.set(bodyId, chunks);
    this.#writers.add(bodyId);
    const close = (): void => {
      if (!this.#writers.delete(bodyId)) throw new Error('The writer is already closed.');
    };
    let lastAppend = Promise.resolve();
    return Promise.resolve({
      length: chunks.reduce((sum, chunk) => sum + chunk.length, 0),
      append: (bytes) => {
        lastAppend = lastAppend.then(async () => {
          await this.beforeAppend(bodyId);
          chunks.push(Buffer.from(bytes));
        });
        return lastAppend;
      },
      finish: async ({ size, digest }) => {
        close();
        await lastAppend;
        this.staging.delete(bodyId);
        const bytes = Buffer.concat(chunks);
        if (
          bytes.length !== size ||
          ((check === 'SHA256' || check === 'BLAKE3') && computeBodyDigest(check, bytes) !== digest)
        )
          return 'mismatch';
        await this.stage(key, bodyId, bytes);
        return 'stored';
      },
      abort: (disposition) => {
        close();
        if (disposition === 'drop') this.staging.delete(bodyId);
        return Promise.resolve();
      },
    });
  }
}
