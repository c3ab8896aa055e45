/**
 * Names of registers that clients never see: what the ring keeps about buckets, users and uploads. They begin with NUL,
 * which no client's name has, so that they are replicated, repaired and moved like any object, and sort before all of
 * them.
 *
 *   bucket/NAME                    its settings              upload/BUCKET/KEY NUL ID     an upload in parts under way
 *   user/NAME                      rights                    part/ID/NUMBER/UNIQUE        one part's bytes
 *   key/ID                         an access key             parts/ID                     of which parts an object is
 *   revoked-sessions/ID            console sessions of an access key that were signed out
 *   closed                         nobody gets in without a key
 *   vault                          what seals the keys       version/BUCKET/KEY NUL ORDER an earlier version
 */
import { RESERVED_MARK } from '../../common/domain/reserved-name.ts';

/** Where a listing of clients' names begins. */
export const FIRST_CLIENT_NAME = { name: '\x01', isInclusive: true } as const;

export const BUCKET_PREFIX = `${RESERVED_MARK}bucket/`;
export const USER_PREFIX = `${RESERVED_MARK}user/`;
/** Followed by a user name. Counts the deleted users who had it. */
export const DELETED_USER_PREFIX = `${RESERVED_MARK}deleted-user/`;
export const KEY_PREFIX = `${RESERVED_MARK}key/`;
export const REVOKED_SESSIONS_PREFIX = `${RESERVED_MARK}revoked-sessions/`;
export const CLOSED_NAME = `${RESERVED_MARK}closed`;
export const VAULT_NAME = `${RESERVED_MARK}vault`;
export const UPLOAD_PREFIX = `${RESERVED_MARK}upload/`;
export const PART_PREFIX = `${RESERVED_MARK}part/`;
export const PARTS_PREFIX = `${RESERVED_MARK}parts/`;
export const VERSION_PREFIX = `${RESERVED_MARK}version/`;

/** Separates a key from what follows it, below every character that a key may have: so keys keep their order. */
export const KEY_END = '\0';
