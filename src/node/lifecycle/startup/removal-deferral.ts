/**
 * Keeps a node from being removed automatically while it builds its index, which can take longer than `--out-after`.
 *
 * Peers count a member's downtime per incarnation. The node therefore gossips that it is down at the next incarnation
 * of its previous boot, which restarts the count. It does not claim to be `restarting`, because such a member counts as
 * live. It connects anonymously, so that peers learn nothing about its epoch or its log (R16).
 *
 * Source: protocol#liveness.
 */
import { getIncarnationBootCount } from '../../../cluster/liveness/incarnation.ts';
import type { TaskScope } from '../../../common/pacing/task-scope.ts';
import { getReply, type PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { GossipEntry, NodeRef } from '../../../rpc/protocol/message.ts';
import { readIdentity } from '../../../storage/directory/identity-file.ts';
import type { NodeDeps, NodeOptions } from '../node-options.ts';
import { createAnonymousCaller } from '../node-peers.ts';

export interface BuildingNode {
  readonly name: string;
  readonly directory: string;
  /** A node whose disk hangs should be removed. */
  readonly isStalled: () => boolean;
}

const MAX_INTERVAL_MS = 60_000;
const DEFERRALS_PER_TIMEOUT = 10;
const NEUTRAL_HEALTH = { localHealthScore: 0, slowdown: 0, diskUsed: 0, space: 'ample', isDiskSlow: false } as const;

/** Defers the removal periodically, until the scope stops. */
export function deferRemoval(scope: TaskScope, deps: NodeDeps, options: NodeOptions, node: BuildingNode): void {
  const { name } = node;
  const advertise = options.advertise ?? name;
  // The peers' setting is unknown, but usually equals this node's.
  const intervalMs = Math.min(MAX_INTERVAL_MS, (options.outAfterMs ?? Infinity) / DEFERRALS_PER_TIMEOUT);
  scope.every(intervalMs, 'removal deferral', async () => {
    const outcome = node.isStalled() ? null : await readIdentity(deps.disk, node.directory);
    if (outcome?.kind !== 'identity') return;
    const { nodeId, bootCount, members = [] } = outcome.identity;
    // A moved directory may be a copy, and a higher incarnation would cost the original its identity.
    if (!members.includes(advertise)) return;
    const caller = createAnonymousCaller(deps, options);
    const request = {
      caller,
      self: { nodeId, name, advertise },
      timeoutMs: options.tuning.membership.requestTimeoutMs,
    };
    for (const address of members.filter((member) => member !== advertise)) {
      const entry = scope.isStopped ? null : await exchangeGossip(request, address, []);
      if (entry?.state !== 'down' || entry.advertise !== advertise) continue;
      const next = { ...entry, incarnation: entry.incarnation + 1, downForMs: 0 };
      // The next boot must supersede it.
      if (getIncarnationBootCount(next.incarnation) > bootCount) break;
      if ((await exchangeGossip(request, address, [next])) !== null) break;
    }
    await caller.stop();
  });
}

/** Returns the peer's entry for this node, or null if it has none, considers the node alive, or does not reply. */
async function exchangeGossip(
  { caller, self, timeoutMs }: { readonly caller: PeerCaller; readonly self: NodeRef; readonly timeoutMs: number },
  advertise: string,
  gossip: readonly GossipEntry[],
): Promise<GossipEntry | null> {
  const bootPosition = { bootCount: 0, position: 0 };
  const ping = { kind: 'ping', from: self, bootPosition, health: NEUTRAL_HEALTH, gossip } as const;
  const reply = getReply(await caller.call<'ping'>({ nodeId: null, advertise }, ping, timeoutMs), 'ping-reply');
  return reply?.gossip.find(({ nodeId }) => nodeId === self.nodeId) ?? null;
}
