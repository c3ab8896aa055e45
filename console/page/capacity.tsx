/** How full the ring is and was, and when it will be full if it goes on like that. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { CapacityView } from '../../src/node/status/node-service.ts';
import { askJson } from './api.ts';
import { bytesText, dateText, secondsText } from './formats.ts';
import { Trouble, useAnswer } from './widgets.tsx';

/** Milliseconds between two looks; the members take samples every five minutes. */
const LOOK_MS = 60_000;
const DAY_MS = 24 * 3600_000;
const YEAR_SECONDS = 365 * 24 * 3600;
const RANGES = { '1 day': DAY_MS, '30 days': 30 * DAY_MS, '1 year': 365 * DAY_MS } as const;

export function Capacity(): JSX.Element {
  const { value, error, reload } = useAnswer(() => askJson<CapacityView>('/admin/v1/ring/capacity'), []);
  useEffect(() => {
    const timer = setInterval(reload, LOOK_MS);
    return () => clearInterval(timer);
  }, []);
  return (
    <section class="card" aria-labelledby="capacity">
      <h2 id="capacity">Capacity</h2>
      <Trouble text={error} />
      {value !== null && <Used {...value} />}
    </section>
  );
}

function Used({ members, history, firstFull }: CapacityView): JSX.Element {
  const volumes = members.flatMap(({ name, capacity }) => (capacity === null ? [] : [{ name, ...capacity }]));
  const usedPart = ({ totalBytes, freeBytes }: (typeof volumes)[number]): number => 1 - freeBytes / (totalBytes || 1);
  const [fullest] = volumes.toSorted((a, b) => usedPart(b) - usedPart(a));
  const silent = members.length - volumes.length;
  return (
    <>
      {fullest !== undefined && (
        <>
          <meter aria-label="Used part of the fullest disk" high={0.85} value={usedPart(fullest)} />
          <p>
            {bytesText(fullest.freeBytes)} of {bytesText(fullest.totalBytes)} are free on the fullest disk, that of{' '}
            {fullest.name}.
          </p>
        </>
      )}
      <History points={history} />
      <p>{forecast(firstFull)}</p>
      {silent > 0 && <p class="dim">Without {silent} of the members, which did not answer.</p>}
    </>
  );
}

function forecast(first: CapacityView['firstFull']): string {
  if (first === null) return 'It does not get fuller, as far as is known.';
  const { name, seconds, measuredSeconds } = first;
  const when = seconds > YEAR_SECONDS ? 'in more than a year' : `in about ${secondsText(seconds)}`;
  return `If it goes on as in the last ${secondsText(measuredSeconds)}, ${name} is full ${when}, as the first one.`;
}

const WIDTH = 300;
const HEIGHT = 80;

/** Bytes of all files over time. */
function History({ points }: { readonly points: CapacityView['history'] }): JSX.Element | null {
  const [range, setRange] = useState<keyof typeof RANGES>('1 day');
  const last = points.at(-1);
  if (last === undefined) return null;
  const from = last.atMs - RANGES[range];
  const shown = points.filter(({ atMs }) => atMs >= from);
  const first = shown[0] ?? last;
  const most = Math.max(1, ...shown.map(({ bodyBytes }) => bodyBytes));
  const spanMs = Math.max(1, last.atMs - first.atMs);
  const at = ({ atMs, bodyBytes }: (typeof points)[number]): string =>
    `${(((atMs - first.atMs) / spanMs) * WIDTH).toFixed(1)} ${(HEIGHT - (bodyBytes / most) * (HEIGHT - 4)).toFixed(1)}`;
  const line = `M${[...shown, ...(shown.length === 1 ? [{ ...last, atMs: last.atMs + 1 }] : [])].map(at).join('L')}`;
  return (
    <figure class="history">
      <figcaption>
        All files, with their copies: <strong>{bytesText(last.bodyBytes)}</strong>
        <select
          aria-label="Time shown"
          value={range}
          onChange={(event) => setRange(event.currentTarget.value as keyof typeof RANGES)}
        >
          {Object.keys(RANGES).map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </figcaption>
      <svg
        viewBox={`0 0 ${WIDTH} ${HEIGHT}`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`From ${bytesText(first.bodyBytes)} to ${bytesText(last.bodyBytes)}, at most ${bytesText(most)}`}
      >
        <path d={`${line}V${HEIGHT}H0Z`} class="area" />
        <path d={line} />
      </svg>
      <small>
        {dateText(new Date(first.atMs).toISOString())} to {dateText(new Date(last.atMs).toISOString())}
      </small>
    </figure>
  );
}
