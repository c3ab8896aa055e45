/**
 * The bodies of a store, as its users see them. Unlike `LocalBodies`, it holds the keys, admits writes and converts
 * disk errors.
 */
import type { CodedSize } from '../../common/domain/bodies/body-limits.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { InventoryStatus } from '../bodies/body-inventory.ts';
import { isOutOfSpace, toBodyWriteError } from '../io/disk-errors.ts';
import type { BodyReference } from '../bodies/body-references.ts';
import type { LocalBodies } from '../bodies/local-bodies.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';
import type {
  BodyBytes,
  BodyCheck,
  BodyStore,
  BodyWriter,
  LinkOutcome,
  RegisterStore,
  WriteOrigin,
} from '../io/store.ts';
import type { SpaceGuard } from '../space/space-guard.ts';
import type { StoreState } from '../index/store-state.ts';
import { throwReadError } from '../io/unreadable.ts';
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
  /** Test only: disables part of R17. */
  readonly rules: Partial<Pick<Rules, 'confirmBodies'>> | undefined;
}

export class LocalBodyStore implements BodyStore {
  readonly #deps: LocalBodyStoreDeps;

  constructor(deps: LocalBodyStoreDeps) {
    this.#deps = deps;
  }

  hasBody(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#deps.bodies.has(key, bodyId) || this.#deps.state.bodies.hasEmptyBody(key, bodyId);
  }

  isBodyCached(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#deps.bodies.isCached(key, bodyId);
  }

  confirmBody(key: ObjectKey, bodyId: BodyId): Promise<void> | null {
    if (!this.isUnconfirmed({ key, bodyId })) return null;
    return this.#deps.bodies.inventory.confirm(key, bodyId).catch(throwReadError);
  }

  isUnconfirmed({ key, bodyId }: BodyReference): boolean {
    return this.isTakingInventory && this.#deps.bodies.inventory.isUnconfirmed(key, bodyId);
  }

  /** Whether files may be missing without this store knowing (R17). */
  get isTakingInventory(): boolean {
    return !this.#deps.bodies.inventory.isComplete && this.#deps.rules?.confirmBodies !== false;
  }

  get inventoryStatus(): InventoryStatus | null {
    return this.isTakingInventory ? this.#deps.bodies.inventory.status : null;
  }

  readBody(...args: Parameters<BodyStore['readBody']>): Promise<BodyBytes | null> {
    return this.#deps.state.index.hold(args[0], () => this.#deps.bodies.readAnyLink(...args)).catch(throwReadError);
  }

  readHeldBody(...args: Parameters<BodyStore['readBody']>): Promise<BodyBytes | null> {
    return this.#deps.bodies.readAnyLink(...args).catch(throwReadError);
  }

  mayHaveDisplacedShards(bodyId: BodyId): boolean {
    return this.#deps.bodies.displaced.mayHave(bodyId);
  }

  expectBodyRead(bodyId: BodyId): void {
    this.#deps.bodies.files.handles.expectRead(bodyId);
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
    coded?: CodedSize,
  ): Promise<BodyWriter | 'busy'> {
    const rejection = this.#deps.admission.checkCapacity(origin);
    if (rejection !== null) return Promise.reject(rejection);
    const { inline } = this.#deps.bodies;
    if (coded !== undefined && inline.isEnabledFor(coded))
      return Promise.resolve(inline.createWriter({ key, bodyId }, check, origin));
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
