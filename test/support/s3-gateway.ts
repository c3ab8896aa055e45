/**
 * Runs the real gateway (the S3 and /v1 APIs, with users and access keys) on a socket, backed by an in-memory key-value
 * store instead of a cluster.
 */
import { request, type IncomingHttpHeaders } from 'node:http';
import { S3Client, type S3ClientConfig } from '@aws-sdk/client-s3';
import type { Grant } from '../../src/iam/access/principal.ts';
import { BucketReplication } from '../../src/services/bucket-replication/bucket-replication.ts';
import { MAX_RANGE_BYTES } from '../../src/services/bucket-replication/target-client.ts';
import { ConfigBackup } from '../../src/maintenance/config-backup/config-backup.ts';
import { Declarations } from '../../src/services/declaration/declarations.ts';
import { createEncryptionServices } from '../../src/model/encryption/encryption-services.ts';
import { AuthRequirement } from '../../src/iam/identity/auth-requirement.ts';
import type { Keyring } from '../../src/iam/identity/keyring.ts';
import { deriveWrappingKey } from '../../src/platform/runtime/secrets/cluster-secret.ts';
import { openCollections } from '../../src/documents/collections.ts';
import { Documents } from '../../src/documents/documents.ts';
import { createGatewayApp } from '../../src/api/gateway-app.ts';
import { AuditLog } from '../../src/api/http/telemetry/audit-log.ts';
import { Authenticator } from '../../src/api/http/auth/authenticator.ts';
import { encodeRawProblem } from '../../src/api/http/errors/problem.ts';
import { RequestIds } from '../../src/api/http/request/request-ids.ts';
import { withRequestContext } from '../../src/api/http/request/request-context.ts';
import { MemoryBudget, BUDGET_BYTES, Reservation } from '../../src/api/http/admission/memory-budget.ts';
import { createHostBucketResolver } from '../../src/api/s3/host-bucket.ts';
import { Identities, type Credential } from '../../src/iam/identity/identities.ts';
import type { KmsKeys } from '../../src/model/encryption/kms-keys.ts';
import { createOidcProviders } from '../../src/app/program/oidc-providers.ts';
import { Federation } from '../../src/iam/oidc/federation.ts';
import { Sessions } from '../../src/iam/sts/sessions.ts';
import { HttpServer } from '../../src/platform/runtime/http/http-server.ts';
import { NodeClock } from '../../src/platform/runtime/node-clock.ts';
import { NodeHttpClient } from '../../src/platform/runtime/http/node-http-client.ts';
import { NodeRandom } from '../../src/platform/runtime/secrets/node-random.ts';
import { ObjectModel } from '../../src/model/object-model.ts';
import { createJobsOptions } from '../../src/model/jobs/jobs.ts';
import type { ByteThreads } from '../../src/platform/runtime/threads/byte-threads.ts';
import type { HttpClient } from '../../src/common/ports/http-client.ts';
import type { WallMs } from '../../src/common/domain/instant.ts';
import type { Notifications } from '../../src/services/notifications/notifications.ts';
import { createTestNotifications } from './test-notifications.ts';
import { createTestTracer } from './test-tracer.ts';
import { MemoryObjects } from './memory-objects.ts';
import { MemoryReplica } from './memory-replica.ts';
import { RecordingMeter } from './recording-meter.ts';
import { buildSignedHeaders } from './sign-request.ts';
import { silentLog } from './silent-log.ts';
import { TEST_WRAPPING_KEY } from './test-encryption.ts';
import { HTTP_SERVER_OPTIONS } from './builders.ts';
import { createTestScope } from './test-scope.ts';
import { AWS_DEFAULTS, type S3Defaults } from '../../src/model/buckets/s3-defaults.ts';
import { trustLocalClock } from '../simulation/harness/trust-local-clock.ts';

export const ROOT_KEY: Credential = { id: 'root-key', secret: 'secret-of-the-root-key' };

/** Requests with the host BUCKET.s3.test are virtual-hosted-style. */
const hostBucket = createHostBucketResolver('s3.test');

export interface BearerRequestInit extends Omit<RequestInit, 'headers'> {
  /** ID:SECRET, sent as a bearer token. Omit it for an anonymous request. */
  readonly key?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface SignedRequestInit {
  /** Defaults to the root key. */
  readonly credential?: Credential;
  /** Lower-case names. All of them are signed. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array | string;
}

export interface S3Response {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
  /** The S3 error code in the body, or null. */
  readonly code: string | null;
}

const MINIO_LIKE_DEFAULTS: S3Defaults = {
  ...AWS_DEFAULTS,
  newBucket: { leadingSlash: 'dropped' },
  sendsUtf8Overrides: true,
  translatesPolicies: true,
};

export class S3Gateway {
  readonly registers: MemoryObjects;
  readonly identities: Identities;
  readonly keyring: Keyring;
  readonly kmsKeys: KmsKeys;
  readonly replication: BucketReplication;
  readonly notifications: Notifications;
  readonly #server: HttpServer;
  readonly store: ObjectModel;
  readonly sessions: Sessions;
  readonly memoryBudget: MemoryBudget;

  private constructor(
    parts: Pick<S3Gateway, 'registers' | 'identities' | 'keyring' | 'kmsKeys' | 'replication'> & {
      readonly server: HttpServer;
      readonly notifications: Notifications;
      readonly store: ObjectModel;
      readonly sessions: Sessions;
      readonly memoryBudget: MemoryBudget;
    },
  ) {
    this.registers = parts.registers;
    this.identities = parts.identities;
    this.keyring = parts.keyring;
    this.kmsKeys = parts.kmsKeys;
    this.replication = parts.replication;
    this.notifications = parts.notifications;
    this.#server = parts.server;
    this.store = parts.store;
    this.sessions = parts.sessions;
    this.memoryBudget = parts.memoryBudget;
  }

  /** Dates writes by `registers.nowMs`, which only the test advances. */
  freezeDates(): void {
    this.store.clusterTime.getTimestamp = () => this.registers.nowMs as WallMs;
  }

  /**
   * @param http - The client through which replication reaches its targets.
   * @param secret - The cluster secret. By default, the keyring is that of `createTestEncryption`.
   * @param onAudit - Receives each line of the audit log. By default, auditing is off.
   * @param isMinioServer - Treats keys and response overrides as `dht server` does.
   * @param threads - By default, the connections stay on the event loop.
   */
  static async start(
    http: Pick<HttpClient, 'send'> = new NodeHttpClient({ bytesMax: MAX_RANGE_BYTES }),
    secret?: string,
    onAudit?: (line: string) => void,
    isMinioServer = false,
    threads?: ByteThreads,
  ): Promise<S3Gateway> {
    const [registers, clock, random, log] = [new MemoryObjects(), new NodeClock(), new NodeRandom(), silentLog];
    const documents = new Documents(registers);
    const wrappingKeys = (): Buffer[] => [
      secret === undefined ? TEST_WRAPPING_KEY : deriveWrappingKey(Buffer.from(secret)),
    ];
    const { keyring, kmsKeys, ciphers } = createEncryptionServices({ documents, clock, random, wrappingKeys });
    const identities = new Identities({ documents, keyring, clock, random, log, rootKey: () => ROOT_KEY });
    const scope = createTestScope(clock);
    const clusterTime = trustLocalClock(clock);
    const store = new ObjectModel(
      {
        clusterTime,
        registers,
        scope,
        clock,
        random,
        log,
        meter: new RecordingMeter(),
        localReplica: new MemoryReplica(registers),
        ciphers,
        ...(isMinioServer && { getS3Defaults: () => MINIO_LIKE_DEFAULTS, migratesLeadingSlash: true }),
      },
      createJobsOptions(),
    );
    const key = (id: string): ReturnType<Identities['findKey']> => identities.findKey(id);
    const sessions = new Sessions(
      { keyring, identities, findKey: key, clock, random, meter: new RecordingMeter() },
      43_200,
    );
    const authenticator = new Authenticator(log, {
      hosts: { configured: [], allowed: [] },
      authMode: { isOpen: false, isOutdated: false, tryRefresh: () => Promise.resolve() },
      operatorToken: () => null,
      findKey: key,
      sessions,
      wallNow: () => clock.wallNow(),
      hostBucket,
    });
    const requestIds = new RequestIds(random);
    const findUser = (name: string): ReturnType<Identities['findUser']> => identities.findUser(name);
    const getDisplayName = (id: string): Promise<string> => identities.getDisplayName(id);
    const replication = new BucketReplication({
      store,
      registers,
      keyring,
      http,
      clock,
      random,
      log,
      meter: new RecordingMeter(),
      isSingleNode: () => true,
      backoffScale: 0.001,
    });
    const localReplica = new MemoryReplica(registers);
    const authRequirement = new AuthRequirement({ documents, localReplica, clock, random, log, rootKey: ROOT_KEY });
    const notifications = createTestNotifications({ store, keyring, clock, getDisplayName });
    const { policies, groups } = identities;
    const configBackup = new ConfigBackup({
      collections: openCollections({ documents, clock, keyring }, { policies, groups }),
      scope,
      ...{ documents, keyring, identities, authRequirement, kmsKeys, ciphers, clock, random, deriveWrappingKey },
      replication,
      buckets: store.buckets,
    });
    const declarations = new Declarations({
      scope,
      ...{ documents, keyring, identities, kmsKeys, ciphers, clock, log },
      buckets: store.buckets,
      meter: new RecordingMeter(),
      onChange: () => undefined,
    });
    const service = {
      store,
      replication,
      notifications,
      region: 'us-east-1',
      findUser,
      getDisplayName,
      findAccessKey: key,
      sessions,
    };
    const providers = createOidcProviders({ clock, log, meter: new RecordingMeter() });
    const federation = new Federation({ providers, identities });
    const tracer = createTestTracer(clock);
    const app = createGatewayApp(
      {
        clock,
        access: authenticator,
        meter: new RecordingMeter(),
        hostBucket,
        services: {
          ...service,
          identities,
          kmsKeys,
          federation,
          configBackup,
          declarations,
          tracer,
        },
      },
      { requestsMax: 64, uploadsMax: 16, objectBytesMax: 2 ** 30, version: '0' },
    );
    const memoryBudget = new MemoryBudget(clock);
    const audit = onAudit ? new AuditLog({ write: onAudit, wallNow: () => clock.wallNow() }) : null;
    const contextDeps = { clock, log, requestIds, audit, memoryBudget, trace: tracer.feed };
    const server = await HttpServer.start(withRequestContext(contextDeps, app), {
      ...HTTP_SERVER_OPTIONS,
      threads,
      formatErrorResponse: (code) => encodeRawProblem(code, requestIds.next()),
    });
    return new S3Gateway({
      registers,
      identities,
      keyring,
      kmsKeys,
      replication,
      server,
      store,
      sessions,
      notifications,
      memoryBudget,
    });
  }

  /** The Host header that clients sign. */
  get host(): string {
    return `127.0.0.1:${this.#server.port}`;
  }

  async stop(): Promise<void> {
    this.store.scope.stop();
    await this.#server.close(0);
  }

  /** Reserves the whole memory budget. Returns a function that releases it. */
  exhaustMemory(): () => void {
    const holder = {
      isClientWaiting: () => true,
      isBlockedOnClient: () => false,
      isResponding: () => false,
      transferredBytes: () => 0,
      evict: () => undefined,
    };
    const reservation = new Reservation(holder, { key: 'test', groups: [], isAnonymous: false });
    this.memoryBudget.resize(reservation, BUDGET_BYTES);
    return () => this.memoryBudget.resize(reservation, 0);
  }

  /** Creates a user with one access key. */
  async addUser(name: string, grants: readonly Grant[] = [], mayCreateBuckets = false): Promise<Credential> {
    await this.identities.saveUser({ name, grants, mayCreateBuckets, roles: [] }, 'create');
    const credential = { id: `${name}-key`, secret: `secret-of-the-${name}-key` };
    return await this.identities.createKey(name, { credential, expiresMs: null });
  }

  /** Returns an AWS SDK client that does not retry. */
  client({ id, secret }: Credential = ROOT_KEY, config: S3ClientConfig = {}): S3Client {
    return new S3Client({
      endpoint: `http://${this.host}`,
      region: 'us-east-1',
      forcePathStyle: true,
      credentials: { accessKeyId: id, secretAccessKey: secret },
      maxAttempts: 1,
      ...config,
    });
  }

  /** Sends a request signed with Signature Version 4. `target` is percent-encoded and is not normalized. */
  send(method: string, target: string, init: SignedRequestInit = {}): Promise<S3Response> {
    const { credential = ROOT_KEY, headers = {}, body = '' } = init;
    const [path = '', rawQuery = ''] = target.split('?');
    const query = rawQuery
      .split('&')
      .filter((parameter) => parameter !== '')
      .map((parameter) => (parameter.includes('=') ? parameter : `${parameter}=`).replace('=', '\0'))
      .toSorted()
      .join('&')
      .replaceAll('\0', '=');
    const signed = buildSignedHeaders(credential, { method, host: this.host, path, query, body, headers });
    const length = 'transfer-encoding' in headers ? {} : { 'content-length': String(Buffer.byteLength(body)) };
    const options = { method, host: '127.0.0.1', port: this.#server.port, path: target, agent: false };
    return new Promise((resolve, reject) => {
      request({ ...options, headers: { ...length, ...signed } }, (response) => {
        response.toArray().then((chunks) => {
          const text = Buffer.concat(chunks as Buffer[]).toString();
          const code = /<Error><Code>([\w.]+)</.exec(text)?.[1] ?? null;
          resolve({ status: response.statusCode ?? 0, headers: response.headers, text, code });
        }, reject);
      })
        .on('error', reject)
        .end(Buffer.from(body));
    });
  }

  sendWithToken(
    method: string,
    target: string,
    { key, headers = {}, ...init }: BearerRequestInit = {},
  ): Promise<Response> {
    const authHeaders = key === undefined ? {} : { authorization: `Bearer ${key}` };
    const url = `http://127.0.0.1:${this.#server.port}${target}`;
    return fetch(url, { ...init, method, headers: { ...authHeaders, ...headers } });
  }
}
