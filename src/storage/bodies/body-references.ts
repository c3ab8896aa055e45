/** Finds the records that reference given bodies. The index has no mapping from body IDs to keys. */
import { getLinkPrefix, type BodyId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import {
  getKeyPosition,
  MAX_KEY_BITS,
  type ObjectKey,
  type Position,
} from '../../common/domain/cluster/ring-position.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { BUCKET_COUNT } from '../index/bucket-table.ts';
import { createBodyFilter, readEntryIds, visitLogPositions } from '../index/entry-format.ts';
import type { KeyIndex } from '../index/key-index.ts';
import type { RegisterStore, UnreferencedBody } from '../register-store.ts';

export interface BodyReference {
  readonly bodyId: BodyId;
  readonly key: ObjectKey;
}

/** Index entries scanned before yielding to the event loop. */
const SCAN_BATCH_SIZE = 5_000;

/**
 * Whether this node stores the body, and the layout has enough members to hold its k shards. After a forced recovery
 * it may not, although each member has its own. A body that fails this test needs the remains of its other links.
 */
export function isFullyStored(
  store: Pick<RegisterStore, 'hasBody' | 'getSummary'>,
  layout: Layout | null,
  { key, bodyId }: BodyReference,
): boolean {
  return store.hasBody(key, bodyId) && (store.getSummary(key)?.dataShards ?? 1) <= (layout?.members.length ?? Infinity);
}

/** Returns the bodies of the records at the key's ring position, which include all versions of the object. */
export function listPartitionBodies(index: KeyIndex, key: ObjectKey): BodyReference[] {
  const position = getKeyPosition(key, MAX_KEY_BITS);
  const references: BodyReference[] = [];
  index.scan({ first: position, last: position }, null, (other, { bodyId }) => {
    if (bodyId !== null) references.push({ bodyId, key: other });
    return 'continue';
  });
  return references;
}

/**
 * Returns the reference to each body, and for each link prefix at most one to a link that `links` accepts, or to all.
 * Scans the whole index if any of the bodies has no key.
 */
export async function findReferences(
  index: KeyIndex,
  bodies: readonly UnreferencedBody[],
  clock: Clock,
  links?: 'all' | ((link: BodyReference) => boolean),
): Promise<readonly BodyReference[]> {
  const references: BodyReference[] = [];
  const keyless = new Set<BodyId>();
  const partitions = new Map<Position, ObjectKey>();
  for (const { bodyId, key } of bodies) {
    if (key === null) keyless.add(bodyId);
    else if (index.find(key)?.bodyId === bodyId) references.push({ bodyId, key });
    if (key !== null && links !== undefined) partitions.set(getKeyPosition(key, MAX_KEY_BITS), key);
  }
  const prefixes = new Set(links && bodies.map(({ bodyId }) => getLinkPrefix(bodyId)));
  const addIfWanted = (link: BodyReference): void => {
    const prefix = getLinkPrefix(link.bodyId);
    if (!prefixes.has(prefix) || (links !== 'all' && links?.(link) !== true)) return;
    if (links !== 'all') prefixes.delete(prefix);
    references.push(link);
  };
  for (const key of partitions.values()) listPartitionBodies(index, key).forEach(addIfWanted);
  const mayMatch = createBodyFilter(bodies.map(({ bodyId }) => bodyId));
  let scanned = 0;
  for (let bucket = index.nextBucket(0); bucket < BUCKET_COUNT; bucket = index.nextBucket(bucket + 1)) {
    if (keyless.size === 0) break;
    const entries = index.readBucket(bucket);
    visitLogPositions(entries, (_recordAt, _recordBytes, _bodyAt, _bodyBytes, entryAt) => {
      scanned++;
      if (!mayMatch(entries, entryAt)) return;
      const reference = readEntryIds(bucket, entries, entryAt);
      if (keyless.delete(reference.bodyId)) references.push(reference);
      else if (prefixes.size > 0) addIfWanted(reference);
    });
    if (scanned < SCAN_BATCH_SIZE) continue;
    scanned = 0;
    await new Promise<void>((resolve) => {
      clock.after(0, resolve);
    });
  }
  return [...new Map(references.map((reference) => [reference.key, reference])).values()];
}
