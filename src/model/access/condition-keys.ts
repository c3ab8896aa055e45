/**
 * The supported condition keys and the actions that each applies to.
 * Source: [IAM] "Actions, resources, and condition keys for Amazon S3".
 */
import { getResourceType } from './actions.ts';

/** Returns the request's values for a condition key: empty if it has none, undefined if they are not known yet. */
export type ConditionValues = (key: string) => readonly string[] | undefined;

type Scope = (action: string) => boolean;

const only =
  (...actions: readonly string[]): Scope =>
  (action) =>
    actions.includes(action);

const always: Scope = () => true;
const objects: Scope = (action) => getResourceType(action) === 'object';
const listings = only('s3:ListBucket', 's3:ListBucketVersions', 's3:ListBucketMultipartUploads');
const uploads = only('s3:PutObject');
const acls = only('s3:PutObject', 's3:PutObjectAcl', 's3:PutObjectVersionAcl', 's3:PutBucketAcl');
const tagging = only('s3:PutObject', 's3:PutObjectTagging', 's3:PutObjectVersionTagging');
const retention = only('s3:PutObject', 's3:PutObjectRetention', 's3:BypassGovernanceRetention');

export const EXISTING_TAG = 's3:ExistingObjectTag/';
export const REQUEST_TAG = 's3:RequestObjectTag/';
export const REQUEST_TAG_KEYS = 's3:RequestObjectTagKeys';

/** A key that ends in "/" is followed by a tag key. */
const SCOPES: ReadonlyMap<string, Scope> = new Map([
  ['aws:CurrentTime', always],
  ['aws:EpochTime', always],
  ['aws:PrincipalType', always],
  ['aws:Referer', always],
  ['aws:SecureTransport', always],
  ['aws:SourceIp', always],
  ['aws:UserAgent', always],
  ['aws:userid', always],
  ['aws:username', always],
  [EXISTING_TAG, objects],
  [REQUEST_TAG, tagging],
  [REQUEST_TAG_KEYS, tagging],
  ['s3:VersionId', (action) => objects(action) && /Version|Retention|LegalHold/.test(action)],
  ['s3:delimiter', listings],
  ['s3:max-keys', listings],
  ['s3:prefix', listings],
  ['s3:object-lock-legal-hold', only('s3:PutObject', 's3:PutObjectLegalHold')],
  ['s3:object-lock-mode', retention],
  ['s3:object-lock-remaining-retention-days', retention],
  ['s3:object-lock-retain-until-date', retention],
  ['s3:x-amz-acl', acls],
  ['s3:x-amz-content-sha256', always],
  ['s3:x-amz-copy-source', uploads],
  ['s3:x-amz-grant-full-control', acls],
  ['s3:x-amz-grant-read', acls],
  ['s3:x-amz-grant-read-acp', acls],
  ['s3:x-amz-grant-write', acls],
  ['s3:x-amz-grant-write-acp', acls],
  ['s3:x-amz-metadata-directive', uploads],
  ['s3:x-amz-object-ownership', only('s3:CreateBucket')],
  ['s3:x-amz-server-side-encryption', uploads],
  ['s3:x-amz-server-side-encryption-aws-kms-key-id', uploads],
  ['s3:x-amz-server-side-encryption-customer-algorithm', uploads],
  ['s3:x-amz-storage-class', uploads],
  ['s3:x-amz-website-redirect-location', uploads],
]);

const SPELLINGS = new Map([...SCOPES.keys()].map((key) => [key.toLowerCase(), key]));

/** Returns the canonical spelling of a key, or null if it is unsupported. Only a tag key is case-sensitive. */
export function canonicalizeConditionKey(key: string): string | null {
  const name = stripTagKey(key);
  const spelling = SPELLINGS.get(name.toLowerCase());
  return spelling === undefined || (name.endsWith('/') && name === key) ? null : spelling + key.slice(name.length);
}

/** @param key - In canonical spelling. */
export function appliesTo(key: string, action: string): boolean {
  return SCOPES.get(stripTagKey(key))?.(action) ?? false;
}

function stripTagKey(key: string): string {
  return key.slice(0, key.indexOf('/') + 1) || key;
}
