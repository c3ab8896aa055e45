/** Renders results as Markdown that is also readable in a terminal. */
import { describeRun, formatValue, summarize, type ResultRow, type Results, type Summary } from './results.ts';

interface Column {
  readonly title: string;
  /** Returns null if the row has no value in this column. */
  readonly format: (row: ResultRow) => string | null;
}

export function renderTables(results: Results): string {
  const reads = results.rows.flatMap(({ label, distinctReads }) =>
    distinctReads === undefined ? [] : `${distinctReads} for ${label}`,
  );
  const clients = { title: 'Clients', format: ({ concurrency }: ResultRow) => concurrency?.toString() ?? null };
  return [
    `${describeRun(results)}.`,
    renderRatios(results),
    'The first line of each cell has the median operations per second (for memory: MiB), and the largest deviation ' +
      "of a round. The second has the servers' CPU time per operation in ms, a slash, and the cores that they used.",
    renderColumns(results, [clients, ...listSystemColumns(results, formatSummary)]),
    renderSystems(results.systems),
    `Distinct reads: ${reads.join(', ')}.`,
  ].join('\n\n');
}

export function renderClientShares(results: Results): string {
  const format = ({ clientCpuShare: share }: Summary): string | null => (share === null ? null : formatPercent(share));
  const table = renderColumns(results, listSystemColumns(results, format));
  return `The client's share of the CPU time of client and servers:\n\n${table}`;
}

/** Renders one table for throughput and memory, and one for CPU time. */
export function renderRatios(results: Results): string {
  const columns = listRatioColumns(results, formatRatio);
  if (columns.length === 0) return 'No pair of systems was measured.';
  return [
    'Ratios of throughput, where more is better, and of memory:',
    renderColumns(results, columns),
    "Ratios of the servers' CPU time per operation, where less is better:",
    renderColumns(results, listRatioColumns(results, formatCpuRatio)),
  ].join('\n\n');
}

export function renderSystems(systems: Results['systems']): string {
  const rows = systems.map(({ name, version, configuration }) =>
    version === null ? [name, '-', 'not measured: not on the PATH'] : [name, version, configuration],
  );
  return renderTable(['System', 'Version', 'Configuration'], rows);
}

function listSystemColumns({ systems }: Results, format: (summary: Summary) => string | null): Column[] {
  return systems.map(({ name }) => ({
    title: name,
    format: (row) => {
      const summary = summarize(row, name);
      return summary === null ? null : format(summary);
    },
  }));
}

/** Has a column for each pair of a baseline and a measured system that it is compared with. */
function listRatioColumns(
  { systems }: Results,
  format: (baseline: Summary, other: Summary) => string | null,
): Column[] {
  const measured = systems.filter(({ version }) => version !== null);
  return measured.flatMap(({ name, comparedWith = [] }) =>
    measured
      .filter((rival) => comparedWith.includes(rival.name))
      .map((rival) => ({
        title: `${name} / ${rival.name}`,
        format: (row: ResultRow) => {
          const [baseline, other] = [summarize(row, name), summarize(row, rival.name)];
          return baseline === null || other === null ? null : format(baseline, other);
        },
      })),
  );
}

/** Omits the rows that have no values. */
function renderColumns({ rows }: Results, columns: readonly Column[]): string {
  const cells = rows.flatMap((row) => {
    const values = columns.map(({ format }) => format(row));
    return values.every((value) => value === null) ? [] : [[row.label, ...values.map((value) => value ?? '-')]];
  });
  return renderTable(['', ...columns.map(({ title }) => title)], cells);
}

function formatRatio(baseline: Summary, other: Summary): string {
  return formatValue(baseline.median / other.median) + formatFailures(baseline.failures + other.failures);
}

function formatCpuRatio(baseline: Summary, other: Summary): string | null {
  return baseline.cpu === null || other.cpu === null ? null : formatValue(baseline.cpu.ms / other.cpu.ms);
}

function formatSummary({ median, min, max, failures, cpu }: Summary): string {
  const deviation = min === max ? '' : `±${formatPercent(Math.max(median - min, max - median) / median)}`;
  const cpuLine = cpu === null ? '' : `<br>${formatValue(cpu.ms)}/${cpu.cores.toFixed(1)}`;
  return formatValue(median) + deviation + formatFailures(failures) + cpuLine;
}

function formatPercent(fraction: number): string {
  return `${Math.round(100 * fraction)}%`;
}

export function formatFailures(count: number): string {
  return count === 0 ? '' : `, ${count} failed`;
}

export function renderTable(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = header.map((title, i) => Math.max(3, title.length, ...rows.map((row) => row[i]?.length ?? 0)));
  return [header, widths.map((width) => '-'.repeat(width)), ...rows]
    .map((cells) => `| ${cells.map((cell, i) => cell.padEnd(widths[i] ?? 0)).join(' | ')} |`)
    .join('\n');
}
