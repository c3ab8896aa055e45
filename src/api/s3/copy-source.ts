import { createHash } from 'node:crypto';
import { MAX_INLINE_BODY_BYTES } from '../../common/domain/limits.ts';
import type { ByteRange, Meta } from '../../common/domain/object-operation.ts';
import { encodeAttributes } from '../../model/objects/attributes.ts';
import { isBucketName, type Bucket } from '../../model/objects/bucket.ts';
import { noSuchBucket } from '../../model/objects/buckets.ts';
import { encodeChecksum, startChecksum, type ChecksumAlgorithm } from '../../model/objects/checksums.ts';
import { toS3Error } from '../../model/objects/failures.ts';
import type { FoundObject, ObjectPutOutcome } from '../../model/objects/objects.ts';
import { readAllBytes } from '../../model/objects/manifests.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import { isVersionId, getVersionId } from '../../model/objects/versions.ts';
import { parseChecksumHeader } from './checksum-headers.ts';
import { evaluateReadConditions } from './conditions.ts';
import { parseCustomerKey } from './encryption-headers.ts';
import type { ObjectHeaders } from './object-headers.ts';
import { parseKey, splitCopySource, type S3Request } from './s3-request.ts';

/** Enough for the framing of an empty aws-chunked body. */
const MAX_CHUNKED_BODY_BYTES = 1024;

export interface CopySource {
  readonly object: FoundObject;
  readonly bucket: Bucket;
  readonly key: string;
  readonly versionId: string | null;
}

/**
 * Parses x-amz-copy-source, `[/]BUCKET/KEY[?versionId=ID]`.
 *
 * @throws S3Error if it is malformed.
 */
export function parseCopySource(header: string): { bucketName: string; key: string; versionId: string | null } {
  const { path, versionId } = splitCopySource(header);
  const slash = path.indexOf('/');
  const bucketName = path.slice(0, Math.max(slash, 0));
  if (slash < 0 || slash === path.length - 1 || !isBucketName(bucketName))
    throw new S3Error('InvalidArgument', 'Copy Source must mention the source bucket and key: sourcebucket/sourcekey');
  if (versionId !== null && !isVersionId(versionId))
    throw new S3Error('InvalidArgument', 'Invalid version id specified');
  return { bucketName, key: parseKey(path.slice(slash + 1)), versionId };
}

/**
 * Rejects a copy request that has a body or a checksum value, neither of which would be used.
 *
 * @throws S3Error UnexpectedContent, InvalidRequest, or an error from reading a chunked body.
 */
export async function rejectCopyPayload(request: S3Request): Promise<void> {
  // The copy operations do not declare these headers, so `request.header` omits them.
  const { headers } = request.req;
  if (parseChecksumHeader({ header: (name) => headers[name]?.toString() ?? null }) !== null)
    throw new S3Error('InvalidRequest', 'A copy request cannot have a checksum value. Use x-amz-checksum-algorithm.');
  // An aws-chunked body has framing even when it is empty.
  const declaredLength = headers['x-amz-decoded-content-length'] ?? headers['content-length'];
  const isChunked = declaredLength === undefined && headers['transfer-encoding'] !== undefined;
  const length = isChunked
    ? (await request.readBody(MAX_CHUNKED_BODY_BYTES, null)).length
    : Number(declaredLength ?? 0);
  if (length > 0) throw new S3Error('UnexpectedContent', 'A copy request must not have a body.');
}

/**
 * Authorizes and opens the object named by x-amz-copy-source.
 *
 * @throws S3Error NoSuchBucket, NoSuchKey, NoSuchVersion, AccessDenied or PreconditionFailed.
 */
export async function openCopySource(request: S3Request): Promise<CopySource> {
  const { bucketName, key, versionId } = parseCopySource(request.header('x-amz-copy-source') ?? '');
  const bucket = await request.store.buckets.find(bucketName);
  if (bucket === null) throw noSuchBucket(bucketName);
  request.checkExpectedOwner('x-amz-source-expected-bucket-owner', bucket);
  const action = versionId === null ? 's3:GetObject' : 's3:GetObjectVersion';
  const authz = await request.authorize(action, bucket, key, versionId);
  const readOptions = {
    consistency: 'linearizable',
    wantBody: true,
    customerKey: parseCustomerKey(request, 'copy-source'),
  } as const;
  const found = await request.store.objects.get(authz, readOptions, versionId);
  if (found.kind === 'unavailable') throw toS3Error(found.code, found.detail);
  if (found.kind === 'absent') {
    if (versionId === null)
      throw new S3Error('NoSuchKey', 'The specified key does not exist.', { details: { Key: key } });
    if (found.marker !== null) throw new S3Error('InvalidRequest', 'The copy source cannot be a delete marker.');
    throw new S3Error('NoSuchVersion', 'The specified version does not exist.', {
      details: { Key: key, VersionId: versionId },
    });
  }
  if (evaluateReadConditions(request, found.record, 'x-amz-copy-source-') !== 'proceed')
    throw new S3Error('PreconditionFailed', 'At least one of the pre-conditions you specified did not hold');
  return { object: found, bucket, key, versionId };
}

export function buildSourceVersionHeader({ bucket, object: found }: CopySource): string[] {
  return bucket.versioning === 'off' ? [] : ['x-amz-copy-source-version-id', getVersionId(found.record)];
}

type CopiedBody =
  | { readonly kind: 'bytes'; readonly bytes: Buffer; readonly write: ObjectHeaders }
  | {
      readonly kind: 'stream';
      readonly write: ObjectHeaders & {
        readonly source: ReturnType<FoundObject['open']>;
        readonly expectedSize: number;
        readonly verify: () => null;
        readonly deriveMeta: () => Meta;
      };
    };

/** Copies a range of the source, computing its ETag and, if `algorithm` is set, its checksum. */
export async function storeCopy(
  found: FoundObject,
  algorithm: ChecksumAlgorithm | null,
  headers: ObjectHeaders,
  store: (body: CopiedBody) => Promise<ObjectPutOutcome>,
  range: ByteRange = { offset: 0, length: found.size },
): Promise<{ outcome: ObjectPutOutcome; etag: string; checksum: string | null }> {
  const md5 = createHash('md5');
  const hasher = algorithm === null ? null : startChecksum(algorithm);
  const update = (bytes: Buffer): void => {
    md5.update(bytes);
    hasher?.update(bytes);
  };
  let etag = '';
  let checksum: string | null = null;
  const deriveMeta = (): Meta => {
    etag = md5.digest('hex');
    if (algorithm !== null && hasher !== null)
      checksum = encodeChecksum({ algorithm, type: 'FULL_OBJECT', value: hasher.digest().toString('base64') });
    return encodeAttributes({ etag, checksum });
  };
  const reader = found.open(range);
  if (range.length <= MAX_INLINE_BODY_BYTES) {
    const bytes = await readAllBytes(reader);
    update(bytes);
    const write = { ...headers, meta: [...headers.meta, ...deriveMeta()] };
    return { outcome: await store({ kind: 'bytes', bytes, write }), etag, checksum };
  }
  const source: typeof reader = {
    next: async () => {
      const chunk = await reader.next();
      if (chunk !== null) update(chunk);
      return chunk;
    },
    free: (chunk) => reader.free?.(chunk),
    cancel: () => reader.cancel(),
  };
  const write = { ...headers, source, expectedSize: range.length, verify: () => null, deriveMeta };
  // A rejected write leaves the reader open. Cancel the reader to free its read-ahead buffers.
  const outcome = await store({ kind: 'stream', write }).finally(() => reader.cancel());
  return { outcome, etag, checksum };
}
