/** Shared setup for the repair tests, which call the sync sources of other nodes directly. */
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { SyncSource } from '../../../../src/kv/repair/sync-source.ts';
import type { PeerCaller } from '../../../../src/rpc/peer/peer-caller.ts';
import { createSingleRangeLayout, ReplicaCluster, type ReplicaNode } from '../../../support/replica-cluster.ts';

const UNTHROTTLED = { rules: ALL_RULES, throttle: () => Promise.resolve() };

export function createSyncSource({ store, views }: ReplicaNode, pageEntriesMax: number): SyncSource {
  return new SyncSource({ ...UNTHROTTLED, store, views, onSent: () => undefined }, { pageEntriesMax });
}

/** Returns the dependencies that every kind of repair on this node needs. `call` stubs the peer RPC. */
export function buildSyncDeps({ store, views, lostBodies, lostItems }: ReplicaNode, call: unknown) {
  const caller = { call: call as PeerCaller['call'] };
  return {
    ...UNTHROTTLED,
    caller,
    store,
    views,
    lostBodies,
    lostItems,
    onBytes: () => undefined,
    onRecordsStreamed: () => undefined,
  };
}

/** Creates four nodes in a rebalance in which the fourth node replaces the second. */
export function createRebalancingRing(): ReplicaCluster {
  return new ReplicaCluster(4, (ids) => createSingleRangeLayout(2, ids, ids.slice(0, 3), ids.toSpliced(1, 1)));
}

/** Advances the fake clock. */
export function sleep({ clock }: ReplicaCluster, ms: number): Promise<void> {
  return clock.runUntilSettled(new Promise<void>((resolve) => clock.after(ms, resolve)));
}
