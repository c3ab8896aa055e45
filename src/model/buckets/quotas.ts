/**
 * Admits writes to buckets with a quota. Near the limit, a node first fetches the net writes of the others. A restart
 * or an outage hides a node's writes, so the bucket is then counted again.
 *
 * @see docs/internals/protocol/quotas.md
 */
import { LRUCache } from 'lru-cache';
import { formatBallot } from '../../common/domain/registers/ballot.ts';
import { formatBytes } from '../../common/domain/formatting/byte-text.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { createNoSuchUploadError, ModelError } from '../../common/domain/errors/model-error.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type {
  PeerReports,
  QuotaPeers,
  QuotaReport,
  QuotaResponder,
  ReportRequest,
} from '../../common/ports/quota-peers.ts';
import { SETTINGS_CACHE } from '../../documents/document-cache.ts';
import type { Bucket, QuotaLimits, StorageAmount, Usage } from './bucket.ts';
import type { Buckets } from './buckets.ts';
import { Overwrites, type ReplacedVersion, type Write } from './overwrites.ts';
import { QuotaLedger } from './quota-ledger.ts';
import { addAmounts, AMOUNT_KINDS, combineAmounts, NO_STORAGE, readUsage } from './usage.ts';

export interface QuotasDeps {
  readonly registers: Pick<Registers, 'get'>;
  readonly buckets: Pick<Buckets, 'find'>;
  readonly clock: Clock;
  readonly scope: TaskScope;
  /** Absent or null if there are no other nodes. */
  readonly getQuotaPeers?: () => QuotaPeers | null;
  /** Measures a bucket now. Resolves to whether it did, and never rejects. */
  readonly recountUsage: (bucket: string) => Promise<boolean>;
}

/** What one node has charged for a multipart upload. */
interface UploadCharge {
  stored: StorageAmount;
  readonly reservations: Set<QuotaReservation>;
  isAborted: boolean;
}

/** What a write is about to store. */
export interface QuotaRequest {
  readonly amount: StorageAmount;
  /** Absent if the write destroys nothing. Otherwise the writer must call `beginCommit`. */
  readonly replaced?: ReplacedVersion;
  /** The multipart upload whose abort frees the space. */
  readonly uploadId?: string;
}

/** Above the largest metadata of one version, so that objects within the object limit always fit. */
const METADATA_BYTES_PER_OBJECT = 32 * 1024;
const MIN_METADATA_LIMIT_BYTES = 64 * 2 ** 20;
/** Evicting a bucket only forgets this node's writes since the last measurement. */
const MAX_BUCKETS = 100_000;
/** Per bucket. For older uploads, the node that aborts them frees all of their space. */
const MAX_TRACKED_UPLOADS = 1_000;
/** How long writes wait for the count after a restart or an outage. */
const COUNT_WAIT_MS = 10_000;
/** How long the request that sets a quota waits for its count. A large bucket takes minutes. */
const NEW_QUOTA_WAIT_MS = 3_000;
const COUNT_RETRY_MS = 10_000;
/** The pause between counts for gaps doubles up to this, which is the interval of the regular scan. */
const MAX_GAP_PAUSE_MS = 300_000;
/** The pause after an exchange, for each member. A node thus sends at most 200 requests per second for a bucket. */
const EXCHANGE_PAUSE_MS = 5;
const NO_LIMITS: QuotaLimits = { bytes: null, objects: null };
const NO_PEERS: PeerReports = { reports: new Map(), downSince: [] };

/** What one node knows about a bucket with a quota. */
class BucketState {
  readonly ledger: QuotaLedger;
  readonly overwrites = new Overwrites();
  /** Identifies the measurement. Null if there is none. */
  measurementId: string | null = null;
  /** When the measurement was last read. Null if it must be read again. */
  readAt: MonotonicMs | null = null;
  /** The bucket's generation at that time. The ledger has missed any writes under settings without a quota. */
  generation: Bucket['generation'] | null = null;
  refresh: Promise<void> | null = null;
  /** False while the measurement may lack writes that this node made before it restarted. Null until first needed. */
  isComplete: boolean | null = null;
  /** Settles when the count ends, or when writes have waited long enough for it. */
  countWait: Promise<unknown> | null = null;
  nextCountAt = -Infinity;
  /** The latest start of another node, in Unix milliseconds by its clock. */
  peerStartedMs = 0;
  /** The same, but no later than this node learned of it, so that a count covers it despite clock skew. */
  restartMs = 0;
  /** The start of the latest known outage of another node, by the monotonic clock. */
  peerDownAt = -Infinity;
  /** At the last exchange, another node's last writes and deletes were in neither a report nor the measurement. */
  hasGap = false;
  nextGapCountAt = -Infinity;
  gapPauseMs = 0;
  /** Has not begun yet, so it will see every write that is already acknowledged. */
  nextExchange: Promise<void> | null = null;
  exchangePause: Promise<unknown> = Promise.resolve();
  readonly #uploads = new LRUCache<string, UploadCharge>({ maxSize: MAX_TRACKED_UPLOADS, sizeCalculation: () => 1 });

  constructor(ledger: QuotaLedger) {
    this.ledger = ledger;
  }

  trackUpload(id: string): UploadCharge {
    const charge = this.#uploads.get(id) ?? { stored: NO_STORAGE, reservations: new Set(), isAborted: false };
    this.#uploads.set(id, charge);
    return charge;
  }

  forgetUpload(id: string): void {
    this.#uploads.delete(id);
  }
}

export class Quotas implements QuotaResponder {
  readonly #deps: QuotasDeps;
  /** Bounded by size, because a bound on the number of entries would allocate all of them at once. */
  readonly #buckets = new LRUCache<string, BucketState>({ maxSize: MAX_BUCKETS, sizeCalculation: () => 1 });
  readonly #startedAt: MonotonicMs;

  constructor(deps: QuotasDeps) {
    this.#deps = deps;
    this.#startedAt = deps.clock.monotonicNow();
  }

  /**
   * Reserves space for a write. The caller must settle the reservation.
   *
   * @throws ModelError QuotaExceeded, or DhtError if the bucket's usage cannot be read or is uncertain.
   */
  async reserve(bucket: Bucket, request: QuotaRequest): Promise<QuotaReservation> {
    const state = this.#open(getBucketKey(bucket));
    state.isComplete ??= this.#isCreatedSinceStart(bucket);
    if (!state.isComplete) await this.#waitForCount(bucket, state);
    if (this.#isStale(bucket, state)) await this.#refreshOnce(bucket, state);
    if (!state.isComplete && state.measurementId === null) throw new UncertainUsageError();
    const reservation = this.#createReservation(bucket, bucket.quota ?? NO_LIMITS, request);
    await reservation.extend(request.amount).catch((error: unknown) => {
      reservation.settle(false);
      throw error;
    });
    return reservation;
  }

  /** Like `reserve`, for an upload that began before the bucket had a quota. It need not fit. */
  async reserveStarted(bucket: Bucket, request: QuotaRequest): Promise<QuotaReservation> {
    await this.prepareRelease(bucket);
    const reservation = this.#createReservation(bucket, NO_LIMITS, request);
    reservation.add(request.amount);
    return reservation;
  }

  /** Call between the settlement and the acknowledgment of an upload. Never rejects, because the upload is stored. */
  async announceStored(bucket: Bucket): Promise<void> {
    const state = this.#open(getBucketKey(bucket));
    if (state.ledger.needsAnnouncement(getMaxAmount(bucket.quota ?? NO_LIMITS), this.#countMembers()))
      await Promise.allSettled([this.#queueExchange(bucket, state)]);
  }

  /**
   * Returns the usage that writes are checked against, or null before the first count. Publishes no count.
   *
   * @param countNow - Replaces the estimate if a restart or an outage hides writes that the measurement lacks.
   * @throws DhtError if the bucket's usage cannot be read.
   */
  async estimateUsage(bucket: Bucket, countNow: () => Promise<Usage | null>): Promise<Usage | null> {
    const key = getBucketKey(bucket);
    const state = this.#open(key);
    if (this.#isStale(bucket, state)) await this.#refreshOnce(bucket, state);
    if (state.measurementId === null) return null;
    const { ledger } = state;
    const { count } = ledger;
    const peers = await this.#deps.getQuotaPeers?.()?.fetchReports(key, { ...count, isExchange: false });
    const { reports } = peers && ledger.count === count ? peers : NO_PEERS;
    const startedMs = Math.max(ledger.startedMs, ...reports.values().map((report) => report.startedMs));
    const isAnyMissing = peers && peers.reports.size < this.#countMembers() - 1;
    if (isAnyMissing === true || Math.max(bucket.createdMs, count.countedMs) < startedMs) return await countNow();
    return { ...ledger.estimate(reports), countedMs: ledger.count.countedMs };
  }

  /** Counts a bucket whose quota was just set, so that the next write finds its present usage. Never rejects. */
  async countForNewQuota(name: string): Promise<void> {
    const { scope, recountUsage } = this.#deps;
    // Until a node has seen the quota, its writes and deletes are in no ledger, and the first count may lack them.
    if (this.#countMembers() > 1) scope.after(SETTINGS_CACHE.maxAgeMs, 'quota-count', () => recountUsage(name));
    await scope.withTimeout(recountUsage(name), NEW_QUOTA_WAIT_MS);
  }

  /**
   * Call before a commit that may free space, so that a new ledger starts from a measurement that precedes the commit.
   * Never fails for lack of a quorum, because deletes are always allowed.
   */
  async prepareRelease(bucket: Bucket): Promise<void> {
    const state = this.#open(getBucketKey(bucket));
    if (this.#isStale(bucket, state)) await this.#refreshOnce(bucket, state).catch(ignoreOutage);
  }

  /**
   * Frees the space of an upload that this node has aborted, and cuts off its parts in flight on all nodes.
   *
   * @param stored - What the upload counted toward usage just before, or null if that is unknown.
   */
  async releaseAborted(bucket: Bucket, uploadId: string, stored: StorageAmount | null): Promise<void> {
    const key = getBucketKey(bucket);
    const own = this.cancelUpload(key, uploadId);
    const others = (await this.#deps.getQuotaPeers?.()?.cancelUpload(key, uploadId)) ?? [];
    const rest = [own, ...others].reduce((sum, freed) => addAmounts(sum, freed, -1), stored ?? NO_STORAGE);
    this.release(bucket, combineAmounts(Math.max, rest, NO_STORAGE));
  }

  cancelUpload(bucket: string, uploadId: string): StorageAmount {
    const charge = this.#open(bucket).trackUpload(uploadId);
    if (charge.isAborted) return NO_STORAGE;
    charge.isAborted = true;
    for (const reservation of charge.reservations) reservation.settle(false);
    this.#release(bucket, charge.stored);
    return charge.stored;
  }

  report(bucket: string, request: ReportRequest): QuotaReport {
    return this.#open(bucket).ledger.report(request, this.#deps.clock.wallNow());
  }

  /** Call when an upload is completed, because its parts then count as the object. */
  forgetUpload(bucket: Bucket, id: string): void {
    this.#buckets.get(getBucketKey(bucket))?.forgetUpload(id);
  }

  /** Credits freed space to the bucket. @param name - The key, if one of its versions was destroyed. */
  release(bucket: Pick<Bucket, 'name' | 'id'>, amount: StorageAmount, name?: string): void {
    const key = getBucketKey(bucket);
    this.#release(key, amount);
    if (name !== undefined) this.#open(key).overwrites.invalidate(name);
  }

  /** Makes the next reservation read the usage of this bucket or, by default, of any bucket again. */
  invalidateUsage(bucket?: Pick<Bucket, 'name' | 'id'>): void {
    const states = bucket === undefined ? this.#buckets.values() : [this.#buckets.get(getBucketKey(bucket))];
    for (const state of states) if (state !== undefined) state.readAt = null;
  }

  #createReservation(bucket: Bucket, limits: QuotaLimits, { replaced, uploadId }: QuotaRequest): QuotaReservation {
    const state = this.#open(getBucketKey(bucket));
    return new QuotaReservation({
      limits,
      findLimits: () => this.#findLimits(bucket),
      ledger: state.ledger,
      overwrites: state.overwrites,
      replaced,
      upload: uploadId === undefined ? null : state.trackUpload(uploadId),
      clock: this.#deps.clock,
      countMembers: () => this.#countMembers(),
      exchange: () => this.#queueExchange(bucket, state),
      isUncertain: () => state.hasGap || state.isComplete === false,
    });
  }

  async #findLimits({ name, id }: Bucket): Promise<QuotaLimits | null> {
    const current = await this.#deps.buckets.find(name).catch(ignoreOutage);
    return current?.id === id ? (current.quota ?? NO_LIMITS) : null;
  }

  #release(key: string, amount: StorageAmount): void {
    this.#open(key).ledger.record(addAmounts(NO_STORAGE, amount, -1), this.#deps.clock.wallNow());
  }

  #open(key: string): BucketState {
    const { clock } = this.#deps;
    const known = this.#buckets.get(key);
    if (known !== undefined) return known;
    const openedMs = clock.wallNow();
    const startedMs = openedMs - elapsedMs(this.#startedAt, clock.monotonicNow());
    const state = new BucketState(new QuotaLedger({ openedMs, startedMs }));
    this.#buckets.set(key, state);
    return state;
  }

  #countMembers(): number {
    return this.#deps.getQuotaPeers?.()?.countMembers() ?? 1;
  }

  #isStale(bucket: Bucket, { readAt, generation }: BucketState): boolean {
    if (readAt === null || generation !== bucket.generation) return true;
    return elapsedMs(readAt, this.#deps.clock.monotonicNow()) >= SETTINGS_CACHE.freshMs;
  }

  #refreshOnce(bucket: Bucket, state: BucketState): Promise<void> {
    return (state.refresh ??= this.#refresh(bucket, state).finally(() => (state.refresh = null)));
  }

  #isCreatedSinceStart({ createdMs }: Bucket): boolean {
    const { clock } = this.#deps;
    const ageMs = Math.floor(clock.wallNow()) - createdMs;
    return ageMs >= 0 && ageMs <= elapsedMs(this.#startedAt, clock.monotonicNow());
  }

  async #waitForCount({ name }: Bucket, state: BucketState): Promise<void> {
    const { clock, scope, recountUsage } = this.#deps;
    if (clock.monotonicNow() >= state.nextCountAt) {
      state.nextCountAt = Infinity;
      const count = recountUsage(name).then((isCounted) => {
        state.isComplete = isCounted;
        state.nextCountAt = clock.monotonicNow() + COUNT_RETRY_MS;
      });
      state.countWait ??= scope.withTimeout(count, COUNT_WAIT_MS);
    }
    await state.countWait;
  }

  async #refresh(bucket: Bucket, state: BucketState): Promise<void> {
    const measurement = await readUsage(this.#deps.registers, bucket);
    state.readAt = this.#deps.clock.monotonicNow();
    state.generation = bucket.generation;
    const measurementId = measurement && formatBallot(measurement.version);
    if (measurementId === null || measurementId !== state.measurementId) state.ledger.adopt(measurement);
    state.measurementId = measurementId;
  }

  /** Writes share an exchange, and exchanges never overlap. */
  #queueExchange(bucket: Bucket, state: BucketState): Promise<void> {
    return (state.nextExchange ??= state.exchangePause.then(() => {
      const exchange = this.#exchange(bucket, state);
      const pauseMs = EXCHANGE_PAUSE_MS * (this.#countMembers() - 1);
      state.nextExchange = null;
      state.exchangePause = Promise.allSettled([exchange]).then(async () => {
        if (pauseMs > 0) await this.#deps.scope.wait(pauseMs);
      });
      return exchange;
    }));
  }

  async #exchange(bucket: Bucket, state: BucketState): Promise<void> {
    const { clock, scope, recountUsage } = this.#deps;
    await this.#fetchReports(bucket, state);
    const overdueMs = clock.monotonicNow() - state.nextGapCountAt;
    if (!state.hasGap || overdueMs < 0) return;
    const pauseMs = overdueMs > MAX_GAP_PAUSE_MS ? COUNT_RETRY_MS : Math.min(2 * state.gapPauseMs, MAX_GAP_PAUSE_MS);
    state.gapPauseMs = pauseMs;
    state.nextGapCountAt = Infinity;
    const count = recountUsage(bucket.name).then(() => (state.nextGapCountAt = clock.monotonicNow() + pauseMs));
    await scope.withTimeout(count, COUNT_WAIT_MS);
    await this.#refreshOnce(bucket, state).catch(ignoreOutage);
    await this.#fetchReports(bucket, state);
  }

  /** Updates the ledger, and finds out whether it has a gap. */
  async #fetchReports(bucket: Bucket, state: BucketState): Promise<void> {
    const { clock, getQuotaPeers } = this.#deps;
    const { count } = state.ledger;
    const complete = state.ledger.beginExchange(clock.wallNow());
    const request = { ...count, isExchange: true };
    const { reports, downSince } = (await getQuotaPeers?.()?.fetchReports(getBucketKey(bucket), request)) ?? NO_PEERS;
    complete(reports);
    const nowMs = clock.wallNow();
    const startedMs = Math.max(0, ...reports.values().map((report) => report.startedMs));
    if (startedMs > state.peerStartedMs) {
      state.peerStartedMs = startedMs;
      state.restartMs = Math.min(startedMs, nowMs);
      state.nextGapCountAt = -Infinity;
    }
    const downAt = Math.max(...downSince.filter((at) => at !== null));
    if (downAt > state.peerDownAt) {
      state.peerDownAt = downAt;
      state.nextGapCountAt = -Infinity;
    }
    // A member that may be running can write after any count.
    const downMs = downSince.includes(null) ? Infinity : nowMs - (clock.monotonicNow() - downAt);
    state.hasGap = Math.max(state.restartMs, downMs) > Math.max(bucket.createdMs, count.countedMs);
  }
}

/** A write does not fit an estimate that may lack deletes, so the client is asked to retry. */
export class UncertainUsageError extends DhtError {
  constructor() {
    super('DHT_ERR_OVERLOADED', 'The bucket has a quota, and its usage is still being counted.');
  }
}

interface ReservationDeps {
  readonly limits: QuotaLimits;
  /** Returns the bucket's present limits, or null if they are unknown. */
  readonly findLimits: () => Promise<QuotaLimits | null>;
  readonly ledger: QuotaLedger;
  readonly overwrites: Overwrites;
  readonly replaced: ReplacedVersion | undefined;
  readonly upload: UploadCharge | null;
  readonly clock: Clock;
  readonly countMembers: () => number;
  /** Brings the ledger up to date with the other nodes. */
  readonly exchange: () => Promise<void>;
  /** Whether the ledger may lack some node's writes and deletes. */
  readonly isUncertain: () => boolean;
}

/** The quota reserved by one write. */
export class QuotaReservation implements Write {
  readonly #deps: ReservationDeps;
  readonly #startMs: number;
  #limits: QuotaLimits;
  #reserved = NO_STORAGE;
  /** Unset once the commit turns out to keep that version. */
  #replaced: ReplacedVersion | undefined;
  /** What the write must reserve again, without credit, before it commits. */
  #owed = NO_STORAGE;
  #commit: PromiseWithResolvers<void> | null = null;
  #isSettled = false;

  constructor(deps: ReservationDeps) {
    const { limits, clock, overwrites, replaced } = deps;
    this.#deps = deps;
    this.#limits = limits;
    this.#startMs = clock.wallNow();
    this.#replaced = replaced;
    if (replaced) overwrites.add(replaced, this);
  }

  get reserved(): StorageAmount {
    return this.#reserved;
  }

  get commit(): Promise<void> | null {
    return this.#commit?.promise ?? null;
  }

  /** Like `add`, but first finds out what could change the outcome: new limits, others' writes, replaced versions. */
  async extend(amount: StorageAmount): Promise<void> {
    const { ledger, overwrites, findLimits, countMembers, exchange } = this.#deps;
    if (this.#findExceeded(amount) !== null) this.#limits = (await findLimits()) ?? this.#limits;
    if (ledger.needsExchange(getMaxAmount(this.#limits), amount, countMembers()) || this.#findExceeded(amount) !== null)
      await exchange();
    if (this.#replaced && (overwrites.isSurveying || this.#findExceeded(amount) !== null))
      await overwrites.measure(this.#replaced.name);
    if (this.#findExceeded(amount) !== null) await overwrites.measureAll();
    this.add(amount);
  }

  /**
   * Reserves more space.
   *
   * @throws ModelError QuotaExceeded or UncertainUsageError, which change nothing, or NoSuchUpload after an abort.
   */
  add(amount: StorageAmount): void {
    const { ledger, upload } = this.#deps;
    if (upload?.isAborted === true) throw createNoSuchUploadError();
    const exceeded = this.#findExceeded(amount);
    if (exceeded !== null && this.#deps.isUncertain()) throw new UncertainUsageError();
    if (exceeded !== null) throw this.#createRejection(exceeded === 'metadataBytes');
    this.#reserved = addAmounts(this.#reserved, amount);
    ledger.reserve(amount);
    upload?.reservations.add(this);
  }

  /** Call before the write can become visible. Other writes may then wait for `settle`. */
  async beginCommit({ versioning, quota }: Bucket): Promise<void> {
    this.#limits = quota ?? NO_LIMITS;
    // `keepReplaced` cannot wait for the other nodes.
    if (this.#replaced && versioning === 'enabled') await this.#deps.exchange();
    this.#commit ??= Promise.withResolvers();
  }

  /**
   * Call from each run of a plan that keeps the version that the write was expected to replace.
   *
   * @param sharedBytes - The data that the write takes over from that version, and has not reserved.
   * @throws Like `add`, if the write does not fit beside that version.
   */
  keepReplaced(sharedBytes: number): void {
    const { ledger, overwrites } = this.#deps;
    if (this.#replaced) {
      overwrites.delete(this.#replaced.name, this);
      ledger.unreserve(this.#reserved);
      this.#owed = { ...this.#reserved, bytes: this.#reserved.bytes + sharedBytes };
      this.#reserved = NO_STORAGE;
      this.#replaced = undefined;
    }
    this.add(this.#owed);
    this.#owed = NO_STORAGE;
  }

  /** Ends the reservation, unless it has ended. @param isStored - The write took effect, or may have. */
  settle(isStored: boolean): void {
    if (this.#isSettled) return;
    this.#isSettled = true;
    const { ledger, overwrites, upload, clock } = this.#deps;
    const replaced = this.#replaced;
    ledger.unreserve(this.#reserved);
    if (isStored) ledger.record(this.#reserved, this.#startMs, clock.wallNow());
    if (isStored && upload !== null) upload.stored = addAmounts(upload.stored, this.#reserved);
    upload?.reservations.delete(this);
    if (replaced && isStored) overwrites.invalidate(replaced.name);
    if (replaced) overwrites.delete(replaced.name, this);
    this.#commit?.resolve();
    this.#reserved = NO_STORAGE;
  }

  /** Returns a limit that `amount` would exceed, or null. A limit to which it adds nothing is ignored. */
  #findExceeded(amount: StorageAmount): keyof StorageAmount | null {
    const { ledger, overwrites } = this.#deps;
    const max = getMaxAmount(this.#limits);
    const find = (used: StorageAmount): keyof StorageAmount | null =>
      AMOUNT_KINDS.find((kind) => amount[kind] > 0 && used[kind] + amount[kind] > max[kind]) ?? null;
    return find(ledger.getUsed()) && find(ledger.getUsed(overwrites.sumCredits(this.#replaced?.name)));
  }

  /** Omits the usage, because a client that may write need not be allowed to list. */
  #createRejection(isOverMetadata: boolean): ModelError {
    const limits = this.#limits;
    const amounts = [
      ...(limits.bytes === null ? [] : [formatBytes(limits.bytes)]),
      ...(limits.objects === null ? [] : [`${limits.objects} object${limits.objects === 1 ? '' : 's'}`]),
      ...(isOverMetadata ? [`${formatBytes(getMetadataLimit(limits))} of metadata`] : []),
    ];
    return new ModelError('QuotaExceeded', `The bucket quota is exceeded (limit ${amounts.join(' and ')}).`);
  }
}

/**
 * Returns the limit on `metadataBytes` that a quota implies. Without it, a client could fill the cluster with delete
 * markers, empty objects and open uploads.
 */
export function getMetadataLimit({ bytes, objects }: QuotaLimits): number {
  const proportional = Math.min(bytes ?? Infinity, (objects ?? Infinity) * METADATA_BYTES_PER_OBJECT);
  return Math.max(MIN_METADATA_LIMIT_BYTES, proportional);
}

function getMaxAmount(limits: QuotaLimits): StorageAmount {
  const metadataBytes = getMetadataLimit(limits);
  return { bytes: limits.bytes ?? Infinity, objects: limits.objects ?? Infinity, metadataBytes };
}

function ignoreOutage(error: unknown): undefined {
  if (!(error instanceof DhtError)) throw error;
}

function getBucketKey({ name, id }: Pick<Bucket, 'name' | 'id'>): string {
  return `${name}/${id}`;
}
