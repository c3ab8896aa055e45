/** Renders a run for the terminal: the medians of each system, and the ratios of each pair. */
import {
  compareSamples,
  describeRun,
  formatValue,
  listPairs,
  summarizeValues,
  type Metric,
  type ResultRow,
  type Results,
  type Spread,
} from './results.ts';
import { formatMedian, formatPercent, renderSystems, renderTable } from './tables.ts';

const METRICS: readonly (readonly [Metric, string])[] = [
  ['value', 'ops/s'],
  ['serverCpuMs', 'CPU ms'],
  ['loopCpuMs', 'Loop ms'],
  ['threadCpuMs', 'Thread ms'],
];

const LEGEND = [
  'CPU is the time of all server processes per operation, Loop that of the busiest event loop, and Thread that of the',
  "busiest thread. Client is the benchmark's share of the CPU time. Memory is in MiB. * marks the published rows.",
  "± is the largest deviation of a round. A ratio divides two medians, and is followed by the rounds' range.",
].join('\n');

export function renderRunReport(results: Results): string {
  const measured = results.systems.filter(({ version }) => version !== null);
  return [
    `${describeRun(results)}, seed ${results.seed}.`,
    renderSystems(results.systems),
    LEGEND,
    ...measured.map(({ name }) => renderMedians(results.rows, name)),
    ...listPairs(results).map(([system, other]) => renderPair(results.rows, system, other)),
  ].join('\n\n');
}

function renderMedians(rows: readonly ResultRow[], system: string): string {
  const lines = rows
    .filter(({ samples }) => system in samples)
    .map((row) => {
      const format = (metric: Metric, formatSpread: (spread: Spread) => string): string => {
        const spread = summarizeValues(row.samples[system] ?? [], metric);
        return spread === null ? '-' : formatSpread(spread);
      };
      return [
        nameRow(row),
        row.id === undefined ? '-' : `${row.label} x${row.concurrency}`,
        ...METRICS.map(([metric]) => format(metric, formatMedian)),
        format('clientCpuShare', ({ median }) => formatPercent(median)),
      ];
    });
  return renderTable([system, 'Request x clients', ...METRICS.map(([, title]) => title), 'Client'], lines);
}

function renderPair(allRows: readonly ResultRow[], system: string, other: string): string {
  const rows = allRows.filter(({ samples }) => system in samples && other in samples);
  const published = rows.filter(({ isPublished }) => isPublished);
  const renderLine = (name: string, group: readonly ResultRow[]): string[] => [
    name,
    ...METRICS.map(([metric]) => formatRatio(compareSamples(group, system, other, metric))),
  ];
  const lines = rows.map((row) => renderLine(nameRow(row), [row]));
  if (published.length > 1) lines.push(renderLine(`Geometric mean of ${published.length} published rows`, published));
  return renderTable([`${system} / ${other}`, ...METRICS.map(([, title]) => title.replace(' ms', ''))], lines);
}

function nameRow({ id, label, isPublished }: ResultRow): string {
  return (id ?? label) + (isPublished === true ? ' *' : '');
}

function formatRatio(ratio: Spread | null): string {
  if (ratio === null) return '-';
  const range = ratio.min === ratio.max ? '' : ` (${formatValue(ratio.min)} to ${formatValue(ratio.max)})`;
  return formatValue(ratio.median) + range;
}
