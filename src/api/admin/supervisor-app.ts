/**
 * The admin port of a host with several drives. It serves the process health checks and the merged metrics, and
 * forwards every other request to a node, which authorizes it.
 */
import type { HttpListener, HttpRequest, HttpResponse } from '../../common/ports/http-exchange.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { JoinCluster, LeaveCluster } from '../../common/operations/cluster.ts';
import { GetMetrics } from '../../common/operations/process.ts';
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { HostNames } from '../http/browser/cross-site.ts';
import type { RequestContext } from '../http/request/request-context.ts';
import { addOperations } from '../http/routing/dispatcher.ts';
import { createListener, createRouter } from '../http/routing/router.ts';
import { createAnonymousSource } from '../http/auth/gate.ts';
import { implementHealthChecks, type HealthChecks } from './health.ts';
import { implementMetrics, type MetricsSource } from './metrics-handler.ts';

export interface SupervisorAppDeps {
  readonly clock: Clock;
  readonly checks: HealthChecks;
  readonly metrics: MetricsSource;
  /** Passes the request's credentials to the nodes, which decide whether to name buckets. */
  readonly relayScrape?: (context: RequestContext) => Promise<string>;
  readonly hosts: HostNames;
  readonly driveCount: number;
  /** @throws DhtError if no node is running. */
  readonly forward: (req: HttpRequest, res: HttpResponse) => void;
}

/** These operations would act on an arbitrary drive. */
const SINGLE_NODE_OPERATIONS = [
  [LeaveCluster, 'Name the member to remove: dht leave HOST:PORT.'],
  [JoinCluster, 'Use --join.'],
] as const;

export function createSupervisorApp(deps: SupervisorAppDeps): HttpListener {
  const router = createRouter();
  // The credentials are not verified yet, so the queue bounds the CPU time that any client can consume.
  const scrapes = new SerialQueue();
  const { relayScrape } = deps;
  const implementations = [
    ...implementHealthChecks(deps.checks),
    implementMetrics(deps.clock, deps.metrics, GetMetrics, (context) =>
      relayScrape && context.req.headers.authorization ? scrapes.run(() => relayScrape(context)) : null,
    ),
  ];
  addOperations(router, implementations, { access: createAnonymousSource(deps.hosts) });
  for (const [{ path }, advice] of deps.driveCount > 1 ? SINGLE_NODE_OPERATIONS : [])
    router.post(path, () => {
      throw new DhtError('DHT_ERR_CONFLICT', `This host runs one node per drive. ${advice}`);
    });
  router.use((req, res) => deps.forward(req, res));
  return createListener(router);
}
