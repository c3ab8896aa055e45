/**
 * The supported condition keys and the actions that each applies to.
 * Source: [IAM] "Actions, resources, and condition keys for Amazon S3".
 */
import { JWT_CLAIMS } from '../../common/domain/identity/jwt-claims.ts';
import { getResourceType } from './actions.ts';

/** Returns the request's values for a condition key: an empty list if there are none, or undefined if not yet known. */
export type ConditionValues = (key: string) => readonly string[] | undefined;

type ActionPredicate = (action: string) => boolean;

const matchActions =
  (...actions: readonly string[]): ActionPredicate =>
  (action) =>
    actions.includes(action);

const isAnyAction: ActionPredicate = () => true;
const isObjectAction: ActionPredicate = (action) => getResourceType(action) === 'object';
const isListAction = matchActions('s3:ListBucket', 's3:ListBucketVersions', 's3:ListBucketMultipartUploads');
const isUploadAction = matchActions('s3:PutObject');
const isAclAction = matchActions(
  's3:CreateBucket',
  's3:PutObject',
  's3:PutObjectAcl',
  's3:PutObjectVersionAcl',
  's3:PutBucketAcl',
);
const isTaggingAction = matchActions('s3:PutObject', 's3:PutObjectTagging', 's3:PutObjectVersionTagging');
const isRetentionAction = matchActions('s3:PutObject', 's3:PutObjectRetention', 's3:BypassGovernanceRetention');

export const EXISTING_TAG = 's3:ExistingObjectTag/';
export const REQUEST_TAG = 's3:RequestObjectTag/';
export const REQUEST_TAG_KEYS = 's3:RequestObjectTagKeys';
/** Only the statements of grants use these two keys. A policy document cannot name them. */
export const IS_VERSIONED = 'dht:IsVersioned';
export const IS_UPLOAD_OPTION = 'dht:IsUploadOption';

/**
 * The actions that each condition key applies to. A name that ends in "/" is a prefix, completed by an object tag key.
 */
const ACTIONS_BY_KEY: ReadonlyMap<string, ActionPredicate> = new Map([
  ['aws:CurrentTime', isAnyAction],
  ['aws:EpochTime', isAnyAction],
  ['aws:PrincipalAccount', isAnyAction],
  ['aws:PrincipalType', isAnyAction],
  ['aws:Referer', isAnyAction],
  ['aws:ResourceAccount', isAnyAction],
  ['aws:SecureTransport', isAnyAction],
  ['aws:SourceIp', isAnyAction],
  ['aws:UserAgent', isAnyAction],
  ['aws:userid', isAnyAction],
  ['aws:username', isAnyAction],
  ...JWT_CLAIMS.map((name) => [`jwt:${name}`, isAnyAction] as const),
  [EXISTING_TAG, isObjectAction],
  [REQUEST_TAG, isTaggingAction],
  [REQUEST_TAG_KEYS, isTaggingAction],
  ['s3:ResourceAccount', isAnyAction],
  ['s3:VersionId', (action) => isObjectAction(action) && /Version|Retention|LegalHold/.test(action)],
  ['s3:authType', isAnyAction],
  ['s3:delimiter', isListAction],
  ['s3:max-keys', isListAction],
  ['s3:prefix', isListAction],
  ['s3:object-lock-legal-hold', matchActions('s3:PutObject', 's3:PutObjectLegalHold')],
  ['s3:object-lock-mode', isRetentionAction],
  ['s3:object-lock-remaining-retention-days', isRetentionAction],
  ['s3:object-lock-retain-until-date', isRetentionAction],
  ['s3:signatureAge', isAnyAction],
  ['s3:signatureversion', isAnyAction],
  ['s3:x-amz-acl', isAclAction],
  ['s3:x-amz-content-sha256', isAnyAction],
  ['s3:x-amz-copy-source', isUploadAction],
  ['s3:x-amz-grant-full-control', isAclAction],
  ['s3:x-amz-grant-read', isAclAction],
  ['s3:x-amz-grant-read-acp', isAclAction],
  ['s3:x-amz-grant-write', isAclAction],
  ['s3:x-amz-grant-write-acp', isAclAction],
  ['s3:x-amz-metadata-directive', isUploadAction],
  ['s3:x-amz-object-ownership', matchActions('s3:CreateBucket')],
  ['s3:x-amz-server-side-encryption', isUploadAction],
  ['s3:x-amz-server-side-encryption-aws-kms-key-id', isUploadAction],
  ['s3:x-amz-server-side-encryption-customer-algorithm', isUploadAction],
  ['s3:x-amz-storage-class', isUploadAction],
  ['s3:x-amz-website-redirect-location', isUploadAction],
]);

const CANONICAL_KEYS = new Map([...ACTIONS_BY_KEY.keys()].map((key) => [key.toLowerCase(), key]));

/**
 * Returns the canonical spelling of a condition key, or null if unsupported. Only a tag key suffix is case-sensitive.
 */
export function canonicalizeConditionKey(key: string): string | null {
  const name = stripTagKey(key);
  const spelling = CANONICAL_KEYS.get(name.toLowerCase());
  return spelling === undefined || (name.endsWith('/') && name === key) ? null : spelling + key.slice(name.length);
}

/** Whether a condition key, given in canonical spelling, applies to the action. */
export function appliesTo(key: string, action: string): boolean {
  return ACTIONS_BY_KEY.get(stripTagKey(key))?.(action) ?? false;
}

/** Whether every request has the key, as opposed to one that describes an object or a listing. */
export function appliesToAllActions(key: string): boolean {
  return ACTIONS_BY_KEY.get(key) === isAnyAction;
}

function stripTagKey(key: string): string {
  return key.slice(0, key.indexOf('/') + 1) || key;
}
