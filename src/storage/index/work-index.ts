/**
 * The sorted names of the registers whose accepted record has `hasWork` set, so that background jobs find their work
 * without scanning other registers.
 *
 * The flag in the key index is authoritative. Clearing it or removing the register leaves a stale name here, which
 * readers skip and an incremental sweep deletes.
 */
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { NameIndex, type NameIndexDeps } from './name-index.ts';

/** Stale names that trigger a sweep. A sweep rewrites whole blocks, which would be too slow after every write. */
const MIN_STALE_NAMES = 64;
/** Stale names paid for by one sweep, so that removing millions of registers does not block the event loop. */
const MAX_STALE_NAMES_PER_SWEEP = 200;
/** Sweeping this many names per stale name keeps about 90% of the names valid. */
const SWEEP_NAMES_PER_STALE_NAME = 10;

export class WorkIndex {
  readonly names: NameIndex;
  readonly #listeners = new Set<() => void>();
  readonly #hasWork: (key: ObjectKey) => boolean;
  #staleCount = 0;

  /** @param deps - `isLive` returns whether the key's accepted record has work. */
  constructor(deps: NameIndexDeps) {
    this.names = new NameIndex(deps);
    this.#hasWork = deps.isLive;
  }

  /** Must be called after a register has gained its work flag. */
  add(...entry: Parameters<WorkIndex['names']['add']>): void {
    this.names.add(...entry);
    for (const listener of this.#listeners) listener();
  }

  /** See `RegisterStore.subscribeToWork`. */
  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** Must be called after a register has lost its work flag or was removed with the flag set. */
  onWorkCleared(): void {
    this.#staleCount++;
    this.#sweepIfDue();
  }

  /** Visits the registers with work after `afterName`, in UTF-8 byte order, until `visit` returns 'stop'. */
  scan(afterName: string | null, visit: Parameters<NameIndex['scan']>[2]): 'end' | 'stopped' {
    const from = afterName === null ? null : { name: afterName, isInclusive: false };
    const result = this.names.scan('', from, (entry) => {
      if (this.#hasWork(entry.key)) return visit(entry);
      // Counting it again removes the stale names that no later write would, such as those loaded from a checkpoint.
      this.#staleCount++;
      return 'continue';
    });
    this.#sweepIfDue();
    return result;
  }

  #sweepIfDue(): void {
    if (this.#staleCount < MIN_STALE_NAMES) return;
    const staleCount = Math.min(this.#staleCount, MAX_STALE_NAMES_PER_SWEEP);
    const blocks = this.names.blocks;
    const isFullPass = this.names.sweep(SWEEP_NAMES_PER_STALE_NAME * staleCount) === blocks;
    this.#staleCount = isFullPass ? 0 : this.#staleCount - staleCount;
  }
}
