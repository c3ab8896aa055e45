/** Line charts and bars, as inline SVG. Every chart also gives its values as text. */
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';

export interface Line {
  readonly label: string;
  /** Selects the color and the dash pattern. */
  readonly tone: 'accent' | 'warn' | 'bad';
  /** One per entry of the chart's `times`. Null leaves a gap. */
  readonly values: readonly (number | null)[];
}

interface LineChartProps {
  readonly title: string;
  /** Evenly spaced Unix times in milliseconds. */
  readonly times: readonly number[];
  readonly lines: readonly Line[];
  readonly format: (value: number) => string;
  /** Keeps one outlier from flattening all other values. */
  readonly isLogarithmic?: boolean;
}

const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: 'short' });
const PRECISE_TIME = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium' });

/** The legend shows the values under the pointer, or else the latest ones. */
export function LineChart({ title, times, lines, format, isLogarithmic = false }: LineChartProps): JSX.Element {
  const [hovered, setHovered] = useState<number | null>(null);
  const last = times.length - 1;
  const index = Math.min(hovered ?? last, last);
  const getPeak = ({ values }: Line): number => Math.max(0, ...values.map((value) => value ?? 0));
  const peak = Math.max(...lines.map(getPeak));
  const scale = isLogarithmic ? createLogScale(peak) : createLinearScale(peak);
  const hover = ({ clientX, currentTarget }: PointerEvent & { readonly currentTarget: Element }): void => {
    const { left, width } = currentTarget.getBoundingClientRect();
    setHovered(Math.max(0, Math.round(((clientX - left) / width) * last)));
  };
  return (
    <figure class="chart">
      <figcaption>
        <strong>{title}</strong> <small>{hovered === null ? '' : PRECISE_TIME.format(times[index])}</small>
      </figcaption>
      <div class="plot">
        <div class="y-axis" aria-hidden="true">
          {scale.ticks.map((value) => (
            <small key={value}>{format(value)}</small>
          ))}
        </div>
        <svg
          viewBox={`0 0 ${last} 100`}
          preserveAspectRatio="none"
          role="img"
          aria-label={`${title}. ${lines.map((line) => `${line.label}: peak ${format(getPeak(line))}.`).join(' ')}`}
          onPointerMove={hover}
          onPointerLeave={() => setHovered(null)}
        >
          <path
            class="guide"
            d={`M0 0H${last}M0 50H${last}M0 100H${last}${hovered === null ? '' : `M${index} 0V100`}`}
          />
          {lines.map(({ label, tone, values }) => (
            <path key={label} class={tone} d={toPath(values, scale)} />
          ))}
        </svg>
        <div class="x-axis" aria-hidden="true">
          <small>{TIME.format(times[0])}</small>
          <small>{TIME.format(times[last])}</small>
        </div>
      </div>
      <ul class="legend">
        {lines.map(({ label, tone, values: { [index]: value = null } }) => (
          <li key={label}>
            <svg viewBox="0 0 20 4" aria-hidden="true">
              <path class={tone} d="M1 2H19" />
            </svg>
            {label} <strong>{value === null ? '–' : format(value)}</strong>
          </li>
        ))}
      </ul>
    </figure>
  );
}

interface Scale {
  /** The values at the top, middle and bottom. */
  readonly ticks: readonly number[];
  /** Returns the height of a value, from 0 to 1. */
  readonly getHeight: (value: number) => number;
}

function toPath(values: Line['values'], { getHeight }: Scale): string {
  const toCommand = (value: number | null, i: number): string => {
    if (value === null) return '';
    // "h0" draws a dot for a value between two gaps.
    return `${(values[i - 1] ?? null) === null ? 'M' : 'L'}${i} ${(100 - 100 * getHeight(value)).toFixed(1)}h0`;
  };
  return values.map(toCommand).join('');
}

function createLinearScale(peak: number): Scale {
  const unit = 10 ** Math.floor(Math.log10(peak || 1));
  const max = unit * ([1, 2, 4, 6, 8].find((factor) => factor * unit >= peak) ?? 10);
  return { ticks: [max, max / 2, 0], getHeight: (value) => value / max };
}

/** Spans four powers of ten. Lower values lie on the axis. */
function createLogScale(peak: number): Scale {
  const max = 10 ** Math.ceil(Math.log10(peak || 1));
  return { ticks: [max, max / 100, max / 10_000], getHeight: (value) => Math.max(0, 1 + Math.log10(value / max) / 4) };
}

export interface Bar {
  readonly label: string;
  readonly text: ComponentChildren;
  /** From 0 to 1. Null if the value is unknown. */
  readonly fraction: number | null;
  readonly tone?: Line['tone'];
}

export function Bars({ label, bars }: { readonly label: string; readonly bars: readonly Bar[] }): JSX.Element {
  return (
    <ul class="bars" aria-label={label}>
      {bars.map(({ label: name, text, fraction, tone = 'accent' }) => (
        <li key={name}>
          <span>{name}</span> <span class={tone === 'accent' ? 'muted' : tone}>{text}</span>
          {fraction !== null && (
            <svg aria-hidden="true">
              <rect class={tone} width={`${fraction > 0 ? Math.max(0.5, 100 * fraction) : 0}%`} height="100%" />
            </svg>
          )}
        </li>
      ))}
    </ul>
  );
}

/** A table with one column of names and several of numbers. `children` are its rows. */
export function FigureTable(props: {
  readonly label: string;
  readonly columns: readonly [name: string, ...figures: string[]];
  readonly children: ComponentChildren;
}): JSX.Element {
  return (
    <div class="scroll" tabIndex={0} role="group" aria-label={props.label}>
      <table>
        <thead>
          <tr>
            {props.columns.map((title, i) => (
              <th key={title} scope="col" class={i === 0 ? undefined : 'number'}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>{props.children}</tbody>
      </table>
    </div>
  );
}
