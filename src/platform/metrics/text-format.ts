/** Source: [Prometheus] "Exposition formats". */
import type { Labels } from '../../common/ports/meter.ts';

/** Returns the comma-separated pairs, without braces. */
export function formatLabels(labels: Labels): string {
  return Object.entries(labels)
    .map(([name, value]) => `${name}=${quote(value)}`)
    .join(',');
}

/** Returns one line, without a line break. @param labels - From `formatLabels`. */
export function formatSample(name: string, labels: string, value: number): string {
  return labels === '' ? `${name} ${value}` : `${name}{${labels}} ${value}`;
}

function quote(value: unknown): string {
  return `"${String(value).replaceAll(/[\\"]/g, '\\$&').replaceAll('\n', '\\n')}"`;
}
