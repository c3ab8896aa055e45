/**
 * Parses the Prometheus text format into metric families and their series.
 *
 * Source: [Prometheus] "Exposition formats", "Text-based format".
 */
export interface Family {
  readonly name: string;
  readonly type: string;
  readonly help: string;
  /** All label names in the family, except `le` and `quantile`. */
  readonly labelNames: readonly string[];
  readonly series: readonly Series[];
}

export interface Series {
  readonly labels: Readonly<Record<string, string>>;
  readonly name: string;
  readonly value: number;
}

const SERIES = /^([a-zA-Z_:][\w:]*)(?:\{(.*)\})? (\S+)$/;
const LABEL = /([a-zA-Z_]\w*)="((?:[^"\\]|\\.)*)"/g;
const RESERVED_LABELS = new Set(['le', 'quantile']);

export function parseExposition(text: string): readonly Family[] {
  const families: { name: string; type: string; help: string; series: Series[] }[] = [];
  const getOrAddFamily = (name: string): { name: string; type: string; help: string; series: Series[] } => {
    const last = families.at(-1);
    if (last?.name === name) return last;
    const family = { name, type: 'untyped', help: '', series: [] };
    families.push(family);
    return family;
  };
  for (const line of text.split('\n')) {
    if (line.startsWith('# ')) {
      const [, keyword = '', name = '', ...rest] = line.split(' ');
      if (keyword === 'HELP') getOrAddFamily(name).help = rest.join(' ');
      if (keyword === 'TYPE') getOrAddFamily(name).type = rest.join(' ');
      continue;
    }
    const match = SERIES.exec(line);
    if (match === null) continue;
    const [, name = '', labels = '', number = ''] = match;
    families.at(-1)?.series.push({
      name,
      labels: Object.fromEntries([...labels.matchAll(LABEL)].map(([, label = '', value = '']) => [label, value])),
      value: Number(number),
    });
  }
  return families.map((family) => ({
    ...family,
    labelNames: [...new Set(family.series.flatMap(({ labels }) => Object.keys(labels)))].filter(
      (label) => !RESERVED_LABELS.has(label),
    ),
  }));
}

/** Formats a series name and its sorted labels as a canonical string. */
export function formatSeries({ name, labels }: Series): string {
  return `${name}{${Object.entries(labels)
    .map(([label, value]) => `${label}="${value}"`)
    .sort()
    .join(',')}}`;
}
