/**
 * Implements the Meter interface with prom-client. Each node has its own registry, so tests can run several nodes in
 * one process. Declared label sets are initialized to zero, because `rate()` misses the first event of a new series.
 *
 * Counters and histograms accumulate in plain numbers, which avoids validating and hashing labels on every event. A
 * scrape formats only the series that have changed, because formatting all would dominate an idle node's CPU time.
 *
 * Two groups of default metrics are excluded: the nodejs_active_*_total gauges, which are misnamed as counters, and the
 * event loop delay distribution, which wakes an idle process 100 times per second. Source: [Prometheus] "Writing client
 * libraries".
 */
import * as prom from 'prom-client';
import type { Counter, Gauge, Histogram, Labels, Meter, MetricOptions } from '../../common/ports/meter.ts';
import { Series } from './series.ts';
import { formatLabels, formatSample } from './text-format.ts';

const EXCLUDED_METRICS = [
  ...['resources', 'handles', 'requests'].map((suffix) => `nodejs_active_${suffix}_total`),
  ...['min', 'max', 'mean', 'stddev', 'p50', 'p90', 'p99'].map((suffix) => `nodejs_eventloop_lag_${suffix}_seconds`),
];
/** prom-client's event loop sampling cannot be disabled, so it is slowed to once an hour. */
const HOUR_MS = 3_600_000;

export interface PromMeterOptions {
  readonly version: string;
  /** Source control revision of the build. */
  readonly revision: string;
  readonly nodeVersion: string;
}

interface CounterSeries {
  readonly labels: Labels;
  sum: number;
  /** The formatted samples, or null if they have changed since the last scrape. */
  text: string | null;
}

interface HistogramSeries extends CounterSeries {
  /** Per bucket, not cumulative. The last has no upper bound. */
  readonly counts: Float64Array;
}

export class PromMeter implements Meter {
  readonly #registry = new prom.Registry();
  readonly #scrapeCallbacks: (() => void)[] = [];
  /** By metric name. prom-client formats only the comments of these metrics. */
  readonly #formatters = new Map<string, () => string[]>();

  constructor(options: PromMeterOptions) {
    prom.collectDefaultMetrics({ register: this.#registry, eventLoopMonitoringPrecision: HOUR_MS });
    for (const name of EXCLUDED_METRICS) this.#registry.removeSingleMetric(name);
    const { version, revision, nodeVersion } = options;
    this.gauge({
      name: 'dht_build_info',
      help: 'Always 1. The labels identify the running build.',
      labelNames: ['version', 'revision', 'node_version'],
    }).set(1, { version, revision, node_version: nodeVersion });
  }

  /** Content-Type of the exposition format. */
  get contentType(): string {
    return this.#registry.contentType;
  }

  async text(): Promise<string> {
    for (const refresh of this.#scrapeCallbacks) refresh();
    const families = this.#registry.getMetricsAsArray().map(async ({ name }) => {
      const samples = this.#formatters.get(name)?.() ?? [];
      return [await this.#registry.getSingleMetricAsString(name), ...samples, ''].join('\n');
    });
    return (await Promise.all(families)).join('\n');
  }

  counter(options: MetricOptions): Counter {
    const series = new Series<CounterSeries>(options, (labels) => ({ labels, sum: 0, text: null }));
    this.#register(options, 'counter', series, ({ labels, sum }) =>
      formatSample(options.name, formatLabels(labels), sum),
    );
    return {
      add: (amount, labels) => {
        const entry = series.getOrCreate(labels);
        entry.sum += amount;
        entry.text = null;
      },
    };
  }

  gauge(options: MetricOptions): Gauge {
    const { name, help, labelNames = [] } = options;
    const gauge = new prom.Gauge({ name, help, labelNames, registers: [this.#registry] });
    for (const labels of options.initial ?? []) gauge.set(labels, 0);
    return {
      set: (value, labels) => (labels === undefined ? gauge.set(value) : gauge.set(labels, value)),
      remove: (labels) => {
        gauge.remove(labels);
      },
    };
  }

  histogram(options: MetricOptions & { readonly buckets: readonly number[] }): Histogram {
    const { name, buckets } = options;
    const series = new Series<HistogramSeries>(options, (labels) => ({
      labels,
      sum: 0,
      text: null,
      counts: new Float64Array(buckets.length + 1),
    }));
    this.#register(options, 'histogram', series, (entry) => formatHistogram(name, buckets, entry));
    return {
      observe: (value, labels) => {
        const entry = series.getOrCreate(labels);
        let bucket = 0;
        while (bucket < buckets.length && value > (buckets[bucket] as number)) bucket++;
        entry.counts[bucket] = (entry.counts[bucket] as number) + 1;
        entry.sum += value;
        entry.text = null;
      },
    };
  }

  onScrape(refresh: () => void): void {
    this.#scrapeCallbacks.push(refresh);
  }

  #register<T extends CounterSeries>(
    { name, help }: MetricOptions,
    type: 'counter' | 'histogram',
    series: Series<T>,
    format: (entry: T) => string,
  ): void {
    // The registry needs only `name` and `get`.
    const metric = { name, get: () => ({ name, help, type, values: [] }) };
    this.#registry.registerMetric(metric as unknown as prom.Metric);
    this.#formatters.set(name, () => series.all().map((entry) => (entry.text ??= format(entry))));
  }
}

function formatHistogram(name: string, buckets: readonly number[], entry: HistogramSeries): string {
  const { sum, counts } = entry;
  const labels = formatLabels(entry.labels);
  const suffix = labels === '' ? '' : `,${labels}`;
  let count = 0;
  const lines = Array.from(counts, (bucketCount, i) =>
    formatSample(`${name}_bucket`, `le="${buckets[i] ?? '+Inf'}"${suffix}`, (count += bucketCount)),
  );
  return [...lines, formatSample(`${name}_sum`, labels, sum), formatSample(`${name}_count`, labels, count)].join('\n');
}
