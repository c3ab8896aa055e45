/**
 * Request and response fields ("members") of AWS's S3 API model that this server ignores or omits, each with the reason
 * why that is harmless. A pattern is matched against "Operation.Member.Path".
 */
export type Exemption = readonly [members: RegExp, reason: string];

export const IGNORED_INPUTS: readonly Exemption[] = [
  [/\.RequestPayer$/, 'Requester Pays cannot be enabled, and AWS ignores the header on other buckets.'],
  [/\.MFA$/, 'MFA Delete cannot be enabled, so no operation requires a code.'],
  [/^\w+\.BucketKeyEnabled$/, 'S3 Bucket Keys reduce calls to an external KMS, which this server does not use.'],
  [/\.OptionalObjectAttributes$/, 'RestoreStatus is the only value, and no object is ever archived.'],
  [/^CopyObject\.AnnotationDirective$/, 'Annotations cannot be created, so there are none to copy or to exclude.'],
  [/\.ConfirmRemoveSelfBucketAccess$/, 'The bucket owner can always replace the policy and cannot be locked out.'],
  [
    /^Put(?:ObjectLockConfiguration|BucketReplication)\.Token$/,
    'AWS no longer requires the token to enable Object Lock.',
  ],
  [/\.SkipDestinationValidation$/, 'Saving notification rules never contacts their destination.'],
  [/\.ReplicaModifications\.Status$/, 'It concerns only two-way replication, which is rejected.'],
  [/\.DisplayName$/, 'Informational. AWS ignores it as well.'],
];

export const OMITTED_OUTPUTS: readonly Exemption[] = [
  [/\.RequestCharged$/, 'Requester Pays cannot be enabled.'],
  [/^\w+\.BucketKeyEnabled$/, 'Bucket keys are not used. An absent header means false.'],
  [/\.SSEKMSEncryptionContext$|EventHold|\.BlockedEncryptionTypes\./, 'The corresponding input is rejected.'],
  [/Transitions\[\]/, 'Lifecycle transitions are rejected.'],
  [/\.MFADelete$/, 'MFA Delete cannot be enabled.'],
  [/\.Restore$|\.RestoreStatus\.|\.ArchiveStatus$/, 'No object is ever archived.'],
  [
    /^GetBucketReplication\..*\.(?:Filter\.(?:Tag|And|Not)\.|SourceSelectionCriteria\.|Destination\.(?!Bucket$))/,
    'The corresponding input is rejected.',
  ],
  [/^GetBucketReplication\..*Rules\[\]\.Prefix$/, 'The deprecated Prefix is read back as a Filter.'],
  [/^GetBucketNotificationConfiguration\.(?!QueueConfigurations)/, 'The corresponding input is rejected.'],
  [/\.MissingMeta$/, 'Metadata can only be set through headers, so all of it can be returned in headers.'],
  [/\.BucketArn$|\.BucketLocation(?:Type|Name)$|^PutObject\.Size$/, 'Returned only for directory buckets.'],
  [/\.AccessPointAlias$/, 'There are no access points. An absent header means false.'],
  [/\.Grantee\.EmailAddress$/, 'A grant by email address is returned by user ID, as on AWS.'],
  [
    /^(?:\w+MultipartUpload|UploadPart\w*|ListParts|ListMultipartUploads)\.(?:Uploads\[\]\.)?VersionId$/,
    'An upload has no version ID until it is completed.',
  ],
  [
    /^(?:Get|Head)Object\w*\.DeleteMarker$/,
    'Reading a delete marker fails. The header is on the error response, which s3-inputs.test.ts checks.',
  ],
  [/^GetBucket(?:AccelerateConfiguration|Logging)\./, 'This configuration cannot be set.'],
];
