/**
 * Compares each replicated bucket with its destination after a change of its configuration, which is the backfill, and
 * at least daily from then on. Any node may do it. The cursor and the result are a system record, so that another node
 * can resume, and every node can report the result.
 */
import { hash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { LRUCache } from 'lru-cache';
import type { ReplicationDifferenceJson } from '../../common/domain/http/replication-types.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import { ignoreLost, isDataLost } from '../../common/domain/registers/lost-record.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import { isResponse, S3ClientError } from '../../common/s3-client/s3-error.ts';
import type { Documents } from '../../documents/documents.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import { DAY_MS } from '../../model/buckets/lifecycle-rules.ts';
import { findReplicationRule } from '../../model/buckets/replication-rules.ts';
import { REPLICATION_LEASE_PREFIX, RESYNC_PREFIX } from '../../documents/reserved-names.ts';
import { isItemFailure, ItemError } from '../../model/jobs/item-error.ts';
import {
  comparePage,
  findDeliveryGap,
  FIRST_CURSOR,
  isSourceCursor,
  type ComparisonDeps,
  type ComparisonPage,
} from './comparison.ts';
import { addGaps, NO_GAPS, publishGaps, removeGap, type Gaps } from './gap-report.ts';
import type { HiddenKeys } from './hidden-keys.ts';
import { BusyError, ReplicationLease, toCondition, type ReplicationLeaseDeps } from './lease.ts';
import type { ReplicationMetrics } from './replication-metrics.ts';
import { authorizeRead, createHeldError, hasEnabledRule, isReplicated, type ReplicatedBucket } from './replicator.ts';
import type { TargetClient } from './target-client.ts';
import type { Standby } from '../../common/ports/standby.ts';

export interface ResyncDeps extends ComparisonDeps, ReplicationLeaseDeps {
  readonly buckets: Pick<Buckets, 'findUncached' | 'isReplicationHeld'>;
  readonly hiddenKeys: HiddenKeys;
  readonly metrics: ReplicationMetrics;
  readonly scope: TaskScope;
  readonly standby?: Standby | undefined;
  /** Milliseconds after which every node writes with a bucket's new settings. */
  readonly getSettleMs: () => number;
}

/** The property names are part of the stored format. */
interface Progress {
  /** Identifies the bucket and the configuration to which the cursor belongs. Null before the first page. */
  readonly configId: string | null;
  /** Null if no comparison is in progress. */
  readonly cursor: string | null;
  /** Unix milliseconds. */
  readonly savedMs: number;
  /** Of the comparison in progress. Without them, it starts over. */
  readonly current?: Findings;
  readonly last?: Result;
  /** Those that the last comparison found, and those that deliveries have found since. */
  readonly gaps: Gaps;
  /** The target failed the last attempt to compare a page. A comparison is due until one succeeds. */
  readonly hasFailed: boolean;
}

interface Findings {
  readonly objects: number;
  /** Differences that a recent change explains. */
  readonly pending: number;
  readonly gaps: Gaps;
  readonly busyMs: number;
  /** Every page has recorded the copies that it found. An earlier release records none, and drops this. */
  readonly recordsCopies?: true | undefined;
}

interface Result extends Pick<Findings, 'objects' | 'pending' | 'busyMs' | 'recordsCopies'> {
  /** Unix milliseconds. */
  readonly finishedMs: number;
  /** Until the next comparison. */
  readonly pauseMs: number;
}

interface PublishOptions {
  readonly client?: TargetClient | undefined;
  readonly isCurrent?: () => Promise<boolean>;
}

export interface Verification {
  /** Null until a comparison under the present configuration has finished. */
  readonly last: Result | null;
  readonly gaps: Gaps;
  readonly hasFailed: boolean;
}

const POLL_INTERVAL_MS = 60_000;
/** A record is written before the configuration that it belongs to, so a recent one may not be removed. */
const ORPHAN_AGE_MS = 60 * 60_000;
const MAX_CONCURRENT_BUCKETS = 4;
const MAX_PENDING_MS = 4 * 60_000;
/** The pause before a comparison that a reported gap makes due, as a multiple of the last one's duration. */
const PAUSE_FACTOR = 20;
const MIN_PAUSE_MS = 4_000;
/** The pause is measured with the wall clock, and a timer is not. */
const TIMER_MARGIN_MS = 100;
const MAX_CONFIRM_WAIT_MS = 5_000;
const MAX_PUBLISH_ROUNDS = 4;
const STALE_KINDS: readonly ReplicationDifferenceJson['kind'][] = ['outdated', 'corrupt', 'unreadable', 'damaged'];

export class Resync {
  readonly #deps: ResyncDeps;
  readonly #running = new Map<string, Promise<void>>();
  /** Identifies what this node's deliveries last published, by bucket ID, so that retries do not repeat it. */
  readonly #published = new LRUCache<string, string>({ max: 1024 });
  /** The IDs of the buckets in which an operator's unfinished verification has found a difference. */
  readonly #differing = new LRUCache<string, true>({ max: 1024 });
  #isStarted = false;

  constructor(deps: ResyncDeps) {
    this.#deps = deps;
  }

  /** Returns the names of all replicated buckets, and of some that no longer are. */
  listBucketNames(): Promise<readonly string[]> {
    return this.#deps.documents.listNames(RESYNC_PREFIX);
  }

  /**
   * Call before storing a configuration. Makes a comparison due.
   *
   * @param keepsGaps - The destination may be the same, so what is known about its copies may still hold.
   */
  async register(name: string, keepsGaps = false): Promise<void> {
    const known = keepsGaps ? await readVerification(this.#deps.documents, name).catch(ignoreLost) : null;
    const savedMs = this.#deps.clock.wallNow();
    const progress: Progress = {
      configId: null,
      cursor: null,
      savedMs,
      gaps: known?.gaps ?? NO_GAPS,
      hasFailed: false,
    };
    await this.#deps.documents.write(RESYNC_PREFIX + name, progress, { kind: 'none' });
  }

  /**
   * Call before a change takes effect. Reports the copy as incomplete, because the source may not survive
   * until the backfill has its first result.
   *
   * @throws S3ClientError or DhtError.
   */
  async announceBackfill(bucket: ReplicatedBucket, client: TargetClient): Promise<void> {
    const request = { prefix: '', delimiter: null, limit: 1, after: null };
    const { objects, next } = await this.#deps.listings.listKeys(authorizeRead(bucket, null), request);
    if (objects.length > 0 || next !== null)
      await this.#publish(bucket, toBackfillGaps(NO_GAPS, FIRST_CURSOR), { client });
  }

  /** Polls until the scope stops. */
  start(): void {
    this.#isStarted = true;
    this.#deps.scope.every(POLL_INTERVAL_MS, 'replication-resync', async () => {
      const names = await this.listBucketNames();
      this.#deps.metrics.retainVerifications(names);
      for (const name of names) {
        if (this.#running.size >= MAX_CONCURRENT_BUCKETS) await Promise.race(this.#running.values());
        void this.runIfDue(name, this.#deps.standby?.isActive());
      }
    });
  }

  /**
   * Records and publishes the gaps that a delivery has left or closed. Call it before the key's flag is cleared, so
   * that a crash repeats it.
   *
   * @throws ItemError, S3ClientError or DhtError if the gaps have changed but were not published.
   */
  async checkDelivery(bucket: ReplicatedBucket, key: string): Promise<void> {
    const { documents } = this.#deps;
    // Neither the record nor the check may stop replication if it fails. The next comparison makes up for it.
    const gaps = (await readVerification(documents, bucket.name).catch(() => null))?.gaps;
    const known = gaps?.named.find((gap) => gap.key === key);
    // A restore finds out by itself whether a missing or unlisted copy has appeared, but not whether it is current.
    const isStale = known !== undefined && STALE_KINDS.includes(known.kind);
    const gap = await findDeliveryGap(this.#deps, bucket, key, isStale).catch(() => undefined);
    if (gap === undefined || (gap === null && !isStale) || (gap === 'deleted' && known === undefined)) return;
    const isClosed = gap === null || gap === 'deleted';
    await this.#updateGaps(bucket, (progress) => (isClosed ? closeGap(progress, key) : recordGaps(progress, [gap])));
  }

  /**
   * Records and publishes the keys that the target will not list once this key has a copy.
   *
   * @returns Whether there are any.
   * @throws ItemError, S3ClientError or DhtError. The copy must not be written then.
   */
  async reportHiddenKeys(client: TargetClient, bucket: ReplicatedBucket, key: string): Promise<boolean> {
    const hidden = await this.#deps.hiddenKeys.predict(client, bucket, key);
    if (hidden.length === 0) return false;
    await this.#updateGaps(bucket, (progress) => {
      // A known gap keeps its kind, because a restore ignores an unlisted key that has no copy.
      const toGap = (key: string): ReplicationDifferenceJson =>
        progress.gaps.named.find((gap) => gap.key === key) ?? { key, kind: 'unlisted' };
      return recordGaps(progress, hidden.map(toGap));
    });
    return true;
  }

  /**
   * Records and publishes the gaps in one page of an operator's verification. While there are any, it makes a
   * comparison due, which repairs them or confirms that they are closed.
   *
   * @throws ItemError, S3ClientError or DhtError.
   */
  async recordPage(bucket: ReplicatedBucket, { objects, differences, cursor }: ComparisonPage): Promise<void> {
    // A failure to read the source's bytes says nothing about the copy.
    const candidates = differences.filter(({ kind }) => objects > 0 && kind !== 'damaged' && kind !== 'not-replicable');
    const gaps: ReplicationDifferenceJson[] = [];
    for (const difference of candidates) if (!(await this.#isPending(bucket, difference))) gaps.push(difference);
    if (gaps.length > 0) await this.#updateGaps(bucket, (progress) => recordGaps(progress, gaps));
    if (objects > 0 && differences.length > 0) this.#differing.set(bucket.id, true);
    if (cursor !== null) return;
    const isClean = !this.#differing.delete(bucket.id);
    const stored = (await this.#deps.documents.update(RESYNC_PREFIX + bucket.name, ({ value }) => {
      const progress = decodeProgress(value);
      const { last, gaps } = progress;
      if (last === undefined || gaps.count === 0) return null;
      const pauseMs = isClean ? 0 : getMinPauseMs(last);
      return last.pauseMs <= pauseMs ? null : { ...progress, last: { ...last, pauseMs } };
    })) as Progress | null;
    // Otherwise the status and a restore would contradict a clean result. Until the first comparison has ended, the
    // target's report counts the backfill as a gap.
    if (isClean && stored !== null && (stored.gaps.count > 0 || stored.hasFailed || stored.last === undefined))
      await this.#deps.scope.withTimeout(this.runIfDue(bucket.name), this.#deps.getSettleMs() + MAX_CONFIRM_WAIT_MS);
  }

  /** Records that a comparison has failed, if the error is the target's. Never rejects. */
  async recordFailure(name: string, error: unknown): Promise<void> {
    if (!(error instanceof S3ClientError)) return;
    await this.#deps.documents
      .update(RESYNC_PREFIX + name, ({ value }) =>
        decodeProgress(value).hasFailed ? null : { ...decodeProgress(value), hasFailed: true },
      )
      .catch(() => undefined);
  }

  async #updateGaps(bucket: ReplicatedBucket, change: (progress: Progress) => Progress): Promise<void> {
    const { documents } = this.#deps;
    await documents.update(RESYNC_PREFIX + bucket.name, ({ value }) => {
      const progress = decodeProgress(value);
      const next = change(progress);
      if (isDeepStrictEqual(next, progress)) return null;
      this.#published.delete(bucket.id);
      return next;
    });
    // A concurrent delivery's newer report may have arrived first.
    for (let round = 0; round < MAX_PUBLISH_ROUNDS; round++) {
      const { gaps = NO_GAPS, last, current, cursor = null } = (await readProgress(documents, bucket.name)) ?? {};
      const digest = hash('sha256', JSON.stringify([bucket.replication, last, gaps]), 'hex');
      // An empty report states that a whole comparison has passed.
      const isUndecided = gaps.count === 0 && (last === undefined || (current?.gaps.count ?? 0) > 0);
      if (isUndecided || this.#published.get(bucket.id) === digest) return;
      const rejection = await this.#publish(
        bucket,
        last === undefined ? toBackfillGaps(current?.gaps ?? gaps, cursor ?? FIRST_CURSOR) : gaps,
      );
      // A key that is limited to some prefixes can never write the report, so a retry would never end.
      if (isResponse(rejection, 403)) return;
      if (rejection !== null) throw new ItemError(`The report of gaps was rejected: ${String(rejection)}`);
      this.#published.set(bucket.id, digest);
    }
  }

  /**
   * Runs or resumes the bucket's comparison, unless another node does. Never rejects; the next poll retries.
   *
   * @param isStandby - Postpones a routine comparison, but not one that follows a change, a gap or a failure.
   */
  runIfDue(name: string, isStandby = false): Promise<void> {
    const running =
      this.#running.get(name) ??
      this.#comparePages(name, isStandby)
        .catch((error: unknown) => {
          if (!(error instanceof BusyError)) this.#deps.metrics.recordProblem('failed', name, String(error));
          return this.recordFailure(name, error);
        })
        .finally(() => this.#running.delete(name));
    this.#running.set(name, running);
    return running;
  }

  async #comparePages(name: string, isStandby: boolean): Promise<void> {
    const { documents, buckets, clock, scope, metrics } = this.#deps;
    const lease = new ReplicationLease(this.#deps, `${REPLICATION_LEASE_PREFIX}resync/${name}`);
    try {
      while (!scope.isStopped) {
        const document = await documents.read(RESYNC_PREFIX + name).catch(async (error: unknown) => {
          if (!isDataLost(error)) throw error;
          // A new comparison finds everything that the record held.
          await this.register(name);
          return await documents.read(RESYNC_PREFIX + name);
        });
        if (document === null) return;
        const progress = decodeProgress(document.value);
        const ageMs = Math.abs(clock.wallNow() - progress.savedMs);
        const bucket = await buckets.findUncached(name);
        const isActive = isReplicated(bucket) && hasEnabledRule(bucket.replication);
        const verifiedMs = progress.last?.finishedMs ?? progress.savedMs;
        metrics.setVerification(name, isActive ? { gaps: progress.gaps.count, verifiedMs } : null);
        // Every poll counts as a failure, so that a forgotten hold raises an alert even if the bucket is idle.
        if (bucket !== null && buckets.isReplicationHeld(bucket)) throw createHeldError(bucket);
        if (!isReplicated(bucket)) {
          if (ageMs > ORPHAN_AGE_MS) await documents.remove(RESYNC_PREFIX + name, toCondition(document.version));
          return;
        }
        if (!isActive) return;
        const configId = hash('sha256', JSON.stringify([bucket.id, bucket.replication]), 'hex');
        const isNew = progress.configId !== configId;
        const { last, current, hasFailed } = progress;
        const isPostponed = isStandby && progress.gaps.count === 0;
        const isPaused = last?.recordsCopies === true && (isPostponed || ageMs < last.pauseMs);
        if (!isNew && !hasFailed && progress.cursor === null && isPaused) return;
        await lease.hold();
        // A write under the previous settings sets no flag, so it must be visible before the listing starts.
        if (isNew) await scope.wait(this.#deps.getSettleMs());
        const isResumed = !isNew && current !== undefined;
        const isUnchanged = async (): Promise<boolean> =>
          isDeepStrictEqual((await documents.read(RESYNC_PREFIX + name))?.version, document.version);
        const start = {
          ...progress,
          configId,
          ...(!isResumed && { cursor: null, current: createFindings(bucket, progress) }),
        };
        const next = { ...(await this.#advance(bucket, start, isUnchanged)), hasFailed: false };
        const isSaved = await documents.write(RESYNC_PREFIX + name, next, toCondition(document.version));
        if (isSaved && next.cursor === null) this.#scheduleRepeat(name, next);
      }
    } finally {
      await lease.release();
    }
  }

  /** Until a comparison confirms the repairs, the status and a restore call the copy incomplete. */
  #scheduleRepeat(name: string, { last }: Progress): void {
    if (!this.#isStarted || last === undefined || last.pauseMs >= POLL_INTERVAL_MS) return;
    this.#deps.scope.after(last.pauseMs + TIMER_MARGIN_MS, 'replication-resync', () => this.runIfDue(name));
  }

  /**
   * Compares and repairs one page. After the last one, it publishes the result.
   *
   * @param isUnchanged - False if a delivery has reported a gap since `progress` was read. The page is then repeated.
   */
  async #advance(bucket: ReplicatedBucket, progress: Progress, isUnchanged: () => Promise<boolean>): Promise<Progress> {
    const { scope, clock } = this.#deps;
    if (scope.isStopped) throw new BusyError('The node is stopping.');
    const startedAt = clock.monotonicNow();
    const page = await comparePage(this.#deps, bucket, progress.cursor);
    const gaps: ReplicationDifferenceJson[] = [];
    let pending = 0;
    for (const difference of page.differences) {
      // The target's side of the comparison finds only extra copies, which a restore does not miss.
      const isKnown = progress.gaps.named.some(({ key }) => key === difference.key);
      if (page.objects > 0 && !isKnown && (await this.#isPending(bucket, difference))) pending++;
      else if (page.objects > 0) gaps.push(difference);
      await this.#repair(bucket, difference);
    }
    const { current: before = createFindings(bucket, progress), ...rest } = progress;
    const current: Findings = {
      objects: before.objects + page.objects,
      pending: before.pending + pending,
      gaps: addGaps(before.gaps, gaps, true),
      busyMs: before.busyMs + elapsedMs(startedAt, clock.monotonicNow()),
      recordsCopies: before.recordsCopies,
    };
    if (page.cursor === null) await this.#publish(bucket, current.gaps, { isCurrent: isUnchanged });
    else if (gaps.length > 0 && progress.last === undefined)
      await this.#publish(bucket, toBackfillGaps(current.gaps, page.cursor), { isCurrent: isUnchanged });
    if (page.cursor !== null) return { ...rest, cursor: page.cursor, savedMs: clock.wallNow(), current };
    const { objects, gaps: allGaps } = current;
    const last = {
      objects,
      pending: current.pending,
      busyMs: current.busyMs,
      recordsCopies: current.recordsCopies,
      pauseMs: getPauseMs(current, progress.last),
      finishedMs: clock.wallNow(),
    };
    return { ...rest, cursor: null, savedMs: clock.wallNow(), last, gaps: allGaps };
  }

  /** Whether the difference is probably only a change on its way, as opposed to a part of the backfill. */
  async #isPending(bucket: ReplicatedBucket, { key, kind }: ReplicationDifferenceJson): Promise<boolean> {
    if (kind !== 'missing' && kind !== 'outdated') return false;
    const { replicator, clock } = this.#deps;
    const changedMs = await replicator.findChangedMs(bucket, key);
    if (changedMs === null) return true;
    const isRecent = Math.abs(clock.wallNow() - changedMs) < MAX_PENDING_MS;
    if (!isRecent || changedMs < bucket.replication.configuredMs) return false;
    if (await replicator.isEnqueued(bucket, key)) return true;
    // The change may have been delivered since it was compared. Otherwise its copy was lost at the target.
    const gap = await findDeliveryGap(this.#deps, bucket, key, true);
    return gap === null || (await replicator.findChangedMs(bucket, key)) !== changedMs;
  }

  async #repair(bucket: ReplicatedBucket, { key, kind }: ReplicationDifferenceJson): Promise<void> {
    const { replicator } = this.#deps;
    if (kind === 'foreign' || kind === 'unlisted' || kind === 'damaged') return;
    try {
      if (kind === 'not-replicable' || !(await replicator.enqueue(bucket, key)))
        await replicator.replicate(bucket, key);
    } catch (error) {
      if (!isItemFailure(error)) throw error;
    }
  }

  /** Returns the error if the target is up but rejects the report, which must not keep a result from being stored. */
  async #publish(bucket: ReplicatedBucket, gaps: Gaps, options: PublishOptions = {}): Promise<S3ClientError | null> {
    const client = options.client ?? (await this.#deps.targets.connect(bucket.replication.destination));
    try {
      await publishGaps(client, bucket, gaps, options.isCurrent);
      return null;
    } catch (error) {
      if (!(error instanceof S3ClientError) || !(await client.isObjectError(error))) throw error;
      this.#deps.metrics.recordProblem('failed', bucket.name, `The report of gaps was rejected: ${String(error)}`);
      return error;
    }
  }
}

/** A comparison reads no bytes, so it inherits the corrupt copies that a deep verification has found. */
function createFindings({ replication }: ReplicatedBucket, { gaps }: Progress): Findings {
  const named = gaps.named.filter(
    ({ key, kind }) => kind === 'corrupt' && findReplicationRule(replication, key) !== null,
  );
  return { objects: 0, pending: 0, gaps: { count: named.length, named }, busyMs: 0, recordsCopies: true };
}

/** Counts the keys that the backfill has yet to reach, so that it is incomplete even if every named key has arrived. */
function toBackfillGaps({ count, named }: Gaps, cursor: string | null): Gaps {
  return { count: count + Number(cursor !== null && isSourceCursor(cursor)), named };
}

function recordGaps(progress: Progress, found: readonly ReplicationDifferenceJson[]): Progress {
  const { gaps, current, last } = progress;
  // A comparison should soon find out whether the gaps have been closed.
  const isClean = last?.pauseMs === DAY_MS;
  const result = isClean && { last: { ...last, pauseMs: Math.min(DAY_MS - 1, getMinPauseMs(last)) } };
  const findings = current && { current: { ...current, gaps: addGaps(current.gaps, found, false) } };
  return { ...progress, gaps: addGaps(gaps, found, false), ...findings, ...result };
}

function closeGap(progress: Progress, key: string): Progress {
  const { gaps, current } = progress;
  const findings = current && { current: { ...current, gaps: removeGap(current.gaps, key) } };
  return { ...progress, gaps: removeGap(gaps, key), ...findings };
}

/** Reads the last result of a bucket's comparison. Returns null if it has no record. @throws DhtError */
export async function readVerification(documents: Documents, name: string): Promise<Verification | null> {
  const progress = await readProgress(documents, name);
  return progress && { last: progress.last ?? null, gaps: progress.gaps, hasFailed: progress.hasFailed };
}

async function readProgress(documents: Documents, name: string): Promise<Progress | null> {
  const document = await documents.read(RESYNC_PREFIX + name);
  return document && decodeProgress(document.value);
}

function decodeProgress(value: unknown): Progress {
  return { gaps: NO_GAPS, hasFailed: false, ...(value as Omit<Progress, 'gaps' | 'hasFailed'>) };
}

/** A comparison that found something is repeated soon, to confirm its repairs, and then ever more rarely. */
function getPauseMs({ gaps, pending, busyMs }: Findings, previous: Result | undefined): number {
  if (gaps.count + pending === 0) return DAY_MS;
  // A pause of exactly one day follows only a clean result, so the longest other pause is just below it.
  const backoffMs = previous === undefined || previous.pauseMs === DAY_MS ? 0 : 4 * previous.pauseMs;
  return Math.min(DAY_MS - 1, Math.max(backoffMs, MIN_PAUSE_MS, busyMs));
}

function getMinPauseMs({ busyMs }: Pick<Findings, 'busyMs'>): number {
  return Math.max(MIN_PAUSE_MS, PAUSE_FACTOR * busyMs);
}
