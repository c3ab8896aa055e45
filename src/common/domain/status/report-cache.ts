/** Limits a collector to 200 requests per second. */
const CACHE_MS_PER_MEMBER = 5;
export const MIN_REPORT_CACHE_MS = 250;

/** How long status requests reuse a poll of the members. */
export function getReportCacheMs(memberCount: number): number {
  return Math.max(MIN_REPORT_CACHE_MS, CACHE_MS_PER_MEMBER * memberCount);
}
