/**
 * The bodies of a store, as its users see them. Unlike `LocalBodies`, it holds the keys, admits writes and converts
 * disk errors.
 */
import type { BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import type { InventoryStatus } from '../bodies/body-inventory.ts';
import { isOutOfSpace, toBodyWriteError } from '../io/disk-errors.ts';
import { isFullyStored, type BodyReference } from '../bodies/body-references.ts';
import type { LocalBodies } from '../bodies/local-bodies.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';
import { scanSuspectBodies } from '../index/range-walk.ts';
import type {
  BodyBytes,
  BodyCheck,
  BodyIdentity,
  BodyWriter,
  DamagedChunk,
  LinkOutcome,
  WriteOrigin,
  RegisterStore,
  BodyStore,
} from '../io/store.ts';
import type { SpaceGuard } from '../space/space-guard.ts';
import type { StoreState } from '../index/store-state.ts';
import { isUnreadable, throwReadError } from '../io/unreadable.ts';
import type { Admission } from './admission.ts';
import type { ChangeWriter } from './change-writer.ts';
import type { LocalPins } from './local-pins.ts';

export interface LocalBodyStoreDeps {
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  readonly changes: ChangeWriter;
  readonly admission: Admission;
  readonly space: SpaceGuard;
  readonly bodies: LocalBodies;
  readonly registers: RegisterStore;
  readonly pins: LocalPins;
  /** Test only: disables parts of C8 or R17. */
  readonly rules: Partial<Pick<Rules, 'keepLinked' | 'confirmBodies'>> | undefined;
}

export class LocalBodyStore implements BodyStore {
  readonly #deps: LocalBodyStoreDeps;

  constructor(deps: LocalBodyStoreDeps) {
    this.#deps = deps;
  }

  hasBody(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#deps.bodies.has(key, bodyId) || this.#deps.state.bodies.hasEmptyBody(key, bodyId);
  }

  hasPartialBody(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#deps.bodies.marks.isPartial(key, bodyId);
  }

  isBodyCached(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#deps.bodies.isCached(key, bodyId);
  }

  describeBody(key: ObjectKey, bodyId: BodyId): Promise<RecordBody | null> {
    return this.#deps.state.index.hold(key, () => this.#deps.bodies.describe(key, bodyId)).catch(throwReadError);
  }

  confirmBody(key: ObjectKey, bodyId: BodyId): Promise<void> | null {
    if (!this.#isUnconfirmed({ key, bodyId })) return null;
    return this.#deps.bodies.inventory.confirm(key, bodyId).catch(throwReadError);
  }

  #isUnconfirmed({ key, bodyId }: BodyReference): boolean {
    return this.isTakingInventory && this.#deps.bodies.inventory.isUnconfirmed(key, bodyId);
  }

  /** Whether files may be missing without this store knowing (R17). */
  get isTakingInventory(): boolean {
    return !this.#deps.bodies.inventory.isComplete && this.#deps.rules?.confirmBodies !== false;
  }

  get inventoryStatus(): InventoryStatus | null {
    return this.isTakingInventory ? this.#deps.bodies.inventory.status : null;
  }

  async hasDamagedVersion(key: ObjectKey): Promise<boolean> {
    const isDamaged = (body: BodyReference): boolean =>
      this.#isUnconfirmed(body) || (this.mayNeedRemains() && this.needsRemains(body));
    return (this.isTakingInventory || this.mayNeedRemains()) && this.#deps.bodies.references.hasVersion(key, isDamaged);
  }

  mayLackBodies(areSlotsChecked = false): boolean {
    if (areSlotsChecked) return this.#deps.bodies.marks.hasDamage;
    // Whether a shard counts as stored depends on the layout, so no counter covers it.
    return (
      this.#deps.bodies.marks.hasDamage ||
      this.#deps.state.index.totals.fileBodies.some(({ count }, k) => count > 0 && k > 1)
    );
  }

  scanSuspectBodies(after: ObjectKey | null, maxScanned: number): ReturnType<BodyStore['scanSuspectBodies']> {
    return scanSuspectBodies(this.#deps.state.index, after, maxScanned, (key, entry) =>
      this.#deps.bodies.isSuspect(key, entry),
    );
  }

  /** Spares a healthy node the scan of an object's versions. */
  mayNeedRemains(): boolean {
    if (this.#deps.rules?.keepLinked === false) return false;
    const memberCount = this.#deps.state.node.layout?.members.length ?? Infinity;
    return (
      this.#deps.bodies.marks.hasDamage ||
      this.#deps.state.index.totals.fileBodies.some(({ count }, k) => count > 0 && k > memberCount)
    );
  }

  needsRemains(body: BodyReference): boolean {
    return !isFullyStored({ registers: this.#deps.registers, bodies: this }, this.#deps.state.node.layout, body);
  }

  readBody(key: ObjectKey, bodyId: BodyId, offset: number, length: number, size?: number): Promise<BodyBytes | null> {
    return this.#deps.state.index
      .hold(key, () => this.#deps.bodies.readAnyLink(key, bodyId, offset, length, size))
      .catch(throwReadError);
  }

  readDamagedChunk(key: ObjectKey, bodyId: BodyId, offset: number, length: number): Promise<DamagedChunk | null> {
    return this.#deps.state.index
      .hold(key, () => this.#deps.bodies.readDamaged(key, bodyId, offset, length))
      .catch(throwReadError);
  }

  listDisplacedShards(bodyId: BodyId): Promise<readonly number[]> {
    return this.#deps.bodies.displaced.listIndexes(bodyId).catch(throwReadError);
  }

  readDisplacedShard(...args: Parameters<BodyStore['readDisplacedShard']>): Promise<BodyBytes | null> {
    return this.#deps.bodies.displaced.read(...args).catch(throwReadError);
  }

  readDamagedDisplacedChunk(...args: Parameters<BodyStore['readDisplacedShard']>): Promise<DamagedChunk | null> {
    return this.#deps.bodies.displaced.readDamaged(...args).catch(throwReadError);
  }

  expectBodyRead(bodyId: BodyId): void {
    this.#deps.bodies.files.expectRead(bodyId);
  }

  invalidateBodyHandle(key: ObjectKey, bodyId: BodyId): void {
    this.#deps.bodies.invalidateHandle(key, bodyId);
  }

  markWrongShard(key: ObjectKey, bodyId: BodyId): void {
    this.#deps.bodies.marks.markWrongShard(key, bodyId);
  }

  stage(key: ObjectKey, bodyId: BodyId, bytes: Buffer, origin: WriteOrigin = 'replica'): Promise<void> {
    if (!this.#deps.state.index.isHeld(key))
      return this.#deps.state.index.hold(key, () => this.stage(key, bodyId, bytes, origin));
    // A PREPARE can arrive after repair has copied its record. The sweeper could not remove a second copy.
    if (this.#deps.state.bodies.hasAcceptedBody(key, bodyId) && this.hasBody(key, bodyId))
      return this.#deps.registers.whenDurable(key);
    return this.#deps.changes.commit({ kind: 'stage', key, bodyId }, bytes, key, origin);
  }

  openBody(
    key: ObjectKey,
    bodyId: BodyId,
    check: BodyCheck,
    origin: WriteOrigin = 'replica',
    codedSize = Infinity,
  ): Promise<BodyWriter | 'busy'> {
    const rejection = this.#deps.admission.checkCapacity(origin);
    if (rejection !== null) return Promise.reject(rejection);
    const { inline } = this.#deps.bodies;
    if (inline.isEnabledFor(codedSize)) return Promise.resolve(inline.createWriter({ key, bodyId }, check, origin));
    const open = (): Promise<BodyWriter | 'busy'> => this.#deps.bodies.openWriter(key, bodyId, check, origin);
    return this.#runWithReserve(origin, open, () => this.#deps.space.fitsFileWithoutBallast);
  }

  linkBody(...args: Parameters<BodyStore['linkBody']>): Promise<LinkOutcome> {
    const [key, sourceKey, , newBodyId] = args;
    return this.#deps.bodies.links.share(newBodyId, () =>
      this.#deps.state.index.hold([key, sourceKey], () => this.#linkBody(...args)),
    );
  }

  async #linkBody(
    key: ObjectKey,
    sourceKey: ObjectKey,
    sourceBodyId: BodyId,
    newBodyId: BodyId,
    origin: WriteOrigin = 'replica',
  ): Promise<LinkOutcome> {
    const confirming = this.confirmBody(key, newBodyId);
    if (confirming !== null) await confirming;
    if (this.#deps.bodies.locate(key, newBodyId) === null) {
      const rejection = this.#deps.log.failure ?? this.#deps.admission.checkChange(true, origin);
      if (rejection !== null) throw rejection;
      const link = (): Promise<LinkOutcome> =>
        this.#deps.bodies.links.link(key, sourceKey, sourceBodyId, newBodyId, origin);
      const outcome = await this.#runWithReserve(origin, link).catch((error: unknown) => {
        throw toBodyWriteError(error);
      });
      if (outcome !== 'stored') return outcome;
    }
    // An earlier call or a download may have staged the body, in a batch that is still in flight.
    await this.#deps.registers.whenDurable(key);
    return 'stored';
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

  /** Runs a file operation. If it is out of space but helps to free some, releases ballast and runs it again. */
  async #runWithReserve<T>(origin: WriteOrigin, operation: () => Promise<T>, mayFit = (): boolean => true): Promise<T> {
    try {
      return await operation();
    } catch (error) {
      const mayRelease = origin === 'frees-space' && isOutOfSpace(error) && mayFit();
      if (!mayRelease || !(await this.#deps.space.releaseBallast())) throw error;
      return this.#runWithReserve(origin, operation, mayFit);
    }
  }

  async discardBody(key: ObjectKey, bodyId: BodyId): Promise<void> {
    // The coordinator needs only a quorum of links, so its discard can overtake the link on a slow replica.
    await this.#deps.bodies.links.waitForLink(bodyId);
    await this.#deps.state.index.hold(key, async () => {
      this.#deps.pins.deferDiscard(key, bodyId);
      if (this.#deps.state.bodies.isDiscardable(key, bodyId))
        await this.#deps.changes.commit({ kind: 'discard-body', key, bodyId }, null, key);
    });
  }
}
