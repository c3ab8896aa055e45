/** The part of a store that only repair, and reads that have found damage, use. See `BodyRepairStore`. */
import { isSameShard } from '../../common/domain/bodies/erasure-code.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import { UNKNOWN_DIGEST, type RecordBody } from '../../common/domain/registers/stored-object.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { computeBodyDigest } from '../../common/encoding/body-digest.ts';
import { getWholeSize } from '../bodies/body-format.ts';
import { isFullyStored, type BodyReference } from '../bodies/body-references.ts';
import { scanSuspectBodies } from '../index/range-walk.ts';
import type { BodyBytes, BodyIdentity, BodyRepairStore, DamagedChunk, WriteOrigin } from '../io/store.ts';
import { isUnreadable, throwReadError } from '../io/unreadable.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';
import type { LocalBodyStore, LocalBodyStoreDeps } from './local-body-store.ts';

export interface LocalBodyRepairDeps extends Pick<LocalBodyStoreDeps, 'log' | 'state' | 'admission' | 'bodies'> {
  readonly store: { readonly registers: LocalBodyStoreDeps['registers']; readonly bodies: LocalBodyStore };
  readonly self: NodeId;
  /** Test only: disables part of C8. */
  readonly rules: Partial<Pick<Rules, 'keepLinked'>> | undefined;
}

export class LocalBodyRepair implements BodyRepairStore {
  readonly #deps: LocalBodyRepairDeps;

  constructor(deps: LocalBodyRepairDeps) {
    this.#deps = deps;
  }

  describeBody(key: ObjectKey, bodyId: BodyId): Promise<RecordBody | null> {
    return this.#deps.state.index.hold(key, () => this.#describe(key, bodyId)).catch(throwReadError);
  }

  async #describe(key: ObjectKey, bodyId: BodyId): Promise<RecordBody | null> {
    const { bodies } = this.#deps;
    const location = bodies.locate(key, bodyId);
    if (location === null) return null;
    const { at, size, shard } = location;
    if (at === BODY_IN_FILE) {
      const metadata = await bodies.files.handles.readMetadata(bodyId);
      if (metadata === null || !isSameShard(metadata.shard, shard)) return null;
      // A shard that was inline has lost the size of its body along with the digest.
      if (shard !== undefined && metadata.digest === UNKNOWN_DIGEST) return null;
      const coding = shard && { size: getWholeSize(metadata), dataShards: shard.dataShards };
      return { bodyId, size, digest: metadata.digest, where: 'file', chunkCrcs: [], ...coding };
    }
    const stored = shard === undefined ? await bodies.read(key, bodyId, 0, size) : null;
    // Only the record tells the algorithm of an inline body.
    return (
      stored && { bodyId, size, digest: computeBodyDigest('SHA256', stored.bytes), where: 'inline', chunkCrcs: [] }
    );
  }

  hasPartialBody(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#deps.bodies.marks.isPartial(key, bodyId);
  }

  async hasDamagedVersion(key: ObjectKey): Promise<boolean> {
    const { store, bodies } = this.#deps;
    const isDamaged = (body: BodyReference): boolean =>
      store.bodies.isUnconfirmed(body) || (this.mayNeedRemains() && this.needsRemains(body));
    return (store.bodies.isTakingInventory || this.mayNeedRemains()) && bodies.references.hasVersion(key, isDamaged);
  }

  mayLackBodies(areSlotsChecked = false): boolean {
    // Whether a shard counts as stored depends on the layout, so no counter covers it.
    return this.#deps.bodies.marks.hasDamage || (!areSlotsChecked && this.#hasMoreDataShards(1));
  }

  /** Spares a healthy node the scan of an object's versions. */
  mayNeedRemains(): boolean {
    const { bodies, rules } = this.#deps;
    return rules?.keepLinked !== false && (bodies.marks.hasDamage || this.#hasMoreDataShards(this.#memberCount));
  }

  needsRemains(body: BodyReference): boolean {
    return !isFullyStored(this.#deps.store, this.#deps.state.node.layout, body);
  }

  #hasMoreDataShards(limit: number): boolean {
    return this.#deps.state.index.totals.fileBodies.some(({ count }, k) => count > 0 && k > limit);
  }

  get #memberCount(): number {
    return this.#deps.state.node.layout?.members.length ?? Infinity;
  }

  scanSuspectBodies(after: ObjectKey | null, maxScanned: number): ReturnType<BodyRepairStore['scanSuspectBodies']> {
    const { state, self, bodies } = this.#deps;
    return scanSuspectBodies(state.index, after, maxScanned, (key, { bodyId, bodyAt, size, shard, damage }) => {
      if (bodyId === null || size === 0) return false;
      if (damage !== undefined || bodies.marks.get(null, bodyId) !== undefined) return true;
      if (bodyAt === 0 || state.staged.peek(bodyId) !== null) return true;
      return (shard?.dataShards ?? 0) > this.#memberCount || state.bodies.isForeignShard(self, key, shard);
    });
  }

  readDamagedChunk(...args: Parameters<BodyRepairStore['readDamagedChunk']>): Promise<DamagedChunk | null> {
    return this.#deps.state.index.hold(args[0], () => this.#deps.bodies.readDamaged(...args)).catch(throwReadError);
  }

  listDisplacedShards(bodyId: BodyId): Promise<readonly number[]> {
    return this.#deps.bodies.displaced.listIndexes(bodyId).catch(throwReadError);
  }

  readDisplacedShard(...args: Parameters<BodyRepairStore['readDisplacedShard']>): Promise<BodyBytes | null> {
    return this.#deps.bodies.displaced.read(...args).catch(throwReadError);
  }

  readDamagedDisplacedChunk(...args: Parameters<BodyRepairStore['readDisplacedShard']>): Promise<DamagedChunk | null> {
    return this.#deps.bodies.displaced.readDamaged(...args).catch(throwReadError);
  }

  /** Keeps the handle of a replaced body, because a download in progress could not reopen its file. */
  invalidateBodyHandle(key: ObjectKey, bodyId: BodyId): void {
    if (this.#deps.bodies.locate(key, bodyId) !== null) this.#deps.bodies.files.handles.distrust(bodyId);
  }

  markWrongShard(key: ObjectKey, bodyId: BodyId): void {
    this.#deps.bodies.marks.markWrongShard(key, bodyId);
  }

  async linkIdenticalBody(
    key: ObjectKey,
    body: BodyIdentity,
    origin: WriteOrigin = 'replica',
    sources: 'files' | 'all' = 'files',
  ): Promise<boolean | 'busy'> {
    const { links, inline } = this.#deps.bodies;
    const link = async (): Promise<boolean | 'busy'> =>
      (await links.linkIdentical(key, body)) || (sources === 'all' && (await inline.linkIdentical(key, body, origin)));
    const failure = body.dataShards === undefined ? false : 'busy';
    if ((this.#deps.log.failure ?? this.#deps.admission.checkChange(true, origin)) !== null) return failure;
    // A retry cannot get past a bad sector.
    return this.#deps.state.index.hold(key, link).catch((error: unknown) => (isUnreadable(error) ? false : failure));
  }

  async linkPartialBody(key: ObjectKey, body: BodyIdentity, origin: WriteOrigin = 'replica'): Promise<void> {
    if ((this.#deps.log.failure ?? this.#deps.admission.checkChange(true, origin)) === null)
      await this.#deps.state.index
        .hold(key, () => this.#deps.bodies.links.linkPartial(key, body))
        .catch(() => undefined);
  }
}
