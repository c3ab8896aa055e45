/**
 * Commits every change to an object key:
 *
 *   1. Read the head, and apply its pending row changes. That is the only crash recovery.
 *   2. Run the plan, which reads the rows that it needs.
 *   3. If the current version becomes noncurrent, copy it to its row.
 *   4. Compare-and-swap the head. On a mismatch, start over. After an unknown outcome, undo nothing.
 *   5. Confirm that the bucket still exists, and apply the new pending changes.
 *
 * A plan that needs no rows runs inside the Paxos round instead, so an unversioned PUT is one write.
 * Source: protocol#objects.
 */
import { hash } from 'node:crypto';
import { equalBallots, getBallotWallMs, type Ballot } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ID_HEX_LENGTH, type OpId } from '../../common/domain/ids.ts';
import { getLostRecord, ignoreLost, isDataLost, isLostRecord } from '../../common/domain/registers/lost-record.ts';
import { createNoSuchBucketError } from '../../common/domain/errors/model-error.ts';
import type { IsClientWaiting, WriteIdentity, WriteReceipt } from '../../common/domain/registers/object-operation.ts';
import {
  KEEP,
  type Registers,
  type StagedBody,
  type UpdateOutcome,
  type UpdateRequest,
} from '../../common/domain/registers/register-update.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import { getAttemptResult, type WriteAttempt } from '../../common/domain/registers/write-attempt.ts';
import { NO_CONFIRMED_TIME, type ClusterTime } from '../../common/ports/cluster-time.ts';
import { BUILT_IN_BUCKET, getBucketName, type Bucket } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import type { Ciphers } from '../encryption/object-cipher.ts';
import { describeLostHead, isLostVersion } from '../records/lost-versions.ts';
import type { Version } from '../records/object-version.ts';
import { isUnconverted } from '../records/legacy/unconverted-record.ts';
import { decodeHead, encodeHead } from '../records/record-codec.ts';
import { EMPTY_HEAD, findPending, isBuiltIn, isInBucket, type Head, type PendingChange } from '../records/records.ts';
import { formatRowName, toVersionRow } from '../records/row-names.ts';
import { NULL_VERSION_ID, type Seq } from '../records/seq.ts';
import type { ChangeFeed } from './change-feed.ts';
import { createBucketMismatchError } from './guards.ts';
import { getLiveRecord, getLoggedBodySize, isUnchanged, KeyRegisters, type HeadSnapshot } from './key-registers.ts';
import { changeRow, createLostHeadError, readBehindLostHead, type RowBehindLostHead } from './lost-head.ts';
import { buildNextHead, describeChange, isOutboxFull, type CommitStamp, type EventSource } from './next-head.ts';
import {
  findVersion,
  planDeleteVersion,
  runPlan,
  type Change,
  type Guard,
  type Plan,
  type PlanContext,
} from './plans.ts';
import { readWriteTime } from './write-time.ts';

export interface TransactionDeps {
  readonly registers: Registers;
  readonly buckets: Pick<Buckets, 'findUncached' | 'revalidate' | 'confirmExists' | 'getIdState'>;
  readonly ciphers: Ciphers;
  readonly clusterTime: ClusterTime;
  /** Throws DhtError DHT_ERR_OVERLOADED if the bucket's outbox backlog is over its limit. */
  readonly checkBacklog: (bucket: Bucket) => Promise<void>;
  readonly changeFeed?: ChangeFeed;
}

export interface TransactionRequest {
  /** The key's full name, "bucket/key". */
  readonly name: string;
  /** The bucket for which the request was authorized, possibly with stale settings. */
  readonly bucket: Bucket;
  readonly plan: (context: PlanContext) => Plan<Change | null>;
  /** The plan always reads rows, so an attempt to run it inside the Paxos round would be wasted. */
  readonly readsRows?: boolean;
  /** A hint to read the current version's body with the head. By default, set for a versioned write with a body. */
  readonly archives?: boolean;
  /** From `readHeadEarly`. The first attempt starts from it, like a writer that was paused after its read. */
  readonly earlyHead?: Promise<HeadSnapshot | null> | null;
  /** Null if consumers of the outbox need not see the change. */
  readonly event: EventSource | null;
  /** The transaction discards the body unless it may have been committed. */
  readonly body?: StagedBody | null;
  /** Lets a client's retry find the result of its earlier attempt. */
  readonly identity?: WriteIdentity | null;
  /** The same for the retry of an AWS SDK. */
  readonly attempt?: Omit<WriteAttempt, 'result'> | undefined;
  /** The change frees space or revokes access, so a full disk does not block it. */
  readonly freesSpace?: boolean;
  /** Whether a full outbox backlog blocks the change. By default it does, unless the change frees space. */
  readonly obeysBacklogLimit?: boolean;
  /** The change does not depend on the current version, so it may replace a lost head in an unversioned bucket. */
  readonly replacesLost?: boolean;
  /**
   * The plan deletes or protects only this version, so it may run behind a lost head (lost-head.ts). With
   * `needsVerifiedRow`, it does so only if the head cannot have had other tags for the version.
   */
  readonly target?: { readonly versionId: string; readonly needsVerifiedRow?: boolean } | null;
  readonly isClientWaiting?: IsClientWaiting | undefined;
}

export interface Commit extends CommitStamp {
  /** Null if an earlier attempt by the client made the commit. */
  readonly change: Change | null;
  /** The settings under which the change was planned. */
  readonly bucket: Bucket;
  /** The key had no current object. */
  readonly isCreated: boolean;
  /** Set if another attempt of the SDK call made the commit: whether it destroyed a delete marker. */
  readonly hasDestroyedMarker?: boolean;
  readonly receipt: WriteReceipt;
}

/** Each restart means that another request made progress, so only extreme contention reaches this limit. */
const MAX_ATTEMPTS = 64;
/** Success without a change, as for a delete of an absent key, is correct after any earlier attempt. */
const NO_OP = { kind: 'keep', ignoresEarlierAttempt: true } as const;
/** A deletion writes about ten index rows and log records, each of this size plus the name. */
const HIGH_YIELD = { factor: 16, rowBytes: 100 };
/** The index is part of the stored format (`encodeResult`). */
const VERSIONING_STATES = ['off', 'enabled', 'suspended'] as const;
const RESTART = Symbol('restart');
const CONFLICT = Symbol('conflict');

/** The result of a plan: a change, a rejection, or neither. */
type Decision = { readonly change: Change | null; readonly error?: Error };

export class Transactions {
  readonly #deps: TransactionDeps;
  /** The transactions in flight, each with the name of its bucket. */
  readonly #running = new Map<Promise<unknown>, string>();

  constructor(deps: TransactionDeps) {
    this.#deps = deps;
  }

  /**
   * Plans and commits one change.
   *
   * @returns Null if the plan changed nothing.
   * @throws ModelError from the plan, or DhtError. Only DHT_ERR_OUTCOME_UNKNOWN and DHT_ERR_EARLIER_TRY_UNKNOWN leave
   *   open that the change was committed.
   */
  run(request: TransactionRequest): Promise<Commit | null> {
    const result = new Transaction(this.#deps, request).run();
    const untrack = (): boolean => this.#running.delete(result);
    this.#running.set(result, request.bucket.name);
    result.then(untrack, untrack);
    return result;
  }

  /** Resolves when the transactions that are now in flight in the bucket have ended. Never rejects. */
  async drain(bucketName: string): Promise<void> {
    await Promise.allSettled([...this.#running].flatMap(([result, name]) => (name === bucketName ? [result] : [])));
  }

  /**
   * Creates the empty head that a plan needs before it reads rows, so that the caller can overlap that write with
   * others. If it fails or the head is removed again, the transaction creates the head itself.
   *
   * @returns The result of `readHeadEarly`.
   */
  async prepareHead(name: string): Promise<HeadSnapshot | null> {
    const { registers } = this.#deps;
    const key = new KeyRegisters(registers, name);
    try {
      await registers.serialize(name, () => key.replaceHead({ head: EMPTY_HEAD, found: null }, EMPTY_HEAD));
    } catch (error) {
      if (!(error instanceof DhtError)) throw error;
    }
    return await this.readHeadEarly(name);
  }

  /** Reads the head for `TransactionRequest.earlyHead`. Never rejects: after a failure, the transaction reads it. */
  readHeadEarly(name: string): Promise<HeadSnapshot | null> {
    return new KeyRegisters(this.#deps.registers, name).readHeadToArchive().catch(() => null);
  }

  /** Fails early if the guard rejects the current version, which spares the client the upload of a large body. */
  async check({ name, bucket }: Pick<TransactionRequest, 'name' | 'bucket'>, guard: Guard): Promise<void> {
    const key = new KeyRegisters(this.#deps.registers, name);
    const { head } = await key.readHead();
    // The version may not belong to the request's bucket, and a rejection would reveal it. The commit decides.
    if (head.current !== null && head.bucket.id !== bucket.id) return;
    const plan = guard(head.current, { head, bucket, ...readWriteTime(this.#deps.clusterTime) });
    await runPlan(plan, key, this.#deps.ciphers);
  }

  /** Returns the key's null version in its stored form, or null. It may be gone by the time the caller commits. */
  async findNullVersion({ name, bucket }: Pick<TransactionRequest, 'name' | 'bucket'>): Promise<Version | null> {
    const key = new KeyRegisters(this.#deps.registers, name);
    const head = (await key.readHead().catch(ignoreLost))?.head;
    if (head === undefined || !isInBucket(head, bucket.id)) return null;
    return await runPlan(findVersion(head, NULL_VERSION_ID), key, this.#deps.ciphers);
  }

  /** Makes a version current whose row was lost when it was promoted, if that row has become readable. */
  async restore(name: string): Promise<void> {
    const key = new KeyRegisters(this.#deps.registers, name);
    await key.restoreCurrent(await key.readHead());
  }

  /** Frees the head's copy of a small body that the row of this current version also has. */
  async deduplicate(name: string, seq: Seq): Promise<void> {
    const { registers } = this.#deps;
    await registers.serialize(name, () => new KeyRegisters(registers, name, true).moveBodyToRow(seq));
  }

  /** Destroys the versions that a write left behind when it lost a race with DeleteBucket. Changes no other key. */
  async purge(name: string): Promise<void> {
    const key = new KeyRegisters(this.#deps.registers, name, true);
    for (;;) {
      const snapshot = await key.readHead();
      const { current, bucket } = snapshot.head;
      if (current === null) return;
      if ((await this.#deps.buckets.getIdState(getBucketName(name), bucket.id)) !== 'deleted') return;
      await purgeCurrent(this.#deps, key, snapshot);
    }
  }
}

class Transaction {
  readonly #deps: TransactionDeps;
  readonly #request: TransactionRequest;
  readonly #key: KeyRegisters;
  #bucket: Bucket;
  /** Any of these rounds may turn out to be the one that took effect. */
  readonly #proposals: (CommitStamp & { readonly change: Change })[] = [];
  #mayUseBody = false;
  #earlyHead: HeadSnapshot | null = null;
  /** A read of the bucket that began after the commit. */
  #bucketCheck: Promise<boolean> | null = null;

  constructor(deps: TransactionDeps, request: TransactionRequest) {
    this.#deps = deps;
    this.#request = request;
    this.#key = new KeyRegisters(deps.registers, request.name, request.freesSpace);
    this.#bucket = request.bucket;
  }

  async run(): Promise<Commit | null> {
    const { name, bucket, body = null, freesSpace = false, obeysBacklogLimit = !freesSpace } = this.#request;
    try {
      // A drain has missed this request if it came after the request had looked up its bucket.
      const revalidation = this.#deps.buckets.revalidate(bucket);
      if (revalidation !== null) this.#bucket = await revalidation;
      const sample = this.#deps.clusterTime.waitForSample();
      if (sample !== null) await sample;
      if (bucket.subscriptions.length > 0 && obeysBacklogLimit) await this.#deps.checkBacklog(bucket);
      const earlyHead = this.#request.earlyHead ? await this.#request.earlyHead : null;
      const commit = await this.#deps.registers.serialize(name, (onConflict, isContended) => {
        if (isContended !== true) this.#earlyHead = earlyHead;
        return this.#commit(onConflict);
      });
      if (commit !== null) await this.#confirmBucket(commit);
      if (commit !== null) this.#notifyListeners(commit);
      return commit;
    } finally {
      if (body !== null && !this.#mayUseBody) this.#deps.registers.discardBody(body);
    }
  }

  #notifyListeners({ bucket, change, ballot, nowMs }: Commit): void {
    const { changeFeed } = this.#deps;
    const { name, event: source } = this.#request;
    if (change === null || source === null || changeFeed?.isRecording(bucket) !== true) return;
    for (const subject of change.destroyedBatch ?? [change.subject]) {
      const event = describeChange(bucket, { ...change, subject }, source, { ballot, nowMs });
      if (event !== null) changeFeed.record(bucket, { key: name.slice(bucket.name.length + 1), event });
    }
  }

  async #commit(onConflict: () => Promise<void>): Promise<Commit | null> {
    try {
      const mayRunInRound = this.#bucket.versioning === 'off' && this.#request.readsRows !== true;
      const inRound = mayRunInRound ? await this.#commitInRoundUnlessFull() : RESTART;
      return inRound === RESTART ? await this.#retry(onConflict) : inRound;
    } catch (error) {
      if (!isDataLost(error)) throw error;
      const lost = await this.#findLostHead();
      if (lost === null) return await this.#retry(onConflict);
      // Versioning cannot be turned off again. If it is off after the head was read, that head has no lock or history.
      await this.#reloadBucket();
      if (this.#bucket.versioning !== 'off') return await this.#commitBehindLost(lost, onConflict);
      if (this.#request.replacesLost !== true) throw error;
      return (await this.#replaceLost(lost)) ?? (await this.#retry(onConflict));
    }
  }

  /** Only a plan that precedes the Paxos round can tell an exhausted volume that the change has a high yield. */
  async #commitInRoundUnlessFull(): Promise<Commit | null | typeof RESTART> {
    try {
      return await this.#commitInRound();
    } catch (error) {
      const isFull = error instanceof DhtError && error.code === 'DHT_ERR_DISK_FULL';
      if (isFull && this.#request.freesSpace === true) return RESTART;
      throw error;
    }
  }

  #findLostHead(): Promise<LiveRecord | null> {
    return this.#key.readHead().then(() => null, getLostRecord);
  }

  async #commitBehindLost(lost: LiveRecord, onConflict: () => Promise<void>): Promise<Commit | null> {
    const { name, target, freesSpace = false } = this.#request;
    const bucket = this.#bucket;
    if (!target) throw createLostHeadError(name);
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const row = await readBehindLostHead(this.#key, lost, bucket.id, target.versionId);
      if (row === null) return null;
      if (!row.isVerified && (bucket.objectLock !== null || target.needsVerifiedRow === true))
        throw createLostHeadError(name);
      const change = await runPlan(this.#plan(row.head), this.#key, this.#deps.ciphers);
      if (change === null) return null;
      if (change.current.kind !== 'unchanged') throw createLostHeadError(name);
      const outcome = await this.#deps.registers.update({
        name: formatRowName(name, toVersionRow(row.version.seq)),
        change: (state) => changeRow(row, change, state),
        opId: null,
        above: lost.version,
        freesSpace,
      });
      if (outcome.kind === 'kept') continue;
      if (outcome.kind !== 'written') throw new DhtError(outcome.code, outcome.detail);
      const { version: ballot, isCreated, receipt } = outcome;
      const commit = { change, ballot, nowMs: this.#deps.clusterTime.getTimestamp(), bucket, isCreated, receipt };
      return await this.#finishBehindLost(lost, row, commit, onConflict).catch((error: unknown) => {
        throw error instanceof DhtError ? new DhtError('DHT_ERR_OUTCOME_UNKNOWN', error.message) : error;
      });
    }
    throw createContentionError();
  }

  /** These steps are not atomic with the commit. A crash before them keeps an upload's parts, and loses the event. */
  async #finishBehindLost(
    lost: LiveRecord,
    { head, isVerified }: RowBehindLostHead,
    commit: Commit & { readonly change: Change },
    onConflict: () => Promise<void>,
  ): Promise<Commit> {
    const { name, event } = this.#request;
    const { change, ballot } = commit;
    const next = buildNextHead(head, this.#bucket, change, event, commit, name);
    if (next.events.length > 0) await this.#key.spillEvents(next, ballot);
    const latest = await this.#findLostHead();
    // A head that has returned or was discarded meanwhile may have promoted the version.
    if (latest === null || !equalBallots(latest.version, lost.version))
      return (await this.#retry(onConflict)) ?? commit;
    // The reference count of an upload is exact only if the row is.
    const rest = change.pending.filter(({ row }) => row.table === 'alias' || (row.table === 'upload' && isVerified));
    await this.#key.applyChanges(rest, lost.version);
    return commit;
  }

  /** Returns null if the head is no longer that lost record. Any rows and parts that it referenced stay. */
  async #replaceLost(lost: LiveRecord): Promise<Commit | null> {
    const head = describeLostHead(lost, false);
    const change = await runPlan(this.#plan(head), this.#key, this.#deps.ciphers);
    const replace: UpdateRequest['change'] = ({ record }, ballot) => {
      if (record === null || !isLostRecord(record) || !equalBallots(record.version, lost.version)) return KEEP;
      return change === null ? { kind: 'delete' } : this.#propose(head, change, ballot);
    };
    const outcome = await this.#update(this.#request.body, replace, { replacesLost: true });
    return outcome.kind === 'written' ? await this.#finish(outcome) : null;
  }

  /** Plans inside the Paxos round. Returns RESTART if the change involves any other register. */
  async #commitInRound(): Promise<Commit | null | typeof RESTART> {
    let decision = null as Decision | null;
    let strayVersion = null as Ballot | null;
    const outcome = await this.#update(this.#request.body, (state, ballot) => {
      try {
        const record = getLiveRecord(state);
        const head = record === null ? EMPTY_HEAD : decodeHead(record);
        strayVersion = record !== null && isUnconverted(record) ? record.version : null;
        const isSettled = head.pending.length === 0 && !isOutboxFull(head) && this.#isBucketCurrent(head);
        const step = isSettled ? this.#plan(head).next() : null;
        decision = step?.done === true && !needsRows(step.value) ? { change: step.value } : null;
        if (decision === null) return KEEP;
        return decision.change === null ? NO_OP : this.#propose(head, decision.change, ballot);
      } catch (error) {
        decision = { change: null, error: error as Error };
        return KEEP;
      }
    });
    if (outcome.kind === 'written') return await this.#finish(outcome);
    if (decision?.error) throw decision.error;
    // An unconverted record is an empty head (decodeHead), which a delete would otherwise leave in place.
    if (strayVersion !== null) await this.#key.trimHead(strayVersion, (head, isSame) => (isSame ? head : null));
    return decision === null ? RESTART : null;
  }

  async #retry(onConflict: () => Promise<void>): Promise<Commit | null> {
    const { body, archives = this.#bucket.versioning === 'enabled' && Boolean(body) } = this.#request;
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const snapshot = this.#earlyHead ?? (await (archives ? this.#key.readHeadToArchive() : this.#key.readHead()));
      this.#earlyHead = null;
      const bucketState = await this.#checkBucket(snapshot.head);
      if (bucketState === 'purge') {
        await purgeCurrent(this.#deps, this.#key, snapshot);
        attempt--;
        continue;
      }
      const result = await this.#attempt(snapshot);
      if (result === CONFLICT) await onConflict();
      else if (result !== RESTART) return result;
    }
    throw createContentionError();
  }

  async #attempt(snapshot: HeadSnapshot): Promise<Commit | null | typeof RESTART | typeof CONFLICT> {
    const { head, found } = snapshot;
    const deferred = await this.#key.applyPending(snapshot);
    if (isLostVersion(head.current) && (await this.#key.restoreCurrent(snapshot))) return RESTART;
    // Rows can change while a key goes from no head to no head, so a compare-and-swap on absence would not cover them.
    if (found === null && needsReads(this.#plan(head))) {
      await this.#key.replaceHead(snapshot, head);
      return RESTART;
    }
    const { change: planned, error } = await decide(this.#plan(head), this.#key, this.#deps.ciphers);
    // If a lost row has returned meanwhile, the plan may have read it without its deferred change, such as a lock.
    if (found !== null && (await this.#key.applyChanges(deferred, found.record.version)).length < deferred.length)
      return RESTART;
    if (planned === null) return await this.#concludeUnchanged(snapshot, error);
    const change = keepDeferred(this.#avoidBodyCopy(planned), deferred);
    if (change.archives && !head.isArchivable) {
      await this.#key.replaceHead(snapshot, { ...head, isArchivable: true });
      return RESTART;
    }
    let link: StagedBody | null;
    try {
      if (found !== null && isOutboxFull(head)) await this.#key.spillEvents(head, found.record.version);
      link = await linkBody(this.#key, change);
    } catch (failure) {
      return await this.#explainFailedCopy(snapshot, failure);
    }
    try {
      return await this.#swapHead(snapshot, change, link ?? this.#request.body);
    } finally {
      if (link !== null && !this.#mayUseBody) this.#deps.registers.discardBody(link);
    }
  }

  /** A promoted version keeps its row, so a copy in the head would take the space that the deletion frees. */
  #avoidBodyCopy(change: Change): Change {
    const bytes = change.current.kind === 'promoted' ? getLoggedBodySize(change.current.version) : 0;
    return bytes === 0 ? change : { ...change, body: 'row' };
  }

  /** The head's PREPARE overlaps the archive, but nothing is proposed unless the archive has succeeded. */
  async #swapHead(
    snapshot: HeadSnapshot,
    change: Change,
    body: StagedBody | null | undefined,
  ): Promise<Commit | typeof CONFLICT> {
    const { head, found } = snapshot;
    const archive =
      change.archives && head.current !== null && found !== null
        ? this.#key.archiveCurrent(snapshot, head.current, found)
        : undefined;
    let mayPropose = archive === undefined;
    const after = archive?.then(
      (fence) => (mayPropose = fence === null),
      () => undefined,
    );
    const swap: UpdateRequest['change'] = (state, ballot) =>
      mayPropose && isUnchanged(getLiveRecord(state), snapshot) ? this.#propose(head, change, ballot) : KEEP;
    const hasPriority = hasHighYield(change, this.#request.name);
    const outcome = await this.#update(body, swap, { after, hasPriority, planned: change }).finally(() => after);
    if (outcome.kind === 'written') return await this.#finish(outcome);
    try {
      const fence = (await archive) ?? null;
      if (fence !== null) await this.#key.replaceHead(snapshot, head, fence);
      return CONFLICT;
    } catch (failure) {
      return await this.#explainFailedCopy(snapshot, failure);
    }
  }

  /** A concurrent commit may have dropped the body that was to be copied. Otherwise, throws `failure`. */
  async #explainFailedCopy(snapshot: HeadSnapshot, failure: unknown): Promise<typeof CONFLICT> {
    if (await this.#key.isHeadUnchanged(snapshot)) throw failure;
    return CONFLICT;
  }

  /** A result that changes nothing is valid only if the rows that it was based on belong to this head. */
  async #concludeUnchanged(snapshot: HeadSnapshot, error?: Error): Promise<Commit | null | typeof CONFLICT> {
    if (!(await this.#key.isHeadUnchanged(snapshot))) return CONFLICT;
    if (this.#request.identity?.opId || this.#request.attempt?.isRetry === true) {
      // The client's own earlier attempt may be why the plan rejects this one. Only a Paxos round can find that out.
      const outcome = await this.#update(null, () => (error ? KEEP : NO_OP));
      if (outcome.kind === 'written') return await this.#finish(outcome);
    }
    if (error) throw error;
    return null;
  }

  #plan(head: Head): Plan<Change | null> {
    return this.#request.plan({ head, bucket: this.#bucket, ...readWriteTime(this.#deps.clusterTime) });
  }

  #propose(head: Head, change: Change, ballot: Ballot): ReturnType<UpdateRequest['change']> {
    const stamp = { ballot, nowMs: this.#deps.clusterTime.getTimestamp() };
    const next = buildNextHead(head, this.#bucket, change, this.#request.event, stamp, this.#request.name);
    // The head's pending changes may include the new version's identity, which the plan could not know.
    this.#proposals.push({ ...stamp, change: { ...change, pending: next.pending } });
    if (change.body === 'row') return encodeHead(next, 'none');
    return encodeHead(next, typeof change.body === 'string' ? change.body : 'staged');
  }

  async #update(
    body: StagedBody | null | undefined,
    change: UpdateRequest['change'],
    {
      replacesLost = false,
      after,
      hasPriority = false,
      planned,
    }: Pick<UpdateRequest, 'replacesLost' | 'after' | 'hasPriority'> & { readonly planned?: Change } = {},
  ): Promise<Extract<UpdateOutcome, { kind: 'written' | 'kept' }>> {
    const { name, identity, attempt, isClientWaiting, freesSpace = false } = this.#request;
    const outcome = await this.#deps.registers.update({
      ...identity,
      opId: identity?.opId ? scopeOperationId(identity.opId, this.#bucket) : null,
      attempt: attempt && { ...attempt, result: encodeResult(this.#bucket, planned) },
      name,
      change,
      body: body ?? null,
      freesSpace,
      hasPriority,
      replacesLost,
      after,
      ...(isClientWaiting && { isClientWaiting }),
    });
    this.#mayUseBody = Boolean(body) && (outcome.kind === 'written' || outcome.kind === 'unknown');
    if (outcome.kind === 'written' || outcome.kind === 'kept') return outcome;
    throw new DhtError(outcome.code, outcome.detail);
  }

  async #finish({ version, opId, isCreated, receipt }: Extract<UpdateOutcome, { kind: 'written' }>): Promise<Commit> {
    const proposal = this.#proposals.find(({ ballot }) => equalBallots(ballot, version));
    const change = proposal?.change ?? null;
    const nowMs = proposal?.nowMs ?? Math.min(getBallotWallMs(version), this.#deps.clusterTime.getTimestamp());
    // An earlier attempt made the commit, with a body of its own.
    if (change === null) this.#mayUseBody = false;
    if (change !== null && change.pending.length > 0) {
      if (needsConfirmation(this.#bucket, change)) {
        this.#bucketCheck = this.#deps.buckets.confirmExists(this.#bucket);
        // #confirmBucket handles a failure.
        this.#bucketCheck.catch(() => undefined);
      }
      await settle(this.#key, change, version);
    }
    const commit = { change, ballot: version, nowMs, bucket: this.#bucket, isCreated, receipt };
    const isReplay = change === null && this.#request.attempt !== undefined && opId !== undefined;
    return isReplay ? { ...commit, ...decodeResult(this.#bucket, getAttemptResult(opId)) } : commit;
  }

  /** Whether the head's last commit used this bucket, and settings that are no newer than this request's. */
  #isBucketCurrent({ current, bucket: stamp }: Head): boolean {
    const bucket = this.#bucket;
    if (current === null && isBuiltIn(stamp)) return true;
    return stamp.id === bucket.id && stamp.generation <= bucket.generation;
  }

  /** Reloads stale settings, so that they cannot destroy what was written or locked under newer ones. */
  async #checkBucket(head: Head): Promise<'proceed' | 'purge'> {
    if (this.#isBucketCurrent(head)) return 'proceed';
    await this.#reloadBucket();
    if (head.current === null || isInBucket(head, this.#bucket.id)) return 'proceed';
    const state = await this.#deps.buckets.getIdState(getBucketName(this.#request.name), head.bucket.id);
    if (state === 'deleted') return 'purge';
    throw createBucketMismatchError(state);
  }

  async #reloadBucket(): Promise<void> {
    if (isBuiltIn(this.#bucket)) return;
    const name = getBucketName(this.#request.name);
    const bucket = await this.#deps.buckets.findUncached(name);
    if (bucket?.id !== this.#bucket.id) throw createNoSuchBucketError(name);
    this.#bucket = bucket;
  }

  /** DeleteBucket may have scanned this key before the commit. Nothing is rolled back: the leftover is invisible. */
  async #confirmBucket({ bucket, change }: Commit): Promise<void> {
    if (!needsConfirmation(bucket, change)) return;
    const exists = await (this.#bucketCheck ?? this.#deps.buckets.confirmExists(bucket)).catch((error: unknown) => {
      if (error instanceof DhtError) return null;
      throw error;
    });
    if (exists === true) return;
    const detail = exists === null ? 'the bucket could not be confirmed' : 'the bucket was deleted concurrently';
    throw new DhtError('DHT_ERR_OUTCOME_UNKNOWN', detail);
  }
}

export const allowAny: Guard = function* () {};

/** Destroys the current version of a deleted bucket's key, unless the head has changed. */
async function purgeCurrent(deps: TransactionDeps, key: KeyRegisters, snapshot: HeadSnapshot): Promise<void> {
  const { head } = snapshot;
  await key.applyPending(snapshot);
  // The deleted bucket's settings are gone, so the defaults stand in for them.
  const plan = planDeleteVersion(
    { head, bucket: BUILT_IN_BUCKET, nowMs: 0, confirmedMs: NO_CONFIRMED_TIME },
    null,
    allowAny,
    'all',
  );
  const { change, error } = await decide(plan, key, deps.ciphers);
  if (change === null) throw error ?? new Error('A purge must destroy a version.');
  const outcome = await deps.registers.update({
    name: key.name,
    opId: null,
    isIdempotent: true,
    freesSpace: true,
    change: (state, ballot) => {
      if (!isUnchanged(getLiveRecord(state), snapshot)) return KEEP;
      // No request can read the promoted version, so it needs no body.
      const next = buildNextHead(head, BUILT_IN_BUCKET, change, null, { ballot, nowMs: 0 });
      return encodeHead({ ...next, bucket: head.bucket, events: [], dirty: {} }, 'none');
    },
  });
  if (outcome.kind !== 'written' && outcome.kind !== 'kept') throw new DhtError('DHT_ERR_NO_QUORUM', outcome.detail);
}

async function decide(plan: Plan<Change | null>, key: KeyRegisters, ciphers: Ciphers): Promise<Decision> {
  try {
    return { change: await runPlan(plan, key, ciphers) };
  } catch (error) {
    return { change: null, error: error as Error };
  }
}

/** A plan's change to a lost row either deletes it, or includes its deferred change. */
function keepDeferred(change: Change, deferred: readonly PendingChange[]): Change {
  const kept = deferred.filter(({ row }) => findPending(change, row) === undefined);
  return { ...change, pending: [...kept, ...change.pending] };
}

function createContentionError(): DhtError {
  return new DhtError('DHT_ERR_OVERLOADED', 'Too many concurrent writes to the object.');
}

function needsReads(plan: Plan<unknown>): boolean {
  try {
    return plan.next().done !== true;
  } catch {
    // The plan rejects the request without reading any row. Running it again reports why.
    return false;
  }
}

/** Whether a commit may have added content, which DeleteBucket must not miss. */
function needsConfirmation(bucket: Bucket, change: Change | null): boolean {
  if (isBuiltIn(bucket)) return false;
  return change === null || change.current.kind === 'added' || bucket.subscriptions.length > 0;
}

/** Whether the change destroys a version that is far larger than its tombstones, or releases an upload's parts. */
function hasHighYield({ destroyed, destroyedBatch = [], pending }: Change, name: string): boolean {
  const minBytes = HIGH_YIELD.factor * (Buffer.byteLength(name) + HIGH_YIELD.rowBytes);
  const isLarge = (version: Version | null): boolean => version?.kind === 'object' && version.content.size >= minBytes;
  return isLarge(destroyed) || destroyedBatch.some(isLarge) || pending.some(({ row }) => row.table === 'upload');
}

function needsRows(change: Change | null): boolean {
  return change !== null && (change.archives || typeof change.body !== 'string');
}

async function linkBody(key: KeyRegisters, { body }: Change): Promise<StagedBody | null> {
  if (typeof body === 'string') return null;
  const row = toVersionRow(body.seq);
  const found = await key.readRow(row);
  if (found === null) throw new DhtError('DHT_ERR_DATA_DAMAGED', 'The record of a noncurrent version is missing.');
  return await key.copyBody(formatRowName(key.name, row), found, key.name);
}

/** Applies a commit's row changes now, so that listings of uploads reflect it. A background job covers a failure. */
async function settle(key: KeyRegisters, { pending }: Change, version: Ballot): Promise<void> {
  try {
    await key.settle(pending, version, true);
  } catch (error) {
    if (!(error instanceof DhtError)) throw error;
  }
}

/** Records what a retry needs for its response, and could not derive from the request and the commit's ballot. */
function encodeResult({ versioning }: Bucket, change?: Change): number {
  return 2 * VERSIONING_STATES.indexOf(versioning) + Number(change?.destroyed?.kind === 'delete-marker');
}

function decodeResult(bucket: Bucket, result: number): Pick<Commit, 'bucket' | 'hasDestroyedMarker'> {
  const versioning = VERSIONING_STATES[Math.floor(result / 2)] ?? bucket.versioning;
  return { bucket: { ...bucket, versioning }, hasDestroyedMarker: result % 2 === 1 };
}

/** A retry must not find an attempt that was committed to an earlier bucket of the same name. */
function scopeOperationId(opId: OpId, bucket: Bucket): OpId {
  return isBuiltIn(bucket) ? opId : (hash('sha256', bucket.id + opId, 'hex').slice(0, ID_HEX_LENGTH) as OpId);
}
