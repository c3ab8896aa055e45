/** Custom k6 metrics, and a recorder that updates them with the result of each verified read. */
import { check } from 'k6';
import { Counter, Gauge, Rate, Trend } from 'k6/metrics';
import type { ResultRecorder } from '../lib/journeys.ts';
import type { CheckResult } from '../lib/key-checker.ts';

/** Acknowledged PUTs whose object is missing. */
const lostObjects = new Counter('lost_objects');
/** Reads whose body differs from the payload that was written. */
const corruptObjects = new Counter('corrupt_objects');
/** Reads that returned an older version than the client had already seen. */
const staleReads = new Counter('stale_reads');
const readYourWriteMs = new Trend('read_your_write_ms', true);

export const ackedPuts = new Counter('acked_puts');
export const multipartUploads = new Counter('multipart_uploads');
/** Reads by version ID that were verified. */
export const versionReads = new Counter('version_reads');
/** Writes with an unknown outcome. */
export const unknownWrites = new Counter('unknown_writes');
/** Share of first attempts that got a 503 or no response. */
export const unavailable = new Rate('unavailable');
/** Failures other than 429 and 503 with Retry-After. */
export const failuresWithoutRetryAfter = new Counter('failures_without_retry_after');
/** Duration of each outage as seen by a retrying client. `refused_ms` is the metric's public name. */
export const outageMs = new Trend('refused_ms', true);
/** Objects that were unavailable during final verification. `unread_objects` is the metric's public name. */
export const unavailableObjects = new Counter('unread_objects');
export const mibPerSecond = new Trend('mib_per_second');
export const nodeRssMib = new Trend('node_rss_mib');
export const nodeEventLoopP99Ms = new Trend('node_event_loop_p99_ms', true);
export const nodeRssGrowth = new Gauge('node_rss_growth_mib_per_hour');

/** Limit per virtual user, so that a faulty store cannot flood the log. */
const MAX_LOGGED_ERRORS = 20;
let loggedErrors = 0;

export const recorder: ResultRecorder = {
  recordCheck(result: CheckResult): void {
    if (result.kind === 'unavailable') return;
    check(result, { 'reads return the written data': ({ kind }) => kind === 'ok' });
    if (result.kind === 'ok') return;
    if (loggedErrors++ < MAX_LOGGED_ERRORS) console.error(`${result.kind}: ${result.detail}`);
    (result.kind === 'lost' ? lostObjects : result.kind === 'stale' ? staleReads : corruptObjects).add(1);
  },
  recordReadLatency: (milliseconds: number): void => {
    readYourWriteMs.add(milliseconds);
  },
  now: (): number => Date.now(),
};
