/** What the health routes answer: the same on the admin port, with a reason, and on the port for probes, without. */
import type { Clock } from '../../common/ports/clock.ts';
import type { HealthView, NodeService } from '../../node/status/node-service.ts';
import { coalesce } from './coalesce.ts';

export interface HealthDeps {
  readonly clock: Clock;
  /** Null while the node is starting. */
  readonly node: () => NodeService | null;
  /** What the process without a node waits for; null: the node is starting. */
  readonly waitsFor: () => string | null;
  /** Why the start takes so long; null: nothing is known. */
  readonly heldUp: () => string | null;
  /** Why no new work should come here though the node serves; null: nothing speaks against it. */
  readonly drains: () => string | null;
}

export type HealthChecks = ReadonlyMap<string, () => HealthView | Promise<HealthView>>;

/** By path. */
export function healthChecks({ clock, node, waitsFor, heldUp, drains }: HealthDeps): HealthChecks {
  const because = (state: string): string => (heldUp() === null ? state : `${state}: ${heldUp() ?? ''}`);
  const ofNode = (read: (node: NodeService) => HealthView, isOkWaiting: boolean) => (): HealthView => {
    const present = node();
    if (present !== null) return read(present);
    const awaited = waitsFor();
    return awaited === null
      ? { isOk: false, reason: because('the node is starting') }
      : { isOk: isOkWaiting, reason: awaited };
  };
  return new Map<string, () => HealthView | Promise<HealthView>>([
    // Alive as long as it answers: restarting the process would cure nothing that shows here.
    ['/livez', () => ({ isOk: true, reason: because('the process answers') })],
    [
      '/readyz',
      ofNode((present) => {
        const reason = drains();
        return reason === null ? present.readiness() : { isOk: false, reason };
      }, false),
    ],
    // Waiting for others is no failure to start: a restart would cure nothing.
    ['/startupz', ofNode((present) => present.startup(), true)],
    // This one examines every token range.
    [
      '/healthz/cluster',
      coalesce(
        clock,
        ofNode((present) => present.clusterHealth(), false),
      ),
    ],
  ]);
}
