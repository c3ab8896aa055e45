/**
 * One scan of the token ranges that this node owns, shared by lifecycle rules, usage and the orphan check. It reads
 * local records, bucket by bucket, and needs a quorum only to act. It skips records that are unchanged since a scan
 * that found nothing to do for them, until a rule is due. Source: protocol#objects.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { ignoreLost, isDataLost } from '../../common/domain/registers/lost-record.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalReplica, Span } from '../../common/ports/local-replica.ts';
import type { StorageAmount } from '../buckets/bucket.ts';
import { findWaitCause } from '../buckets/copy-state.ts';
import { addAmounts, NO_STORAGE } from '../buckets/usage.ts';
import { hasStoredKey, type Encryption } from '../encryption/object-cipher.ts';
import { isLostVersion } from '../records/lost-versions.ts';
import type { Version } from '../records/object-version.ts';
import type { Seq } from '../records/seq.ts';
import { measureStoredVersion } from '../transaction/commit-results.ts';
import type { Transactions } from '../transaction/transaction.ts';
import type { Upload } from '../uploads/upload-records.ts';
import type { Uploads } from '../uploads/uploads.ts';
import { readUploads, type KeyContents } from './bucket-contents.ts';
import { classifyBucketId, type BucketDirectory, type BucketSummary, type ListedBucket } from './bucket-directory.ts';
import type { FingerprintCache } from './fingerprint-cache.ts';
import type { ScanJob } from './job-metrics.ts';
import { CandidateFinder, type Candidate, type ScannedKey } from './lifecycle.ts';
import { LocalSource, type Section } from './local-source.ts';
import { MAX_CANDIDATES, ScanActions, type ScanActionsDeps } from './scan-actions.ts';
import { saveScanState, type ScanCounts, type ScanCursor, type ScanPosition, type ScanState } from './scan-state.ts';
import type { StaleUploads } from './stale-uploads.ts';
import type { ReadCredit, Throttle } from './throttle.ts';

export interface ScanPassDeps extends ScanActionsDeps {
  readonly localReplica: LocalReplica;
  readonly directory: BucketDirectory;
  readonly staleUploads: StaleUploads;
  readonly transactions: Pick<Transactions, 'deduplicate' | 'purge' | 'restore'>;
  readonly uploads: Pick<Uploads, 'abort' | 'measure'>;
  readonly clock: Clock;
  /** Whether the bucket's subscriptions are far behind the changes in this node's ranges. */
  readonly isOutboxCongested: (bucket: string) => boolean;
}

/** What one phase of a scan found in a bucket. */
interface PhaseResult {
  /** Of the records that it read. */
  fingerprint: string;
  /** Null if nothing was counted. */
  amount: StorageAmount | null;
  /** When the same records next need a visit, in Unix milliseconds of the confirmed time. */
  dueMs: number;
}

/** Any change to a bucket's settings replaces its summary, and the cache of the summaries bounds this one. */
type ScanResults = WeakMap<BucketSummary, Partial<Record<ScanPosition['phase'], PhaseResult>>>;

interface PlannedSection extends Section {
  /** Set if the last result still holds, so that the section is not read. */
  readonly reused: { readonly id: Seq; readonly amount: StorageAmount | null } | null;
}

interface PlannedBucket extends ListedBucket {
  /** Those in which this node owns records. */
  readonly sections: readonly PlannedSection[];
}

export interface ScanPassOptions {
  readonly results: ScanResults;
  readonly fingerprints: FingerprintCache;
  /** For quorum operations. */
  readonly throttle: Throttle;
  /** For the local index and log. */
  readonly readThrottle: Throttle;
  readonly credit: ReadCredit;
  readonly saveIntervalMs: number;
}

/** The cost of an operation on a quorum, relative to reading a local record. */
const QUORUM_COST = 4;
/** A full outbox blocks client writes. Expiry slows down before that, but must free space even if a target is down. */
const CONGESTED_EXPIRY_COST = 8;
/** A younger copy of a current version probably belongs to an overwrite that is in flight. */
const MIN_DUPLICATE_AGE_MS = 60_000;

export class ScanPass {
  readonly #deps: ScanPassDeps;
  readonly #options: ScanPassOptions;
  readonly #cursor: ScanCursor;
  readonly #actions: ScanActions;
  #source: LocalSource | null = null;
  #position: ScanPosition;
  /** Null once the count is known to be incomplete. */
  #counts: ScanCounts | null;
  #savedAt: MonotonicMs;
  /** Of the running phase. */
  #result: PhaseResult = { fingerprint: '', amount: null, dueMs: Infinity };

  constructor(deps: ScanPassDeps, options: ScanPassOptions, { cursor, counts }: ScanState) {
    this.#deps = deps;
    this.#options = options;
    this.#cursor = cursor;
    this.#actions = new ScanActions(deps, (count) => options.credit.earn(count));
    this.#position = cursor.position ?? { bucket: '', phase: 'keys', after: null };
    this.#counts = counts;
    this.#savedAt = deps.clock.monotonicNow();
  }

  /** Whether the cluster has ever had a bucket. Valid after `run`. */
  get hasBuckets(): boolean {
    return this.#position.bucket !== '';
  }

  /**
   * Scans to the end, or until the scope is stopped. Returns the usage, or null if the count is incomplete.
   *
   * @throws If the buckets cannot be listed, or their records cannot be fetched. Calling it again resumes the scan.
   */
  async run(): Promise<ScanCounts | null> {
    const { scope } = this.#deps;
    const { credit, readThrottle } = this.#options;
    const source = new LocalSource(this.#deps, () => this.#getSpans(), credit.discount(readThrottle));
    this.#source = source;
    const buckets = await this.#plan(source);
    try {
      await source.open(buckets.flatMap(({ sections }) => sections.filter(({ reused }) => reused === null)));
      for (const bucket of buckets) if (!scope.isStopped) await this.#scanBucket(source, bucket);
    } finally {
      await source.close();
    }
    if (scope.isStopped) return null;
    this.#actions.finishScan();
    this.#getSpans();
    if (this.#counts !== null) this.#deps.metrics.setWaitingExpirations([...this.#counts.totals.values()]);
    return this.#counts;
  }

  /** After a layout change, the node may lose the data of the spans that it set out to count. */
  #getSpans(): readonly Span[] {
    const ownership = this.#deps.localReplica.getOwnership();
    if (ownership?.epoch !== this.#counts?.ownership.epoch) this.#counts = null;
    return (this.#counts?.ownership ?? ownership)?.spans ?? [];
  }

  /** Returns null once the count is incomplete, because the spans can then change during a listing. */
  #getRevision(): string | null {
    return this.#counts && JSON.stringify([this.#deps.localReplica.getRevision(), this.#counts.ownership]);
  }

  /** Decides for all remaining buckets what to read, because their records are interleaved in the log. */
  async #plan(source: LocalSource): Promise<PlannedBucket[]> {
    const buckets: PlannedBucket[] = [];
    for await (const listed of this.#deps.directory.list(this.#position.bucket)) {
      if (this.#deps.scope.isStopped) break;
      const sections = await this.#planSections(source, listed).catch((error: unknown) => {
        this.#failBucket(listed, error);
        return [];
      });
      buckets.push({ ...listed, sections });
    }
    return buckets;
  }

  async #planSections(source: LocalSource, listed: ListedBucket): Promise<PlannedSection[]> {
    const { directory, lifecycle, scope } = this.#deps;
    const start = this.#getStart(listed);
    const starts: Section[] = start.phase === 'keys' ? [start, { ...start, phase: 'uploads', after: null }] : [start];
    const sections: PlannedSection[] = [];
    for (const section of starts) {
      const fingerprint = await this.#options.fingerprints.get(
        section,
        () => this.#getRevision(),
        () => source.computeFingerprint(section),
      );
      // Most buckets are small, so a node of a large cluster has no records of them and need not read their settings.
      if (fingerprint === null || scope.isStopped) continue;
      const bucket = await directory.describe(listed);
      const last = this.#options.results.get(bucket)?.[section.phase];
      const isValid = last?.fingerprint === fingerprint && lifecycle.getTime().nowMs < last.dueMs;
      sections.push({ ...section, reused: isValid ? { id: bucket.id, amount: last.amount } : null });
    }
    return sections;
  }

  #getStart({ name }: ListedBucket): ScanPosition {
    return name === this.#position.bucket ? this.#position : { bucket: name, phase: 'keys', after: null };
  }

  async #scanBucket(source: LocalSource, planned: PlannedBucket): Promise<void> {
    this.#position = this.#getStart(planned);
    for (const section of planned.sections) {
      const { reused, ...position } = section;
      if (this.#deps.scope.isStopped) break;
      this.#position = position;
      if (reused === null)
        await this.#scanSection(source, planned, section).catch((error: unknown) => {
          this.#failBucket(planned, error);
          return source.skip(section);
        });
      else if (reused.amount !== null) this.#count({ name: planned.name, id: reused.id }, reused.amount);
    }
    await this.#actions.finishBucket(planned.name);
  }

  async #scanSection(source: LocalSource, listed: ListedBucket, section: Section): Promise<void> {
    const { directory, scope } = this.#deps;
    const { results } = this.#options;
    const bucket = await directory.describe(listed);
    const result = (this.#result = { fingerprint: '', amount: null, dueMs: Infinity });
    await (section.phase === 'keys'
      ? this.#scanKeys(source, bucket, section)
      : this.#scanUploads(source, bucket, section));
    await this.#actions.drain();
    // Not the fingerprint of the plan, or a key that was written since and is deleted later would stay counted.
    result.fingerprint = source.getFingerprint(section) ?? '';
    const isExact = this.#counts !== null && !scope.isStopped;
    results.set(bucket, { ...results.get(bucket), [section.phase]: isExact ? result : undefined });
  }

  async #scanKeys(source: LocalSource, bucket: BucketSummary, section: Section): Promise<void> {
    for await (const key of source.readKeys(section)) {
      await this.#visitKey(bucket, key);
      if (key.duplicate.writtenMs !== null) await this.#deduplicate(key, key.duplicate.writtenMs);
      if (!(await this.#advance(key.name))) return;
    }
  }

  async #scanUploads(source: LocalSource, bucket: BucketSummary, section: Section): Promise<void> {
    for await (const { name, upload } of readUploads(source.read(section))) {
      if (upload !== null) await this.#visitUpload(bucket, upload);
      if (!(await this.#advance(name))) return;
    }
  }

  #failBucket({ name }: ListedBucket, error: unknown): void {
    // A bucket whose record is lost must not withhold the usage of all others.
    if (!isDataLost(error)) this.#counts = null;
    this.#deps.metrics.recordFailure('usage', name, error);
  }

  /** Moves the cursor past a register. Returns false if the scan must stop. */
  async #advance(after: string): Promise<boolean> {
    const { localReplica, clock, scope } = this.#deps;
    if (scope.isStopped) return false;
    this.#position = { ...this.#position, after };
    if (elapsedMs(this.#savedAt, clock.monotonicNow()) < this.#options.saveIntervalMs) return true;
    await this.#actions.drain();
    const state = { cursor: { ...this.#cursor, position: this.#position }, counts: this.#counts };
    await saveScanState(localReplica, state).catch((error: unknown) => this.#recordFailure('usage', error));
    this.#savedAt = clock.monotonicNow();
    return true;
  }

  async #visitKey(bucket: BucketSummary, { name, head, versions }: KeyContents): Promise<void> {
    const { lifecycle, transactions, scope } = this.#deps;
    const state = classifyBucketId(bucket, head.bucket.id);
    if (state === 'deleted' && head.current !== null) await this.#start('orphans', () => transactions.purge(name));
    if (state !== 'live') return;
    if (isLostVersion(head.current))
      await this.#start('orphans', async () => void (await transactions.restore(name).catch(ignoreLost)));
    const finder = bucket.rules.length > 0 ? new CandidateFinder(bucket.rules, name, lifecycle.getTime()) : null;
    const key = { bucket, name, revision: head.revision };
    const candidates: Candidate[] = [];
    for await (const version of versions) {
      if (scope.isStopped) return;
      this.#countInResult(bucket, measureScannedVersion(name, version));
      const candidate = finder?.visit(version);
      const settings = candidate?.successor === null ? bucket.copySettings : null;
      const cause = settings && findWaitCause(settings, name.slice(bucket.name.length + 1), head);
      // The copy's confirmation changes the head, so the key needs no visit until then.
      if (cause !== null) this.#countInResult(bucket, { ...NO_STORAGE, waiting: { [cause]: 1 } });
      else if (candidate) candidates.push(candidate);
      if (candidates.length === MAX_CANDIDATES) await this.#expire(key, candidates.splice(0));
    }
    const marker = finder?.finish();
    if (marker) candidates.push(marker);
    if (candidates.length > 0) await this.#expire(key, candidates);
    this.#result.dueMs = Math.min(this.#result.dueMs, finder?.nextDueMs ?? Infinity);
  }

  /** A failed overwrite leaves a duplicate. Old data may also have one from a promotion. */
  async #deduplicate({ name, head: { current } }: KeyContents, writtenMs: number): Promise<void> {
    const { lifecycle, transactions } = this.#deps;
    const { nowMs } = lifecycle.getTime();
    if (current === null) return;
    if (nowMs < writtenMs + MIN_DUPLICATE_AGE_MS) return this.#scheduleRescan(writtenMs + MIN_DUPLICATE_AGE_MS);
    await this.#start(
      'orphans',
      async () => void (await transactions.deduplicate(name, current.seq).catch(ignoreLost)),
    );
  }

  async #expire(key: ScannedKey, candidates: readonly Candidate[]): Promise<void> {
    const { bucket, name } = key;
    this.#requireRescan();
    this.#source?.cacheCurrent();
    if (this.#deps.isOutboxCongested(bucket.name))
      await this.#options.throttle(candidates.length * CONGESTED_EXPIRY_COST);
    const onDestroyed = (version: Version): void => this.#count(bucket, measureScannedVersion(name, version), -1);
    await this.#actions.expire({ ...key, candidates, onDestroyed });
  }

  async #visitUpload(bucket: BucketSummary, upload: Upload): Promise<void> {
    const { lifecycle, staleUploads, uploads } = this.#deps;
    const state = classifyBucketId(bucket, upload.bucketId);
    const measure = async (): Promise<void> =>
      this.#count(bucket, countEncryption(await uploads.measure(upload), upload.encryption));
    if (state === 'deleted') await this.#start('orphans', () => uploads.abort(upload).catch(ignoreClosedUpload));
    if (state !== 'live') return;
    const isStale = staleUploads.isCandidate(bucket.abortPrefixes, upload);
    if (!isStale && !lifecycle.isUploadDue(bucket.rules, upload)) {
      await this.#options.throttle(QUORUM_COST);
      return await this.#start('usage', measure);
    }
    await this.#start('lifecycle', async () => {
      let isAborted = false;
      try {
        isAborted = await (isStale ? staleUploads.abort(upload) : lifecycle.abort(upload));
      } finally {
        if (isAborted) this.#actions.recordAbort();
        else await measure().catch((error: unknown) => this.#recordFailure('usage', error));
      }
    });
  }

  #count({ name, id }: Pick<BucketSummary, 'name' | 'id'>, amount: StorageAmount, factor: 1 | -1 = 1): void {
    const totals = this.#counts?.totals;
    const total = totals?.get(name);
    totals?.set(name, { bucketId: id, ...addAmounts(total?.bucketId === id ? total : NO_STORAGE, amount, factor) });
  }

  /** Counts an amount that later scans may reuse. */
  #countInResult(bucket: BucketSummary, amount: StorageAmount): void {
    this.#count(bucket, amount);
    this.#result.amount = addAmounts(this.#result.amount ?? NO_STORAGE, amount);
  }

  #start(job: ScanJob, action: () => Promise<void>): Promise<void> {
    this.#requireRescan();
    this.#source?.cacheCurrent();
    return this.#actions.start(job, this.#position.bucket, action);
  }

  /** An action may fail, or depend on more than the local records. */
  #requireRescan(): void {
    this.#result.dueMs = -Infinity;
  }

  #scheduleRescan(dueMs: number): void {
    this.#result.dueMs = Math.min(this.#result.dueMs, dueMs);
  }

  #recordFailure(job: ScanJob, error: unknown): void {
    this.#actions.recordFailure(job, this.#position.bucket, error);
  }
}

function ignoreClosedUpload(error: unknown): void {
  if (!(error instanceof ModelError && error.code === 'NoSuchUpload')) throw error;
}

function measureScannedVersion(name: string, version: Version): StorageAmount {
  return countEncryption(
    measureStoredVersion(name, version),
    version.kind === 'object' ? version.content.encryption : null,
  );
}

function countEncryption(amount: StorageAmount, encryption: Encryption | null): StorageAmount {
  return hasStoredKey(encryption) ? { ...amount, encryptedObjects: 1 } : amount;
}
