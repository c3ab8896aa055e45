/** Opens the data directories of stopped nodes, and determines which of them are replicas of each token range. */
import { compareLineage, isRecoveryLayout } from '../../cluster/layout/lineage.ts';
import { findReplicaSets, getAllReplicaSets, type ReplicaSets } from '../../cluster/ring/placement.ts';
import { getRangeShare } from '../../cluster/ring/shares.ts';
import { compareBallots, ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { getNamePosition, objectKey } from '../../common/domain/cluster/hasher.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { getRestoreId } from '../../common/domain/cluster/restore.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { RingCoverage } from '../../common/ports/offline-export.ts';
import { formatDiskError } from '../../storage/io/disk-errors.ts';
import { ReadOnlyStore, type ReadOnlyStoreDeps } from '../../storage/read-only-store.ts';
import { ScratchFullError } from '../../storage/directory/salvage/scratch-space.ts';
import { catchDamaged } from '../../storage/io/unreadable.ts';
import { hasIdentityFile, listLogs } from '../../storage/directory/identity-file.ts';
import { majoritySize } from '../../common/domain/cluster/quorum.ts';
import { isSystemEntry } from '../../common/domain/drives/system-entries.ts';
import { OLDER_INDEX } from '../../upgrade/directory/older-index.ts';
import { findSoleLayout } from './salvaged-layout.ts';

export interface StoppedNodesDeps extends ReadOnlyStoreDeps {
  /** Whether a process holds the directory's lock. Must not modify the directory. */
  readonly isLocked: (directory: string) => Promise<boolean>;
}

export interface RangeReplicas {
  /** The stores of the range's replicas in the newest layout. */
  readonly current: readonly ReadOnlyStore[];
  /** All other stores. Any registers that they have for the range are stale. */
  readonly previous: readonly ReadOnlyStore[];
  /** Whether `current` intersects every write quorum. */
  readonly hasQuorum: boolean;
  /** The names of the replicas whose directories are missing. */
  readonly missingNodes: readonly string[];
}

export class StoppedNodes {
  readonly stores: readonly ReadOnlyStore[];
  /** `stores`, and those without a layout. A node that is being rebuilt has only its old body files. */
  readonly bodyStores: readonly ReadOnlyStore[];
  /** The newest layout in any of the stores. */
  readonly layout: Layout;
  readonly #replicas: ReadonlyMap<ReplicaSets, RangeReplicas>;

  /**
   * Skips an unusable directory with a warning, because the others may hold all of its data.
   *
   * @param paths - Absolute. Each is the directory of one node, or contains such directories.
   * @throws DhtError DHT_ERR_DATA_DIR_IN_USE if a node is running, or DHT_ERR_SETTING_INVALID if the directories have
   *   another format, are not those of one cluster, or are all unusable.
   */
  static async open(deps: StoppedNodesDeps, paths: readonly string[]): Promise<StoppedNodes> {
    const directories = await findStoppedDirectories(deps, paths);
    const stores: ReadOnlyStore[] = [];
    try {
      for (const directory of directories) {
        const store = await openStore(deps, directory);
        if (store !== null) stores.push(store);
      }
      const nodes = new StoppedNodes(stores);
      warnIfRecovered(deps, nodes);
      warnIfRecovering(deps, nodes);
      return nodes;
    } catch (error) {
      for (const store of stores) await store.close();
      throw error;
    }
  }

  private constructor(bodyStores: readonly ReadOnlyStore[]) {
    const stores = bodyStores.filter(({ state }) => state.node.layout !== null);
    checkDistinct(stores);
    const layout = findNewestLayout(stores);
    this.stores = stores;
    this.bodyStores = bodyStores;
    this.layout = layout;
    this.#replicas = new Map(getAllReplicaSets(layout).map((sets, i) => [sets, this.#classify(sets, i)]));
  }

  getReplicas(position: Position): RangeReplicas {
    return this.#replicas.get(findReplicaSets(this.layout, position)) as RangeReplicas;
  }

  /** Whether a gap in a log may have held a later change of the register, which no other store rules out. */
  async mayBeOutdated(name: string): Promise<boolean> {
    const { keyBits } = this.layout;
    const { current, hasQuorum } = this.getReplicas(getNamePosition(name, keyBits));
    if (hasQuorum) return false;
    for (const store of current) if (await store.mayBeOutdated(objectKey(name, keyBits))) return true;
    return false;
  }

  /** Whether so many replicas have accepted only lower ballots that no quorum can have accepted this one (R4). */
  async isUnchosen(name: string, ballot: Ballot): Promise<boolean> {
    const { keyBits } = this.layout;
    const [key, position] = [objectKey(name, keyBits), getNamePosition(name, keyBits)];
    const { old } = findReplicaSets(this.layout, position);
    const reads = this.getReplicas(position)
      .current.filter((store) => isComplete(store) && old.includes(store.identity.nodeId))
      .filter((store) => !isRecovering(store, this.layout))
      .map((store) => catchDamaged(store.readSummary(key).then((summary) => summary?.accepted ?? ZERO_BALLOT)));
    const behind = (await Promise.all(reads)).filter(
      (accepted) => accepted !== null && compareBallots(accepted, ballot) < 0,
    );
    return behind.length >= majoritySize(old.length);
  }

  measureCoverage(): RingCoverage {
    const sumShares = (matches: (replicas: RangeReplicas) => boolean): number =>
      [...this.#replicas]
        .filter(([, replicas]) => matches(replicas))
        .reduce((sum, [sets]) => sum + getRangeShare(sets, this.layout.keyBits), 0);
    const nodeIds = new Set(this.stores.map(({ identity }) => identity.nodeId));
    return {
      noQuorumShare: sumShares(({ hasQuorum }) => !hasQuorum),
      noReplicaShare: sumShares(({ current }) => current.length === 0),
      missingNodes: this.layout.members.filter(({ nodeId }) => !nodeIds.has(nodeId)).map(({ name }) => name),
    };
  }

  /** @throws DhtError DHT_ERR_DATA_DIR_IN_USE if a node has been started since its directory was opened. */
  async checkStillStopped(): Promise<void> {
    for (const store of this.stores) if (await store.hasRestarted()) throw createRunningError(store.directory);
  }

  async close(): Promise<void> {
    for (const store of this.bodyStores) await store.close();
  }

  #classify({ old, all }: ReplicaSets, rangeIndex: number): RangeReplicas {
    const startEpochs = this.layout.ranges[rangeIndex]?.replicaStartEpochs;
    // A node that stopped before it regained the range still has the registers of its earlier membership (L10).
    const replicas = this.stores.filter(
      ({ identity: { nodeId }, state }) =>
        all.includes(nodeId) && (state.node.layout?.epoch ?? 0) >= (startEpochs?.get(nodeId) ?? 0),
    );
    const isQuorum = (stores: readonly ReadOnlyStore[]): boolean => {
      const complete = stores.filter((store) => isComplete(store) && old.includes(store.identity.nodeId));
      const recovered = complete.filter((store) => !isRecovering(store, this.layout));
      // Every write reaches a majority of `old` (R4). During a recovery, any survivor may hold the only copy (L12).
      return (
        complete.length > 0 &&
        (recovered.length > old.length - majoritySize(old.length) || complete.length === old.length)
      );
    };
    // A lost record may claim a ballot that was never accepted, so it counts only where its store is needed.
    const intact = replicas.filter(({ isLossy }) => !isLossy);
    const current = isQuorum(intact) ? intact : replicas;
    return {
      current,
      previous: this.stores.filter((store) => !current.includes(store)),
      hasQuorum: isQuorum(current),
      missingNodes: this.layout.members
        .filter(({ nodeId }) => all.includes(nodeId) && !this.stores.some(({ identity }) => identity.nodeId === nodeId))
        .map(({ name }) => name),
    };
  }
}

/** Whether the store knows of every change that it has acknowledged. */
function isComplete({ gapEnd, identity }: ReadOnlyStore): boolean {
  return gapEnd === 0 && identity.rolledBackAfter === undefined;
}

/**
 * Whether the store may lack records that only a minority has kept. A forced recovery ends with the next layout, but
 * the layout of a restore stays after the members have merged their snapshots.
 */
function isRecovering({ state, identity }: ReadOnlyStore, layout: Layout): boolean {
  if (!isRecoveryLayout(layout)) return false;
  const isRestore = layout.recoveries.some((record) => record.epoch === layout.epoch && getRestoreId(record) !== null);
  // A node saves its progress before it adopts the layout, and removes it when the restore is complete.
  const stage = identity.restore?.stage ?? 'running';
  return !isRestore || state.node.layout?.epoch !== layout.epoch || (stage !== 'merged' && stage !== 'running');
}

/** @throws DhtError DHT_ERR_DATA_DIR_IN_USE or DHT_ERR_SETTING_INVALID. */
export async function findStoppedDirectories(
  { disk, isLocked }: Pick<StoppedNodesDeps, 'disk' | 'isLocked'>,
  paths: readonly string[],
): Promise<readonly string[]> {
  const directories = new Set<string>();
  for (const path of paths) for (const directory of await findDirectories(disk, path)) directories.add(directory);
  for (const directory of directories) if (await isLocked(directory)) throw createRunningError(directory);
  return [...directories];
}

/** Returns the node directories at or below the path. Rejects if there is none. */
export async function findDirectories(disk: Disk, path: string): Promise<readonly string[]> {
  const hasNodeFiles = async (directory: string): Promise<boolean> =>
    (await hasIdentityFile(disk, directory)) || (await listLogs(disk, directory)).length > 0;
  const isNodeDirectory = (directory: string): Promise<boolean> =>
    hasNodeFiles(directory).catch((error: unknown) => {
      if (getErrnoCode(error) === 'ENOTDIR') return false;
      throw createInvalidError(`cannot read ${directory}: ${formatDiskError(error)}`);
    });
  if (await isNodeDirectory(path)) return [path];
  const directories: string[] = [];
  const names = await disk.list(path).catch((): string[] => []);
  // This is where `dht server` keeps its node within the volume.
  if (names.includes('.dht')) return await findDirectories(disk, `${path}/.dht`);
  for (const child of names.filter((name) => !isSystemEntry(name)).map((name) => `${path}/${name}`)) {
    if (await isNodeDirectory(child)) directories.push(child);
    // A copy of several drives has a subdirectory for each.
    else if ((await disk.list(`${child}/.dht`).catch(() => [])).length > 0)
      directories.push(...(await findDirectories(disk, `${child}/.dht`)));
  }
  if (directories.length > 0) return directories;
  // `dht node --data-dir` takes a comma-separated list.
  const hint = path.includes(',') ? '. Separate directories with spaces, not commas' : '';
  throw createInvalidError(`${path} is not a data directory: neither it nor a subdirectory contains node.json${hint}`);
}

async function openStore(deps: StoppedNodesDeps, directory: string): Promise<ReadOnlyStore | null> {
  deps.log.info('Loading the index', { directory });
  const outcome = await ReadOnlyStore.open({ ...deps, olderIndex: OLDER_INDEX }, directory).catch((error: unknown) => {
    if (error instanceof ScratchFullError) throw error;
    return { kind: 'corrupt', file: directory, detail: formatDiskError(error) } as const;
  });
  if (outcome.kind === 'unsupported-version')
    throw createInvalidError(`${directory} has format ${outcome.version}; use the release that wrote it`);
  if (outcome.kind === 'corrupt') {
    deps.log.warn('Skipping an unreadable data directory', { file: outcome.file, detail: outcome.detail });
    return null;
  }
  for (const file of outcome.store.corrections.keys())
    deps.log.warn('Reading a corrupt file with corrections', { file });
  outcome.store.state.node.layout ??= await catchDamaged(findSoleLayout(outcome.store));
  if (outcome.store.state.node.layout === null)
    deps.log.warn('Skipping the records of a node that has not joined a cluster, or has lost its layout', {
      directory,
    });
  return outcome.store;
}

/** Such a directory may have the only copy of objects that the recovered cluster, and so the export, does not have. */
function warnIfRecovered({ log }: StoppedNodesDeps, { stores, layout }: StoppedNodes): void {
  for (const { directory, state } of stores)
    if ((state.node.layout?.recoveries.length ?? 0) < layout.recoveries.length)
      log.warn('This directory predates a recovery; export it separately to get the objects that were lost', {
        directory,
      });
}

function warnIfRecovering({ log }: StoppedNodesDeps, nodes: StoppedNodes): void {
  if (!nodes.stores.some((store) => isRecovering(store, nodes.layout))) return;
  const { noQuorumShare, missingNodes } = nodes.measureCoverage();
  if (noQuorumShare > 0 && missingNodes.length > 0)
    log.warn('A recovery or restore is unfinished, so a majority is not enough: any node may have the only copy');
}

/** Two copies of one node must not count as two replicas. */
function checkDistinct(stores: readonly ReadOnlyStore[]): void {
  for (const [first, second] of Map.groupBy(stores, ({ identity }) => identity.nodeId).values())
    if (first !== undefined && second !== undefined)
      throw createInvalidError(`${first.directory} and ${second.directory} belong to the same node; omit one`);
}

function findNewestLayout(stores: readonly ReadOnlyStore[]): Layout {
  const [newest, ...others] = stores
    .flatMap(({ directory, state: { node } }) => (node.layout === null ? [] : [{ directory, layout: node.layout }]))
    .sort((a, b) => b.layout.epoch - a.layout.epoch);
  if (newest === undefined) throw createInvalidError('none of the data directories is usable');
  for (const { directory, layout } of others) {
    const lineage = compareLineage(layout, newest.layout);
    const pair = `${newest.directory} and ${directory}`;
    if (lineage === 'foreign') throw createInvalidError(`${pair} belong to different clusters`);
    if (lineage === 'forked') throw createInvalidError(`${pair} diverged in a recovery; export them separately`);
  }
  return newest.layout;
}

function createRunningError(directory: string): DhtError {
  return new DhtError('DHT_ERR_DATA_DIR_IN_USE', `${directory} is in use by a running node; stop the node first`);
}

function createInvalidError(detail: string): DhtError {
  return new DhtError('DHT_ERR_SETTING_INVALID', detail);
}
