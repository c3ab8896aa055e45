/** Access control lists of buckets and objects: who else may read or write. Source: [S3] "Access control list". */
import type { Action } from './actions.ts';
import { canonicalIdOf, type Principal } from './principal.ts';

export const PERMISSIONS = ['READ', 'WRITE', 'READ_ACP', 'WRITE_ACP', 'FULL_CONTROL'] as const;
export type Permission = (typeof PERMISSIONS)[number];

/** `user` is a canonical user ID. The groups are AllUsers and AuthenticatedUsers. */
export type Grantee = { readonly user: string } | { readonly group: 'all' | 'users' };

export interface AclGrant {
  readonly grantee: Grantee;
  readonly permission: Permission;
}

/** Null: the owner alone has access. */
export type Acl = readonly AclGrant[];

export const CANNED_ACLS = [
  'private',
  'public-read',
  'public-read-write',
  'authenticated-read',
  'bucket-owner-read',
  'bucket-owner-full-control',
] as const;
export type CannedAcl = (typeof CANNED_ACLS)[number];

/** The list that a canned ACL stands for. */
export function expandAcl(canned: CannedAcl, owner: string, bucketOwner: string): Acl {
  const full: AclGrant = { grantee: { user: owner }, permission: 'FULL_CONTROL' };
  const all = (permission: Permission): AclGrant => ({ grantee: { group: 'all' }, permission });
  const ofBucketOwner = (permission: Permission): Acl =>
    owner === bucketOwner ? [full] : [full, { grantee: { user: bucketOwner }, permission }];
  switch (canned) {
    case 'private':
      return [full];
    case 'public-read':
      return [full, all('READ')];
    case 'public-read-write':
      return [full, all('READ'), all('WRITE')];
    case 'authenticated-read':
      return [full, { grantee: { group: 'users' }, permission: 'READ' }];
    case 'bucket-owner-read':
      return ofBucketOwner('READ');
    case 'bucket-owner-full-control':
      return ofBucketOwner('FULL_CONTROL');
  }
}

export function isPublicAcl(acl: Acl): boolean {
  return acl.some(({ grantee }) => 'group' in grantee);
}

/** Whether the ACL grants nothing to anyone but these owners. */
export function isPrivateAcl(acl: Acl, ...owners: readonly string[]): boolean {
  return acl.every(({ grantee }) => 'user' in grantee && owners.includes(grantee.user));
}

export function aclAllows(acl: Acl, principal: Principal, wanted: Permission, isPublicIgnored: boolean): boolean {
  const id = canonicalIdOf(principal);
  return acl.some(({ grantee, permission }) => {
    if (permission !== wanted && permission !== 'FULL_CONTROL') return false;
    if ('user' in grantee) return grantee.user === id;
    return !isPublicIgnored && (grantee.group === 'all' || id !== null);
  });
}

type Permissions = Readonly<Partial<Record<Action, Permission>>>;

/** What the list of a bucket has to allow for an action; no list of a bucket allows the others. */
export const BUCKET_PERMISSIONS: Permissions = {
  's3:ListBucket': 'READ',
  's3:ListBucketVersions': 'READ',
  's3:ListBucketMultipartUploads': 'READ',
  's3:GetBucketLocation': 'READ',
  's3:PutObject': 'WRITE',
  's3:DeleteObject': 'WRITE',
  's3:AbortMultipartUpload': 'WRITE',
  's3:ListMultipartUploadParts': 'WRITE',
  's3:GetBucketAcl': 'READ_ACP',
  's3:PutBucketAcl': 'WRITE_ACP',
};

/** The same for the list of an object. */
export const OBJECT_PERMISSIONS: Permissions = {
  's3:GetObject': 'READ',
  's3:GetObjectVersion': 'READ',
  's3:GetObjectAttributes': 'READ',
  's3:GetObjectVersionAttributes': 'READ',
  's3:GetObjectAcl': 'READ_ACP',
  's3:GetObjectVersionAcl': 'READ_ACP',
  's3:PutObjectAcl': 'WRITE_ACP',
  's3:PutObjectVersionAcl': 'WRITE_ACP',
};
