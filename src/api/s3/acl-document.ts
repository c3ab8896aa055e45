/**
 * Parses and serializes ACLs: canned, as x-amz-grant-* headers, and as an AccessControlPolicy document.
 * Source: [S3] "Access control list (ACL) overview".
 */
import {
  CANNED_ACLS,
  expandAcl,
  isPrivateAcl,
  isPublicAcl,
  PERMISSIONS,
  type Acl,
  type AclGrant,
  type Grantee,
  type Permission,
} from '../../iam/access/acl.ts';
import { isAdmin } from '../../iam/access/principal.ts';
import type { Bucket, ObjectOwnership } from '../../model/buckets/bucket.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { findUser, loadDisplayNames, type DisplayNames } from './user-lookup.ts';
import { accessDenied, type S3Request } from './s3-request.ts';
import { parseXmlBody } from './upload-body.ts';
import type { XmlContent, XmlElement, XmlNode } from './xml.ts';

const MAX_GRANTS = 100;
const ALL_USERS = 'http://acs.amazonaws.com/groups/global/AllUsers';
const AUTHENTICATED_USERS = 'http://acs.amazonaws.com/groups/global/AuthenticatedUsers';
const GRANT_HEADERS: readonly (readonly [header: string, permission: Permission])[] = [
  ['x-amz-grant-read', 'READ'],
  ['x-amz-grant-write', 'WRITE'],
  ['x-amz-grant-read-acp', 'READ_ACP'],
  ['x-amz-grant-write-acp', 'WRITE_ACP'],
  ['x-amz-grant-full-control', 'FULL_CONTROL'],
];

/**
 * For each grantee xsi:type, the XML element that identifies the grantee and the key (`kind`) used in grant headers.
 */
const GRANTEE_TYPES = [
  { type: 'CanonicalUser', element: 'ID', kind: 'id' },
  { type: 'AmazonCustomerByEmail', element: 'EmailAddress', kind: 'emailaddress' },
  { type: 'Group', element: 'URI', kind: 'uri' },
] as const;

interface RequestedGrant {
  /** "id", "emailaddress" or "uri" if valid. */
  readonly kind: string;
  readonly value: string;
  readonly permission: Permission;
}

/** Returns whether the request has a non-empty x-amz-acl or x-amz-grant-* header. */
export function hasAclHeaders(request: S3Request): boolean {
  return (request.header('x-amz-acl') ?? '') !== '' || parseGrantHeaders(request).length > 0;
}

/**
 * Returns the ACL in the x-amz-acl or x-amz-grant-* headers. Call it only if `hasAclHeaders` is true.
 *
 * @param owner - The owner of the bucket or object that gets the ACL.
 * @throws S3Error InvalidRequest, InvalidArgument or UnresolvableGrantByEmailAddress.
 */
export async function parseAclHeaders(request: S3Request, owner: string, bucketOwner: string): Promise<Acl> {
  const canned = request.header('x-amz-acl') ?? '';
  const grants = parseGrantHeaders(request);
  if (canned === '') return await resolveGrants(request, grants, [request.user]);
  if (grants.length > 0)
    throw new S3Error('InvalidRequest', 'Specifying both Canned ACLs and Header Grants is not allowed.');
  const cannedAcl = CANNED_ACLS.find((name) => name === canned);
  if (cannedAcl === undefined) throw new S3Error('InvalidArgument', `Invalid canned ACL "${canned}".`);
  return expandAcl(cannedAcl, owner, bucketOwner);
}

/**
 * Returns the ACL of a PutBucketAcl or PutObjectAcl request.
 *
 * @param current - The existing owner and ACL. Their IDs are accepted even if those users no longer exist.
 * @throws S3Error as `parseAclHeaders` does, MalformedACLError, or AccessDenied if the document names another owner.
 */
export async function parseAclRequest(
  request: S3Request,
  body: Buffer,
  current: { readonly owner: string; readonly acl: Acl | null },
  bucketOwner: string,
): Promise<Acl> {
  const { owner, acl } = current;
  if (hasAclHeaders(request)) {
    if (body.length > 0) throw new S3Error('InvalidRequest', 'An ACL cannot be in both the headers and the body.');
    return await parseAclHeaders(request, owner, bucketOwner);
  }
  const root = await parseXmlBody(request, body, 'AccessControlPolicy');
  if ((root.child('Owner')?.childText('ID') ?? owner) !== owner) throw accessDenied();
  const grants = root
    .requireChild('AccessControlList')
    .childrenNamed('Grant')
    .map((grant) => parseGrantElement(grant, owner));
  return await resolveGrants(request, grants, [request.user, owner, ...listGranteeIds(acl)]);
}

/**
 * Checks a PutBucketAcl or PutObjectAcl request for a bucket that ignores ACLs. Like MinIO, it accepts only the canned
 * ACL "private", or a document whose first grant is FULL_CONTROL.
 *
 * @throws S3Error NotImplemented or MalformedACLError.
 */
export async function checkIgnoredAcl(request: S3Request, body: Buffer): Promise<void> {
  const canned = request.header('x-amz-acl') ?? '';
  if (canned === 'private') return;
  const root = canned === '' && body.length > 0 ? await parseXmlBody(request, body, 'AccessControlPolicy') : null;
  const [grant] = root?.child('AccessControlList')?.childrenNamed('Grant') ?? [];
  if (grant?.childText('Permission') !== 'FULL_CONTROL')
    throw new S3Error('NotImplemented', 'ACLs are disabled for this bucket. Use a bucket policy.');
}

/**
 * Whether the caller may enable the ACLs of a bucket of this owner, given the permission for Object Ownership. A policy
 * from MinIO may have that in `s3:*`, and a grant would outlast the policy.
 */
export async function mayEnableAcls({ principal, user, store }: S3Request, owner: string): Promise<boolean> {
  return isAdmin(principal) || user === owner || !(await store.buckets.minioConversion.isConverted());
}

function listGranteeIds(acl: Acl | null): readonly string[] {
  return (acl ?? []).flatMap(({ grantee }) => ('user' in grantee ? [grantee.user] : []));
}

function parseGrantHeaders(request: S3Request): readonly RequestedGrant[] {
  return GRANT_HEADERS.filter(([header]) => request.header(header) !== null).flatMap(([header, permission]) =>
    (request.header(header) ?? '')
      .split(',')
      .filter((text) => text.trim() !== '')
      .map((text) => {
        const separatorIndex = text.indexOf('=');
        const kind = text.slice(0, Math.max(separatorIndex, 0)).trim().toLowerCase();
        return {
          kind,
          value: text
            .slice(separatorIndex + 1)
            .trim()
            .replace(/^"(.*)"$/, '$1'),
          permission,
        };
      }),
  );
}

function parseGrantElement(grant: XmlElement, owner: string): RequestedGrant {
  const permission = PERMISSIONS.find((candidate) => candidate === grant.childText('Permission'));
  const grantee = grant.requireChild('Grantee');
  const [granteeType, extraGranteeType] = GRANTEE_TYPES.filter(
    ({ element }) => (grantee.childText(element) ?? '') !== '',
  );
  const declaredType =
    Object.entries(grantee.attributes).find(([name]) => /(?:^|:)type$/.test(name))?.[1] ?? grantee.childText('Type');
  // MinIO returns a private ACL as one grant to a user without an ID.
  if (granteeType === undefined && declaredType === 'CanonicalUser' && permission === 'FULL_CONTROL')
    return { kind: 'id', value: owner, permission };
  if (
    permission === undefined ||
    granteeType === undefined ||
    extraGranteeType !== undefined ||
    (declaredType ?? granteeType.type) !== granteeType.type
  )
    throw new S3Error('MalformedACLError', 'A Grant needs a valid Permission and one Grantee that matches its type.');
  return { kind: granteeType.kind, value: grantee.childText(granteeType.element) ?? '', permission };
}

/** @param knownIds - Canonical user IDs that are accepted without a lookup. */
async function resolveGrants(
  request: S3Request,
  grants: readonly RequestedGrant[],
  knownIds: readonly string[],
): Promise<Acl> {
  if (grants.length > MAX_GRANTS) throw new S3Error('InvalidArgument', `An ACL has at most ${MAX_GRANTS} grants.`);
  const acl: AclGrant[] = [];
  for (const grant of grants) {
    const isKnown = grant.kind === 'id' && knownIds.includes(grant.value);
    const grantee = isKnown ? { user: grant.value } : await resolveGrantee(request, grant);
    acl.push({ grantee, permission: grant.permission });
  }
  return acl;
}

/** Users have no separate email address, so an email grantee must equal a user name. */
async function resolveGrantee(request: S3Request, { kind, value }: RequestedGrant): Promise<Grantee> {
  if (kind === 'uri' && value === ALL_USERS) return { group: 'all' };
  if (kind === 'uri' && value === AUTHENTICATED_USERS) return { group: 'users' };
  const user = kind === 'id' || kind === 'emailaddress' ? await findUser(request, value) : null;
  if (user !== null) return { user: user.id ?? user.name };
  throw kind === 'emailaddress'
    ? new S3Error('UnresolvableGrantByEmailAddress', 'The email address does not match any user name.')
    : new S3Error('InvalidArgument', 'Invalid id or group in a grant.');
}

/**
 * Checks that the bucket's settings allow an object ACL.
 *
 * @throws S3Error as `checkBucketAcl` does.
 */
export function checkObjectAcl(request: S3Request, bucket: Bucket, acl: Acl): void {
  if (request.header('x-amz-acl') !== 'bucket-owner-full-control') checkBucketAcl(request, bucket, acl);
}

/**
 * Checks that the bucket's settings allow a bucket ACL. If ACLs are disabled, only the default owner-only ACL is
 * allowed.
 *
 * @throws S3Error AccessControlListNotSupported, or AccessDenied under BlockPublicAcls.
 */
export function checkBucketAcl(request: S3Request, { access, owner }: Bucket, acl: Acl): void {
  const isDefault = acl.length === 1 && isPrivateAcl(acl, owner) && acl[0]?.permission === 'FULL_CONTROL';
  if (!access.hasAcls && (!isDefault || (request.header('x-amz-acl') ?? '') !== ''))
    throw new S3Error('AccessControlListNotSupported', 'The bucket does not allow ACLs.');
  if (access.publicAccessBlock?.blockPublicAcls === true && isPublicAcl(acl))
    throw new S3Error('AccessDenied', 'Public ACLs are blocked by the BlockPublicAcls setting.');
}

/**
 * Many libraries send "public-read" by default. Where that has no effect, it needs no permission, and so must not take
 * effect once the bucket's setting changes.
 */
export function removeIgnoredGrants(acl: Acl, { publicAccessBlock }: Pick<Bucket, 'publicAccessBlock'>): Acl {
  return publicAccessBlock?.ignorePublicAcls === true ? acl.filter((grant) => !isPublicAcl([grant])) : acl;
}

/** Serializes an AccessControlPolicy. A null `acl` grants FULL_CONTROL to the owner only. */
export async function buildAclDocument(request: S3Request, owner: string, acl: Acl | null): Promise<XmlNode> {
  const names = await loadDisplayNames(request, [owner, ...listGranteeIds(acl)]);
  const ownerOnly: Acl = [{ grantee: { user: owner }, permission: 'FULL_CONTROL' }];
  const isGroup = ({ grantee }: AclGrant): boolean => 'group' in grantee;
  const sorted = (acl ?? ownerOnly).toSorted((a, b) => Number(isGroup(b)) - Number(isGroup(a)));
  const grants = sorted.map(({ grantee, permission }): XmlNode => [
    'Grant',
    [buildGranteeNode(names, grantee), ['Permission', permission]],
  ]);
  return ['AccessControlPolicy', [buildOwnerNode(names, owner), ['AccessControlList', grants]]];
}

/** @param names - The result of `loadDisplayNames`. */
export function buildOwnerNode(names: DisplayNames, owner: string, element = 'Owner'): XmlNode {
  return [element, describeUser(names, owner)];
}

function describeUser(names: DisplayNames, id: string): XmlContent {
  return [
    ['ID', id],
    ['DisplayName', names.get(id) ?? id],
  ];
}

function buildGranteeNode(names: DisplayNames, grantee: Grantee): XmlNode {
  const type = 'user' in grantee ? 'CanonicalUser' : 'Group';
  const content: XmlContent =
    'user' in grantee
      ? describeUser(names, grantee.user)
      : [['URI', grantee.group === 'all' ? ALL_USERS : AUTHENTICATED_USERS]];
  return [`Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="${type}"`, content];
}

/** @throws S3Error InvalidBucketAclWithObjectOwnership if disabling ACLs would revoke a grant in the bucket ACL. */
export function checkOwnership(ownership: ObjectOwnership | null, acl: Acl | null, owner: string): void {
  if (ownership === 'BucketOwnerEnforced' && !isPrivateAcl(acl ?? [], owner))
    throw new S3Error(
      'InvalidBucketAclWithObjectOwnership',
      "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting",
    );
}
