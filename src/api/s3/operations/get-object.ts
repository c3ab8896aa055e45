import { ModelError } from '../../../common/domain/errors/model-error.ts';
import type { ByteRange } from '../../../common/domain/registers/object-operation.ts';
import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import type { FoundObject } from '../../../model/objects/object-reader.ts';
import type { Checksum } from '../../../model/records/checksums.ts';
import type { ObjectContent } from '../../../model/records/object-version.ts';
import { MAX_PARTS } from '../../../model/uploads/uploads.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { resolveByteRange } from '../../http/request/byte-range.ts';
import { streamObject } from '../../http/bodies/stream-object.ts';
import { buildChecksumHeaders } from '../checksum-headers.ts';
import { createPreconditionFailedError, evaluateReadConditions, isRangeApplicable } from '../conditions.ts';
import { rejectSseOnRead } from '../encryption-headers.ts';
import { buildNotModifiedHeaders, buildObjectResponseHeaders, buildReplicationHeader } from '../object-headers.ts';
import { openVersion, parseRequestedVersionId, readObjectParts, revealPartChecksum } from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';

/** Handles GetObject and HeadObject. */
export async function getObject(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  rejectSseOnRead(request);
  checkReadInputs(request);
  const lookup = await (request.query.has('partNumber') ? openPart(request, authz) : openObject(request, authz));
  if (request.identity.isPresigned || request.principal.kind === 'anonymous')
    await relaxSandbox(request, bucket, lookup);
  await sendObject(request, bucket, lookup);
}

async function relaxSandbox(
  { context, query, service }: S3Request,
  bucket: Bucket,
  { version }: FoundObject,
): Promise<void> {
  // A reader must not be able to turn an object into a page, such as a text file or an attachment.
  const hasOverride = query.keys().some((name) => name.startsWith('response-'));
  const contentType = query.get('response-content-type') ?? version.metadata.contentType ?? '';
  await service.sandbox?.relax(context, hasOverride ? null : bucket, contentType);
}

/**
 * Responds with an opened object, according to the request's conditions and range.
 *
 * @param wholeStatus - The status if the whole object is sent.
 */
export async function sendObject(
  request: S3Request,
  bucket: Bucket,
  lookup: FoundObject,
  wholeStatus = 200,
): Promise<void> {
  const { version } = lookup;
  const { size } = version.content;
  const result = evaluateReadConditions(request, version);
  if (result === 'not-modified') return request.respond(304, buildNotModifiedHeaders(request, bucket, version));
  if (result === 'failed') throw createPreconditionFailedError();
  const part = request.query.has('partNumber') ? await selectPart(request, lookup) : null;
  const rangeHeader = isRangeApplicable(request, version) ? request.header('range') : null;
  const selection = part ?? resolveByteRange(rangeHeader ?? undefined, size);
  if (selection.kind === 'unsatisfiable')
    throw new S3Error('InvalidRange', 'The requested range is not satisfiable', {
      details: { ActualObjectSize: String(size), RangeRequested: request.header('range') ?? '' },
      headers: ['content-range', `bytes */${size}`],
    });
  const range = selection.kind === 'part' ? selection.range : { offset: 0, length: size };
  const isPartial = selection.kind === 'part' && range.length > 0;
  const checksum = part !== null ? part.checksum : isPartial ? null : version.content.checksum;
  const headers = buildObjectResponseHeaders(request, bucket, version);
  if (bucket.replication !== null) headers.push(...buildReplicationHeader(request, bucket, lookup));
  headers.push(...request.getCommonHeaders());
  if (isChecksumRequested(request)) headers.push(...buildChecksumHeaders(checksum));
  headers.push('content-length', String(range.length));
  if (isPartial) headers.push('content-range', `bytes ${range.offset}-${range.offset + range.length - 1}/${size}`);
  if (part !== null && part.count > 0) headers.push('x-amz-mp-parts-count', String(part.count));
  const { context, req } = request;
  const status = isPartial ? 206 : wholeStatus;
  if (req.method === 'HEAD') return context.respond(status, headers, null);
  if (lookup.body === null) return await streamObject(context, lookup, range, status, headers);
  context.recordSent(range.length);
  context.respond(status, headers, lookup.body.subarray(range.offset, range.offset + range.length));
}

function openObject(request: S3Request, authz: Authorization): Promise<FoundObject> {
  return openVersion(request, authz, request.req.method !== 'HEAD');
}

async function openPart(request: S3Request, authz: Authorization): Promise<FoundObject> {
  try {
    return await openObject(request, authz);
  } catch (error) {
    // An invalid part number takes precedence over a missing SSE-C key.
    if (error instanceof ModelError && error.code === 'InvalidRequest') {
      const found = await request.store.reader.find(authz, parseRequestedVersionId(request));
      if (found.kind === 'found') parsePartNumber(request, found.version.content);
    }
    throw error;
  }
}

function isChecksumRequested(request: S3Request): boolean {
  return request.header('x-amz-checksum-mode')?.toUpperCase() === 'ENABLED';
}

/** @throws S3Error InvalidRequest or InvalidArgument. */
function checkReadInputs(request: S3Request): void {
  const { query, principal } = request;
  // Response header overrides would let anyone craft a URL that serves a public image as an executable.
  if (principal.kind === 'anonymous' && query.keys().some((name) => name.startsWith('response-')))
    throw new S3Error('InvalidRequest', 'Request specific response headers cannot be used for anonymous GET requests.');
  if (request.parseIntegerParameter('partNumber', 0, 1, MAX_PARTS) > 0 && request.header('range') !== null)
    throw new S3Error('InvalidRequest', 'Cannot specify both Range header and partNumber query parameter.');
}

interface PartSelection {
  readonly kind: 'part';
  readonly range: ByteRange;
  /** Total number of parts; 0 if the object was not created by a multipart upload. */
  readonly count: number;
  readonly checksum: Checksum | null;
}

/** @throws S3Error InvalidPart unless the object has this part. An object without parts counts as one part. */
function parsePartNumber({ query }: S3Request, { data }: ObjectContent): number {
  const number = Number(query.get('partNumber'));
  if (number >= 1 && number <= Math.max(data.kind === 'upload' ? data.partCount : 0, 1)) return number;
  throw new S3Error('InvalidPart', 'The requested part number is not satisfiable');
}

/** Resolves the partNumber parameter to a byte range. */
async function selectPart(request: S3Request, object: FoundObject): Promise<PartSelection> {
  const { content } = object.version;
  const number = parsePartNumber(request, content);
  const parts = await readObjectParts(request, object);
  // Index by position: uploaded part numbers may have gaps, but clients request parts 1 to x-amz-mp-parts-count.
  const part = parts[number - 1];
  if (part === undefined)
    return { kind: 'part', range: { offset: 0, length: content.size }, count: 0, checksum: content.checksum };
  const offset = parts.slice(0, number - 1).reduce((bytes, previous) => bytes + previous.size, 0);
  const value = revealPartChecksum(object, part);
  const checksum = content.checksum === null || value === null ? null : { ...content.checksum, value };
  return { kind: 'part', range: { offset, length: part.size }, count: parts.length, checksum };
}
