/** Renders results as an SVG bar chart with one panel per row. */
import {
  describeRun,
  formatValue,
  ONE_DRIVE,
  summarize,
  type ResultRow,
  type Results,
  type Summary,
  type SystemDescription,
} from './results.ts';

export const MARGIN = 16;
export const HEADER_HEIGHT = 62;
const COLUMNS = 2;
export const PANEL_WIDTH = 410;
const PANEL_PADDING = 40;
const LINE_HEIGHT = 17;
const GROUP_GAP = 8;
const LABEL_WIDTH = 96;
const PLOT_WIDTH = 150;
/** The right edges of a panel's columns. */
const CPU_TIME_X = 342;
const CORES_X = 384;

// The chart has its own background, so it stays readable if the page's theme differs from the system's.
const STYLE = `
svg { --background: #fff; --text: #1f2328; --muted: #59636e; --baseline: #218bff; --other: #afb8c1 }
@media (prefers-color-scheme: dark) {
  svg { --background: #0d1117; --text: #f0f6fc; --muted: #9198a1; --baseline: #1f6feb; --other: #545d68 }
}
text { font: 12px system-ui, sans-serif; fill: var(--text) }
.title { font-size: 13px; font-weight: 600 }
.muted { font-size: 12px; font-weight: 400; fill: var(--muted) }
.background { fill: var(--background) }
.baseline { fill: var(--baseline) }
.other { fill: var(--other) }
.whisker { fill: none; stroke: var(--text) }
`;

interface Chart {
  readonly title: string;
  readonly subtitle: string;
  readonly height: number;
  readonly style?: string;
  readonly elements: readonly string[];
}

/** One system's line in every panel. */
interface Line {
  readonly name: string;
  readonly isDht: boolean;
  /** Relative to the first line. */
  readonly y: number;
}

export function renderChart(results: Results): string {
  const lines = layOutLines(results.systems);
  const panelHeight = PANEL_PADDING + (lines.at(-1)?.y ?? 0) + LINE_HEIGHT;
  const notes = describeCpu(results).map(
    (note, i) => `<text x="${MARGIN}" y="${HEADER_HEIGHT + i * LINE_HEIGHT}">${note}</text>`,
  );
  const top = HEADER_HEIGHT + notes.length * LINE_HEIGHT;
  const height = top + Math.ceil(results.rows.length / COLUMNS) * panelHeight;
  const panels = results.rows.map((row, i) => {
    const x = MARGIN + (i % COLUMNS) * PANEL_WIDTH;
    const y = top + Math.floor(i / COLUMNS) * panelHeight;
    return `<g transform="translate(${x} ${y})">\n${renderPanel(row, lines)}\n</g>`;
  });
  const title = 'Signed S3 requests on one machine. Bars are medians; whiskers span the rounds.';
  return renderSvg({ title, subtitle: describeRun(results), height, elements: [...notes, ...panels] });
}

function describeCpu({ rows }: Results): string[] {
  const legend = "Beside each bar are the servers' CPU time per operation, and the cores that they used.";
  const cores = rows.flatMap((row) => summarize(row, ONE_DRIVE.dht)?.cpu?.cores ?? []);
  if (cores.length === 0) return [legend];
  const used = `One drive's dht node used at most ${Math.max(...cores).toFixed(1)} cores`;
  return [legend, `${used}, and gains little beyond four, whereas MinIO can use all cores.`];
}

/** Returns an SVG document with a header, and the width of two panels. `style` adds CSS rules. */
export function renderSvg({ title, subtitle, height, style = '', elements }: Chart): string {
  const width = 2 * MARGIN + COLUMNS * PANEL_WIDTH;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}">`,
    `<title>${title}</title>`,
    `<style>${STYLE}${style}</style>`,
    `<rect class="background" width="${width}" height="${height}" rx="6"/>`,
    `<text class="title" x="${MARGIN}" y="24">${title}</text>`,
    `<text class="muted" x="${MARGIN}" y="42">${escapeXml(subtitle)}</text>`,
    ...elements,
    '</svg>\n',
  ].join('\n');
}

/** A gap separates the groups, each of which begins with its dht systems. */
function layOutLines(systems: readonly SystemDescription[]): Line[] {
  const lines: Line[] = [];
  for (const { name, comparedWith } of systems) {
    const isDht = comparedWith !== undefined;
    const previous = lines.at(-1);
    const gap = isDht && previous?.isDht === false ? GROUP_GAP : 0;
    lines.push({ name, isDht, y: previous === undefined ? 0 : previous.y + LINE_HEIGHT + gap });
  }
  return lines;
}

/** Each panel has its own linear scale, which starts at zero. */
function renderPanel(row: ResultRow, lines: readonly Line[]): string {
  const summaries = lines.map(({ name }) => summarize(row, name));
  const scale = PLOT_WIDTH / Math.max(...summaries.map((summary) => summary?.max ?? 0));
  const bars = lines.map(({ name, isDht, y }, i) => {
    const summary = summaries[i] ?? null;
    const label = `<text y="4">${escapeXml(name)}</text>`;
    const bar =
      summary === null
        ? `<text class="muted" x="${LABEL_WIDTH}" y="4">not measured</text>`
        : renderBar(summary, scale, isDht ? 'baseline' : 'other');
    const cpu = summary?.cpu ? renderCpuColumns(formatValue(summary.cpu.ms), summary.cpu.cores.toFixed(1), 4) : '';
    return `<g transform="translate(0 ${30 + y})">${label}${bar}${cpu}</g>`;
  });
  const { label, concurrency } = row;
  const clients = concurrency === 1 ? 'client' : 'clients';
  const unit =
    concurrency === undefined ? 'MiB in all processes (lower is better)' : `ops/s, ${concurrency} ${clients}`;
  const title = `<text class="title" y="12">${escapeXml(label)}<tspan class="muted" dx="8">${unit}</tspan></text>`;
  return [title + (concurrency === undefined ? '' : renderCpuColumns('CPU ms', 'cores', 12)), ...bars].join('\n');
}

function renderCpuColumns(time: string, cores: string, y: number): string {
  const renderCell = (text: string, x: number): string =>
    `<text class="muted" text-anchor="end" x="${x}" y="${y}">${text}</text>`;
  return renderCell(time, CPU_TIME_X) + renderCell(cores, CORES_X);
}

function renderBar({ median, min, max }: Summary, scale: number, className: string): string {
  const toX = (value: number, gap = 0): string => (LABEL_WIDTH + value * scale + gap).toFixed(1);
  const text = formatValue(median);
  return [
    `<rect class="${className}" x="${LABEL_WIDTH}" y="-7" width="${(median * scale).toFixed(1)}" height="14"/>`,
    min === max ? '' : `<path class="whisker" d="M${toX(min)} -4v8m0 -4H${toX(max)}m0 -4v8"/>`,
    `<text x="${toX(max, 6)}" y="4">${text}</text>`,
  ].join('');
}

export function escapeXml(text: string): string {
  return text.replace(/[&<>]/g, (character) => `&#${character.charCodeAt(0)};`);
}
