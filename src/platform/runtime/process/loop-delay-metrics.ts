/** Exports event loop delay under the metric names that standard Node.js dashboards expect. */
import type { Meter } from '../../../common/ports/meter.ts';
import { LoopDelayMonitor } from './loop-delay-monitor.ts';

/** A coarse interval is enough, because scrapes are many seconds apart. */
const SAMPLE_MS = 1_000;

/** Returns a function that stops the sampling. */
export function registerLoopDelayMetrics(meter: Meter): () => void {
  const monitor = new LoopDelayMonitor(SAMPLE_MS);
  const median = meter.gauge({
    name: 'nodejs_eventloop_lag_p50_seconds',
    help: 'Median event loop delay since the last scrape.',
  });
  const p99 = meter.gauge({
    name: 'nodejs_eventloop_lag_p99_seconds',
    help: '99th percentile of event loop delay since the last scrape.',
  });
  meter.onScrape(() => {
    const { medianMs, p99Ms } = monitor.readAndReset();
    median.set(medianMs / 1000);
    p99.set(p99Ms / 1000);
  });
  return () => monitor.stop();
}
