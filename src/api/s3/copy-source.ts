import { assertDefined } from '../../common/domain/errors/assert.ts';
import { MAX_INLINE_BODY_BYTES } from '../../common/domain/limits.ts';
import { isBucketName } from '../../common/domain/identity/bucket-name.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import type { FoundObject } from '../../model/objects/object-reader.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { parseChecksumHeader } from './checksum-headers.ts';
import { evaluateReadConditions } from './conditions.ts';
import { parseCustomerKey } from './encryption-headers.ts';
import { buildVersionHeader } from './object-headers.ts';
import { checkVersionId } from './object-version.ts';
import { parseKey, splitCopySource, type S3Request } from './s3-request.ts';

/** Enough for the framing of an empty aws-chunked body. */
const MAX_CHUNKED_BODY_BYTES = 1024;

export interface CopySourceObject {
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
  return { bucketName, key: parseKey(path.slice(slash + 1)), versionId: checkVersionId(versionId) };
}

/**
 * Rejects a copy request that has a body or a checksum value, neither of which would be used.
 *
 * @throws S3Error UnexpectedContent, InvalidRequest, or an error from reading a chunked body.
 */
export async function rejectCopyPayload(request: S3Request): Promise<void> {
  // The copy operations do not declare these headers, so `request.header` omits them.
  const { headers } = request.req;
  if (parseChecksumHeader({ header: (name) => headers[name]?.toString() || null }) !== null)
    throw new S3Error('InvalidRequest', 'A copy request cannot have a checksum value. Use x-amz-checksum-algorithm.');
  // An aws-chunked body has framing even when it is empty.
  const declaredLength = headers['x-amz-decoded-content-length'] ?? headers['content-length'];
  const isChunked = declaredLength === undefined && headers['transfer-encoding'] !== undefined;
  const length = isChunked
    ? (await request.readBody(MAX_CHUNKED_BODY_BYTES, { checksum: null })).length
    : Number(declaredLength ?? 0);
  if (length > 0) throw new S3Error('UnexpectedContent', 'A copy request must not have a body.');
}

/**
 * Authorizes and opens the object named by x-amz-copy-source. A large copy waits for an upload slot.
 *
 * @param getLength - Returns how many bytes of the source are copied.
 * @throws S3Error NoSuchBucket, NoSuchKey, NoSuchVersion, AccessDenied or PreconditionFailed.
 */
export async function openCopySource(
  request: S3Request,
  getLength = (size: number) => size,
): Promise<CopySourceObject> {
  const source = await readCopySource(request);
  const isLarge = getLength(source.object.version.content.size) > MAX_INLINE_BODY_BYTES;
  // The source may have been replaced during a wait.
  return isLarge && (await request.context.ticket.admitUpload()) ? await readCopySource(request) : source;
}

async function readCopySource(request: S3Request): Promise<CopySourceObject> {
  const { bucketName, versionId } = parseCopySource(request.header('x-amz-copy-source') ?? '');
  const bucket = await request.store.buckets.get(bucketName);
  request.checkExpectedOwner('x-amz-source-expected-bucket-owner', bucket);
  const key = assertDefined(request.source, 'a normalized copy source').slice(`${bucketName}/`.length);
  request.context.audit?.set({ sourceKey: key });
  const action = versionId === null ? 's3:GetObject' : 's3:GetObjectVersion';
  const authz = await request.authorize(action, bucket, key, versionId);
  const customerKey = parseCustomerKey(request, 'copy-source');
  const found = await request.store.reader.get(authz, {
    wantBody: true,
    versionId,
    customerKey,
    isPartial: request.req.headers['x-amz-copy-source-range'] !== undefined,
  });
  if (found.kind === 'absent') {
    if (versionId === null)
      throw new S3Error('NoSuchKey', 'The specified key does not exist.', { details: { Key: key } });
    if (found.marker !== null) throw new S3Error('InvalidRequest', 'The copy source cannot be a delete marker.');
    throw new S3Error('NoSuchVersion', 'The specified version does not exist.', {
      details: { Key: key, VersionId: versionId },
    });
  }
  if (evaluateReadConditions(request, found.version, 'x-amz-copy-source-') !== 'proceed')
    throw new S3Error('PreconditionFailed', 'At least one of the pre-conditions you specified did not hold');
  return { object: found, bucket, key, versionId };
}

export function buildSourceVersionHeader({ bucket, object }: CopySourceObject): string[] {
  return buildVersionHeader(bucket, object.version.id, 'x-amz-copy-source-version-id');
}
