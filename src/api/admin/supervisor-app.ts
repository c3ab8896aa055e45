/**
 * The admin port of a host with several drives. It serves the process health checks and the merged metrics, and
 * forwards every other request to a node, which authorizes it.
 */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { checkCrossSite, type HostNames } from '../http/cross-site.ts';
import { addFallbackHandlers, createExpressApp, methodNotAllowed, sendText } from '../http/express-app.ts';
import type { RequestIds } from '../http/request-ids.ts';
import type { MetricsSource } from './admin-app.ts';
import { coalesce } from './coalesce.ts';
import { addHealthRoutes, type HealthChecks } from './health.ts';

export interface SupervisorAppDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly requestIds: RequestIds;
  readonly checks: HealthChecks;
  readonly metrics: MetricsSource;
  readonly hosts: HostNames;
  readonly driveCount: number;
  /** @throws DhtError if no node is running. */
  readonly forward: (req: IncomingMessage, res: ServerResponse) => void;
}

/** These routes would act on an arbitrary drive. */
const SINGLE_NODE_ROUTES = [
  ['/v1/node/leave', 'Name the member to remove: dht leave HOST:PORT.'],
  ['/v1/node/join', 'Use --join.'],
] as const;

export function createSupervisorApp(deps: SupervisorAppDeps): RequestListener {
  const { requestIds, metrics } = deps;
  const app = createExpressApp(requestIds);
  const rejectUnlessGet = methodNotAllowed('GET, HEAD', requestIds);
  addHealthRoutes(app.router, deps.checks, requestIds);
  const renderMetrics = coalesce(deps.clock, async () => Buffer.from(await metrics.text()));
  app
    .route('/metrics')
    .get(async (req, res) => {
      const rejection = checkCrossSite(req, deps.hosts);
      if (rejection !== null) throw new DhtError('DHT_ERR_CROSS_SITE', rejection);
      sendText(res, 200, metrics.contentType, await renderMetrics(), requestIds.next());
    })
    .all(rejectUnlessGet);
  for (const [path, advice] of deps.driveCount > 1 ? SINGLE_NODE_ROUTES : [])
    app.post(path, () => {
      throw new DhtError('DHT_ERR_CONFLICT', `This host runs one node per drive. ${advice}`);
    });
  app.use((req, res) => deps.forward(req, res));
  addFallbackHandlers(app, deps);
  return app;
}
