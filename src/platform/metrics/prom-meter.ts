/**
 * The Meter port on prom-client. One registry a node, so that tests can run several in one process. Every label set
 * that was announced exists from the start: a rate over a counter that appears with its first event misses that event.
 *
 * Counters and histograms count in plain numbers, which prom-client gets at each scrape: it would check and hash the
 * labels for every event.
 *
 * Left out of the default metrics: the three nodejs_active_*_total gauges, whose names claim to be counters, and the
 * distribution of the event loop's delay, which wakes an idle process 100 times a second.
 * Source: [Prometheus] "Writing client libraries".
 */
import * as prom from 'prom-client';
import type { Counter, Gauge, Histogram, Meter, MetricOptions } from '../../common/ports/meter.ts';
import { Series } from './series.ts';

const LEFT_OUT = [
  ...['resources', 'handles', 'requests'].map((what) => `nodejs_active_${what}_total`),
  ...['min', 'max', 'mean', 'stddev', 'p50', 'p90', 'p99'].map((what) => `nodejs_eventloop_lag_${what}_seconds`),
];
/** prom-client can't be told not to measure; once an hour costs nothing. */
const HOUR_MS = 3_600_000;

export interface PromMeterOptions {
  readonly version: string;
  /** Of the source that was built. */
  readonly revision: string;
  readonly nodeVersion: string;
}

export class PromMeter implements Meter {
  readonly #registry = new prom.Registry();
  readonly #refreshes: (() => void)[] = [];

  constructor(options: PromMeterOptions) {
    prom.collectDefaultMetrics({ register: this.#registry, eventLoopMonitoringPrecision: HOUR_MS });
    for (const name of LEFT_OUT) this.#registry.removeSingleMetric(name);
    const { version, revision, nodeVersion } = options;
    this.gauge({
      name: 'dht_build_info',
      help: 'Always 1; carries the version of the running program.',
      labelNames: ['version', 'revision', 'node_version'],
    }).set(1, { version, revision, node_version: nodeVersion });
  }

  /** The header of what `text` returns. */
  get contentType(): string {
    return this.#registry.contentType;
  }

  text(): Promise<string> {
    for (const refresh of this.#refreshes) refresh();
    return this.#registry.metrics();
  }

  counter(options: MetricOptions): Counter {
    const series = new Series(options, (labels) => ({ labels, total: 0 }));
    new prom.Counter({
      ...this.#configuration(options),
      collect() {
        this.reset();
        for (const { labels, total } of series.all()) this.inc(labels, total);
      },
    });
    return {
      add: (amount, labels) => {
        series.of(labels).total += amount;
      },
    };
  }

  gauge(options: MetricOptions): Gauge {
    const gauge = new prom.Gauge(this.#configuration(options));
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
        const cumulative = Array.from(counts, (inBucket, i) => ({
          metricName: `${name}_bucket`,
          labels: { le: buckets[i] ?? '+Inf', ...labels },
          value: (count += inBucket),
        }));
        return [
          ...cumulative,
          { metricName: `${name}_sum`, labels, value: sum },
          { metricName: `${name}_count`, labels, value: count },
        ];
      });
    // prom-client's histogram takes single values only. Its registry needs no more of a metric than this.
    const metric = { name, get: () => ({ name, help, type: 'histogram', values: values() }) };
    this.#registry.registerMetric(metric as unknown as prom.Histogram);
    return {
      observe: (value, labels) => {
        const found = series.of(labels);
        let bucket = 0;
        while (bucket < buckets.length && value > (buckets[bucket] as number)) bucket++;
        found.counts[bucket] = (found.counts[bucket] as number) + 1;
        found.sum += value;
      },
    };
  }

  onScrape(refresh: () => void): void {
    this.#refreshes.push(refresh);
  }

  #configuration({ name, help, labelNames }: MetricOptions): {
    name: string;
    help: string;
    labelNames: string[];
    registers: prom.Registry[];
  } {
    return { name, help, labelNames: [...(labelNames ?? [])], registers: [this.#registry] };
  }
}
