import type { Labels } from '../../common/ports/meter.ts';
import { formatLabels } from './text-format.ts';

/**
 * Merges the metrics of several processes, adding each source's labels to its series. The text format requires all
 * lines of a metric family to be adjacent. Source: [Prometheus] "Exposition formats".
 */
export function mergeExpositions(sources: readonly { readonly text: string; readonly labels: Labels }[]): string {
  const families = new Map<string, string>();
  for (const { text, labels } of sources) {
    for (const block of addLabels(`\n${text}`, formatLabels(labels)).split('\n# HELP ').slice(1)) {
      const name = block.slice(0, block.indexOf(' '));
      const comments = /^[^\n]*(?:\n#[^\n]*)*/.exec(block)?.[0] ?? '';
      families.set(name, (families.get(name) ?? `# HELP ${comments}`) + block.slice(comments.length).trimEnd());
    }
  }
  return Array.from(families.values(), (family) => `${family}\n`).join('\n');
}

/** Works on the whole text, because a drive has thousands of samples. */
function addLabels(text: string, labels: string): string {
  if (labels === '') return text;
  const literal = labels.split('$').join('$$');
  return text.replaceAll(/\n[\w:]+\{(?!\})/g, `$&${literal},`).replaceAll(/(\n[\w:]+)(?:\{\})? /g, `$1{${literal}} `);
}
