import type { Labels } from '../../common/ports/meter.ts';

/**
 * Merges the metrics of several processes, adding each source's labels to its series. The text format requires all
 * lines of a metric family to be adjacent. Source: [Prometheus] "Exposition formats".
 */
export function mergeExpositions(sources: readonly { readonly text: string; readonly labels: Labels }[]): string {
  const families = new Map<string, { readonly comments: Set<string>; readonly samples: string[] }>();
  for (const { text, labels } of sources) {
    const added = Object.entries(labels).map(([name, value]) => `${name}="${escapeLabel(value)}"`);
    for (const block of text.split(/^(?=# HELP )/m).filter((part) => part !== '')) {
      const name = block.split(' ', 3)[2] ?? '';
      const family = families.get(name) ?? { comments: new Set(), samples: [] };
      families.set(name, family);
      for (const line of block.split('\n')) {
        if (line.startsWith('#')) family.comments.add(line);
        else if (line !== '') family.samples.push(addLabels(line, added.join(',')));
      }
    }
  }
  return [...families.values()].flatMap(({ comments, samples }) => [...comments, ...samples, '']).join('\n');
}

function addLabels(sample: string, labels: string): string {
  if (labels === '') return sample;
  return sample.replace(/\{\}?| /, (start) =>
    start === '{' ? `{${labels},` : `{${labels}}${start === ' ' ? ' ' : ''}`,
  );
}

function escapeLabel(value: string): string {
  return value.replaceAll(/[\\"]/g, '\\$&').replaceAll('\n', '\\n');
}
