/** Reports wrong clocks in the cluster status and the metrics. Source: protocol#time. */
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { NO_CONFIRMED_TIME, type ClusterTime } from '../../../common/ports/cluster-time.ts';
import type { Meter } from '../../../common/ports/meter.ts';
import type { MemberReport } from '../../../rpc/protocol/message.ts';

export const MIN_WARNING_SKEW_MS = 5_000;
const UNITS = [
  ['days', 86_400_000],
  ['hours', 3_600_000],
  ['minutes', 60_000],
] as const;

export function listClockWarnings({ members }: Layout, reports: ReadonlyMap<NodeId, MemberReport>): string[] {
  return members.flatMap(({ nodeId, name }) => {
    const { clockSkewMs = 0, isClockAhead = false } = reports.get(nodeId) ?? {};
    if (clockSkewMs < MIN_WARNING_SKEW_MS) return [];
    const [unit, unitMs] = UNITS.find(([, ms]) => clockSkewMs >= 2 * ms) ?? ['seconds', 1_000];
    return (
      `Clock skew: the clock of ${name} is ${Math.round(clockSkewMs / unitMs)} ${unit} ` +
      `${isClockAhead ? 'ahead' : 'behind'}. Check time synchronization (NTP) on its host.`
    );
  });
}

/** @param getTime - Returns null while the node is starting. */
export function registerClockMetrics(
  meter: Meter,
  getTime: () => (ClusterTime & { readonly skewMs: number }) | null,
): void {
  const skew = meter.gauge({
    name: 'dht_clock_skew_seconds',
    help: "How far this node's clock is ahead of its peers' (negative: behind). 0 within one second.",
  });
  const confirmed = meter.gauge({
    name: 'dht_clock_confirmed',
    help: '1 if a majority of clocks confirms the time. Otherwise this node postpones time-based deletions.',
  });
  meter.onScrape(() => {
    const time = getTime();
    if (time === null) return;
    skew.set(time.skewMs / 1000);
    confirmed.set(Number(time.getConfirmed() !== NO_CONFIRMED_TIME));
  });
}
