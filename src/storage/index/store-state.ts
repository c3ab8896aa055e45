/**
 * The store's state, derived from log records: one Paxos register per key, object names, watermarks, staged
 * (uncommitted) bodies and node state. A watermark is the minimum Paxos promise of every key in a hash bucket. Fields
 * named `at`, `recordAt` and `bodyAt` are log offsets; a `bodyAt` of 0 means that the body is not stored.
 *
 * Live changes and replay both go through `apply`, so a restart reproduces the same state. A synchronous method that
 * reads an index entry requires its key to be held.
 *
 * Source: protocol#registers, L10, R6, R7, R14.
 */
import { hash } from 'node:crypto';
import { assertNever } from '../../common/domain/errors/assert.ts';
import { getMinCodedBytes, type BodyLimits } from '../../common/domain/bodies/body-limits.ts';
import {
  equalBallots,
  formatBallot,
  maxBallot,
  ZERO_BALLOT,
  type Ballot,
} from '../../common/domain/registers/ballot.ts';
import { type ShardId } from '../../common/domain/bodies/erasure-code.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import { ID_HEX_LENGTH, type BodyId, type NodeId } from '../../common/domain/ids.ts';
import { isLostRecord } from '../../common/domain/registers/lost-record.ts';
import { SYSTEM_PREFIX } from '../../common/domain/registers/partition.ts';
import { mayBeUndone } from '../../common/domain/cluster/restore.ts';
import {
  getKeyPosition,
  MAX_KEY_BITS,
  type ObjectKey,
  type TokenRange,
} from '../../common/domain/cluster/ring-position.ts';
import { ALL_RULES, type Rules } from '../../common/domain/rules.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import {
  keyToBucket,
  findOverlappingBuckets,
  findContainedBuckets,
  spansOverlap,
  type InclusiveSpan,
} from './bucket-table.ts';
import type { DiscardedSpan } from './discards.ts';
import { WatermarkMap } from './watermark-map.ts';
import type { IndexEntry } from './entry-format.ts';
import { BodyLocator, toBodyLocation } from './body-locator.ts';
import { IndexScanner } from './index-scanner.ts';
import { KeyIndex } from './key-index.ts';
import type { AppendResult } from '../log/write-ahead-log.ts';
import { CompactionDebt } from './compaction-debt.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';
import { type DamageKind, listRecordKeys, NO_KEY, type LogRecord } from '../log/log-record.ts';
import { toRegisterSummary } from './range-walk.ts';
import { NodeState } from './node-state.ts';
import type { RegisterSummary, ShardPin, StoreTotals } from '../io/store.ts';
import type { TableSet } from '../tables/table-set.ts';
import { StagedBodies, type BodyLocation, type PinnedShard } from './staged-bodies.ts';

export type PinRules = Pick<Rules, 'retainShard' | 'retainRecord' | 'noExpiry' | 'abortUnproposed' | 'keepPrevious'>;
type PinRecord = Extract<LogRecord, { kind: 'pin' }>;
type AcceptRecord = Extract<LogRecord, { kind: 'accept' | 'lost-record' }>;
type StoredBodyEntry = IndexEntry & { readonly bodyId: BodyId };

export interface StoreStateOptions {
  readonly keyBits: number;
  readonly stagedBodiesMax: number;
  readonly bodies: BodyLimits;
  readonly rules?: PinRules;
}

/** Keys per `drop-discarded` record. */
const DISCARD_BATCH_SIZE = 500;
const NO_BODIES: readonly BodyId[] = [];
const WITHOUT_RECORD = { recordAt: 0, recordBytes: 0 };

export class StoreState {
  readonly index: KeyIndex;
  readonly scanner: IndexScanner;
  readonly staged: StagedBodies;
  readonly bodies: BodyLocator;
  readonly watermarks = new WatermarkMap();
  readonly node = new NodeState();
  readonly debt = new CompactionDebt();
  /** The marks of the bodies that have left the index to become staged or pinned. `DamageMarks` takes them. */
  readonly stagedMarks = new Map<BodyId, { readonly key: ObjectKey; readonly damage: DamageKind }>();
  readonly #workListeners = new Set<() => void>();
  /** Body files that are no longer referenced. */
  #unreferencedBodyFiles = new Set<BodyId>();
  /**
   * Body files that were lost or evicted without a log record, so that replay would restore their entries. Holds
   * 16-bit hashes to bound its size. A false positive only makes an upload use a staging file.
   */
  readonly #forgottenBodyFiles = new Set<number>();
  readonly #keyBits: number;
  readonly #rules: PinRules;
  readonly pinsMax: number;
  /** Counts the replaced records that got no pin, because there were too many. */
  skippedPins = 0;
  /** See `LocalReplica.getRevision`. System records do not count, because every scan writes some. */
  revision = 0;
  /** See `PinStore.setPinListener`. */
  onPin: (() => void) | null = null;
  /** Called after a body has got a file or a record, or has moved from the index to the staged bodies. */
  onBodyReference: ((key: ObjectKey, bodyId: BodyId) => void) | null = null;
  /** Called when a shard to retain has become a file that the state does not name. */
  onShardOverflow: (() => void) | null = null;
  /** See `StagedBodies.listExcessShards`. It must not use the store synchronously. */
  onExcessShard: (() => void) | null = null;
  /** Called when a staged or pinned inline shard is deleted. */
  onInlineShardDrop: ((bodyId: BodyId) => void) | null = null;

  constructor(options: StoreStateOptions, tables: TableSet) {
    this.#keyBits = options.keyBits;
    this.index = new KeyIndex(tables, options.keyBits, getMinCodedBytes(options.bodies));
    this.#rules = options.rules ?? ALL_RULES;
    this.pinsMax = options.stagedBodiesMax;
    this.staged = new StagedBodies({
      countMax: options.stagedBodiesMax,
      limits: options.bodies,
      expiresPins: !this.#rules.noExpiry,
      onEvict: (bodyId, { at }) => {
        if (at === BODY_IN_FILE) this.#forgottenBodyFiles.add(hashBodyId(bodyId));
      },
      onOverflow: (bodyId) => {
        this.stagedMarks.delete(bodyId);
        this.#forgottenBodyFiles.add(hashBodyId(bodyId));
        this.onShardOverflow?.();
      },
      onExcess: () => this.onExcessShard?.(),
      onDrop: (bodyId, { at, shard }) => {
        this.stagedMarks.delete(bodyId);
        if (at === BODY_IN_FILE) this.#unreferencedBodyFiles.add(bodyId);
        else if (shard !== undefined) this.onInlineShardDrop?.(bodyId);
      },
    });
    this.scanner = new IndexScanner(this.index, options.keyBits);
    this.bodies = new BodyLocator(this, options.keyBits, this.#rules);
  }

  /** Must be called just before the record is appended to the log, because it may append base entries. */
  prepare(record: LogRecord): void {
    const isMove = record.kind === 'move-record' || record.kind === 'move-body';
    for (const key of listRecordKeys(record))
      if (isMove) this.index.prepareMove(key);
      else this.index.prepareChange(key);
  }

  /** Like `apply`, without holds or reads. Every record since the checkpoint must pass through it, in order. */
  replay(record: LogRecord, at: AppendResult, bodyBytes: number, now: MonotonicMs): void {
    if (record.kind === 'base-entry') this.index.restoreBaseEntry(record.key, record.value);
    else this.index.runOnMemtables(() => this.apply(record, at, bodyBytes, now));
  }

  /** Applies a record. `at` is its location in the log and `bodyBytes` the size of its inline body. */
  apply(record: LogRecord, at: AppendResult, bodyBytes: number, now: MonotonicMs): void {
    if (this.index.discards.spans.length > 0) for (const key of listRecordKeys(record)) this.#dropIfDiscarded(key, now);
    this.#applyRecord(record, at, bodyBytes, now);
  }

  #applyRecord(record: LogRecord, at: AppendResult, bodyBytes: number, now: MonotonicMs): void {
    switch (record.kind) {
      case 'promise': {
        const promised = this.index.find(record.key)?.promised ?? ZERO_BALLOT;
        this.index.setPromised(record.key, maxBallot(promised, record.ballot));
        if (record.staged !== null) this.staged.add(record.key, record.staged, { at: at.bodyAt, size: bodyBytes }, now);
        return;
      }
      case 'accept':
      case 'lost-record':
        this.#accept(record, at, now);
        return;
      case 'move-record':
        this.index.moveRecord(record.key, record.from, at.recordAt, at.recordBytes);
        return;
      case 'move-body':
        this.#moveBody(record, at.bodyAt);
        return;
      case 'stage':
        this.#addBody(record.key, record.bodyId, { at: at.bodyAt, size: bodyBytes, shard: record.shard }, now);
        return;
      case 'stage-link':
        this.#addBody(record.key, record.bodyId, record, now);
        return;
      case 'watermark':
        for (const buckets of findOverlappingBuckets(record.range, this.#keyBits))
          this.watermarks.raise(buckets, record.watermark);
        return;
      case 'drop-registers':
        for (const key of record.keys) this.#removeRegister(key);
        return;
      case 'drop-discarded':
      case 'base-entry':
      case 'shard-position':
        return;
      case 'purge':
        for (const { key, ballot } of record.entries) {
          this.#removeRegister(key);
          const bucket = keyToBucket(key);
          this.watermarks.raise({ first: bucket, last: bucket }, ballot);
        }
        return;
      case 'adopt-layout':
        this.#discard(record.discards);
        this.index.partialBuckets.clear();
        this.node.adoptLayout(record.layout);
        return;
      case 'layout-paxos-state':
        this.node.slot = record.slot;
        return;
      case 'caught-up':
        this.node.setCaughtUpRanges(record.epoch, record.rangeEnds);
        return;
      case 'promised-bootstrap':
        this.node.promisedBootstrapNode = record.bootstrapNode;
        return;
      case 'peer-position':
        this.node.recordPeerPosition(record.peer, record.bootCount, record.position);
        return;
      case 'abandon-layout':
        this.node.abandonLayout(record.clusterId);
        return;
      case 'ceiling':
        this.node.setPromiseCeiling(record.ballot);
        return;
      case 'body-file':
        this.#unreferencedBodyFiles.delete(record.bodyId);
        this.#addBody(record.key, record.bodyId, { at: BODY_IN_FILE, size: record.size, shard: record.shard }, now);
        this.onBodyReference?.(record.key, record.bodyId);
        return;
      case 'mark-body':
        this.#markBody(record);
        return;
      case 'pin':
        this.#pin(record, now);
        return;
      case 'release-pin':
        this.#releasePin(record, now);
        return;
      case 'discard-body':
        if (this.bodies.isDiscardable(record.key, record.bodyId) || isPinnedCopy(this.staged.getPin(record.bodyId)))
          this.staged.drop(record.bodyId);
        return;
      default:
        assertNever(record);
    }
  }

  /** A file or a shard replaces the body of the accepted record. An inline copy needs another accept for that. */
  #addBody(key: ObjectKey, bodyId: BodyId, location: BodyLocation, now: MonotonicMs): void {
    const { at, shard } = location;
    this.stagedMarks.delete(bodyId);
    const mayReplace = key !== NO_KEY && (at === BODY_IN_FILE || shard !== undefined);
    const entry = mayReplace ? this.index.find(key) : null;
    if (entry?.bodyId === bodyId && (entry.shard === undefined || shard !== undefined))
      this.index.setBodyPosition(key, at, shard);
    else if (key === NO_KEY) this.loadStaged(bodyId, location, now);
    else this.staged.add(key, bodyId, location, now);
  }

  #markBody({ key, bodyId, damage }: LogRecord & { kind: 'mark-body' }): void {
    if (this.bodies.hasAcceptedBody(key, bodyId)) this.index.setDamage(key, damage ?? undefined);
  }

  /** Must precede the step that stages or pins the entry's body. */
  #keepMark(key: ObjectKey, { bodyId, damage }: IndexEntry): void {
    if (bodyId !== null && damage !== undefined) this.stagedMarks.set(bodyId, { key, damage });
  }

  /** Returns the damage of the body that an accept finds at `bodyAt`. */
  #takeMark(previous: IndexEntry | null, body: RecordBody | null, bodyAt: number): DamageKind | undefined {
    if (body === null || bodyAt === 0) return undefined;
    if (previous?.bodyId === body.bodyId && previous.bodyAt === bodyAt) return previous.damage;
    const mark = this.stagedMarks.size === 0 ? undefined : this.stagedMarks.get(body.bodyId);
    if (mark !== undefined) this.stagedMarks.delete(body.bodyId);
    return mark?.damage;
  }

  #pin(pin: Omit<PinRecord, 'kind'>, pinnedAt: MonotonicMs): void {
    // Replay may have evicted the staged entry, because nothing expires during it.
    this.#unreferencedBodyFiles.delete(pin.bodyId);
    if (this.bodies.hasAcceptedBody(pin.key, pin.bodyId)) return;
    this.staged.pin({ ...pin, pinnedAt });
    this.onBodyReference?.(pin.key, pin.bodyId);
    this.onPin?.();
  }

  #releasePin({ key, bodyId, release }: LogRecord & { kind: 'release-pin' }, now: MonotonicMs): void {
    const pin = this.staged.getPin(bodyId);
    if (pin === null) return;
    if (release === 'delete') return this.staged.drop(bodyId);
    this.staged.delete(bodyId);
    this.staged.add(key, bodyId, pin, now, release === 'retain' && this.#rules.keepPrevious);
  }

  /** Returns the record that pins the shard of node `self`, or null if it is absent or there are too many pins. */
  buildPin(self: NodeId, key: ObjectKey, name: string, bodyId: BodyId, now: MonotonicMs): PinRecord | null {
    const { at = 0, size = 0, shard } = this.bodies.locateBody(key, bodyId, now) ?? {};
    if (shard === undefined || shard.index !== this.bodies.findSlot(self, key)) return null;
    const pin = this.staged.getPin(bodyId);
    const hasRoom = this.staged.getPinTotals().pinnedShards < this.pinsMax || this.bodies.hasAcceptedBody(key, bodyId);
    if (pin === null ? !hasRoom : pin.key !== key) return null;
    if (pin?.wasAccepted === true) return toPinRecord(pin);
    const ballot = this.index.find(key)?.promised ?? ZERO_BALLOT;
    return { kind: 'pin', key, name, bodyId, at, size, shard, ...WITHOUT_RECORD, wasAccepted: false, ballot };
  }

  /** Returns the log records that recreate the pins. */
  snapshotPins(): readonly PinRecord[] {
    return Array.from(this.staged.listPins(), toPinRecord);
  }

  /** A checkpoint does not say which shards were retained, so all of them are. */
  loadStaged(bodyId: BodyId, location: BodyLocation, now: MonotonicMs): void {
    this.staged.add(null, bodyId, location, now, this.#rules.keepPrevious);
  }

  /** Returns whether a restart could count a file of this body as stored, even if the body is not stored now. */
  mayLogNameBodyFile(key: ObjectKey, bodyId: BodyId): boolean {
    const isNamed = this.staged.peek(bodyId) !== null || this.index.findStored(key)?.bodyId === bodyId;
    return isNamed || this.#forgottenBodyFiles.has(hashBodyId(bodyId));
  }

  getTotals(): Omit<StoreTotals, 'logBytes'> {
    const { registers, objects, tombstones, registersWithWork, bodyBytes, fileBodies, missingShards } =
      this.index.totals;
    const pins = this.staged.getPinTotals();
    const { emptyRegisters } = this.index.totals;
    return {
      registers,
      emptyRegisters,
      objects,
      tombstones,
      registersWithWork,
      bodyBytes,
      fileBodies,
      missingShards,
      ...pins,
    };
  }

  /** Marks a corrupt or missing body as not stored. `key` is null for a staged body. */
  markBodyLost(key: ObjectKey | null, bodyId: BodyId, at: number): void {
    if (at === BODY_IN_FILE) this.#forgottenBodyFiles.add(hashBodyId(bodyId));
    if (this.staged.peek(bodyId)?.at === at) this.staged.delete(bodyId);
    if (key === null || !this.bodies.isBodyAt(key, bodyId, at)) return;
    this.index.prepareChange(key);
    this.index.setBodyPosition(key, 0);
  }

  /** Returns and clears the body files that became unreferenced since the last call. */
  takeUnreferenced(): readonly BodyId[] {
    if (this.#unreferencedBodyFiles.size === 0) return NO_BODIES;
    const unreferenced = [...this.#unreferencedBodyFiles];
    this.#unreferencedBodyFiles = new Set();
    return unreferenced;
  }

  getSummary(key: ObjectKey): RegisterSummary | null {
    const entry = this.index.find(key);
    return entry === null ? null : toRegisterSummary(entry);
  }

  getWatermark(key: ObjectKey): Ballot {
    return this.watermarks.get(keyToBucket(key));
  }

  /** Returns the highest watermark among the buckets that overlap the token range. */
  getRangeWatermark(range: TokenRange): Ballot {
    return findOverlappingBuckets(range, this.#keyBits)
      .map((buckets) => this.watermarks.getMax(buckets))
      .reduce(maxBallot);
  }

  subscribeToWork(listener: () => void): () => void {
    this.#workListeners.add(listener);
    return () => void this.#workListeners.delete(listener);
  }

  isAcceptedAt(key: ObjectKey, ballot: Ballot): boolean {
    return equalBallots(this.index.find(key)?.accepted ?? ZERO_BALLOT, ballot);
  }

  /** See `RegisterStore.purgeTombstones`. */
  isPurgeableAt(key: ObjectKey, ballot: Ballot): boolean {
    const entry = this.index.find(key);
    if (entry === null || !equalBallots(entry.promised, ballot)) return false;
    // The shard sweeper needs the promise to decide on a pin (C4).
    if (entry.kind === 'none') return this.staged.getPinnedName(key) === null;
    return entry.kind === 'tombstone' && equalBallots(entry.accepted, ballot);
  }

  #accept(record: AcceptRecord, at: AppendResult, now: MonotonicMs): void {
    const { key, ballot: accepted, record: value } = record;
    const body = value.kind === 'object' ? value.body : null;
    // The loss of a staged shard is not logged. If it stayed staged, a sweeper would delete the record's file.
    const staged = body?.dataShards === undefined ? null : this.staged.peek(body.bodyId);
    const { at: storedAt, shard } = staged ?? { at: record.bodyAt, shard: record.shard };
    const missingShard = findMissingShard(body, shard);
    const bodyAt = body === null || missingShard !== undefined ? 0 : storedAt;
    const hasWork = value.kind === 'object' && value.hasWork === true;
    const previous = this.index.find(key);
    // A lost record leaves the corrupt one that it stands for in place, because that may become readable again.
    const current = record.kind === 'accept' && isLostRecord(value) ? previous : null;
    const isSameVersion =
      current?.bodyId === body?.bodyId && equalBallots(current?.version ?? ZERO_BALLOT, value.version);
    const { recordAt, recordBytes } = current !== null && isSameVersion ? current : at;
    const recordPin = this.#buildRecordPin(record);
    const entry = {
      accepted,
      version: value.version,
      kind: value.kind,
      recordAt,
      recordBytes,
      bodyAt,
      bodyId: body?.bodyId ?? null,
      size: body?.size ?? 0,
      shard: missingShard ?? shard,
      hasWork,
      isHidden: value.kind === 'object' && value.isHidden === true,
      damage: this.#takeMark(previous, body, bodyAt),
    };
    this.index.setAccepted(key, record.name, entry);
    this.debt.onEntryReplaced(previous, entry);
    if (!record.name.startsWith(SYSTEM_PREFIX)) this.revision++;
    if (hasWork && previous?.hasWork !== true) for (const listener of this.#workListeners) listener();
    if (recordPin !== null && previous !== null) this.#keepMark(key, previous);
    if (recordPin !== null) this.#pin(recordPin, now);
    else if (hasBody(previous) && previous.bodyId !== body?.bodyId) this.#retireBody(record, previous, now);
    // An intact inline body replaces the file of its partial copy.
    else if (hasFile(previous) && bodyAt > BODY_IN_FILE) this.#unreferencedBodyFiles.add(previous.bodyId);
    // The loss of a pinned copy is not logged either. After a replay, its release would delete the repaired file.
    if (body !== null && (bodyAt !== 0 || isPinnedCopy(this.staged.getPin(body.bodyId))))
      this.staged.delete(body.bodyId);
    if (body !== null) this.onBodyReference?.(key, body.bodyId);
  }

  /** Returns the pin for the record that this one replaces, if a snapshot restore may return to it (C9). */
  #buildRecordPin({ key, name, record }: AcceptRecord): Omit<PinRecord, 'kind'> | null {
    const next = record.kind === 'object' ? record.body : null;
    // The snapshot of a single node is a consistent cut.
    const { layout } = this.node;
    const isDistributed = layout !== null && (layout.members.length > 1 || layout.code !== undefined);
    if (next?.dataShards === undefined && !(isDistributed && mayBeUndone(name, record))) return null;
    const entry = this.#rules.retainRecord ? this.index.find(key) : null;
    if (entry === null || entry.kind === 'none' || entry.bodyId === (next?.bodyId ?? null)) return null;
    const { accepted: ballot, bodyId, bodyAt, recordAt, recordBytes } = entry;
    const body: BodyLocation & { readonly bodyId: BodyId } =
      bodyId === null || bodyAt === 0
        ? { bodyId: hash('sha256', key + formatBallot(ballot)).slice(0, ID_HEX_LENGTH) as BodyId, at: 0, size: 0 }
        : { bodyId, ...toBodyLocation(entry) };
    // No pin ends during a restore, whose merge can replace millions of records. It salvages those that it needs.
    if (body.shard === undefined && this.staged.getPinTotals().pinnedShards >= this.pinsMax) {
      this.skippedPins++;
      return null;
    }
    return { key, name, ...body, wasAccepted: true, ballot, recordAt, recordBytes };
  }

  /** The new record may never be chosen. A full copy can be fetched again in that case, but a shard cannot (C3). */
  #retireBody({ key, name, ballot }: AcceptRecord, previous: StoredBodyEntry, now: MonotonicMs): void {
    const { bodyId } = previous;
    if (previous.shard !== undefined && this.#rules.retainShard) {
      this.#keepMark(key, previous);
      this.#pin({ key, name, bodyId, ...toBodyLocation(previous), ...WITHOUT_RECORD, wasAccepted: true, ballot }, now);
    } else if (previous.bodyAt === BODY_IN_FILE) this.#unreferencedBodyFiles.add(bodyId);
  }

  #moveBody({ key, bodyId, from, shard }: LogRecord & { kind: 'move-body' }, to: number): void {
    if (this.staged.peek(bodyId)?.at === from) this.staged.move(bodyId, to);
    const entry = key === null ? null : this.index.find(key);
    if (key !== null && entry !== null && entry.bodyId === bodyId && entry.bodyAt === from)
      this.index.setBodyPosition(key, to, shard);
  }

  #removeRegister(key: ObjectKey): void {
    const entry = this.#removeEntry(key);
    if (hasFile(entry)) this.#unreferencedBodyFiles.add(entry.bodyId);
  }

  #removeEntry(key: ObjectKey): IndexEntry | null {
    // A restore would resurrect them, because the record that has replaced them is gone.
    this.staged.dropPinnedRecords(key);
    const entry = this.index.findStored(key);
    this.debt.onEntryRemoved(entry);
    if (entry?.kind === 'object') this.revision++;
    this.index.remove(key);
    return entry;
  }

  /** Hides the registers in the ranges. A bucket's watermark is cleared only if the ranges cover the entire bucket. */
  #discard(ranges: readonly TokenRange[]): void {
    if (this.index.totals.registers > 0) this.index.discards.add(this.scanner.toSpans(ranges));
    for (const buckets of findContainedBuckets(ranges, this.#keyBits)) this.watermarks.clear(buckets);
  }

  /**
   * Keeps the body as staged, to be reused when the range is streamed back. Pins stay, for the sweeper. A shard is
   * retained, because it may be among the last k (C8).
   */
  #dropIfDiscarded(key: ObjectKey, now: MonotonicMs): void {
    const entry = this.index.findStored(key);
    if (entry === null || this.index.find(key) !== null) return;
    // The mark of an inline copy would outlive its expiry.
    const mayBeMarked = entry.bodyAt === BODY_IN_FILE || entry.shard !== undefined;
    const isReusable = entry.bodyAt !== 0 && (mayBeMarked || entry.damage === undefined);
    // An inline copy that was staged since the discard may be the repair of this one.
    if (entry.bodyId !== null && isReusable && (this.staged.peek(entry.bodyId)?.at ?? 0) <= BODY_IN_FILE) {
      this.#keepMark(key, entry);
      this.staged.add(key, entry.bodyId, toBodyLocation(entry), now, this.#rules.keepPrevious);
      this.onBodyReference?.(key, entry.bodyId);
    }
    this.#removeEntry(key);
  }

  /**
   * Removes the rows of the registers that are discarded by now. Returns false if it has deferred some.
   *
   * Catch-up cannot reuse a shard beyond the limit on retained ones, so this defers the ranges that are being streamed
   * back, whose rows catch-up replaces. Other ranges cannot wait, because anti-entropy needs their digests.
   *
   * @param commit - Must hold the record's keys and apply it.
   * @throws DhtError if the index cannot be read. The remaining rows stay hidden.
   */
  async dropDiscarded(commit: (record: LogRecord) => Promise<void>, mayDefer = false): Promise<boolean> {
    const settled = this.#listSettledSpans();
    let isComplete = true;
    for (const span of this.index.discards.spans) {
      const isDeferrable = mayDefer && !settled.some((other) => spansOverlap(span, other));
      if (!(await this.#dropSpan(span, commit, isDeferrable))) isComplete = false;
    }
    return isComplete;
  }

  /** Returns the token ranges that gain no replica. */
  #listSettledSpans(): readonly InclusiveSpan[] {
    const ranges = this.node.layout?.ranges ?? [];
    return ranges.flatMap(({ old, new: replicas, end }, i) =>
      replicas.every((id) => old.includes(id))
        ? this.scanner.toSpans([{ from: ranges.at(i - 1)?.end ?? end, to: end }])
        : [],
    );
  }

  async #dropSpan(
    span: DiscardedSpan,
    commit: (record: LogRecord) => Promise<void>,
    mayDefer: boolean,
  ): Promise<boolean> {
    const { index } = this;
    let rest = span;
    let after: ObjectKey | null = null;
    do {
      if (mayDefer && !this.staged.hasRoomToRetain) return false;
      const keys: ObjectKey[] = [];
      const result = await index.walk(rest, after, (entry) =>
        entry.generation < span.generation && keys.push(entry.key) === DISCARD_BATCH_SIZE ? 'stop' : 'continue',
      );
      if (keys.length > 0) await commit({ kind: 'drop-discarded', keys });
      after = result === 'end' ? null : (keys.at(-1) ?? null);
      if (after !== null) rest = index.discards.advance(rest, getKeyPosition(after, MAX_KEY_BITS));
    } while (after !== null);
    index.discards.finish(rest);
    return true;
  }
}

function hasBody(entry: IndexEntry | null): entry is StoredBodyEntry {
  return entry !== null && entry.bodyAt !== 0 && entry.bodyId !== null;
}

function hasFile(entry: IndexEntry | null): entry is StoredBodyEntry {
  return hasBody(entry) && entry.bodyAt === BODY_IN_FILE;
}

function isPinnedCopy(pin: ShardPin | null): boolean {
  return pin !== null && pin.shard === undefined;
}

function toPinRecord({ pinnedAt: _, ...pin }: PinnedShard): PinRecord {
  return { ...pin, kind: 'pin' };
}

/** Returns what the index stores for a coded body of which this node has no shard. */
function findMissingShard(body: RecordBody | null, stored: ShardId | undefined): ShardId | undefined {
  return body?.dataShards === undefined || stored !== undefined ? undefined : { dataShards: body.dataShards, index: 0 };
}

/** The last digits of a body ID are random. */
function hashBodyId(bodyId: BodyId): number {
  return Number.parseInt(bodyId.slice(-4), 16);
}
