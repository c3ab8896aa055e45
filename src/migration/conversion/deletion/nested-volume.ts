/** MinIO takes any directory for a bucket, even one that holds the volume of another MinIO, which may be running. */
import type { ReadOnlyFiles } from '../../../common/ports/read-only-files.ts';
import { MINIO_DIRECTORY } from '../../../compat/minio/server/server-volume.ts';
import { toByteString } from '../../sources/minio-volume/codecs.ts';
import type { MinioKey } from '../../sources/minio-volume/minio-volume.ts';
import { rejectConversion } from '../../sources/minio-volume/volume-refusal.ts';

/** Returns the directory of the other volume if the key is one of its system files, and otherwise null. */
export async function findNestedVolume(files: ReadOnlyFiles, bucket: string, key: MinioKey): Promise<string | null> {
  const path = `${bucket}/${key.key}`;
  const end = path.indexOf(`/${MINIO_DIRECTORY}/`);
  if (end < 0) return null;
  const directory = path.slice(0, end);
  for (const { drive } of key.files) {
    // An uploaded copy of this file would be a directory.
    const status = await files.stat(drive, toByteString(`${directory}/${MINIO_DIRECTORY}/format.json`));
    if (status?.kind === 'file') return `${drive}/${directory}`;
  }
  return null;
}

/** @throws DhtError DHT_ERR_MINIO_VOLUME unless the directory is null. */
export function checkNoNestedVolume(directory: string | null): void {
  if (directory !== null)
    rejectConversion(
      `${directory} is the volume of another MinIO, whose files would be deleted too. Move it off the drives, or ` +
        "keep MinIO's files",
    );
}
