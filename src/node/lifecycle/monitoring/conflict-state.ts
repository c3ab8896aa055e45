/** What cluster-conflicts.ts remembers across restarts, in the state file `cluster-conflicts`. */
import * as z from 'zod';
import type { Layout } from '../../../common/domain/cluster/layout.ts';

/** Each costs a dial per poll. */
const MAX_REMOVED_ADDRESSES = 32;
/** Long enough to repair a machine. */
const REMOVED_ADDRESS_TTL_MS = 30 * 24 * 3_600_000;

/** A member of another cluster has expected one of its own at this node's address. */
const claimSchema = z.object({
  clusterId: z.string(),
  /** The address of that member. */
  peer: z.string(),
  /** False only in a stored claim whose sender forgets the address of a removed member. */
  pollsRemovedMembers: z.boolean(),
});
export type Claim = z.infer<typeof claimSchema>;

const stateSchema = z.object({
  /** This node's address. The state is void at any other, because the node has then moved or is a copy. */
  advertise: z.string(),
  /** Set if this node's cluster was bootstrapped on this machine alone. `atMs` is wall-clock time. */
  bootstrap: z.object({ clusterId: z.string(), memberCount: z.number(), atMs: z.number() }).nullable(),
  /** The claim because of which this node rejects writes. */
  fence: claimSchema.nullable(),
  /** The members that were removed while they were down, oldest first. */
  removed: z.array(z.object({ address: z.string(), atMs: z.number() })),
});
export type ConflictState = z.infer<typeof stateSchema>;

/** Returns null if the text is invalid. */
export function parseConflictState(text: string): ConflictState | null {
  try {
    return stateSchema.parse(JSON.parse(text));
  } catch {
    return null;
  }
}

/** Returns null unless the layout has one member, or the drives of one machine. */
export function describeBootstrap({ clusterId, members }: Layout, atMs: number): ConflictState['bootstrap'] {
  const isOneMachine = new Set(members.map(({ machine, nodeId }) => machine || nodeId)).size === 1;
  return isOneMachine ? { clusterId, memberCount: members.length, atMs } : null;
}

/** Adds the members that `layout` removes while they are down, and drops the addresses that are in use or expired. */
export function updateRemoved(
  removed: ConflictState['removed'],
  { members }: Layout,
  nowMs: number,
): ConflictState['removed'] {
  const added = members
    .filter(({ state, advertise }) => state === 'lost' && !removed.some(({ address }) => address === advertise))
    .map(({ advertise }) => ({ address: advertise, atMs: nowMs }));
  const inUse = new Set(members.filter(({ state }) => state !== 'lost').map(({ advertise }) => advertise));
  return [...removed, ...added]
    .filter(({ address, atMs }) => address !== '' && !inUse.has(address) && nowMs - atMs < REMOVED_ADDRESS_TTL_MS)
    .slice(-MAX_REMOVED_ADDRESSES);
}
