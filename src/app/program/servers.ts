/** The ports for clients and operators. They listen before the node has started, so that whoever asks is told. */
import type { NodeSettings } from '../config/node-settings.ts';
import { advertised, interfaces, isLoopback } from '../config/parse-settings.ts';
import { OBJECT_BYTES_MAX } from '../../common/domain/limits.ts';
import { createAdminApp } from '../../api/admin/admin-app.ts';
import { healthChecks } from '../../api/admin/health.ts';
import { createProbesApp } from '../../api/admin/probes-app.ts';
import { createConsoleApp } from '../../api/console/console-app.ts';
import { SignInLinks } from '../../api/console/sign-in-links.ts';
import { createGatewayApp } from '../../api/gateway-app.ts';
import { bucketOfHost } from '../../api/s3/host-bucket.ts';
import { Access } from '../../api/http/access.ts';
import { OWNER_TOKEN } from '../../api/http/bearer-tokens.ts';
import type { AuditLog } from '../../api/http/audit-log.ts';
import { isConsoleRequest } from '../../api/http/console-request.ts';
import type { ClosedRing } from '../../model/identity/closed-ring.ts';
import { rawProblem } from '../../api/http/problem.ts';
import { applyForwardedHeaders } from '../../api/http/remote-client.ts';
import { RequestIds } from '../../api/http/request-ids.ts';
import { SignInThrottle } from '../../api/http/sign-in-throttle.ts';
import type { PromMeter } from '../../platform/metrics/prom-meter.ts';
import type { DhtNode } from '../../node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../node/lifecycle/node-tuning.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { requestsWithin, type ConnectionLimits } from '../../platform/runtime/connection-limits.ts';
import { consolePage } from '../../platform/runtime/console-page.ts';
import { codeOf } from '../../platform/runtime/error-code.ts';
import { HttpServer } from '../../platform/runtime/http-server.ts';
import type { TlsIdentity } from '../../platform/runtime/tls-identity.ts';
import type { GatewayTokens } from './credentials.ts';
import { program } from './commands.ts';
import { hostingOf } from './hosting.ts';
import type { StoredObjects } from './object-service.ts';
import { ADMIN_DRAIN_MS, HTTP_PROGRESS } from './limits.ts';

/** What the ports answer from; it changes while the process runs. */
export interface ServedState {
  /** Null: it hasn't started. */
  node: DhtNode | null;
  /** In words, null: nothing. Before the node can start; while it starts; and why no new requests are wanted. */
  waitsFor: string | null;
  heldUp: string | null;
  drains: string | null;
  readonly tokens: GatewayTokens;
  operatorToken: string | null;
}

type App = Parameters<typeof HttpServer.start>[0];

/** Of the first node on a machine. */
const USUAL_CONSOLE_PORT = 9080;

/** Whether nobody needs to show anything. */
export function isOpen(
  { rootAccessKey, anonymous }: NodeSettings,
  tokens: GatewayTokens,
  { isClosed }: Pick<ClosedRing, 'isClosed'>,
): boolean {
  return tokens.now === null && rootAccessKey === null && (anonymous || isClosed !== true);
}

export interface ServersDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly meter: PromMeter;
  readonly connections: ConnectionLimits;
  readonly version: string;
  /** Null: the gateway speaks plain HTTP. */
  readonly tls: TlsIdentity | null;
  readonly objects: StoredObjects;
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
  };
  readonly console: HttpServer;
  /** Closes all but the gateway. */
  readonly close: () => Promise<void>;
}

export async function openServers(settings: NodeSettings, deps: ServersDeps, state: ServedState): Promise<Servers> {
  const { clock, log, meter, connections, version, objects } = deps;
  const parseHostBucket = bucketOfHost(settings.s3Domain);
  // The console sends path-style requests, even if its own host name is under the S3 domain.
  const hostBucket: typeof parseHostBucket = (req) => (isConsoleRequest(req) ? '' : parseHostBucket(req));
  const throttle = new SignInThrottle(clock, meter);
  const service = { ...objects, throttle };
  const bind = interfaces(settings);
  const requestIds = new RequestIds(deps.random);
  const servers: HttpServer[] = [];
  const access = new Access(log, {
    hosts: { own: [settings.host, advertised(settings).host], allowed: settings.allowedHosts },
    isOpen: () => isOpen(settings, state.tokens, objects.closedRing),
    learnsWhetherOpen: () =>
      objects.closedRing.isClosed === null && !settings.anonymous && isOpen(settings, state.tokens, objects.closedRing)
        ? objects.closedRing.look()
        : null,
    gatewayTokens: () => state.tokens.now ?? [],
    key: (id) => objects.accessKey(id),
    wallNow: () => clock.wallNow(),
    hostBucket,
    throttle,
    operatorToken: () => state.operatorToken,
    isAdminExposed: !isLoopback(bind.adminListen),
    audit: deps.audit,
    onUser: ({ socket }, user) => {
      for (const server of servers) server.belongsTo(socket, user);
    },
  });
  const withForwardedHeaders =
    (app: App): App =>
    (req, res) => {
      const client = applyForwardedHeaders(req, settings.trustedProxies);
      if (client !== null) for (const server of servers) server.assignToAddress(req.socket, client.address);
      app(req, res);
    };
  const edge = { node: () => state.node, log, requestIds, access };
  const health = {
    node: () => state.node,
    waitsFor: () => state.waitsFor,
    heldUp: () => state.heldUp,
    drains: () => state.drains,
  };
  const common = {
    progress: HTTP_PROGRESS,
    tls: null,
    errorAnswer: (parserCode: string): Buffer => rawProblem(parserCode, requestIds.next()),
  };

  const gatewayApp = createGatewayApp(
    {
      ...edge,
      clock,
      meter,
      hostBucket,
      service: () => (state.node === null ? null : service),
      identities: () => (state.node === null ? null : objects.identities),
      clientOf: ({ socket }) => gateway.clientOf(socket) || consoleServer.clientOf(socket),
    },
    {
      requestsMax: requestsWithin(connections.gateway, settings.httpRequestsMax),
      uploadsMax: NODE_TUNING.operations.fanOutsMax,
      objectBytesMax: OBJECT_BYTES_MAX,
      version,
    },
  );
  const atGateway = { host: bind.httpListen, port: settings.httpPort, connectionsMax: connections.gateway };
  const gateway: HttpServer = await listening(
    '--http-port',
    HttpServer.start(withForwardedHeaders(gatewayApp), { ...common, ...atGateway, tls: deps.tls }),
  );
  servers.push(gateway);

  const signInLinks = new SignInLinks({ clock, random: deps.random.fork('sign-in links') });
  const ownersKey = (): string | null =>
    settings.rootAccessKey ?? (state.tokens.now?.some(({ name }) => name === OWNER_TOKEN) ? OWNER_TOKEN : null);
  const hosting = hostingOf(settings, program(), () => state.node?.view().port ?? settings.port);
  const adminApp = createAdminApp(
    { ...edge, ...health, clock, metrics: meter, hosting, signInLinks, ownersKey },
    { version },
  );
  const atAdmin = { host: bind.adminListen, port: settings.adminPort, connectionsMax: connections.admin };
  const admin = await listening(
    '--admin-port',
    HttpServer.start(withForwardedHeaders(adminApp), { ...common, ...atAdmin }),
  );
  servers.push(admin);

  const consoleApp = createConsoleApp(
    {
      ...edge,
      clock,
      random: deps.random.fork('console sessions'),
      documents: objects.store.documents,
      gateway: gatewayApp,
      admin: adminApp,
      signInLinks,
    },
    {
      page: consolePage(),
      publicUrl: settings.publicUrl,
      httpPort: () => gateway.port,
      isTls: deps.tls !== null,
      region: settings.s3Region,
      s3Domain: settings.s3Domain,
      isExposed: !isLoopback(bind.httpListen),
    },
  );
  const startConsole = (port: number): Promise<HttpServer> =>
    HttpServer.start(withForwardedHeaders(consoleApp), {
      ...common,
      host: bind.httpListen,
      port,
      connectionsMax: connections.console,
      tls: deps.tls,
    });
  const consoleServer: HttpServer = await listening(
    '--console-port',
    settings.consolePort === 0
      ? startConsole(USUAL_CONSOLE_PORT).catch(() => startConsole(0))
      : startConsole(settings.consolePort),
  );
  servers.push(consoleServer);

  const { probePort } = settings;
  const atProbes = { host: bind.listen, port: probePort ?? 0, connectionsMax: connections.probes };
  const probesApp = createProbesApp(healthChecks({ ...health, clock }));
  const probes =
    probePort === null
      ? null
      : await listening('--probe-port', HttpServer.start(probesApp, { ...common, ...atProbes }));
  return {
    gateway,
    console: consoleServer,
    ports: {
      httpPort: gateway.port,
      adminPort: admin.port,
      consolePort: consoleServer.port,
      ...(probes !== null && { probePort: probes.port }),
    },
    close: async () => {
      await consoleServer.close(ADMIN_DRAIN_MS);
      await admin.close(ADMIN_DRAIN_MS);
      await probes?.close(ADMIN_DRAIN_MS);
    },
  };
}

/** Names the setting that gives another port when this one is in use. */
export async function listening<T>(flag: string, start: Promise<T>): Promise<T> {
  return start.catch((error: unknown) => {
    if (error instanceof Error && codeOf(error) === 'EADDRINUSE') error.message += `; ${flag} gives another`;
    throw error;
  });
}
