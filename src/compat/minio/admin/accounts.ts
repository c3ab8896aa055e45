/**
 * Maps MinIO's accounts to dht's. A MinIO user is a user with an access key whose ID is the user's name. Every other
 * key of a user is a service account.
 */
import { ROOT_USER } from '../../../iam/access/principal.ts';
import type { GroupRecord } from '../../../iam/identity/groups.ts';
import type { Identities, KeyView } from '../../../iam/identity/identities.ts';
import { ignoreConflict } from '../../../documents/collection.ts';
import type { UserRecord } from '../../../iam/identity/user-record.ts';
import { AdminError } from './admin-error.ts';

/** Owns the service accounts of MinIO's root user, because dht's root user has exactly one key. */
export const ROOT_STAND_IN = 'minio-root';

export const NO_PERMISSIONS = { grants: [], mayCreateBuckets: false, roles: [] } as const;

export function isServiceAccount({ id, user }: KeyView): boolean {
  return id !== user && user !== ROOT_USER;
}

/** Creates ROOT_STAND_IN unless it exists. An existing user keeps the permissions that an administrator gave it. */
export async function createRootStandIn(identities: Identities): Promise<void> {
  if ((await identities.readUser(ROOT_STAND_IN)) !== null) return;
  await ignoreConflict(
    identities.saveUser({ name: ROOT_STAND_IN, ...NO_PERMISSIONS, policies: ['consoleAdmin'] }, 'create'),
  );
}

export async function requireUser(identities: Identities, name: string): Promise<UserRecord> {
  const user = await identities.readUser(name);
  if (user === null) throw new AdminError('XMinioAdminNoSuchUser', 'The specified user does not exist');
  return user;
}

export async function requireGroup(identities: Identities, name: string): Promise<GroupRecord> {
  const group = await identities.groups.read(name);
  if (group === null) throw new AdminError('XMinioAdminNoSuchGroup', 'The specified group does not exist');
  return group;
}

/** MinIO writes "never" as the Unix epoch or as the year 1. Returns Unix milliseconds, or null. */
export function parseExpiration(text: string | null | undefined): number | null {
  const ms = Date.parse(text ?? '');
  return ms > 0 ? ms : null;
}

/** Whether an inline policy is MinIO's placeholder for none. */
export function isEmptyPolicy(policy: Readonly<Record<string, unknown>>): boolean {
  const isEmpty = (value: unknown): boolean => value === null || value === '' || JSON.stringify(value) === '[]';
  return Object.values(policy).every(isEmpty);
}
