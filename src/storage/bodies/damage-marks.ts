/**
 * Records which bodies are known to be corrupt. Such a body stays in place and keeps serving its intact chunks until
 * a rebuilt one replaces it, but it does not count as a stored replica. No other class knows where a mark is kept.
 *
 * A mark starts in memory, where it can be found without a key, and as an empty file, `repair/<body ID>.<kind>`, so
 * that a restart resumes the repair. Writing that file is best effort: the next read or scrub restores a lost mark, and
 * verification clears a stale one. No mark may be dropped, or a partial copy would count as a replica, so those beyond
 * a limit move into the index entries. A staged body has no entry, but their number is limited too.
 *
 * The caller must hold the keys that it passes. Source: protocol#corruption.
 */
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { isValidId, type BodyId } from '../../common/domain/ids.ts';
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { isInlineShard, type BodyLocation } from '../index/staged-bodies.ts';
import type { StoreState } from '../index/store-state.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';
import type { DamageKind, LogRecord } from '../log/log-record.ts';
import { getRepairDirectory } from './body-format.ts';
import type { BodyReference, BodyReferences } from './body-references.ts';
import { removeIfExists } from '../io/disk-errors.ts';

export interface DamageMarksDeps {
  readonly disk: Disk;
  readonly state: StoreState;
  readonly locate: (key: ObjectKey, bodyId: BodyId) => BodyLocation | null;
  readonly forgetVerified: (bodyId: BodyId) => void;
  /** For these two, see `LocalStoreDeps`. */
  readonly onCorruption: (detail: string, key: ObjectKey | null, cause?: 'body') => void;
  readonly onBodyDamaged?: (bodyId: BodyId) => void;
  /** Applies the record at once, unless the store rejects new changes. Resolves when it is durable. */
  readonly logMark: (record: Extract<LogRecord, { kind: 'mark-body' }>) => Promise<void>;
}

export interface DamageMark {
  readonly kind: DamageKind;
  /** Offset of the read that failed. 0 after a restart, and for a mark in the index. */
  readonly offset: number;
}

/**
 * Loads the marks, and removes the temporary links that a crash left in the same directory.
 *
 * @param names - The files in `repair/`.
 */
export async function loadDamageMarks(
  disk: Disk,
  directory: string,
  names: readonly string[],
): Promise<ReadonlyMap<BodyId, DamageMark>> {
  const marks = new Map<BodyId, DamageMark>();
  for (const name of names) {
    const [id = '', kind] = name.split('.');
    if (!isValidId(id)) continue;
    if (kind === 'link') await disk.remove(`${getRepairDirectory(directory)}/${name}`).catch(() => undefined);
    if (kind === 'corrupt' || kind === 'mismatch') marks.set(id as BodyId, { kind, offset: 0 });
  }
  return marks;
}

export const CORRUPT: DamageMark = { kind: 'corrupt', offset: 0 };
export const MISMATCH: DamageMark = { kind: 'mismatch', offset: 0 };
const MARKS: Readonly<Record<DamageKind, DamageMark>> = { corrupt: CORRUPT, mismatch: MISMATCH };

export class DamageMarks {
  readonly #deps: DamageMarksDeps;
  readonly #directory: string;
  readonly #marksMax: number;
  readonly #marks = new Map<BodyId, DamageMark>();
  readonly #fileUpdates = new SerialQueue();
  /** The inline bodies with a mark in memory. */
  readonly #corruptInline = new Map<ObjectKey, BodyId>();
  /** The shards that have been marked in memory. `countCorruptShards` removes those that no longer are. */
  readonly #corruptShards = new Set<BodyId>();

  /** @param directory - The node's data directory. */
  constructor(deps: DamageMarksDeps, directory: string, marksMax: number) {
    this.#deps = deps;
    this.#directory = getRepairDirectory(directory);
    this.#marksMax = marksMax;
  }

  /** Whether any body is known to be corrupt or missing. */
  get hasDamage(): boolean {
    return this.#marks.size > 0 || this.#deps.state.index.totals.missingBodies > 0;
  }

  /** Without a key, it misses a mark in the index. */
  get(key: ObjectKey | null, bodyId: BodyId): DamageMark | undefined {
    if (!this.hasDamage) return undefined;
    const mark = this.#marks.get(bodyId);
    const damage = this.#findIndexed(key, bodyId);
    return damage === undefined || (mark !== undefined && damage !== 'mismatch') ? mark : MARKS[damage];
  }

  isPartial(key: ObjectKey, bodyId: BodyId): boolean {
    return this.get(key, bodyId) !== undefined && this.#deps.locate(key, bodyId) !== null;
  }

  /** Whether no chunk of a body whose key is unknown can be trusted. Any may be, while the index has such marks. */
  mayMismatch(bodyId: BodyId): boolean {
    return this.#marks.get(bodyId)?.kind === 'mismatch' || this.#deps.state.index.totals.mismatches > 0;
  }

  /** Counts the shards of accepted records that are known to be corrupt. A deleted shard loses its mark. */
  countCorruptShards(): number {
    let count = 0;
    for (const bodyId of this.#corruptShards) {
      if (!this.#marks.has(bodyId)) this.#corruptShards.delete(bodyId);
      else if (this.#deps.state.staged.peek(bodyId) === null) count++;
    }
    return count;
  }

  trackIfCorruptShard(key: ObjectKey, bodyId: BodyId): void {
    if (this.#marks.has(bodyId) && this.#deps.locate(key, bodyId)?.shard !== undefined) this.#corruptShards.add(bodyId);
  }

  /** Marks a body if it still has its file, and reports new damage. `key` may be null for a staged body. */
  markFile(key: ObjectKey | null, bodyId: BodyId, mark: DamageMark, problem: string): void {
    if (key === null) return void this.#record(key, bodyId, mark);
    if (this.#deps.locate(key, bodyId)?.at !== BODY_IN_FILE) return;
    this.#deps.forgetVerified(bodyId);
    const isNew = this.#record(key, bodyId, mark);
    this.trackIfCorruptShard(key, bodyId);
    if (isNew) this.#deps.onCorruption(`the file of body ${bodyId} ${problem}`, key);
  }

  /** Returns whether the damage is new. A staged full copy is dropped instead, because no record needs its bytes. */
  markInline(key: ObjectKey, bodyId: BodyId, at: number, mark: DamageMark): boolean {
    const { state, locate } = this.#deps;
    const location = locate(key, bodyId);
    if (location?.at !== at) return false;
    if (location.shard === undefined && state.index.find(key)?.bodyAt !== at) {
      state.markBodyLost(key, bodyId, at);
      return true;
    }
    const isNew = this.#record(key, bodyId, mark);
    if (this.#marks.has(bodyId)) this.#corruptInline.set(key, bodyId);
    this.trackIfCorruptShard(key, bodyId);
    return isNew;
  }

  markWrongShard(key: ObjectKey, bodyId: BodyId): void {
    const at = this.#deps.locate(key, bodyId)?.at ?? BODY_IN_FILE;
    if (at === BODY_IN_FILE) this.markFile(key, bodyId, MISMATCH, 'does not match the other shards');
    else if (this.markInline(key, bodyId, at, MISMATCH))
      this.#deps.onCorruption(`the body at log position ${at} does not match the other shards`, key);
  }

  /** Returns whether the damage is new. */
  #record(key: ObjectKey | null, bodyId: BodyId, mark: DamageMark): boolean {
    const damage = this.#findIndexed(key, bodyId);
    const isIndexed = damage === mark.kind || damage === 'mismatch';
    const isNew = !isIndexed && this.add(bodyId, mark) && damage === undefined;
    if (key !== null) this.moveIfExcess(key, bodyId);
    if (isNew) this.#deps.onBodyDamaged?.(bodyId);
    return isNew;
  }

  /** Adds a mark without a report. Returns false if the body already had one. A `mismatch` is never downgraded. */
  add(bodyId: BodyId, mark: DamageMark): boolean {
    const { disk } = this.#deps;
    const previous = this.#marks.get(bodyId);
    if (previous?.kind !== 'mismatch') this.#marks.set(bodyId, mark);
    if (previous?.kind !== this.#marks.get(bodyId)?.kind)
      this.#updateFiles(async () => {
        await disk.makeDirectory(this.#directory);
        await (await disk.open(`${this.#directory}/${bodyId}.${mark.kind}`, 'create')).close();
      });
    return previous === undefined;
  }

  /** Replaces the mark of a body that has a new file. */
  reset(bodyId: BodyId, isPartial: boolean): void {
    if (!isPartial || this.#marks.get(bodyId)?.kind !== 'corrupt') this.#delete(bodyId);
    if (isPartial) this.add(bodyId, CORRUPT);
  }

  /** Without a key, it leaves a mark in the index. */
  clear(key: ObjectKey | null, bodyId: BodyId): void {
    if (key !== null && this.#findIndexed(key, bodyId) !== undefined) void this.#logMark(key, bodyId, null);
    this.#delete(bodyId);
  }

  /** Moves the body's mark to the index if there are too many in memory. If that fails, the next scrub tries again. */
  moveIfExcess(key: ObjectKey, bodyId: BodyId): void {
    const { state } = this.#deps;
    const kind = this.#marks.get(bodyId) && this.get(key, bodyId)?.kind;
    if (kind === undefined || state.staged.peek(bodyId) !== null || !state.bodies.hasAcceptedBody(key, bodyId)) return;
    // A mismatch in the index makes every link suspect (`mayMismatch`), so those get more room.
    if (this.#marks.size <= this.#marksMax * (kind === 'mismatch' ? 2 : 1) && !this.#findIndexed(key, bodyId)) return;
    const commit = this.#logMark(key, bodyId, kind);
    if (this.#findIndexed(key, bodyId) !== kind) return;
    this.#deps.forgetVerified(bodyId);
    this.#delete(bodyId, commit);
    this.#corruptShards.delete(bodyId);
    if (this.#corruptInline.get(key) === bodyId) this.#corruptInline.delete(key);
  }

  /** Removes the marks of the bodies that have left the index. */
  takeStaged(): void {
    const { state } = this.#deps;
    if (state.stagedMarks.size === 0) return;
    for (const [bodyId, { key, damage }] of state.stagedMarks) {
      const at = state.staged.peek(bodyId)?.at;
      if (at !== undefined) this.add(bodyId, MARKS[damage]);
      if (at !== undefined && at !== BODY_IN_FILE) this.#corruptInline.set(key, bodyId);
    }
    state.stagedMarks.clear();
  }

  /** Call it after a log record has been applied. It may have removed a marked body, or given one an index entry. */
  onApplied(record: LogRecord): void {
    if (this.#marks.size === 0 && this.#corruptInline.size === 0) return;
    if (record.kind === 'stage') this.#delete(record.bodyId);
    const hasKey = record.kind === 'accept' || record.kind === 'discard-body';
    for (const key of hasKey ? [record.key] : record.kind === 'drop-registers' ? record.keys : []) {
      const bodyId = this.#corruptInline.get(key);
      if (bodyId === undefined || this.isPartial(key, bodyId)) continue;
      this.#corruptInline.delete(key);
      this.#delete(bodyId);
    }
    if (record.kind === 'body-file') this.moveIfExcess(record.key, record.bodyId);
    if (record.kind === 'accept' && record.record.kind === 'object')
      this.moveIfExcess(record.key, record.record.body.bodyId);
  }

  /** Adds the marks that are on disk, and those for the damage that replay has found. Returns the ones to `resolve`. */
  restore(loaded: ReadonlyMap<BodyId, DamageMark>, corruptInline: readonly BodyReference[]): Map<BodyId, DamageMark> {
    const marks = new Map(loaded);
    for (const [bodyId, mark] of marks) this.#marks.set(bodyId, mark);
    this.takeStaged();
    for (const { key, bodyId } of corruptInline) {
      marks.delete(bodyId);
      this.add(bodyId, CORRUPT);
      this.#reportInline(key, bodyId);
    }
    return marks;
  }

  /** Reports the records of the marks that an earlier process has left, and removes the marks that have no body. */
  async resolve(marks: Map<BodyId, DamageMark>, finder: BodyReferences, isStopped: () => boolean): Promise<void> {
    if (marks.size === 0) return;
    const { state } = this.#deps;
    // A search that has hit a gap is repeated, and then takes this path.
    const hasGap = state.index.tables.hasLostRows;
    const deleteUnlessStaged = (bodyId: BodyId): void => {
      // The search skips discarded registers, whose bodies have yet to become staged.
      if (hasGap || state.index.discards.spans.length > 0) return;
      const isUnchanged = this.#marks.get(bodyId) === marks.get(bodyId);
      const staged = state.staged.peek(bodyId);
      if (isUnchanged && staged?.at !== BODY_IN_FILE && !isInlineShard(staged)) this.#delete(bodyId);
    };
    const references = hasGap
      ? await finder.findReadable(marks)
      : await finder.find(Array.from(marks.keys(), (bodyId) => ({ bodyId, key: null })));
    if (isStopped()) return;
    const referenced = new Set(references.map(({ bodyId }) => bodyId));
    for (const bodyId of marks.keys()) if (!referenced.has(bodyId)) deleteUnlessStaged(bodyId);
    for (const { key, bodyId } of references)
      await state.index.hold(key, () => {
        if (isStopped() || !this.#marks.has(bodyId)) return;
        if (!state.bodies.hasAcceptedBody(key, bodyId)) return deleteUnlessStaged(bodyId);
        this.trackIfCorruptShard(key, bodyId);
        if (!state.bodies.isBodyAt(key, bodyId, BODY_IN_FILE)) this.#reportInline(key, bodyId);
        else this.#deps.onCorruption(`the file of body ${bodyId} is corrupt`, key);
        this.moveIfExcess(key, bodyId);
      });
  }

  /** Waits for the changes of files that have started so far. Never rejects. */
  flush(): Promise<void> {
    return this.#fileUpdates.drain();
  }

  #reportInline(key: ObjectKey, bodyId: BodyId): void {
    this.#corruptInline.set(key, bodyId);
    this.#deps.onCorruption(`checksum mismatch in the inline body ${bodyId}`, key);
  }

  #findIndexed(key: ObjectKey | null, bodyId: BodyId): DamageKind | undefined {
    const { state, locate } = this.#deps;
    if (key === null || state.index.totals.missingBodies === 0) return undefined;
    // A staged copy is read instead of the one that the entry describes.
    const entry = locate(key, bodyId) === state.staged.peek(bodyId) ? null : state.index.findStored(key);
    return entry?.bodyId === bodyId ? entry.damage : undefined;
  }

  /** The caller need not await the result. */
  #logMark(key: ObjectKey, bodyId: BodyId, damage: DamageKind | null): Promise<void> {
    const commit = this.#deps.logMark({ kind: 'mark-body', key, bodyId, damage });
    commit.catch(() => undefined);
    return commit;
  }

  /** @param whenMoved - Resolves when the index has the mark durably. The file stays until then. */
  #delete(bodyId: BodyId, whenMoved?: Promise<void>): void {
    if (!this.#marks.delete(bodyId)) return;
    this.#updateFiles(async () => {
      if (whenMoved !== undefined) await whenMoved;
      for (const kind of ['corrupt', 'mismatch'])
        await removeIfExists(this.#deps.disk, `${this.#directory}/${bodyId}.${kind}`);
    });
  }

  #updateFiles(change: () => Promise<void>): void {
    this.#fileUpdates
      .run(() => change().then(() => this.#deps.disk.syncDirectory(this.#directory)))
      .catch(() => undefined);
  }
}
