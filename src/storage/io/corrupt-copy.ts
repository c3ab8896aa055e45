/** Describes a corrupt record from its index entry, which is intact. Source: protocol#lost-records. */
import { getBallotWallMs } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { CORRUPT_COPY_VALUE } from '../../common/domain/registers/lost-record.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { describeEmptyBody, UNKNOWN_DIGEST, type ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import type { LoadedRecord, RegisterStore, RegisterSummary, BodyRepairStore } from './store.ts';
import { catchUnreadable, readWithRetry } from './unreadable.ts';

/**
 * Like `RegisterStore.load`, but returns `corrupt` for a checksum mismatch or a repeated media error.
 *
 * @throws DhtError DHT_ERR_DISK_FAILED if the read failed but the record may be intact.
 */
export async function loadUnlessCorrupt(
  store: Pick<RegisterStore, 'load'>,
  key: ObjectKey,
  summary: RegisterSummary,
  retryDelay: () => Promise<void>,
): Promise<LoadedRecord | null | 'corrupt'> {
  try {
    const result = await readWithRetry(async () => ({ loaded: await store.load(key, summary) }), retryDelay);
    return result === null ? 'corrupt' : result.loaded;
  } catch (error) {
    if (error instanceof DhtError && error.code === 'DHT_ERR_DATA_DAMAGED') return 'corrupt';
    throw error;
  }
}

/**
 * Returns a corrupt copy (lost-record.ts) or, for a tombstone, an equivalent tombstone. Either has lost its operation
 * history, so a retry of an earlier write has an unknown outcome (R9).
 */
export async function describeCorruptRecord(
  store: Pick<BodyRepairStore, 'describeBody'>,
  key: ObjectKey,
  { kind, version, bodyId, size, dataShards, isHidden, hasWork }: RegisterSummary,
): Promise<ObjectRecord> {
  const base = { version, ops: [], historyWatermark: version };
  if (kind === 'tombstone') return { kind, ...base };
  const body = bodyId === null ? null : await catchUnreadable(store.describeBody(key, bodyId));
  const empty = describeEmptyBody(version);
  // A damaged body stays referenced, or storing the placeholder would delete what remains of it.
  const unreadable = size === 0 ? empty : ({ ...empty, size, digest: UNKNOWN_DIGEST, where: 'file' } as const);
  return {
    kind: 'object',
    ...base,
    body: body ?? { ...unreadable, bodyId: bodyId ?? empty.bodyId, ...(dataShards > 1 && { dataShards }) },
    contentType: '',
    meta: [],
    createdMs: getBallotWallMs(version),
    value: CORRUPT_COPY_VALUE,
    ...(isHidden && { isHidden }),
    ...(hasWork && { hasWork }),
  };
}
