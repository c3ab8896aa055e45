/** Runs a node from startup to exit: loads credentials, opens the ports, starts the node and shuts it down. */
import { EXIT } from '../../common/domain/errors/exit-codes.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { getAdvertisedAddress, getBindInterfaces, getOwnHost } from '../../config/parse-settings.ts';
import { formatAddress, isLoopback, isSameHost } from '../../common/domain/cluster/node-address.ts';
import { assertNever } from '../../common/domain/errors/assert.ts';
import { DhtError, ERRORS } from '../../common/domain/errors/error-catalog.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { LOCK_WAIT_REASON } from '../../common/domain/drives/lock-files.ts';
import { ALL_RULES } from '../../common/domain/rules.ts';
import { DEFAULT_SERVER_OPTIONS, type ServerOptions } from '../../compat/minio/server/server-options.ts';
import { findNode } from '../../compat/minio/server/server-volume.ts';
import type { Installation } from '../../platform/kubernetes/installation.ts';
import { PromMeter } from '../../platform/metrics/prom-meter.ts';
import { DhtNode } from '../../node/lifecycle/dht-node.ts';
import type { NodeDeps, NodeTermination } from '../../node/lifecycle/node-options.ts';
import { getNodeDirectory, INDEX_BUILD_REASON } from '../../node/lifecycle/node-storage.ts';
import { rejectChangedHostName } from '../../node/lifecycle/startup/previous-identity.ts';
import type { BootstrapAuthorization } from '../../common/ports/cluster-info.ts';
import type { Log } from '../../common/ports/log.ts';
import { checkPortIsFree } from '../../platform/runtime/network/bind-server.ts';
import { deriveAdminToken, type ClusterSecret } from '../../platform/runtime/secrets/cluster-secret.ts';
import type { ConnectionLimits } from '../../platform/runtime/network/connection-limits.ts';
import { isLockedOnThisMachine } from '../../platform/runtime/disk/directory-lock.ts';
import { DriveDisk, markDecommissioned, SingleDriveDisk } from '../../platform/runtime/disk/drive-files.ts';
import { detectProcessManager } from '../../platform/runtime/process/process-manager.ts';
import { exitProcess } from '../../platform/runtime/process/exit-process.ts';
import type { ByteThreads } from '../../platform/runtime/threads/byte-threads.ts';
import { createByteThreads } from './process-threads.ts';
import type { HttpServer } from '../../platform/runtime/http/http-server.ts';
import { countLookups, resolveHost } from '../../platform/runtime/network/name-resolver.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { NodeNetwork } from '../../platform/runtime/network/node-network.ts';
import { NodeRandom } from '../../platform/runtime/secrets/node-random.ts';
import { onStopSignal } from '../../platform/runtime/process/process-signals.ts';
import { getBuildInfo, readProgramVersion } from '../../platform/runtime/program/program-version.ts';
import type { SettingFiles } from '../../platform/runtime/settings/setting-files.ts';
import { notifySystemd } from '../../platform/runtime/process/systemd.ts';
import { findInvalidCertificate, type TlsIdentity } from '../../platform/runtime/http/tls-identity.ts';
import { trustAuthorities } from '../../platform/runtime/http/trust-store.ts';
import {
  loadClusterSecret,
  watchGatewayTls,
  watchMetricsToken,
  createFileReader,
  createSecretFile,
  createSettingFiles,
  loadRootKey,
} from './credentials.ts';
import { DRIVE_PLATFORM } from '../../host/drives/drive-platform.ts';
import type { SupervisorLink } from '../../host/drives/supervisor-link.ts';
import {
  loadInstallation,
  loadInstallationRootKey,
  monitorInstallation,
  resolveZone,
  startDisruptionGuard,
} from './installation.ts';
import { recordVolumeMount, rejectDriveOfCluster, rejectUnmountedVolume } from './foreign-volume.ts';
import { readSettingsOnDrives } from './drive-exposure.ts';
import { createInitialBuckets } from './initial-buckets.ts';
import { getEffectiveConnectionLimits, warnIfMemoryIsShort } from './limits.ts';
import { registerLoopDelayMetrics } from '../../platform/runtime/process/loop-delay-metrics.ts';
import { warnIfMembersMissing } from '../../node/lifecycle/monitoring/missing-members.ts';
import { checkBootstrapKey, mayRefuseToStart, requireKeyAfterTokens, watchAuthMode } from './node-access.ts';
import { configureOidc, provisionKeys, registerKmsKey, watchKeys, watchKeyService } from './provision-server.ts';
import { checkInitialNodes, checkParity, createJoinCheck, getParity, RefusalError } from '../../host/refusal.ts';
import { announceServer, logServerUrls } from './local-server.ts';
import { toNodeOptions } from './node-options.ts';
import { checkNodePeers } from './peer-check.ts';
import { watchOidcProviders } from './oidc-providers.ts';
import { loadDeclaredTargets } from './declared-targets.ts';
import { createGatewayServices, type GatewayServices } from './gateway-services.ts';
import { openAudit, type Audit } from './audit.ts';
import { createPolledFiles, createServerFiles } from './server-files.ts';
import { withPortAdvice, withPortHint, openServers, type ServerState, type Servers } from './servers.ts';
import { GracefulShutdown } from './graceful-shutdown.ts';
import { waitForInstallationSecret } from './secret-wait.ts';
import { completeRestoreAndUpgrade } from './upgrade.ts';
import { Documents } from '../../documents/documents.ts';
import { checkBucketOwners } from '../../upgrade/tokens/token-check.ts';
import { StartupLock } from '../../host/startup-lock.ts';
import { warnIfHostsUnresolved } from './unresolved-hosts.ts';
import { loadKeyService } from './vault.ts';

const READY_POLL_MS = 50;
/** Delay before provisioning is retried. */
const RETRY_MS = 2_000;
/** Provisioning needs a quorum. A pod that has none must still turn ready, so that its status stays reachable. */
const MAX_PROVISIONING_WAIT_MS = 10_000;

const INITIAL_STATE = {
  node: null,
  guard: null,
  waitReason: null,
  blockedReason: null,
  drainReason: null,
  maintenanceReason: null,
  isProvisioned: false,
  isProvisioningOverdue: false,
  operatorToken: null,
  metricsToken: null,
  secret: null,
  tls: null,
};

/** Another `dht server` has given the node of a new volume a different name. The ports are closed again. */
export class StalePlanError extends Error {
  override readonly name = 'StalePlanError';
}

/** The settings, with their credentials loaded, and what lasts as long as the process. */
interface ProcessContext {
  readonly settings: NodeSettings;
  readonly options: ServerOptions;
  readonly supervisor: SupervisorLink | null;
  readonly installation: Installation | null;
  readonly version: string;
  readonly clock: NodeClock;
  readonly random: NodeRandom;
  readonly log: Log;
  readonly meter: PromMeter;
  readonly connections: ConnectionLimits;
  readonly files: SettingFiles;
  readonly threads: ByteThreads;
  /** Outlasts the node, because the supervisor needs heartbeats during the shutdown too. */
  readonly processScope: TaskScope;
  /** Ends with the node. */
  readonly scope: TaskScope;
  readonly state: ServerState & { secret: ClusterSecret | null; tls: TlsIdentity | null };
}

/** A process whose ports are open. */
interface ServingContext extends ProcessContext {
  readonly audit: Audit | null;
  readonly services: GatewayServices;
  readonly servers: Servers;
  /** The ports that clients use, which may be the supervisor's. */
  readonly ports: Servers['ports'];
}

interface StopHandler {
  onSignal: (signal: string) => void;
  readonly remove: () => void;
}

export async function serve(
  parsedSettings: NodeSettings,
  log: Log,
  supervisor: SupervisorLink | null,
  options: ServerOptions = DEFAULT_SERVER_OPTIONS,
  announce = announceServer,
): Promise<void> {
  if (supervisor === null) await rejectUnmountedVolume(parsedSettings, options.volumes[0] ?? parsedSettings.dataDir);
  if (supervisor === null && options.command === 'server') await rejectDriveOfCluster(parsedSettings);
  const context = await openGateway(await loadContext(parsedSettings, { log, supervisor, options }));
  const { settings, state, servers, installation, scope } = context;
  if (supervisor === null) announce(options.command, settings, context.ports);
  const stopHandler = handleStopDuringStartup(context);
  const startupLock = await lockNewVolume(context).catch(async (error: unknown) => {
    stopHandler.remove();
    context.processScope.stop();
    await Promise.all([servers.gateway.close(0), servers.website?.close(0), servers.close()]);
    throw error;
  });

  await requireKeyAfterTokens(settings, log);
  await waitForClusterSecret(context);
  await checkNodePeers(settings, state.secret);
  if (supervisor === null) await checkSpaceToConvert(context);
  const bootstrapExpect = (await installation?.readBootstrapCount(settings.code)) ?? settings.bootstrapExpect;
  warnIfInsecure(settings, log, state.tls !== null);
  const network = createPeerNetwork(context);
  const { promise: whenRefused, resolve: refuse } = Promise.withResolvers<RefusalError>();
  const starting = startNode({ ...context, settings: { ...settings, bootstrapExpect } }, network, refuse);
  const node = await starting.finally(() => startupLock?.release());

  // A pod cannot start without its volume.
  if (installation === null)
    scope.run('mount-record', () => recordVolumeMount(settings.dataDir, node.view().nodeId, log));
  attachNode(context, node);
  const whenRestored = finishMaintenance(context, node, refuse);
  monitorStartup(context, node, refuse);
  if (installation !== null) monitorInstallation(installation, node, scope, log);
  provisionNode(context, node, { whenRestored, refuse, dropSecondSecret: () => network.dropSecondSecret() });
  const shutdown = handleStopGracefully(context, node, stopHandler);
  const refusal = await Promise.race([exitWhenStopped(context, node, shutdown), whenRefused]);
  if (refusal !== undefined) throw refusal;
}

async function loadContext(
  parsedSettings: NodeSettings,
  base: Pick<ProcessContext, 'log' | 'supervisor' | 'options'>,
): Promise<ProcessContext> {
  const { log, supervisor } = base;
  const version = readProgramVersion();
  const clock = supervisor?.resources.clock ?? new NodeClock();
  const processScope = new TaskScope(clock, log);
  supervisor?.resources.defer(() => processScope.stop());
  const scope = processScope.createChild();
  const random = new NodeRandom();
  const meter = new PromMeter(getBuildInfo(), supervisor?.process.readProcessMetrics);
  const stopSampling = registerLoopDelayMetrics(meter);
  supervisor?.resources.defer(stopSampling);
  const connections = getEffectiveConnectionLimits(parsedSettings, log);
  if (supervisor === null) warnIfMemoryIsShort(parsedSettings, log);
  const files = createSettingFiles(parsedSettings, clock);
  scope.run('permission-check', () => files.checkPermissions(log));
  const configured = await loadRootKey(parsedSettings, files);
  const installation = await loadInstallation(configured, { scope, random, log, meter });
  if (installation !== null) await waitForInstallationSecret(configured, installation, { clock, log });
  const settings = await loadInstallationRootKey(configured, installation, files, base.options);
  if (settings.certificates !== undefined) trustAuthorities(settings.certificates.authorities);
  const state = { ...INITIAL_STATE };
  const threads =
    base.supervisor?.process.threads ?? createByteThreads(settings, 1, () => countNodesOnHost(state.node));
  return {
    ...base,
    settings,
    installation,
    version,
    clock,
    random,
    meter,
    connections,
    files,
    processScope,
    scope,
    state,
    threads,
  };
}

/** Counts the members that share the node's cores, including the node itself. Before the start, any number may. */
function countNodesOnHost(node: DhtNode | null): number {
  if (node === null) return Infinity;
  const names = node.getMemberNames();
  return names?.all.filter((name) => isSameHost(name, names.self)).length ?? 1;
}

/** The ports open before the node starts, so that probes and clients learn what it is waiting for. */
async function openGateway(context: ProcessContext): Promise<ServingContext> {
  const { settings, supervisor, options, state, clock, random, log, meter, connections, scope, version, threads } =
    context;
  let secureServers: readonly (HttpServer | null)[] = [];
  state.tls = await watchGatewayTls(settings, context, (identity) => {
    state.tls = identity;
    for (const server of secureServers) server?.renewTls(identity);
  });
  await watchMetricsToken(settings, context, (token) => (state.metricsToken = token));
  const audit = openAudit(settings, clock, log, supervisor === null ? undefined : formatAddress(settings));
  const services = await loadServices(context, audit);
  const deps = { clock, random, log, meter, connections, scope, version, services, supervisor, options, threads };
  const servers = await openServers(settings, { ...deps, tls: state.tls, audit: audit?.log ?? null }, state);
  secureServers = [servers.gateway, servers.website, servers.console];
  return { ...context, audit, services, servers, ports: supervisor?.ports ?? servers.ports };
}

async function loadServices(context: ProcessContext, audit: Audit | null): Promise<GatewayServices> {
  const { settings, options, state, files, scope, clock, random, log, meter } = context;
  const services = createGatewayServices(settings, {
    audit: audit?.log ?? null,
    declaredTargets: await loadDeclaredTargets(settings, files),
    mayReuseRootKey: options.mayReuseRootKey,
    kmsKey: options.kmsKey,
    encryptsAll: options.encryptsAll,
    keyService: await loadKeyService(settings, { clock, log, files, scope }),
    checkCertificates: () => state.tls && findInvalidCertificate(state.tls, clock.wallNow()),
    s3Options: options,
    isConverting: options.conversionKey !== undefined,
    sealers: context.threads,
    node: () => state.node,
    isInMaintenance: () => state.maintenanceReason !== null,
    clusterSecret: () => state.secret,
    secretFile: createSecretFile(settings, options),
    settingsOnDrives: await readSettingsOnDrives(settings, options),
    scope,
    clock,
    random,
    log,
    meter,
  });
  configureOidc(options, services, log);
  await watchOidcProviders(settings, { scope, files, log }, services.federation.providers);
  return services;
}

/** Until the node has started there is nothing to drain. `handleStopGracefully` then replaces `onSignal`. */
function handleStopDuringStartup(context: ServingContext): StopHandler {
  const { installation, supervisor, processScope, state, servers, services, log } = context;
  const onSignal = (signal: string): void => {
    if (installation === null) return exit(context, EXIT.OK);
    void installation
      .waitIfSurplus(() => (state.node ?? state.blockedReason) === null)
      .then(() => installation.restoreSecrets())
      .then(() => (state.node === null ? exit(context, EXIT.OK) : handler.onSignal(signal)));
  };
  const onOwnSignal = (signal: string): void => {
    notifySystemd('STOPPING', log);
    handler.onSignal(signal);
  };
  // The kubelet repeats the signal when it or the container runtime restarts, which must not end a handoff.
  const remove = supervisor === null ? onStopSignal(onOwnSignal, installation !== null) : () => undefined;
  const handler: StopHandler = { onSignal, remove };
  supervisor?.attach({ scope: processScope, state, servers, services, stop: () => handler.onSignal('supervisor') });
  return handler;
}

async function waitForClusterSecret(context: ProcessContext): Promise<void> {
  const { settings, installation, options, state, files, clock, random, log } = context;
  const onBlocked = (reason: string | null): void => void (state.blockedReason = reason);
  state.waitReason = 'waiting for the cluster secret';
  state.secret = await loadClusterSecret(settings, { files, clock, random, log, onBlocked }, installation, options);
  state.waitReason = null;
  if (state.secret !== null) state.operatorToken = deriveAdminToken(state.secret);
}

function createPeerNetwork({
  settings,
  supervisor,
  state,
  clock,
  meter,
  connections,
  threads,
}: ProcessContext): NodeNetwork {
  // Behind port forwarding, a sibling's own port may be the advertised one of another host.
  const siblings = getAdvertisedAddress(settings).port === settings.port ? supervisor : null;
  const network = new NodeNetwork({
    secret: settings.insecureTransport ? null : state.secret,
    ownHost: getOwnHost(settings),
    socketDirectory: siblings?.socketDirectory,
    pipes: siblings?.process.pipes.connect(clock),
    openPort: supervisor?.openPeerPort,
    onLookup: countLookups(meter),
    handshakesMax: connections.handshakes,
    threads,
  });
  supervisor?.resources.defer(() => network.close());
  return network;
}

/** A supervised node may share its process with others. */
function exit({ supervisor }: ProcessContext, code: number): void {
  if (supervisor === null) exitProcess(code);
  else supervisor.exit(code);
}

/** Makes the started node available to the gateway. */
function attachNode(context: ServingContext, node: DhtNode): void {
  const { settings, supervisor, installation, state, services, servers, ports, scope, random, log, meter } = context;
  node.setPorts(ports);
  node.setFsckSource(() => services.fsckResults.getCached());
  node.setNoticeSource({
    get: () => ({
      open: services.authMode.isOpen,
      provisioning: !state.isProvisioned,
      declaring: services.declarations.isPending,
      stopping: state.drainReason !== null,
    }),
    refresh: () => services.declarations.checkForEdit(),
  });
  state.node = node;
  // A client's retries reuse its connection, which outlasts the pod's removal from the Service.
  const onCutOff = (isCutOff: boolean): void =>
    [servers.gateway, servers.website, servers.console].forEach((it) => it?.drain(isCutOff));
  if (supervisor === null)
    state.guard = startDisruptionGuard(settings, installation, { node, onCutOff, scope, random, log, meter });
}

function finishMaintenance(
  { settings, state, services, scope, random, log }: ServingContext,
  node: DhtNode,
  refuse: Provisioning['refuse'],
): Promise<void> {
  const onMaintenance = (reason: string | null): void => {
    state.maintenanceReason = reason;
    node.setMaintenanceReason(reason);
  };
  const checkAccess = async (): Promise<string | null> => {
    const reason = settings.rootAccessKey === null ? await checkBucketOwners(new Documents(node.objects)) : null;
    if (reason !== null) refuse(new RefusalError(reason));
    return reason;
  };
  return completeRestoreAndUpgrade(node, { onMaintenance, checkAccess, services, scope, random, log });
}

function provisionNode(
  { settings, ports, options, supervisor, installation, state, services, scope, log }: ServingContext,
  node: DhtNode,
  hooks: Pick<Provisioning, 'whenRestored' | 'dropSecondSecret' | 'refuse'>,
): void {
  const onProvisioned = (): void => {
    state.isProvisioned = true;
    supervisor?.reportProvisioned();
    if (supervisor !== null || state.drainReason !== null) return;
    logServerUrls(settings, options, ports, log);
    notifySystemd('READY', log);
  };
  const provisioning = { ...hooks, services, hasSecret: state.secret !== null, installation, onProvisioned, options };
  startBackgroundWork(settings, node, provisioning, { scope, log });
}

function handleStopGracefully(context: ServingContext, node: DhtNode, handler: StopHandler): GracefulShutdown {
  const { settings, installation, state, services, scope, log } = context;
  const { gateway, website } = context.servers;
  const onDrain = (): void => {
    state.drainReason = 'draining: the node received a stop signal';
    services.notifications.listeners.stop();
    services.tracer.stop();
  };
  const shutdown = new GracefulShutdown(settings, { scope, log, node, gateway, website, installation, onDrain });
  handler.onSignal = (signal) => {
    log.info('Node stopping', { signal });
    if (installation === null || state.guard === null) shutdown.begin();
    else state.guard.beginShutdown(shutdown);
  };
  return shutdown;
}

/** Returns null if the node's name is settled, because its own lock then suffices. @throws StalePlanError */
async function lockNewVolume({ settings, options, state, scope, log }: ProcessContext): Promise<StartupLock | null> {
  const { peerPort, conversionKey } = options;
  // A conversion has locked the whole data directory.
  if (peerPort !== 'unrecorded' || conversionKey !== undefined) return null;
  const { dataDir } = settings;
  const onWait = (): void => void (state.waitReason = LOCK_WAIT_REASON);
  const lock = new StartupLock({ scope, log, platform: DRIVE_PLATFORM, onWait });
  await lock.acquire([dataDir], true);
  const node = await findNode(createServerFiles(), dataDir);
  if (node === null) return lock;
  await lock.release();
  if (getNodeDirectory(dataDir, node) !== getNodeDirectory(dataDir, settings)) throw new StalePlanError();
  return null;
}

interface Provisioning {
  readonly services: GatewayServices;
  readonly hasSecret: boolean;
  readonly installation?: Installation | null;
  /** Resolves once any restore or migration is complete. Until then, the registers are off limits. */
  readonly whenRestored: Promise<void>;
  /** Stops accepting peer connections with the second cluster secret. */
  readonly dropSecondSecret: () => void;
  readonly onProvisioned?: () => void;
  readonly options?: ServerOptions;
  /** Ends the node. */
  readonly refuse: (error: RefusalError) => void;
}

/** Starts background work, and stores the root key and the configured buckets once the node is ready. */
export function startBackgroundWork(
  { buckets, declarationFile }: NodeSettings,
  node: DhtNode,
  {
    services,
    hasSecret,
    installation,
    whenRestored,
    dropSecondSecret,
    onProvisioned,
    refuse,
    options = DEFAULT_SERVER_OPTIONS,
  }: Provisioning,
  { scope, log }: { readonly scope: TaskScope; readonly log: Log },
): void {
  const { store, keyring, authRequirement } = services;
  // A full node must get through these steps, so each write either uses the reserved space or is optional.
  const provision = async (): Promise<void> => {
    if (options.checksKmsKey) await registerKmsKey(services, log);
    // This comes early, because a new root key must not revoke the one that the keyring is still wrapped with.
    await keyring.rewrap();
    if (keyring.isSecondSecretRevoked) {
      dropSecondSecret();
      log.error('Ignoring the second cluster secret, which has been revoked', { detail: 'remove its line' });
    } else if (services.wrappingKeys().length > 1) log.info('The keyring accepts both cluster secrets');
    // Without a cluster secret, any process could pose as a member, so the root key is not shared.
    await (hasSecret ? provisionKeys(services, !options.mayReuseRootKey, scope) : authRequirement.enable(null));
    const files = createPolledFiles(options.volumes, () => node.standby.isActive());
    const bucketDeps = { buckets: store.buckets, files, scope, log };
    const initial = [...(options.initialBuckets ?? []), ...buckets.map((name) => ({ name }))];
    await createInitialBuckets(bucketDeps, initial, options.conversionKey ? [] : options.volumes);
    store.keyNames.startMigration();
    if (declarationFile !== null)
      services.declarations.watch(declarationFile, createFileReader(scope.clock), installation?.declarationSource);
  };
  const provisionWhenReady = async (): Promise<void> => {
    for (; await waitUntilServing(node, services, scope); await scope.wait(RETRY_MS)) {
      try {
        await provision();
        node.setKeyringFailure(null);
        if (hasSecret) watchKeys(services, node, scope);
        watchKeyService(services, node, scope);
        return onProvisioned?.();
      } catch (error) {
        if (error instanceof RefusalError) return refuse(error);
        if (error instanceof DhtError && error.code === 'DHT_ERR_SECRET_NEEDED') node.setKeyringFailure(error.message);
        else log.warn('Cannot store the root key yet; retrying', { detail: String(error) });
      }
    }
  };
  watchAuthMode(services.authMode, node, { scope, log }, refuse);
  scope.run('auth-restore', () => authRequirement.restore());
  store.start(options.conversionKey === undefined);
  services.replication.start();
  void whenRestored.then(() => scope.run('provisioning', provisionWhenReady));
  node.setOutageSource(() => services.dependencies.listOutages());
  scope.run('dependency-monitor', async () => {
    if (await waitUntilReady(node, scope)) services.dependencies.start(scope, () => node.listMembers().length);
  });
  void node.whenTerminated.then(() => scope.stop());
}

/** Waits for the node to stop, closes the servers and exits. */
async function exitWhenStopped(context: ServingContext, node: DhtNode, shutdown: GracefulShutdown): Promise<void> {
  const { options, supervisor, processScope, servers, audit, log } = context;
  const termination = await node.whenTerminated;
  // Containers restart by themselves, so a removed pool would rejoin and hold data again when its hosts are stopped.
  if (termination.kind === 'left' && supervisor !== null && options.marksDecommissioned)
    await markDecommissioned(supervisor.settings.dataDir).catch((error: unknown) =>
      log.error('Cannot mark the drive as decommissioned; a restart would use it again', { detail: String(error) }),
    );
  supervisor?.reportTermination(termination);
  // Skip the graceful stop after a disk failure, because the disk may never respond.
  if (termination.kind !== 'failed') await shutdown.stop();
  await servers.close();
  await audit?.flush();
  processScope.stop();
  logExitReason(termination, log);
  const exitCode = termination.kind === 'stopped' || termination.kind === 'left' ? EXIT.OK : EXIT.ERROR;
  exit(context, exitCode);
}

function createNodeDeps(context: ServingContext, network: NodeNetwork, refuse: Provisioning['refuse']): NodeDeps {
  const { settings, options, supervisor, installation, services, clock, random, log, meter } = context;
  const disk =
    supervisor === null
      ? new SingleDriveDisk(getNodeDirectory(settings.dataDir, settings))
      : new DriveDisk(supervisor.resources.io, settings.dataDir, supervisor.directoryId);
  const error = checkBootstrapKey(settings, supervisor !== null) ?? checkInitialNodes(settings);
  const refusal = error && {
    onBootstrapAlone: () => refuse(error),
    authorizeBootstrap: (): Promise<BootstrapAuthorization> => {
      refuse(error);
      return Promise.resolve({ kind: 'denied', detail: error.message });
    },
  };
  return {
    clock,
    random,
    network,
    disk,
    log,
    meter,
    getActivity: () => ({
      requests: services.requestHistory.listSamples(),
      backlogs: services.store.jobs.listReplicationBacklogs(),
      webhookBacklogs: services.store.jobs.listWebhookBacklogs(),
    }),
    countStuckDeliveries: () => services.store.jobs.countStuckDeliveries(),
    readChanges: (feed: string, cursor: number) =>
      services.bucketTraffic.read(feed) ??
      services.tracer.feed.read(feed, cursor) ??
      services.store.changeFeed.read(feed, cursor),
    isDownloading: (name: string, uploadId: string) => services.store.uploadData.leases.isLeased(name, uploadId),
    quotas: services.store.quotas,
    invalidateCaches: services.store.documents.invalidateLocally,
    controlDrive: supervisor?.controlDrive,
    siblingDrives: supervisor?.siblingDrives,
    decoderWorkers: context.threads,
    listDriveFaults: () => supervisor?.faults ?? [],
    rules: ALL_RULES,
    authorizeBootstrap: installation === null ? null : (id: NodeId) => installation.claimBootstrap(id),
    authorizeJoin: createJoinCheck(options.parity, refuse),
    ...refusal,
  };
}

/** The store checks this too, but only after it has taken the lock, which creates and replaces files. */
function checkSpaceToConvert({ settings, state }: ProcessContext): Promise<void> {
  const onMeasure = (): void => void (state.waitReason = INDEX_BUILD_REASON);
  const directory = getNodeDirectory(settings.dataDir, settings);
  return DRIVE_PLATFORM.checkConversionSpace([[directory]], settings.diskReserve, onMeasure);
}

async function startNode(
  context: ServingContext,
  network: NodeNetwork,
  refuse: Provisioning['refuse'],
): Promise<DhtNode> {
  const { settings, options, supervisor, installation, state, connections } = context;
  const deps = createNodeDeps(context, network, refuse);
  const transport = settings.insecureTransport || state.secret === null ? 'plaintext' : 'tls-psk';
  const nodeOptions = {
    ...toNodeOptions(settings, options, getBindInterfaces(settings).listen, transport, connections.peers),
    deployment: {
      // The chart's pods are named, added and replaced in the same way under either command.
      command: installation === null ? options.command : 'node',
      isSupervised: supervisor !== null,
      manager: detectProcessManager(),
    },
    zone: await resolveZone(settings, installation),
    // The chart lists the same seeds at any scale, but the bootstrap count follows the StatefulSet.
    ...(installation !== null && {
      hasPlannedPeers: settings.bootstrapExpect > 1,
      listPlannedNodes: () => installation.listNodeNames(settings.port),
    }),
  };
  await rejectChangedHostName(deps.disk, nodeOptions, isLockedOnThisMachine);
  const onBlocked = (detail: string | null): void => void (state.blockedReason = detail);
  const onStartupWait = (detail: string | null): void => void (state.waitReason = detail);
  const open = (): Promise<DhtNode> => DhtNode.start(deps, nodeOptions, onBlocked, onStartupWait);
  const start = (): Promise<DhtNode> =>
    installation?.protectStartup(open, (node) => node.view().clusterId !== null) ?? open();
  if (options.peerPort === 'configured') return await withPortHint('--port', start());
  // The node records its port in the volume before it binds it.
  if (options.peerPort === 'unrecorded')
    await withPortHint('--port', checkPortIsFree(getBindInterfaces(settings).listen, settings.port));
  return await withPortAdvice('the volume keeps its first peer port, so stop the process that uses it', start());
}

/** Logs when the node becomes ready, warns about common reasons why it does not, and then checks the parity. */
function monitorStartup(context: ServingContext, node: DhtNode, refuse: Provisioning['refuse']): void {
  const { settings, options, state, services, ports, version, scope, log } = context;
  const { host, port, nodeId } = node.view();
  const gateway = state.tls === null ? 'http' : 'https';
  log.info('Node listening', { host, port, ...ports, gateway, nodeId, version });
  scope.run('readiness-log', async () => {
    if (!(await waitUntilServing(node, services, scope))) return;
    log.info('Ready', { reason: node.readiness().reason });
    await scope.wait(MAX_PROVISIONING_WAIT_MS);
    state.isProvisioningOverdue = true;
  });
  warnIfMembersMissing(node, { scope, log }, settings.dataDir);
  warnIfHostsUnresolved(settings, { scope, log, resolve: resolveHost });
  scope.run('parity-check', async () => {
    if (options.parity === null || !(await waitUntilReady(node, scope))) return;
    const error = checkParity(options.parity, getParity(node.ring()), log);
    if (error !== null) refuse(error);
  });
}

function warnIfInsecure(settings: NodeSettings, log: Log, hasTls: boolean): void {
  if (settings.insecureTransport)
    log.warn('Traffic between nodes is neither encrypted nor authenticated', { reason: '--insecure-transport' });
  if (!hasTls && !isLoopback(getBindInterfaces(settings).httpListen))
    log.warn('Gateway traffic is not encrypted', { reason: 'no TLS certificate is configured' });
}

/** Returns false if the scope stops first. */
function waitUntilReady(node: DhtNode, scope: TaskScope): Promise<boolean> {
  return scope.waitUntil(() => node.readiness().isOk, READY_POLL_MS);
}

/** Returns false if the scope stops first. */
function waitUntilServing(node: DhtNode, { authMode }: GatewayServices, scope: TaskScope): Promise<boolean> {
  return scope.waitUntil(() => node.readiness().isOk && !mayRefuseToStart(authMode, node), READY_POLL_MS);
}

function logExitReason(termination: NodeTermination, log: Log): void {
  switch (termination.kind) {
    case 'stopped':
      return log.info('Node stopped');
    case 'left':
      return log.info('Node left the cluster');
    case 'identity-lost':
      return log.error('Node identity lost; restart to rejoin as a new node', {
        detail: termination.detail,
        ...(termination.isRolledBack && { advice: ERRORS.DHT_ERR_ROLLED_BACK.remedy }),
      });
    case 'failed':
      return log.error('Node failed', { code: termination.code, detail: termination.detail });
    default:
      return assertNever(termination);
  }
}
