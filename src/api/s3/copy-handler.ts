import { createHash } from 'node:crypto';
import type { Permit } from '../../model/access/decision.ts';
import { INLINE_BODY_BYTES_MAX } from '../../common/domain/limits.ts';
import type { ByteRange, Meta } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import {
  amendedMeta,
  attributeOf,
  attributesMeta,
  isAttributeName,
  pickAttributes,
  tagsOf,
  userMeta,
  type AttributeName,
} from '../../model/objects/attributes.ts';
import { isBucketName, type Bucket } from '../../model/objects/bucket.ts';
import { parseChecksum, startChecksum, checksumText, type ChecksumAlgorithm } from '../../model/objects/checksums.ts';
import { failedWrite, s3ErrorOf } from '../../model/objects/failures.ts';
import { ifUnchanged, type FoundObject, type ObjectPutOutcome } from '../../model/objects/objects.ts';
import { collect } from '../../model/objects/parts.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import { isMarker, isVersionId, NULL_VERSION, versionIdOf } from '../../model/objects/versions.ts';
import { noSuchBucket } from '../../model/objects/buckets.ts';
import { readVerdict, writeCondition } from './conditions.ts';
import { PUT_BYTES_MAX } from './object-handlers.ts';
import { expirationHeader, storedHeaders, versionHeader, type ObjectHeaders } from './object-headers.ts';
import { parseKey, splitCopySource, type S3Request } from './s3-request.ts';
import { parseTagQuery, TAGS_HEADER } from './tag-document.ts';
import { headerChecksum, parseAlgorithm } from './checksum-headers.ts';
import type { XmlNode } from './xml.ts';
import { isoDate } from './dates.ts';
import { cipherHeaders, customerKey, newObjectCipher } from './encryption-headers.ts';

/** The only attributes that a copy inherits. The others describe the source version or its internal state. */
const COPIED_ATTRIBUTES: readonly AttributeName[] = [
  'cache-control',
  'content-disposition',
  'content-encoding',
  'content-language',
  'expires',
];

const MAX_SELF_COPY_ATTEMPTS = 3;
/** Enough for the framing of an empty aws-chunked body. */
const MAX_CHUNKED_BODY_BYTES = 1024;

export interface CopySource {
  readonly found: FoundObject;
  readonly bucket: Bucket;
  readonly key: string;
  readonly versionId: string | null;
}

/**
 * Parses x-amz-copy-source, `[/]BUCKET/KEY[?versionId=ID]`. `name` is the bucket's.
 *
 * @throws S3Error if it is malformed.
 */
export function parseCopySource(header: string): { name: string; key: string; versionId: string | null } {
  const { path, versionId } = splitCopySource(header);
  const slash = path.indexOf('/');
  const name = path.slice(0, Math.max(slash, 0));
  if (slash < 0 || slash === path.length - 1 || !isBucketName(name))
    throw new S3Error('InvalidArgument', 'Copy Source must mention the source bucket and key: sourcebucket/sourcekey');
  if (versionId !== null && !isVersionId(versionId))
    throw new S3Error('InvalidArgument', 'Invalid version id specified');
  return { name, key: parseKey(path.slice(slash + 1)), versionId };
}

/**
 * Rejects a copy request that has a body or a checksum value, neither of which would be used.
 *
 * @throws S3Error UnexpectedContent, InvalidRequest, or as `S3Request.body` does for a chunked body.
 */
export async function rejectCopyPayload(request: S3Request): Promise<void> {
  // The copy operations do not declare these headers, so `request.header` lacks them.
  const { headers } = request.req;
  if (headerChecksum({ header: (name) => headers[name]?.toString() ?? null }) !== null)
    throw new S3Error('InvalidRequest', 'A copy request cannot have a checksum value. Use x-amz-checksum-algorithm.');
  // An aws-chunked body has framing even when it is empty.
  const declaredLength = headers['x-amz-decoded-content-length'] ?? headers['content-length'];
  const isChunked = declaredLength === undefined && headers['transfer-encoding'] !== undefined;
  const length = isChunked ? (await request.body(MAX_CHUNKED_BODY_BYTES, null)).length : Number(declaredLength ?? 0);
  if (length > 0) throw new S3Error('UnexpectedContent', 'A copy request must not have a body.');
}

/**
 * Authorizes and opens the object named by x-amz-copy-source.
 *
 * @throws S3Error NoSuchBucket, NoSuchKey, NoSuchVersion, AccessDenied or PreconditionFailed.
 */
export async function copySource(request: S3Request): Promise<CopySource> {
  const { name, key, versionId } = parseCopySource(request.header('x-amz-copy-source') ?? '');
  const bucket = await request.store.buckets.find(name);
  if (bucket === null) throw noSuchBucket(name);
  request.checkExpectedOwner('x-amz-source-expected-bucket-owner', bucket);
  const action = versionId === null ? 's3:GetObject' : 's3:GetObjectVersion';
  const permit = await request.need(action, bucket, key, versionId);
  const readOptions = {
    consistency: 'linearizable',
    wantBody: true,
    customerKey: customerKey(request, 'copy source'),
  } as const;
  const found = await request.store.objects.get(permit, readOptions, versionId);
  if (found.kind === 'unavailable') throw s3ErrorOf(found.code, found.detail);
  if (found.kind === 'absent') {
    if (versionId === null)
      throw new S3Error('NoSuchKey', 'The specified key does not exist.', { details: { Key: key } });
    if (found.marker !== null) throw new S3Error('InvalidRequest', 'The copy source cannot be a delete marker.');
    throw new S3Error('NoSuchVersion', 'The specified version does not exist.', {
      details: { Key: key, VersionId: versionId },
    });
  }
  if (readVerdict(request, found.record, 'x-amz-copy-source-') !== 'go-on')
    throw new S3Error('PreconditionFailed', 'At least one of the pre-conditions you specified did not hold');
  return { found, bucket, key, versionId };
}

export async function copyObject(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  await rejectCopyPayload(request);
  for (let i = 0; i < MAX_SELF_COPY_ATTEMPTS; i++) if (await tryCopy(request, permit, bucket)) return;
  throw new S3Error('SlowDown', 'The object was modified concurrently while being copied onto itself.');
}

/** Returns false, without responding, if the object changed while it was being copied onto itself. */
async function tryCopy(request: S3Request, permit: Permit, bucket: Bucket): Promise<boolean> {
  const { condition: requestedCondition, isMatchWanted } = writeCondition(request);
  const current = await findCurrentIfSourceIsNull(request, permit);
  const source = await copySource(request);
  const { found, bucket: sourceBucket, key, versionId } = source;
  const directive = request.header('x-amz-metadata-directive') ?? 'COPY';
  const isReplaceable = versionId === null || versionId === NULL_VERSION;
  const isSelfCopy = sourceBucket.name === bucket.name && key === request.key && isReplaceable;
  const isUnchanged = directive === 'COPY' && SELF_COPY_HEADERS.every((name) => request.header(name) === null);
  if (isSelfCopy && isUnchanged && versionId === null)
    throw new S3Error(
      'InvalidRequest',
      "This copy request is illegal because it is trying to copy an object to itself without changing the object's " +
        'metadata, storage class, website redirect location or encryption attributes.',
    );
  if (found.size > PUT_BYTES_MAX)
    throw new S3Error('InvalidRequest', 'The copy source is larger than 5 GiB. Use UploadPartCopy.');
  const tags = areTagsCopied(request) ? tagsOf(found.record) : parseTagQuery(request.header(TAGS_HEADER) ?? '');
  if (areTagsCopied(request) && tags.length > 0)
    await request.need(
      versionId === null ? 's3:GetObjectTagging' : 's3:GetObjectVersionTagging',
      sourceBucket,
      key,
      versionId,
    );
  const headers = applyMetadataDirective(request, await storedHeaders(request, permit, bucket, tags), found, directive);
  const cipher = await newObjectCipher(request, permit, bucket);
  // As on AWS, a copy always has a checksum.
  const algorithm =
    parseAlgorithm(request.header('x-amz-checksum-algorithm')) ??
    parseChecksum(attributeOf(found.record, 'checksum'))?.algorithm ??
    'CRC64NVME';
  // Clients copy in place to change metadata. That must not restore a body that was concurrently replaced or deleted.
  const target = current ?? found.record;
  const condition = isSelfCopy ? ifUnchanged(target, requestedCondition) : requestedCondition;
  if (condition === null)
    throw failedWrite(
      { kind: 'precondition-failed', current: isMarker(target) ? null : target.version },
      isMatchWanted,
    );
  const { outcome, etag, checksum } = await storeCopy(found, algorithm, headers, (body) =>
    body.kind === 'bytes'
      ? request.store.objects.put(permit, { ...body.write, condition, cipher, body: body.bytes, opId: null })
      : request.store.objects.putStream(permit, { ...body.write, condition, cipher, opId: null }),
  );
  if (isSelfCopy && outcome.kind === 'precondition-failed') return false;
  if (outcome.kind !== 'stored') throw failedWrite(outcome, isMatchWanted);
  const root: XmlNode = [
    'CopyObjectResult',
    [['ETag', `"${etag}"`], ['LastModified', isoDate(request.exchange.wallNow())], ...checksumNodes(checksum)],
  ];
  request.answerXml(root, [
    ...versionHeader(outcome.versionId),
    ...sourceVersionHeader(source),
    ...cipherHeaders(cipher),
    ...expirationHeader(request, bucket, headers, found.size),
  ]);
  return true;
}

/**
 * For a copy of the target's own null version, returns the current version or delete marker; otherwise null. Call it
 * before reading the source: a write that replaces the null version after that also changes the returned record.
 */
async function findCurrentIfSourceIsNull(request: S3Request, permit: Permit): Promise<LiveRecord | null> {
  const { name, key, versionId } = parseCopySource(request.header('x-amz-copy-source') ?? '');
  if (name !== request.bucket || key !== request.key || versionId !== NULL_VERSION) return null;
  const current = await request.store.objects.find(permit, null);
  if (current.kind === 'unavailable') throw s3ErrorOf(current.code, current.detail);
  return current.kind === 'found' ? current.record : current.marker;
}

export function sourceVersionHeader({ bucket, found }: CopySource): string[] {
  return bucket.versioning === 'off' ? [] : ['x-amz-copy-source-version-id', versionIdOf(found.record)];
}

/** Headers that make it legal to copy an object onto itself. */
const SELF_COPY_HEADERS = [
  'x-amz-checksum-algorithm',
  'x-amz-server-side-encryption',
  'x-amz-server-side-encryption-customer-algorithm',
  'x-amz-copy-source-server-side-encryption-customer-algorithm',
  'x-amz-storage-class',
  'x-amz-website-redirect-location',
  'x-amz-tagging-directive',
];

/** Takes the metadata from the source, or from the request if the directive is REPLACE. */
function applyMetadataDirective(
  request: S3Request,
  requestHeaders: ObjectHeaders,
  { record }: FoundObject,
  directive: string,
): ObjectHeaders {
  for (const value of [directive, request.header('x-amz-tagging-directive') ?? 'COPY'])
    if (value !== 'COPY' && value !== 'REPLACE') throw new S3Error('InvalidArgument', `Unknown directive "${value}".`);
  if (directive === 'REPLACE') return requestHeaders;
  const attributes = requestHeaders.meta.filter(([name]) => isAttributeName(name));
  const meta = [...userMeta(record), ...amendedMeta({ meta: attributes }, pickAttributes(record, COPIED_ATTRIBUTES))];
  return { contentType: record.contentType, meta };
}

function areTagsCopied(request: S3Request): boolean {
  return request.header('x-amz-tagging-directive') !== 'REPLACE';
}

type CopiedBody =
  | { readonly kind: 'bytes'; readonly bytes: Buffer; readonly write: ObjectHeaders }
  | {
      readonly kind: 'stream';
      readonly write: ObjectHeaders & {
        readonly source: ReturnType<FoundObject['open']>;
        readonly expectedSize: number;
        readonly verify: () => null;
        readonly metaOfBody: () => Meta;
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
  const metaOfBody = (): Meta => {
    etag = md5.digest('hex');
    if (algorithm !== null && hasher !== null)
      checksum = checksumText({ algorithm, type: 'FULL_OBJECT', value: hasher.digest().toString('base64') });
    return attributesMeta({ etag, checksum });
  };
  const reader = found.open(range);
  if (range.length <= INLINE_BODY_BYTES_MAX) {
    const bytes = await collect(reader);
    update(bytes);
    const write = { ...headers, meta: [...headers.meta, ...metaOfBody()] };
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
  const write = { ...headers, source, expectedSize: range.length, verify: () => null, metaOfBody };
  // A rejected write leaves the reader open, and its read-ahead would count against the node's budget permanently.
  const outcome = await store({ kind: 'stream', write }).finally(() => reader.cancel());
  return { outcome, etag, checksum };
}

export function checksumNodes(text: string | null | undefined): readonly XmlNode[] {
  const checksum = parseChecksum(text ?? null);
  return checksum === null
    ? []
    : [
        [`Checksum${checksum.algorithm}`, checksum.value],
        ['ChecksumType', checksum.type],
      ];
}
