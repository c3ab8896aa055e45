/** An init script with the calls of MinIO's and Bitnami's Helm charts and of common compose files. */
import { readFileSync } from 'node:fs';
import path from 'node:path';

/** Needs SERVER_VARIABLES, the server's URL in $URL, and a writable working directory. It can be repeated. */
export const PROVISIONING_SCRIPT = readFileSync(path.join(import.meta.dirname, 'minio-provisioning.sh'), 'utf8');

export const SERVER_VARIABLES = {
  MINIO_ROOT_USER: 'minioadmin',
  MINIO_ROOT_PASSWORD: 'minioadmin',
  MINIO_NOTIFY_WEBHOOK_ENABLE_HOOK: 'on',
  MINIO_NOTIFY_WEBHOOK_ENDPOINT_HOOK: 'http://127.0.0.1:9/',
};
