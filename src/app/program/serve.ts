/** Runs a node from startup to exit: loads credentials, opens the ports, starts the node and shuts it down. */
import { EXIT } from '../../cli/commands/exit-code.ts';
import type { NodeSettings } from '../config/settings-catalogue.ts';
import { interfaces, isLoopback } from '../config/parse-settings.ts';
import { assertNever } from '../../common/domain/assert.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { ALL_RULES } from '../../common/domain/rules.ts';
import type { Installation } from '../../platform/kubernetes/installation.ts';
import { PromMeter } from '../../platform/metrics/prom-meter.ts';
import { DhtNode } from '../../node/lifecycle/dht-node.ts';
import type { NodeEnd } from '../../node/lifecycle/node-options.ts';
import type { Log } from '../../common/ports/log.ts';
import { adminToken, type ClusterSecret } from '../../platform/runtime/cluster-secret.ts';
import type { ConnectionLimits } from '../../platform/runtime/connection-limits.ts';
import { endProcess } from '../../platform/runtime/end-process.ts';
import { LoopDelayMonitor } from '../../platform/runtime/loop-delay-monitor.ts';
import { countLookups, NameResolver } from '../../platform/runtime/name-resolver.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { NodeDisk } from '../../platform/runtime/node-disk.ts';
import { NodeNetwork } from '../../platform/runtime/node-network.ts';
import { NodeRandom } from '../../platform/runtime/node-random.ts';
import { onStopSignal } from '../../platform/runtime/process-signals.ts';
import { programBuild, programVersion } from '../../platform/runtime/program-version.ts';
import type { TlsIdentity } from '../../platform/runtime/tls-identity.ts';
import {
  type GatewayTokens,
  clusterSecret,
  gatewayTls,
  settingFiles,
  useTokensFile,
  useTokensOf,
  withRootKey,
} from './credentials.ts';
import { installationOf, keepToInstallation } from './installation.ts';
import { allowedConnections } from './limits.ts';
import { registerLoopDelayMetrics } from './loop-delay-metrics.ts';
import { warnWhenAlone } from './missing-members.ts';
import { nodeOptions } from './node-options.ts';
import { objectService, type StoredObjects } from './object-service.ts';
import { openAudit, type Audit } from './audit.ts';
import { isOpen, listening, openServers, type ServedState, type Servers } from './servers.ts';
import type { SettingFiles } from '../../platform/runtime/setting-files.ts';
import { makeFirstUsers, parseFirstUsers, type FirstUser } from './first-users.ts';
import { Stopping } from './stopping.ts';
import { warnOfUnknownNames } from './unknown-names.ts';

const READY_POLL_MS = 50;
/** Delay before retrying the creation of initial users and buckets. */
const RETRY_MS = 2_000;
/** Interval between checks of whether authentication has been enabled for the cluster. */
const AUTH_POLL_MS = 30_000;
/** Sampling interval for event loop delay, which the node uses to assess its own health. */
const HEALTH_SAMPLE_MS = 200;
const MAX_USERS_FILE_BYTES = 1024 * 1024;

const INITIAL_STATE = { node: null, waitsFor: null, heldUp: null, drains: null, operatorToken: null };

export async function serve(parsedSettings: NodeSettings, log: Log): Promise<void> {
  const version = programVersion();
  const clock = new NodeClock();
  const random = new NodeRandom();
  const meter = new PromMeter(programBuild());
  registerLoopDelayMetrics(meter);
  const connections = allowedConnections(parsedSettings, log);
  const files = settingFiles(parsedSettings, clock);
  void files.checkPermissions(log);
  const settings = await withRootKey(parsedSettings, files);
  const initialUsers = await loadUsersFile(settings, files);
  const tokens: GatewayTokens = { now: settings.gatewayTokensFile === null ? null : [] };
  const areTokensLoaded = await useTokensFile(settings, { clock, files, log }, tokens);
  let renewTls: (identity: TlsIdentity) => void = () => undefined;
  const tls = await gatewayTls(settings, { clock, files, log }, (identity) => {
    renewTls(identity);
  });
  const state: ServedState = { ...INITIAL_STATE, tokens };
  let secret: ClusterSecret | null = null;
  const audit = openAudit(settings, clock, log);
  const objects = objectService(settings, {
    audit: audit?.log ?? null,
    tokens: () => tokens.now ?? [],
    node: () => state.node,
    clusterSecret: () => secret,
    clock,
    random,
    log,
  });
  const servers = await openServers(
    settings,
    { clock, random, log, meter, connections, version, tls, objects, audit: audit?.log ?? null },
    state,
  );
  const { gateway, ports } = servers;
  renewTls = (identity) => {
    gateway.renewTls(identity);
    servers.console.renewTls(identity);
  };

  // Until the node has started there is nothing to drain, so exit immediately.
  let onSignal: (signal: string) => void = () => endProcess(EXIT.OK);
  onStopSignal((signal) => {
    onSignal(signal);
  });

  const installation = await installationOf(settings, { clock, random, log, meter });
  state.waitsFor = 'waiting for the cluster secret';
  secret = await clusterSecret(settings, { files, clock, random, log }, installation);
  if (!areTokensLoaded && installation !== null)
    await useTokensOf(installation, settings, { clock, files, log }, tokens);
  state.waitsFor = null;
  if (secret !== null) state.operatorToken = adminToken(secret);
  const bootstrapExpect = (await installation?.founderCount()) ?? settings.bootstrapExpect;
  warnIfInsecure(settings, log, { isOpen: isOpen(settings, tokens, objects.closedRing), hasTls: tls !== null });

  const node = await startNode(
    { ...settings, bootstrapExpect },
    { clock, random, log, meter, connections, installation, secret },
    (detail) => {
      state.heldUp = detail;
    },
  );
  node.setPorts(ports);
  state.node = node;
  const { host, port, nodeId } = node.view();
  log.info('Node listening', { host, port, ...ports, gateway: tls === null ? 'http' : 'https', nodeId, version });
  monitorStartup(settings, node, { clock, log });
  if (installation !== null) keepToInstallation(installation, node, clock, log);
  // Generate tokens even though they are unused, so that removing the other credentials later does not leave the
  // gateway unauthenticated.
  if (!settings.kubernetesTokens) void installation?.tokens(false);

  startBackgroundWork(
    settings,
    node,
    { objects, firstUsers: initialUsers, hasSecret: secret !== null },
    { clock, log },
  );
  const shutdown = new Stopping(settings, { clock, log, node, gateway, installation });
  onSignal = (signal) => {
    state.drains = 'draining: the node received a stop signal';
    shutdown.begin(signal);
  };
  await exitWhenStopped(node, { installation, stopping: shutdown, servers, audit, log });
}

async function loadUsersFile({ usersFile }: NodeSettings, files: SettingFiles): Promise<readonly FirstUser[]> {
  if (usersFile === null) return [];
  return parseFirstUsers((await files.read(usersFile, MAX_USERS_FILE_BYTES)).toString('utf8'));
}

/** Starts background work, and creates the configured users and buckets once the node is ready. */
function startBackgroundWork(
  { buckets, rootAccessKey, gatewayTokensFile, anonymous }: NodeSettings,
  node: DhtNode,
  {
    objects,
    firstUsers: initialUsers,
    hasSecret,
  }: { readonly objects: StoredObjects; readonly firstUsers: readonly FirstUser[]; readonly hasSecret: boolean },
  { clock, log }: { readonly clock: NodeClock; readonly log: Log },
): void {
  const { store, vault, identities, closedRing } = objects;
  const provision = async (): Promise<void> => {
    await vault.prepare();
    if (rootAccessKey !== null)
      await closedRing.close(rootAccessKey, async (previousId) => {
        // Other nodes need the cluster secret to decrypt the shared root key.
        if (hasSecret) await identities.shareRootKey(previousId);
      });
    await makeFirstUsers(identities, initialUsers);
    for (const name of buckets)
      if ((await store.buckets.find(name)) === null) await store.buckets.create(name, { owner: 'root' }, true);
  };
  const provisionWhenReady = (): void => {
    if (!node.readiness().isOk) return void clock.after(READY_POLL_MS, provisionWhenReady);
    provision().catch((error: unknown) => {
      log.warn('Cannot create initial users and buckets yet; retrying', { detail: String(error) });
      clock.after(RETRY_MS, provisionWhenReady);
    });
  };
  // Another node may enable authentication later by starting with a root key.
  const pollAuthMode = (): void => {
    clock.after(AUTH_POLL_MS, () => {
      closedRing
        .look()
        .catch(() => undefined)
        .finally(pollAuthMode);
    });
  };
  if (rootAccessKey === null && gatewayTokensFile === null && !anonymous) pollAuthMode();
  store.start();
  void node.ended.then(() => store.stop());
  provisionWhenReady();
}

interface ExitDeps {
  readonly installation: Installation | null;
  readonly stopping: Stopping;
  readonly servers: Servers;
  readonly audit: Audit | null;
  readonly log: Log;
}

/** Waits for the node to stop, closes the servers and exits the process. */
async function exitWhenStopped(
  node: DhtNode,
  { installation, stopping: shutdown, servers, audit, log }: ExitDeps,
): Promise<void> {
  const end = await node.ended;
  installation?.stop();
  // Skip the graceful stop after a disk failure, because the disk may never respond.
  if (end.kind !== 'failed') await shutdown.stop();
  await servers.close();
  await audit?.flush();
  logExitReason(end, log);
  endProcess(end.kind === 'stopped' || end.kind === 'left' ? EXIT.OK : EXIT.ERROR);
}

interface StartDeps {
  readonly clock: NodeClock;
  readonly random: NodeRandom;
  readonly log: Log;
  readonly meter: PromMeter;
  readonly connections: ConnectionLimits;
  readonly installation: Installation | null;
  readonly secret: ClusterSecret | null;
}

function startNode(
  settings: NodeSettings,
  { clock, random, log, meter, connections, installation, secret }: StartDeps,
  onStartupBlocked: (detail: string | null) => void,
): Promise<DhtNode> {
  const transportSecret = settings.insecureTransport ? null : secret;
  const loopDelay = new LoopDelayMonitor(HEALTH_SAMPLE_MS);
  const { handshakes: handshakesMax, peers: acceptedConnectionsMax } = connections;
  const deps = {
    clock,
    random,
    network: new NodeNetwork({ secret: transportSecret, onLookup: countLookups(meter), handshakesMax }),
    disk: new NodeDisk(),
    log,
    meter,
    loopDelayMs: () => loopDelay.take().p99Ms,
    rules: ALL_RULES,
    mayFound: installation === null ? null : (id: NodeId) => installation.mayFound(id),
  };
  const transport = transportSecret === null ? 'plaintext' : 'tls-psk';
  const options = nodeOptions(settings, interfaces(settings).listen, transport, acceptedConnectionsMax);
  return listening('--port', DhtNode.start(deps, options, onStartupBlocked));
}

/** Logs when the node becomes ready, and warns about common reasons why it does not. */
function monitorStartup(
  settings: NodeSettings,
  node: DhtNode,
  { clock, log }: { readonly clock: NodeClock; readonly log: Log },
): void {
  logWhenReady(node, clock, log);
  warnWhenAlone(node, { clock, log }, settings.dataDir);
  warnOfUnknownNames(settings, { clock, log, resolve: (host) => new NameResolver().resolve(host) });
}

function warnIfInsecure(
  settings: NodeSettings,
  log: Log,
  { isOpen, hasTls }: { readonly isOpen: boolean; readonly hasTls: boolean },
): void {
  if (settings.insecureTransport)
    log.warn('Traffic between nodes is neither encrypted nor authenticated', { reason: '--insecure-transport' });
  if (isLoopback(interfaces(settings).httpListen)) return;
  if (isOpen) log.warn('Gateway allows anonymous reads and writes', { reason: 'authentication is disabled' });
  else if (!hasTls) log.warn('Gateway tokens are sent unencrypted', { reason: '--tls-cert-file is not set' });
}

function logWhenReady(node: DhtNode, clock: NodeClock, log: Log): void {
  const { isOk, reason } = node.readiness();
  if (isOk) log.info('Ready', { reason });
  else clock.after(READY_POLL_MS, () => logWhenReady(node, clock, log));
}

function logExitReason(end: NodeEnd, log: Log): void {
  switch (end.kind) {
    case 'stopped':
      return log.info('Node stopped');
    case 'left':
      return log.info('Node left the cluster');
    case 'identity-lost':
      return log.error('Node identity lost; restart to rejoin as a new node', {
        detail: end.detail,
      });
    case 'failed':
      return log.error('Node failed', { code: end.code, detail: end.detail });
    default:
      return assertNever(end);
  }
}
