/**
 * Decides whether a drive alone would yield the key of new SSE-S3 or SSE-KMS data (I44).
 *
 * @see docs/guides/encryption.md#when-encryption-is-rejected
 */
import { isCoveredBy, type KmsKeys } from './kms-keys.ts';
import type { ManagedKey } from './object-cipher.ts';

export interface DriveExposure {
  /** The start command, which decides how the operator supplies a key. */
  readonly command: 'server' | 'node';
  /** Whether a file on one of this host's drives holds the static KMS key. */
  readonly yieldsStaticKey: boolean;
  /** Whether a key service may protect some of the stored keys. */
  readonly hasKeyService?: boolean;
  yieldsMasterKey(): Promise<boolean>;
}

/** Starts with MinIO's message, which clients may match. */
const REJECTION = 'Server side encryption specified but KMS is not configured: a drive alone would yield the key.';
const SET_KEY =
  'restart every host with MINIO_KMS_SECRET_KEY=main:KEY, where KEY is one output of ' +
  '"openssl rand -base64 32" that you back up';
const MOVE_KEY = 'move the file that holds MINIO_KMS_SECRET_KEY off the drives, and restart the host';
const MOVE_FILES = 'move any file that you have created for the cluster secret or the root key off the drives';
const COPY_SECRET =
  'restart every node with --cluster-secret-file FILE, where FILE is on another disk and holds the cluster secret ' +
  '(by default in DATA_DIR/cluster-secret)';
const PROTECT = 'run "dht cluster-secret protect --have-backup"';

/** Returns null if the key is protected. Otherwise returns an error message with the steps that protect it. */
export async function findExposure(kmsKeys: KmsKeys, drives: DriveExposure, key: ManagedKey): Promise<string | null> {
  const steps = await listSteps(kmsKeys, drives, key);
  return steps.length === 0 ? null : `${REJECTION} To enable encryption, ${steps.join('; then ')}.`;
}

async function listSteps(kmsKeys: KmsKeys, drives: DriveExposure, key: ManagedKey): Promise<string[]> {
  const moveKey = drives.yieldsStaticKey ? [MOVE_KEY] : [];
  if ((await kmsKeys.selectExternalKey(key)) !== null) return moveKey;
  if (!(await drives.yieldsMasterKey()) || (await kmsKeys.isProtectedByService(key))) return [];
  if (kmsKeys.sseKey.serviceId !== null)
    return ['run "dht sse-key move vault"', ...(key.kind === 'sse-kms' ? ['run "dht kms rotate" for the key'] : [])];
  if (drives.command === 'node') return [MOVE_FILES, COPY_SECRET, PROTECT];
  const setKey = (await kmsKeys.findExternalName()) === null ? [SET_KEY] : moveKey;
  return isCoveredBy(key, 'main') && setKey.length > 0 ? setKey : [MOVE_FILES, ...setKey, PROTECT];
}
