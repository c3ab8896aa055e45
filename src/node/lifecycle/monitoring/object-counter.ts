/**
 * Counts the local objects of some token ranges for status, probes and metrics. A count reads the index, and none of
 * them may wait for a stalled disk or wake an idle one, so they get the last result while it is refreshed.
 */
import type { TokenRange } from '../../../common/domain/cluster/ring-position.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { LocalStore } from '../../../storage/local-store.ts';

export interface ObjectCounterDeps {
  readonly clock: Clock;
  readonly store: {
    readonly registers: Pick<LocalStore['registers'], 'revision'>;
    readonly scanner: Pick<LocalStore['scanner'], 'countObjects'>;
    totals(): { readonly objects: number };
  };
  readonly isStandby: () => boolean;
}

interface Count {
  readonly rangesId: string;
  /** Of the whole store, when the count began. The revision alone would miss system records. */
  readonly revision: number;
  readonly total: number;
  /** Null if the index could not be read. */
  readonly objects: number | null;
}

/** A count that takes longer is followed by a pause, so that counting takes a small share of a busy node's time. */
const SLOW_COUNT_MS = 20;
const PAUSE_FACTOR = 50;
const MAX_PAUSE_MS = 60_000;

/** Remembers one set of ranges, so each purpose needs its own counter. */
export class ObjectCounter {
  readonly #deps: ObjectCounterDeps;
  #last: Count | null = null;
  #isCounting = false;
  /** Monotonic milliseconds. */
  #pausedUntil = 0;

  constructor(deps: ObjectCounterDeps) {
    this.#deps = deps;
  }

  /** Returns the last count of the ranges, or null if there is none, and refreshes it in the background. */
  getLast(ranges: readonly TokenRange[]): number | null {
    void this.refresh(ranges);
    return this.#last?.rangesId === formatRanges(ranges) ? this.#last.objects : null;
  }

  /** Like `getLast`, but assumes that all uncounted objects are in the ranges. */
  estimate(ranges: readonly TokenRange[]): number {
    if (ranges.length === 0) return 0;
    const total = this.#deps.store.totals().objects;
    const added = Math.max(0, total - (this.#last?.total ?? 0));
    return Math.min(total, (this.getLast(ranges) ?? total) + added);
  }

  /** Returns null unless it starts a count. Never rejects. */
  refresh(ranges: readonly TokenRange[]): Promise<void> | null {
    const { clock, store, isStandby } = this.#deps;
    if (ranges.length === 0 || this.#isCounting || isStandby()) return null;
    const input = { rangesId: formatRanges(ranges), revision: store.registers.revision, total: store.totals().objects };
    const last = this.#last;
    if (last?.rangesId === input.rangesId) {
      const isCurrent = last.objects !== null && last.revision === input.revision && last.total === input.total;
      if (isCurrent || clock.monotonicNow() < this.#pausedUntil) return null;
    }
    return this.#count(ranges, input);
  }

  async #count(ranges: readonly TokenRange[], input: Omit<Count, 'objects'>): Promise<void> {
    const { clock, store } = this.#deps;
    const startedAt = clock.monotonicNow();
    this.#isCounting = true;
    const objects = await store.scanner.countObjects(ranges).catch(() => null);
    this.#isCounting = false;
    this.#last = { ...input, objects };
    const now = clock.monotonicNow();
    const pauseMs = objects === null ? MAX_PAUSE_MS : PAUSE_FACTOR * (now - startedAt - SLOW_COUNT_MS);
    this.#pausedUntil = now + Math.min(MAX_PAUSE_MS, pauseMs);
  }
}

function formatRanges(ranges: readonly TokenRange[]): string {
  return ranges.map(({ from, to }) => `${from}-${to}`).join();
}
