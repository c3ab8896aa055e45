/** Holds the public ports until the nodes can start: live, but not ready. */
import { createProbesApp } from '../../api/admin/probes-app.ts';
import { MemoryBudget } from '../../api/http/admission/memory-budget.ts';
import { getContext } from '../../api/http/request/request-context.ts';
import { RequestIds } from '../../api/http/request/request-ids.ts';
import { parseRequestTarget } from '../../api/http/request/request-target.ts';
import { sendJson, sendProblem, sendText } from '../../api/http/routing/router.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import { getBindInterfaces } from '../../config/parse-settings.ts';
import type { NodeSettings } from '../../config/settings.ts';
import type { Progress } from '../../migration/conversion/progress.ts';
import type { HttpServer, HttpServerOptions } from '../../platform/runtime/http/http-server.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { NodeRandom } from '../../platform/runtime/secrets/node-random.ts';
import { createSettingFiles, watchGatewayTls } from './credentials.ts';
import { announceServer } from './local-server.ts';
import { bindConsolePort, withPortAdvice, withPortHint, type App } from './servers.ts';
import { createWaitingAdmin, createWaitingGateway, startWaitingServer } from './waiting-server.ts';

const PROGRESS_PATH = '/progress.json';
const REFRESH_SECONDS = 2;
const LOG_INTERVAL_MS = 5_000;
const CLOSE_GRACE_MS = 100;
const S3_MESSAGE = "The server is converting or checking MinIO's volume. Its log and console show the progress.";

/**
 * Opens the ports, and logs the progress. Returns a function that ends both.
 *
 * @throws A system error if a port cannot be bound.
 */
export async function showProgress(
  settings: NodeSettings,
  options: ServerOptions,
  { progress, scope: parent, log }: { readonly progress: Progress; readonly scope: TaskScope; readonly log: Log },
): Promise<() => Promise<void>> {
  const clock = new NodeClock();
  const scope = parent.createChild();
  const deps = { clock, log, requestIds: new RequestIds(new NodeRandom()), memoryBudget: new MemoryBudget(clock) };
  const { listen, httpListen, adminListen } = getBindInterfaces(settings);
  const servers: HttpServer[] = [];
  const secureServers: HttpServer[] = [];
  const tls = await watchGatewayTls(settings, { scope, files: createSettingFiles(settings, clock), log }, (identity) =>
    secureServers.forEach((server) => server.renewTls(identity)),
  );
  const start = async (app: App, listener: Pick<HttpServerOptions, 'host' | 'port' | 'tls'>): Promise<number> => {
    const server = await startWaitingServer(deps, app, listener);
    servers.push(server);
    if (listener.tls !== null) secureServers.push(server);
    return server.port;
  };
  const bind = (flag: string, ...args: Parameters<typeof start>): Promise<number> => withPortHint(flag, start(...args));
  const describe = (): string => `${progress.title}: ${progress.describe()}`;
  const { admin, checks } = createWaitingAdmin(settings, clock, describe);
  const gateway = createWaitingGateway(settings, clock, options, S3_MESSAGE);
  const httpPort = await withPortAdvice(
    'stop MinIO if it is still running, or use --address to choose another port',
    start(gateway, { host: httpListen, port: settings.httpPort, tls }),
  );
  const adminPort = await bind('--admin-port', admin, { host: adminListen, port: settings.adminPort, tls: null });
  if (settings.probePort !== null)
    await bind('--probe-port', createProbesApp(checks), { host: listen, port: settings.probePort, tls: null });
  const host = options.consoleListen ?? null;
  const startPage = (port: number): Promise<number> =>
    start(createProgressApp(progress), { host: host ?? '', port, tls });
  const consolePort = host === null ? 0 : await bindConsolePort(settings, startPage);
  announceServer('server', settings, { httpPort, adminPort });
  log.info(progress.title, { httpPort, adminPort, consolePort });
  scope.every(LOG_INTERVAL_MS, 'conversion-progress', () => {
    log.info(progress.title, { progress: progress.describe() });
    progress.sample();
  });
  return async () => {
    scope.stop();
    await Promise.all(servers.map((server) => server.close(CLOSE_GRACE_MS)));
  };
}

function createProgressApp(progress: Progress): App {
  return (req, res) => {
    const context = getContext(req);
    const { path } = parseRequestTarget(req.url ?? '');
    const isRead = req.method === 'GET' || req.method === 'HEAD';
    if (isRead && path === PROGRESS_PATH) return sendJson(context, 200, progress.toJson());
    if (!isRead || path !== '/') return sendProblem(context, 'DHT_ERR_NOT_READY', S3_MESSAGE);
    // The sandbox of the default policy would stop the page from reloading.
    res.setHeader('refresh', REFRESH_SECONDS);
    sendText(context, 200, 'text/html; charset=utf-8', formatPage(progress), {
      'content-security-policy': "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'",
    });
  };
}

function formatPage(progress: Progress): string {
  const { percent } = progress.toJson();
  const value = percent === null ? '' : ` value="${percent}"`;
  return `<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark">
<title>${progress.title}</title>
<body style="font-family: system-ui; max-width: 40em; margin: 15vh auto; padding: 1em">
<h1>${progress.title}</h1>
<progress max="100"${value} aria-label="Progress" style="width: 100%"></progress>
<p>${progress.describe()}</p>
<p>The console appears here when the server is ready. If it stops instead, its log says why.</p>
</html>
`;
}
