/** Renders results as Markdown that is also readable in a terminal. */
import { median } from '../median.ts';
import { describeRun, formatValue, summarize, type ResultRow, type Results } from './results.ts';

export function renderTables(results: Results): string {
  const { systems, rows } = results;
  const names = systems.map(({ name }) => name);
  const comparisons = systems.flatMap(({ name, comparedWith }) =>
    comparedWith === undefined ? [] : [[name, ...names.filter((other) => comparedWith.includes(other))]],
  );
  const uncompared = names.filter((name) => !comparisons.flat().includes(name)).map((name) => [name]);
  const reads = rows.flatMap(({ label, readKeys }) => (readKeys === undefined ? [] : [`${readKeys} for ${label}`]));
  return [
    `${describeRun(results)}.`,
    'Each cell is the median (minimum to maximum), then the ratio of the first column to that system.',
    ...[...comparisons, ...uncompared].map((columns) => renderComparison(rows, columns)),
    renderSystems(systems),
    `Objects read: ${reads.join(', ')}.`,
  ].join('\n\n');
}

/** Renders the CPU time of each system's processes, which excludes the kernel's own threads. */
export function renderCpuTables({ systems, rows }: Results): string {
  const names = systems.map(({ name }) => name);
  const renderSection = (title: string, format: (row: ResultRow, system: string) => string): string[] => {
    const filled = rows
      .map((row) => [row.label, ...names.map((name) => format(row, name))])
      .filter(([, ...cells]) => cells.some((cell) => cell !== '-'));
    return filled.length === 0 ? [] : [title, renderTable(['', ...names], filled)];
  };
  return [
    ...renderSection("The servers' CPU time per request, in ms:", formatCpuTime),
    ...renderSection("The client's share of the CPU time of client and servers:", formatShare),
  ].join('\n\n');
}

function renderComparison(rows: readonly ResultRow[], names: readonly string[]): string {
  const [baseline = ''] = names;
  const cells = rows.map((row) => [
    `${row.label}, ${row.unit}`,
    ...names.map((name) => formatCell(row, name, baseline)),
  ]);
  return renderTable(['', ...names], cells);
}

export function renderSystems(systems: Results['systems']): string {
  const rows = systems.map(({ name, version, configuration }) =>
    version === null ? [name, '-', 'not measured: not on the PATH'] : [name, version, configuration],
  );
  return renderTable(['System', 'Version', 'Configuration'], rows);
}

function formatCell(row: ResultRow, system: string, baseline: string): string {
  const summary = summarize(row, system);
  if (summary === null) return 'not measured';
  const cell = [`${formatValue(summary.median)} (${formatValue(summary.min)} to ${formatValue(summary.max)})`];
  if (system !== baseline) cell.push(`${formatValue((summarize(row, baseline)?.median ?? NaN) / summary.median)}×`);
  if (summary.failures > 0) cell.push(`${summary.failures} failed`);
  return cell.join(', ');
}

function formatCpuTime(row: ResultRow, system: string): string {
  const times = (row.samples[system] ?? []).flatMap(({ serverCpuMs }) => serverCpuMs ?? []);
  return times.length === 0 ? '-' : formatValue(median(times));
}

function formatShare(row: ResultRow, system: string): string {
  const share = summarize(row, system)?.clientCpuShare ?? null;
  return share === null ? '-' : `${Math.round(100 * share)}%`;
}

export function renderTable(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = header.map((title, i) => Math.max(3, title.length, ...rows.map((row) => row[i]?.length ?? 0)));
  return [header, widths.map((width) => '-'.repeat(width)), ...rows]
    .map((cells) => `| ${cells.map((cell, i) => cell.padEnd(widths[i] ?? 0)).join(' | ')} |`)
    .join('\n');
}
