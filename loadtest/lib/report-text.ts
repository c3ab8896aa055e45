/**
 * Formats a report for the terminal: overall result, thresholds, measurements, then the environment.
 *
 * Field names come from the JSON report: `limits` are thresholds, with a description (`what`) and a pass flag
 * (`isKept`), and `reached` is the achieved request rate.
 */
import { findHighestPassingStep, type Report, type Step } from './report.ts';

/** Metrics to print, in order. The JSON report has all of them. */
const PRINTED_METRICS: readonly (readonly [prefix: string, unit: 'ms' | 'count' | 'share' | 'plain'])[] = [
  ['http_reqs{', 'count'],
  ['http_req_failed{', 'share'],
  ['http_req_duration{', 'ms'],
  ['http_req_waiting{', 'ms'],
  ['dropped_iterations', 'count'],
  ['acked_puts', 'count'],
  ['multipart_uploads', 'count'],
  ['version_reads', 'count'],
  ['unknown_writes', 'count'],
  ['unavailable', 'share'],
  ['failures_without_retry_after', 'count'],
  ['refused_ms', 'ms'],
  ['read_your_write_ms', 'ms'],
  ['mib_per_second', 'plain'],
  ['node_rss_mib', 'plain'],
  ['node_event_loop_p99_ms', 'ms'],
  ['node_rss_growth_mib_per_hour', 'plain'],
];

export function formatReport(report: Report): string {
  const lines = [
    '',
    `${report.scenario}, profile ${report.profile}, seed ${report.seed}: ` +
      `${report.isPassed ? 'passed' : 'FAILED'} after ${report.seconds.toFixed(0)} s`,
    '',
  ];
  for (const { what, isKept } of report.limits) lines.push(`  ${isKept ? 'passed' : 'FAILED'}  ${what}`);
  lines.push('');
  for (const [prefix, unit] of PRINTED_METRICS) {
    for (const [metric, values] of Object.entries(report.metrics)) {
      if (!metric.startsWith(prefix) || /\{(step|expected_response):/.test(metric) || isEmpty(values)) continue;
      lines.push(`  ${metric.padEnd(52)} ${formatValues(values, unit)}`);
    }
  }
  if (report.steps.length > 0) lines.push('', ...report.steps.map(formatStep), '', formatSaturationPoint(report.steps));
  for (const note of report.notes) lines.push(`  ${note}`);
  lines.push('', `  ${formatEnvironment(report)}`, '');
  return lines.join('\n');
}

function isEmpty(values: Readonly<Record<string, number>>): boolean {
  return 'p(99)' in values && values['count'] === 0;
}

function formatValues(values: Readonly<Record<string, number>>, unit: string): string {
  if (values['rate'] !== undefined && values['count'] === undefined)
    return `${(100 * values['rate']).toFixed(3)} % of ${(values['passes'] ?? 0) + (values['fails'] ?? 0)}`;
  if (values['count'] !== undefined && values['avg'] === undefined) return String(values['count']);
  const suffix = unit === 'ms' ? ' ms' : '';
  if (values['value'] !== undefined) return `${values['value'].toFixed(1)}${suffix}`;
  return (
    ['avg', 'med', 'p(95)', 'p(99)', 'max'].map((name) => `${name} ${(values[name] ?? NaN).toFixed(1)}`).join('  ') +
    `${suffix} (n=${values['count'] ?? 0})`
  );
}

function formatStep({ rate, reached, p99, failedShare, isPassed }: Step): string {
  return (
    `  ${isPassed ? 'passed' : 'failed'}  ${String(rate).padStart(6)}/s offered  ` +
    `${reached.toFixed(0).padStart(6)}/s served  p99 ${p99.toFixed(1)} ms  failed ` +
    `${(100 * failedShare).toFixed(2)} %`
  );
}

function formatSaturationPoint(steps: readonly Step[]): string {
  const highest = findHighestPassingStep(steps);
  if (highest === null) return '  No step passed.';
  const suffix = steps.every(({ isPassed }) => isPassed) ? ' (no step failed: the saturation point is higher)' : '';
  return `  Highest passing step: ${highest.rate} requests/s, p99 ${highest.p99.toFixed(1)} ms${suffix}.`;
}

function formatEnvironment({ environment, beganAt }: Report): string {
  const { target, version, nodeVersion, replicas, replicationFactor, chartVersion, machine } = environment;
  const orUnknown = (value: string | number | null): string => String(value ?? 'unknown');
  return (
    `${target}: dht ${orUnknown(version)} on Node ${orUnknown(nodeVersion)}, ${orUnknown(replicas)} nodes, ` +
    // Only /v1 reports the replication factor.
    (replicationFactor === null ? '' : `${replicationFactor} replicas, `) +
    `chart ${orUnknown(chartVersion)}; ` +
    `client: ${orUnknown(machine)}; started ${beganAt}`
  );
}
