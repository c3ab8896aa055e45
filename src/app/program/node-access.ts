/** Derives from the settings who can reach a node, and keeps a reachable node from running without authentication. */
import { skipWhileQuiet } from '../../common/pacing/quiet-poll.ts';
import { isLoopback } from '../../common/domain/cluster/node-address.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import { needsClusterKey, type AuthModeTracker, type NodeAccess } from '../../iam/identity/auth-mode.ts';
import type { DhtNode } from '../../node/lifecycle/dht-node.ts';
import { getBindInterfaces } from '../../config/parse-settings.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { RefusalError } from '../../host/refusal.ts';

/** For a node that has no peers yet, until it knows the mode. Its reads are local. */
const FAST_POLL_MS = 100;
/** A single node makes every change itself. It polls at once when another node joins, to store the mode. */
const SINGLE_NODE_POLL_MS = 20_000;
/** Interval between checks of whether authentication has been enabled, or this node's root key has been revoked. */
const POLL_MS = 2_000;
/** A node without a root key only saves the revocations, in case it is restarted with one. */
const IDLE_POLL_MS = 30_000;

/** @param consoleListen - The console's interface, if it differs from the gateway's. */
export function getNodeAccess(settings: NodeSettings, consoleListen: string | null = null): NodeAccess {
  const { httpListen, adminListen } = getBindInterfaces(settings);
  return {
    hasRootKey: settings.rootAccessKey !== null,
    isAnonymous: settings.anonymous,
    isExposed: ![httpListen, adminListen, consoleListen ?? httpListen].every(isLoopback),
  };
}

export class MissingRootKeyError extends RefusalError {
  /** @param situation - What the node was about to do, such as "bootstrap a cluster". */
  constructor(situation: string) {
    super(
      `refusing to ${situation} without authentication on a non-loopback address. Set a root key with ` +
        'DHT_ROOT_ACCESS_KEY and DHT_ROOT_SECRET_KEY (generate the secret with: openssl rand -hex 32) or with ' +
        '--root-key-file. To let everyone who can reach this node read and write all objects, pass --anonymous',
    );
  }
}

/** Keeps the mode of a started node up to date, and calls `onRefusal` if the node must not serve its cluster. */
export function watchAuthMode(
  authMode: AuthModeTracker,
  node: DhtNode,
  { scope, log }: { readonly scope: TaskScope; readonly log: Log },
  onRefusal: (error: MissingRootKeyError) => void,
): void {
  const { access } = authMode;
  // A fast join may already have set the cluster ID.
  if (!access.hasRootKey && (node.clusterId === null || node.view().incarnation === 1))
    scope.run('auth-mark', () => authMode.markNewNode());
  const getInterval = (): number => {
    if (access.hasRootKey) return POLL_MS;
    if (authMode.clusterMode === 'required') return IDLE_POLL_MS;
    return node.clusterId === null || node.isSingleNode ? FAST_POLL_MS : POLL_MS;
  };
  // A request rereads an outdated record itself.
  const refresh = skipWhileQuiet(scope.clock, node.isQuietSince, () => authMode.refresh());
  let wasOpen = false;
  const poll = async (): Promise<number> => {
    if (node.clusterId !== null) await refresh().catch(() => undefined);
    if (authMode.clusterMode === 'open' && needsClusterKey(access))
      onRefusal(new MissingRootKeyError('serve an open cluster'));
    if (wasOpen && authMode.mode === 'required')
      log.warn('Authentication is now required, because the cluster has a root key or an access key');
    wasOpen = authMode.mode === 'open';
    if (!node.isSingleNode || authMode.clusterMode === 'unknown') return getInterval();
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
