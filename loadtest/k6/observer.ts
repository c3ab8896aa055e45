/** Scrapes each node's memory usage and event loop delay during the run. Requires ADMIN_URL. */
import { sleep } from 'k6';
import http from 'k6/http';
import { adminUrls, profile } from './config.ts';
import { nodeEventLoopP99Ms, nodeRssGrowth, nodeRssMib } from './metrics.ts';

const PERIOD_SECONDS = 5;
/** Minimum sampling window for a meaningful memory growth rate. */
const MIN_SLOPE_WINDOW_SECONDS = 60;
const MIB = 1024 * 1024;

interface Sample {
  readonly hours: number;
  readonly mib: number;
}
const samples = new Map<string, Sample[]>();
const startMs = Date.now();

export function observe(): void {
  for (const url of adminUrls) {
    const response = http.get(`${url}/metrics`, {
      timeout: '5s',
      responseType: 'text',
      tags: { op: 'observe', name: '/metrics' },
    });
    const text = response.body;
    if (response.status !== 200 || text === null) continue;
    const rss = parseMetric(text, 'process_resident_memory_bytes');
    const eventLoop = parseMetric(text, 'nodejs_eventloop_lag_p99_seconds');
    if (rss !== null) recordRss(url, rss / MIB);
    if (eventLoop !== null) nodeEventLoopP99Ms.add(1000 * eventLoop);
  }
  sleep(PERIOD_SECONDS);
}

function recordRss(url: string, mib: number): void {
  nodeRssMib.add(mib);
  const seconds = (Date.now() - startMs) / 1000;
  // Skip the warm-up, when filling caches would look like a leak.
  if (seconds < profile.warmupSeconds) return;
  const nodeSamples = samples.get(url) ?? [];
  samples.set(url, nodeSamples);
  nodeSamples.push({ hours: seconds / 3600, mib });
  if (seconds - 3600 * (nodeSamples[0]?.hours ?? 0) >= MIN_SLOPE_WINDOW_SECONDS)
    nodeRssGrowth.add(computeSlope(nodeSamples));
}

/** Returns the least-squares slope in MiB per hour. */
function computeSlope(points: readonly Sample[]): number {
  const mean = (select: (sample: Sample) => number): number =>
    points.reduce((sum, point) => sum + select(point), 0) / points.length;
  const meanHours = mean(({ hours }) => hours);
  const meanMib = mean(({ mib }) => mib);
  const sumOfSquares = points.reduce((sum, { hours }) => sum + (hours - meanHours) ** 2, 0);
  return sumOfSquares === 0
    ? 0
    : points.reduce((sum, { hours, mib }) => sum + (hours - meanHours) * (mib - meanMib), 0) / sumOfSquares;
}

function parseMetric(text: string, name: string): number | null {
  const match = new RegExp(`^${name}(?:\\{[^}]*\\})? ([-+.0-9eE]+)`, 'm').exec(text);
  return match === null ? null : Number(match[1]);
}
