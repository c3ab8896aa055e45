/**
 * The table of known differences between the S3 APIs of dht and MinIO. docs/reference/minio-differences.md lists it
 * (`npm run generate -- differences`), and the differential test tolerates nothing else, so a tolerated difference is
 * always a documented one. The comment on a tolerance names the source of dht's behavior.
 */
import type { Request, Result } from './endpoint.ts';

export interface Comparison {
  readonly request: Request;
  readonly ours: Result;
  readonly minio: Result;
  /** Whether the bucket can contain delete markers. */
  readonly isVersioned: boolean;
  /** Whether a conversion has carried the policy over, as opposed to a client that wrote it to dht. */
  readonly isConverted?: boolean;
}

/**
 * A request that the two servers reject differently, or that only one rejects. `ours` and `minio` match the HTTP status
 * and error code, such as "404 NoSuchKey".
 */
interface OutcomeTolerance {
  readonly operations: RegExp;
  readonly ours: RegExp;
  readonly minio: RegExp;
  readonly when?: (comparison: Comparison) => boolean;
}

/** A field that differs between two successful responses. */
interface FieldTolerance {
  readonly operations: RegExp;
  readonly field: RegExp;
  /** Returns whether this known difference explains the two values. A missing field is passed as "". */
  readonly explains: (ours: string, minio: string, comparison: Comparison) => boolean;
}

/** A row of the guide. The texts are Markdown, with links relative to docs/guides. */
export interface Difference {
  readonly subject: string;
  readonly dht: string;
  readonly minio: string;
  /** How the difference shows in the differential test. Omitted if the test sends no such request. */
  readonly tolerances?: readonly (OutcomeTolerance | FieldTolerance)[];
}

const hasVersionId = ({ request }: Comparison): boolean => request.query?.['versionId'] !== undefined;
const hasInPolicy = ({ request }: Comparison, pattern: RegExp): boolean => pattern.test(request.policy ?? '');
const hasInStatement = ({ request }: Comparison, pattern: RegExp, effect = 'Allow'): boolean =>
  (JSON.parse(`[${request.policy ?? ''}]`) as { Statement: { Effect: string }[] }[])
    .flatMap(({ Statement }) => Statement)
    .some((statement) => statement.Effect === effect && pattern.test(JSON.stringify(statement)));
const isForVersion = (comparison: Comparison): boolean =>
  hasVersionId(comparison) || comparison.request.headers?.['x-amz-copy-source']?.includes('versionId') === true;
const hasPolicy = ({ request }: Comparison): boolean => request.policy !== undefined;
/** Whether AWS authorizes the request with an action that MinIO does not check. */
const needsSecondAction = (comparison: Comparison): boolean => {
  const { operation, headers = {} } = comparison.request;
  const hasTags = 'x-amz-tagging' in headers || /\/tagged/.test(headers['x-amz-copy-source'] ?? '');
  return isForVersion(comparison) || hasTags || /^(?:ListObjectVersions|GetBucketAcl)$/.test(operation);
};
/** An element that can cover such an action without covering the one that MinIO checks. */
const SECOND_ACTION = /"NotAction"|s3:[\w*]*(?:Version|Tagging|Acl)/;
const isOnBucket = ({ request }: Comparison): boolean => request.caller === 'session' && request.key === undefined;
const isWritten = ({ isConverted }: Comparison): boolean => isConverted !== true;
const LOSS = { operations: /./, ours: /^403/, minio: /^20/ };
const GAIN = { operations: /./, ours: /^20/, minio: /^403/ };
/** Conditions that MinIO evaluates differently if a request lacks the key. */
const ODD_CONDITION = /":""|"\*"\}|"Null":\{"aws:|"For\w+:|"NumericNot/;
const hasInBody = ({ request }: Comparison, pattern: RegExp): boolean => pattern.test(String(request.body));
const isPresigned = ({ request }: Comparison): boolean => request.presigning !== undefined;
const isMissingFromMinio = (_ours: string, minio: string): boolean => minio === '';
const isMissingFromOurs = (ours: string): boolean => ours === '';
const equalIgnoring =
  (pattern: RegExp) =>
  (ours: string, minio: string): boolean =>
    ours.replace(pattern, '') === minio.replace(pattern, '');

/** The rows of each section of the guide. */
export const DIFFERENCES: Readonly<Record<string, readonly Difference[]>> = {
  Access: [
    {
      subject: 'Any client deletes a version, or an anonymous client reads a version or uploads with tags',
      dht:
        'Needs `s3:DeleteObjectVersion` for the deletion, `s3:GetObjectVersion` for the read, and also ' +
        '`s3:PutObjectTagging` for the upload',
      minio: 'Needs only the action for the plain request, such as `s3:DeleteObject`',
      tolerances: [
        // S3 User Guide, "Required permissions for Amazon S3 API operations"
        { ...LOSS, operations: /^DeleteObject$/, when: (it) => hasPolicy(it) && hasVersionId(it) },
        { ...LOSS, when: (it) => hasPolicy(it) && it.request.caller === 'anonymous' && needsSecondAction(it) },
        {
          ...LOSS,
          operations: /^(?:Get|Head|Copy)Object$/,
          when: (it) => it.request.caller === 'anonymous' && hasInPolicy(it, /s3:GetObjectVersion"/),
        },
      ],
    },
    {
      subject: "Reading or setting an object's ACL",
      dht: 'Needs `s3:GetObjectAcl` or `s3:PutObjectAcl`',
      minio: 'Needs `s3:GetBucketPolicy` or `s3:PutBucketPolicy`',
    },
    {
      subject:
        'A Deny of a version, tagging or ACL action that MinIO does not check, such as `s3:GetObjectVersion` in a ' +
        'read of a version, or `s3:PutObjectTagging` in an upload with tags',
      dht: 'Applies',
      minio: 'Has no effect',
      // As above.
      tolerances: [
        { ...LOSS, when: (it) => needsSecondAction(it) && hasInStatement(it, SECOND_ACTION, 'Deny') },
        {
          ...LOSS,
          operations: /^(?:Get|Head|Copy)Object$/,
          when: (it) => hasInStatement(it, /"NotAction":[^\]]*s3:GetObjectVersion"/, 'Deny'),
        },
      ],
    },
    {
      subject: 'A HeadBucket request by a user who has only `s3:HeadBucket`',
      dht: 'Denied; it needs `s3:ListBucket`',
      minio: 'Allowed',
      // S3 API Reference, HeadBucket
      tolerances: [{ ...LOSS, operations: /^HeadBucket$/, when: (it) => hasInPolicy(it, /s3:\*.*"Deny"/) }],
    },
    {
      subject:
        'A policy that allows `s3:DeleteObjectVersion` but not `s3:DeleteObject`, ' +
        'or likewise for another version action',
      dht: 'Allows the request for a version, unless the policy is MinIO-style',
      minio: 'Allows nothing',
      // S3 API Reference, DeleteObject
      tolerances: [
        { ...GAIN, when: (it) => isWritten(it) && isForVersion(it) && hasInStatement(it, /s3:[\w*]*Version/) },
      ],
    },
    {
      subject: "An Allow of `BUCKET/*` in a user's, key's or session's policy",
      dht:
        'Never allows deleting the bucket, or changing its policy, versioning, lifecycle or ' +
        '[similar settings](../guides/policies.md#where-dht-allows-less-than-minio)',
      minio: 'Covers every action on the bucket',
      // IAM User Guide, "Actions, resources, and condition keys for Amazon S3"
      tolerances: [
        {
          ...LOSS,
          when: (it) =>
            isOnBucket(it) &&
            /^PutBucket(?:Policy|Versioning)$/.test(it.request.operation) &&
            (hasInStatement(it, /"Resource":[^\]]*\/\*"/) || hasInStatement(it, /"NotResource":[^\]]*\/\*"/, 'Deny')),
        },
      ],
    },
    {
      subject:
        "A resource that starts with a wildcard, such as `arn:aws:s3:::*-logs`, in a user's, key's or session's " +
        'policy',
      dht:
        'Matches both the object `a/web-logs` and the bucket `web-logs`. In an Allow of a MinIO-style policy, it ' +
        'matches only the object.',
      minio: 'Matches only the object',
      // IAM User Guide, "Using wildcards in resource ARNs"
      tolerances: [
        { ...LOSS, when: (it) => isOnBucket(it) && hasInPolicy(it, /:::\*\w/) },
        { ...GAIN, when: (it) => isOnBucket(it) && isWritten(it) && hasInStatement(it, /:::\*\w/) },
      ],
    },
    {
      subject:
        'A condition on a value that the request lacks, such as `StringLike` with `"aws:Referer": "*"` without that' +
        ' header',
      dht: 'The example is false, as on AWS, except in the policies that are described below the tables',
      minio: 'The example is true, because the missing value counts as an empty string',
      // IAM User Guide, "IAM JSON policy elements: Condition operators"
      tolerances: [
        { ...LOSS, when: (it) => isWritten(it) && hasInPolicy(it, ODD_CONDITION) },
        { ...GAIN, when: (it) => isWritten(it) && hasInStatement(it, ODD_CONDITION) },
      ],
    },
    {
      subject: '`ForAnyValue:StringNotEquals` with the value `a`, if the request has the values `a` and `b`',
      dht: 'True, as on AWS, because `b` differs. False in an Allow of a MinIO-style policy.',
      minio: 'False, because one value equals `a`',
    },
    {
      subject: '`s3:ExistingObjectTag` in a request that does not read the object or its tags',
      dht: "Tests the object's tags",
      minio: 'Tests the tags that the client sends',
      // S3 User Guide, "Tagging and access control policies"
      tolerances: [LOSS, GAIN].map((outcomes) => ({
        ...outcomes,
        operations: /^CopyObject$/,
        when: (it) => hasInPolicy(it, /s3:ExistingObjectTag/),
      })),
    },
    {
      subject: '`s3:RequestObjectTag` in a copy',
      dht: 'Also tests the tags that are copied from the source',
      minio: 'Tests only the tags that the client sends',
      // A condition must not be bypassed by copying a tagged object.
      tolerances: [LOSS, GAIN].map((outcomes) => ({
        ...outcomes,
        operations: /^CopyObject$/,
        when: (it) =>
          hasInPolicy(it, /s3:RequestObjectTag/) &&
          it.request.headers?.['x-amz-copy-source']?.includes('/tagged') === true,
      })),
    },
    {
      subject: 'A condition on tags or encryption, in UploadPart',
      dht: 'Tests the headers of CreateMultipartUpload',
      minio: 'Tests the headers of UploadPart',
      // CreateMultipartUpload sets these for the whole object.
      tolerances: [LOSS, GAIN].map((outcomes) => ({
        ...outcomes,
        operations: /^UploadPart$/,
        when: (it) => hasInPolicy(it, /s3:RequestObjectTag/),
      })),
    },
    {
      subject: 'A resource that names one key',
      dht: 'Covers only that key',
      minio: 'Also covers `KEY/`',
    },
    {
      subject: 'A bucket policy',
      dht:
        'Applies to users and anonymous clients. **One that was imported or converted does not bind signed-in ' +
        'users, not even with a Deny.**',
      minio: 'Applies only to anonymous clients',
    },
    {
      subject: 'An upload with `x-amz-acl: public-read`',
      dht:
        'The ACL is ignored, because new buckets have `IgnorePublicAcls`. After ' +
        '`aws s3api delete-public-access-block`, or a `put-public-access-block` without that setting, ' +
        'such an upload is public, unless the bucket has ACLs disabled, as in a converted cluster.',
      minio: 'The ACL is ignored',
    },
    {
      subject: 'An unsigned `x-amz-*` header, such as `x-amz-acl`, on a signed request',
      dht:
        'Rejected, except for `x-amz-cf-*`, `x-amz-apigw-id` and `x-amz-user-agent`, ' +
        'which proxies and libraries add',
      minio: 'Takes effect',
    },
    {
      subject: '`response-*` parameters in an anonymous request',
      dht: 'Rejected',
      minio: 'Take effect',
    },
    {
      subject: 'An empty `If-Match` on a write or a copy source, or an empty session policy',
      dht: 'The request fails',
      minio: 'Ignored',
    },
    {
      subject: 'The longest `DurationSeconds` of [temporary credentials](../guides/temporary-credentials.md)',
      dht: '12 hours. `DHT_STS_MAX_DURATION` raises it, up to 7 days (604800).',
      minio: '365 days',
    },
    {
      subject: "Another account's ID in `x-amz-expected-bucket-owner`",
      dht: 'Denied',
      minio: 'Ignored',
    },
    {
      subject:
        'A policy with `s3:LocationConstraint`, `aws:groups`, `ldap:*`, `BinaryEquals`, ' +
        'or a Deny whose `aws:PrincipalType` condition matches service accounts but not users; ' +
        'a bucket policy with [a part that would have no effect](../guides/policies.md#policy-language)',
      dht: 'The policy is rejected',
      minio: 'Accepted',
      tolerances: [
        {
          operations: /^(?:AssumeRole|PutBucketPolicy)$/,
          ours: /^400 MalformedPolicy/,
          minio: /^20/,
          when: (it) =>
            hasInBody(it, /BinaryEquals/) || /not apply to|No action applies/.test(it.ours['message'] ?? ''),
        },
      ],
    },
    {
      subject: '`s3:signatureAge` of a browser form, or of a URL that is presigned with Signature Version 2',
      dht: '[Has a value](../guides/policies.md#policy-language), so a limit on it applies',
      minio: 'Absent',
    },
    {
      subject: 'Scripts in an HTML object',
      dht: 'Run only after [`dht bucket sandbox`](../guides/websites.md#scripts-on-the-s3-port)',
      minio: 'Run',
    },
  ],
  Features: [
    {
      subject:
        '`mc rm --purge`, `mc ls --zip`, `mc version enable --excluded-prefixes`, `mc ilm rule add ' +
        '--expire-all-object-versions`, Snowball and fan-out uploads, Object Lambda, `x-minio-meta-*`, ' +
        '`x-minio-source-*`',
      dht: 'Rejected',
      minio: 'Supported',
    },
    {
      subject: 'A lifecycle rule with `DelMarkerExpiration`',
      dht:
        'Rejected. [`ExpiredObjectDeleteMarker`](../guides/lifecycle.md#actions) ' +
        'removes a marker that has no versions left.',
      minio: 'Deletes all versions of a deleted key',
    },
    {
      subject: 'A lifecycle rule whose only size condition is `ObjectSizeLessThan` 0',
      dht: 'Matches no object',
      minio: 'Matches objects of any size',
    },
    {
      subject: 'DeleteBucket with `x-minio-force-delete`',
      dht: 'Fails unless the bucket is empty. `mc rb --force` works.',
      minio: 'Deletes the objects too',
    },
    {
      subject: "MinIO's listing with user metadata and tags (`metadata=true`)",
      dht: 'At most 200 entries per page',
      minio: 'At most 1,000',
    },
    {
      subject: '`AbortIncompleteMultipartUpload` in a rule with a tag or size filter',
      dht: 'Rejected',
      minio: 'Ignored',
      tolerances: [
        // S3 User Guide, "Lifecycle configuration elements"
        {
          operations: /^PutBucketLifecycle/,
          ours: /^400 InvalidRequest/,
          minio: /^200/,
          when: (comparison) => hasInBody(comparison, /<(?:Tag|ObjectSize).*<AbortIncomplete/),
        },
      ],
    },
    {
      subject: 'A lifecycle rule that only aborts uploads, or has a prefix and a tag without `And`',
      dht: 'Accepted',
      minio: 'Rejected',
      tolerances: [
        // S3 User Guide, "Examples of S3 Lifecycle configurations"; ceph/s3-tests, test_lifecycle_expiration_tags1
        {
          operations: /^PutBucketLifecycle/,
          ours: /^200/,
          minio: /^400/,
          when: (comparison) => hasInBody(comparison, /<AbortIncomplete|<Filter><Prefix>[^<]*<\/Prefix><Tag>/),
        },
      ],
    },
    {
      subject:
        'A session or bucket policy with `"Condition": {}`, or a bucket policy with `s3:*` or ' +
        '`s3:ListBucketVersions` whose resources MinIO considers unsuitable',
      dht: 'Accepted. The empty condition restricts nothing.',
      minio: 'Rejected',
      tolerances: [
        // IAM User Guide, "Grammar of the IAM JSON policy language"
        {
          operations: /^(?:AssumeRole|PutBucketPolicy)$/,
          ours: /^20/,
          minio: /^400/,
          when: (comparison) => hasInBody(comparison, /"Condition":\{\}/),
        },
        {
          operations: /^PutBucketPolicy$/,
          ours: /^204/,
          minio: /^400 MalformedPolicy/,
          when: (comparison) => hasInBody(comparison, /s3:(?:\*|ListBucketVersions)/),
        },
      ],
    },
    {
      subject: 'A replication rule that filters by tags, or replicates only one of delete markers and version deletes',
      dht: 'Rejected',
      minio: 'Supported',
    },
    {
      subject: 'Notification rules for `s3:Replication:*`, or only for reads',
      dht: 'Rejected',
      minio: 'Supported',
    },
    {
      subject: '[Events](../guides/notifications.md) for tagging and expiration',
      dht: '`ObjectTagging:*` and `LifecycleExpiration:*`',
      minio: '`ObjectCreated:*` and `ObjectRemoved:*`',
    },
    {
      subject: '`*` in a notification filter, except at the end of the prefix or the start of the suffix',
      dht: 'Rejected',
      minio: 'Matches any characters',
    },
  ],
  'Objects and listings': [
    {
      subject: 'A key with a [leading slash](#keys-with-a-leading-slash)',
      dht: 'Keeps the slash if the bucket was created under the [profile](#s3-profiles) `aws`',
      minio: 'Always drops the slash',
    },
    {
      subject: 'A `response-*` value that is not Latin-1',
      dht: 'Rejected under the [profile](#s3-profiles) `aws`',
      minio: 'Sent as UTF-8',
    },
    {
      subject: 'Deleting a missing key in a versioned bucket',
      dht: 'Adds a delete marker',
      minio: 'Does nothing',
    },
    {
      subject: 'Deleting a noncurrent delete marker with the version ID `null`',
      dht: 'Removes it',
      minio: 'Makes it current, which hides the object',
    },
    {
      subject: 'PutObject with `If-Match` on a missing key',
      dht: 'Fails',
      minio: 'Succeeds',
    },
    {
      subject: 'Copying an object onto itself',
      dht: 'Writes a new object or version',
      minio: 'May update it in place',
    },
    {
      subject: "A change of the bucket's versioning during a multipart upload",
      dht: 'The state at the completion applies',
      minio: 'The state at the creation applies',
    },
    {
      subject: 'A common prefix whose keys are all deleted, or that does not sort after the marker',
      dht: 'Omitted',
      minio: 'Listed',
      tolerances: [
        // S3 API Reference, ListObjectsV2
        {
          operations: /^ListObjects/,
          field: /^(?:CommonPrefixes|KeyCount|IsTruncated)$/,
          explains: (_ours, _minio, { ours, minio, isVersioned }) => {
            const [ourPrefixes = [], minioPrefixes = []] = [ours, minio].map(
              (result) => result['CommonPrefixes']?.split('\n') ?? [],
            );
            return (
              isVersioned &&
              ourPrefixes.length < minioPrefixes.length &&
              ourPrefixes.every((prefix) => minioPrefixes.includes(prefix))
            );
          },
        },
        // S3 API Reference, ListObjects
        {
          operations: /^ListObjects/,
          field: /^(?:CommonPrefixes|KeyCount)$/,
          explains: (_ours, _minio, { request, ours, minio }) => {
            const marker = request.query?.['marker'] ?? request.query?.['start-after'] ?? '';
            const [first = '', ...rest] = minio['CommonPrefixes']?.split('\n') ?? [];
            const prefix = /^\(Prefix=(.+)\)$/.exec(first)?.[1];
            return (
              prefix !== undefined && marker.startsWith(prefix) && rest.join('\n') === (ours['CommonPrefixes'] ?? '')
            );
          },
        },
      ],
    },
    {
      subject: 'Dates in a lifecycle configuration',
      dht: 'Returned with milliseconds',
      minio: 'Returned without',
      // S3 API Reference, LifecycleExpiration
      tolerances: [{ operations: /^GetBucketLifecycle/, field: /^Rule$/, explains: equalIgnoring(/\.000(?=Z)/g) }],
    },
    {
      subject: 'The default page size of ListParts and ListMultipartUploads',
      dht: '1,000',
      minio: '10,000',
      tolerances: [
        // S3 API Reference, ListMultipartUploads
        {
          operations: /^ListMultipartUploads$/,
          field: /^(?:Upload|MaxUploads)$/,
          explains: equalIgnoring(/StorageClass=STANDARD, |^10000?$/g),
        },
        // S3 API Reference, ListParts
        {
          operations: /^ListParts$/,
          field: /^MaxParts$/,
          explains: (ours, minio) => ours === '1000' && minio === '10000',
        },
      ],
    },
    {
      subject: 'Optional fields of responses',
      dht:
        'As on AWS. For example, listings name the checksum algorithm, and GetObjectTagging returns ' +
        '`x-amz-version-id`.',
      minio: 'Omits those two, among others, and adds some, such as the `Size` of a delete marker',
      tolerances: [
        // S3 API Reference, response syntax
        {
          operations: /^(?:CopyObject|CompleteMultipartUpload)$/,
          field: /^(?:etag|x-amz-checksum-.*)$/,
          explains: isMissingFromOurs,
        },
        // S3 API Reference, PutObject and CopyObjectResult
        {
          operations: /^(?:PutObject|CopyObject|UploadPart)$/,
          field: /^(?:x-amz-checksum-type|Checksum.*)$/,
          explains: isMissingFromMinio,
        },
        // S3 API Reference, Object and ObjectVersion
        {
          operations: /^ListObject/,
          field: /^(?:Contents|Version)$/,
          explains: equalIgnoring(/Checksum(?:Algorithm|Type)=\w+, /g),
        },
        // S3 API Reference, DeleteMarkerEntry
        {
          operations: /^ListObjectVersions$/,
          field: /^DeleteMarker$/,
          explains: equalIgnoring(/Size=0, StorageClass=STANDARD, /g),
        },
        // S3 API Reference, DeleteObject
        {
          operations: /^DeleteObject$/,
          field: /^x-amz-(?:delete-marker|version-id)$/,
          explains: (_ours, minio, { request, ours }) =>
            minio === '' && ours['x-amz-version-id'] === (request.query?.['versionId'] ?? 'null'),
        },
        // S3 API Reference, DeletedObject
        {
          operations: /^DeleteObjects$/,
          field: /^Deleted$/,
          explains: equalIgnoring(
            /DeleteMarker=true, (?=.*, VersionId=)|DeleteMarkerVersionId=(?:null, |\S+ (?=.*, VersionId=))/g,
          ),
        },
        // S3 API Reference, GetObjectTagging
        { operations: /Tagging|Retention|LegalHold/, field: /^x-amz-version-id$/, explains: isMissingFromMinio },
        // S3 User Guide, "Adding objects to versioning-suspended buckets"
        {
          operations: /./,
          field: /^x-amz-(?:copy-source-)?version-id$/,
          explains: (ours, minio) => ours === 'null' && minio === '',
        },
        // S3 API Reference, UploadPartCopy
        { operations: /Copy/, field: /^x-amz-copy-source-version-id$/, explains: isMissingFromMinio },
      ],
    },
  ],
  'Status codes': [
    {
      subject: 'An invalid lifecycle configuration',
      dht: '400 `MalformedXML`, `InvalidRequest` or `InvalidArgument`',
      minio: '400 `InvalidArgument`',
      // S3 API Reference, "Error responses"
      tolerances: [
        {
          operations: /^PutBucketLifecycle/,
          ours: /^400 (?:MalformedXML|InvalidRequest)/,
          minio: /^400 InvalidArgument/,
        },
      ],
    },
    {
      subject: 'An invalid session policy',
      dht: '400 `MalformedPolicyDocument`',
      minio: '400 `InvalidParameterValue`',
      // STS API Reference, AssumeRole
      tolerances: [
        { operations: /^AssumeRole$/, ours: /^400 MalformedPolicyDocument/, minio: /^400 InvalidParameterValue/ },
      ],
    },
    {
      subject: 'A presigned URL with an invalid `X-Amz-Expires`, or with an unsigned `x-amz-meta-*` header',
      dht: '403',
      minio: '400',
      tolerances: [
        // ceph/s3-tests, test_object_raw_get_x_amz_expires_out_max_range
        {
          operations: /./,
          ours: /^403 AccessDenied$/,
          minio: /^400 (?:AccessDenied|AuthorizationQueryParametersError)/,
          when: isPresigned,
        },
      ],
    },
    {
      subject: "A session token with another session's access key ID",
      dht: '400 `InvalidToken`',
      minio: '403',
      // S3 API Reference, "Error responses"
      tolerances: [{ operations: /./, ours: /^400 InvalidToken/, minio: /^403 InvalidAccessKeyId/, when: isPresigned }],
    },
    {
      subject: 'A wrong checksum',
      dht: '400 `BadDigest`',
      minio: '400 `XAmzContentChecksumMismatch`',
      tolerances: [
        // S3 API Reference, "Error responses"
        { operations: /^PutObject$/, ours: /^400 BadDigest/, minio: /^400 XAmzContentChecksumMismatch/ },
      ],
    },
    {
      subject: 'A change that Object Lock forbids',
      dht: '403 `AccessDenied`',
      minio: '400 `InvalidRequest`',
      tolerances: [
        // S3 User Guide, "How deletes work with S3 Object Lock"
        {
          operations: /^(?:DeleteObject|PutObjectRetention)$/,
          ours: /^403 AccessDenied/,
          minio: /^400 InvalidRequest/,
        },
        // S3 User Guide, "How deletes work with S3 Object Lock"
        {
          operations: /^DeleteObjects$/,
          field: /^Error$/,
          explains: (ours, minio) => ours === minio.replaceAll('Code=InvalidRequest', 'Code=AccessDenied'),
        },
      ],
    },
    {
      subject: 'Reading a retention or legal hold that is not set',
      dht: '404',
      minio: '400',
      tolerances: [
        // S3 API Reference, "Error responses"
        {
          operations: /^GetObject(?:Retention|LegalHold)$/,
          ours: /^404 NoSuchObjectLockConfiguration/,
          minio: /^400 NoSuchObjectLockConfiguration/,
        },
      ],
    },
    {
      subject: 'Copying a delete marker, or using its tags or locks',
      dht: '404, or 400 for a copy by version ID',
      minio: '405',
      tolerances: [
        // S3 API Reference, CopyObject
        { operations: /Copy/, ours: /^400 InvalidRequest/, minio: /^405 MethodNotAllowed/ },
        // S3 User Guide, "Working with delete markers"
        { operations: /Tagging|Retention|LegalHold|Copy/, ours: /^404 NoSuchKey/, minio: /^405 MethodNotAllowed/ },
      ],
    },
    {
      subject: 'A conditional read of a deleted key',
      dht: '404',
      minio: '304 or 412',
      tolerances: [
        // RFC 9110, 13.2.1
        { operations: /^(?:Get|Head)Object$/, ours: /^404/, minio: /^(?:304|412)/ },
      ],
    },
    {
      subject: 'A failed condition together with an invalid range',
      dht: '304 or 412',
      minio: '416',
      tolerances: [
        // RFC 9110, 13.2.2
        { operations: /^(?:(?:Get|Head)Object|UploadPartCopy)$/, ours: /^(?:304|412)/, minio: /^416/ },
      ],
    },
    {
      subject: 'A suffix range of an empty object',
      dht: '200',
      minio: '206',
      tolerances: [
        // RFC 9110, 14.4
        {
          operations: /^(?:Get|Head)Object$/,
          ours: /^200/,
          minio: /^206/,
          when: ({ ours, minio }) => ours['content-length'] === '0' && minio['content-length'] === '0',
        },
      ],
    },
    {
      subject: 'UploadPartCopy beyond the end of the source',
      dht: '416 `InvalidRange`',
      minio: '400 `InvalidArgument`',
      tolerances: [
        // ceph/s3-tests, test_multipart_copy_invalid_range
        { operations: /^UploadPartCopy$/, ours: /^416 InvalidRange/, minio: /^400 InvalidArgument/ },
      ],
    },
  ],
};

const TOLERANCES = Object.values(DIFFERENCES)
  .flat()
  .flatMap(({ tolerances = [] }) => tolerances);

/** Returns the fields whose differences are not explained by any row of the table. */
export function findUnexplainedFields(comparison: Comparison): string[] {
  const { request, ours, minio } = comparison;
  const tolerances = TOLERANCES.filter(({ operations }) => operations.test(request.operation));
  const formatOutcome = (result: Result): string => `${result['status'] ?? ''} ${result['code'] ?? ''}`;
  if (formatOutcome(ours) !== formatOutcome(minio)) {
    const isIntended = tolerances.some(
      (rule) =>
        'ours' in rule &&
        rule.ours.test(formatOutcome(ours)) &&
        rule.minio.test(formatOutcome(minio)) &&
        (rule.when?.(comparison) ?? true),
    );
    return isIntended ? [] : ['status'];
  }
  const rules = tolerances.filter((rule) => 'field' in rule);
  return Object.keys({ ...ours, ...minio }).filter(
    (field) =>
      field !== 'document' &&
      ours[field] !== minio[field] &&
      !rules.some((rule) => rule.field.test(field) && rule.explains(ours[field] ?? '', minio[field] ?? '', comparison)),
  );
}
