/**
 * The health checks. The admin port returns each result with its reason; the Kubernetes probes port omits the reason.
 */
import type { healthSchema } from '../../common/domain/http/cluster-types.ts';
import type { Operation } from '../../common/operations/operation.ts';
import * as operations from '../../common/operations/process.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { HealthView, NodeService } from '../../node/status/node-service.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';
import { coalesce } from './coalesce.ts';

export interface HealthDeps {
  readonly clock: Clock;
  /** Returns null while the node is starting. */
  readonly node: () => NodeService | null;
  /** Returns what the process is waiting for before it can create the node, or null. */
  readonly waitReason: () => string | null;
  /** Returns why startup is delayed, or null if no cause is known. */
  readonly startupDelayReason: () => string | null;
  /** Returns why a serving node should receive no new traffic, or null. */
  readonly drainReason: () => string | null;
  /** Returns why the cluster rejects all clients regardless of its quorums, such as a restore, or null. */
  readonly maintenanceReason: () => string | null;
}

type HealthCheck = () => HealthView | Promise<HealthView>;
export type HealthChecks = readonly (readonly [Operation & { readonly output: typeof healthSchema }, HealthCheck])[];

export function implementHealthChecks(checks: HealthChecks): Implementation[] {
  return checks.map(([operation, check]) =>
    implement(operation, async (_input, context) => {
      const { isOk, reason } = await check();
      context.res.statusCode = isOk ? 200 : 503;
      return { status: isOk ? 'ok' : 'unavailable', reason: context.redact(reason) } as const;
    }),
  );
}

export function createHealthChecks({
  clock,
  node,
  waitReason,
  startupDelayReason,
  drainReason,
  maintenanceReason,
}: HealthDeps): HealthChecks {
  const withDelayReason = (state: string): string =>
    startupDelayReason() === null ? state : `${state}: ${startupDelayReason() ?? ''}`;
  const createNodeCheck = (check: (node: NodeService) => HealthView, isOkWhileWaiting: boolean) => (): HealthView => {
    const service = node();
    if (service !== null) return check(service);
    const reason = waitReason();
    return reason === null
      ? { isOk: false, reason: withDelayReason('the node is starting') }
      : { isOk: isOkWhileWaiting, reason };
  };
  const checkCluster = createNodeCheck((service) => {
    const reason = maintenanceReason();
    return reason === null ? service.clusterHealth() : { isOk: false, reason };
  }, false);
  return [
    // Always passes: a restart would not fix any condition that could be detected here.
    [operations.CheckLiveness, () => ({ isOk: true, reason: withDelayReason('the process is responsive') })],
    [
      operations.CheckReadiness,
      createNodeCheck((service) => {
        const reason = drainReason() ?? maintenanceReason();
        return reason === null ? service.readiness() : { isOk: false, reason };
      }, false),
    ],
    // Passes while waiting for other nodes or an index build, because a restart would not help.
    [operations.CheckStartup, createNodeCheck((service) => service.startup(), true)],
    // Concurrent requests share one result, because this check examines every token range.
    [
      operations.CheckClusterHealth,
      coalesce(clock, async () => {
        await node()?.refreshReports();
        return checkCluster();
      }),
    ],
  ];
}
