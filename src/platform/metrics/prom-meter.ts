/**
 * Implements the Meter interface for Prometheus. Each node has its own meter, because a process can run several
 * nodes. Declared label sets are initialized to zero, because `rate()` misses the first event of a new series.
 *
 * prom-client provides only the process's default metrics. It validates and hashes labels on every event and formats
 * every series at each scrape, which would dominate an idle node's CPU time. Here, only changed series are formatted.
 *
 * Two groups of default metrics are excluded: the nodejs_active_*_total gauges, which are misnamed as counters, and the
 * event loop delay distribution, which wakes an idle process 100 times per second. Source: [Prometheus] "Writing client
 * libraries".
 */
import * as prom from 'prom-client';
import type { Counter, Gauge, Histogram, Labels, Meter, MetricOptions } from '../../common/ports/meter.ts';
import { Series } from './series.ts';
import { formatComments, formatLabels, formatSample } from './text-format.ts';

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

interface ScalarSeries {
  readonly labels: Labels;
  /** For a histogram, the sum of the observations. */
  value: number;
  /** The formatted samples, or null if they have changed since the last scrape. */
  text: string | null;
}

interface HistogramSeries extends ScalarSeries {
  /** Per bucket, not cumulative. The last has no upper bound. */
  readonly counts: Float64Array;
}

/** Starts to collect the default metrics of the process. Returns a function that formats them. */
export function createProcessMetrics(): () => Promise<string> {
  const registry = new prom.Registry();
  prom.collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: HOUR_MS });
  for (const name of EXCLUDED_METRICS) registry.removeSingleMetric(name);
  return () => registry.metrics();
}

export class PromMeter implements Meter {
  /** Of the exposition format. */
  readonly contentType: string = prom.Registry.PROMETHEUS_CONTENT_TYPE;
  readonly #readProcessMetrics: () => Promise<string>;
  readonly #scrapeCallbacks: ((namesBuckets: boolean) => void)[] = [];
  /** By metric name. Each returns the lines of its family. */
  readonly #formatters = new Map<string, () => string>();

  constructor(options: PromMeterOptions, readProcessMetrics = createProcessMetrics()) {
    this.#readProcessMetrics = readProcessMetrics;
    const { version, revision, nodeVersion } = options;
    this.gauge({
      name: 'dht_build_info',
      help: 'Always 1. The labels identify the running build.',
      labelNames: ['version', 'revision', 'node_version'],
    }).set(1, { version, revision, node_version: nodeVersion });
  }

  async text(namesBuckets = false): Promise<string> {
    // The series are refreshed and formatted in one step, so that no concurrent scrape sees the names of this one.
    for (const refresh of this.#scrapeCallbacks) refresh(namesBuckets);
    const families = Array.from(this.#formatters.values(), (format) => format());
    return [await this.#readProcessMetrics(), ...families].join('\n');
  }

  counter(options: MetricOptions): Counter {
    const series = this.#registerScalar(options, 'counter');
    return {
      add: (amount, labels) => {
        const entry = series.getOrCreate(labels);
        entry.value += amount;
        entry.text = null;
      },
    };
  }

  gauge(options: MetricOptions & { readonly isCumulative?: true }): Gauge {
    const series = this.#registerScalar(options, options.isCumulative ? 'counter' : 'gauge');
    return {
      set: (value, labels) => {
        const entry = series.getOrCreate(labels);
        if (entry.value !== value) entry.text = null;
        entry.value = value;
      },
      remove: (labels) => series.remove(labels),
    };
  }

  histogram(options: MetricOptions & { readonly buckets: readonly number[] }): Histogram {
    const { name, buckets } = options;
    const series = new Series<HistogramSeries>(options, (labels) => ({
      labels,
      value: 0,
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
        entry.value += value;
        entry.text = null;
      },
    };
  }

  onScrape(refresh: (namesBuckets: boolean) => void): void {
    this.#scrapeCallbacks.push(refresh);
  }

  #registerScalar(options: MetricOptions, type: 'counter' | 'gauge'): Series<ScalarSeries> {
    const series = new Series<ScalarSeries>(options, (labels) => ({ labels, value: 0, text: null }));
    this.#register(options, type, series, (it) => formatSample(options.name, formatLabels(it.labels), it.value));
    return series;
  }

  #register<T extends ScalarSeries>(
    { name, help }: MetricOptions,
    type: 'counter' | 'gauge' | 'histogram',
    series: Series<T>,
    format: (entry: T) => string,
  ): void {
    if (this.#formatters.has(name)) throw new Error(`Metric ${name} is already registered`);
    const comments = formatComments(name, help, type);
    this.#formatters.set(name, () => {
      let text = comments;
      for (const entry of series.all()) text += entry.text ??= `${format(entry)}\n`;
      return text;
    });
  }
}

function formatHistogram(name: string, buckets: readonly number[], entry: HistogramSeries): string {
  const { value: sum, counts } = entry;
  const labels = formatLabels(entry.labels);
  const suffix = labels === '' ? '' : `,${labels}`;
  let count = 0;
  const lines = Array.from(counts, (bucketCount, i) =>
    formatSample(`${name}_bucket`, `le="${buckets[i] ?? '+Inf'}"${suffix}`, (count += bucketCount)),
  );
  return [...lines, formatSample(`${name}_sum`, labels, sum), formatSample(`${name}_count`, labels, count)].join('\n');
}
