import type { LiveRecord } from '../../../common/domain/stored-object.ts';
import type { Authorization } from '../../../model/access/decision.ts';
import {
  withAttributes,
  getAttribute,
  isAttributeName,
  pickAttributes,
  getTags,
  getUserMetadata,
  type AttributeName,
} from '../../../model/objects/attributes.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import { parseChecksum } from '../../../model/objects/checksums.ts';
import { toS3WriteError, toS3Error } from '../../../model/objects/failures.ts';
import { ifUnchanged, type FoundObject } from '../../../model/objects/objects.ts';
import { S3Error } from '../../../model/objects/s3-error.ts';
import { isDeleteMarker, NULL_VERSION } from '../../../model/objects/versions.ts';
import { buildChecksumNodes, parseAlgorithm } from '../checksum-headers.ts';
import { parseWriteCondition } from '../conditions.ts';
import {
  openCopySource,
  parseCopySource,
  rejectCopyPayload,
  buildSourceVersionHeader,
  storeCopy,
} from '../copy-source.ts';
import { formatIsoDate } from '../dates.ts';
import { buildCipherHeaders, createObjectCipher } from '../encryption-headers.ts';
import {
  buildExpirationHeader,
  parseObjectHeaders,
  buildVersionHeader,
  type ObjectHeaders,
} from '../object-headers.ts';
import type { S3Request } from '../s3-request.ts';
import { parseTagQuery, TAGS_HEADER } from '../tag-document.ts';
import type { XmlNode } from '../xml.ts';
import { MAX_PUT_BYTES } from './put-object.ts';

/** The only attributes that a copy inherits. The others describe the source version or its internal state. */
const COPIED_ATTRIBUTES: readonly AttributeName[] = [
  'cache-control',
  'content-disposition',
  'content-encoding',
  'content-language',
  'expires',
];

const MAX_SELF_COPY_ATTEMPTS = 3;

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

export async function copyObject(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  await rejectCopyPayload(request);
  for (let i = 0; i < MAX_SELF_COPY_ATTEMPTS; i++) if (await tryCopy(request, authz, bucket)) return;
  throw new S3Error('SlowDown', 'The object was modified concurrently while being copied onto itself.');
}

/** Returns false, without responding, if the object changed while it was being copied onto itself. */
async function tryCopy(request: S3Request, authz: Authorization, bucket: Bucket): Promise<boolean> {
  const { condition: requestedCondition, isIfMatch } = parseWriteCondition(request);
  const current = await findCurrentForNullVersionCopy(request, authz);
  const source = await openCopySource(request);
  const { object: sourceObject, bucket: sourceBucket, key, versionId } = source;
  const directive = request.header('x-amz-metadata-directive') ?? 'COPY';
  const isMutableVersion = versionId === null || versionId === NULL_VERSION;
  const isSelfCopy = sourceBucket.name === bucket.name && key === request.key && isMutableVersion;
  const isUnchanged = directive === 'COPY' && SELF_COPY_HEADERS.every((name) => request.header(name) === null);
  if (isSelfCopy && isUnchanged && versionId === null)
    throw new S3Error(
      'InvalidRequest',
      "This copy request is illegal because it is trying to copy an object to itself without changing the object's " +
        'metadata, storage class, website redirect location or encryption attributes.',
    );
  if (sourceObject.size > MAX_PUT_BYTES)
    throw new S3Error('InvalidRequest', 'The copy source is larger than 5 GiB. Use UploadPartCopy.');
  const tags = areTagsCopied(request) ? getTags(sourceObject.record) : parseTagQuery(request.header(TAGS_HEADER) ?? '');
  if (areTagsCopied(request) && tags.length > 0)
    await request.authorize(
      versionId === null ? 's3:GetObjectTagging' : 's3:GetObjectVersionTagging',
      sourceBucket,
      key,
      versionId,
    );
  const headers = applyMetadataDirective(
    request,
    await parseObjectHeaders(request, authz, bucket, tags),
    sourceObject,
    directive,
  );
  const cipher = await createObjectCipher(request, authz, bucket);
  // As on AWS, a copy always has a checksum.
  const algorithm =
    parseAlgorithm(request.header('x-amz-checksum-algorithm')) ??
    parseChecksum(getAttribute(sourceObject.record, 'checksum'))?.algorithm ??
    'CRC64NVME';
  // A self-copy updates metadata. Make it conditional, so that it cannot undo a concurrent overwrite or delete.
  const target = current ?? sourceObject.record;
  const condition = isSelfCopy ? ifUnchanged(target, requestedCondition) : requestedCondition;
  if (condition === null)
    throw toS3WriteError(
      { kind: 'precondition-failed', current: isDeleteMarker(target) ? null : target.version },
      isIfMatch,
    );
  const { outcome, etag, checksum } = await storeCopy(sourceObject, algorithm, headers, (body) =>
    body.kind === 'bytes'
      ? request.store.objects.put(authz, { ...body.write, condition, cipher, body: body.bytes, opId: null })
      : request.store.objects.putStream(authz, { ...body.write, condition, cipher, opId: null }),
  );
  if (isSelfCopy && outcome.kind === 'precondition-failed') return false;
  if (outcome.kind !== 'stored') throw toS3WriteError(outcome, isIfMatch);
  const root: XmlNode = [
    'CopyObjectResult',
    [
      ['ETag', `"${etag}"`],
      ['LastModified', formatIsoDate(request.exchange.wallNow())],
      ...buildChecksumNodes(checksum),
    ],
  ];
  request.respondXml(root, [
    ...buildVersionHeader(outcome.versionId),
    ...buildSourceVersionHeader(source),
    ...buildCipherHeaders(cipher),
    ...buildExpirationHeader(request, bucket, headers, sourceObject.size),
  ]);
  return true;
}

/**
 * If the request copies the version with ID "null" onto its own key, returns the key's current version or delete
 * marker. Otherwise returns null. Call this before reading the source, so that a later overwrite fails the
 * precondition.
 */
async function findCurrentForNullVersionCopy(request: S3Request, authz: Authorization): Promise<LiveRecord | null> {
  const { bucketName, key, versionId } = parseCopySource(request.header('x-amz-copy-source') ?? '');
  if (bucketName !== request.bucket || key !== request.key || versionId !== NULL_VERSION) return null;
  const current = await request.store.objects.find(authz, null);
  if (current.kind === 'unavailable') throw toS3Error(current.code, current.detail);
  return current.kind === 'found' ? current.record : current.marker;
}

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
  const meta = [
    ...getUserMetadata(record),
    ...withAttributes({ meta: attributes }, pickAttributes(record, COPIED_ATTRIBUTES)),
  ];
  return { contentType: record.contentType, meta };
}

function areTagsCopied(request: S3Request): boolean {
  return request.header('x-amz-tagging-directive') !== 'REPLACE';
}
