/**
 * Implements the Meter interface with prom-client. Each node has its own registry, so tests can run several nodes in
 * one process. Declared label sets are initialized to zero, because `rate()` misses the first event of a new series.
 *
 * Counters and histograms accumulate in plain numbers and are copied to prom-client at scrape time, which avoids
 * validating and hashing labels on every event.
 *
 * Two groups of default metrics are excluded: the nodejs_active_*_total gauges, which are misnamed as counters, and the
 * event loop delay distribution, which wakes an idle process 100 times per second. Source: [Prometheus] "Writing client
 * libraries".
 */
import * as prom from 'prom-client';
import type { Counter, Gauge, Histogram, Meter, MetricOptions } from '../../common/ports/meter.ts';
import { Series } from './series.ts';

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

export class PromMeter implements Meter {
  readonly #registry = new prom.Registry();
  readonly #scrapeCallbacks: (() => void)[] = [];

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

  text(): Promise<string> {
    for (const refresh of this.#scrapeCallbacks) refresh();
    return this.#registry.metrics();
  }

  counter(options: MetricOptions): Counter {
    const series = new Series(options, (labels) => ({ labels, total: 0 }));
    new prom.Counter({
      ...this.#toPromConfig(options),
      collect() {
        this.reset();
        for (const { labels, total } of series.all()) this.inc(labels, total);
      },
    });
    return {
      add: (amount, labels) => {
        series.getOrCreate(labels).total += amount;
      },
    };
  }

  gauge(options: MetricOptions): Gauge {
    const gauge = new prom.Gauge(this.#toPromConfig(options));
    for (const labels of options.initial ?? []) gauge.set(labels, 0);
    return {
      set: (value, labels) => (labels === undefined ? gauge.set(value) : gauge.set(labels, value)),
      remove: (labels) => {
        gauge.remove(labels);
      },
    };
  }

  histogram(options: MetricOptions & { readonly buckets: readonly number[] }): Histogram {
    const { name, help, buckets } = options;
    const series = new Series(options, (labels) => ({ labels, sum: 0, counts: new Float64Array(buckets.length + 1) }));
    const values = (): readonly object[] =>
      series.all().flatMap(({ labels, sum, counts }) => {
        let count = 0;
        const cumulative = Array.from(counts, (bucketCount, i) => ({
          metricName: `${name}_bucket`,
          labels: { le: buckets[i] ?? '+Inf', ...labels },
          value: (count += bucketCount),
        }));
        return [
          ...cumulative,
          { metricName: `${name}_sum`, labels, value: sum },
          { metricName: `${name}_count`, labels, value: count },
        ];
      });
    // prom-client's Histogram accepts only individual observations. The registry needs only `name` and `get`.
    const metric = { name, get: () => ({ name, help, type: 'histogram', values: values() }) };
    this.#registry.registerMetric(metric as unknown as prom.Histogram);
    return {
      observe: (value, labels) => {
        const entry = series.getOrCreate(labels);
        let bucket = 0;
        while (bucket < buckets.length && value > (buckets[bucket] as number)) bucket++;
        entry.counts[bucket] = (entry.counts[bucket] as number) + 1;
        entry.sum += value;
      },
    };
  }

  onScrape(refresh: () => void): void {
    this.#scrapeCallbacks.push(refresh);
  }

  #toPromConfig({ name, help, labelNames }: MetricOptions): {
    name: string;
    help: string;
    labelNames: string[];
    registers: prom.Registry[];
  } {
    return { name, help, labelNames: [...(labelNames ?? [])], registers: [this.#registry] };
  }
}
