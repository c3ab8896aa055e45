/**
 * PromQL helpers. Series are selected through `selector`, so every panel honors the namespace, job and instance
 * variables. Outside Kubernetes the namespace is empty, which matches series without that label.
 */
export interface Query {
  readonly expr: string;
  /** Legend format, with `{{label}}` placeholders. */
  readonly legend: string;
}

export const query = (expr: string, legend: string): Query => ({ expr, legend });

const VARIABLE_MATCHERS = 'namespace=~"$namespace",job=~"$job",instance=~"$instance"';

/** Selects a series on the selected nodes, with optional extra `matchers` such as `code=~"5.."`. */
export function selector(series: string, matchers = ''): string {
  return `${series}{${VARIABLE_MATCHERS}${matchers === '' ? '' : `,${matchers}`}}`;
}

/**
 * Restricts an expression to dht nodes. When all jobs are selected, `up` and `process_*` would otherwise match every
 * Prometheus target.
 */
export const onlyNodes = (expr: string): string => `(${expr} and on (job, instance) ${selector('dht_ring_epoch')})`;

/**
 * Builds a query that counts the running nodes. It selects by job, because a down node has no series other than `up`.
 * A host with several drives is one target, so its drives are counted instead.
 */
export const nodesUp = (): string =>
  `(sum by (job) (${selector('dht_drive_up')} or on (job, instance) ${selector('up')}) ` +
  `and on (job) group by (job) (${selector('dht_ring_epoch')}))`;

/** Per-second rate over `$__rate_interval`. */
export const rate = (series: string, matchers = ''): string => `rate(${selector(series, matchers)}[$__rate_interval])`;

/** Counter increase over `$__rate_interval`. */
export const increase = (series: string, matchers = ''): string =>
  `increase(${selector(series, matchers)}[$__rate_interval])`;

/** Counter increase over the dashboard time range. */
export const increaseOverRange = (series: string, matchers = ''): string =>
  `increase(${selector(series, matchers)}[$__range])`;

/** Histogram quantile grouped by the `by` labels. Pass `series` without the `_bucket` suffix. */
export function quantile(phi: number, series: string, by: readonly string[] = [], matchers = ''): string {
  return `histogram_quantile(${phi}, sum by (${['le', ...by].join(', ')}) (${rate(`${series}_bucket`, matchers)}))`;
}

/** Histogram buckets in the form that a heatmap requires. */
export const buckets = (series: string, matchers = ''): string =>
  `sum by (le) (${increase(`${series}_bucket`, matchers)})`;

/**
 * Collapses a one-hot state metric into one series per instance, as a state timeline requires. The value is the 1-based
 * index of the active state.
 */
export function stateNumber(series: string, label: string, states: readonly string[]): string {
  return (
    'sum by (instance) ' +
    `(${states.map((state, i) => `${selector(series, `${label}="${state}"`)} * ${i + 1}`).join(' or ')})`
  );
}
