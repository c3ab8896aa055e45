/**
 * Commits rebuilt shards in batches. A hard disk seeks for every journal commit and log write, so the files of a batch
 * are all written before any is synced, and all synced before any is logged.
 *
 * One batch is synced while the next fills. A batch waits for more shards only if downloads are queued.
 * Source: docs/internals/erasure-coding/reads.md#rebuild.
 */
import pMap from 'p-map';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';

export interface ShardCommitsDeps {
  readonly sleeper: Sleeper;
  readonly hasQueuedDownloads: () => boolean;
  readonly hasActiveDownloads: () => boolean;
}

export interface PendingShard {
  readonly bytes: number;
  /** Makes the file durable at its final path. */
  readonly sync: () => Promise<void>;
  /** Lets the next download start. Withheld while the batch is full, which bounds open files and dirty pages. */
  readonly releaseSlot: () => void;
}

interface Batch {
  readonly shards: PendingShard[];
  /** Resolves to the settled sync of each shard. */
  readonly syncs: PromiseWithResolvers<readonly { readonly sync: Promise<void> }[]>;
  bytes: number;
  delay: 'none' | 'running' | 'elapsed';
}

export const MAX_BATCH_SHARDS = 64;
const MAX_BATCH_BYTES = 16 * 2 ** 20;
/** Limits how long a slow or stuck download delays the others. */
export const MAX_BATCH_DELAY_MS = 1000;
/** Half of the thread pool, so that the syncs of client writes need not queue. */
const SYNC_CONCURRENCY = 8;

export class ShardCommits {
  readonly #deps: ShardCommitsDeps;
  #open: Batch | null = null;
  #isSyncing = false;

  constructor(deps: ShardCommitsDeps) {
    this.#deps = deps;
  }

  /** Settles like `shard.sync`, at the same time as the rest of its batch, so that they share a log write. */
  async add(shard: PendingShard): Promise<void> {
    const batch = (this.#open ??= { shards: [], syncs: Promise.withResolvers(), bytes: 0, delay: 'none' });
    const index = batch.shards.push(shard) - 1;
    batch.bytes += shard.bytes;
    if (batch.delay === 'none' && this.#deps.hasQueuedDownloads()) void this.#delay(batch);
    if (!isFull(batch)) shard.releaseSlot();
    this.startIfDue();
    const settled = await batch.syncs.promise;
    await settled[index]?.sync;
  }

  /** Call it when a download has ended. */
  startIfDue(): void {
    const batch = this.#open;
    if (batch === null || this.#isSyncing) return;
    if (batch.delay === 'running' && !isFull(batch) && this.#deps.hasActiveDownloads()) return;
    this.#open = null;
    void this.#sync(batch);
  }

  async #delay(batch: Batch): Promise<void> {
    batch.delay = 'running';
    await this.#deps.sleeper.withTimeout(batch.syncs.promise, MAX_BATCH_DELAY_MS);
    batch.delay = 'elapsed';
    this.startIfDue();
  }

  async #sync({ shards, syncs }: Batch): Promise<void> {
    this.#isSyncing = true;
    for (const shard of shards) shard.releaseSlot();
    const settle = async (shard: PendingShard): Promise<{ sync: Promise<void> }> => {
      const sync = shard.sync();
      await sync.catch(() => undefined);
      return { sync };
    };
    syncs.resolve(await pMap(shards, settle, { concurrency: SYNC_CONCURRENCY }));
    this.#isSyncing = false;
    this.startIfDue();
  }
}

function isFull({ shards, bytes }: Batch): boolean {
  return shards.length >= MAX_BATCH_SHARDS || bytes >= MAX_BATCH_BYTES;
}
