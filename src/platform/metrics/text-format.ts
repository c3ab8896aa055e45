/** Source: [Prometheus] "Exposition formats". */
import type { Labels } from '../../common/ports/meter.ts';

/** Returns the two lines that begin a metric family. */
export function formatComments(name: string, help: string, type: string): string {
  return `# HELP ${name} ${escapeText(help)}\n# TYPE ${name} ${type}\n`;
}

/** Returns the comma-separated pairs, without braces. */
export function formatLabels(labels: Labels): string {
  return Object.entries(labels)
    .map(([name, value]) => `${name}=${quote(value)}`)
    .join(',');
}

/** Returns one line, without a line break. @param labels - From `formatLabels`. */
export function formatSample(name: string, labels: string, value: number): string {
  const text = Math.abs(value) === Infinity ? `${value > 0 ? '+' : '-'}Inf` : value;
  return labels === '' ? `${name} ${text}` : `${name}{${labels}} ${text}`;
}

function quote(value: unknown): string {
  return `"${escapeText(String(value)).replaceAll('"', '\\"')}"`;
}

function escapeText(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');
}
