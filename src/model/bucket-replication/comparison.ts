/** Compares a bucket with its destination, one page at a time: first the source's keys, then the target's. */
import pMap from 'p-map';
import type { ReplicationDifferenceJson } from '../../common/domain/api-types.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { findReplicationRule } from '../buckets/replication-rules.ts';
import type { ListedKey, Listings } from '../objects/listings.ts';
import { findObstacle, isAmbiguousKey, isCurrentCopy, isOwnCopy } from './object-copy.ts';
import { authorizeRead, type ReplicatedBucket, type Replicator } from './replicator.ts';
import type { TargetClient } from './target-client.ts';
import type { Targets } from './targets.ts';

export interface ComparisonDeps {
  readonly listings: Pick<Listings, 'listKeys'>;
  readonly targets: Targets;
  readonly replicator: Replicator;
}

export interface ComparisonPage {
  /** The number of source objects that were compared. */
  readonly objects: number;
  readonly differences: readonly ReplicationDifferenceJson[];
  /** Null on the last page. */
  readonly cursor: string | null;
}

type Finding = ReplicationDifferenceJson | null;

const PAGE_SIZE = 200;
const CONCURRENCY = 16;

/**
 * @param cursor - Null for the first page.
 * @throws TargetError, or DhtError if the cursor is invalid or the source cannot be read.
 */
export async function comparePage(
  deps: ComparisonDeps,
  bucket: ReplicatedBucket,
  cursor: string | null,
): Promise<ComparisonPage> {
  const [, side, position = ''] = /^(source|target):(.*)$/s.exec(cursor ?? 'source:') ?? [];
  if (side === undefined) throw new DhtError('DHT_ERR_REQUEST_INVALID', 'Expected the cursor of a previous page.');
  const client = await deps.targets.connect(bucket.replication.destination);
  return await (side === 'source' ? compareSourcePage : compareTargetPage)(deps, client, bucket, position || null);
}

async function compareSourcePage(
  { listings }: ComparisonDeps,
  client: TargetClient,
  bucket: ReplicatedBucket,
  afterKey: string | null,
): Promise<ComparisonPage> {
  const after = afterKey === null ? null : ({ kind: 'name', text: afterKey } as const);
  const request = { prefix: '', delimiter: null, limit: PAGE_SIZE, after };
  const page = await listings.listKeys(authorizeRead(bucket, null), request);
  const objects = page.objects.filter(({ key, version }) => {
    const rule = findReplicationRule(bucket.replication, key);
    return rule !== null && version.modifiedMs >= (rule.sinceMs ?? -Infinity);
  });
  const compare = async ({ key, version }: ListedKey): Promise<Finding> => {
    if (findObstacle(key, version) !== null) return { key, kind: 'not-replicable' };
    const copy = await client.headObject(key);
    if (copy === null) return { key, kind: 'missing' };
    return isCurrentCopy(copy, bucket, version) ? null : { key, kind: 'outdated' };
  };
  const hasDeletes = bucket.replication.rules.some((rule) => rule.isEnabled && rule.replicatesDeletes);
  const cursor = page.next !== null ? `source:${page.next.text}` : hasDeletes ? 'target:' : null;
  return { objects: objects.length, differences: await collect(objects, compare), cursor };
}

async function compareTargetPage(
  { replicator }: ComparisonDeps,
  client: TargetClient,
  bucket: ReplicatedBucket,
  token: string | null,
): Promise<ComparisonPage> {
  const { keys, next } = await client.listKeys(token, PAGE_SIZE);
  const compare = async (key: string): Promise<Finding> => {
    if (findReplicationRule(bucket.replication, key)?.replicatesDeletes !== true) return null;
    if ((await replicator.findCurrent(bucket, key)) !== null) return null;
    if (isAmbiguousKey(key)) return { key, kind: 'foreign' };
    const copy = await client.headObject(key);
    return copy && { key, kind: isOwnCopy(copy, bucket) ? 'not-deleted' : 'foreign' };
  };
  return { objects: 0, differences: await collect(keys, compare), cursor: next === null ? null : `target:${next}` };
}

async function collect<T>(
  items: readonly T[],
  compare: (item: T) => Promise<Finding>,
): Promise<ReplicationDifferenceJson[]> {
  return (await pMap(items, compare, { concurrency: CONCURRENCY })).filter((finding) => finding !== null);
}
