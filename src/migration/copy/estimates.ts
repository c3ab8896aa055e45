/** What a dry run predicts about the real one. */
import type { ImportReport } from './report.ts';

/** What a dry run cannot measure: storing one change and reading it back, and the speed of doing so with data. */
const ASSUMED_CHANGE_MS = 200;
export const ASSUMED_BYTES_PER_SECOND = 50 * 2 ** 20;

/** How long the same run would take without --dry-run. */
export type Outage = Readonly<
  Record<'seconds' | 'listingSeconds' | 'checkSeconds' | 'changeSeconds' | 'changes', number>
>;

/** @param elapsedMs - Of a dry run, which lists and checks everything that a real run does. */
export function estimateOutage({ totals, listingMs }: ImportReport, elapsedMs: number, concurrency: number): Outage {
  const changes = totals.copied + totals.updated + totals.deleted;
  const changeMs =
    Math.ceil(changes / concurrency) * ASSUMED_CHANGE_MS + (1000 * totals.bytes) / ASSUMED_BYTES_PER_SECOND;
  const toSeconds = (ms: number): number => Math.round(ms) / 1000;
  return {
    seconds: toSeconds(elapsedMs + changeMs),
    listingSeconds: toSeconds(listingMs),
    checkSeconds: toSeconds(elapsedMs - listingMs),
    changeSeconds: toSeconds(changeMs),
    changes,
  };
}
