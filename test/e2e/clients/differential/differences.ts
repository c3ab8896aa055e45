/** Reviewed differences between this server's responses and MinIO's. In each case this server follows AWS. */
import type { Request, Result } from './endpoint.ts';

export interface Comparison {
  readonly request: Request;
  readonly ours: Result;
  readonly minio: Result;
  /** Whether the bucket can contain delete markers. */
  readonly isVersioned: boolean;
}

/**
 * A request that the two servers reject differently, or that only one rejects. `ours` and `minio` match the HTTP status
 * and error code, such as "404 NoSuchKey".
 */
interface OutcomeDifference {
  readonly operations: RegExp;
  readonly ours: RegExp;
  readonly minio: RegExp;
  readonly when?: (comparison: Comparison) => boolean;
  readonly reason: string;
}

/** A field that differs between two successful responses. */
interface FieldDifference {
  readonly operations: RegExp;
  readonly field: RegExp;
  /** Returns whether this known difference explains the two values. A missing field is passed as "". */
  readonly explains: (ours: string, minio: string, comparison: Comparison) => boolean;
  readonly reason: string;
}

const isMissingFromMinio = (_ours: string, minio: string): boolean => minio === '';
const isMissingFromOurs = (ours: string): boolean => ours === '';
const equalIgnoring =
  (pattern: RegExp) =>
  (ours: string, minio: string): boolean =>
    ours.replace(pattern, '') === minio.replace(pattern, '');

const OUTCOME_DIFFERENCES: readonly OutcomeDifference[] = [
  {
    operations: /^PutObject$/,
    ours: /^400 BadDigest/,
    minio: /^400 XAmzContentChecksumMismatch/,
    reason: 'A checksum mismatch is BadDigest (S3 API Reference, "Error responses").',
  },
  {
    operations: /^(?:DeleteObject|PutObjectRetention)$/,
    ours: /^403 AccessDenied/,
    minio: /^400 InvalidRequest/,
    reason: 'Object Lock denies with 403 (S3 User Guide, "How deletes work with S3 Object Lock").',
  },
  {
    operations: /^GetObject(?:Retention|LegalHold)$/,
    ours: /^404 NoSuchObjectLockConfiguration/,
    minio: /^400 NoSuchObjectLockConfiguration/,
    reason: 'NoSuchObjectLockConfiguration is 404 (S3 API Reference, "Error responses").',
  },
  {
    operations: /Copy/,
    ours: /^400 InvalidRequest/,
    minio: /^405 MethodNotAllowed/,
    reason: 'Copying a delete marker by version ID is 400 (S3 API Reference, CopyObject).',
  },
  {
    operations: /Tagging|Retention|LegalHold|Copy/,
    ours: /^404 NoSuchKey/,
    minio: /^405 MethodNotAllowed/,
    reason: 'A key whose current version is a delete marker is 404 (S3 User Guide, "Working with delete markers").',
  },
  {
    operations: /^(?:Get|Head)Object$/,
    ours: /^404/,
    minio: /^(?:304|412)/,
    reason: 'Preconditions are ignored if the response would be 404 without them (RFC 9110, 13.2.1).',
  },
  {
    operations: /^(?:(?:Get|Head)Object|UploadPartCopy)$/,
    ours: /^(?:304|412)/,
    minio: /^416/,
    reason: 'Preconditions are evaluated before the range (RFC 9110, 13.2.2).',
  },
  {
    operations: /^(?:Get|Head)Object$/,
    ours: /^200/,
    minio: /^206/,
    when: ({ ours, minio }) => ours['content-length'] === '0' && minio['content-length'] === '0',
    reason: 'A suffix range of an empty object has no valid Content-Range (RFC 9110, 14.4).',
  },
  {
    operations: /^UploadPartCopy$/,
    ours: /^416 InvalidRange/,
    minio: /^400 InvalidArgument/,
    reason: 'A range that ends beyond the source is InvalidRange (ceph/s3-tests, test_multipart_copy_invalid_range).',
  },
];

const FIELD_DIFFERENCES: readonly FieldDifference[] = [
  {
    operations: /^(?:CopyObject|CompleteMultipartUpload)$/,
    field: /^(?:etag|x-amz-checksum-.*)$/,
    explains: isMissingFromOurs,
    reason: 'These operations return the ETag and checksum in the body only (S3 API Reference, response syntax).',
  },
  {
    operations: /^(?:PutObject|CopyObject|UploadPart)$/,
    field: /^(?:x-amz-checksum-type|Checksum.*)$/,
    explains: isMissingFromMinio,
    reason: 'MinIO omits checksum members of the response (S3 API Reference, PutObject and CopyObjectResult).',
  },
  {
    operations: /^ListObject/,
    field: /^(?:Contents|Version)$/,
    explains: equalIgnoring(/Checksum(?:Algorithm|Type)=\w+, /g),
    reason: 'MinIO omits ChecksumAlgorithm and ChecksumType (S3 API Reference, Object and ObjectVersion).',
  },
  {
    operations: /^ListObjectVersions$/,
    field: /^DeleteMarker$/,
    explains: equalIgnoring(/Size=0, StorageClass=STANDARD, /g),
    reason: 'A delete marker has no size or storage class (S3 API Reference, DeleteMarkerEntry).',
  },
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
    reason: 'MinIO lists a prefix whose keys are all deleted (S3 API Reference, ListObjectsV2).',
  },
  {
    operations: /^ListObjects/,
    field: /^(?:CommonPrefixes|KeyCount)$/,
    explains: (_ours, _minio, { request, ours, minio }) => {
      const marker = request.query?.['marker'] ?? request.query?.['start-after'] ?? '';
      const [first = '', ...rest] = minio['CommonPrefixes']?.split('\n') ?? [];
      const prefix = /^\(Prefix=(.+)\)$/.exec(first)?.[1];
      return prefix !== undefined && marker.startsWith(prefix) && rest.join('\n') === (ours['CommonPrefixes'] ?? '');
    },
    reason: 'A common prefix that does not sort after the marker is omitted (S3 API Reference, ListObjects).',
  },
  {
    operations: /^DeleteObject$/,
    field: /^x-amz-(?:delete-marker|version-id)$/,
    explains: (_ours, minio, { request, ours }) =>
      minio === '' && ours['x-amz-version-id'] === (request.query?.['versionId'] ?? 'null'),
    reason: 'MinIO does not report a null delete marker or echo a missing version (S3 API Reference, DeleteObject).',
  },
  {
    operations: /^DeleteObjects$/,
    field: /^Deleted$/,
    explains: equalIgnoring(
      /DeleteMarker=true, (?=.*, VersionId=)|DeleteMarkerVersionId=(?:null, |\S+ (?=.*, VersionId=))/g,
    ),
    reason: 'MinIO does not always report null or removed delete markers (S3 API Reference, DeletedObject).',
  },
  {
    operations: /^ListMultipartUploads$/,
    field: /^(?:Upload|MaxUploads)$/,
    explains: equalIgnoring(/StorageClass=STANDARD, |^10000?$/g),
    reason: 'MinIO omits StorageClass and defaults to 10,000 uploads (S3 API Reference, ListMultipartUploads).',
  },
  {
    operations: /^ListParts$/,
    field: /^MaxParts$/,
    explains: (ours, minio) => ours === '1000' && minio === '10000',
    reason: 'The default is 1,000 parts (S3 API Reference, ListParts).',
  },
  {
    operations: /^DeleteObjects$/,
    field: /^Error$/,
    explains: (ours, minio) => ours === minio.replaceAll('Code=InvalidRequest', 'Code=AccessDenied'),
    reason: 'Object Lock denies with AccessDenied (S3 User Guide, "How deletes work with S3 Object Lock").',
  },
  {
    operations: /Tagging|Retention|LegalHold/,
    field: /^x-amz-version-id$/,
    explains: isMissingFromMinio,
    reason: 'MinIO does not always identify the version (S3 API Reference, GetObjectTagging).',
  },
  {
    operations: /./,
    field: /^x-amz-(?:copy-source-)?version-id$/,
    explains: (ours, minio) => ours === 'null' && minio === '',
    reason: 'The null version has the ID "null" (S3 User Guide, "Adding objects to versioning-suspended buckets").',
  },
  {
    operations: /Copy/,
    field: /^x-amz-copy-source-version-id$/,
    explains: isMissingFromMinio,
    reason: 'MinIO does not always identify the source version (S3 API Reference, UploadPartCopy).',
  },
];

/** Returns the fields whose differences are not explained by any listed rule. */
export function findUnexplainedFields(comparison: Comparison): string[] {
  const { request, ours, minio } = comparison;
  const formatOutcome = (result: Result): string => `${result['status'] ?? ''} ${result['code'] ?? ''}`;
  if (formatOutcome(ours) !== formatOutcome(minio)) {
    const isIntended = OUTCOME_DIFFERENCES.some(
      (rule) =>
        rule.operations.test(request.operation) &&
        rule.ours.test(formatOutcome(ours)) &&
        rule.minio.test(formatOutcome(minio)) &&
        (rule.when?.(comparison) ?? true),
    );
    return isIntended ? [] : ['status'];
  }
  const rules = FIELD_DIFFERENCES.filter(({ operations }) => operations.test(request.operation));
  return Object.keys({ ...ours, ...minio }).filter(
    (field) =>
      ours[field] !== minio[field] &&
      !rules.some((rule) => rule.field.test(field) && rule.explains(ours[field] ?? '', minio[field] ?? '', comparison)),
  );
}
