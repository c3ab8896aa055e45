/**
 * Returns the keys under a prefix to their state at an earlier time, by adding versions and delete markers. It is
 * stateless: each call handles one page of the version listing. See docs/guides/versioning.md#rewind-a-bucket.
 */
import pMap from 'p-map';
import { REWIND_OUTCOMES, type RewindOutcome } from '../../common/domain/http/bucket-types.ts';
import { getBallotWallMs } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import { MAX_HLC_SKEW_MS } from '../../common/domain/limits.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import type { IsClientWaiting } from '../../common/domain/registers/object-operation.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import { declareLabels, type Counter, type Meter } from '../../common/ports/meter.ts';
import { formatName, type Authorization } from '../../iam/access/decision.ts';
import type { Bucket } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import { isLostVersion, rejectLostVersion } from '../records/lost-versions.ts';
import {
  getImportOrigin,
  isPlaceholder,
  NO_PROTECTION,
  type ObjectProtection,
  type ObjectVersion,
  type Version,
} from '../records/object-version.ts';
import { decodeVersionRow } from '../records/record-codec.ts';
import { getLastClientWrite, overlayPending, type Head } from '../records/records.ts';
import { toVersionRow } from '../records/row-names.ts';
import { parseSeq, type Seq } from '../records/seq.ts';
import { findAuthorizedBucket, requireVersioning, type Precondition } from '../transaction/guards.ts';
import { KeyRegisters } from '../transaction/key-registers.ts';
import type { Listings, VersionMarker, VersionsPage } from './listings.ts';
import type { Objects } from './objects.ts';

export interface RewindsDeps {
  readonly registers: Registers;
  readonly buckets: Pick<Buckets, 'find' | 'updateOnAllNodes'>;
  readonly listings: Pick<Listings, 'listVersions'>;
  readonly objects: Pick<Objects, 'delete' | 'restore'>;
  readonly clock: Clock;
  readonly clusterTime: ClusterTime;
  readonly meter: Meter;
}

/** Tells the writes that a rewind may overwrite from those that it must keep. */
export interface RewindStart {
  /** Unix milliseconds. */
  readonly startedMs: number;
  /** The generation of the bucket's settings before the start. Every later write has a higher one. */
  readonly generation: Seq;
}

/** The version that was current when the oldest of a key's newer versions was written. */
interface Predecessor {
  readonly prev: Seq | null;
  readonly prevModifiedMs?: number | undefined;
}

/** Has the predecessor of the marker's version, if the search continues within the key. */
export type RewindCursor = VersionMarker & Predecessor;

export interface RewindRequest {
  readonly prefix: string;
  /** Selects only the key and the folder of that name, so that "a" does not match "a-old/". */
  readonly isWholeName?: boolean;
  /** Unix milliseconds. A version with exactly this time is part of the earlier state. */
  readonly toMs: number;
  /** Null for a dry run. */
  readonly start: RewindStart | null;
  /** Adds a delete marker to each key whose first version is newer than `toMs`. */
  readonly deletesNewer: boolean;
  readonly cursor: RewindCursor | null;
  /** Authorizes the write of `source`, or of a delete marker if it is null. Returns null if access is denied. */
  readonly authorize: (bucket: Bucket, key: string, source: ObjectVersion | null) => Promise<Authorization | null>;
  /** Awaited before each key. An error ends the page. */
  readonly pace?: () => Promise<void>;
  /** Receives each result at once, even if the page fails later. */
  readonly onResult?: (result: RewindResult) => void;
  readonly isClientWaiting?: IsClientWaiting;
}

export interface RewindResult {
  readonly key: string;
  readonly outcome: RewindOutcome;
  /** The newest surviving version that is not newer than the requested time. */
  readonly versionId: string | null;
  readonly createdVersionId?: string | undefined;
  readonly error?: DhtError | ModelError;
}

export interface RewindPage {
  readonly results: readonly RewindResult[];
  /** Null on the last page. */
  readonly next: RewindCursor | null;
}

/** What the listing shows about one key. */
interface KeyHistory {
  readonly key: string;
  /** The newest version that is not newer than the requested time, or null if there is none. */
  target: Version | null;
  isTargetLatest: boolean;
  predecessor: Predecessor;
}

type KeyResult = Omit<RewindResult, 'key' | 'versionId'>;

export const REWIND_PAGE_VERSIONS = 500;
const KEY_CONCURRENCY = 16;
/** A page starts no further key after this long, so that a slow cluster responds before the client gives up. */
const PAGE_DEADLINE_MS = 5_000;
/** Nor after this many parts. Each takes a read, and the concurrent keys all start before the deadline. */
const PAGE_PARTS = 2_000;

export class Rewinds {
  readonly #deps: RewindsDeps;
  readonly #keys: Counter;

  constructor(deps: RewindsDeps) {
    this.#deps = deps;
    this.#keys = deps.meter.counter({
      name: 'dht_rewind_keys_total',
      help: 'Keys that "dht rewind" has handled through this node. Dry runs are not counted.',
      ...declareLabels({ result: REWIND_OUTCOMES }),
    });
  }

  /**
   * Starts a rewind. Each commit stamps its head with the generation of the bucket's settings, so raising that on every
   * node marks all later writes, whatever the clocks show. While a node is unreachable, this takes five seconds.
   *
   * @throws ModelError OperationAborted unless versioning is enabled.
   */
  async start(bucket: Bucket): Promise<RewindStart> {
    const { buckets, clusterTime } = this.#deps;
    await clusterTime.waitForSample();
    const startedMs = Math.floor(clusterTime.getTimestamp());
    let { generation } = bucket;
    await buckets.updateOnAllNodes(bucket, (latest) => {
      requireVersioning(latest);
      ({ generation } = latest);
      return {};
    });
    return { startedMs, generation };
  }

  /**
   * Rewinds one page of keys. Repeating a page is harmless. The failure of a key is reported in its result.
   *
   * @param authz - Permits listing the versions under the prefix.
   * @throws ModelError OperationAborted unless versioning is enabled, or DhtError if the page cannot be listed.
   */
  async runPage(authz: Authorization, request: RewindRequest): Promise<RewindPage> {
    const { buckets, listings, clock } = this.#deps;
    const { prefix, isWholeName = false, cursor, isClientWaiting = () => true } = request;
    requireVersioning(await findAuthorizedBucket(buckets, authz));
    const query = { prefix, delimiter: null, limit: REWIND_PAGE_VERSIONS, after: cursor, isClientWaiting };
    const { histories: listed, next } = collectHistories(await listings.listVersions(authz, query), request);
    const histories = listed.filter(({ key }) => !isWholeName || `${key}/`.startsWith(`${prefix}/`));
    const listedAt = clock.monotonicNow();
    function* takeWithinLimits(): Generator<KeyHistory> {
      let partCount = 0;
      for (const history of histories) {
        yield history;
        const data = !history.isTargetLatest && history.target?.kind === 'object' ? history.target.content.data : null;
        if (data?.kind === 'upload') partCount += data.partCount;
        if (partCount >= PAGE_PARTS || elapsedMs(listedAt, clock.monotonicNow()) > PAGE_DEADLINE_MS) return;
      }
    }
    const visit = async (history: KeyHistory): Promise<RewindResult> => {
      await request.pace?.();
      const bucket = await findAuthorizedBucket(buckets, authz);
      const outcome = await this.#rewindKey(bucket, history, request).catch(describeFailure);
      const result = { key: history.key, versionId: history.target?.id ?? null, ...outcome };
      if (request.start !== null) this.#keys.add(1, { result: result.outcome });
      request.onResult?.(result);
      return result;
    };
    const results = await pMap(takeWithinLimits(), visit, { concurrency: KEY_CONCURRENCY });
    return { results, next: results.length < histories.length ? skipKey(results.at(-1)?.key ?? '') : next };
  }

  async #rewindKey(bucket: Bucket, history: KeyHistory, request: RewindRequest): Promise<KeyResult> {
    const { target, isTargetLatest } = history;
    const { prev } = history.predecessor;
    if (isTargetLatest) return { outcome: 'unchanged' };
    if (target !== null && (isPlaceholder(target) || hasGap(target, history.predecessor, request.toMs)))
      return { outcome: 'missing' };
    // Only a complete history shows that the key was created later.
    if (target === null && prev !== null) return { outcome: 'missing' };
    if (target === null && !request.deletesNewer) return { outcome: 'newer' };
    rejectLostVersion(target);
    try {
      return await this.#restoreTarget(bucket, history, request);
    } catch (error) {
      if (!isConflict(error)) throw error;
      // The new head tells whether the concurrent commit was a client's or an expiry.
      return await this.#restoreTarget(bucket, history, request);
    }
  }

  async #restoreTarget(
    bucket: Bucket,
    { key, target }: KeyHistory,
    { start, authorize, isClientWaiting = () => true }: RewindRequest,
  ): Promise<KeyResult> {
    const registers = new KeyRegisters(this.#deps.registers, formatName(bucket.name, key));
    const { head } = await registers.readHead();
    const source = target?.kind === 'object' ? await readSource(registers, head, target.seq) : null;
    const isWritten = start !== null && isWrittenSince(head, start);
    if (source === null && target?.kind === 'object') return { outcome: isWritten ? 'conflict' : 'missing' };
    if (source === null && head.current?.kind !== 'object') return { outcome: 'unchanged' };
    // This comes first, because the comparison confirms a guess of the source's metadata and tags.
    const authz = await authorize(bucket, key, source);
    if (authz === null) return { outcome: 'denied' };
    if (describeState(head.current, bucket) === describeState(source, bucket)) return { outcome: 'unchanged' };
    if (isWritten) return { outcome: 'conflict' };
    if (start === null) return { outcome: source === null ? 'deleted' : 'restored' };

    const holds: Precondition['holds'] = (_, revision) => revision === head.revision;
    const options = { precondition: { id: head.revision, needsVersioning: true, holds }, isClientWaiting };
    const { objects } = this.#deps;
    if (source === null)
      return { outcome: 'deleted', createdVersionId: (await objects.delete(authz, options)).marker?.id };
    const { version } = await objects.restore(authz, source, inheritProtection(source, bucket), options);
    return { outcome: 'restored', createdVersionId: version.id };
  }
}

/** Returns the keys whose target the page decides. A key with more versions than fit continues on the next page. */
function collectHistories(
  { versions, next }: VersionsPage,
  { toMs, cursor }: RewindRequest,
): { readonly histories: readonly KeyHistory[]; readonly next: RewindCursor | null } {
  const histories: KeyHistory[] = [];
  const addKey = (key: string, { prev, prevModifiedMs }: Predecessor): KeyHistory => {
    const history = { key, target: null, isTargetLatest: false, predecessor: { prev, prevModifiedMs } };
    histories.push(history);
    return history;
  };
  let last = cursor !== null && cursor.versionId !== null ? addKey(cursor.key, cursor) : null;
  for (const { key, version, isLatest } of versions) {
    if (last?.key !== key) last = addKey(key, { prev: null });
    if (last.target !== null) continue;
    // A lost row is dated by its last change, which was after the version had been replaced.
    const writtenMs = isLostVersion(version) ? getCommitMs(version.seq) : version.modifiedMs;
    if (writtenMs <= toMs) Object.assign(last, { target: version, isTargetLatest: isLatest });
    else last.predecessor = describePredecessor(version);
  }
  if (next === null || last === null) return { histories, next: null };
  if (last.target !== null) return { histories, next: skipKey(last.key) };
  return { histories: histories.slice(0, -1), next: { ...next, ...last.predecessor } };
}

/** An undated predecessor of an imported version may be imported too, and so date from any time before its commit. */
function describePredecessor(version: Version): Predecessor {
  const isUndated = version.prev !== null && getImportOrigin(version) !== null;
  return { prev: version.prev, prevModifiedMs: version.prevModifiedMs ?? (isUndated ? 0 : undefined) };
}

/** Whether a deleted version between `target` and the newer ones may have been current at `toMs`. */
function hasGap(target: Version, { prev, prevModifiedMs }: Predecessor, toMs: number): boolean {
  if (prev === null || prev <= target.seq) return false;
  if (prevModifiedMs !== undefined) return prevModifiedMs <= toMs;
  // The undated version may be of the same import, and have been overwritten by a client.
  const precedesImport = getImportOrigin(target) !== null && toMs < getCommitMs(target.seq);
  return precedesImport || getCommitMs(prev) <= toMs;
}

function skipKey(key: string): RewindCursor {
  return { key, versionId: null, prev: null };
}

function getCommitMs(seq: Seq): number {
  return getBallotWallMs(parseSeq(seq));
}

/** Returns the version in its stored form, or null if it was deleted. @throws DhtError if its body is lost. */
async function readSource(registers: KeyRegisters, head: Head, seq: Seq): Promise<ObjectVersion | null> {
  const row = toVersionRow(seq);
  const found = await registers.readRow(row, true);
  const version = found && overlayPending(head, row, decodeVersionRow(found.record).version);
  return version?.kind === 'object' ? version : null;
}

/**
 * Only the time reveals a write that was made while the new generation was reaching the nodes. A version that is dated
 * much later is misdated or imported, and must not escape every rewind.
 */
function isWrittenSince(head: Head, { generation, startedMs }: RewindStart): boolean {
  const write = getLastClientWrite(head);
  const delayMs = write.modifiedMs - startedMs;
  return write.generation > generation || (delayMs > 0 && delayMs <= MAX_HLC_SKEW_MS);
}

/** A lock belongs to its version. The new one gets the bucket's default retention, as any write does. */
function inheritProtection({ protection }: ObjectVersion, { access }: Bucket): ObjectProtection {
  const { owner, isWriterOwned, acl, tags } = protection;
  return { ...NO_PROTECTION, tags, ...(access.hasAcls && { owner, isWriterOwned, acl }) };
}

/** Serializes everything that a rewind restores. A delete marker is equivalent to no version. */
function describeState(version: Version | null, bucket: Bucket): string | null {
  if (version?.kind !== 'object') return null;
  return JSON.stringify([version.content, version.metadata, inheritProtection(version, bucket)]);
}

function describeFailure(error: unknown): Pick<RewindResult, 'outcome' | 'error'> {
  if (!(error instanceof DhtError || error instanceof ModelError)) throw error;
  return isConflict(error) ? { outcome: 'conflict' } : { outcome: 'failed', error };
}

function isConflict(error: unknown): boolean {
  return error instanceof ModelError && (error.code === 'PreconditionFailed' || error.code === 'SourceChanged');
}
