/** Runs the drive supervisor from startup to exit, and opens the ports that its nodes share. */
import type { HealthChecks } from '../../api/admin/health.ts';
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { CheckLiveness, CheckReadiness, CheckStartup, GetMetrics } from '../../common/operations/process.ts';
import { createProbesApp } from '../../api/admin/probes-app.ts';
import { createSupervisorApp, type SupervisorAppDeps } from '../../api/admin/supervisor-app.ts';
import { encodeRawProblem } from '../../api/http/errors/problem.ts';
import { RequestIds } from '../../api/http/request/request-ids.ts';
import { withRequestContext, getContext } from '../../api/http/request/request-context.ts';
import { MemoryBudget } from '../../api/http/admission/memory-budget.ts';
import { EXIT } from '../../common/domain/errors/exit-codes.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import { ExpositionMerger } from '../../platform/metrics/exposition-merger.ts';
import { PromMeter } from '../../platform/metrics/prom-meter.ts';
import { readManifestText } from '../../platform/runtime/disk/drive-files.ts';
import { exitProcess } from '../../platform/runtime/process/exit-process.ts';
import { HttpServer } from '../../platform/runtime/http/http-server.ts';
import { proxyToLoopback } from '../../platform/runtime/http/loopback-proxy.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { NodeHttpClient } from '../../platform/runtime/http/node-http-client.ts';
import { NodeLocalFiles } from '../../platform/runtime/cli-files/node-local-files.ts';
import { NodeRandom } from '../../platform/runtime/secrets/node-random.ts';
import { shrinkHeapAfterStartup } from '../../platform/runtime/process/node-heap.ts';
import { onStopSignal } from '../../platform/runtime/process/process-signals.ts';
import { getBuildInfo } from '../../platform/runtime/program/program-version.ts';
import { withFileTimeout } from '../../platform/runtime/settings/read-timeout.ts';
import { createSocketDirectory } from '../../platform/runtime/network/sibling-sockets.ts';
import { acceptConnections } from '../../platform/runtime/network/bind-server.ts';
import type { Connection } from '../../platform/runtime/process/supervised-process.ts';
import { notifySystemd } from '../../platform/runtime/process/systemd.ts';
import { listDataDirectories } from '../../config/data-directories.ts';
import {
  findMultiDriveConflict,
  getAdvertisedAddress,
  getBindInterfaces,
  LOOPBACK,
} from '../../config/parse-settings.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { getConfiguredConnectionLimits, HTTP_STALL_THRESHOLDS, warnIfMemoryIsShort } from './limits.ts';
import { announceServer, logServerUrls } from './local-server.ts';
import { bindConsolePort, withPortHint, type App } from './servers.ts';
import { startWaitingGateway, type WaitingGateway } from './waiting-server.ts';
import { DRIVE_TIMEOUT_MS } from '../../host/drives/drive.ts';
import { registerDriveMetrics } from '../../host/drives/drive-metrics.ts';
import { parseManifest } from '../../host/drives/drive-plan.ts';
import { checkSecretEncoding, createSettingFiles, isCreatingCluster } from './credentials.ts';
import { requireBootstrapKey } from './node-access.ts';
import { checkHostPeers } from './peer-check.ts';
import { assessHost, PROXY_TOKEN_HEADER } from '../../host/drives/drive-state.ts';
import { Supervisor, type SupervisorDeps } from '../../host/drives/supervisor.ts';

/** Below Prometheus's default scrape timeout, so that one hung node does not hide the metrics of the others. */
const SCRAPE_TIMEOUT_MS = 5_000;
const MAX_SCRAPE_BYTES = 16 * 1024 * 1024;
const WAIT_MESSAGE = 'The server is waiting for its drives or for other hosts. Its log says why.';

interface AdminDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly requestIds: RequestIds;
  readonly supervisor: Supervisor;
}

/** True for several directories, and for the last one of a former list, whose node may have a port above --port. */
export async function needsSupervisor({ dataDir, port }: NodeSettings): Promise<boolean> {
  if (listDataDirectories(dataDir).length > 1) return true;
  const reading = withFileTimeout(readManifestText(dataDir), new NodeClock(), DRIVE_TIMEOUT_MS, dataDir);
  // The node itself reports an unusable directory.
  const text = await reading.catch((error: unknown) => (getErrnoCode(error) === 'EIO' ? '' : null));
  // Despite a corrupt manifest, the supervisor finds the node, whereas a single node would start empty beside it.
  return text !== null && (parseManifest(text)?.basePort ?? port) === port;
}

/** An existing directory may have a comma in its path. Splitting that would start empty beside its data. */
async function rejectAmbiguousList(dataDir: string, clock: Clock): Promise<void> {
  if (!dataDir.includes(',')) return;
  const checking = withFileTimeout(new NodeLocalFiles().isDirectory(dataDir), clock, DRIVE_TIMEOUT_MS, dataDir);
  if (await checking.catch(() => false))
    throw new DhtError(
      'DHT_ERR_SETTING_INVALID',
      `a comma separates the directories of --data-dir, but "${dataDir}" is itself a directory; rename it`,
    );
}

/** What `dht server` adds to the supervisor. */
export interface SupervisedServer extends Pick<SupervisorDeps, 'enroll' | 'hostList'> {
  readonly minio: ServerOptions;
  readonly announce?: typeof announceServer;
}

export async function supervise(settings: NodeSettings, log: Log, server?: SupervisedServer): Promise<void> {
  const conflict = findMultiDriveConflict(settings);
  if (conflict !== null) throw new DhtError('DHT_ERR_SETTING_INVALID', conflict);
  const clock = new NodeClock();
  await rejectAmbiguousList(settings.dataDir, clock);
  // The secret of a single drive may be in a pipe, which only its node must read.
  if (listDataDirectories(settings.dataDir).length > 1)
    await checkSecretEncoding(settings, { clock, files: createSettingFiles(settings, clock), log });
  const hasRootKey = (settings.rootAccessKey ?? settings.rootKeyFile) !== null;
  if (!hasRootKey && (await isCreatingCluster(settings, clock))) requireBootstrapKey(settings);
  await checkHostPeers(settings, server?.minio.kmsKey ?? null);
  const random = new NodeRandom();
  const { supervisor, routeGateway } = await createSupervisor(settings, { clock, random, log }, server);
  warnIfMemoryIsShort({ indexMemory: settings.indexMemory, driveCount: supervisor.listStatuses().length }, log);
  const { httpListen } = getBindInterfaces(settings);
  const gateway = await withPortHint('--http-port', acceptConnections(httpListen, settings.httpPort, routeGateway));
  const requestIds = new RequestIds(random);
  const admin = await openAdminPorts(settings, { clock, log, requestIds, supervisor });
  const consoleListen = server === undefined ? httpListen : (server.minio.consoleListen ?? null);
  const acceptConsole = (host: string, port: number): ReturnType<typeof acceptConnections> =>
    acceptConnections(host, port, (connection) => supervisor.route('console', connection));
  const consoleListener =
    consoleListen === null ? null : await bindConsolePort(settings, (port) => acceptConsole(consoleListen, port));
  const acceptWebsite = (port: number): ReturnType<typeof acceptConnections> =>
    acceptConnections(httpListen, port, (connection) => supervisor.route('website', connection));
  const website =
    settings.websitePort === null ? null : await withPortHint('--website-port', acceptWebsite(settings.websitePort));
  const closeListeners = (): void => {
    gateway.close();
    website?.close();
  };
  onStopSignal((signal) => {
    if (supervisor.isStopping) return;
    log.info('Supervisor stopping', { signal });
    notifySystemd('STOPPING', log);
    void supervisor.stop(closeListeners).then(() => {
      // A hung drive can keep this process from exiting, and its successor needs the ports.
      consoleListener?.close();
      admin.close();
      log.info('Supervisor stopped');
      exitProcess(EXIT.OK);
    });
  });
  const ports = {
    httpPort: gateway.port,
    adminPort: admin.port,
    consolePort: consoleListener?.port ?? 0,
    ...(website && { websitePort: website.port }),
  };
  (server?.announce ?? announceServer)(server === undefined ? 'node' : 'server', settings, ports);
  await supervisor.start(ports);
  shrinkHeapAfterStartup();
  if (supervisor.isStopping) return;
  log.info('Supervisor listening', { ...ports, drives: supervisor.listStatuses().length });
  if (!(await supervisor.waitUntilServing())) return;
  if (server !== undefined) logServerUrls(settings, server.minio, ports, log);
  notifySystemd('READY', log);
}

/** `routeGateway` keeps `dht server` live while its nodes cannot start. */
async function createSupervisor(
  settings: NodeSettings,
  deps: Pick<SupervisorDeps, 'clock' | 'random' | 'log'>,
  server?: SupervisedServer,
): Promise<{ readonly supervisor: Supervisor; readonly routeGateway: (connection: Connection) => void }> {
  let waiting: WaitingGateway | null = null;
  let opening: Promise<void> | undefined;
  let hasWaitedForDrives = false;
  const openWaitingGateway = async (): Promise<void> => {
    if (server === undefined) return;
    const options = { ...server.minio, isWaiting: () => hasWaitedForDrives };
    waiting = await startWaitingGateway(settings, options, WAIT_MESSAGE, deps.log);
    void supervisor.waitUntilServing().then(() => {
      waiting?.close();
      waiting = null;
    });
  };
  const onWait = (): void => {
    hasWaitedForDrives = true;
    // The nodes report a bad certificate.
    opening ??= openWaitingGateway().catch(() => undefined);
  };
  const socketDirectory = createSocketDirectory();
  const supervisor = new Supervisor(settings, { ...server, ...deps, socketDirectory, onWait, exit: exitProcess });
  const routeGateway = (connection: Connection): void => {
    if (waiting !== null && supervisor.getPrimary() === undefined) waiting.serve(connection);
    else supervisor.route('gateway', connection);
  };
  if (supervisor.isEnrolling) opening = openWaitingGateway();
  await opening;
  return { supervisor, routeGateway };
}

/** Opens the admin port and the optional probe port. `port` is the bound admin port. */
async function openAdminPorts(settings: NodeSettings, deps: AdminDeps): Promise<{ port: number; close: () => void }> {
  const { requestIds, supervisor } = deps;
  const { listen, adminListen } = getBindInterfaces(settings);
  const limits = getConfiguredConnectionLimits(settings);
  const memoryBudget = new MemoryBudget(deps.clock);
  const start = (app: App, host: string, port: number, connectionsMax: number): Promise<HttpServer> =>
    HttpServer.start(withRequestContext({ ...deps, memoryBudget }, app), {
      host,
      port,
      connectionsMax,
      tls: null,
      // The node must time out first, because it sends the response.
      progress: { ...HTTP_STALL_THRESHOLDS, intervalMs: 2 * HTTP_STALL_THRESHOLDS.intervalMs },
      formatErrorResponse: (parserCode) => encodeRawProblem(parserCode, requestIds.next()),
    });
  const checks = createHostChecks(supervisor);
  const app = createSupervisorApp({
    ...deps,
    checks,
    ...createHostMetrics(supervisor),
    hosts: { configured: [settings.host, getAdvertisedAddress(settings).host], allowed: settings.allowedHosts },
    driveCount: supervisor.listStatuses().length,
    forward: (req, res) => forwardToPrimary(supervisor, req, res),
  });
  const admin = await withPortHint('--admin-port', start(app, adminListen, settings.adminPort, limits.admin));
  const probes =
    settings.probePort === null
      ? null
      : await withPortHint('--probe-port', start(createProbesApp(checks), listen, settings.probePort, limits.probes));
  return { port: admin.port, close: () => [admin, probes].forEach((server) => void server?.close(0)) };
}

function assessSupervisor(supervisor: Supervisor): ReturnType<typeof assessHost> {
  const enrolling = { isOk: false, reason: 'waiting for other hosts; the log says which, and why' };
  return supervisor.isEnrolling ? enrolling : assessHost(supervisor.listStatuses());
}

function createHostChecks(supervisor: Supervisor): HealthChecks {
  const assess = (): ReturnType<typeof assessHost> => assessSupervisor(supervisor);
  const draining = { isOk: false, reason: 'draining: the supervisor received a stop signal' };
  return [
    [CheckLiveness, () => ({ isOk: true, reason: 'the process is responsive' })],
    [CheckReadiness, () => (supervisor.isStopping ? draining : assess())],
    [CheckStartup, () => ({ ...assess(), isOk: supervisor.isEnrolling || supervisor.getPrimary() !== undefined })],
  ];
}

function forwardToPrimary(supervisor: Supervisor, ...[req, res]: Parameters<App>): void {
  const port = supervisor.getPrimary()?.adminPort ?? null;
  if (port === null) throw new DhtError('DHT_ERR_NOT_READY', assessSupervisor(supervisor).reason);
  const { address } = getContext(req).remote;
  if (address === null) res.destroy();
  else proxyToLoopback(req, res, port, { [PROXY_TOKEN_HEADER]: `${supervisor.proxyToken} ${address}` });
}

/** The supervisor's own series have no `drive` label unless they describe a drive. */
function createHostMetrics(supervisor: Supervisor): Pick<SupervisorAppDeps, 'metrics' | 'relayScrape'> {
  const meter = new PromMeter(getBuildInfo());
  registerDriveMetrics(meter, () => supervisor.listStatuses());
  const http = new NodeHttpClient({ bytesMax: MAX_SCRAPE_BYTES });
  const merger = new ExpositionMerger();
  const scrape = async (port: number, headers: Record<string, string>): Promise<string> => {
    const url = `http://${LOOPBACK}:${port}${GetMetrics.path}`;
    const request = { method: 'GET', url, headers, body: null, idleTimeoutMs: SCRAPE_TIMEOUT_MS } as const;
    const response = await http.send(request).catch(() => null);
    return response?.status === 200 ? response.body.toString('utf8') : '';
  };
  const scrapeAll = async (headers: Record<string, string>): Promise<string> => {
    const nodes = await Promise.all(
      supervisor.listStatuses().map(async ({ directory, state, adminPort }) => ({
        labels: { drive: directory },
        text: adminPort === null || state === 'unresponsive' ? '' : await scrape(adminPort, headers),
      })),
    );
    return merger.merge([{ labels: {}, text: await meter.text() }, ...nodes]);
  };
  return {
    metrics: { contentType: meter.contentType, text: () => scrapeAll({}) },
    // With the client's address, the nodes throttle wrong credentials as on any other route.
    relayScrape: async ({ req: { headers, socket }, remote: { address } }) =>
      address === null || socket.destroyed
        ? ''
        : await scrapeAll({
            authorization: headers.authorization ?? '',
            [PROXY_TOKEN_HEADER]: `${supervisor.proxyToken} ${address}`,
          }),
  };
}
