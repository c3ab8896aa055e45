/** The identity behind a request: a user, with grants and roles, or an anonymous client. */
import type { UserPermission } from './actions.ts';

/**
 * Permissions on every object whose "bucket/key" starts with `resource`, such as "photos/2026/", or "" for all.
 * `rights` is the stored and public field name for the permissions.
 */
export interface Grant {
  readonly resource: string;
  readonly rights: readonly UserPermission[];
}

/**
 * The stored and public role names. `see` (viewer) reads status and events. `run` (operator) adds and removes nodes.
 * `own` (admin) is unrestricted, including users, access keys and recovery.
 */
export const ROLES = ['see', 'run', 'own'] as const;
export type Role = (typeof ROLES)[number];

export interface User {
  readonly kind: 'user';
  readonly name: string;
  /** The canonical user ID. Absent for built-in principals and gateway tokens, whose ID is their name. */
  readonly id?: string;
  readonly grants: readonly Grant[];
  /** The creator of a bucket becomes its owner. */
  readonly mayCreateBuckets: boolean;
  readonly roles: readonly Role[];
}

export type Principal = User | { readonly kind: 'anonymous' };

export const ANONYMOUS: Principal = { kind: 'anonymous' };

export function createAdminUser(name: string): User {
  return { kind: 'user', name, grants: [], mayCreateBuckets: true, roles: ['own'] };
}

export function hasRole(principal: Principal, role: Role): boolean {
  return principal.kind === 'user' && (principal.roles.includes(role) || principal.roles.includes('own'));
}

export function isAdmin(principal: Principal): boolean {
  return hasRole(principal, 'own');
}

/** Whether `current` is the same user as `previous` and has lost no role or permission. */
export function retainsPermissions(previous: User, current: User | null | undefined): boolean {
  if (current === null || current === undefined || getCanonicalId(current) !== getCanonicalId(previous)) return false;
  if (isAdmin(current)) return true;
  const isRetained = ({ resource, rights }: Grant): boolean => {
    const covering = current.grants.filter((grant) => resource.startsWith(grant.resource));
    return rights.every((permission) => covering.some((grant) => grant.rights.includes(permission)));
  };
  return (
    (current.mayCreateBuckets || !previous.mayCreateBuckets) &&
    previous.roles.every((role) => current.roles.includes(role)) &&
    (JSON.stringify(previous.grants) === JSON.stringify(current.grants) || previous.grants.every(isRetained))
  );
}

export function getPrincipalName(principal: Principal): string | null {
  return principal.kind === 'user' ? principal.name : null;
}

/** The ID that owners, ACL grantees and policy principals are matched against. Null for an anonymous client. */
export function getCanonicalId(principal: Principal): string | null {
  return principal.kind === 'user' ? (principal.id ?? principal.name) : null;
}

export const ROOT_USER = 'root';

/** Names of built-in principals, which may own buckets and objects. */
export const RESERVED_USER_NAMES: readonly string[] = [ROOT_USER, 'operator', 'anonymous', 'lifecycle'];
