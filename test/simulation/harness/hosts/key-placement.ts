/**
 * Where the record and the shards of one key are, from the indexes and disks of the running drives. It uses none of the
 * node's own counting, so it can judge acknowledgments and status reports.
 */
import { compareBallots, ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import { getNamePosition, objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { BodyId, NodeId } from '../../../../src/common/domain/ids.ts';
import { findLayoutRange } from '../../../../src/common/domain/cluster/layout.ts';
import { BODY_FOOTER_BYTES, getBodyPath } from '../../../../src/storage/bodies/body-format.ts';
import type { RegisterSummary } from '../../../../src/storage/io/store.ts';
import type { SimNode } from '../sim-node.ts';
import { BODIES, KEY_BITS, type HostCluster } from './host-cluster.ts';
import type { KeyState } from './host-workload.ts';
import { peek } from '../../../support/peek.ts';

export class KeyPlacement {
  /** The old and the new replica set. A replica that is not running is null. */
  readonly #replicaSets: readonly (readonly (SimNode | null)[])[];
  /** The names of their members. */
  readonly replicaNames: readonly (readonly string[])[];
  readonly #key: KeyState;
  readonly #members: readonly SimNode[];
  /** Newest first. */
  readonly #records: readonly { readonly drive: SimNode; readonly summary: RegisterSummary }[];
  readonly #shards = new Map<BodyId, ReadonlyMap<SimNode, readonly number[]>>();

  constructor({ layout, drives }: HostCluster, key: KeyState) {
    const range = findLayoutRange(layout, getNamePosition(key.name, KEY_BITS));
    const sets = [range?.old ?? [], range?.new ?? []];
    const running = new Map(drives.map((drive) => [drive.currentId(), drive]));
    const getName = (id: NodeId): string => layout.members.find(({ nodeId }) => nodeId === id)?.name ?? '';
    this.#key = key;
    this.#members = layout.members.flatMap(({ nodeId }) => running.get(nodeId) ?? []);
    this.#replicaSets = sets.map((set) => set.map((id) => running.get(id) ?? null));
    this.replicaNames = sets.map((set) => set.map(getName));
    const indexKey = objectKey(key.name, KEY_BITS);
    this.#records = [...new Set(this.#replicaSets.flat())]
      .flatMap((drive) => {
        const summary = peek(drive?.instance()?.store)?.getSummary(indexKey) ?? null;
        return drive === null || summary === null || summary.kind === 'none' ? [] : [{ drive, summary }];
      })
      .sort((a, b) => compareBallots(b.summary.accepted, a.summary.accepted));
  }

  /** The k of the newest record's body. */
  get dataShards(): number {
    return this.#records[0]?.summary.dataShards ?? 1;
  }

  /** Returns the size of the body file that the new replica set assigns to this drive, or 0. */
  getAssignedBytes(driveName: string): number {
    const size = this.#key.values.at(-1)?.length ?? 0;
    const dataShards = this.#records[0]?.summary.size === size ? this.dataShards : 1;
    if (!isInFile({ size, dataShards }) || this.replicaNames[1]?.includes(driveName) !== true) return 0;
    return Math.ceil(size / this.dataShards) + BODY_FOOTER_BYTES;
  }

  /** Whether each replica set has a running replica besides these drives. */
  hasReplicaOutside(drives: readonly SimNode[]): boolean {
    return this.#replicaSets.every((set) => set.some((drive) => drive !== null && !drives.includes(drive)));
  }

  /** Returns why the acknowledged value would be gone after the loss of these drives and a recovery, or null. */
  describeLoss(lost: readonly SimNode[]): string | null {
    const newest = this.#records.find(({ drive }) => !lost.includes(drive))?.summary;
    if (compareBallots(newest?.version ?? ZERO_BALLOT, this.#key.acknowledged?.version ?? ZERO_BALLOT) < 0)
      return 'no record remains';
    if (newest === undefined || newest.bodyId === null || !isInFile(newest)) return null;
    const { bodyId, dataShards } = newest;
    const holders = [...this.#findShards(bodyId, dataShards)].filter(([drive]) => !lost.includes(drive));
    const shards = new Set(holders.flatMap(([, indexes]) => indexes));
    // Listing a directory is too slow for every sample.
    if (shards.size < dataShards)
      for (const [drive] of holders) for (const index of drive.listDisplacedShards(bodyId)) shards.add(index);
    return shards.size >= dataShards ? null : `${shards.size} shards remain of a body with k = ${dataShards}`;
  }

  /** Returns why a read would fail if these drives were down too, or null. */
  describeOutage(down: readonly SimNode[]): string | null {
    const hasQuorum = (set: readonly (SimNode | null)[]): boolean =>
      2 * set.filter((drive) => drive !== null && !down.includes(drive)).length > set.length;
    return this.#replicaSets.every(hasQuorum) ? this.describeLoss(down) : 'its record has no quorum';
  }

  /** Returns the numbers of the durable shards on each member. A full copy is shard 0. */
  #findShards(bodyId: BodyId, dataShards: number): ReadonlyMap<SimNode, readonly number[]> {
    const find = (drive: SimNode): number[] => {
      const { disk } = drive;
      const key = objectKey(this.#key.name, KEY_BITS);
      const path = getBodyPath(disk.findNodeDirectory(), bodyId);
      if (disk.isIntact(path) && !disk.open(path, 'read').isSynced) return [];
      // The log is written durably, so an inline shard that is on the disk counts.
      if (dataShards > 1) return [drive.findShard(bodyId, key)?.index ?? []].flat();
      return disk.isIntact(path) && peek(drive.instance()?.store)?.hasBody(key, bodyId) === true ? [0] : [];
    };
    const shards = this.#shards.get(bodyId) ?? new Map(this.#members.map((drive) => [drive, find(drive)]));
    this.#shards.set(bodyId, shards);
    return shards;
  }
}

/** A small full copy is a file only if its k was lowered, which the index does not tell. */
function isInFile({ size, dataShards }: { readonly size: number; readonly dataShards: number }): boolean {
  return size > BODIES.inlineBytesMax || dataShards > 1;
}
