import { DhtError } from '../../../common/domain/error-catalog.ts';

/** @throws DhtError DHT_ERR_MINIO_VOLUME. The message must say how to continue. */
export function rejectConversion(message: string): never {
  throw new DhtError('DHT_ERR_MINIO_VOLUME', message);
}
