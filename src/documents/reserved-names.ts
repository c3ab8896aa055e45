/**
 * Names of the system records. They share one partition, which has up to five replicas. All of these names are stored.
 *
 *   bucket/NAME            bucket settings; the record of a deleted bucket stays
 *   usage/...              measured usage and outbox backlogs (USAGE_PREFIX in partition.ts)
 *   user/NAME              user permissions
 *   user-id/ID             the name of the user with this canonical ID; it stays after the user is deleted
 *   KIND/NAME              a record of a collection (collections.ts): policy, group, target or webhook
 *   key/ID                 access key
 *   user-key/NAME/ID/TIME  index of the access keys by user; TIME is the key's creation time
 *   kms-key/HASH           KMS key, by the SHA-256 of its name
 *   external-kms-key       the name and fingerprint of the KMS key that is not stored
 *   sse-key                the versions of the SSE key; present once the cluster has used a key service
 *   resync/BUCKET          progress of the comparison of a replicated bucket with its destination
 *   replication-lease/...  held during a comparison or a large transfer
 *   replication-probe/HASH what the destination bucket with this URL does not preserve
 *   webhook-leases/NAME    the keys that each node is delivering to a slow webhook
 *   restore/HASH           progress of the restore of a large object from its off-site copy
 *   revoked/...            deleted users, groups and access keys, which an import must not bring back
 *   revoked/members/GROUP  present if the group, while it is disabled, denies its members everything
 *   revoked-sessions/ID    signed-out console sessions of an access key
 *   sso-sessions/HASH      the last sign-in of an OIDC subject, its console sessions and the list of its access keys
 *   revoked-token/HASH     a revoked legacy gateway token; it cannot become the root key
 *   page-host/HASH         present once an object has been served without the sandbox under the host with this SHA-256
 *   snapshots/EPOCH        present once the restore from snapshots that created this epoch is complete
 *   provisioned/...        unused; may exist in an upgraded cluster
 *   declaration/revision   the highest revision of --declaration-file, and its conflicts
 *   fsck                   the results of `dht fsck`
 *   minio-conversion/state present if a MinIO volume was converted into the cluster; names the lost rules
 *   auth-required          present once the cluster has had a key; lists the revoked root keys
 *   auth-open              unused; the previous release reads it after a rollback
 *   root-key/MEMBER        the public key of a member's process, and the root key encrypted for it
 *   secret-state/MEMBER    the form in which a member's drive holds the cluster secret
 *   keyring                the wrapped master keys
 *   master-key-ids         their fingerprints, which outlast a lost keyring
 *   former-master-key/ID   the master key of an imported configuration
 */
import { SYSTEM_PREFIX } from '../common/domain/registers/partition.ts';

export { AUTH_REQUIRED_NAME } from '../common/domain/registers/partition.ts';

/** The lower bound for listing client objects, which skips all reserved names. */
export const FIRST_CLIENT_NAME = { name: '\x01', isInclusive: true } as const;

export const BUCKET_PREFIX = `${SYSTEM_PREFIX}bucket/`;
export const USER_PREFIX = `${SYSTEM_PREFIX}user/`;
export const USER_ID_PREFIX = `${SYSTEM_PREFIX}user-id/`;
export const KEY_PREFIX = `${SYSTEM_PREFIX}key/`;
export const USER_KEY_PREFIX = `${SYSTEM_PREFIX}user-key/`;
export const KMS_KEY_PREFIX = `${SYSTEM_PREFIX}kms-key/`;
export const EXTERNAL_KMS_KEY_NAME = `${SYSTEM_PREFIX}external-kms-key`;
export const SSE_KEY_NAME = `${SYSTEM_PREFIX}sse-key`;
export const FSCK_RESULTS_NAME = `${SYSTEM_PREFIX}fsck`;
export const RESYNC_PREFIX = `${SYSTEM_PREFIX}resync/`;
export const REPLICATION_LEASE_PREFIX = `${SYSTEM_PREFIX}replication-lease/`;
export const REPLICATION_PROBE_PREFIX = `${SYSTEM_PREFIX}replication-probe/`;
export const WEBHOOK_LEASES_PREFIX = `${SYSTEM_PREFIX}webhook-leases/`;
export const SNAPSHOT_RESTORE_PREFIX = `${SYSTEM_PREFIX}snapshots/`;
export const REVOKED_SESSIONS_PREFIX = `${SYSTEM_PREFIX}revoked-sessions/`;
export const SSO_SESSIONS_PREFIX = `${SYSTEM_PREFIX}sso-sessions/`;
export const REVOKED_TOKEN_PREFIX = `${SYSTEM_PREFIX}revoked-token/`;
export const PAGE_HOST_PREFIX = `${SYSTEM_PREFIX}page-host/`;
export const PROVISIONED_PREFIX = `${SYSTEM_PREFIX}provisioned/`;
export const DECLARATION_PREFIX = `${SYSTEM_PREFIX}declaration/`;
export const DECLARATION_NAME = `${DECLARATION_PREFIX}revision`;
export const MINIO_CONVERSION_PREFIX = `${SYSTEM_PREFIX}minio-conversion/`;
export const MINIO_CONVERSION_NAME = `${MINIO_CONVERSION_PREFIX}state`;
export const KEYRING_NAME = `${SYSTEM_PREFIX}keyring`;
export const MASTER_KEY_IDS_NAME = `${SYSTEM_PREFIX}master-key-ids`;
export const ROOT_KEY_PREFIX = `${SYSTEM_PREFIX}root-key/`;
export const SECRET_STATE_PREFIX = `${SYSTEM_PREFIX}secret-state/`;
export const FORMER_MASTER_KEY_PREFIX = `${SYSTEM_PREFIX}former-master-key/`;
export const RESTORE_PREFIX = `${SYSTEM_PREFIX}restore/`;
export const REVOKED_PREFIX = `${SYSTEM_PREFIX}revoked/`;

/** Records that are written often or by every member, and that no node needs to learn of at once. */
const UNANNOUNCED_PREFIXES = [
  USER_KEY_PREFIX,
  RESYNC_PREFIX,
  REPLICATION_LEASE_PREFIX,
  REPLICATION_PROBE_PREFIX,
  WEBHOOK_LEASES_PREFIX,
  RESTORE_PREFIX,
  REVOKED_PREFIX,
  DECLARATION_PREFIX,
  ROOT_KEY_PREFIX,
  SECRET_STATE_PREFIX,
  KEYRING_NAME,
  MASTER_KEY_IDS_NAME,
];

/** Whether a change of the record invalidates the caches of other nodes. */
export function isAnnounced(name: string): boolean {
  return !UNANNOUNCED_PREFIXES.some((prefix) => name.startsWith(prefix));
}

/** Whether objects may be unreadable without the record's latest value. */
export function holdsEncryptionKey(name: string): boolean {
  return name === KEYRING_NAME || name === SSE_KEY_NAME || name.startsWith(KMS_KEY_PREFIX);
}

export function toCollectionPrefix(kind: string): string {
  return `${SYSTEM_PREFIX}${kind}/`;
}

export function toRevocation(kind: string, id: string): string {
  return `${REVOKED_PREFIX}${kind}/${id}`;
}

export function toKeyRevocation(accessKeyId: string): string {
  return toRevocation('key', accessKeyId);
}

/** @param secretMac - See `StoredKey.declared`. */
export function toSecretRevocation(secretMac: string): string {
  return toRevocation('secret', secretMac);
}

export function toUserRevocation(canonicalId: string): string {
  return toRevocation('user', canonicalId);
}
