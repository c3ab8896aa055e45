/** The apps of all ports on real sockets before a fake node, and a client that sends exactly the bytes it is given. */
import type { RequestListener } from 'node:http';
import * as net from 'node:net';
import { OBJECT_BYTES_MAX } from '../../src/common/domain/limits.ts';
import { AuditLog } from '../../src/api/http/audit-log.ts';
import { Access } from '../../src/api/http/access.ts';
import type { Hosting } from '../../src/api/admin/ring-changes.ts';
import { createAdminApp } from '../../src/api/admin/admin-app.ts';
import { tokenKey, type BearerToken } from '../../src/api/http/bearer-tokens.ts';
import { createConsoleApp } from '../../src/api/console/console-app.ts';
import { SignInLinks } from '../../src/api/console/sign-in-links.ts';
import { createGatewayApp } from '../../src/api/gateway-app.ts';
import { openApiDocument, type Port } from '../../src/api/openapi-document.ts';
import { rawProblem } from '../../src/api/http/problem.ts';
import { RequestIds } from '../../src/api/http/request-ids.ts';
import { isApiPath, requestTarget } from '../../src/api/http/request-target.ts';
import { bucketOfHost } from '../../src/api/s3/host-bucket.ts';
import { PromMeter } from '../../src/platform/metrics/prom-meter.ts';
import type { ObjectService } from '../../src/common/domain/object-operation.ts';
import { Documents } from '../../src/model/documents/documents.ts';
import { Identities, type Credential } from '../../src/model/identity/identities.ts';
import { Vault } from '../../src/model/identity/vault.ts';
import { DAY_MS } from '../../src/model/objects/lifecycle-rules.ts';
import { ObjectStore } from '../../src/model/objects/object-store.ts';
import { SWEEPER_OPTIONS } from '../../src/model/objects/sweeper.ts';
import type { NodeService } from '../../src/node/status/node-service.ts';
import type { Clock } from '../../src/common/ports/clock.ts';
import { HttpServer } from '../../src/platform/runtime/http-server.ts';
import type { TlsIdentity } from '../../src/platform/runtime/tls-identity.ts';
import { createLogger } from '../../src/platform/runtime/json-log.ts';
import { NodeClock } from '../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../src/platform/runtime/node-random.ts';
import type { ProgressOptions } from '../../src/platform/runtime/progress-watchdog.ts';
import { FakeNode } from './fake-node.ts';

interface EdgeOptions {
  readonly connectionsMax?: number;
  readonly requestsMax?: number;
  readonly uploadsMax?: number;
  readonly adminToken?: string | null;
  readonly objectBytesMax?: number;
  readonly progress?: ProgressOptions;
  readonly tokens?: readonly BearerToken[] | null;
  readonly tls?: TlsIdentity | null;
  readonly allowedHosts?: readonly string[];
  /** The gateway's. */
  readonly clock?: Clock;
  /** In place of the fake one. */
  readonly service?: NodeService | null;
  readonly rootKey?: Credential | null;
  readonly isConsoleExposed?: boolean;
  readonly auditReads?: boolean;
}

/** Of an express router. */
interface Layer {
  readonly route?: { readonly path: string; readonly methods: Readonly<Record<string, boolean>> };
}

const HOSTING: Hosting = {
  next: (host) => ({ name: `${host || 'new'}:7400`, command: `start ${host}`, isElsewhere: true }),
  removal: (member) => (member === 'pod:7400' ? { command: 'scale' } : null),
};

/** Longer than any test. */
const PATIENT: ProgressOptions = { intervalMs: 60_000, sentBytesMin: 1, takingLooksMax: 10 };

export class EdgeFixture {
  readonly node = new FakeNode();
  readonly logLines: string[] = [];
  isStarted = true;
  readonly auditLines: string[] = [];
  /** May be replaced by a gateway's that began with some. */
  tokens: readonly BearerToken[] = [];
  readonly #servers: HttpServer[];
  readonly #undescribed = new Set<string>();
  readonly #routes = new Map<Port, readonly string[]>();

  private constructor(servers: HttpServer[]) {
    this.#servers = servers;
  }

  get port(): number {
    return this.#servers[0]?.port ?? 0;
  }

  get adminPort(): number {
    return this.#servers[1]?.port ?? 0;
  }

  get consolePort(): number {
    return this.#servers[2]?.port ?? 0;
  }

  static async start({
    connectionsMax = 100,
    requestsMax = 16,
    uploadsMax = 16,
    adminToken = null,
    objectBytesMax = OBJECT_BYTES_MAX,
    progress = PATIENT,
    tokens = null,
    tls = null,
    allowedHosts = ['own.example'],
    clock = new NodeClock(),
    service = null,
    rootKey = null,
    isConsoleExposed = false,
    auditReads = false,
  }: EdgeOptions = {}): Promise<EdgeFixture> {
    const servers: HttpServer[] = [];
    const fixture = new EdgeFixture(servers);
    fixture.tokens = tokens ?? [];
    const meter = new PromMeter({ version: '0', revision: '0', nodeVersion: '0' });
    const requestIds = new RequestIds(new NodeRandom());
    const log = createLogger((line) => fixture.logLines.push(line), { level: 'debug', format: 'json', fields: {} });
    const node = (): NodeService | null => (fixture.isStarted ? (service ?? fixture.node) : null);
    const serve = {
      host: '127.0.0.1',
      port: 0,
      connectionsMax,
      progress,
      errorAnswer: (code: string) => rawProblem(code, requestIds.next()),
    };
    const registers: ObjectService = (service ?? fixture.node).objects;
    const documents = new Documents(registers);
    const vault = new Vault({ documents, random: new NodeRandom(), sealingKeys: () => [Buffer.alloc(32, 1)] });
    const store = new ObjectStore(
      { registers, clock, random: new NodeRandom(), log, owns: () => true, sealer: vault },
      { sweeper: SWEEPER_OPTIONS, lifecycle: { walkMs: DAY_MS, dayMs: DAY_MS } },
    );
    const identities = new Identities({
      documents,
      vault,
      clock,
      random: new NodeRandom(),
      log,
      rootKey: () => rootKey,
    });
    const objects = {
      store,
      region: 'us-east-1',
      findUser: (name: string) => identities.user(name),
      accessKey: (id: string) => identities.key(id),
    };
    const access = new Access(log, {
      hosts: { own: ['Node-0.Peers.example.'], allowed: allowedHosts },
      isOpen: () => tokens === null,
      gatewayTokens: () => fixture.tokens,
      key: async (id) => tokenKey(id, fixture.tokens) ?? (await identities.key(id)),
      wallNow: () => clock.wallNow(),
      operatorToken: () => adminToken,
      isAdminExposed: adminToken !== null,
      audit: new AuditLog(
        { write: (line) => fixture.auditLines.push(line), wallNow: () => clock.wallNow() },
        { includesReads: auditReads },
      ),
      onUser: ({ socket }, user) => {
        for (const server of servers) server.belongsTo(socket, user);
      },
    });
    const deps = { node, clock, log, requestIds, access };
    const gateway = createGatewayApp(
      {
        ...deps,
        meter,
        hostBucket: bucketOfHost('s3.test'),
        service: () => (fixture.isStarted ? objects : null),
        identities: () => (fixture.isStarted ? identities : null),
        clientOf: ({ socket }) => servers[0]?.clientOf(socket) ?? '',
      },
      { requestsMax, uploadsMax, objectBytesMax, version: '0' },
    );
    servers.push(await HttpServer.start(fixture.#watched('gateway', gateway), { ...serve, tls }));
    const signInLinks = new SignInLinks({ clock, random: new NodeRandom() });
    const admin = createAdminApp(
      {
        ...deps,
        metrics: meter,
        hosting: HOSTING,
        signInLinks,
        ownersKey: () => rootKey?.id ?? null,
        waitsFor: () => null,
        heldUp: () => null,
        drains: () => null,
      },
      { version: '0' },
    );
    servers.push(await HttpServer.start(fixture.#watched('admin', admin), { ...serve, tls: null }));
    const page = createConsoleApp(
      { clock, log, requestIds, access, gateway, admin, signInLinks, documents, random: new NodeRandom() },
      {
        page: '<style>a {}</style><script>1</script>',
        publicUrl: null,
        httpPort: () => fixture.port,
        isTls: false,
        region: 'us-east-1',
        s3Domain: null,
        isExposed: isConsoleExposed,
      },
    );
    servers.push(await HttpServer.start(page, { ...serve, tls: null }));
    return fixture;
  }

  renewTls(identity: TlsIdentity): void {
    this.#servers[0]?.renewTls(identity);
  }

  /** Throws when there was an answer that the OpenAPI description doesn't have. */
  async stop(): Promise<void> {
    await Promise.all(this.#servers.map((server) => server.close(0)));
    if (this.#undescribed.size > 0) throw new Error(`not in openapi-document.ts: ${[...this.#undescribed].join(', ')}`);
  }

  /** What the app of the port has in its router: `get /path`, and `/path` where it answers every method. */
  routes(port: Port): readonly string[] {
    return this.#routes.get(port) ?? [];
  }

  /** Paths in the router of the port that none of the targets has. */
  untried(port: Port, targets: readonly string[]): readonly string[] {
    const tried = new Set(targets.map((target) => requestTarget(target).path));
    const paths = this.routes(port).map((route) => route.replace(/^\w+ /, ''));
    return [...new Set(paths)].filter((path) => !tried.has(path));
  }

  /** The app, with each answer held against the description. */
  #watched(port: Port, app: RequestListener): RequestListener {
    const { stack } = (app as unknown as { readonly router: { readonly stack: readonly Layer[] } }).router;
    this.#routes.set(
      port,
      stack.flatMap(({ route }) =>
        Object.keys(route?.methods ?? {})
          .filter((method) => method !== '_all')
          .map((method) => `${method} ${route?.path ?? ''}`),
      ),
    );
    const { paths } = openApiDocument(port, '0');
    return (req, res) => {
      const { path } = requestTarget(req.url ?? '');
      const route = path
        .replace(/^\/v1\/objects\/.*/s, '/v1/objects/{name}')
        .replace(/^\/v1\/(users|keys|buckets)\/[^/]+/, '/v1/$1/{name}');
      const method = String(req.method).toLowerCase();
      const operation = paths[route]?.[method] ?? (method === 'head' ? paths[route]?.['get'] : undefined);
      res.on('finish', () => {
        const { statusCode: status } = res;
        // 500 is a fault of the node, on any route.
        // Outside /v1 the gateway speaks S3, which others describe.
        if (port === 'gateway' && !isApiPath(path)) return;
        const isDescribed = operation === undefined ? status >= 400 : status === 500 || status in operation.responses;
        if (!isDescribed) this.#undescribed.add(`${method} ${route} ${status}`);
      });
      app(req, res);
    };
  }

  object(target: string, init?: RequestInit): Promise<Response> {
    return fetch(`http://127.0.0.1:${this.port}/v1/objects/${target}`, init);
  }

  admin(path: string, init?: RequestInit): Promise<Response> {
    return fetch(`http://127.0.0.1:${this.adminPort}${path}`, init);
  }

  /** Sends the bytes as they are and returns all that comes until the server closes; half-closes when `end` is set. */
  raw(
    bytes: string | Buffer,
    { end = false, port = this.port }: { end?: boolean; port?: number } = {},
  ): Promise<string> {
    return new Promise((resolve) => {
      const socket = net.connect({ port, host: '127.0.0.1', allowHalfOpen: true });
      const chunks: Buffer[] = [];
      socket.on('data', (chunk: Buffer) => chunks.push(chunk));
      socket.on('error', () => undefined);
      socket.on('close', () => resolve(Buffer.concat(chunks).toString('latin1')));
      socket.on('end', () => socket.destroy());
      socket.write(typeof bytes === 'string' ? Buffer.from(bytes, 'latin1') : bytes);
      if (end) socket.end();
    });
  }

  /** One request with a raw target; the connection closes after the answer. */
  target(target: string, method = 'GET'): Promise<string> {
    return this.raw(`${method} ${target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n`);
  }
}

export interface ProblemJson {
  readonly code: string;
  readonly status: number;
  readonly title: string;
  readonly detail: string;
  readonly retryable: boolean;
  readonly requestId: string;
  readonly outcome?: string;
  readonly currentEtag?: string | null;
}

export async function problemOf(response: Response): Promise<ProblemJson> {
  if (response.headers.get('content-type') !== 'application/problem+json')
    throw new Error(`no problem: ${response.status} ${await response.text()}`);
  return (await response.json()) as ProblemJson;
}
