/** Overview row for the durability canary, a client that verifies its own acknowledged writes. */
import type { Row } from './dashboard.ts';
import { expectZero, timeSeries, stat, type PanelBuilder } from './panels.ts';
import { canarySelector, query } from './queries.ts';

const FAILED = 'result=~"unavailable|unknown|error"';
const operationRate = (matchers = ''): string =>
  `sum by (job) (rate(${canarySelector('dht_canary_operations_total', matchers)}[$__rate_interval]))`;

/** Builds a stat panel for a violation counter that must stay at zero. */
const buildViolationStat = (title: string, series: string, description: string): PanelBuilder =>
  stat({
    title,
    description,
    unit: 'short',
    steps: expectZero('red'),
    queries: [query(`sum by (job) (increase(${canarySelector(series)}[$__range]))`, '{{job}}')],
  });

export function buildCanaryRow(): Row {
  return {
    title: 'Durability canary',
    panels: [
      buildViolationStat(
        'Lost objects',
        'dht_canary_lost_objects_total',
        'Acknowledged objects found missing in the selected time range. Must be 0. Otherwise preserve all ' +
          'volumes and report it with the node and canary logs, which identify the objects.',
      ),
      buildViolationStat(
        'Stale reads',
        'dht_canary_stale_reads_total',
        'Reads that returned data older than an acknowledged write, in the selected time range. Must be 0. ' +
          'Otherwise report it with the node and canary logs.',
      ),
      buildViolationStat(
        'Corrupt objects',
        'dht_canary_corrupt_objects_total',
        'Reads whose content did not match what was written, in the selected time range. Must be 0. Otherwise ' +
          'report it, and check "Corruptions detected" in dht / Node.',
      ),
      buildViolationStat(
        'Resurrected objects',
        'dht_canary_resurrected_objects_total',
        'Objects that reappeared after an acknowledged delete, in the selected time range. Must be 0 unless a ' +
          'volume was restored from a snapshot.',
      ),
      stat({
        title: 'Canary objects',
        unit: 'short',
        description:
          'Objects that the canary expects to exist. Zero or no data means that the canary is disabled ' +
          '(canary.enabled) or cannot write; check its log.',
        queries: [query(`sum by (job) (${canarySelector('dht_canary_objects')})`, '{{job}}')],
      }),
      stat({
        title: 'Oldest verification',
        unit: 's',
        steps: [
          [null, 'green'],
          [3600, 'orange'],
        ],
        description:
          'Time since the least recently verified object was checked. Above one hour, either the request rate ' +
          'is too low for the object count or the cluster is not responding.',
        queries: [
          query(`max by (job) (time() - ${canarySelector('dht_canary_oldest_verified_timestamp_seconds')})`, '{{job}}'),
        ],
      }),
      timeSeries({
        title: 'Canary availability',
        unit: 'percentunit',
        decimals: 2,
        softMax: 1,
        description:
          'Fraction of canary requests that succeeded, through the same Service as other clients. A dip of one ' +
          'or two seconds is normal when a node fails.',
        queries: [query(`1 - ${operationRate(FAILED)} / (${operationRate()} > 0)`, '{{job}}')],
      }),
      timeSeries({
        title: 'Canary latency, p99',
        unit: 's',
        limit: 1,
        description:
          'Latency by operation, including failed requests. The canary uses mostly small objects, so high ' +
          'latency points to the cluster rather than to object size.',
        queries: [
          query(
            'histogram_quantile(0.99, sum by (le, op) ' +
              `(rate(${canarySelector('dht_canary_operation_duration_seconds_bucket')}[$__rate_interval])))`,
            '{{op}}',
          ),
        ],
      }),
      timeSeries({
        title: 'Canary requests by result',
        unit: 'ops',
        description:
          'unavailable: not applied. unknown: the write may have been applied, so the canary accepts either ' +
          'value. conflict: a precondition failed, for example after an unknown outcome.',
        queries: [
          query(
            `sum by (op, result) (rate(${canarySelector('dht_canary_operations_total')}[$__rate_interval]))`,
            '{{op}} {{result}}',
          ),
        ],
      }),
    ],
  };
}
