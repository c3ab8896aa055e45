/** Finds the versions that a copy would fail on, as far as their metadata and file permissions tell. */
import type { Clock } from '../../../common/ports/clock.ts';
import { isAccessDenied } from '../../../platform/runtime/conversion/conversion-files.ts';
import { ImportError } from '../../copy/run.ts';
import {
  MinioDamageError,
  type MinioKey,
  type MinioVersion,
  type VolumeProblem,
} from '../../sources/minio-volume/minio-volume.ts';
import { checkHeaders, VolumeHistory } from '../../sources/minio-volume/volume-source.ts';
import type { UncarriedEntry } from '../uncarried-list.ts';

export interface VersionFailure {
  /** Absent if the whole key has failed. */
  readonly versionId?: string | undefined;
  /** Why dht rejects it. */
  readonly reason: string;
  /** Set if the volume is at fault instead. */
  readonly cause: VolumeProblem | null;
}

/** @param key - Read with its files. @returns The entries that the copy would add to the list for the same reasons. */
export async function checkKey(
  bucket: string,
  key: MinioKey,
  clock: Clock,
  isDenied = isAccessDenied,
): Promise<readonly UncarriedEntry[]> {
  if (key.problem !== null) return listFailures(bucket, key, [{ reason: '', cause: key.problem }], clock);
  const failures: VersionFailure[] = [];
  const isSuspect = await hasDeniedFile(key, isDenied);
  const versions = key.versions.toReversed().values();
  for (const listed of new VolumeHistory(bucket, key, () => undefined).readOldestFirst()) {
    const version = versions.next().value as MinioVersion;
    const { versionId } = version;
    const cause = version.problem ?? (isSuspect ? await probeParts(version) : null);
    try {
      if (cause !== null) failures.push({ versionId, reason: '', cause });
      else {
        const object = await listed.read();
        // The copy computes such an ETag from the data.
        checkHeaders(version.modifiedMs, object && version.verifyEtag ? { ...object, etag: '0' } : object, clock);
      }
    } catch (error) {
      if (!(error instanceof ImportError)) throw error;
      failures.push({ versionId, reason: error.message, cause: null });
    }
  }
  return listFailures(bucket, key, failures, clock);
}

/** Serves both the check and the copy, so that one digest accepts the lists of both. */
export function listFailures(
  bucket: string,
  { key, versions }: MinioKey,
  failures: readonly VersionFailure[],
  clock: Clock,
): readonly UncarriedEntry[] {
  if (failures.length === 0) return [];
  const times = new Map(versions.map(({ versionId, modifiedMs }) => [versionId, modifiedMs]));
  const failedIds = new Set(failures.map(({ versionId }) => versionId));
  const hasConverted = versions.some(({ versionId }) => !failedIds.has(versionId));
  return failures.map(({ versionId, reason, cause }) => ({
    ...{ kind: 'rejected', bucket, key, ...(versionId !== undefined && { versionId }) },
    reason: reason + describeFutureTime(times.get(versionId ?? '') ?? 0, clock),
    ...cause,
    ...(hasConverted && versionId === versions[0]?.versionId && { hidesOlderVersion: true }),
  }));
}

/** dht rejects such a version, and the operator should not accept its loss if only the clock is wrong. */
function describeFutureTime(modifiedMs: number, clock: Clock): string {
  if (modifiedMs <= clock.wallNow()) return '';
  const time = new Date(modifiedMs).toISOString();
  return ` (its time, ${time}, is ahead of this host's clock; correct the clock or wait, and start again)`;
}

async function hasDeniedFile({ files }: MinioKey, isDenied: typeof isAccessDenied): Promise<boolean> {
  for (const { drive, partFiles } of files)
    for (const file of partFiles) if (await isDenied(`${drive}/${file}`, 'read')) return true;
  return false;
}

/** Only the reader knows which files it needs: parity may replace an unreadable one. */
async function probeParts({ parts, read }: MinioVersion): Promise<VolumeProblem | null> {
  try {
    for (const { offset, size } of parts) await Array.fromAsync(read({ offset, size: Math.min(size, 1) }));
    return null;
  } catch (error) {
    if (!(error instanceof MinioDamageError)) throw error;
    return {
      kind: 'damaged',
      reason: 'dht has no permission to read its files; run dht as the user that MinIO ran as',
    };
  }
}
