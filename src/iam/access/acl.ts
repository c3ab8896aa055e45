/** Bucket and object ACLs. Source: [S3] "Access control list". */
import type { Action } from './actions.ts';
import { getCanonicalId, type Principal } from './principal.ts';

export const PERMISSIONS = ['READ', 'WRITE', 'READ_ACP', 'WRITE_ACP', 'FULL_CONTROL'] as const;
export type Permission = (typeof PERMISSIONS)[number];

/** `user` is a canonical user ID. The groups are AllUsers and AuthenticatedUsers. */
export type Grantee = { readonly user: string } | { readonly group: 'all' | 'users' };

export interface AclGrant {
  readonly grantee: Grantee;
  readonly permission: Permission;
}

/** A list of grants. Where an ACL is null, only the owner has access. */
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

export function expandAcl(canned: CannedAcl, owner: string, bucketOwner: string): Acl {
  const ownerGrant: AclGrant = { grantee: { user: owner }, permission: 'FULL_CONTROL' };
  const grantToAllUsers = (permission: Permission): AclGrant => ({ grantee: { group: 'all' }, permission });
  const withBucketOwner = (permission: Permission): Acl =>
    owner === bucketOwner ? [ownerGrant] : [ownerGrant, { grantee: { user: bucketOwner }, permission }];
  switch (canned) {
    case 'private':
      return [ownerGrant];
    case 'public-read':
      return [ownerGrant, grantToAllUsers('READ')];
    case 'public-read-write':
      return [ownerGrant, grantToAllUsers('READ'), grantToAllUsers('WRITE')];
    case 'authenticated-read':
      return [ownerGrant, { grantee: { group: 'users' }, permission: 'READ' }];
    case 'bucket-owner-read':
      return withBucketOwner('READ');
    case 'bucket-owner-full-control':
      return withBucketOwner('FULL_CONTROL');
  }
}

export function isPublicAcl(acl: Acl): boolean {
  return acl.some(({ grantee }) => 'group' in grantee);
}

/** Whether the ACL grants nothing to anyone but these owners. */
export function isPrivateAcl(acl: Acl, ...owners: readonly string[]): boolean {
  return acl.every(({ grantee }) => 'user' in grantee && owners.includes(grantee.user));
}

export function aclAllows(acl: Acl, principal: Principal, required: Permission, isPublicIgnored: boolean): boolean {
  const id = getCanonicalId(principal);
  return acl.some(({ grantee, permission }) => {
    if (permission !== required && permission !== 'FULL_CONTROL') return false;
    if ('user' in grantee) return grantee.user === id;
    return !isPublicIgnored && (grantee.group === 'all' || id !== null);
  });
}

type Permissions = Readonly<Partial<Record<Action, Permission>>>;

/** The bucket ACL permission that each action requires. A bucket ACL cannot allow an unlisted action. */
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

/** The object ACL permission that each action requires. */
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
