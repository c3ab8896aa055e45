/** Renders the published results as Markdown. */
import {
  compareSamples,
  describeRun,
  formatValue,
  listPairs,
  summarize,
  type ResultRow,
  type Results,
  type Spread,
} from './results.ts';

interface Column {
  readonly title: string;
  /** Returns null if the row has no value in this column. */
  readonly format: (row: ResultRow) => string | null;
}

/** Renders throughput and memory. CPU times are only in the chart and the raw results. */
export function renderTables(results: Results): string {
  const clients = { title: 'Clients', format: ({ concurrency }: ResultRow) => concurrency?.toString() ?? null };
  return [
    `${describeRun(results)}.`,
    renderRatios(results),
    'Median operations per second (for memory: MiB), and the largest deviation of a round:',
    renderColumns(results, [clients, ...listSystemColumns(results)]),
    renderSystems(results.systems),
  ].join('\n\n');
}

function renderRatios(results: Results): string {
  const columns = listRatioColumns(results);
  if (columns.length === 0) return 'No pair of systems was measured.';
  return `Ratios of throughput, where more is better, and of memory:\n\n${renderColumns(results, columns)}`;
}

export function renderSystems(systems: Results['systems']): string {
  const rows = systems.map(({ name, version, configuration }) =>
    version === null ? [name, '-', 'not measured: not on the PATH'] : [name, version, configuration],
  );
  return renderTable(['System', 'Version', 'Configuration'], rows);
}

function listSystemColumns({ systems }: Results): Column[] {
  return systems.map(({ name }) => ({
    title: name,
    format: (row) => {
      const summary = summarize(row, name);
      return summary === null ? null : formatMedian(summary);
    },
  }));
}

function listRatioColumns(results: Results): Column[] {
  return listPairs(results).map(([system, other]) => ({
    title: `${system} / ${other}`,
    format: (row) => {
      const ratio = compareSamples([row], system, other, 'value');
      return ratio === null ? null : formatValue(ratio.median);
    },
  }));
}

/** Omits the rows that have no values. */
function renderColumns({ rows }: Results, columns: readonly Column[]): string {
  const cells = rows.flatMap((row) => {
    const values = columns.map(({ format }) => format(row));
    return values.every((value) => value === null) ? [] : [[row.label, ...values.map((value) => value ?? '-')]];
  });
  return renderTable(['', ...columns.map(({ title }) => title)], cells);
}

/** Appends the largest deviation of a round. */
export function formatMedian({ median, min, max }: Spread): string {
  return formatValue(median) + (min === max ? '' : `±${formatPercent(Math.max(median - min, max - median) / median)}`);
}

export function formatPercent(fraction: number): string {
  return `${Math.round(100 * fraction)}%`;
}

export function renderTable(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = header.map((title, i) => Math.max(3, title.length, ...rows.map((row) => row[i]?.length ?? 0)));
  return [header, widths.map((width) => '-'.repeat(width)), ...rows]
    .map((cells) => `| ${cells.map((cell, i) => cell.padEnd(widths[i] ?? 0)).join(' | ')} |`)
    .join('\n');
}
