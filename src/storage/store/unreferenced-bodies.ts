/** The files that no local record references, for the sweeper: staged bodies, orphans and displaced shards. */
import type { BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { getBodyPath, getStagedPath } from '../bodies/body-format.ts';
import type { BodyReference } from '../bodies/body-references.ts';
import type { LocalBodies } from '../bodies/local-bodies.ts';
import type { UnreferencedBody } from '../io/store.ts';
import { listSetAsideDirectories, sumFileSizes } from '../io/file-sizes.ts';
import { NO_KEY } from '../log/log-record.ts';
import type { StoreState } from '../index/store-state.ts';
import type { ChangeWriter } from './change-writer.ts';
import type { LocalBodyRepair } from './local-body-repair.ts';
import type { LocalBodyStore } from './local-body-store.ts';

export interface UnreferencedBodiesDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly state: StoreState;
  readonly changes: ChangeWriter;
  readonly bodies: LocalBodies;
  readonly bodyStore: LocalBodyStore;
  readonly bodyRepair: LocalBodyRepair;
  /** The node's data directory. */
  readonly directory: string;
  /** See `Identity`. */
  readonly logName: string;
}

export class UnreferencedBodies {
  readonly #deps: UnreferencedBodiesDeps;

  constructor(deps: UnreferencedBodiesDeps) {
    this.#deps = deps;
    // The log does not say which of the recovered pins share their bytes, so none is reported as unreferenced.
    for (const { bodyId } of deps.state.staged.listPins()) deps.state.staged.markShared(bodyId);
  }

  /** The bytes that the sweeper frees by releasing the pins. Excludes those that a version shares. */
  get pinnedBytes(): number {
    return this.#deps.state.staged.unsharedPinBytes;
  }

  /**
   * Returns the staged bodies and the orphaned files that have been unreferenced for at least `minAgeMs`, and the
   * bodies with displaced shards.
   */
  listUnreferenced(minAgeMs: number): readonly UnreferencedBody[] {
    const orphans = this.#deps.bodies.files.listOrphans(minAgeMs).map((bodyId) => ({ bodyId, key: null }));
    const bodies = [...this.#deps.state.staged.listOlderThan(minAgeMs, this.#deps.clock.monotonicNow()), ...orphans];
    const listed = new Set(bodies.map(({ bodyId }) => bodyId));
    return [...bodies, ...this.#deps.bodies.displaced.listBodies().filter(({ bodyId }) => !listed.has(bodyId))];
  }

  /** Deletes those of the bodies that `listUnreferenced` would still return. */
  async dropUnreferenced(bodies: readonly UnreferencedBody[], minAgeMs: number): Promise<void> {
    if (bodies.length === 0) return;
    const bodyIds = new Set(bodies.map(({ bodyId }) => bodyId));
    const discards = this.#deps.state.staged
      .listOlderThan(minAgeMs, this.#deps.clock.monotonicNow())
      .filter(({ bodyId }) => bodyIds.has(bodyId))
      .map(({ bodyId, key }) => this.#discardStaged(key ?? NO_KEY, bodyId));
    const { displaced } = this.#deps.bodies;
    const drops = [...bodyIds].filter((id) => displaced.mayHave(id)).map((id) => displaced.drop(id));
    await Promise.all([...discards, ...drops, this.#deps.bodies.files.removeOrphans([...bodyIds], minAgeMs)]);
  }

  /** Keeps the body if it is staged again, pinned or accepted while the key's entry loads. */
  #discardStaged(key: ObjectKey, bodyId: BodyId): Promise<void> {
    const staged = this.#deps.state.staged.peek(bodyId);
    return this.#deps.state.index.hold(key, async () => {
      if (this.#deps.state.staged.peek(bodyId) === staged)
        await this.#deps.changes.commit({ kind: 'discard-body', key, bodyId }, null, 'none');
    });
  }

  /** Returns the accepted records, readable or not, that reference these bodies or a link to one. Confirms them. */
  async findReferences(
    bodies: readonly UnreferencedBody[],
    links: 'damaged' | 'any' = 'damaged',
  ): Promise<readonly BodyReference[]> {
    if (links === 'any' || this.#deps.bodyStore.isTakingInventory) {
      const references = await this.#deps.bodies.references.find(bodies, 'all');
      for (const { key, bodyId } of references)
        await this.#deps.state.index.hold(key, async () => this.#deps.bodyStore.confirmBody(key, bodyId));
      if (links === 'any') return references;
    }
    const { bodyRepair } = this.#deps;
    const isWanted = bodyRepair.mayNeedRemains() ? bodyRepair.needsRemains.bind(bodyRepair) : undefined;
    return this.#deps.bodies.references.find(bodies, isWanted);
  }

  /**
   * Offers what this node has of `source` under the ID of `link`, which has the same data and is damaged on some
   * replica. Disk errors propagate.
   *
   * @returns False if `source` is only another name of the link's file, so that deleting it loses nothing.
   */
  shareRemains(source: UnreferencedBody, link: BodyReference): Promise<boolean> {
    const key = source.key ?? link.key;
    const { bodyId } = source;
    return this.#deps.state.index.hold([source.key ?? NO_KEY, link.key], async () => {
      // Under the link's key, the sweeper would look for the source's claims in the wrong register.
      await this.#deps.bodies.inline.moveToFile({ key: source.key ?? NO_KEY, bodyId });
      return await this.#deps.bodies.shareRemains({ key, bodyId }, link);
    });
  }

  /**
   * Returns the bodies that have displaced shards, if an accepted record references them. If there are many, each call
   * moves on to others, and so does `listUnreferenced`.
   */
  async findDisplacedBodies(): Promise<readonly BodyReference[]> {
    const { displaced } = this.#deps.bodies;
    await displaced.advanceOverflow();
    const references = await this.#deps.bodies.references.find(displaced.listBodies());
    for (const { bodyId, key } of references) displaced.setKey(bodyId, key);
    return references;
  }

  /** The caller must have shown that they are spare (C8). Disk errors propagate. */
  dropDisplacedShards(bodyId: BodyId, indexes: readonly number[]): Promise<void> {
    return this.#deps.bodies.displaced.drop(bodyId, indexes);
  }

  /** Returns the size of the staged bodies, orphans and displaced shards, and of the files kept for the operator. */
  async measureUnusedSpace(): Promise<{ readonly unreferencedBytes: number; readonly setAsideBytes: number }> {
    const { disk, directory, logName } = this.#deps;
    const paths = this.#deps.bodies.files
      .listOrphans(0)
      .flatMap((id) => [getBodyPath(directory, id), getStagedPath(directory, id)])
      .concat(this.#deps.bodies.displaced.listPaths());
    return {
      unreferencedBytes: this.#deps.state.staged.sumBytes() + (await sumFileSizes(disk, paths)),
      setAsideBytes: await sumFileSizes(disk, await listSetAsideDirectories(disk, directory, logName)),
    };
  }
}
