/**
 * Checks erasure-coded bodies, by sampling the disks of all nodes, including those that are down.
 *
 * I33: Every body that a later Paxos round could adopt has k + 1 distinct shards on its current replicas, including
 * displaced ones, less those that faults have destroyed and repair has not yet replaced.
 *
 * I34: Every shard equals an independent encoding of the bytes that have its body's digest.
 *
 * Source: docs/internals/erasure-coding.md, C1 to C6.
 */
import { findReplicaSets, isRemoved, type ReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { compareBallots, formatBallot, ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import { formatCode, getCodeWidth } from '../../../../src/common/domain/bodies/erasure-code.ts';
import type { BodyId, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { getKeyPosition, type ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { UNKNOWN_DIGEST } from '../../../../src/common/domain/registers/stored-object.ts';
import { computeBodyDigest, getDigestAlgorithm } from '../../../../src/common/encoding/body-digest.ts';
import type { ScanEntry, Store } from '../../../../src/storage/io/store.ts';
import { computeReferenceShard } from '../../../support/reference-shards.ts';
import { CodingCoverage } from '../coding-coverage.ts';
import type { ShardFile } from '../shard-files.ts';
import type { SimFile } from '../sim-file.ts';
import { peek } from '../../../support/peek.ts';

export type StoredShard = Omit<ShardFile, 'path' | 'file'> & { readonly file: Pick<SimFile, 'read'> };

/** A machine of either simulator. */
export interface ShardNode {
  readonly name: string;
  /** Increases when the disk is wiped. */
  readonly diskGeneration: number;
  currentId(): NodeId | null;
  instance(): { readonly store: Store; layout(): Layout | null; getChangeCount(): number } | null;
  isRolledBack(): boolean;
  mayHaveLostBody(bodyId: BodyId): boolean;
  /** Also works while the node is down. */
  findShard(bodyId: BodyId, key: ObjectKey): StoredShard | null;
  /** Returns their numbers. The in-memory stores have none. */
  listDisplacedShards?(bodyId: BodyId): readonly number[];
}

interface TrackedBody {
  readonly entry: ScanEntry;
  /** The slots whose shard a fault may have destroyed. */
  readonly lostSlots: Set<number>;
  isReported: boolean;
}

interface StoreScan {
  readonly changeCount: number;
  /** The entries that have a coded body, by body and ballot. */
  readonly entries: ReadonlyMap<string, ScanEntry>;
  readonly replacedPins: readonly { readonly key: ObjectKey; readonly bodyId: BodyId }[];
}

export class ShardChecker {
  readonly coverage = new CodingCoverage();
  readonly #report: (violation: string) => void;
  readonly #machines = new Map<NodeId, { readonly node: ShardNode; readonly diskGeneration: number }>();
  readonly #bodies = new Map<BodyId, TrackedBody>();
  readonly #contentsByDigest = new Map<string, Buffer>();
  readonly #verifiedFiles = new WeakSet<StoredShard['file']>();
  /** What each store held when it last changed. */
  readonly #scans = new WeakMap<Store, StoreScan>();
  #layout: Layout | null = null;
  #adoptable: readonly { readonly entry: ScanEntry; readonly shards: ReadonlyMap<NodeId, StoredShard> }[] = [];

  constructor(report: (violation: string) => void) {
    this.#report = report;
  }

  /** The newest coded layout so far. */
  get layout(): Layout | null {
    return this.#layout;
  }

  /** Whether every body of the last sample survives the loss of any replica. */
  get hasSpareShards(): boolean {
    return this.#adoptable.every(({ entry, shards }) => countDistinct(shards.values()) > entry.dataShards);
  }

  /** Returns the keys of the last sample that have a body with fewer than k shards on these nodes. */
  findUnreadableKeys(nodeIds: ReadonlySet<NodeId>): ReadonlySet<ObjectKey> {
    const unreadable = this.#adoptable.filter(
      ({ entry, shards }) => countDistinct([...nodeIds].flatMap((id) => shards.get(id) ?? [])) < entry.dataShards,
    );
    return new Set(unreadable.map(({ entry }) => entry.key));
  }

  /** @param newest - The newest layout on any running node. */
  observe(nodes: readonly ShardNode[], newest: Layout): void {
    const previous = this.#layout ?? newest;
    const layout = newest.epoch < previous.epoch ? previous : newest;
    this.#layout = layout;
    const stores = new Map<NodeId, Store>();
    /** One entry for each ballot that has a coded body. */
    const entries = new Map<string, ScanEntry>();
    for (const node of nodes) {
      const [nodeId, instance] = [node.currentId(), node.instance()];
      if (nodeId === null || instance === null) continue;
      this.#machines.set(nodeId, { node, diskGeneration: node.diskGeneration });
      // A node in an earlier epoch may have stale registers that it will discard.
      if (instance.layout()?.epoch !== layout.epoch) continue;
      stores.set(nodeId, instance.store);
      for (const [id, entry] of this.#scan(instance.store, instance.getChangeCount()).entries) entries.set(id, entry);
    }
    if (layout.epoch > previous.epoch) {
      this.#recordRemovals(previous, layout);
      this.coverage.countTransition(previous, layout, this.#adoptable.length > 0);
    }
    this.#adoptable = [...entries.values()].flatMap((entry) => {
      const sets = findReplicaSets(layout, getKeyPosition(entry.key, layout.keyBits));
      const shards = this.#inspectReplicas(entry, layout, stores);
      this.#checkBytes(entry, shards, stores);
      if (!isAdoptable(entry, sets, stores)) return [];
      this.#checkCount(entry, layout, sets, shards);
      return [{ entry, shards }];
    });
  }

  #scan(store: Store, changeCount: number): StoreScan {
    const previous = this.#scans.get(store);
    if (previous?.changeCount === changeCount) return previous;
    const entries = new Map<string, ScanEntry>();
    for (const entry of peek(store).listRegisters()) {
      if (entry.bodyId === null || entry.dataShards < 2) continue;
      entries.set(`${entry.bodyId} ${formatBallot(entry.accepted)}`, entry);
      if (this.#bodies.has(entry.bodyId)) continue;
      this.#bodies.set(entry.bodyId, { entry, lostSlots: new Set(), isReported: false });
      this.coverage.count('coded bodies');
      if (entry.dataShards < (this.#layout?.code?.dataShards ?? 0)) this.coverage.count('bodies with a lowered k');
    }
    for (const { key, bodyId } of previous?.replacedPins ?? [])
      if (store.pins.getPin(bodyId) === null && !peek(store).hasBody(key, bodyId)) this.coverage.count('shards swept');
    const scan = { changeCount, entries, replacedPins: [...store.pins.listPins()].filter((pin) => pin.wasAccepted) };
    this.#scans.set(store, scan);
    return scan;
  }

  /** A member that has vanished took its shards with it, unless it was seen to leave in an ordinary rebalance. */
  #recordRemovals(previous: Layout, layout: Layout): void {
    const isOrdinary = layout.epoch === previous.epoch + 1 && layout.recoveries.length === previous.recoveries.length;
    const isLost = (id: NodeId): boolean =>
      isRemoved(previous, id) ||
      isRemoved(layout, id) ||
      (!isOrdinary && !layout.members.some(({ nodeId }) => nodeId === id));
    for (const { entry, lostSlots } of this.#bodies.values()) {
      const { all, slots } = findReplicaSets(previous, getKeyPosition(entry.key, layout.keyBits));
      for (const id of all.filter(isLost)) lostSlots.add(slots?.get(id) ?? -1);
    }
  }

  /** Returns the shard of each replica that has one, and updates the body's lost slots. */
  #inspectReplicas(
    { key, bodyId }: ScanEntry,
    layout: Layout,
    stores: ReadonlyMap<NodeId, Store>,
  ): Map<NodeId, StoredShard> {
    const { all, old, slots } = findReplicaSets(layout, getKeyPosition(key, layout.keyBits));
    const { lostSlots } = this.#bodies.get(bodyId as BodyId) as TrackedBody;
    const shards = new Map<NodeId, StoredShard>();
    for (const id of all) {
      const node = isRemoved(layout, id) ? null : this.#findMachine(id);
      const shard = node && node.findShard(bodyId as BodyId, key);
      const slot = slots?.get(id) ?? -1;
      if (shard !== null) shards.set(id, shard);
      if (shard === null && (node === null || node.mayHaveLostBody(bodyId as BodyId))) lostSlots.add(slot);
      else if (shard !== null && old.includes(id) && peek(stores.get(id))?.getSummary(key)?.bodyId === bodyId)
        lostSlots.delete(slot);
    }
    return shards;
  }

  /** Returns null if the disk of the node ID has been wiped or rolled back. */
  #findMachine(id: NodeId): ShardNode | null {
    const { node, diskGeneration } = this.#machines.get(id) ?? {};
    if (node === undefined || node.diskGeneration !== diskGeneration || node.isRolledBack()) return null;
    return (node.currentId() ?? id) === id ? node : null;
  }

  #checkCount(entry: ScanEntry, layout: Layout, { old }: ReplicaSets, shards: ReadonlyMap<NodeId, StoredShard>): void {
    const body = this.#bodies.get(entry.bodyId as BodyId) as TrackedBody;
    const stored = new Set(old.flatMap((id) => shards.get(id)?.index ?? []));
    const isEnough = (): boolean => new Set([...stored, ...body.lostSlots]).size > entry.dataShards;
    if (body.isReported || isEnough()) return;
    // Listing a directory is too slow for every sample.
    for (const id of old.filter((nodeId) => !isRemoved(layout, nodeId)))
      for (const index of this.#findMachine(id)?.listDisplacedShards?.(entry.bodyId as BodyId) ?? []) stored.add(index);
    if (isEnough()) return;
    body.isReported = true;
    this.#report(
      `I33: ballot ${formatBallot(entry.accepted)} of ${entry.key} can be adopted, but its body ${entry.bodyId} with ` +
        `k = ${entry.dataShards} has only shards [${formatSlots(stored)}], and faults explain ` +
        `[${formatSlots(body.lostSlots)}]`,
    );
  }

  /** A file that the store does not vouch for may be torn by a power failure. */
  #checkBytes(entry: ScanEntry, shards: ReadonlyMap<NodeId, StoredShard>, stores: ReadonlyMap<NodeId, Store>): void {
    const trusted = [...shards].flatMap(([id, shard]) =>
      peek(stores.get(id))?.hasBody(entry.key, shard.bodyId) === true ? [shard] : [],
    );
    for (const shard of trusted) {
      if (this.#verifiedFiles.has(shard.file)) continue;
      // An inline shard has no digest, nor has one that was rebuilt for a corrupt record. They must at least agree.
      const digest = [shard, ...trusted].find((other) => other.digest !== UNKNOWN_DIGEST)?.digest;
      const content = this.#contentsByDigest.get(digest ?? UNKNOWN_DIGEST) ?? joinDataShards(trusted, entry);
      if (content === null) return;
      this.#verifiedFiles.add(shard.file);
      if (digest !== undefined)
        this.#contentsByDigest.set(computeBodyDigest(getDigestAlgorithm(digest), content), content);
      const expected = computeReferenceShard(content, entry.dataShards, shard.index, shard.chunkBytes);
      if (digest !== undefined && !this.#contentsByDigest.has(digest))
        this.#report(`I34: the data shards of body ${shard.bodyId} do not have its digest`);
      else if (shard.dataShards !== entry.dataShards || !expected.equals(shard.file.read(0, shard.length)))
        this.#report(`I34: shard ${shard.index} of body ${shard.bodyId} has the wrong bytes`);
    }
  }
}

/** Returns one violation per accepted record whose replica lacks its own intact shard. For a quiescent cluster. */
export function findMissingShards(nodes: readonly ShardNode[]): readonly string[] {
  return nodes.flatMap((node) => {
    const [nodeId, instance] = [node.currentId(), node.instance()];
    const layout = instance?.layout() ?? null;
    if (nodeId === null || instance === null || layout?.code === undefined) return [];
    return peek(instance.store)
      .listRegisters()
      .flatMap(({ key, bodyId, dataShards }) => {
        const slot = findReplicaSets(layout, getKeyPosition(key, layout.keyBits)).slots?.get(nodeId);
        if (bodyId === null || dataShards < 2 || slot === undefined) return [];
        const shard = node.findShard(bodyId, key);
        return shard?.index === slot ? [] : [`${node.name} lacks shard ${slot} of body ${bodyId}`];
      });
  });
}

/** Returns what remains of a conversion, or null if every body has the layout's k and every replica set its width. */
export function describeUnfinishedRecoding(
  layout: Layout | null,
  nodes: readonly { readonly store: Store }[],
): string | null {
  if (layout?.code === undefined) return null;
  const { code, replicas } = layout;
  const counts = nodes.flatMap(({ store }) => store.totals().fileBodies.map(({ count }, k) => ({ count, k })));
  const pending = counts.find(({ count, k }) => count > 0 && k !== code.dataShards);
  if (pending !== undefined) return `a body has k = ${pending.k} under the code ${formatCode(code)}`;
  return replicas === getCodeWidth(code) ? null : `${formatCode(code)} still has ${replicas} replicas`;
}

function countDistinct(shards: Iterable<StoredShard>): number {
  return new Set(Array.from(shards, ({ index }) => index)).size;
}

/** Whether some quorum has no higher ballot. Replicas that cannot be observed may have one. */
function isAdoptable(entry: ScanEntry, sets: ReplicaSets, stores: ReadonlyMap<NodeId, Store>): boolean {
  const compare = (id: NodeId): number => {
    const store = stores.get(id);
    return store === undefined
      ? 1
      : compareBallots(peek(store).getSummary(entry.key)?.accepted ?? ZERO_BALLOT, entry.accepted);
  };
  return (
    sets.all.some((id) => compare(id) === 0) &&
    [sets.old, sets.new].every((set) => 2 * set.filter((id) => compare(id) <= 0).length > set.length)
  );
}

/** Returns the body, or null if a data shard is missing. */
function joinDataShards(shards: readonly StoredShard[], { dataShards, size }: ScanEntry): Buffer | null {
  const data = Array.from({ length: dataShards }, (_, i) => shards.find(({ index }) => index === i) ?? []).flat();
  if (data[0] === undefined || data.length < dataShards) return null;
  const { length, chunkBytes } = data[0];
  const cells: Buffer[] = [];
  for (let offset = 0; offset < length; offset += chunkBytes)
    cells.push(...data.map(({ file }) => file.read(offset, Math.min(chunkBytes, length - offset))));
  return Buffer.concat(cells, size);
}

function formatSlots(slots: Iterable<number>): string {
  return [...slots].sort((a, b) => a - b).join(', ');
}
