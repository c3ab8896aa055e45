/** Builds the Grafana dashboards and serializes them as JSON. */
import type { Dashboard } from '@grafana/grafana-foundation-sdk/dashboard';
import { nodeDashboard } from './node.ts';
import { overviewDashboard } from './overview.ts';
import { ringDashboard } from './ring.ts';

export const dashboards = (): readonly Dashboard[] => [overviewDashboard(), ringDashboard(), nodeDashboard()];

/** Returns the JSON of each dashboard, keyed by file name. */
export function dashboardFiles(): ReadonlyMap<string, string> {
  return new Map(
    dashboards().map((dashboard) => [`${dashboard.uid ?? ''}.json`, `${JSON.stringify(dashboard, null, 2)}\n`]),
  );
}
