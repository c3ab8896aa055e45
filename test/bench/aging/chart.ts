/** Renders aging runs as SVG line charts: a row for each quantity, and a column for each run. */
import { HEADER_HEIGHT, MARGIN, PANEL_WIDTH, renderSvg } from '../compare/chart.ts';
import {
  FIRST_STEADY_DAY,
  formatGrowth,
  MAX_GROWTH,
  QUANTITIES,
  QUANTITY_IDS,
  summarizePeriods,
  type AgingRun,
  type Point,
  type Quantity,
} from './results.ts';

const PANEL_HEIGHT = 122;
const PLOT = { left: 42, top: 24, width: 310, height: 68 };
const TICK_DAYS = 60;
const LEGEND =
  'Gray: samples. Blue: 30-day means, with their largest rise. ' +
  `Band: ±${100 * MAX_GROWTH}% of the first mean. Dashes: restarts.`;
const LEGEND_HEIGHT = 16;

const STYLE = `path { fill: none; stroke: var(--other) }
.means { stroke: var(--baseline); stroke-width: 2 }
.restarts { stroke-dasharray: 2 3 }
.band { fill: var(--baseline); opacity: 0.14 }
`;

/** @param subtitle - Names the version and the machine. */
export function renderAgingChart(runs: readonly AgingRun[], subtitle: string): string {
  const top = HEADER_HEIGHT + LEGEND_HEIGHT;
  const panels = runs.flatMap((run, column) =>
    QUANTITY_IDS.map((id, row) => {
      const [x, y] = [MARGIN + column * PANEL_WIDTH, top + row * PANEL_HEIGHT];
      return `<g transform="translate(${x} ${y})">\n${renderPanel(run, id)}\n</g>`;
    }),
  );
  return renderSvg({
    title: 'Resource use by age in days, with constant live data',
    subtitle,
    height: top + QUANTITY_IDS.length * PANEL_HEIGHT,
    style: STYLE,
    elements: [`<text class="muted" x="${MARGIN}" y="60">${LEGEND}</text>`, ...panels],
  });
}

/** Each panel has its own linear scale, which starts at zero. */
function renderPanel({ name, days, restartDays, series }: AgingRun, id: Quantity): string {
  const points = series[id];
  const means = summarizePeriods(points);
  const first = means[0]?.[1] ?? 0;
  const [low, high] = [first * (1 - MAX_GROWTH), first * (1 + MAX_GROWTH)];
  const max = Math.max(high, ...points.map(([, value]) => value));
  const toX = (day: number): number => Math.round(PLOT.left + (PLOT.width * day) / days);
  const toY = (value: number): number => Number((PLOT.top + PLOT.height * (1 - value / max)).toFixed(1));
  const trace = (line: readonly Point[]): string => line.map(([day, value]) => `${toX(day)} ${toY(value)}`).join(' ');
  const ticks = Array.from({ length: Math.floor(days / TICK_DAYS) + 1 }, (_, i) => i * TICK_DAYS);
  const { label, unit } = QUANTITIES[id];
  return [
    `<text class="title" y="12">${label}, ${name}<tspan class="muted" dx="8">${unit}</tspan></text>`,
    `<path class="band" d="M${toX(FIRST_STEADY_DAY)} ${toY(low)}V${toY(high)}H${toX(days)}V${toY(low)}z"/>`,
    `<path d="M${PLOT.left} ${PLOT.top}v${PLOT.height}h${PLOT.width}"/>`,
    `<path class="restarts" d="${restartDays.map((day) => `M${toX(day)} ${PLOT.top}v${PLOT.height}`).join('')}"/>`,
    `<path d="M${trace(points)}"/>`,
    `<path class="means" d="M${trace(means)}"/>`,
    ...[0, first].map((value) => renderTick(PLOT.left - 5, toY(value) + 4, 'end', value)),
    ...ticks.map((day) => renderTick(toX(day), toY(0) + 15, 'middle', day)),
    `<text x="${toX(days) + 6}" y="${Math.round(toY(first)) + 4}">${formatGrowth(points)}</text>`,
  ].join('\n');
}

function renderTick(x: number, y: number, anchor: string, value: number): string {
  const text = value.toLocaleString('en-US', { maximumSignificantDigits: 3 });
  return `<text class="muted" x="${x}" y="${Math.round(y)}" text-anchor="${anchor}">${text}</text>`;
}
