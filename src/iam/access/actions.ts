/**
 * Maps each S3 action to the user permission that it requires. The native /v1 API uses the same actions. For example,
 * `GET /v1/objects/photos/a.jpg` is s3:GetObject on key a.jpg in bucket photos.
 */
import type { UserPermission } from '../../common/domain/identity/permissions.ts';

const ACTIONS = {
  's3:ListAllMyBuckets': 'list',
  's3:CreateBucket': 'administer',
  's3:DeleteBucket': 'administer',
  's3:ListBucket': 'list',
  's3:ListBucketVersions': 'list',
  's3:ListBucketMultipartUploads': 'list',
  's3:GetBucketLocation': 'list',
  's3:GetBucketAcl': 'administer',
  's3:PutBucketAcl': 'administer',
  's3:GetBucketCORS': 'administer',
  's3:PutBucketCORS': 'administer',
  's3:GetBucketWebsite': 'list',
  's3:PutBucketWebsite': 'administer',
  's3:DeleteBucketWebsite': 'administer',
  's3:GetBucketVersioning': 'list',
  's3:PutBucketVersioning': 'administer',
  's3:GetBucketPolicy': 'administer',
  's3:GetBucketPolicyStatus': 'administer',
  's3:PutBucketPolicy': 'administer',
  's3:DeleteBucketPolicy': 'administer',
  's3:GetBucketTagging': 'administer',
  's3:PutBucketTagging': 'administer',
  's3:GetLifecycleConfiguration': 'administer',
  's3:PutLifecycleConfiguration': 'administer',
  's3:GetBucketQuota': 'administer',
  's3:PutBucketQuota': 'administer',
  's3:GetBucketObjectLockConfiguration': 'list',
  's3:PutBucketObjectLockConfiguration': 'administer',
  's3:GetBucketPublicAccessBlock': 'administer',
  's3:PutBucketPublicAccessBlock': 'administer',
  's3:GetBucketOwnershipControls': 'administer',
  's3:PutBucketOwnershipControls': 'administer',
  's3:GetEncryptionConfiguration': 'administer',
  's3:PutEncryptionConfiguration': 'administer',
  's3:GetReplicationConfiguration': 'list',
  // No permission is enough for this action. decision.ts reserves it for administrators.
  's3:PutReplicationConfiguration': 'administer',
  's3:GetBucketNotification': 'list',
  's3:PutBucketNotification': 'administer',
  's3:ListenBucketNotification': 'list',
  // These settings cannot be changed. S3 clients read them at startup, so the server returns the defaults.
  's3:GetAccelerateConfiguration': 'list',
  's3:GetBucketLogging': 'list',
  's3:GetBucketRequestPayment': 'list',
  's3:GetObject': 'read',
  's3:GetObjectVersion': 'read',
  's3:GetObjectTagging': 'read',
  's3:GetObjectVersionTagging': 'read',
  's3:GetObjectAttributes': 'read',
  's3:GetObjectVersionAttributes': 'read',
  's3:GetObjectRetention': 'read',
  's3:GetObjectLegalHold': 'read',
  's3:GetObjectAcl': 'administer',
  's3:GetObjectVersionAcl': 'administer',
  's3:PutObject': 'write',
  's3:PutObjectTagging': 'write',
  's3:PutObjectVersionTagging': 'write',
  's3:DeleteObjectTagging': 'write',
  's3:DeleteObjectVersionTagging': 'write',
  's3:ListMultipartUploadParts': 'write',
  's3:AbortMultipartUpload': 'write',
  's3:PutObjectAcl': 'administer',
  's3:PutObjectVersionAcl': 'administer',
  's3:PutObjectRetention': 'administer',
  's3:PutObjectLegalHold': 'administer',
  's3:BypassGovernanceRetention': 'administer',
  's3:DeleteObject': 'delete',
  's3:DeleteObjectVersion': 'delete',
  // Not an AWS action. It sets version IDs, ETags and times, and decision.ts reserves it for administrators.
  's3:ImportObject': 'administer',
} as const satisfies Readonly<Record<string, UserPermission>>;

export type Action = keyof typeof ACTIONS;

export function getRequiredPermission(action: Action): UserPermission {
  return ACTIONS[action];
}

/** The actions on an existing bucket or on its objects. */
export const RESOURCE_ACTIONS = (Object.keys(ACTIONS) as Action[]).filter((action) => getResourceType(action) !== null);

/** Returns the actions that the permission allows on an existing bucket and its objects. */
export function listActions(permission: UserPermission): readonly Action[] {
  return RESOURCE_ACTIONS.filter((action) => ACTIONS[action] === permission);
}

/** S3 actions that this server does not implement. A policy may still name them. */
const UNIMPLEMENTED_ACTIONS =
  'CreateBucketMetadataTableConfiguration DeleteBucketMetadataTableConfiguration ' +
  'GetAnalyticsConfiguration GetBucketMetadataTableConfiguration GetIntelligentTieringConfiguration ' +
  'GetInventoryConfiguration GetMetricsConfiguration GetObjectTorrent GetObjectVersionForReplication ' +
  'GetObjectVersionTorrent InitiateReplication ObjectOwnerOverrideToBucketOwner PutAccelerateConfiguration ' +
  'PutAnalyticsConfiguration PutBucketLogging PutBucketRequestPayment ' +
  'PutIntelligentTieringConfiguration PutInventoryConfiguration PutMetricsConfiguration ' +
  'ReplicateDelete ReplicateObject ReplicateTags RestoreObject';

export const KNOWN_ACTIONS: readonly string[] = [
  ...Object.keys(ACTIONS),
  ...UNIMPLEMENTED_ACTIONS.split(' ').map((name) => `s3:${name}`),
];

/** Further actions that MinIO's policies may name. They allow nothing here. */
export const MINIO_ACTIONS: readonly string[] = (
  'DeleteBucketCors ForceDeleteBucket HeadBucket ListenNotification PutObjectFanOut ResetBucketReplicationState ' +
  'DeleteObjectAnnotation GetBucketQOS GetObjectAnnotation GetObjectVersionAnnotationForReplication ' +
  'ListObjectAnnotations PutBucketQOS PutObjectAnnotation ReplicateObjectAnnotation UpdateObjectEncryption'
)
  .split(' ')
  .map((name) => `s3:${name}`);

/** As on AWS, DeleteBucketCors is authorized as s3:PutBucketCORS, so only that action can enforce a Deny of it. */
export function toEnforcedAction(name: string, isDenied: boolean): string {
  return isDenied && name.toLowerCase() === 's3:deletebucketcors' ? 's3:putbucketcors' : name;
}

/** Returns the resource type of an action, or null if a bucket policy never governs it. */
export function getResourceType(action: string): 'bucket' | 'object' | null {
  if (action === 's3:ListAllMyBuckets' || action === 's3:CreateBucket') return null;
  return /^s3:(?!\w*Bucket).*(?:Object|MultipartUpload|Governance|Replicate|InitiateReplication)/.test(action)
    ? 'object'
    : 'bucket';
}

/** Access by version ID requires a separate action. */
const VERSIONED_ACTIONS: Readonly<Partial<Record<Action, Action>>> = {
  's3:GetObject': 's3:GetObjectVersion',
  's3:GetObjectTagging': 's3:GetObjectVersionTagging',
  's3:GetObjectAttributes': 's3:GetObjectVersionAttributes',
  's3:GetObjectAcl': 's3:GetObjectVersionAcl',
  's3:PutObjectTagging': 's3:PutObjectVersionTagging',
  's3:PutObjectAcl': 's3:PutObjectVersionAcl',
  's3:DeleteObject': 's3:DeleteObjectVersion',
  's3:DeleteObjectTagging': 's3:DeleteObjectVersionTagging',
};

/** Returns the action that is required when the request specifies a version ID. */
export function toVersionedAction(action: Action): Action {
  return VERSIONED_ACTIONS[action] ?? action;
}
