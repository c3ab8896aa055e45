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
 * Drops the series of targets without a recent successful scrape. An instant query alone is not enough: if Prometheus
 * restarts or loses a scrape job, it writes no staleness markers, and returns the last samples for five more minutes.
 */
export const onlyScraped = (expr: string): string =>
  `(${expr} and on (job, instance) last_over_time(${selector('up')}[$__rate_interval]) == 1)`;

/** Selects the current value of a series that describes one node. */
export const nodeValue = (series: string, matchers = ''): string => onlyScraped(selector(series, matchers));

/** The free bytes of each node's volume, with those that it can reclaim. Earlier releases do not export the latter. */
export function selectFreeBytes(): string {
  const available = selector('dht_storage_disk_available_bytes');
  return `(${available} + ${selector('dht_storage_disk_reclaimable_bytes')} or ${available})`;
}

/** Selects the current value of a series that describes the cluster. A node reports zeros until it has joined one. */
export const clusterValue = (series: string, matchers = ''): string =>
  onlyScraped(`${selector(series, matchers)} and on (job, instance, drive) ${selector('dht_ring_epoch')} > 0`);

/** Returns `value` for each job that has a running member. */
export const forRunningJobs = (value: number): string =>
  `group by (job) (${clusterValue('dht_ring_epoch')}) * ${value}`;

/**
 * Adds `value` for each job that ran in the dashboard's time range, but is missing from the result of `expr`.
 * Otherwise a tile would omit a stopped cluster and show only the others. Tiles show NaN as "no data".
 */
export const fillMissingJobs = (expr: string, value = Number.NaN): string =>
  `(${expr}) or on (job) group by (job) (last_over_time(${selector('dht_ring_epoch')}[$__range])) * ${value}`;

/** Builds the query of a tile with one value per cluster. `expr` must keep the job label. */
export const jobQuery = (expr: string, legend = '{{job}}'): Query => query(fillMissingJobs(expr), legend);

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
