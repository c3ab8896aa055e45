/** Extracts series names from PromQL, for comparison with the exported metrics. */
const SELECTORS = /(?<![\w:"])([a-zA-Z_:][\w:]*)\s*(?=[{[])/g;
const STRINGS = /"(?:[^"\\]|\\.)*"/g;
const HISTOGRAM_SUFFIX = /_(bucket|sum|count)$/;

/** Returns every name followed by `{...}` or `[...]`. Bare selectors are not detected. */
export function extractSeriesNames(expr: string): readonly string[] {
  return [...new Set([...expr.replaceAll(STRINGS, '""').matchAll(SELECTORS)].map(([, name]) => name as string))];
}

/** Returns the metric name of a series, stripping any histogram suffix unless the full name is a known metric. */
export function toMetricName(series: string, known: ReadonlySet<string>): string {
  return known.has(series) ? series : series.replace(HISTOGRAM_SUFFIX, '');
}
