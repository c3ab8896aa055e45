/** One node from its first moment to its last: credentials, ports, secret, the node itself, and its end. */
import { EXIT } from '../../cli/commands/exit-code.ts';
import type { NodeSettings } from '../config/node-settings.ts';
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

/** Milliseconds between two looks at whether the node is ready, until it is. */
const READY_POLL_MS = 50;
/** Milliseconds until the buckets of the settings are tried again. */
const RETRY_MS = 2_000;
/** Milliseconds between two looks at whether the ring has a root key. */
const LOOK_MS = 30_000;
/** Milliseconds between two samples of the event loop's delay, by which the node judges its own health. */
const HEALTH_SAMPLE_MS = 200;
const USERS_FILE_BYTES_MAX = 1024 * 1024;

const NOT_SERVED = { node: null, waitsFor: null, heldUp: null, drains: null, operatorToken: null };

export async function serve(given: NodeSettings, log: Log): Promise<void> {
  const version = programVersion();
  const clock = new NodeClock();
  const random = new NodeRandom();
  const meter = new PromMeter(programBuild());
  registerLoopDelayMetrics(meter);
  const connections = allowedConnections(given, log);
  const files = settingFiles(given, clock);
  void files.checkPermissions(log);
  const settings = await withRootKey(given, files);
  const firstUsers = await usersOfFile(settings, files);
  const tokens: GatewayTokens = { now: settings.gatewayTokensFile === null ? null : [] };
  const areTokensThere = await useTokensFile(settings, { clock, files, log }, tokens);
  let renewTls: (identity: TlsIdentity) => void = () => undefined;
  const tls = await gatewayTls(settings, { clock, files, log }, (identity) => {
    renewTls(identity);
  });
  const state: ServedState = { ...NOT_SERVED, tokens };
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

  // A process that only waits may end at any time.
  let onSignal: (signal: string) => void = () => endProcess(EXIT.OK);
  onStopSignal((signal) => {
    onSignal(signal);
  });

  const installation = await installationOf(settings, { clock, random, log, meter });
  state.waitsFor = 'waits for the secret of the installation';
  secret = await clusterSecret(settings, { files, clock, random, log }, installation);
  if (!areTokensThere && installation !== null)
    await useTokensOf(installation, settings, { clock, files, log }, tokens);
  state.waitsFor = null;
  if (secret !== null) state.operatorToken = adminToken(secret);
  const bootstrapExpect = (await installation?.founderCount()) ?? settings.bootstrapExpect;
  warnWhenOpen(settings, log, { isOpen: isOpen(settings, tokens, objects.closedRing), hasTls: tls !== null });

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
  log.info('The node listens', { host, port, ...ports, gateway: tls === null ? 'http' : 'https', nodeId, version });
  watchStart(settings, node, { clock, log });
  if (installation !== null) keepToInstallation(installation, node, clock, log);
  // Not in use, but there: when the setting that takes their place goes, the gateway isn't open.
  if (!settings.kubernetesTokens) void installation?.tokens(false);

  beginService(settings, node, { objects, firstUsers, hasSecret: secret !== null }, { clock, log });
  const stopping = new Stopping(settings, { clock, log, node, gateway, installation });
  onSignal = (signal) => {
    state.drains = 'draining: the node was told to stop';
    stopping.begin(signal);
  };
  await untilEnded(node, { installation, stopping, servers, audit, log });
}

async function usersOfFile({ usersFile }: NodeSettings, files: SettingFiles): Promise<readonly FirstUser[]> {
  if (usersFile === null) return [];
  return parseFirstUsers((await files.read(usersFile, USERS_FILE_BYTES_MAX)).toString('utf8'));
}

/**
 * What goes on in the background once the ring can be read, beginning with the users and buckets that the settings
 * name.
 */
function beginService(
  { buckets, rootAccessKey, gatewayTokensFile, anonymous }: NodeSettings,
  node: DhtNode,
  {
    objects,
    firstUsers,
    hasSecret,
  }: { readonly objects: StoredObjects; readonly firstUsers: readonly FirstUser[]; readonly hasSecret: boolean },
  { clock, log }: { readonly clock: NodeClock; readonly log: Log },
): void {
  const { store, vault, identities, closedRing } = objects;
  const begin = async (): Promise<void> => {
    await vault.prepare();
    if (rootAccessKey !== null)
      await closedRing.close(rootAccessKey, async (earlierId) => {
        // Without a cluster secret other nodes couldn't open it.
        if (hasSecret) await identities.shareRootKey(earlierId);
      });
    await makeFirstUsers(identities, firstUsers);
    for (const name of buckets)
      if ((await store.buckets.find(name)) === null) await store.buckets.create(name, { owner: 'root' }, true);
  };
  const whenReady = (): void => {
    if (!node.readiness().isOk) return void clock.after(READY_POLL_MS, whenReady);
    begin().catch((error: unknown) => {
      log.warn('The ring can not be asked for users and buckets yet; the node tries again', { detail: String(error) });
      clock.after(RETRY_MS, whenReady);
    });
  };
  // Somebody may give the ring a root key later.
  const look = (): void => {
    clock.after(LOOK_MS, () => {
      closedRing
        .look()
        .catch(() => undefined)
        .finally(look);
    });
  };
  if (rootAccessKey === null && gatewayTokensFile === null && !anonymous) look();
  store.start();
  void node.ended.then(() => store.stop());
  whenReady();
}

interface EndDeps {
  readonly installation: Installation | null;
  readonly stopping: Stopping;
  readonly servers: Servers;
  readonly audit: Audit | null;
  readonly log: Log;
}

/** Ends the process when the node is no more. */
async function untilEnded(node: DhtNode, { installation, stopping, servers, audit, log }: EndDeps): Promise<void> {
  const end = await node.ended;
  installation?.stop();
  // A disk that failed may never answer again; nothing of it is waited for.
  if (end.kind !== 'failed') await stopping.stop();
  await servers.close();
  await audit?.flush();
  logEnd(end, log);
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
  onHeldUp: (detail: string | null) => void,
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
  return listening('--port', DhtNode.start(deps, options, onHeldUp));
}

/** Says when the node is ready, and what may keep it from being. */
function watchStart(
  settings: NodeSettings,
  node: DhtNode,
  { clock, log }: { readonly clock: NodeClock; readonly log: Log },
): void {
  logWhenReady(node, clock, log);
  warnWhenAlone(node, { clock, log }, settings.dataDir);
  warnOfUnknownNames(settings, { clock, log, resolve: (host) => new NameResolver().resolve(host) });
}

function warnWhenOpen(
  settings: NodeSettings,
  log: Log,
  { isOpen, hasTls }: { readonly isOpen: boolean; readonly hasTls: boolean },
): void {
  if (settings.insecureTransport)
    log.warn('Traffic between nodes is neither encrypted nor authenticated', { reason: '--insecure-transport' });
  if (isLoopback(interfaces(settings).httpListen)) return;
  if (isOpen) log.warn('Whoever reaches the gateway may read and write', { reason: 'it needs no key' });
  else if (!hasTls) log.warn('Gateway tokens travel unencrypted', { reason: 'no --tls-cert-file' });
}

function logWhenReady(node: DhtNode, clock: NodeClock, log: Log): void {
  const { isOk, reason } = node.readiness();
  if (isOk) log.info('Ready', { reason });
  else clock.after(READY_POLL_MS, () => logWhenReady(node, clock, log));
}

function logEnd(end: NodeEnd, log: Log): void {
  switch (end.kind) {
    case 'stopped':
      return log.info('The node has stopped');
    case 'left':
      return log.info('The node has left the ring');
    case 'identity-lost':
      return log.error('The node can no longer be who it was; started again, it joins as a new node', {
        detail: end.detail,
      });
    case 'failed':
      return log.error('The node failed', { code: end.code, detail: end.detail });
    default:
      return assertNever(end);
  }
}
