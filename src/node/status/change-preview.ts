/**
 * What adding or removing a node would do, before anything happens: what moves where, for about how long, and what one
 * more failure would do meanwhile; or why it is refused. The moves are those of the very function by which the ring
 * decides its next layout. Pure.
 *
 * Bytes are estimated: names are spread by their hashes, so a part of the ring has about that part of all bytes.
 */
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/layout.ts';
import { MEMBERS_MAX } from '../../common/domain/limits.ts';
import { parseAddress } from '../../common/domain/node-address.ts';
import { isAtLeast, spaceLevel } from '../../common/domain/space-level.ts';
import type { Joiner } from '../../cluster/layout/founding-layout.ts';
import { hasLiveMajorities, nextLayout, type Situation } from '../../cluster/layout/next-layout.ts';
import { allReplicaSets, type ReplicaSets } from '../../cluster/ring/placement.ts';
import { arcShare, shares } from '../../cluster/ring/shares.ts';
import type { ChangePreview, MemberCapacity, WantedChange } from './node-service.ts';

/** Bytes a second that a node is taken to copy while nobody has measured it: a slow disk, or a shared gigabit. */
export const COPY_BYTES_PER_SECOND = 20 * 2 ** 20;

export type PlannedChange =
  { readonly kind: 'add'; readonly joiner: Joiner } | { readonly kind: 'remove'; readonly member: LayoutMember };

export interface ChangeSituation {
  readonly layout: Layout;
  readonly isUp: (nodeId: NodeId) => boolean;
  /** Of the members that answered. */
  readonly capacity: ReadonlyMap<NodeId, MemberCapacity>;
}

/** Stands for a node that isn't there yet. */
const NOBODY = '0'.repeat(32) as NodeId;

const NOTHING: Omit<ChangePreview, 'name' | 'refusal'> = {
  arcs: 0,
  bytes: 0,
  receivers: [],
  seconds: 0,
  isPaceMeasured: false,
  bytesPerSecond: COPY_BYTES_PER_SECOND,
  risks: [],
};

/** Throws a DhtError where the ring can't have such a node. */
export function plannedChange({ kind, name }: WantedChange, { members }: Layout): PlannedChange {
  if (kind === 'add') {
    if ((parseAddress(name)?.port ?? 0) === 0)
      throw new DhtError('DHT_ERR_REQUEST_INVALID', `"${name}" is no host:port`);
    return { kind, joiner: { nodeId: NOBODY, name, advertise: name, zone: members[0]?.zone ?? '', weight: 1 } };
  }
  const member = members.find((one) => one.name === name);
  if (member === undefined) throw new DhtError('DHT_ERR_REQUEST_INVALID', `the ring has no member "${name}"`);
  return { kind, member };
}

export function previewChange(change: PlannedChange, situation: ChangeSituation): ChangePreview {
  const { name } = change.kind === 'add' ? change.joiner : change.member;
  const refused = (refusal: string): ChangePreview => ({ ...NOTHING, name, refusal });
  const refusal = change.kind === 'add' ? whyNotAdd(change.joiner, situation) : whyNotRemove(change.member, situation);
  if (refusal !== null) return refused(refusal);
  const moving = movingLayout(change, situation);
  if (moving === null) return refused('Too many replicas of some files are down: bring their nodes back first.');

  const { capacity } = situation;
  const { arcs, receivers } = received(moving, bytesOfOneCopy(situation));
  const full = receivers.flatMap(({ nodeId, name: receiver, bytes }) => {
    const volume = capacity.get(nodeId);
    return volume !== undefined && isFullWith(volume, bytes) ? [receiver] : [];
  });
  if (full.length > 0) return refused(`${full.join(', ')} would be full. Enlarge the disk, or add a node first.`);

  const paces = [...capacity.values()].map((member) => member.copyBytesPerSecond).filter((pace) => pace > 0);
  const bytesPerSecond = paces.length === 0 ? COPY_BYTES_PER_SECOND : Math.min(...paces);
  return {
    name,
    refusal: null,
    arcs,
    bytes: receivers.reduce((sum, { bytes }) => sum + bytes, 0),
    receivers: receivers.map(({ nodeId: _, ...receiver }) => receiver),
    // Nodes copy side by side, so the one that gets most is through last.
    seconds: Math.max(0, ...receivers.map(({ bytes }) => bytes)) / bytesPerSecond,
    isPaceMeasured: paces.length > 0,
    bytesPerSecond,
    risks: risksOf(change, moving, situation),
  };
}

function whyNotAdd({ name }: Joiner, { layout }: ChangeSituation): string | null {
  if (layout.members.some((member) => member.name === name)) return `${name} is a member already.`;
  if (layout.members.length >= MEMBERS_MAX) return `The ring has ${MEMBERS_MAX} members, the most that it takes.`;
  return layout.phase === 'moving' ? 'Data is moving now. A node that joins waits until it has.' : null;
}

function whyNotRemove(leaver: LayoutMember, { layout, isUp }: ChangeSituation): string | null {
  const others = layout.members.filter(({ nodeId }) => nodeId !== leaver.nodeId);
  if (layout.phase === 'moving') return 'Data is moving now: wait until it has.';
  if (others.length < layout.replicas)
    return (
      `Only ${others.length} ${others.length === 1 ? 'node' : 'nodes'} would remain for ${layout.replicas} copies of ` +
      'each file. Add a node first.'
    );
  const down = others.filter(({ nodeId }) => !isUp(nodeId)).map(({ name }) => name);
  return down.length > 0 && isUp(leaver.nodeId)
    ? `${down.join(', ')} ${down.length === 1 ? 'is' : 'are'} down: bring back or remove what is down first.`
    : null;
}

/** The layout that the ring would decide if this were wanted now; null: none. */
function movingLayout(change: PlannedChange, { layout, isUp }: ChangeSituation): Layout | null {
  const live = new Set(layout.members.map(({ nodeId }) => nodeId).filter(isUp));
  if (change.kind === 'add') live.add(change.joiner.nodeId);
  const situation: Situation = {
    joins: change.kind === 'add' ? [change.joiner] : [],
    leaves: new Set(change.kind === 'remove' ? [change.member.nodeId] : []),
    outs: new Set(),
    live,
    seen: new Map(layout.members.map(({ nodeId }) => [nodeId, layout.epoch])),
    caught: new Map(),
    layoutAgeMs: 0,
    caughtForMs: 0,
  };
  return nextLayout(layout, situation, { abortAfterMs: Infinity, settleMs: 0 });
}

function bytesOfOneCopy({ layout, capacity }: ChangeSituation): number {
  const held = shares(layout);
  let bytes = 0;
  let copies = 0;
  for (const [nodeId, { bodyBytes }] of capacity) {
    bytes += bodyBytes;
    copies += held.get(nodeId)?.heldShare ?? 0;
  }
  return copies === 0 ? 0 : bytes / copies;
}

interface Receiver {
  readonly nodeId: NodeId;
  readonly name: string;
  arcs: number;
  bytes: number;
}

/** How many arcs get another node, and what each of these nodes gets. */
function received(moving: Layout, bytesInAll: number): { readonly arcs: number; readonly receivers: Receiver[] } {
  const receivers = new Map<NodeId, Receiver>();
  let arcs = 0;
  for (const sets of allReplicaSets(moving)) {
    const gaining = sets.new.filter((nodeId) => !sets.old.includes(nodeId));
    if (gaining.length > 0) arcs += 1;
    for (const nodeId of gaining) {
      const name = moving.members.find((member) => member.nodeId === nodeId)?.name ?? nodeId;
      const receiver = receivers.get(nodeId) ?? { nodeId, name, arcs: 0, bytes: 0 };
      receiver.arcs += 1;
      receiver.bytes += arcShare(sets, moving.keyBits) * bytesInAll;
      receivers.set(nodeId, receiver);
    }
  }
  return { arcs, receivers: [...receivers.values()] };
}

/** Whether the volume would take no more files of clients. */
function isFullWith({ totalBytes, freeBytes }: MemberCapacity, bytes: number): boolean {
  return (
    totalBytes > 0 && isAtLeast(spaceLevel('bytes', { total: totalBytes, free: freeBytes - bytes }, 'ample'), 'full')
  );
}

function risksOf(change: PlannedChange, moving: Layout, { layout, isUp }: ChangeSituation): readonly string[] {
  const sets = allReplicaSets(moving);
  const copies = Math.min(...sets.map(({ old }) => old.filter(isUp).length));
  const risks = [
    `Until it is done each file keeps ${copies === 1 ? 'one copy' : `${copies} copies`}` +
      (copies < Math.min(layout.replicas, layout.members.length) ? ' at least, fewer than it should have.' : '.'),
  ];
  const up = (nodeId: NodeId): boolean => isUp(nodeId) || (change.kind === 'add' && nodeId === change.joiner.nodeId);
  const worst = mostLost(sets, up);
  risks.push(
    worst === 0
      ? 'If one more node fails meanwhile, all files stay within reach.'
      : `If one more node fails meanwhile, up to ${Math.ceil((worst / sets.length) * 100)} % of the files are out of ` +
          'reach until it is back.',
  );
  const after = layout.members.length + (change.kind === 'add' ? 1 : -1);
  if (after < layout.replicas) risks.push(`Afterwards ${after} nodes hold ${after} copies, not ${layout.replicas}.`);
  else if (after === layout.replicas)
    risks.push(`Afterwards ${after} nodes hold ${after} copies: when one fails, no other can take over its copies.`);
  return risks;
}

/** Of the arcs, how many are out of reach at most once one more node has failed. */
function mostLost(sets: readonly ReplicaSets[], isUp: (nodeId: NodeId) => boolean): number {
  const lostWith = new Map<NodeId, number>();
  let lost = 0;
  for (const arc of sets) {
    const live = arc.all.filter(isUp);
    if (!hasLiveMajorities(arc, new Set(live))) lost++;
    else
      for (const failed of live)
        if (!hasLiveMajorities(arc, new Set(live.filter((nodeId) => nodeId !== failed))))
          lostWith.set(failed, (lostWith.get(failed) ?? 0) + 1);
  }
  return lost + Math.max(0, ...lostWith.values());
}
