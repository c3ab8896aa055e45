/** Derives from the settings which clients a node accepts, and stops a node that could never accept any. */
import { skipWhileQuiet } from '../../common/pacing/quiet-poll.ts';
import { isLoopback } from '../../common/domain/cluster/node-address.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import type { AuthMode, NodeAccess } from '../../iam/identity/auth-mode.ts';
import type { DhtNode } from '../../node/lifecycle/dht-node.ts';
import { getBindInterfaces } from '../../config/parse-settings.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { RefusalError } from '../../host/refusal.ts';
import { getNodeDirectory } from '../../node/lifecycle/node-storage.ts';
import { NodeDisk } from '../../platform/runtime/disk/node-disk.ts';
import { checkGatewayTokens } from '../../upgrade/tokens/token-check.ts';

/** For a node that has no peers yet, until its first read. Its reads are local. */
const FAST_POLL_MS = 100;
/** A single node makes every change itself. It polls at once when it joins another cluster. */
const SINGLE_NODE_POLL_MS = 20_000;
/** Interval between checks of whether the cluster has its first key, or this node's root key has been revoked. */
const POLL_MS = 2_000;
/** A node without a root key only saves the revocations, in case it is restarted with one. */
const IDLE_POLL_MS = 30_000;
/** In a new cluster, another member may be about to store its root key, so the warning waits for this many polls. */
const MISSING_KEY_POLLS = 3;

const MISSING_KEY_ADVICE =
  'Set a root key with DHT_ROOT_ACCESS_KEY and DHT_ROOT_SECRET_KEY (generate the secret with: openssl rand -hex 32) ' +
  'or with --root-key-file. To let everyone who can reach this node read and write all objects, pass --anonymous';

export function getNodeAccess(settings: NodeSettings): NodeAccess {
  if (settings.rootAccessKey !== null) return 'root-key';
  if (!settings.anonymous) return 'cluster-keys';
  if (!settings.untilFirstKey) return 'anonymous';
  return isExposed(settings) ? 'cluster-keys' : 'until-first-key';
}

/** The console and the website port share the gateway's interface. */
function isExposed(settings: NodeSettings): boolean {
  const { httpListen, adminListen } = getBindInterfaces(settings);
  return !isLoopback(httpListen) || !isLoopback(adminListen);
}

/**
 * Returns the error to exit with if the node is about to bootstrap a cluster. On loopback, a node without a key may
 * bootstrap together with others, because one of them may have the key.
 *
 * @param isDrive - Whether the node runs under a supervisor, whose other nodes have the same settings.
 */
export function checkBootstrapKey(settings: NodeSettings, isDrive: boolean): RefusalError | null {
  const isSoleHost = isDrive || Math.min(settings.join.length, settings.bootstrapExpect) <= 1;
  return getNodeAccess(settings) === 'cluster-keys' && (isSoleHost || isExposed(settings))
    ? new RefusalError(`refusing to bootstrap a cluster without a root key. ${MISSING_KEY_ADVICE}`)
    : null;
}

/**
 * Call before a cluster secret is generated. A refused start must not leave one on the drive, where it would disable
 * encryption in a cluster that is then created with another secret.
 *
 * @throws RefusalError
 */
export function requireBootstrapKey(settings: NodeSettings): void {
  const refusal = checkBootstrapKey(settings, true);
  if (refusal !== null) throw refusal;
}

/** @throws RefusalError if the cluster had gateway tokens, and the node has no usable root key. */
export async function requireKeyAfterTokens(settings: NodeSettings, log: Log): Promise<void> {
  const { rootAccessKey: id, rootSecretKey: secret, kubernetesSecretDir } = settings;
  const refusal = await checkGatewayTokens(new NodeDisk(), log, {
    directory: getNodeDirectory(settings.dataDir, settings),
    secretDirectory: kubernetesSecretDir,
    rootKey: id === null || secret === null ? null : { id, secret },
  });
  if (refusal !== null) throw new RefusalError(refusal);
}

/** Whether the node has yet to find out if it must refuse to start. It must not report that it is ready meanwhile. */
export function mayRefuseToStart(authMode: AuthMode, node: DhtNode): boolean {
  return authMode.access === 'cluster-keys' && authMode.needsRead && isAlone(node);
}

/** The drives of one host have the same settings, so they cannot learn a key from each other. */
function isAlone(node: DhtNode): boolean {
  return node.isSingleNode || node.getMemberNames()?.isOneHost === true;
}

/**
 * Polls the cluster's record, which has the revocations.
 *
 * @param onRefusal - Called if the node has no key, and no other member from which it could learn one.
 */
export function watchAuthMode(
  authMode: AuthMode,
  node: DhtNode,
  { scope, log }: { readonly scope: TaskScope; readonly log: Log },
  onRefusal: (error: RefusalError) => void,
): void {
  const reportMissingKey = (polls: number): void => {
    if (polls === 1 && isAlone(node))
      onRefusal(new RefusalError(`refusing to start without a root key. ${MISSING_KEY_ADVICE}`));
    if (polls === MISSING_KEY_POLLS)
      log.warn('No client can sign in until the cluster has a key', { advice: MISSING_KEY_ADVICE });
  };
  // A request rereads an outdated record itself.
  const isQuietSince: DhtNode['isQuietSince'] = (at) => !authMode.needsRead && node.isQuietSince(at);
  const refresh = skipWhileQuiet(scope.clock, isQuietSince, () => authMode.refresh());
  let wasOpen = false;
  const warnIfOpened = (): void => {
    if (authMode.isOpen && !wasOpen) log.warn('Gateway allows anonymous reads and writes', { reason: '--anonymous' });
    wasOpen = authMode.isOpen;
  };
  warnIfOpened();
  let keylessPolls = 0;
  const poll = async (): Promise<number> => {
    await refresh().catch(() => undefined);
    warnIfOpened();
    if (authMode.needsRead) return node.clusterId === null || isAlone(node) ? FAST_POLL_MS : POLL_MS;
    const { access, isClusterKeyless } = authMode;
    if (access === 'until-first-key' && keylessPolls > 0 && !isClusterKeyless)
      log.warn('Authentication is now required, because the cluster has a root key or an access key');
    keylessPolls = isClusterKeyless ? keylessPolls + 1 : 0;
    if (access === 'cluster-keys') reportMissingKey(keylessPolls);
    if (!node.isSingleNode) return access === 'root-key' || isClusterKeyless ? POLL_MS : IDLE_POLL_MS;
    await waitForEvent(node, scope, SINGLE_NODE_POLL_MS);
    return 0;
  };
  scope.every(POLL_MS, 'auth-refresh', poll, { startsNow: true });
}

/** Resolves at the node's next event, such as a join, or after the timeout. */
export async function waitForEvent(node: DhtNode, scope: TaskScope, timeoutMs: number): Promise<void> {
  const { promise: whenChanged, resolve } = Promise.withResolvers<unknown>();
  const unsubscribe = node.events.subscribe(resolve);
  await scope.withTimeout(whenChanged, timeoutMs);
  unsubscribe();
}
