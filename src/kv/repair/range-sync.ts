/**
 * Synchronizes one token range by merging the Paxos state of a quorum of source replicas into the local store.
 *
 * Each step requests the next page of keys from every source, waits for enough replies, and processes the keys that all
 * pages cover. A record newer than the local one is copied with its body (R10). If copying would violate a Paxos
 * promise, a write-back re-proposes the current value in a full round instead (register/copy-decision.ts).
 *
 * Up-to-date keys are only compared, so an interrupted sync resumes cheaply without a stored cursor. A key that cannot
 * be copied is skipped, and the sync is reported as partial. A full volume
 * still takes the records that replace a larger body, because nothing else would free its space. The records that it
 * skips are marked as chosen on the other replicas, so that reads need not write them back to this one (R19).
 *
 * A crash can lose recent promises. `store.recoveredPromiseCeiling` is an upper bound on the lost ballots, so it is
 * treated as a promise for every key. A record stored on a majority is copied despite that bound, because any later
 * proposer must have read the record.
 *
 * All replies must come from the task's layout epoch, and the sync stops if the local epoch advances.
 *
 * Source: protocol#catch-up, L8, R10, R11.
 */
import {
  compareBallots,
  equalBallots,
  isZeroBallot,
  maxBallot,
  ZERO_BALLOT,
  type Ballot,
} from '../../common/domain/registers/ballot.ts';
import { getShardSize } from '../../common/domain/bodies/erasure-code.ts';
import { DhtError, ignoreDhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import { isCorruptCopy } from '../../common/domain/registers/lost-record.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import type { ObjectKey, TokenRange } from '../../common/domain/cluster/ring-position.ts';
import type { ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { getReply, type PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { PageReply, RecordsReply, TransferredRecord } from '../../rpc/protocol/message.ts';
import { isMarked } from '../register/chosen-mark.ts';
import { decideCatchUp, decideRepair, type CatchUpDecision } from '../register/copy-decision.ts';
import { hasQuorum, majoritySize } from '../../common/domain/cluster/quorum.ts';
import { isWritable, type ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findReplicaSets, findReplicasOf } from '../../cluster/ring/placement.ts';
import { isBodyStored, type Store } from '../../storage/io/store.ts';
import type { LostBodies } from '../bodies/repair/lost-bodies.ts';
import { matchesBody } from '../bodies/read/small-body-source.ts';

export interface RangeSyncDeps {
  readonly caller: PeerCaller;
  readonly store: Store;
  readonly views: ViewSource;
  readonly rules: Rules;
  /**
   * Re-proposes the key's highest value with a ballot higher than `above`. Resolves to true if the value was chosen.
   */
  readonly writeBack: (name: string, above: Ballot) => Promise<boolean>;
  readonly lostBodies: LostBodies;
  /** Whether a record that is skipped now may have been too large for the volume. */
  readonly isShortOfSpace?: () => boolean;
  /** Reports the size of a downloaded body, for progress. */
  readonly onDownloaded?: (bytes: number) => void;
  /** Charges transferred bytes to the background rate limit. Resolves when the transfer may continue. */
  readonly throttle: (bytes: number) => Promise<void>;
  readonly onRecordsStreamed: (count: number) => void;
  /** Reports received inline body bytes, for metrics. `BodyDownloads` counts large bodies itself. */
  readonly onBytes: (bytes: number) => void;
}

export interface RangeSyncOptions {
  readonly pageEntriesMax: number;
  /** Maximum keys per `records` request. */
  readonly recordKeysMax: number;
  readonly callTimeoutMs: number;
}

export interface RangeSyncTask {
  readonly epoch: Epoch;
  /** Whether a rebalance is running. Tombstone GC is paused then, so its watermarks are ignored (R11). */
  readonly isRebalancing: boolean;
  /** Must not wrap around zero (see `splitWrappingRange`), so that key order matches ring order. */
  readonly range: TokenRange;
  /** Restricts the sync to one key of the range. A single ring position can hold a whole partition. */
  readonly onlyKey?: ObjectKey;
  /** The other replicas to copy from, reachable ones first. */
  readonly sources: readonly PeerTarget[];
  /** Number of sources that must reply at each step. 0 if this node alone is a quorum. */
  readonly requiredReplies: number;
  /** A further condition for each page that was copied from `sources`. If it fails, the sync is partial. */
  readonly confirm?:
    | ((entries: readonly MergedEntry[], sources: readonly PeerTarget[]) => Promise<boolean>)
    | undefined;
  /** Called with the last key of each page but the last, as long as no key was skipped. */
  readonly onPage?: (key: ObjectKey) => void;
}

/**
 * `done`: a quorum was merged. `partial`: some keys were skipped; retry later. `failed`: the sync
 * was interrupted; retry later. `superseded`: the local epoch advanced.
 */
export type SyncOutcome = 'done' | 'partial' | 'failed' | 'superseded';

interface SourcePage {
  /** Null for the local node. */
  readonly source: PeerTarget | null;
  readonly page: Pick<PageReply, 'entries' | 'isLast' | 'watermark'>;
}

/**
 * Merged state of a key across the sources: the highest accepted ballot, the replica that has it, and the highest
 * promise.
 */
export interface MergedEntry {
  readonly key: ObjectKey;
  readonly accepted: Ballot;
  readonly promised: Ballot;
  readonly source: PeerTarget | null;
  /** The size of that record's body. */
  readonly size: number;
  /** Number of sources that hold this exact record. */
  readonly holderCount: number;
}

/** Approximate wire sizes of a record (excluding its body) and of a page entry. */
const RECORD_BYTES = 500;
const PAGE_ENTRY_BYTES = 92;
const MARK_CONCURRENCY = 16;

export class RangeSync {
  readonly #deps: RangeSyncDeps;
  readonly #options: RangeSyncOptions;
  readonly #task: RangeSyncTask;
  #isPartial = false;
  #watermark = ZERO_BALLOT;
  /** Majority size of the old replica set (the replicas before any rebalance in progress). */
  #majoritySize = 0;
  /** Counts as promised for every key, unless a majority stores its record. */
  #promiseFloor = ZERO_BALLOT;

  constructor(deps: RangeSyncDeps, options: RangeSyncOptions, task: RangeSyncTask) {
    this.#deps = deps;
    this.#options = options;
    this.#task = task;
  }

  async run(): Promise<SyncOutcome> {
    const { onlyKey } = this.#task;
    let after = onlyKey === undefined ? null : getPrecedingKey(onlyKey);
    const view = this.#deps.views.current();
    if (view === null) return 'superseded';
    const { old, isMoving, slots } = findReplicaSets(view.layout, this.#task.range.to);
    this.#majoritySize = majoritySize(old.length);
    const isOldReplica = this.#task.isRebalancing && old.includes(view.self);
    this.#promiseFloor = this.#deps.store.registers.recoveredPromiseCeiling;
    // A copy could complete an old majority for a record that new replicas have already caught up without (C6).
    if (isOldReplica && isMoving && slots !== undefined && this.#deps.rules.copyChosen)
      this.#promiseFloor = maxBallot(this.#promiseFloor, { ...ZERO_BALLOT, epoch: this.#task.epoch });
    for (;;) {
      if (!this.#isEpochCurrent()) return 'superseded';
      if (this.#task.requiredReplies === 0) return 'done';
      const pages = await this.#fetchPages(after);
      if (!this.#isEpochCurrent()) return 'superseded';
      if (pages === null) return 'failed';
      await this.#deps.throttle(pages.reduce((sum, { page }) => sum + page.entries.length * PAGE_ENTRY_BYTES, 0));
      const merged = isOldReplica ? [...pages, await this.#readLocalPage(after)] : pages;
      if (!this.#isEpochCurrent()) return 'superseded';
      for (const { page } of pages) this.#watermark = maxBallot(this.#watermark, page.watermark);
      const end = onlyKey ?? findLastCoveredKey(merged.map(({ page }) => page));
      const entries = this.#mergePages(merged, end);
      const outcome = await this.#copyAll(entries);
      if (outcome !== 'done') return outcome;
      if (this.#isPartial && this.#deps.isShortOfSpace?.() === true) await this.#markSkipped(entries);
      // A partial sync is repeated anyway, and the keys that it skipped would each cost a Paxos round.
      const sources = pages.flatMap(({ source }) => source ?? []);
      if (this.#task.confirm !== undefined) this.#isPartial ||= !(await this.#task.confirm(entries, sources));
      if (end === null || end === onlyKey) break;
      after = end;
      if (!this.#isPartial) this.#task.onPage?.(end);
    }
    if (this.#isPartial) return 'partial';
    if (compareBallots(this.#watermark, this.#deps.store.registers.getRangeWatermark(this.#task.range)) > 0)
      await this.#deps.store.registers.raiseWatermark(this.#task.range, this.#watermark);
    await this.#deps.store.registers.waitForFlush();
    return this.#isEpochCurrent() ? 'done' : 'superseded';
  }

  get #pageSize(): number {
    return this.#task.onlyKey === undefined ? this.#options.pageEntriesMax : 1;
  }

  /** Returns whether the task's epoch is still in effect and no newer layout is being persisted. */
  #isEpochCurrent(): boolean {
    const { views } = this.#deps;
    return views.layoutBarrier() === null && views.current()?.layout.epoch === this.#task.epoch;
  }

  /** Fetches the next page from at least `requiredReplies` sources. Resolves to null if too few reply. */
  async #fetchPages(after: ObjectKey | null): Promise<readonly SourcePage[] | null> {
    const { sources, requiredReplies } = this.#task;
    const targetCount = Math.max(requiredReplies, this.#getPreferredSourceCount());
    const pages: SourcePage[] = [];
    let outstanding = sources.length;
    return new Promise((resolve) => {
      if (outstanding < requiredReplies) resolve(null);
      for (const source of sources) {
        void this.#fetchPage(source, after).then((page) => {
          outstanding -= 1;
          if (page !== null && pages.length < targetCount) pages.push({ source, page });
          if (pages.length === targetCount || (outstanding === 0 && pages.length >= requiredReplies)) resolve(pages);
          else if (pages.length + outstanding < requiredReplies) resolve(null);
        });
      }
    });
  }

  /**
   * Returns how many sources to wait for if possible. With a promise floor this is a majority, limited to the reachable
   * sources, because a record stored on a majority can be copied without a write-back. Otherwise it is 0.
   */
  #getPreferredSourceCount(): number {
    if (isZeroBallot(this.#promiseFloor)) return 0;
    const unreachable = this.#deps.views.current()?.unreachable;
    const reachable = this.#task.sources.filter(({ nodeId }) => nodeId !== null && unreachable?.has(nodeId) === false);
    return Math.min(this.#majoritySize, reachable.length);
  }

  /** Reads the local page. This node counts toward the majority if it is in the old replica set. */
  async #readLocalPage(after: ObjectKey | null): Promise<SourcePage> {
    const page = await this.#deps.store.scanner.scan(this.#task.range, after, this.#pageSize);
    return { source: null, page: { ...page, watermark: ZERO_BALLOT } };
  }

  async #fetchPage(source: PeerTarget, after: ObjectKey | null): Promise<PageReply | null> {
    const { range, epoch } = this.#task;
    const request = {
      kind: 'page',
      epoch,
      from: range.from,
      to: range.to,
      after,
      limit: this.#pageSize,
    } as const;
    const outcome = await this.#deps.caller.call<'page'>(source, request, this.#options.callTimeoutMs);
    if (outcome.kind !== 'reply') return null;
    if (outcome.reply.kind === 'stale-epoch' && outcome.reply.layout !== null)
      await this.#deps.views.adopt(outcome.reply.layout);
    return outcome.reply.kind === 'page-reply' && outcome.reply.epoch === epoch ? outcome.reply : null;
  }

  /** Merges the pages' entries for each key up to `end`. */
  #mergePages(pages: readonly SourcePage[], end: ObjectKey | null): MergedEntry[] {
    const merged = new Map<ObjectKey, MergedEntry>();
    for (const { source, page } of pages) {
      for (const { key, accepted, promised, size } of page.entries) {
        if (end !== null && key > end) break;
        const existing = merged.get(key);
        const order = existing === undefined ? 1 : compareBallots(accepted, existing.accepted);
        if (existing === undefined || order > 0)
          merged.set(key, {
            key,
            accepted,
            promised: maxBallot(promised, existing?.promised ?? ZERO_BALLOT),
            source,
            size,
            holderCount: 1,
          });
        else
          merged.set(key, {
            ...existing,
            promised: maxBallot(promised, existing.promised),
            holderCount: existing.holderCount + (order === 0 ? 1 : 0),
          });
      }
    }
    return [...merged.values()];
  }

  /** Decides how to handle a key. `accepted` is the ballot of the source's current record. */
  #decideAction(merged: MergedEntry, accepted: Ballot, recordKind: ObjectRecord['kind']): CatchUpDecision {
    const { store, rules } = this.#deps;
    const summary = store.registers.getSummary(merged.key);
    const isChosen = merged.holderCount >= this.#majoritySize && equalBallots(accepted, merged.accepted);
    const mayBeSuperseded = !isChosen && !isZeroBallot(accepted);
    const local = {
      promised: maxBallot(summary?.promised ?? ZERO_BALLOT, mayBeSuperseded ? this.#promiseFloor : ZERO_BALLOT),
      accepted: summary?.accepted ?? ZERO_BALLOT,
      watermark: store.registers.watermark(merged.key),
    };
    if (!this.#task.isRebalancing) return decideRepair(local, accepted, recordKind, rules);
    const promised = maxBallot(merged.promised, mayBeSuperseded ? this.#watermark : ZERO_BALLOT);
    return decideCatchUp(local, { accepted, promised }, this.#task.epoch, rules);
  }

  /** Starts `run` in the step that checks the epoch. A key that the store cannot read or write is skipped. */
  async #holdInEpoch<T>(key: ObjectKey, run: () => Promise<T>): Promise<T | SyncOutcome> {
    const result = this.#deps.store.registers.hold<T | SyncOutcome>(key, () =>
      this.#isEpochCurrent() ? run() : 'superseded',
    );
    return (await result.catch(ignoreDhtError)) ?? 'partial';
  }

  /** Finishes a key that is up to date, does not fit, or has only a promise. */
  async #compareKey(entry: MergedEntry): Promise<SyncOutcome | 'needs-record'> {
    // The record kind is unknown until the record is fetched, so assume an object.
    const decision = this.#decideAction(entry, entry.accepted, 'object');
    if (decision.kind === 'already-higher' || decision.kind === 'skip') return 'done';
    const isDiskFull = this.#deps.store.admission.checkCapacity('replica')?.code === 'DHT_ERR_DISK_FULL';
    if (isDiskFull && !this.#deps.rules.repairWhenFull) return 'failed';
    const needsSpace = isDiskFull && decision.kind !== 'promise' && this.#isUnstoredObject(entry);
    if (needsSpace) return 'partial';
    if (decision.kind !== 'promise') return 'needs-record';
    await this.#deps.store.registers.promise(entry.key, '', decision.ballot, null);
    return 'done';
  }

  async #copyAll(merged: readonly MergedEntry[]): Promise<SyncOutcome> {
    const bySource = new Map<PeerTarget, MergedEntry[]>();
    const local: MergedEntry[] = [];
    const steps = await Promise.all(merged.map((entry) => this.#holdInEpoch(entry.key, () => this.#compareKey(entry))));
    if (steps.includes('superseded')) return 'superseded';
    if (steps.includes('failed')) return 'failed';
    if (steps.includes('partial')) this.#isPartial = true;
    for (const entry of merged.filter((_, i) => steps[i] === 'needs-record')) {
      const entries = entry.source === null ? local : bySource.get(entry.source);
      if (entries !== undefined) entries.push(entry);
      else if (entry.source !== null) bySource.set(entry.source, [entry]);
    }
    while (local.length > 0) {
      const results = await Promise.all(
        local
          .splice(0, this.#options.recordKeysMax)
          .map((entry) => this.#holdInEpoch(entry.key, () => this.#writeBackLocal(entry))),
      );
      if (!this.#isEpochCurrent()) return 'superseded';
      if (results.includes('partial')) this.#isPartial = true;
    }
    // Fetch the next batch while the previous one is being written.
    let pendingWrite: Promise<SyncOutcome> = Promise.resolve('done');
    for (const [source, entries] of bySource) {
      for (let offset = 0; offset < entries.length;) {
        const batch = entries.slice(offset, offset + this.#options.recordKeysMax);
        const reply = await this.#fetchRecords(
          source,
          batch.map(({ key }) => key),
        );
        const writeOutcome = await pendingWrite;
        if (!this.#isEpochCurrent()) return 'superseded';
        if (writeOutcome !== 'done') return writeOutcome;
        if (reply === null || reply.coveredKeys === 0) return 'failed';
        offset += reply.coveredKeys;
        pendingWrite = this.#copyReply(reply, batch, source);
        // Awaited later; avoid an unhandled rejection until then.
        pendingWrite.catch(() => undefined);
        await this.#deps.throttle((reply.body?.length ?? 0) + reply.records.length * RECORD_BYTES);
      }
    }
    return pendingWrite;
  }

  /** Writes back the unmarked records that this replica still lacks. A round that it misses ends with the mark. */
  async #markSkipped(entries: readonly MergedEntry[]): Promise<void> {
    const { store, caller, rules, throttle, writeBack } = this.#deps;
    if (!rules.marksChosen) return;
    const skipped: MergedEntry[] = [];
    for (const entry of entries) {
      if (isMarked(entry.accepted) || !this.#canOthersChoose(entry.key)) continue;
      const summary = await store.registers.readSummary(entry.key).catch(ignoreDhtError);
      if (compareBallots(summary?.accepted ?? ZERO_BALLOT, entry.accepted) < 0) skipped.push(entry);
    }
    for (const [source, group] of Map.groupBy(skipped, (entry) => entry.source)) {
      while (source !== null && group.length > 0 && this.#isEpochCurrent()) {
        const keys = group.splice(0, MARK_CONCURRENCY).map(({ key }) => key);
        const outcome = await caller.call<'key-names'>(
          source,
          { kind: 'key-names', keys },
          this.#options.callTimeoutMs,
        );
        const names = getReply(outcome, 'key-names-reply')?.names.filter((name) => name !== null) ?? [];
        const results = await Promise.all(names.map((name) => writeBack(name, ZERO_BALLOT)));
        await throttle(keys.length * RECORD_BYTES);
        if (!results.includes(true)) return;
      }
    }
  }

  #canOthersChoose(key: ObjectKey): boolean {
    const view = this.#deps.views.current();
    if (view === null) return false;
    return hasQuorum(findReplicasOf(view.layout, key), (id) => id !== view.self && isWritable(view, id));
  }

  /** Whether the key has a body on the source but none here, so that copying it can only take space. */
  #isUnstoredObject({ key, size }: MergedEntry): boolean {
    return size > 0 && this.#getStoredBytes(key) === 0;
  }

  #getStoredBytes(key: ObjectKey): number {
    const summary = this.#deps.store.registers.getSummary(key);
    return summary?.kind === 'object' ? getShardSize(summary.size, summary.dataShards) : 0;
  }

  async #copyReply(
    { records, body }: RecordsReply,
    batch: readonly MergedEntry[],
    source: PeerTarget,
  ): Promise<SyncOutcome> {
    const merged = new Map(batch.map((entry) => [entry.key, entry]));
    const results = await Promise.all(
      sortByShardFile(records).flatMap((record) => {
        const entry = merged.get(record.key);
        return entry === undefined
          ? []
          : [this.#holdInEpoch(entry.key, () => this.#copyRecord(record, entry, body, source))];
      }),
    );
    this.#deps.onRecordsStreamed(results.filter((result) => result === 'done').length);
    if (results.includes('partial')) this.#isPartial = true;
    if (results.includes('superseded')) return 'superseded';
    return results.includes('failed') ? 'failed' : 'done';
  }

  /** Handles a key whose highest record is already local: writes it back if a source has promised a higher ballot. */
  async #writeBackLocal(merged: MergedEntry): Promise<SyncOutcome> {
    const { store, writeBack } = this.#deps;
    const summary = store.registers.getSummary(merged.key);
    const name = await store.registers.findName(merged.key);
    if (name === null || summary === null || summary.kind === 'none') return 'done';
    const decision = this.#decideAction(merged, merged.accepted, summary.kind);
    return decision.kind !== 'write-back' || (await writeBack(name, decision.above)) ? 'done' : 'partial';
  }

  async #fetchRecords(source: PeerTarget, keys: readonly ObjectKey[]): Promise<RecordsReply | null> {
    const { epoch } = this.#task;
    const outcome = await this.#deps.caller.call<'records'>(
      source,
      { kind: 'records', epoch, keys },
      this.#options.callTimeoutMs,
    );
    const reply = getReply(outcome, 'records-reply');
    return reply?.epoch === epoch ? reply : null;
  }

  /**
   * Stores one record and its body, unless that is lost (R10). A body that is not in the frame is downloaded first, so
   * that no await separates the ballot checks from the accept.
   */
  async #copyRecord(
    transferredRecord: TransferredRecord,
    merged: MergedEntry,
    frameBody: Buffer | null,
    source: PeerTarget,
  ): Promise<SyncOutcome> {
    const { store, rules, lostBodies } = this.#deps;
    const { key, name, ballot, record, bodyOffset, bodyLength } = transferredRecord;
    if (isCorruptCopy(record)) {
      // A write-back takes the value from another replica or, during a rebalance, moves it as a lost record. Otherwise
      // the source repairs its own copy, so a failure need not hold up the range, unless a replica is down.
      const isResolved = await this.#deps.writeBack(name, merged.promised);
      const view = this.#deps.views.current();
      const isOutage = view !== null && findReplicasOf(view.layout, key).all.some((id) => view.unreachable.has(id));
      return isResolved || !(this.#task.isRebalancing || isOutage) ? 'done' : 'partial';
    }
    const body = record.kind === 'object' ? record.body : null;
    const bytes = (frameBody ?? Buffer.alloc(0)).subarray(bodyOffset, bodyOffset + bodyLength);
    const isInFrame = body?.where === 'inline' && matchesBody(body, bytes);
    const freesSpace = body !== null && getShardSize(body.size, body.dataShards) < this.#getStoredBytes(key);
    const confirming = body === null ? null : store.bodies.confirmBody(key, body.bodyId);
    if (confirming !== null) {
      if ((await confirming.catch(() => null)) === null) return 'partial';
      if (!this.#isEpochCurrent()) return 'superseded';
    }
    for (;;) {
      const decision = this.#decideAction(merged, ballot, record.kind);
      if (decision.kind === 'write-back')
        return (await this.#deps.writeBack(name, decision.above)) ? 'done' : 'partial';
      if (decision.kind !== 'copy') return 'done';
      if (body === null || isInFrame || !rules.repairRespectsPromise) break;
      if (isBodyStored(store.bodies, key, body) || lostBodies.canAcceptWithout(key, body.bodyId)) break;
      const task = { key, name, body, holders: this.#listHolders(source), isBackground: true, freesSpace };
      const result = await lostBodies.download(task);
      if (result === 'failed') return 'partial';
      this.#deps.onDownloaded?.(getShardSize(body.size, body.dataShards));
      // The epoch and the key's Paxos state may have changed during the download.
      if (!this.#isEpochCurrent()) return 'superseded';
    }
    const bodyWrites: Promise<void>[] = [];
    if (isInFrame && !isBodyStored(store.bodies, key, body)) {
      this.#deps.onBytes(bytes.length);
      bodyWrites.push(store.bodies.stage(key, body.bodyId, bytes, freesSpace ? 'frees-space' : 'replica'));
    }
    // A nearly full volume rejects the body but would accept the record, which would leave a record without a body
    // (R6). `stage` updates `hasBody` synchronously, so the rejection can be detected here.
    const isBodyRejected =
      bodyWrites.length > 0 && record.kind === 'object' && !store.bodies.hasBody(key, record.body.bodyId);
    try {
      await Promise.all(
        isBodyRejected ? bodyWrites : [...bodyWrites, store.registers.accept(key, name, ballot, record)],
      );
    } catch (error) {
      // Nothing was changed, and these conditions may clear before the next attempt.
      const code = error instanceof DhtError ? error.code : null;
      if (code === 'DHT_ERR_DISK_FULL') return 'partial';
      if (code === 'DHT_ERR_OVERLOADED') return 'failed';
      throw error;
    }
    lostBodies.refresh(key, name);
    return this.#isEpochCurrent() ? 'done' : 'superseded';
  }

  /** Lists the nodes to download from, starting with the record's source. */
  #listHolders(source: PeerTarget): readonly NodeId[] {
    return [source, ...this.#task.sources.filter((other) => other !== source)].flatMap(({ nodeId }) =>
      nodeId === null ? [] : [nodeId],
    );
  }
}

/** Downloads start in this order, which is about the order of the files on the sources' disks. */
function sortByShardFile(records: readonly TransferredRecord[]): TransferredRecord[] {
  const getId = ({ record }: TransferredRecord): string =>
    record.kind === 'object' && record.body.dataShards !== undefined ? record.body.bodyId : '';
  return records.toSorted((a, b) => compareNames(getId(a), getId(b)));
}

/** A scan that starts after the returned key begins with `key`. A key's hash suffix is never zero in practice. */
function getPrecedingKey(key: ObjectKey): ObjectKey {
  return (BigInt(`0x${key}`) - 1n).toString(16).padStart(key.length, '0') as ObjectKey;
}

/** Returns the last key covered by every page, or null if all sources are exhausted. */
export function findLastCoveredKey(pages: readonly SourcePage['page'][]): ObjectKey | null {
  let end: ObjectKey | null = null;
  for (const page of pages) {
    const last = page.entries.at(-1)?.key;
    if (!page.isLast && last !== undefined && (end === null || last < end)) end = last;
  }
  return end;
}
