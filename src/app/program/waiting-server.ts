/** The HTTP servers of a process whose nodes cannot start yet, so that a liveness probe does not restart it. */
import type { HealthChecks } from '../../api/admin/health.ts';
import { createSupervisorApp } from '../../api/admin/supervisor-app.ts';
import { MemoryBudget } from '../../api/http/admission/memory-budget.ts';
import { encodeRawProblem } from '../../api/http/errors/problem.ts';
import { getContext, withRequestContext, type RequestContextDeps } from '../../api/http/request/request-context.ts';
import { RequestIds } from '../../api/http/request/request-ids.ts';
import { isApiPath, parseRequestTarget } from '../../api/http/request/request-target.ts';
import { S3Error } from '../../api/http/errors/s3-error.ts';
import { sendProblem } from '../../api/http/routing/router.ts';
import { buildCorsHeaders } from '../../api/s3/cors.ts';
import { sendS3Error } from '../../api/s3/s3-routes.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { CheckLiveness, CheckReadiness, CheckStartup } from '../../common/operations/process.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { HealthRoutes, type HealthRoutesDeps } from '../../compat/minio/health-routes.ts';
import { ADMIN_PATH } from '../../compat/minio/minio-routes.ts';
import { PromMeter } from '../../platform/metrics/prom-meter.ts';
import { HttpServer, type HttpServerOptions } from '../../platform/runtime/http/http-server.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { getBuildInfo } from '../../platform/runtime/program/program-version.ts';
import { NodeRandom } from '../../platform/runtime/secrets/node-random.ts';
import type { Connection } from '../../platform/runtime/process/supervised-process.ts';
import { getAdvertisedAddress, LOOPBACK } from '../../config/parse-settings.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { createSettingFiles, watchGatewayTls } from './credentials.ts';
import { HTTP_STALL_THRESHOLDS, MAX_ADMIN_CONNECTIONS } from './limits.ts';
import { getNodeS3Defaults, type S3Options } from './node-s3-defaults.ts';
import type { App } from './servers.ts';

type WaitingOptions = S3Options & Pick<HealthRoutesDeps, 'isLiveAtOnce' | 'isWaiting'>;

/** Serves MinIO's health checks, and responds to everything else with 503 and the message. */
export function createWaitingGateway(
  settings: NodeSettings,
  clock: Clock,
  options: WaitingOptions,
  message: string,
): App {
  const { isLiveAtOnce, isWaiting = () => false } = options;
  const { cors } = getNodeS3Defaults(settings, options);
  const fetchClusterHealth = (): Promise<null> => Promise.resolve(null);
  const health = new HealthRoutes({ clock, isLiveAtOnce, isWaiting, isReady: () => false, fetchClusterHealth });
  return (req, res) => {
    if (health.tryHandle(req, res)) return;
    const { path } = parseRequestTarget(req.url ?? '');
    if (isApiPath(path)) return sendProblem(getContext(req), 'DHT_ERR_NOT_READY', message);
    if (ADMIN_PATH.test(path)) return void res.writeHead(503, { 'retry-after': '1' }).end();
    // No preflight is approved: the browser would cache that, although the bucket's own rules may forbid the request.
    getContext(req).corsHeaders = buildCorsHeaders(req, cors);
    sendS3Error(getContext(req), new S3Error('ServiceUnavailable', message));
  };
}

/** Returns the admin API and the health checks of a process that is live, but not ready for the described reason. */
export function createWaitingAdmin(
  settings: NodeSettings,
  clock: Clock,
  describe: () => string,
): { readonly admin: App; readonly checks: HealthChecks } {
  const checks: HealthChecks = [
    [CheckLiveness, () => ({ isOk: true, reason: 'the process is responsive' })],
    [CheckReadiness, () => ({ isOk: false, reason: describe() })],
    [CheckStartup, () => ({ isOk: true, reason: describe() })],
  ];
  const admin = createSupervisorApp({
    clock,
    checks,
    metrics: new PromMeter(getBuildInfo()),
    hosts: { configured: [settings.host, getAdvertisedAddress(settings).host], allowed: settings.allowedHosts },
    driveCount: 1,
    forward: () => {
      throw new DhtError('DHT_ERR_NOT_READY', describe());
    },
  });
  return { admin, checks };
}

/** Each connection is closed after one response, so that no client stays behind when the nodes take over. */
export async function startWaitingServer(
  deps: RequestContextDeps,
  app: App,
  listener: Pick<HttpServerOptions, 'host' | 'port' | 'tls'>,
): Promise<HttpServer> {
  const server = await HttpServer.start(withRequestContext(deps, app), {
    ...listener,
    connectionsMax: MAX_ADMIN_CONNECTIONS,
    progress: HTTP_STALL_THRESHOLDS,
    formatErrorResponse: (parserCode) => encodeRawProblem(parserCode, deps.requestIds.next()),
  });
  server.drain();
  return server;
}

export interface WaitingGateway {
  readonly serve: (connection: Connection) => void;
  readonly close: () => void;
}

/** For the connections that a supervisor accepts. @throws DhtError DHT_ERR_SETTING_INVALID for a bad certificate. */
export async function startWaitingGateway(
  settings: NodeSettings,
  options: WaitingOptions,
  message: string,
  log: Log,
): Promise<WaitingGateway> {
  const clock = new NodeClock();
  const scope = new TaskScope(clock, log);
  const files = createSettingFiles(settings, clock);
  let server: HttpServer | null = null;
  const tls = await watchGatewayTls(settings, { scope, files, log }, (identity) => server?.renewTls(identity));
  const deps = { clock, log, requestIds: new RequestIds(new NodeRandom()), memoryBudget: new MemoryBudget(clock) };
  const app = createWaitingGateway(settings, clock, options, message);
  server = await startWaitingServer(deps, app, { host: LOOPBACK, port: 0, tls });
  const close = (): void => {
    scope.stop();
    void server.close(0);
  };
  return { serve: (connection) => server.adopt(connection), close };
}
