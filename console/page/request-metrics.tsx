/** Request rate, errors and latency of the whole cluster, by S3 operation. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { ActivityJson, RequestStatsJson } from '../../src/common/domain/http/activity-types.ts';
import { FigureTable, LineChart } from './charts.tsx';

/** A rate over a shorter time is mostly noise. */
const MIN_INTERVAL_MS = 5000;
const ALL = 'All operations';
const NUMBER = new Intl.NumberFormat(undefined, { maximumSignificantDigits: 3 });

const formatRate = (perSecond: number): string => `${NUMBER.format(Math.round(perSecond * 1000) / 1000)}/s`;

function formatLatency(seconds: number | null): string {
  if (seconds === null) return '–';
  return seconds < 1 ? `${NUMBER.format(seconds * 1000)} ms` : `${NUMBER.format(seconds)} s`;
}

export function RequestMetrics({ activity }: { readonly activity: ActivityJson }): JSX.Element {
  const [choice, setChoice] = useState(ALL);
  const all = { name: ALL, ...activity.all };
  const rows = [all, ...activity.operations];
  const selected = rows.find(({ name }) => name === choice) ?? all;
  const isIdle = activity.operations.length === 0;
  return (
    <section class="card full-width" aria-labelledby="requests">
      <header>
        <h2 id="requests">Requests in the last 15 minutes</h2>
        {!isIdle && (
          <select
            aria-label="Operation"
            value={selected.name}
            onChange={(event) => setChoice(event.currentTarget.value)}
          >
            {rows.map(({ name }) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        )}
      </header>
      {activity.removedNodes.length > 0 && (
        <p class="warn">Excludes the requests of {activity.removedNodes.join(', ')}, which left the cluster.</p>
      )}
      {isIdle && <p class="muted">No requests. Each node starts a new history when it restarts.</p>}
      {!isIdle && <RequestCharts activity={activity} intervals={selected.intervals} />}
      {!isIdle && <OperationTable rows={rows} />}
    </section>
  );
}

function RequestCharts({
  activity: { startMs, endMs, intervalMs },
  intervals,
}: {
  readonly activity: ActivityJson;
  readonly intervals: readonly RequestStatsJson[];
}): JSX.Element {
  const points = intervals
    .map((stats, i) => ({ ...stats, atMs: startMs + i * intervalMs }))
    .filter(({ atMs }) => endMs - atMs >= MIN_INTERVAL_MS);
  const times = points.map(({ atMs }) => atMs);
  const toRates = (field: 'requests' | 'clientErrors' | 'serverErrors'): number[] =>
    points.map((point) => (1000 * point[field]) / Math.min(intervalMs, endMs - point.atMs));
  return (
    <div class="charts">
      <LineChart
        title="Request rate"
        times={times}
        format={formatRate}
        lines={[{ label: 'Requests', tone: 'accent', values: toRates('requests') }]}
      />
      <LineChart
        title="Errors"
        times={times}
        format={formatRate}
        lines={[
          { label: 'Client (4xx)', tone: 'warn', values: toRates('clientErrors') },
          { label: 'Server (5xx)', tone: 'bad', values: toRates('serverErrors') },
        ]}
      />
      <LineChart
        title="Latency (log scale)"
        isLogarithmic
        times={times}
        format={formatLatency}
        lines={[
          { label: 'Median', tone: 'accent', values: points.map(({ p50Seconds }) => p50Seconds) },
          { label: 'p99', tone: 'warn', values: points.map(({ p99Seconds }) => p99Seconds) },
        ]}
      />
    </div>
  );
}

function OperationTable({ rows }: { readonly rows: ActivityJson['operations'] }): JSX.Element {
  return (
    <FigureTable label="Requests by operation" columns={['Operation', 'Requests', '4xx', '5xx', 'Median', 'p99']}>
      {rows.map(({ name, total }) => (
        <tr key={name}>
          <th scope="row">{name}</th>
          <td class="number">{total.requests.toLocaleString()}</td>
          <td class="number">{total.clientErrors.toLocaleString()}</td>
          <td class={total.serverErrors > 0 ? 'number bad' : 'number'}>{total.serverErrors.toLocaleString()}</td>
          <td class="number">{formatLatency(total.p50Seconds)}</td>
          <td class="number">{formatLatency(total.p99Seconds)}</td>
        </tr>
      ))}
    </FigureTable>
  );
}
