import type { Labels } from '../../common/ports/meter.ts';
import { formatLabels } from './text-format.ts';

interface Family {
  /** As the source sent it, after "# HELP ". */
  readonly block: string;
  readonly name: string;
  readonly comments: string;
  /** With the source's labels. Each line begins with a line break. */
  readonly samples: string;
}

/**
 * Merges the metrics of several processes, adding each source's labels to its series. The text format requires all
 * lines of a metric family to be adjacent. Source: [Prometheus] "Exposition formats".
 */
export class ExpositionMerger {
  /** By the source's labels. Most families do not change between scrapes, and labeling dominates the cost. */
  readonly #previous = new Map<string, readonly Family[]>();

  merge(sources: readonly { readonly text: string; readonly labels: Labels }[]): string {
    const merged = new Map<string, string>();
    for (const { text, labels } of sources)
      for (const { name, comments, samples } of this.#parse(text, formatLabels(labels)))
        merged.set(name, (merged.get(name) ?? `# HELP ${comments}`) + samples);
    return Array.from(merged.values(), (family) => `${family}\n`).join('\n');
  }

  #parse(text: string, labels: string): readonly Family[] {
    const previous = this.#previous.get(labels) ?? [];
    const blocks = `\n${text}`.split('\n# HELP ').slice(1);
    const families = blocks.map((block, i) =>
      previous[i]?.block === block ? previous[i] : parseFamily(block, labels),
    );
    this.#previous.set(labels, families);
    return families;
  }
}

function parseFamily(slice: string, labels: string): Family {
  // A substring would keep the whole text of its scrape in memory.
  const block = Buffer.from(slice).toString();
  const comments = /^[^\n]*(?:\n#[^\n]*)*/.exec(block)?.[0] ?? '';
  const samples = addLabels(block.slice(comments.length).trimEnd(), labels);
  return { block, name: block.slice(0, block.indexOf(' ')), comments, samples };
}

function addLabels(text: string, labels: string): string {
  if (labels === '') return text;
  const literal = labels.split('$').join('$$');
  return text.replaceAll(/\n[\w:]+\{(?!\})/g, `$&${literal},`).replaceAll(/(\n[\w:]+)(?:\{\})? /g, `$1{${literal}} `);
}
