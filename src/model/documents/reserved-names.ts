/**
 * Reserved object names for internal metadata. They are replicated, repaired and rebalanced like any object. Each
 * starts with NUL, which client names cannot contain, so they sort first. The names are part of the disk format.
 *
 *   bucket/NAME                    bucket settings
 *   user/NAME                      user permissions
 *   key/ID                         access key
 *   revoked-sessions/ID            signed-out console sessions of an access key
 *   closed                         marker that exists if the cluster requires authentication
 *   vault                          the keyring's wrapped master key
 *   upload/BUCKET/KEY NUL ID       in-progress multipart upload
 *   part/ID/NUMBER/SUFFIX          data of one part
 *   parts/ID                       manifest of a multipart object
 *   version/BUCKET/KEY NUL ORDER   noncurrent version
 */
import { RESERVED_PREFIX } from '../../common/domain/reserved-name.ts';

/** The lower bound for listing client objects, which skips all reserved names. */
export const FIRST_CLIENT_NAME = { name: '\x01', isInclusive: true } as const;

export const BUCKET_PREFIX = `${RESERVED_PREFIX}bucket/`;
export const USER_PREFIX = `${RESERVED_PREFIX}user/`;
/** Followed by a user name. Counts the deleted users with that name. */
export const DELETED_USER_PREFIX = `${RESERVED_PREFIX}deleted-user/`;
export const KEY_PREFIX = `${RESERVED_PREFIX}key/`;
export const REVOKED_SESSIONS_PREFIX = `${RESERVED_PREFIX}revoked-sessions/`;
export const AUTH_REQUIRED_NAME = `${RESERVED_PREFIX}closed`;
export const KEYRING_NAME = `${RESERVED_PREFIX}vault`;
export const UPLOAD_PREFIX = `${RESERVED_PREFIX}upload/`;
export const PART_PREFIX = `${RESERVED_PREFIX}part/`;
export const MANIFEST_PREFIX = `${RESERVED_PREFIX}parts/`;
export const VERSION_PREFIX = `${RESERVED_PREFIX}version/`;

/**
 * Terminates an object key inside a reserved name. It sorts before every valid key character, which preserves key
 * order.
 */
export const KEY_END = '\0';
