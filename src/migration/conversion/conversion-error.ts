import { VolumeRefusalError } from '../sources/minio-volume/volume-refusal.ts';

/**
 * @param adviceIfIntact - Left out once files of MinIO have been deleted.
 * @throws DhtError DHT_ERR_MINIO_VOLUME. The message must say how to continue.
 */
export function rejectConversion(reason: string, adviceIfIntact?: string): never {
  throw new VolumeRefusalError(reason, adviceIfIntact);
}
