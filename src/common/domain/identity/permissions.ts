/** What a user can be granted. */

/**
 * Permissions that a user can be granted on a bucket or a key prefix. `administer` covers bucket settings, ACLs and
 * Object Lock. `backup` allows listing, reading and any write that cannot destroy an existing version.
 */
export const USER_PERMISSIONS = ['list', 'read', 'write', 'delete', 'administer', 'backup'] as const;
export type UserPermission = (typeof USER_PERMISSIONS)[number];

/**
 * `viewer` reads status and events. `operator` adds and removes nodes.
 * `admin` is unrestricted, including users, access keys and recovery.
 */
export const ROLES = ['viewer', 'operator', 'admin'] as const;
export type Role = (typeof ROLES)[number];
