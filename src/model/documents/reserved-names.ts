/**
 * Names of the system records. They share one partition, which has up to five replicas. All of these names are stored.
 *
 *   bucket/NAME            bucket settings; the record of a deleted bucket stays
 *   usage/NAME             a bucket's measured usage
 *   user/NAME              user permissions
 *   key/ID                 access key
 *   revoked-sessions/ID    signed-out console sessions of an access key
 *   auth-required          present if the cluster requires authentication
 *   keyring                the wrapped master key
 */
import { SYSTEM_PREFIX } from '../../common/domain/partition.ts';

/** The lower bound for listing client objects, which skips all reserved names. */
export const FIRST_CLIENT_NAME = { name: '\x01', isInclusive: true } as const;

export const BUCKET_PREFIX = `${SYSTEM_PREFIX}bucket/`;
export const USAGE_PREFIX = `${SYSTEM_PREFIX}usage/`;
export const USER_PREFIX = `${SYSTEM_PREFIX}user/`;
/** Followed by a user name. Counts the deleted users with that name. */
export const DELETED_USER_PREFIX = `${SYSTEM_PREFIX}deleted-user/`;
export const KEY_PREFIX = `${SYSTEM_PREFIX}key/`;
export const REVOKED_SESSIONS_PREFIX = `${SYSTEM_PREFIX}revoked-sessions/`;
export const AUTH_REQUIRED_NAME = `${SYSTEM_PREFIX}auth-required`;
export const KEYRING_NAME = `${SYSTEM_PREFIX}keyring`;
