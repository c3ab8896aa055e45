/** Builds the gateway's object, bucket and identity services on top of the node's replicated key-value store. */
import { skipWhileQuiet } from '../../common/pacing/quiet-poll.ts';
import { DEFAULT_SERVER_OPTIONS } from '../../compat/minio/server/server-options.ts';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import { runInSlice } from '../../common/pacing/time-slice.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { openCollections, type Collections } from '../../documents/collections.ts';
import { Documents } from '../../documents/documents.ts';
import { DhtError, type ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import { formatAddress } from '../../common/domain/cluster/node-address.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { AuditLog } from '../../api/http/telemetry/audit-log.ts';
import { Tracer } from '../../api/trace/tracer.ts';
import { BucketTraffic } from '../../api/http/telemetry/bucket-traffic.ts';
import { DEFAULT_NAMED_BUCKETS } from '../../common/domain/status/bucket-figures.ts';
import { RequestHistory } from '../../api/http/telemetry/request-history.ts';
import type { S3Service } from '../../api/s3/s3-request.ts';
import { BucketReplication } from '../../services/bucket-replication/bucket-replication.ts';
import { MAX_RANGE_BYTES } from '../../services/bucket-replication/target-client.ts';
import { ConfigBackup } from '../../maintenance/config-backup/config-backup.ts';
import { Declarations } from '../../services/declaration/declarations.ts';
import { createEncryptionServices, type EncryptionServices } from '../../model/encryption/encryption-services.ts';
import { ExternalKey, type ExternalKeySetting } from '../../model/encryption/external-key.ts';
import type { DriveExposure } from '../../model/encryption/key-protection.ts';
import type { KmsKeys } from '../../model/encryption/kms-keys.ts';
import { findKeyServiceOutage } from '../../model/encryption/sse-key-admin.ts';
import { FsckResultStore } from '../../maintenance/fsck/result-store.ts';
import { AuthMode } from '../../iam/identity/auth-mode.ts';
import { AuthRequirement, type Members } from '../../iam/identity/auth-requirement.ts';
import { Identities, type Credential } from '../../iam/identity/identities.ts';
import type { Keyring } from '../../iam/identity/keyring.ts';
import { RootKeyExchange } from '../../iam/identity/root-key-exchange.ts';
import { SecretProtection, type SecretFile } from '../../iam/identity/secret-protection.ts';
import { FederatedKeys } from '../../iam/oidc/federated-keys.ts';
import { Federation } from '../../iam/oidc/federation.ts';
import { SsoSessions } from '../../iam/oidc/sso-sessions.ts';
import { Sessions } from '../../iam/sts/sessions.ts';
import type { DhtNode } from '../../node/lifecycle/dht-node.ts';
import type { Sealers } from '../../common/ports/byte-workers.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import type { KeyServiceSetting } from '../../common/ports/key-service.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Meter } from '../../common/ports/meter.ts';
import type { Random } from '../../common/ports/random.ts';
import { BucketMetrics } from '../../model/jobs/bucket-metrics.ts';
import { createJobsOptions } from '../../model/jobs/jobs.ts';
import { Notifications } from '../../services/notifications/notifications.ts';
import type { NotificationTarget } from '../../services/notifications/notification-targets.ts';
import { isReservedName } from '../../common/domain/registers/reserved-name.ts';
import { NO_CONFIRMED_TIME, replaceWallTime, type ClusterTime } from '../../common/ports/cluster-time.ts';
import type { Standby } from '../../common/ports/standby.ts';
import { ObjectModel } from '../../model/object-model.ts';
import { type ClusterSecret, deriveWrappingKey } from '../../platform/runtime/secrets/cluster-secret.ts';
import { createBrokerPublisher } from '../../platform/runtime/brokers/create-publisher.ts';
import { NodeHttpClient } from '../../platform/runtime/http/node-http-client.ts';
import { DependencyMonitor, type DependencyCheck } from '../../node/lifecycle/monitoring/dependency-monitor.ts';
import { LegacyToken } from '../../upgrade/tokens/legacy-token.ts';
import { createDriveExposure } from './drive-exposure.ts';
import { getNodeAccess } from './node-access.ts';
import { getNodeS3Defaults, getStaleUploadSetting, type S3Options } from './node-s3-defaults.ts';
import { createOidcProviders } from './oidc-providers.ts';

export interface GatewayServicesDeps {
  /** Returns null until the node has started. */
  readonly node: () => DhtNode | null;
  /** Whether a restore is in progress, during which clients and jobs must not access the registers. */
  readonly isInMaintenance: () => boolean;
  /** Returns null if there is no secret or it has not been loaded yet. */
  readonly clusterSecret: () => ClusterSecret | null;
  readonly secretFile?: SecretFile;
  /** The text of the settings files that lie on this host's drives. */
  readonly settingsOnDrives?: string;
  /** The nodes serve only a conversion from MinIO. */
  readonly isConverting?: boolean;
  /** The webhooks and brokers from the node's settings. Defaults to none. */
  readonly declaredTargets?: readonly NotificationTarget[];
  /** As in MinIO, the root key is not stored, and all members together may return to a replaced one. */
  readonly mayReuseRootKey?: boolean;
  readonly kmsKey?: ExternalKeySetting | null | undefined;
  /** Whether every new object is encrypted. Defaults to false. */
  readonly encryptsAll?: boolean;
  /** Holds the keys of SSE-S3 and SSE-KMS, once the cluster has moved them there. */
  readonly keyService?: KeyServiceSetting | null | undefined;
  /** Checks the TLS certificates that are being served, if any. */
  readonly checkCertificates?: DependencyCheck;
  /** Defaults to those of `dht node`. */
  readonly s3Options?: S3Options;
  readonly scope: TaskScope;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly meter: Meter;
  readonly sealers?: Sealers;
  /** Null if auditing is off. */
  readonly audit: AuditLog | null;
}

export interface GatewayServices extends S3Service {
  readonly identities: Identities;
  readonly findAccessKey: Identities['findKey'];
  readonly sessions: Sessions;
  readonly authRequirement: AuthRequirement;
  readonly authMode: AuthMode;
  readonly keyring: Keyring;
  readonly rootKeyExchange: RootKeyExchange;
  readonly secretProtection: SecretProtection;
  readonly drives: DriveExposure;
  readonly kmsKeys: KmsKeys;
  readonly externalKey: ExternalKey;
  readonly federation: Federation;
  readonly ssoSessions: SsoSessions;
  /** The stored records. Change webhooks and targets through their services, which check more. */
  readonly collections: Collections;
  readonly configBackup: ConfigBackup;
  readonly declarations: Declarations;
  readonly dependencies: DependencyMonitor;
  readonly fsckResults: FsckResultStore;
  readonly requestHistory: RequestHistory;
  readonly bucketTraffic: BucketTraffic;
  readonly tracer: Tracer;
  /** Returns the keys that wrap the keyring, the active one first. */
  readonly wrappingKeys: () => readonly Buffer[];
  /** Returns the keys that may have wrapped the keyring before the cluster had a secret. */
  readonly formerKeys: () => readonly Buffer[];
}

const SSO_CLEANUP_INTERVAL_MS = 3600_000;

/** What every group of services is built on. */
interface ServiceContext {
  readonly settings: NodeSettings;
  readonly deps: GatewayServicesDeps;
  readonly clusterTime: ClusterTime;
  /** Its wall time is the cluster's. */
  readonly clock: Clock;
  /** Unlike `startedNode`, also returns null during maintenance. */
  readonly node: () => DhtNode | null;
  readonly startedNode: () => DhtNode | null;
  readonly isSingleNode: () => boolean;
  readonly registers: Registers;
  readonly documents: Documents;
  readonly localReplica: LocalReplica;
  readonly standby: Standby;
  readonly rootKey: Credential | null;
}

export function createGatewayServices(settings: NodeSettings, deps: GatewayServicesDeps): GatewayServices {
  const context = createServiceContext(settings, deps);
  const auth = createAuthServices(context);
  const drives = createDriveExposure(settings, deps, (): SecretProtection => identity.secretProtection);
  const { ciphers, ...keys } = createKeyServices(context, auth, drives);
  const objects = createObjectServices(context, auth, ciphers);
  const identity = createIdentityServices(context, { ...auth, ...keys }, (): FederatedKeys => federatedKeys);
  const { federatedKeys, ...signOn } = createSignOnServices(context, { ...keys, ...identity });
  const base = { ...auth, ...keys, ...objects, ...identity, ...signOn };
  const delivery = createDeliveryServices(context, base);
  const { identities } = identity;
  return {
    ...base,
    ...delivery,
    ...createConfigurationServices(context, { ...base, ...delivery }),
    ...createMonitoringServices(context, base),
    drives,
    region: settings.s3Region,
    findUser: async (name) => {
      // A disabled user can still be named in ACLs and policies.
      const record = await identities.findUserRecord(name);
      return record && (await identities.resolveUser(record));
    },
    getDisplayName: (id) => identities.getDisplayName(id),
  };
}

function createServiceContext(settings: NodeSettings, deps: GatewayServicesDeps): ServiceContext {
  const { node: startedNode, isInMaintenance } = deps;
  const clusterTime: ClusterTime = {
    getConfirmed: () => startedNode()?.clusterTime.getConfirmed() ?? NO_CONFIRMED_TIME,
    getMajorityTime: () => startedNode()?.clusterTime.getMajorityTime() ?? NO_CONFIRMED_TIME,
    getRetentionStart: () => startedNode()?.clusterTime.getRetentionStart() ?? deps.clock.wallNow(),
    getTimestamp: () => startedNode()?.clusterTime.getTimestamp() ?? deps.clock.wallNow(),
    getEstimate: () => startedNode()?.clusterTime.getEstimate() ?? deps.clock.wallNow(),
    waitForSample: () => startedNode()?.clusterTime.waitForSample() ?? null,
  };
  const clock = replaceWallTime(deps.clock, () => clusterTime.getEstimate());
  const node = (): DhtNode | null => (isInMaintenance() ? null : startedNode());
  const registers = createLazyRegisters(node, clock);
  const { rootAccessKey, rootSecretKey } = settings;
  const rootKey =
    rootAccessKey === null || rootSecretKey === null ? null : { id: rootAccessKey, secret: rootSecretKey };
  const documents = new Documents(registers, {
    broadcast: async (invalidation) => (await startedNode()?.cachePeers.broadcast(invalidation)) ?? false,
    isOutsideLayout: () => startedNode()?.cachePeers.isOutsideLayout() ?? false,
  });
  const localReplica = createLazyReplica(node, startedNode);
  const isSingleNode = (): boolean => node()?.isSingleNode ?? false;
  return {
    settings,
    deps,
    clusterTime,
    clock,
    node,
    startedNode,
    isSingleNode,
    registers,
    documents,
    standby: {
      isActive: () => startedNode()?.standby.isActive() ?? false,
      getIdleMs: () => startedNode()?.standby.getIdleMs() ?? 0,
      waitUntilAwake: async () => await startedNode()?.standby.waitUntilAwake(),
    },
    localReplica,
    rootKey,
  };
}

function createAuthServices(context: ServiceContext): Pick<GatewayServices, 'authRequirement' | 'authMode'> {
  const { settings, deps, clock, startedNode, rootKey, documents, localReplica } = context;
  const { random, log } = deps;
  const authRequirement = new AuthRequirement({
    documents,
    localReplica,
    clock,
    random: random.fork('root key'),
    log,
    rootKey,
    mayReuseRootKey: () => deps.mayReuseRootKey === true && startedNode()?.isSingleNode === true,
    getMembers: () => (deps.mayReuseRootKey === true ? startedNode()?.getMemberNames() : null) ?? null,
    legacyToken: new LegacyToken({ documents, localReplica, clock }),
  });
  const authMode = new AuthMode({
    access: getNodeAccess(settings),
    requirement: authRequirement,
    getClusterId: () => startedNode()?.clusterId ?? null,
    clock,
  });
  return { authRequirement, authMode };
}

function createKeyServices(
  context: ServiceContext,
  { authRequirement }: Pick<GatewayServices, 'authRequirement'>,
  drives: DriveExposure,
): EncryptionServices & Pick<GatewayServices, 'externalKey' | 'wrappingKeys' | 'formerKeys'> {
  const { deps, clock, rootKey, documents } = context;
  const { clusterSecret, random, meter } = deps;
  const formerKeys = (): readonly Buffer[] =>
    rootKey === null ? [] : [deriveWrappingKey(Buffer.from(rootKey.secret))];
  const deriveKeys = (): readonly Buffer[] | undefined => clusterSecret()?.accepted.map(deriveWrappingKey);
  let secretKeys: readonly Buffer[] | undefined;
  // The other nodes could not read a keyring that was created with a revoked root key.
  const wrappingKeys = (): readonly Buffer[] =>
    (secretKeys ??= deriveKeys()) ?? (authRequirement.isRootKeyRevoked ? [] : formerKeys());
  const externalKey = new ExternalKey({ documents, clock }, deps.kmsKey ?? null);
  const encryption = createEncryptionServices({
    documents,
    externalKey,
    drives,
    encryptsAll: deps.encryptsAll,
    keyService: deps.keyService,
    isOnline: true,
    meter,
    clock,
    random: random.fork('encryption'),
    wrappingKeys,
    formerKeys,
  });
  return { ...encryption, externalKey, wrappingKeys, formerKeys };
}

function createObjectServices(
  context: ServiceContext,
  { authMode }: Pick<GatewayServices, 'authMode'>,
  ciphers: EncryptionServices['ciphers'],
): Pick<GatewayServices, 'store'> {
  const { settings, deps, clusterTime, clock, node, startedNode, registers, localReplica, isSingleNode } = context;
  const { scope, random, log, meter, audit, s3Options = DEFAULT_SERVER_OPTIONS } = deps;
  const maxScanIntervalMs = s3Options.staleUploads.intervalMs ?? getStaleUploadSetting(settings, s3Options);
  const store = new ObjectModel(
    {
      clusterTime,
      registers,
      documents: context.documents,
      scope,
      clock,
      random: random.fork('objects'),
      log,
      meter,
      localReplica,
      isSingleNode,
      standby: context.standby,
      getRecoveryEpoch: () => startedNode()?.recoveryEpoch ?? 0,
      confirmNoDownloads: async (upload) => (await node()?.confirmNoDownloads(upload)) ?? false,
      getQuotaPeers: () => startedNode()?.getQuotaPeers() ?? null,
      getS3Defaults: () => getNodeS3Defaults(settings, s3Options, startedNode(), !authMode.isOpen),
      migratesLeadingSlash: s3Options.command === 'server',
      ciphers,
      sealers: deps.sealers,
      onLifecycleAction: (action) => audit?.recordLifecycleAction(action),
    },
    {
      ...createJobsOptions(settings.lifecycleDay * 1000, maxScanIntervalMs),
      maxBacklogEvents: settings.eventBacklogLimit,
    },
  );
  return { store };
}

function createIdentityServices(
  context: ServiceContext,
  { authRequirement, keyring, externalKey }: Pick<GatewayServices, 'authRequirement' | 'keyring' | 'externalKey'>,
  federatedOwners: () => FederatedKeys,
): Pick<GatewayServices, 'identities' | 'rootKeyExchange' | 'secretProtection' | 'findAccessKey'> {
  const { settings, deps, clock, startedNode, rootKey, documents } = context;
  const { clusterSecret, random, log } = deps;
  const identities: Identities = new Identities({
    federatedOwners,
    documents,
    keyring,
    clock,
    random: random.fork('access keys'),
    log,
    rootKey: () => rootKey,
    isRootKeyRevoked: (key, freshness) => authRequirement.isRevoked(key, freshness),
    findReceivedRootKey: () => rootKeyExchange.findReceived(),
  });
  const getMembers = (): Members => {
    const self = formatAddress(settings);
    return startedNode()?.getMemberNames() ?? { self, all: [self] };
  };
  const rootKeyExchange: RootKeyExchange = new RootKeyExchange({
    ...{ documents, identities, clock, rootKey, getMembers },
    requirement: authRequirement,
    random: random.fork('root key exchange'),
    isSender: deps.mayReuseRootKey === true,
  });
  const secretProtection = new SecretProtection({
    ...{ documents, keyring, clock, log, deriveWrappingKey, getMembers },
    file: deps.secretFile ?? null,
    kmsKey: deps.kmsKey ?? null,
    isKmsKeyEnabled: async () => (await externalKey.findRecord().catch(ignoreLost))?.isEnabled === true,
    getSecrets: () => clusterSecret()?.accepted ?? [],
  });
  const findAccessKey: Identities['findKey'] = (id, freshness) => identities.findKey(id, freshness);
  return { identities, rootKeyExchange, secretProtection, findAccessKey };
}

function createSignOnServices(
  context: ServiceContext,
  { keyring, identities, findAccessKey }: Pick<GatewayServices, 'keyring' | 'identities' | 'findAccessKey'>,
): Pick<GatewayServices, 'ssoSessions' | 'federation' | 'sessions'> & { readonly federatedKeys: FederatedKeys } {
  const { settings, clusterTime, clock, node, documents } = context;
  const { scope, random, log, meter } = context.deps;
  const providers = createOidcProviders({ clock, log, meter });
  const ssoSessions = new SsoSessions({
    documents,
    keyring,
    clock,
    clusterTime,
    random: random.fork('single sign-on'),
  });
  const federation = new Federation({ providers, identities, ssoSessions });
  const sessions = new Sessions(
    {
      keyring,
      identities,
      findKey: findAccessKey,
      trust: federation,
      clock,
      random: random.fork('temporary credentials'),
      meter,
    },
    settings.stsMaxDuration,
  );
  const federatedKeys = new FederatedKeys({ providers, ssoSessions, sessions, meter }, settings.oidcKeyMaxDuration);
  scope.every(SSO_CLEANUP_INTERVAL_MS, 'single-sign-on-cleanup', async () => {
    await context.standby.waitUntilAwake();
    if (node() === null) return;
    await identities.deleteExpiredKeys(clusterTime.getConfirmed());
    await ssoSessions.deleteExpired();
  });
  return { ssoSessions, federation, sessions, federatedKeys };
}

function createDeliveryServices(
  context: ServiceContext,
  { store, keyring, identities }: Pick<GatewayServices, 'store' | 'keyring' | 'identities'>,
): Pick<GatewayServices, 'replication' | 'notifications'> {
  const { settings, deps, clock, node, registers, isSingleNode } = context;
  const { random, log, meter } = deps;
  const replication = new BucketReplication({
    standby: context.standby,
    isPassive: context.deps.isConverting,
    store,
    registers,
    keyring,
    clock,
    random: random.fork('bucket replication'),
    log,
    meter,
    isSingleNode,
    // The limit also fits a listing page in which every key has the maximum length.
    http: new NodeHttpClient({ bytesMax: MAX_RANGE_BYTES }),
  });
  const notifications = new Notifications({
    store,
    keyring,
    clock,
    log,
    meter,
    region: settings.s3Region,
    declaredTargets: deps.declaredTargets ?? [],
    createBrokerPublisher,
    getClusterNodeId: () => (isSingleNode() ? null : (node()?.localReplica.getOwnership()?.nodeId ?? null)),
    getDisplayName: (id) => identities.getDisplayName(id),
    // Responses are streamed, so none is buffered.
    createHttpClient: (ca, keepAliveMs) =>
      new NodeHttpClient({ bytesMax: 0, keepAliveMs, connect: ca === null ? {} : { ca } }),
    fetchChanges: async (feed, cursors) => (await node()?.fetchChanges(feed, cursors)) ?? new Map(),
  });
  return { replication, notifications };
}

function createConfigurationServices(
  context: ServiceContext,
  services: Pick<GatewayServices, 'store' | 'keyring' | 'kmsKeys' | 'identities' | 'authRequirement' | 'replication'>,
): Pick<GatewayServices, 'collections' | 'configBackup' | 'declarations'> {
  const { clock, documents } = context;
  const { scope, random, log, meter, audit } = context.deps;
  const { store, keyring, kmsKeys, identities, authRequirement, replication } = services;
  const { policies, groups } = identities;
  const collections = openCollections({ documents, clock, keyring }, { policies, groups });
  const configBackup = new ConfigBackup({
    documents,
    collections,
    keyring,
    identities,
    authRequirement,
    kmsKeys,
    replication,
    buckets: store.buckets,
    ciphers: store.ciphers,
    scope,
    clock,
    random,
    deriveWrappingKey,
  });
  const declarations = new Declarations({
    ...{ documents, keyring, identities, kmsKeys, scope, clock, log, meter },
    buckets: store.buckets,
    ciphers: store.ciphers,
    onChange: (change) => audit?.recordDeclaredChange(change),
  });
  return { collections, configBackup, declarations };
}

function createMonitoringServices(
  context: ServiceContext,
  {
    store,
    externalKey,
    kmsKeys,
    federation,
  }: Pick<GatewayServices, 'store' | 'externalKey' | 'kmsKeys' | 'federation'>,
): Pick<GatewayServices, 'dependencies' | 'fsckResults' | 'tracer' | 'requestHistory' | 'bucketTraffic'> {
  const { deps, clock, startedNode, registers } = context;
  const { log, meter } = deps;
  const checks = {
    'tls-certificate': () => deps.checkCertificates?.() ?? null,
    'kms-key': skipWhileQuiet(
      clock,
      (at) => startedNode()?.isQuietSince(at) === true,
      () => externalKey.findOutage(),
    ),
    vault: () => findKeyServiceOutage(kmsKeys.sseKey),
    'notification-target': () => store.jobs.findBacklogOverflow(),
    'openid-provider': () => federation.providers.findOutage(),
  };
  return {
    dependencies: new DependencyMonitor({ log, meter, checks }),
    fsckResults: new FsckResultStore({ registers, clock, meter }),
    tracer: new Tracer({
      clock,
      fetchChanges: async (feed, cursors) => (await startedNode()?.fetchChanges(feed, cursors)) ?? new Map(),
      listMembers: () => startedNode()?.listMembers() ?? [],
    }),
    requestHistory: new RequestHistory(clock),
    bucketTraffic: registerBucketMetrics(context, store),
  };
}

function registerBucketMetrics(context: ServiceContext, { buckets }: ObjectModel): BucketTraffic {
  const { settings, deps, clock, registers, localReplica, standby } = context;
  const isPublic = settings.metricsBuckets > 0;
  const count = isPublic ? settings.metricsBuckets : DEFAULT_NAMED_BUCKETS;
  const meter: Pick<Meter, 'gauge' | 'onScrape'> = {
    gauge: (options) => deps.meter.gauge(options),
    onScrape: (refresh) => deps.meter.onScrape((namesBuckets) => refresh(isPublic || namesBuckets)),
  };
  const isKnown = (name: string): boolean => buckets.findLastKnown(name) !== undefined;
  const traffic = new BucketTraffic({ clock, meter, isKnown }, count);
  new BucketMetrics(
    { registers, localReplica, standby, clock, meter, buckets, listBusiest: () => traffic.listBusiest() },
    count,
  );
  return traffic;
}

/**
 * Returns a proxy for the node's key-value store (one register per key). Until the node has started, every operation
 * fails with DHT_ERR_NOT_READY.
 *
 * Every loop over stored records passes through `list`, or `get` of a reserved name, so these yield to the event loop.
 */
function createLazyRegisters(node: () => DhtNode | null, clock: Clock): Registers {
  const notReady: { readonly code: ErrorCode; readonly detail: string } = {
    code: 'DHT_ERR_NOT_READY',
    detail: 'the node is starting or restoring its data',
  };
  const notApplied = Promise.resolve({ kind: 'not-applied', ...notReady } as const);
  const get: Registers['get'] = (request) =>
    node()?.objects.get(request) ?? Promise.resolve({ kind: 'unavailable', ...notReady });
  const list: Registers['list'] = (request) =>
    node()?.objects.list(request) ?? Promise.resolve({ kind: 'failed', ...notReady });
  return {
    update: (request) => node()?.objects.update(request) ?? notApplied,
    stage: (name, data, algorithm) => node()?.objects.stage(name, data, algorithm) ?? notApplied,
    copyBody: (request) => node()?.objects.copyBody(request) ?? notApplied,
    discardBody: (body) => node()?.objects.discardBody(body),
    serialize: (name, work) =>
      node()?.objects.serialize(name, work) ?? Promise.reject(new DhtError(notReady.code, notReady.detail)),
    get: (request) => (isReservedName(request.name) ? runInSlice(clock, () => get(request)) : get(request)),
    list: (request) => runInSlice(clock, () => list(request)),
  };
}

/**
 * Returns a proxy for the node's own registers. Until the node has started, there are none. The state files are also
 * available during maintenance, because the admin port then depends on the saved revocations.
 */
function createLazyReplica(node: () => DhtNode | null, startedNode: () => DhtNode | null): LocalReplica {
  const emptyPage = Promise.resolve({ entries: [], next: null });
  return {
    refreshOwnership: async () => await node()?.localReplica.refreshOwnership(),
    getOwnership: () => node()?.localReplica.getOwnership() ?? null,
    getRank: (position) => node()?.localReplica.getRank(position) ?? null,
    shouldBorrowReserve: async () => (await node()?.localReplica.shouldBorrowReserve()) ?? false,
    isReserveExhausted: async () => (await node()?.localReplica.isReserveExhausted()) ?? false,
    scanWork: (after, limit) => node()?.localReplica.scanWork(after, limit) ?? emptyPage,
    subscribeToWork: (listener) => startedNode()?.localReplica.subscribeToWork(listener) ?? (() => undefined),
    scanNames: (prefix, after, limit) => node()?.localReplica.scanNames(prefix, after, limit) ?? emptyPage,
    getRevision: () => startedNode()?.localReplica.getRevision() ?? 0,
    load: async (name) => (await node()?.localReplica.load(name)) ?? null,
    readRecords: (...args) =>
      assertDefined(startedNode(), 'node that listed records').localReplica.readRecords(...args),
    readState: async (file) => (await startedNode()?.localReplica.readState(file)) ?? null,
    writeState: async (file, text) => await startedNode()?.localReplica.writeState(file, text),
  };
}
