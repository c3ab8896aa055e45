/** Reads a volume on which MinIO may be running. */
import { sleep, type Clock } from '../../../common/ports/clock.ts';
import type { MinioKey, MinioVolume } from '../../sources/minio-volume/minio-volume.ts';

const MAX_READS = 5;
const PAUSE_MS = 100;
/** The pauses for keys that stay damaged. Beyond them, the volume has real damage, and a pause for each is too slow. */
const MAX_FUTILE_PAUSES = 200;

/** A key that MinIO is replacing or deleting looks damaged for a moment, so `walk` reads such a key again. */
export function rereadDamagedKeys(volume: MinioVolume, clock: Clock): MinioVolume {
  let futilePauses = 0;
  const settle = async (bucket: string, first: MinioKey): Promise<MinioKey | null> => {
    let key: MinioKey | null = first;
    let pauses = 0;
    for (; pauses < MAX_READS && key !== null && isDamaged(key) && futilePauses < MAX_FUTILE_PAUSES; pauses++) {
      await sleep(clock, PAUSE_MS);
      key = await volume.readKey(bucket, first.key);
    }
    if (key !== null && isDamaged(key)) futilePauses += pauses;
    // An unreadable directory, or a name that is not UTF-8, cannot be found by its key.
    return key ?? (first.problem !== null && /\/$|\uFFFD/.test(first.key) ? first : null);
  };
  return {
    ...volume,
    async *walk(bucket, options) {
      for await (const found of volume.walk(bucket, options)) {
        const key = isDamaged(found) ? await settle(bucket, found) : found;
        if (key !== null && (key.versions.length > 0 || key.problem !== null)) yield key;
      }
    },
  };
}

function isDamaged({ problem, versions }: MinioKey): boolean {
  return problem?.kind === 'damaged' || versions.some((version) => version.problem?.kind === 'damaged');
}
