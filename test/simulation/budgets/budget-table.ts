/** Formats costs as a plain-text table, with a column per request and a row per category and kind. */
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

/** The amounts by category, and then by kind. */
export type Amounts<Category extends string> = Record<Category, Map<string, number>>;

const UPDATE_COMMAND = 'UPDATE_BUDGETS=1 npm run jest -- test/simulation/budgets';
const LABEL_WIDTH = 44;
const COLUMN_WIDTH = 10;
const ZERO = '-';

/** Compares the table with the stored one, or replaces that if UPDATE_BUDGETS is set. */
export function checkTable(file: string, table: string): void {
  const tablePath = path.join(import.meta.dirname, file);
  if (process.env['UPDATE_BUDGETS'] === '1') writeFileSync(tablePath, table);
  const changes = listChanges(readFileSync(tablePath, 'utf8'), table);
  if (changes.length > 0)
    throw new Error(`Costs have changed:\n\n${changes.join('\n')}\n\n${table}\nIf intended, run: ${UPDATE_COMMAND}`);
}

/** @param clusters - The costs by cluster, and then by request. */
export function formatTable<Category extends string>(
  categories: readonly Category[],
  clusters: ReadonlyMap<string, ReadonlyMap<string, Amounts<Category>>>,
): string {
  const sections = [...clusters].map(([cluster, requests]) => [
    formatLine(cluster, [...requests.keys()]),
    ...categories.flatMap((category) => formatCategory(category, [...requests.values()])),
  ]);
  return sections.map((lines) => `${lines.join('\n')}\n`).join('\n');
}

/** @param clusters - The counts by cluster, and then by request. Each cluster becomes a column. */
export function formatRoundTrips(clusters: ReadonlyMap<string, ReadonlyMap<string, number>>): string {
  const columns = [...clusters.values()];
  const rows = [...(columns[0]?.keys() ?? [])].map((request) => {
    const cells = columns.map((counts) => String(counts.get(request)));
    return formatLine(`  ${request}`, cells);
  });
  return `${[formatLine('Sequential round trips', [...clusters.keys()]), ...rows].join('\n')}\n`;
}

/** Returns the row of totals, followed by a row for each kind that does not round to zero. */
function formatCategory<Category extends string>(category: Category, requests: readonly Amounts<Category>[]): string[] {
  const columns = requests.map((costs) => costs[category]);
  const format = (amount = 0): string => String(Number(amount.toFixed(category.startsWith('KiB') ? 0 : 1)) || ZERO);
  const totals = columns.map((amounts) => format([...amounts.values()].reduce((sum, amount) => sum + amount, 0)));
  const kinds = [...new Set(columns.flatMap((amounts) => [...amounts.keys()]))].sort();
  const rows = kinds.flatMap((kind) => {
    const cells = columns.map((amounts) => format(amounts.get(kind)));
    return cells.every((cell) => cell === ZERO) ? [] : [formatLine(`    ${kind}`, cells)];
  });
  return [formatLine(`  ${category}`, totals), ...rows];
}

function formatLine(label: string, cells: readonly string[]): string {
  return label.padEnd(LABEL_WIDTH) + cells.map((cell) => `  ${cell}`.padStart(COLUMN_WIDTH)).join('');
}

/** Returns a line such as "3 copies, PUT 4K, syncs, writeDurably: 3 -> 6" for each cell that differs. */
export function listChanges(oldTable: string, newTable: string): string[] {
  const [before, after] = [parseTable(oldTable), parseTable(newTable)];
  return [...new Set([...before.keys(), ...after.keys()])]
    .filter((cell) => before.get(cell) !== after.get(cell))
    .sort()
    .map((cell) => `${cell}: ${before.get(cell) ?? 0} -> ${after.get(cell) ?? 0}`);
}

function parseTable(table: string): Map<string, string> {
  const values = new Map<string, string>();
  let [cluster, category, requests] = ['', '', [] as string[]];
  for (const line of table.split('\n')) {
    const [label = '', ...cells] = line.trim().split(/ {2,}/);
    if (!line.startsWith(' ')) {
      [cluster, requests] = [label, cells];
      continue;
    }
    const isKind = line.startsWith('    ');
    if (!isKind) category = label;
    for (const [i, cell] of cells.entries())
      if (cell !== ZERO) values.set([cluster, requests[i], category, ...(isKind ? [label] : [])].join(', '), cell);
  }
  return values;
}
