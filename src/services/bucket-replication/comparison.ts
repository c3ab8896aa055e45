/** Compares a bucket with its destination, one page at a time: first the source's keys, then the target's. */
import pMap from 'p-map';
import type { ReplicationDifferenceJson } from '../../common/domain/http/replication-types.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import type { ByteRange } from '../../common/domain/registers/object-operation.ts';
import type { HttpClientResponse } from '../../common/ports/http-client.ts';
import { S3ClientError } from '../../common/s3-client/s3-error.ts';
import { findReplicationRule } from '../../model/buckets/replication-rules.ts';
import { isItemFailure } from '../../model/jobs/item-error.ts';
import type { ListedKey, Listings } from '../../model/objects/listings.ts';
import type { FoundMetadata } from '../../model/objects/object-reader.ts';
import { diffFields, getFields } from './copy-fields.ts';
import type { CopyEvidence, CopyRecords } from './copy-records.ts';
import {
  classifyObstacle,
  findObstacle,
  isAmbiguousKey,
  isCurrentCopy,
  isOwnCopy,
  isReservedKey,
} from './object-copy.ts';
import { authorizeRead, type ReplicatedBucket, type Replicator } from './replicator.ts';
import { MAX_RANGE_BYTES, type TargetClient } from './target-client.ts';
import type { TargetProbes } from './target-probe.ts';
import type { Targets } from './targets.ts';
import { readRange } from './transfer.ts';

export interface ComparisonDeps {
  readonly listings: Pick<Listings, 'listKeys'>;
  readonly targets: Targets;
  readonly probes: TargetProbes;
  readonly replicator: Replicator;
  readonly copyRecords: CopyRecords;
}

export interface ComparisonPage {
  /** The number of source objects that were compared. */
  readonly objects: number;
  readonly differences: readonly ReplicationDifferenceJson[];
  /** Null on the last page. */
  readonly cursor: string | null;
}

interface Comparison extends ComparisonDeps {
  readonly client: TargetClient;
  readonly bucket: ReplicatedBucket;
  readonly isListed: (key: string) => Promise<boolean>;
}

type Finding = ReplicationDifferenceJson | null;

/** The difference, if any, and what that proves about the copy, if anything. */
type Verdict = readonly [kind: ReplicationDifferenceJson['kind'] | null, evidence: CopyEvidence | null];

export const FIRST_CURSOR = 'source:';
const PAGE_SIZE = 200;
const CONCURRENCY = 16;
/** Bounds the duration and the memory of a page that compares bytes. */
const DEEP_PAGE_BYTES = 32 * 2 ** 20;
/** `source@SEQ+OFFSET:KEY` continues within the object that follows KEY, if it still has that sequence number. */
const CURSOR = /^(source|target)(?:@([\da-f]+)\+(\d{1,15}))?:(.*)$/s;

/**
 * @param cursor - Null for the first page.
 * @param depth - "listing" checks metadata, and that a restore would find each copy. "bytes" also compares data.
 * @throws S3ClientError, or DhtError if the cursor is invalid or the source cannot be read.
 */
export async function comparePage(
  deps: ComparisonDeps,
  bucket: ReplicatedBucket,
  cursor: string | null,
  depth: 'listing' | 'bytes' = 'listing',
): Promise<ComparisonPage> {
  const [, side, seq = '', offset = '0', position = ''] = CURSOR.exec(cursor ?? FIRST_CURSOR) ?? [];
  if (side === undefined) throw new DhtError('DHT_ERR_REQUEST_INVALID', 'Expected the cursor of a previous page.');
  const client = await deps.targets.connectFor(bucket.replication);
  if (side === 'target') return await compareTargetPage(deps, client, bucket, position || null);
  const { objects, next } = await listSourcePage(deps, bucket, position);
  const comparison = { ...deps, client, bucket, isListed: createListingCheck(client, position) };
  if (depth !== 'bytes') {
    const differences = await collect(objects, (object) => compareObject(comparison, object, null));
    return { objects: objects.length, differences, cursor: next };
  }
  const start = objects[0]?.version.seq === seq ? Number(offset) : 0;
  return await compareDeepPage(comparison, objects, { position, start, next });
}

/** Whether some of the source's keys are still to be compared. */
export function isSourceCursor(cursor: string): boolean {
  return cursor.startsWith('source');
}

/**
 * Returns the gap that a key's delivery has left, so that a restore need not rely on the next comparison.
 *
 * @param wasStale - The copy is known to have differed, so it is compared even if the delivery succeeded.
 * @throws S3ClientError or DhtError.
 */
export async function findDeliveryGap(
  deps: ComparisonDeps,
  bucket: ReplicatedBucket,
  key: string,
  wasStale: boolean,
): Promise<Finding | 'deleted'> {
  const { replicator, targets } = deps;
  const version = findReplicationRule(bucket.replication, key) && (await replicator.findCurrent(bucket, key));
  if (version === null) return 'deleted';
  if (findObstacle(key, version) !== null) return { key, kind: 'not-replicable' };
  if (!wasStale && !replicator.isFailing(bucket, key)) return null;
  const client = await targets.connectFor(bucket.replication);
  const comparison = { ...deps, client, bucket, isListed: () => client.isListed(key) };
  return await compareObject(comparison, { key, version, revision: '' }, null);
}

/** Returns the replicated objects in the page that follows `afterKey`, and the cursor of the next page. */
async function listSourcePage(
  { listings }: ComparisonDeps,
  bucket: ReplicatedBucket,
  afterKey: string,
): Promise<{ readonly objects: readonly ListedKey[]; readonly next: string | null }> {
  const after = afterKey === '' ? null : ({ kind: 'name', text: afterKey } as const);
  const request = { prefix: '', delimiter: null, limit: PAGE_SIZE, after };
  const page = await listings.listKeys(authorizeRead(bucket, null), request);
  const objects = page.objects.filter(({ key, version }) => {
    const rule = findReplicationRule(bucket.replication, key);
    return rule !== null && version.modifiedMs >= (rule.sinceMs ?? -Infinity);
  });
  const hasDeletes = bucket.replication.rules.some((rule) => rule.isEnabled && rule.replicatesDeletes);
  return { objects, next: page.next !== null ? `source:${page.next.text}` : hasDeletes ? 'target:' : null };
}

/** Compares as many of the objects as fit the byte budget, or a part of the first one, from byte `start`. */
async function compareDeepPage(
  comparison: Comparison,
  objects: readonly ListedKey[],
  { position, start, next }: { readonly position: string; readonly start: number; readonly next: string | null },
): Promise<ComparisonPage> {
  const [first] = objects;
  if (first !== undefined && first.version.content.size - start > DEEP_PAGE_BYTES) {
    const finding = await compareObject(comparison, first, { offset: start, length: DEEP_PAGE_BYTES });
    if (finding !== null) return { objects: 1, differences: [finding], cursor: `source:${first.key}` };
    return {
      objects: 0,
      differences: [],
      cursor: `source@${first.version.seq}+${start + DEEP_PAGE_BYTES}:${position}`,
    };
  }
  let bytes = -start;
  const fitting = objects.filter(({ version }) => (bytes += version.content.size) <= DEEP_PAGE_BYTES);
  const differences = await collect(fitting, (object) => {
    const offset = object === first ? start : 0;
    return compareObject(comparison, object, { offset, length: object.version.content.size - offset });
  });
  const cursor = fitting.length === objects.length ? next : `source:${fitting.at(-1)?.key ?? position}`;
  return { objects: fitting.length, differences, cursor };
}

/** @param range - The bytes to compare, or null for none. */
async function compareObject(comparison: Comparison, object: ListedKey, range: ByteRange | null): Promise<Finding> {
  const { client, bucket, replicator, copyRecords } = comparison;
  const { key } = object;
  let current = null as FoundMetadata | null;
  let evidence = null as CopyEvidence | null;
  const finding = await isolateFailure(client, key, async () => {
    // A listing omits the metadata, and shows a stand-in for a lost record, whose read fails.
    current = await replicator.find(bucket, key);
    const [kind, proof] = await compareCopy(comparison, object, current, range);
    evidence = proof;
    return kind && { key, kind };
  });
  if (finding?.kind === 'unreadable') evidence = 'absent';
  if (current === null || evidence === null) return finding;
  const isConfirmation = evidence === 'matching' || evidence === 'intact';
  // Only a confirmation can safely wait for the next comparison.
  await copyRecords.update(bucket, current, evidence).catch((error: unknown) => {
    if (!isConfirmation) throw error;
  });
  return finding;
}

/**
 * Keeps one key's failure from ending the comparison of the others. The failure is the key's own if it recurs, and the
 * target serves the bucket after each attempt.
 */
async function isolateFailure(client: TargetClient, key: string, compare: () => Promise<Finding>): Promise<Finding> {
  for (let attempt = 0; attempt < 2; attempt++) {
    try {
      return await compare();
    } catch (error) {
      if (isItemFailure(error)) return { key, kind: 'damaged' };
      if (!(error instanceof S3ClientError) || !(await client.isServing())) throw error;
    }
  }
  return { key, kind: 'unreadable' };
}

async function compareCopy(
  comparison: Comparison,
  object: ListedKey,
  current: FoundMetadata | null,
  range: ByteRange | null,
): Promise<Verdict> {
  const { key, version } = object;
  const { client, bucket, probes } = comparison;
  const isListedVersion = current?.version.seq === version.seq;
  const obstacle = findObstacle(key, version) ?? (await probes.findKeyObstacle(client, bucket, key));
  if (obstacle !== null) return ['not-replicable', isListedVersion ? classifyObstacle(version) : null];
  const copy = await client.headObject(key);
  if (copy === null) return ['missing', 'absent'];
  if (current === null || !isCurrentCopy(copy, bucket, current.version)) return ['outdated', 'absent'];
  const { fields, isPartial } = await client.readFields(key, copy);
  if (isPartial) return ['not-replicable', 'metadata'];
  if (diffFields(getFields(current.version), fields).length > 0) return ['outdated', 'absent'];
  if (!(await comparison.isListed(key))) return ['unlisted', 'matching'];
  if (range === null) return [null, 'matching'];
  if (!isListedVersion) return ['outdated', null];
  return await compareBytes(comparison, object, copy, range).catch((error: unknown): Verdict => {
    if (error instanceof ModelError && error.code === 'KmsKeyDisabled') return ['not-replicable', 'matching'];
    if (error instanceof S3ClientError && (error.status === 404 || error.status === 412)) return ['outdated', 'absent'];
    throw error;
  });
}

/**
 * MinIO serves the key "a/b", but omits it from listings if there is also an object "a". A restore would miss it.
 *
 * @param afterKey - Precedes the keys to check. One listing from there usually covers them all.
 */
function createListingCheck(client: TargetClient, afterKey: string): (key: string) => Promise<boolean> {
  let page: ReturnType<TargetClient['listObjects']> | undefined;
  return async (key) => {
    page ??= client.listObjects(null, 2 * PAGE_SIZE, afterKey === '' ? {} : { 'start-after': afterKey });
    return (await page).objects.some((object) => object.key === key) || (await client.isListed(key));
  };
}

async function compareBytes(
  { replicator, client, bucket }: Comparison,
  { key, version }: ListedKey,
  copy: HttpClientResponse['headers'],
  { offset: start, length }: ByteRange,
): Promise<Verdict> {
  const source = await replicator.open(bucket, key, version);
  if (source === null) return ['outdated', null];
  for (let offset = start; offset < start + length; offset += MAX_RANGE_BYTES) {
    const range = { offset, length: Math.min(MAX_RANGE_BYTES, start + length - offset) };
    const [ours, theirs] = await Promise.all([readRange(source, range), client.getRange(key, copy, range)]);
    if (!ours.equals(theirs)) return ['corrupt', 'corrupt'];
  }
  // A range follows only those that were equal.
  return [null, start + length === version.content.size ? 'intact' : 'matching'];
}

async function compareTargetPage(
  { replicator }: ComparisonDeps,
  client: TargetClient,
  bucket: ReplicatedBucket,
  token: string | null,
): Promise<ComparisonPage> {
  const { objects, next } = await client.listObjects(token, PAGE_SIZE);
  const keys = objects.map(({ key }) => key).filter((key) => !isReservedKey(key));
  const compare = async (key: string): Promise<Finding> => {
    if (findReplicationRule(bucket.replication, key)?.replicatesDeletes !== true) return null;
    if ((await replicator.findCurrent(bucket, key)) !== null) return null;
    if (isAmbiguousKey(key)) return { key, kind: 'foreign' };
    const copy = await client.headObject(key);
    return copy && { key, kind: isOwnCopy(copy, bucket) ? 'not-deleted' : 'foreign' };
  };
  // The source's side has already reported the keys that are lost there.
  const differences = await collect(keys, (key) => isolateFailure(client, key, () => compare(key).catch(ignoreLost)));
  return { objects: 0, differences, cursor: next === null ? null : `target:${next}` };
}

async function collect<T>(
  items: readonly T[],
  compare: (item: T) => Promise<Finding>,
): Promise<ReplicationDifferenceJson[]> {
  return (await pMap(items, compare, { concurrency: CONCURRENCY })).filter((finding) => finding !== null);
}
