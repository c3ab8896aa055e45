/** Starts the HTTP servers before the node itself, so that clients and probes get a "not ready" response. */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { getWebsiteHosts } from '../../config/website-settings.ts';
import { getAdvertisedAddress, getBindInterfaces, LOOPBACK } from '../../config/parse-settings.ts';
import { formatAddress, isLoopback } from '../../common/domain/cluster/node-address.ts';
import { MAX_OBJECT_BYTES } from '../../common/domain/limits.ts';
import { createAdminApp } from '../../api/admin/admin-app.ts';
import { createHealthChecks, type HealthDeps } from '../../api/admin/health.ts';
import { createProbesApp } from '../../api/admin/probes-app.ts';
import { createConsoleApp } from '../../api/console/console-app.ts';
import { SignInLinks } from '../../api/console/sign-in-links.ts';
import { createGatewayApp, type RouteHandler } from '../../api/gateway-app.ts';
import { createHostBucketResolver } from '../../api/s3/host-bucket.ts';
import { createWebsiteApp, rejectWebsiteHosts } from '../../api/website/website-app.ts';
import { Authenticator } from '../../api/http/auth/authenticator.ts';
import type { AuditLog } from '../../api/http/telemetry/audit-log.ts';
import { encodeRawProblem } from '../../api/http/errors/problem.ts';
import { resolveClient } from '../../api/http/request/remote-client.ts';
import { RequestIds } from '../../api/http/request/request-ids.ts';
import { SignInThrottle } from '../../api/http/auth/sign-in-throttle.ts';
import { MetricsRoute } from '../../compat/minio/metrics-route.ts';
import { MinioRoutes, reserveMinioHost } from '../../compat/minio/minio-routes.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import type { OperationMetrics } from '../../api/http/telemetry/operation-metrics.ts';
import {
  withRequestContext,
  getContext,
  MAX_OPERATIONS,
  type RequestContextDeps,
} from '../../api/http/request/request-context.ts';
import { MemoryBudget } from '../../api/http/admission/memory-budget.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import type { AdminServices } from '../../compat/minio/admin/admin-call.ts';
import { createLazyAdminApi } from '../../compat/minio/admin/lazy-admin-api.ts';
import { deriveArgon2Key } from '../../platform/runtime/secrets/node-argon2.ts';
import type { PromMeter } from '../../platform/metrics/prom-meter.ts';
import { createAdminUser, ROOT_USER } from '../../iam/access/principal.ts';
import { NODE_TUNING } from '../../node/lifecycle/node-tuning.ts';
import { LOCK_WAIT_REASON } from '../../common/domain/drives/lock-files.ts';
import { INDEX_BUILD_REASON } from '../../node/lifecycle/node-storage.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { listPlausibleTimes, replaceWallTime } from '../../common/ports/cluster-time.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { capConcurrentRequests, type ConnectionLimits } from '../../platform/runtime/network/connection-limits.ts';
import { readConsolePage } from '../../platform/runtime/program/console-page.ts';
import { HttpServer, type HttpServerOptions } from '../../platform/runtime/http/http-server.ts';
import { NODE_HEAP } from '../../platform/runtime/process/node-heap.ts';
import type { NodeResources } from '../../platform/runtime/process/node-resources.ts';
import { getProgramCommand } from '../../platform/runtime/program/program-command.ts';
import type { ByteThreads } from '../../platform/runtime/threads/byte-threads.ts';
import type { TlsIdentity } from '../../platform/runtime/http/tls-identity.ts';
import { createMinioFilesReader } from '../../migration/conversion/state-files.ts';
import type { DisruptionGuard } from '../../platform/kubernetes/disruption-guard.ts';
import { createSupervisorMetrics } from '../../host/drives/drive-metrics.ts';
import type { NodeProcessState } from '../../host/drives/supervisor-link.ts';
import { createDeploymentPlatform } from './hosting.ts';
import { mayRefuseToStart } from './node-access.ts';
import type { GatewayServices } from './gateway-services.ts';
import { ADMIN_DRAIN_MS, HTTP_STALL_THRESHOLDS } from './limits.ts';

/** Mutable process state that the HTTP apps read. */
export interface ServerState extends NodeProcessState {
  /** Null until the node has started, and outside Kubernetes. */
  guard: DisruptionGuard | null;
  /** Whether a pod's readiness has stopped waiting for that. */
  isProvisioningOverdue: boolean;
  operatorToken: string | null;
  metricsToken: string | null;
}

export type App = Parameters<typeof HttpServer.start>[0];
type Listener = Pick<HttpServerOptions, 'host' | 'port' | 'connectionsMax' | 'tls' | 'threads'>;

/** The console uses this port if no console port is configured and this one is free. */
const PREFERRED_CONSOLE_PORT = 9080;
const MINIO_FILES_POLL_MS = 60_000;

/** What a node knows about the drive supervisor, which owns the configured ports. */
export interface Supervision {
  readonly warnings: readonly string[];
  readonly ports: { readonly httpPort: number; readonly adminPort: number; readonly consolePort: number };
  /** Returns the address that connected to the supervisor's admin port, or null if the request came directly. */
  getForwardedPeer(req: Parameters<App>[0]): string | null;
  readonly resources: Pick<NodeResources, 'defer'>;
}

export interface ServersDeps {
  readonly scope: TaskScope;
  readonly supervisor: Supervision | null;
  readonly options: ServerOptions;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly meter: PromMeter;
  readonly connections: ConnectionLimits;
  readonly threads: ByteThreads;
  readonly version: string;
  /** Null for plain HTTP. */
  readonly tls: TlsIdentity | null;
  readonly services: GatewayServices;
  /** Null if auditing is off. */
  readonly audit: AuditLog | null;
}

export interface Servers {
  readonly gateway: HttpServer;
  readonly ports: {
    readonly httpPort: number;
    readonly adminPort: number;
    readonly consolePort: number;
    readonly probePort?: number;
    readonly websitePort?: number;
  };
  /** Null if websites are off. It is drained and closed with the gateway. */
  readonly website: HttpServer | null;
  /** Null if the console is off. Its port is then reported as 0. */
  readonly console: HttpServer | null;
  /** Closes every server except the gateway and the website port, which are drained separately. */
  readonly close: () => Promise<void>;
}

/** Dependencies shared by the apps of all ports. */
interface AppContext extends ServersDeps {
  /** `clock` is corrected by the other nodes; this one is not. */
  readonly localClock: Clock;
  readonly settings: NodeSettings;
  readonly state: ServerState;
  readonly requestIds: RequestIds;
  readonly startup: NonNullable<RequestContextDeps['startup']>;
  readonly memoryBudget: MemoryBudget;
  readonly throttle: SignInThrottle;
  readonly onUnknownAddress: () => void;
  readonly hostBucket: ReturnType<typeof createHostBucketResolver>;
  /** The client-facing servers that have started so far. */
  readonly servers: HttpServer[];
  /** The port on which clients reach the console, or 0 until it listens. */
  consolePort: number;
}

export async function openServers(settings: NodeSettings, deps: ServersDeps, state: ServerState): Promise<Servers> {
  const { connections, tls, supervisor, threads } = deps;
  const { listen, httpListen, adminListen } = getBindInterfaces(settings);
  // A supervised node listens only on ephemeral loopback ports. Authorization still follows the configured interfaces.
  const bind = (host: string, port: number) => ({
    ...(supervisor === null ? { host, port } : { host: LOOPBACK, port: 0 }),
    isExposed: !isLoopback(host),
  });
  const context = createContext(settings, deps, state);
  const apps = createApps(context, () => supervisor?.ports.httpPort ?? gateway.port);

  const gateway: HttpServer = await withPortHint(
    '--http-port',
    startClientServer(context, apps.gateway, {
      ...bind(httpListen, settings.httpPort),
      connectionsMax: connections.gateway,
      tls,
      threads,
    }),
  );
  const admin = await withPortHint(
    '--admin-port',
    startClientServer(context, apps.admin, {
      ...bind(adminListen, settings.adminPort),
      connectionsMax: connections.admin,
      tls: null,
    }),
  );
  const consoleListen = getConsoleInterface(context);
  const startConsole = (host: string, port: number): Promise<HttpServer> =>
    startClientServer(context, apps.console, { ...bind(host, port), connectionsMax: connections.console, tls });
  const consoleServer =
    consoleListen === null ? null : await bindConsolePort(settings, (port) => startConsole(consoleListen, port));
  context.consolePort = supervisor?.ports.consolePort ?? consoleServer?.port ?? 0;
  const startWebsite = (port: number): Promise<HttpServer> =>
    startClientServer(context, apps.website, {
      ...bind(httpListen, port),
      connectionsMax: assertDefined(connections.website, 'the connection limit of the website port'),
      tls,
      threads,
    });
  const website =
    settings.websitePort === null ? null : await withPortHint('--website-port', startWebsite(settings.websitePort));
  const startProbes = (port: number): Promise<HttpServer> =>
    startServer(context, apps.probes, { host: listen, port, connectionsMax: connections.probes, tls: null });
  const probes =
    settings.probePort === null ? null : await withPortHint('--probe-port', startProbes(settings.probePort));

  const ports = { httpPort: gateway.port, adminPort: admin.port, consolePort: consoleServer?.port ?? 0 };
  return {
    gateway,
    console: consoleServer,
    website,
    ports: { ...ports, ...(probes && { probePort: probes.port }), ...(website && { websitePort: website.port }) },
    close: async () => {
      for (const server of [consoleServer, admin, probes]) await server?.close(ADMIN_DRAIN_MS);
    },
  };
}

export function bindConsolePort<T>({ consolePort }: NodeSettings, bind: (port: number) => Promise<T>): Promise<T> {
  return withPortHint(
    '--console-port',
    consolePort === 0 ? bind(PREFERRED_CONSOLE_PORT).catch(() => bind(0)) : bind(consolePort),
  );
}

/** Returns null if the console is off. */
function getConsoleInterface({ settings, options: { consoleListen } }: AppContext): string | null {
  return consoleListen === undefined ? getBindInterfaces(settings).httpListen : consoleListen;
}

function createContext(settings: NodeSettings, deps: ServersDeps, state: ServerState): AppContext {
  const resolver = createHostBucketResolver(...settings.s3Domain);
  const parseHostBucket = reserveMinioHost(resolver, () => deps.services.store.getS3Defaults().reservesMinioHost);
  return {
    ...deps,
    clock: replaceWallTime(deps.clock, () => deps.services.store.clusterTime.getEstimate()),
    localClock: deps.clock,
    settings,
    state,
    requestIds: new RequestIds(deps.random),
    startup: { isStarted: () => state.node !== null, waitReason: () => state.waitReason },
    memoryBudget: new MemoryBudget(deps.clock, NODE_HEAP),
    throttle: new SignInThrottle(deps.clock, deps.meter),
    onUnknownAddress: () => state.node?.reportUnknownClientAddress(),
    // The console sends path-style requests, even if its own host name is under the S3 domain.
    hostBucket: (req) => (getContext(req).isConsole ? '' : parseHostBucket(req)),
    servers: [],
    // The gateway listens before the console does, and must not lift the sandbox under the console's port meanwhile.
    consolePort: deps.supervisor?.ports.consolePort ?? (settings.consolePort || PREFERRED_CONSOLE_PORT),
  };
}

function createAuthenticator({
  settings,
  options: { conversionKey },
  state,
  services,
  clock,
  localClock,
  log,
  hostBucket,
  throttle,
  servers,
}: AppContext): Authenticator {
  return new Authenticator(log, {
    hosts: { configured: [settings.host, getAdvertisedAddress(settings).host], allowed: settings.allowedHosts },
    authMode: services.authMode,
    findKey: (id, freshness) =>
      conversionKey === undefined
        ? services.findAccessKey(id, freshness)
        : Promise.resolve(id === conversionKey.id ? { ...conversionKey, user: createAdminUser(ROOT_USER) } : null),
    sessions: services.sessions,
    wallNow: () => clock.wallNow(),
    listOtherTimes: () => listPlausibleTimes(services.store.clusterTime, localClock),
    hostBucket,
    throttle,
    operatorToken: () => state.operatorToken,
    metricsToken: () => state.metricsToken,
    onClient: ({ socket }, client) => {
      for (const server of servers) server.assignTo(socket, client);
    },
  });
}

function createApps(
  context: AppContext,
  httpPort: () => number,
): Record<'gateway' | 'admin' | 'console' | 'website' | 'probes', App> {
  const { settings, state, clock, random, meter, version } = context;
  const { authMode } = context.services;
  const explainUnreadiness = (): string | null => {
    if (state.node?.readiness().isOk !== true) return null;
    if (mayRefuseToStart(authMode, state.node)) return 'checking that the cluster has a key';
    if (state.guard === null) return null;
    // Automation sends its first request as soon as `helm install --wait` returns.
    if (!state.isProvisioned && !state.isProvisioningOverdue) return 'storing the root key and the initial buckets';
    return state.guard.unreadyReason;
  };
  const health: HealthDeps = {
    clock,
    node: () => state.node,
    waitReason: () => state.waitReason,
    startupDelayReason: () => state.blockedReason,
    drainReason: () => state.drainReason ?? explainUnreadiness(),
    maintenanceReason: () => state.maintenanceReason,
  };
  const common = { node: () => state.node, clock, access: createAuthenticator(context) };
  const gateway = createGateway(context, common.access);
  const signInLinks = new SignInLinks({ clock, random: random.fork('sign-in links') });
  const platform = createDeploymentPlatform(
    { ...settings, isDrive: context.supervisor !== null, isServer: context.options.command === 'server' },
    getProgramCommand(),
    () => state.node?.view().port ?? settings.port,
    () => state.node?.view().M ?? settings.keyBits,
  );
  const { store } = context.services;
  const listDriveWarnings = (): readonly string[] => context.supervisor?.warnings ?? [];
  const admin = createAdminApp(
    {
      ...health,
      ...common,
      metrics: meter,
      store,
      fsckResults: context.services.fsckResults,
      secretProtection: context.services.secretProtection,
      drives: context.services.drives,
      platform,
      signInLinks,
      listDriveWarnings,
      listDeclarationWarnings: () => context.services.declarations.listWarnings(),
      minioDrives: context.options.minioDrives,
      ...(context.options.command === 'server' && { readMinioFiles: watchMinioFiles(context) }),
    },
    { version },
  );
  const { documents } = store;
  const consoleApp = createConsoleApp(
    {
      ...common,
      clusterTime: store.clusterTime,
      random: random.fork('console sessions'),
      documents,
      gateway,
      admin,
      signInLinks,
      singleSignOn: context.services,
    },
    {
      page: readConsolePage(),
      publicUrl: settings.publicUrl,
      httpPort,
      isTls: context.tls !== null,
      region: settings.s3Region,
      s3Domains: settings.s3Domain,
    },
  );
  return {
    gateway,
    admin,
    console: rejectWebsiteHosts(consoleApp, settings.websiteDomain),
    website: createWebsiteApp(gateway, () => getWebsiteHosts(settings, listConsoleUrls(context))),
    probes: createProbesApp(createHealthChecks(health)),
  };
}

function listConsoleUrls({ options, services }: AppContext): (string | null | undefined)[] {
  return [
    options.consoleRedirect?.url,
    ...services.federation.providers.list().map(({ config }) => config.console?.url),
  ];
}

function createGateway(context: AppContext, access: Authenticator): App {
  const { settings, services, clock, meter, hostBucket, throttle } = context;
  return createGatewayApp(
    {
      clock,
      meter,
      access,
      hostBucket,
      services: { ...services, throttle },
      requestHistory: services.requestHistory,
      bucketTraffic: services.bucketTraffic,
      listConsoleUrls: () => listConsoleUrls(context),
      getConsolePort: () => context.consolePort,
      createCompatRoutes: (metrics) => createMinioRoutes(context, access, metrics),
      getUploadWeight: () => context.state.node?.uploadWeight ?? 1,
      onActivity: () => context.state.node?.standby.recordRequest(),
    },
    {
      requestsMax: capConcurrentRequests(context.connections.gateway, settings.httpRequestsMax),
      uploadsMax: NODE_TUNING.operations.fanOutsMax,
      objectBytesMax: MAX_OBJECT_BYTES,
      version: context.version,
    },
  );
}

function createMinioRoutes(context: AppContext, access: Authenticator, metrics: OperationMetrics): RouteHandler {
  const { settings, state, clock, hostBucket, supervisor, meter } = context;
  return new MinioRoutes({
    clock,
    hostBucket,
    metrics: new MetricsRoute({
      clock,
      access,
      metrics:
        supervisor === null
          ? meter
          : createSupervisorMetrics(getBindInterfaces(settings).adminListen, supervisor.ports.adminPort, meter),
      isPublic: context.options.hasPublicMetrics,
      fetchGaugeSource: async () => {
        const { node } = state;
        await node?.refreshReports('scrape');
        return node && { ring: node.ring(), self: formatAddress(node.view()), gatewayPort: getGatewayPort(context) };
      },
    }),
    ...(context.options.consoleRedirect && {
      consoleRedirect: {
        ...context.options.consoleRedirect,
        isTls: context.tls !== null,
        getPort: () => context.consolePort,
      },
    }),
    serveAdmin: createMinioAdminApi(context, access, metrics),
    isLiveAtOnce: context.options.isLiveAtOnce,
    isWaiting: () =>
      state.blockedReason !== null || state.waitReason === LOCK_WAIT_REASON || state.waitReason === INDEX_BUILD_REASON,
    isReady: () =>
      state.isProvisioned &&
      (state.drainReason ?? state.maintenanceReason) === null &&
      state.node?.readiness().isOk === true,
    fetchClusterHealth: async () => {
      await state.node?.refreshReports();
      return state.node?.ring() ?? null;
    },
  });
}

function createMinioAdminApi(context: AppContext, access: Authenticator, metrics: OperationMetrics): App {
  const { state, clock, random, version } = context;
  const { identities, store, region, tracer } = context.services;
  const startedAt = clock.monotonicNow();
  const services: AdminServices = {
    ...{ identities, store, tracer, clock, region, version },
    declaredTargetIds: context.services.notifications.targets.declaredIds,
    getUptimeSeconds: () => Math.floor(elapsedMs(startedAt, clock.monotonicNow()) / 1000),
    getGatewayOrigin: () => ({ isTls: context.tls !== null, port: getGatewayPort(context) }),
    fetchCluster: async () => {
      const node = assertDefined(state.node, 'a started node');
      await node.refreshReports();
      return node.ring();
    },
  };
  return createLazyAdminApi({ clock, random, access, deriveArgon2Key, services }, metrics, async () =>
    (await import('../../migration/iam/iam-import-route.ts')).implementIamImport(services, context.options),
  );
}

function getGatewayPort({ state, settings }: AppContext): number {
  return state.node?.view().httpPort ?? settings.httpPort;
}

/** Starts a server that honors the forwarding headers of trusted proxies. */
async function startClientServer(
  context: AppContext,
  app: App,
  { isExposed, ...listener }: Listener & { readonly isExposed: boolean },
): Promise<HttpServer> {
  const proxiedApp: App = (req, res) => {
    const request = getContext(req);
    const direct = request.remote;
    const address = context.supervisor?.getForwardedPeer(req) ?? direct.address;
    request.isExposed = isExposed;
    request.remote = resolveClient({ ...direct, address }, req.headers, context.settings.trustedProxies);
    // Even without a policy, all clients of an untrusted proxy share their limits.
    if (request.remote.unknownReason === 'untrusted-peer') context.onUnknownAddress();
    if (request.remote.address !== direct.address)
      for (const server of context.servers) server.assignTo(req.socket, request.client.key);
    app(req, res);
  };
  const server = await startServer(context, proxiedApp, listener);
  context.servers.push(server);
  return server;
}

async function startServer(context: AppContext, app: App, listener: Listener): Promise<HttpServer> {
  const operationsMax = capConcurrentRequests(listener.connectionsMax, MAX_OPERATIONS);
  const trace = context.services.tracer.feed;
  const server = await HttpServer.start(withRequestContext({ ...context, operationsMax, trace }, app), {
    ...listener,
    progress: HTTP_STALL_THRESHOLDS,
    formatErrorResponse: (parserCode) => encodeRawProblem(parserCode, context.requestIds.next()),
  });
  context.supervisor?.resources.defer(() => server.close(0));
  return server;
}

/** Adds the name of the port's flag to an EADDRINUSE error. */
export function withPortHint<T>(flag: string, start: Promise<T>): Promise<T> {
  return withPortAdvice(`use ${flag} to choose another port`, start);
}

export async function withPortAdvice<T>(advice: string, start: Promise<T>): Promise<T> {
  return start.catch((error: unknown) => {
    if (error instanceof Error && getErrnoCode(error) === 'EADDRINUSE') error.message += `; ${advice}`;
    throw error;
  });
}

/** Keeps the reader's cache filled, because the first status request may arrive during standby. */
function watchMinioFiles({ settings, state, scope }: AppContext): ReturnType<typeof createMinioFilesReader> {
  const read = createMinioFilesReader(settings.dataDir, scope.clock, () => state.node?.standby.isActive() === true);
  scope.every(MINIO_FILES_POLL_MS, 'minio-files', read);
  return read;
}
