/** The stored form of a user. It is not a principal, because its policies and groups are only names. */
import { hash } from 'node:crypto';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { USER_PERMISSIONS, type UserPermission, ROLES, type Role } from '../../common/domain/identity/permissions.ts';
import { MAX_WEB_IDENTITIES } from '../../common/domain/limits.ts';
import type { Grant, User } from '../access/principal.ts';
import { isSameWebIdentity, type WebIdentity } from '../access/web-identity.ts';
import type { NamedRecord } from '../../documents/collection.ts';
import type { Document } from '../../documents/documents.ts';
import { changeNames, changePolicies, type GroupChange } from './groups.ts';

export interface UserRecord extends NamedRecord, Pick<User, 'grants' | 'mayCreateBuckets' | 'roles'> {
  /**
   * Random. A user migrated from the legacy object model keeps the ID that it had: its name, followed by "~N" if it was
   * the Nth user of that name. A stored record without an ID has its name as ID.
   */
  readonly id: string;
  readonly policies: readonly string[];
  readonly groups: readonly string[];
  /** The credentials of a disabled user are rejected as if they did not exist. */
  readonly isDisabled: boolean;
  /** The OIDC subjects that may act as this user. Absent if there are none. */
  readonly webIdentities?: readonly WebIdentity[];
}

type OptionalField = 'policies' | 'groups' | 'isDisabled';

/** An omitted field keeps its value, so that a client that does not know it cannot lift a restriction. */
export type UserDefinition = Omit<UserRecord, 'id' | OptionalField> & {
  readonly [Field in OptionalField]?: UserRecord[Field] | undefined;
};

export interface UserChange extends GroupChange {
  readonly join?: readonly string[] | undefined;
  readonly leave?: readonly string[] | undefined;
  readonly trust?: WebIdentity;
  readonly untrust?: WebIdentity;
}

export const MAX_GROUPS_PER_USER = 20;

/** The names in stored records and configuration files. */
export const STORED_ROLES = { viewer: 'see', operator: 'run', admin: 'own' } as const satisfies Record<Role, string>;

interface StoredAccess {
  readonly grants: readonly { readonly resource: string; readonly rights: readonly UserPermission[] }[];
  readonly roles: readonly (typeof STORED_ROLES)[Role][];
}

export type StoredUser = Omit<UserRecord, keyof StoredAccess> & StoredAccess;

export function parseUserRecord({ value }: Pick<Document, 'value'>): UserRecord {
  const stored = value as Omit<StoredUser, 'id' | OptionalField> & Partial<StoredUser>;
  const { name, id = name, grants, mayCreateBuckets, roles, policies = [], groups = [], isDisabled = false } = stored;
  const { webIdentities = [] } = stored;
  return {
    name,
    id,
    grants: grants.map(({ resource, rights }): Grant => ({
      resource,
      permissions: rights.filter(isOneOf(USER_PERMISSIONS)),
    })),
    mayCreateBuckets,
    roles: roles.flatMap((storedRole) => ROLES.filter((role) => STORED_ROLES[role] === storedRole)),
    policies,
    groups,
    isDisabled,
    ...(webIdentities.length > 0 && { webIdentities }),
    ...(stored.managedBy && { managedBy: stored.managedBy }),
  };
}

export function encodeAccess({ grants, roles }: Pick<User, 'grants' | 'roles'>): StoredAccess {
  return {
    grants: grants.map(({ resource, permissions }) => ({ resource, rights: permissions })),
    roles: roles.map((role) => STORED_ROLES[role]),
  };
}

/**
 * Returns the fields that the definition sets.
 *
 * @throws DhtError DHT_ERR_REQUEST_INVALID for too many policies or groups.
 */
export function toStoredFields(definition: UserDefinition): NamedRecord & Partial<StoredUser> {
  const { name, mayCreateBuckets, policies, groups, isDisabled, managedBy } = definition;
  const { grants, roles } = encodeAccess(definition);
  return {
    name,
    grants,
    mayCreateBuckets,
    roles,
    ...(policies && { policies: changePolicies(policies, {}) }),
    ...(groups && { groups: changeGroups(groups, {}) }),
    ...(isDisabled !== undefined && { isDisabled }),
    ...(managedBy && { managedBy }),
  };
}

/** Returns a digest of the user's ID and of every field that a definition can replace. */
export function getUserVersion(user: UserRecord): string {
  const { id, grants, mayCreateBuckets, roles, policies, groups, isDisabled } = user;
  return hash('sha256', JSON.stringify([id, grants, mayCreateBuckets, roles, policies, groups, isDisabled]));
}

export function changeGroups(names: readonly string[], { join = [], leave = [] }: UserChange): readonly string[] {
  return changeNames(names, { add: join, remove: leave }, 'groups for one user', MAX_GROUPS_PER_USER);
}

/** @throws DhtError DHT_ERR_REQUEST_INVALID for too many web identities. */
export function changeTrust({ webIdentities = [] }: UserRecord, { trust, untrust }: UserChange): WebIdentity[] {
  const others = webIdentities.filter((known) => ![trust, untrust].some((it) => it && isSameWebIdentity(known, it)));
  if (trust === undefined) return others;
  if (others.length >= MAX_WEB_IDENTITIES)
    throw new DhtError('DHT_ERR_REQUEST_INVALID', `Too many trusted subjects (limit ${MAX_WEB_IDENTITIES}).`);
  return [...others, trust];
}

/** Returns a type guard. Used to drop permissions that only a newer release defines. */
function isOneOf<T extends string>(known: readonly T[]): (text: string) => text is T {
  return (text): text is T => known.some((candidate) => candidate === text);
}
