/** Renders the README's chart: the throughput of dht relative to MinIO, for a few common requests. */
import { escapeXml, HEADER_HEIGHT, MARGIN, renderSvg } from './chart.ts';
import { compareSamples, describeRun, formatValue, ONE_DRIVE, type Results } from './results.ts';

/** Chosen by size and not by result, so that the chart shows losses as well as wins. */
const ROWS = [
  ...['4 KiB', '64 KiB', '2 MiB', '64 MiB'].flatMap((size) => [`PUT ${size}`, `GET ${size}`]),
  'List 1,000 keys',
];
/** The pairs in which both systems have the same drives, code and encryption. */
const PAIRS = [
  { title: 'One drive, HTTP', ...ONE_DRIVE },
  { title: 'Four drives, code 2+2, HTTP', dht: 'dht, 4 drives', minio: 'MinIO, 4 drives' },
  { title: 'Four nodes, code 2+2, TLS', dht: 'dht, 2+2, TLS', minio: 'MinIO, 2+2, TLS' },
];

const LABEL_WIDTH = 100;
const PANEL_WIDTH = 240;
const LINE_HEIGHT = 20;
const TOP = HEADER_HEIGHT + 30;
/** The scale is logarithmic, so that half and twice the throughput have equally long bars. */
const PIXELS_PER_DOUBLING = 40;
/** Leaves room for the value beside the bar. */
const MAX_BAR_WIDTH = PANEL_WIDTH / 2 - 36;

const STYLE = '.slower { fill: #e16f24 }\n.axis { stroke: var(--muted) }\n';

export function renderSummaryChart(results: Results): string {
  const rows = results.rows.filter(({ label }) => ROWS.includes(label));
  const bottom = TOP + (rows.length - 0.5) * LINE_HEIGHT;
  const labels = rows.map(
    ({ label }, i) => `<text x="${MARGIN}" y="${TOP + i * LINE_HEIGHT + 4}">${escapeXml(label)}</text>`,
  );
  const panels = PAIRS.map(({ title, dht, minio }, panel) =>
    [
      `<g transform="translate(${MARGIN + LABEL_WIDTH + (panel + 0.5) * PANEL_WIDTH} 0)">`,
      `<text class="title" text-anchor="middle" y="${TOP - LINE_HEIGHT}">${title}</text>`,
      ...rows.map((row, i) =>
        renderBar(compareSamples([row], dht, minio, 'value')?.median ?? null, TOP + i * LINE_HEIGHT),
      ),
      `<path class="axis" d="M0 ${TOP - LINE_HEIGHT / 2}V${bottom}"/>`,
      `<text class="muted" text-anchor="end" x="-8" y="${bottom + 16}">dht is slower</text>`,
      `<text class="muted" x="8" y="${bottom + 16}">dht is faster</text>`,
      '</g>',
    ].join('\n'),
  );
  return renderSvg({
    title: "Throughput of dht divided by MinIO's, with client and servers on one machine",
    subtitle: describeRun(results),
    height: bottom + 16 + MARGIN,
    style: STYLE,
    elements: [...labels, ...panels],
  });
}

function renderBar(ratio: number | null, y: number): string {
  if (ratio === null) return `<text class="muted" x="8" y="${y + 4}">not measured</text>`;
  const width = Math.round(Math.min(Math.abs(Math.log2(ratio)) * PIXELS_PER_DOUBLING, MAX_BAR_WIDTH));
  const [className, x, anchor, textX] =
    ratio < 1 ? ['slower', -width, 'end', -width - 6] : ['baseline', 0, 'start', width + 6];
  return (
    `<rect class="${className}" x="${x}" y="${y - 7}" width="${width}" height="14"/>` +
    `<text text-anchor="${anchor}" x="${textX}" y="${y + 4}">${formatValue(ratio)}</text>`
  );
}
