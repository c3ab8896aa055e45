/** Finds the records that reference given bodies. The index has no mapping from body IDs to keys. */
import type { BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { BUCKET_COUNT } from '../index/bucket-table.ts';
import { readEntryIds, visitLogPositions } from '../index/entry-format.ts';
import type { KeyIndex } from '../index/key-index.ts';
import type { UnreferencedBody } from '../register-store.ts';

export interface BodyReference {
  readonly bodyId: BodyId;
  readonly key: ObjectKey;
}

/** Index entries scanned before yielding to the event loop. */
const SCAN_BATCH_SIZE = 5_000;

/** Returns at most one reference per body. Scans the whole index if any of the bodies has no key. */
export async function findReferences(
  index: KeyIndex,
  bodies: readonly UnreferencedBody[],
  clock: Clock,
): Promise<readonly BodyReference[]> {
  const references: BodyReference[] = [];
  const keyless = new Set<BodyId>();
  for (const { bodyId, key } of bodies) {
    if (key === null) keyless.add(bodyId);
    else if (index.find(key)?.bodyId === bodyId) references.push({ bodyId, key });
  }
  let scanned = 0;
  for (let bucket = index.nextBucket(0); bucket < BUCKET_COUNT; bucket = index.nextBucket(bucket + 1)) {
    if (keyless.size === 0) break;
    const entries = index.readBucket(bucket);
    visitLogPositions(entries, (_recordAt, _recordBytes, _bodyAt, _bodyBytes, entryAt) => {
      const reference = readEntryIds(bucket, entries, entryAt);
      if (keyless.delete(reference.bodyId)) references.push(reference);
      scanned++;
    });
    if (scanned < SCAN_BATCH_SIZE) continue;
    scanned = 0;
    await new Promise<void>((resolve) => {
      clock.after(0, resolve);
    });
  }
  return references;
}
