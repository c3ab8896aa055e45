/** Test fixture that serves the gateway, admin, console and website apps on real sockets, backed by a fake node. */
import type { HttpListener } from '../../src/common/ports/http-exchange.ts';
import * as net from 'node:net';
import { MAX_OBJECT_BYTES } from '../../src/common/domain/limits.ts';
import { AuditLog } from '../../src/api/http/telemetry/audit-log.ts';
import { Authenticator } from '../../src/api/http/auth/authenticator.ts';
import type { DeploymentPlatform } from '../../src/api/admin/membership-changes.ts';
import { createAdminApp } from '../../src/api/admin/admin-app.ts';
import { USER_PERMISSIONS } from '../../src/common/domain/identity/permissions.ts';
import { createConsoleApp } from '../../src/api/console/console-app.ts';
import { SignInLinks } from '../../src/api/console/sign-in-links.ts';
import { createGatewayApp } from '../../src/api/gateway-app.ts';
import { createWebsiteApp, rejectWebsiteHosts } from '../../src/api/website/website-app.ts';
import { buildOpenApiDocument } from '../../src/api/http/routing/openapi.ts';
import { DhtError } from '../../src/common/domain/errors/error-catalog.ts';
import type { Port } from '../../src/common/operations/operation.ts';
import { implementIamImport } from '../../src/migration/iam/iam-import-route.ts';
import { findOperation } from '../support/operations.ts';
import { encodeRawProblem } from '../../src/api/http/errors/problem.ts';
import { RequestIds } from '../../src/api/http/request/request-ids.ts';
import { isApiPath, parseRequestTarget } from '../../src/api/http/request/request-target.ts';
import { getContext, MAX_OPERATIONS, withRequestContext } from '../../src/api/http/request/request-context.ts';
import { MemoryBudget } from '../../src/api/http/admission/memory-budget.ts';
import { createHostBucketResolver } from '../../src/api/s3/host-bucket.ts';
import { createLazyAdminApi } from '../../src/compat/minio/admin/lazy-admin-api.ts';
import { MetricsRoute } from '../../src/compat/minio/metrics-route.ts';
import { MinioRoutes } from '../../src/compat/minio/minio-routes.ts';
import { FsckResultStore } from '../../src/maintenance/fsck/result-store.ts';
import { PromMeter } from '../../src/platform/metrics/prom-meter.ts';
import { BucketReplication } from '../../src/services/bucket-replication/bucket-replication.ts';
import { Documents } from '../../src/documents/documents.ts';
import { Identities, type Credential, type ResolvedAccessKey } from '../../src/iam/identity/identities.ts';
import { createTestNotifications } from '../support/test-notifications.ts';
import { createTestTracer } from '../support/test-tracer.ts';
import type { Tracer } from '../../src/api/trace/tracer.ts';
import { createOidcProviders } from '../../src/app/program/oidc-providers.ts';
import { SecretProtection } from '../../src/iam/identity/secret-protection.ts';
import { FederatedKeys } from '../../src/iam/oidc/federated-keys.ts';
import { Federation } from '../../src/iam/oidc/federation.ts';
import { SsoSessions } from '../../src/iam/oidc/sso-sessions.ts';
import { Sessions } from '../../src/iam/sts/sessions.ts';
import type { SingleSignOnServices } from '../../src/api/console/single-sign-on.ts';
import { createTestEncryption } from '../support/test-encryption.ts';
import { ObjectModel } from '../../src/model/object-model.ts';
import { createJobsOptions } from '../../src/model/jobs/jobs.ts';
import { MemoryReplica } from '../support/memory-replica.ts';
import type { NodeService } from '../../src/node/status/node-service.ts';
import type { Clock } from '../../src/common/ports/clock.ts';
import type { WallMs } from '../../src/common/domain/instant.ts';
import { HttpServer } from '../../src/platform/runtime/http/http-server.ts';
import type { TlsIdentity } from '../../src/platform/runtime/http/tls-identity.ts';
import { createLogger } from '../../src/platform/runtime/logging/logger.ts';
import { NodeClock } from '../../src/platform/runtime/node-clock.ts';
import { NodeHttpClient } from '../../src/platform/runtime/http/node-http-client.ts';
import { NodeRandom } from '../../src/platform/runtime/secrets/node-random.ts';
import type { ProgressOptions } from '../../src/platform/runtime/http/progress-watchdog.ts';
import { createTestScope } from '../support/test-scope.ts';
import { FakeNode } from './fake-node.ts';
import { trustLocalClock } from '../simulation/harness/trust-local-clock.ts';

interface HttpFixtureOptions {
  readonly connectionsMax?: number;
  readonly requestsMax?: number;
  readonly uploadsMax?: number;
  readonly operationsMax?: number;
  readonly uploadWeight?: number;
  readonly adminToken?: string | null;
  readonly objectBytesMax?: number;
  readonly progress?: ProgressOptions;
  /** Access keys besides the stored ones. Without these or a root key, authentication is disabled. */
  readonly keys?: readonly ResolvedAccessKey[];
  readonly tls?: TlsIdentity | null;
  readonly allowedHosts?: readonly string[];
  /** Clock used by the HTTP apps. */
  readonly clock?: Clock;
  /** Replaces the fake node. */
  readonly service?: NodeService | null;
  readonly rootKey?: Credential | null;
  /** Whether the ports count as bound to a non-loopback address. */
  readonly isExposed?: boolean;
  readonly auditReads?: boolean;
}

const PLATFORM: DeploymentPlatform = {
  describeNextNode: (host) => ({ name: `${host || 'new'}:7400`, command: `start ${host}`, isElsewhere: true }),
  describeRemoval: (member) => (member === 'pod:7400' ? { command: 'scale' } : null),
};

/** Minimum transfer rates and timeouts that are too lenient for any test to trigger. */
const LENIENT_PROGRESS: ProgressOptions = { intervalMs: 60_000, sentBytesMin: 1, stalledChecksMax: 10 };

/** Returns the access key ID:SECRET of a user who has the viewer role and every permission on all buckets. */
export function createClientKey(credential: string, name?: string): ResolvedAccessKey {
  const [id = '', secret = ''] = credential.split(':');
  const grants = [{ resource: '', permissions: USER_PERMISSIONS }];
  return { id, secret, user: { kind: 'user', name: name ?? id, grants, mayCreateBuckets: true, roles: ['viewer'] } };
}

const rejectAsUnavailable = (): Promise<never> =>
  Promise.reject(new DhtError('DHT_ERR_NOT_READY', 'Not in this fixture.'));

/** The statuses that the OpenAPI documents list, by operation name. */
const DOCUMENTED_STATUSES = new Map(
  (['gateway', 'admin'] as const)
    .flatMap((port) => Object.values(buildOpenApiDocument(port, '0').paths))
    .flatMap((methods) => Object.values(methods))
    .map(({ operationId, responses }) => [operationId, Object.keys(responses).map(Number)]),
);

export class HttpFixture {
  /** Of the access keys of federated users. */
  /** If set, the date of every write, in Unix milliseconds. */
  timestampMs: number | null = null;
  readonly node = new FakeNode();
  readonly logLines: string[] = [];
  isStarted = true;
  readonly authMode = { isOpen: true, isOutdated: false, tryRefresh: (): Promise<void> => Promise.resolve() };
  maintenanceReason: string | null = null;
  readonly auditLines: string[] = [];
  /** Assigned by `start`. */
  singleSignOn!: SingleSignOnServices;
  identities!: Identities;
  store!: ObjectModel;
  tracer!: Tracer;
  readonly #servers: HttpServer[];
  readonly #undocumentedResponses = new Set<string>();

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

  get websitePort(): number {
    return this.#servers[3]?.port ?? 0;
  }

  static async start({
    connectionsMax = 100,
    requestsMax = 16,
    uploadsMax = 16,
    operationsMax = MAX_OPERATIONS,
    uploadWeight = 1,
    adminToken = null,
    objectBytesMax = MAX_OBJECT_BYTES,
    progress = LENIENT_PROGRESS,
    keys = [],
    tls = null,
    allowedHosts = ['own.example'],
    clock = new NodeClock(),
    service = null,
    rootKey = null,
    isExposed = adminToken !== null,
    auditReads = false,
  }: HttpFixtureOptions = {}): Promise<HttpFixture> {
    const servers: HttpServer[] = [];
    const fixture = new HttpFixture(servers);
    if (keys.length > 0 || rootKey !== null) fixture.authMode.isOpen = false;
    const meter = new PromMeter({ version: '0', revision: '0', nodeVersion: '0' });
    const requestIds = new RequestIds(new NodeRandom());
    const log = createLogger((line) => fixture.logLines.push(line), { level: 'debug', format: 'json', fields: {} });
    const node = (): NodeService | null => (fixture.isStarted ? (service ?? fixture.node) : null);
    const serverOptions = {
      host: '127.0.0.1',
      port: 0,
      connectionsMax,
      progress,
      formatErrorResponse: (code: string) => encodeRawProblem(code, requestIds.next()),
    };
    const registers = (service ?? fixture.node).objects;
    // The fixture never starts the background jobs, which alone read the local replica.
    const localReplica = new MemoryReplica(fixture.node.registers);
    const documents = new Documents(registers);
    const { keyring, kmsKeys, ciphers } = createTestEncryption(registers, { clock });
    const store = new ObjectModel(
      {
        clusterTime: {
          ...trustLocalClock(clock),
          getTimestamp: () => (fixture.timestampMs ?? clock.wallNow()) as WallMs,
        },
        registers,
        scope: createTestScope(clock),
        clock,
        random: new NodeRandom(),
        log,
        meter,
        localReplica,
        ciphers,
      },
      createJobsOptions(),
    );
    fixture.store = store;
    const identities: Identities = new Identities({
      federatedOwners: () => federatedKeys,
      documents,
      keyring,
      clock,
      random: new NodeRandom(),
      log,
      rootKey: () => rootKey,
    });
    const providers = createOidcProviders({ clock, log, meter });
    const common = { keyring, clock, random: new NodeRandom() };
    const ssoSessions = new SsoSessions({ ...common, documents, clusterTime: store.clusterTime });
    const federation = new Federation({ providers, identities, ssoSessions });
    const findKey = (id: string): ReturnType<Identities['findKey']> => identities.findKey(id);
    const sessions = new Sessions({ ...common, identities, findKey, trust: federation, meter }, 43_200);
    const federatedKeys = new FederatedKeys({ providers, ssoSessions, sessions, meter }, 30 * 86_400);
    fixture.identities = identities;
    fixture.singleSignOn = {
      federation,
      sessions,
      ssoSessions,
    };
    const http = new NodeHttpClient({ bytesMax: 2 ** 20 });
    const tracer = (fixture.tracer = createTestTracer(clock));
    const objects = {
      tracer,
      store,
      replication: new BucketReplication({
        store,
        registers,
        keyring,
        http,
        clock,
        random: new NodeRandom(),
        log,
        meter,
        isSingleNode: () => true,
      }),
      notifications: createTestNotifications({ store, keyring, clock, meter }),
      region: 'us-east-1',
      findUser: (name: string) => identities.findUser(name),
      getDisplayName: (id: string) => identities.getDisplayName(id),
      findAccessKey: (id: string) => identities.findKey(id),
    };
    const authenticator = new Authenticator(log, {
      hosts: { configured: ['Node-0.Peers.example.'], allowed: allowedHosts },
      authMode: fixture.authMode,
      findKey: async (id) => keys.find((key) => key.id === id) ?? (await identities.findKey(id)),
      sessions,
      wallNow: () => clock.wallNow(),
      operatorToken: () => adminToken,
      onClient: ({ socket }, client) => {
        for (const server of servers) server.assignTo(socket, client);
      },
    });
    const deps = { node, clock, access: authenticator };
    const audit = new AuditLog(
      { write: (line) => fixture.auditLines.push(line), wallNow: () => clock.wallNow() },
      { includesReads: auditReads },
    );
    const memoryBudget = new MemoryBudget(clock);
    const startup = { isStarted: () => fixture.isStarted, waitReason: () => 'waiting for node-2' };
    const listen = async (app: HttpListener, identity: TlsIdentity | null): Promise<void> => {
      const listener = withRequestContext(
        { clock, log, requestIds, audit, memoryBudget, startup, operationsMax, trace: tracer.feed },
        (req, res) => {
          getContext(req).isExposed = isExposed;
          app(req, res);
        },
      );
      try {
        servers.push(await HttpServer.start(listener, { ...serverOptions, tls: identity }));
      } catch (error) {
        // The caller gets no fixture to stop, and the timers of its scope would keep the process alive.
        await fixture.stop();
        throw error;
      }
    };
    const hostBucket = createHostBucketResolver('s3.test');
    const fetchCluster = () => Promise.resolve((service ?? fixture.node).ring());
    const minioAdmin = {
      ...deps,
      random: new NodeRandom(),
      services: {
        identities,
        store,
        tracer,
        clock,
        fetchCluster,
        region: 'us-east-1',
        version: '0',
        getGatewayOrigin: () => ({ isTls: false, port: 9000 }),
        declaredTargetIds: [],
        getUptimeSeconds: () => 1,
      },
      // The fuzzer has no credentials, and fails on the resulting status 500.
      deriveArgon2Key: () => Promise.reject(new Error('Unexpected key derivation')),
    };
    const gateway = createGatewayApp(
      {
        ...deps,
        meter,
        hostBucket,
        createCompatRoutes: (metrics) =>
          new MinioRoutes({
            clock,
            hostBucket,
            isReady: () => fixture.isStarted,
            fetchClusterHealth: fetchCluster,
            metrics: new MetricsRoute({ ...deps, metrics: meter, isPublic: false }),
            serveAdmin: createLazyAdminApi(minioAdmin, metrics, () =>
              Promise.resolve(implementIamImport(minioAdmin.services)),
            ),
          }),
        services: {
          ...fixture.singleSignOn,
          ...objects,
          identities,
          kmsKeys,
          federation,
          configBackup: { export: rejectAsUnavailable, import: rejectAsUnavailable },
          declarations: { getStatus: rejectAsUnavailable, plan: rejectAsUnavailable },
        },
        getUploadWeight: () => uploadWeight,
        getConsolePort: () => fixture.consolePort,
      },
      { requestsMax, uploadsMax, objectBytesMax, version: '0' },
    );
    await listen(fixture.#withOpenApiCheck('gateway', gateway), tls);
    const signInLinks = new SignInLinks({ clock, random: new NodeRandom() });
    const admin = createAdminApp(
      {
        ...deps,
        metrics: meter,
        store,
        fsckResults: new FsckResultStore({ registers, clock, meter }),
        secretProtection: new SecretProtection({
          ...{ documents: store.documents, keyring, clock, log, file: null, kmsKey: null },
          isKmsKeyEnabled: () => Promise.resolve(false),
          getSecrets: () => [],
          deriveWrappingKey: (secret) => secret,
          getMembers: () => ({ self: 'node:1', all: ['node:1'] }),
        }),
        platform: PLATFORM,
        signInLinks,
        waitReason: () => null,
        startupDelayReason: () => null,
        drainReason: () => null,
        maintenanceReason: () => fixture.maintenanceReason,
      },
      { version: '0' },
    );
    await listen(fixture.#withOpenApiCheck('admin', admin), null);
    const consoleApp = createConsoleApp(
      {
        clock,
        clusterTime: trustLocalClock(clock),
        access: authenticator,
        gateway,
        admin,
        signInLinks,
        documents,
        singleSignOn: fixture.singleSignOn,
        random: new NodeRandom(),
      },
      {
        page: '<style>a {}</style><script>1</script>',
        publicUrl: null,
        httpPort: () => fixture.port,
        isTls: false,
        region: 'us-east-1',
        s3Domains: [],
      },
    );
    const websiteHosts = { domains: ['web.test'], reserved: [...allowedHosts, '*.s3.test'] };
    await listen(rejectWebsiteHosts(consoleApp, websiteHosts.domains), null);
    await listen(
      createWebsiteApp(gateway, () => websiteHosts),
      null,
    );
    return fixture;
  }

  renewTls(identity: TlsIdentity): void {
    this.#servers[0]?.renewTls(identity);
  }

  /**
   * Stops all servers.
   *
   * @throws If any response had a status that the OpenAPI document does not list.
   */
  async stop(): Promise<void> {
    await Promise.all(this.#servers.map((server) => server.close(0)));
    this.store.scope.stop();
    if (this.#undocumentedResponses.size > 0)
      throw new Error(`Responses missing from the OpenAPI document: ${[...this.#undocumentedResponses].join(', ')}`);
  }

  /** Wraps an app to check each response status against the OpenAPI document. */
  #withOpenApiCheck(port: Port, app: HttpListener): HttpListener {
    return (req, res) => {
      const { path } = parseRequestTarget(req.url ?? '');
      const operation = findOperation(port, String(req.method), path);
      res.once('finish', () => {
        const { statusCode: status } = res;
        // Paths outside /v1 belong to the S3 API, which the document does not cover. Any route may return 500.
        if (port === 'gateway' && !isApiPath(path)) return;
        const isDocumented =
          operation === undefined
            ? status >= 400
            : status === 500 || DOCUMENTED_STATUSES.get(operation.name)?.includes(status) === true;
        if (!isDocumented) this.#undocumentedResponses.add(`${operation?.name ?? path} ${status}`);
      });
      app(req, res);
    };
  }

  /** Needs an open gateway. Leaves no trace in `node.updates`. */
  async createBucket(name: string): Promise<void> {
    const response = await fetch(`http://127.0.0.1:${this.port}/${name}`, { method: 'PUT' });
    if (!response.ok) throw new Error(await response.text());
    this.node.updates.length = 0;
  }

  fetchObject(target: string, init?: RequestInit): Promise<Response> {
    return fetch(`http://127.0.0.1:${this.port}/v1/objects/${target}`, init);
  }

  /** Returns the value of one series, or NaN if it is not exported. */
  async readMetric(series: string): Promise<number> {
    const lines = (await (await this.fetchAdmin('/metrics')).text()).split('\n');
    return Number(lines.find((line) => line.startsWith(`${series} `))?.slice(series.length + 1));
  }

  fetchAdmin(path: string, init?: RequestInit): Promise<Response> {
    return fetch(`http://127.0.0.1:${this.adminPort}${path}`, init);
  }

  /** Sends raw bytes and returns everything received until the server disconnects. `end` half-closes the socket. */
  sendRaw(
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

  /** Sends one request with an unnormalized target and returns the raw response. */
  sendTarget(target: string, method = 'GET'): Promise<string> {
    return this.sendRaw(`${method} ${target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n`);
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
  readonly currentVersion?: string | null;
}

/**
 * Parses an RFC 9457 problem details response.
 *
 * @throws If the response has another content type.
 */
export async function readProblem(response: Response): Promise<ProblemJson> {
  if (response.headers.get('content-type') !== 'application/problem+json')
    throw new Error(`Expected application/problem+json, got ${response.status} ${await response.text()}`);
  return (await response.json()) as ProblemJson;
}
