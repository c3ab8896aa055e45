import { DhtError } from '../../../common/domain/errors/error-catalog.ts';

export const GUIDE = 'docs/guides/minio-drop-in.md';
export const VARIABLES_PAGE = 'docs/reference/minio-server.md#variables';
export const IMPORT_COMMAND = 'dht import --from http://minio:9000';

/** @throws DhtError DHT_ERR_SETTING_INVALID. The message must not quote a secret. */
export function rejectSetting(message: string): never {
  throw new DhtError('DHT_ERR_SETTING_INVALID', message);
}
