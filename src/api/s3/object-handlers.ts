import { hash } from 'node:crypto';
import type { Permit } from '../../model/access/decision.ts';
import type { ByteRange, WriteCondition } from '../../common/domain/object-operation.ts';
import { attributeOf, attributesMeta } from '../../model/objects/attributes.ts';
import type { Bucket } from '../../model/objects/bucket.ts';
import { checksumText, parseChecksum } from '../../model/objects/checksums.ts';
import { failedWrite, s3ErrorOf } from '../../model/objects/failures.ts';
import { isLocked } from '../../model/objects/object-lock.ts';
import type { FoundObject, ObjectPutOutcome } from '../../model/objects/objects.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import { PARTS_MAX } from '../../model/objects/uploads.ts';
import { isVersionId, NULL_VERSION, versionIdOf } from '../../model/objects/versions.ts';
import { PUBLISHED_HEADER_LIST } from '../http/browser-headers.ts';
import { answerPieces } from '../v1/objects/answer-pieces.ts';
import { byteRange } from '../v1/objects/byte-range.ts';
import { cipherHeaders, customerKey, newObjectCipher, refuseNewCipher } from './encryption-headers.ts';
import { deleteCondition, isRangeApplicable, readVerdict, writeCondition } from './conditions.ts';
import {
  answeredHeaders,
  checksumHeaders,
  expirationHeader,
  notModifiedHeaders,
  storedHeaders,
  versionHeader,
} from './object-headers.ts';
import type { S3Request } from './s3-request.ts';
import { headerOf } from './checksum-headers.ts';
import { UploadBody } from './upload-body.ts';

/** The S3 limit for a single PUT. Larger objects require a multipart upload. */
export const PUT_BYTES_MAX = 5 * 2 ** 30;

export async function putObject(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const { condition, isMatchWanted } = writeCondition(request);
  const headers = await storedHeaders(request, permit, bucket);
  const cipher = await newObjectCipher(request, permit, bucket);
  const body = UploadBody.forObject(request, PUT_BYTES_MAX);
  const outcome = await storeBody(request, permit, body, { ...headers, condition, cipher });
  if (outcome === null) return;
  if (outcome.kind !== 'stored') throw body.error ?? failedWrite(outcome, isMatchWanted);
  request.answer(200, [
    ...storedBodyHeaders(body),
    ...versionHeader(outcome.versionId),
    ...cipherHeaders(cipher),
    ...expirationHeader(request, bucket, headers, outcome.receipt.size),
  ]);
}

/** Returns the ETag and checksum response headers for a stored body. */
export function storedBodyHeaders(body: UploadBody): string[] {
  const { etag = '', checksum = null } = body.attributes();
  const parsed = parseChecksum(checksum);
  const checksumFields =
    parsed === null ? [] : [headerOf(parsed.algorithm), parsed.value, 'x-amz-checksum-type', parsed.type];
  return ['etag', `"${etag ?? ''}"`, ...checksumFields];
}

type PutOptions = Parameters<S3Request['store']['objects']['put']>[1];

/** Stores the request body. Returns null, having stored nothing, if the client disconnected. */
export async function storeBody(
  request: S3Request,
  permit: Permit,
  body: UploadBody,
  write: Pick<PutOptions, 'contentType' | 'meta' | 'condition' | 'cipher'>,
): Promise<ObjectPutOutcome | null> {
  const { exchange, store } = request;
  const { isAwaited } = exchange;
  const fields = { ...write, opId: null, isAwaited };
  if (body.isSmall) {
    const bytes = await body.collect();
    if (bytes === null) {
      exchange.metrics.aborted('upload');
      return null;
    }
    const sha256 = sha256Hex(bytes);
    const rejection = body.verify(() => sha256);
    if (rejection !== null) throw body.error ?? s3ErrorOf(rejection.code, rejection.detail);
    const meta = [...write.meta, ...attributesMeta(body.attributes())];
    return await store.objects.put(permit, { ...fields, meta, body: bytes, sha256 });
  }
  try {
    return await store.objects.putStream(permit, {
      ...fields,
      source: body,
      expectedSize: null,
      verify: body.verify,
      metaOfBody: () => attributesMeta(body.attributes()),
    });
  } finally {
    body.release();
  }
}

export async function getObject(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const { store, exchange } = request;
  const isHead = request.req.method === 'HEAD';
  const versionId = versionParameter(request);
  refuseNewCipher(request);
  checkReadInputs(request);
  const readOptions = { consistency: 'linearizable', wantBody: !isHead, customerKey: customerKey(request) } as const;
  const found = await store.objects.get(permit, readOptions, versionId);
  if (found.kind === 'unavailable') {
    // An invalid part number takes precedence over a missing SSE-C key.
    const metadata = request.query.has('partNumber') ? await store.objects.find(permit, versionId) : null;
    if (metadata?.kind === 'found') await selectPart(request, metadata);
    throw s3ErrorOf(found.code, found.detail);
  }
  if (found.kind === 'absent') throw absent(request, found.marker, versionId);
  const { record, size } = found;
  if (request.identity.isPresigned || request.principal.kind === 'anonymous')
    exchange.browserHeaders = PUBLISHED_HEADER_LIST;
  const result = readVerdict(request, record);
  if (result === 'not-modified') return request.answer(304, notModifiedHeaders(request, bucket, record));
  if (result === 'failed') throw failedWrite({ kind: 'precondition-failed', current: record.version });
  const part = await selectPart(request, found);
  const rangeHeader = isRangeApplicable(request, record) ? request.header('range') : null;
  const selection = part ?? byteRange(rangeHeader ?? undefined, size);
  if (selection.kind === 'unsatisfiable')
    throw new S3Error('InvalidRange', 'The requested range is not satisfiable', {
      details: { ActualObjectSize: String(size), RangeRequested: request.header('range') ?? '' },
      headers: ['content-range', `bytes */${size}`],
    });
  const range = selection.kind === 'part' ? selection.range : { offset: 0, length: size };
  const isPartial = selection.kind === 'part' && range.length > 0;
  const headers = [
    ...request.common(),
    ...answeredHeaders(request, bucket, record),
    ...(part !== null
      ? checksumHeaders(request, part.checksum)
      : isPartial
        ? []
        : checksumHeaders(request, attributeOf(record, 'checksum'))),
    'content-length',
    String(range.length),
  ];
  if (isPartial) headers.push('content-range', `bytes ${range.offset}-${range.offset + range.length - 1}/${size}`);
  if (part !== null && part.count > 0) headers.push('x-amz-mp-parts-count', String(part.count));
  await sendBody(request, found, range, isPartial ? 206 : 200, headers);
}

/** @throws S3Error InvalidRequest or InvalidArgument. */
function checkReadInputs(request: S3Request): void {
  const { query, principal } = request;
  // Otherwise anyone could craft a URL that serves a public image as an executable.
  if (principal.kind === 'anonymous' && query.keys().some((name) => name.startsWith('response-')))
    throw new S3Error('InvalidRequest', 'Request specific response headers cannot be used for anonymous GET requests.');
  if (request.number('partNumber', 0, 1, PARTS_MAX) > 0 && request.header('range') !== null)
    throw new S3Error('InvalidRequest', 'Cannot specify both Range header and partNumber query parameter.');
}

/** Parses the versionId parameter. Returns null if it is absent, which selects the current version. */
export function versionParameter({ query }: S3Request): string | null {
  const id = query.get('versionId');
  if (id === undefined) return null;
  if (!isVersionId(id))
    throw new S3Error('InvalidArgument', 'Invalid version id specified', {
      details: { ArgumentName: 'versionId', ArgumentValue: id },
    });
  return id;
}

/**
 * Builds the error for a missing object or version.
 *
 * @param marker - The delete marker that was found instead, if any.
 */
export function absent({ key }: S3Request, marker: FoundObject['record'] | null, versionId: string | null): S3Error {
  const headers =
    marker === null
      ? ['x-amz-delete-marker', 'false']
      : ['x-amz-delete-marker', 'true', 'x-amz-version-id', versionIdOf(marker)];
  if (marker !== null && versionId !== null)
    return new S3Error('MethodNotAllowed', 'The specified version is a delete marker.', { headers });
  return versionId === null
    ? new S3Error('NoSuchKey', 'The specified key does not exist.', { details: { Key: key }, headers })
    : new S3Error('NoSuchVersion', 'The specified version does not exist.', {
        details: { Key: key, VersionId: versionId },
      });
}

interface PartSelection {
  readonly kind: 'part';
  readonly range: ByteRange;
  /** Total number of parts; 0 if the object was not created by a multipart upload. */
  readonly count: number;
  readonly checksum: string | null;
}

/**
 * Resolves the partNumber parameter to a byte range. Returns null if it is absent.
 *
 * @throws S3Error InvalidPart.
 */
async function selectPart({ query, store }: S3Request, { record, size }: FoundObject): Promise<PartSelection | null> {
  const text = query.get('partNumber');
  if (text === undefined) return null;
  const id = attributeOf(record, 'parts');
  const manifest = id === null ? null : await store.parts.read(id);
  const number = Number(text);
  const invalidPart = new S3Error('InvalidPart', 'The requested part number is not satisfiable');
  if (manifest === null || !attributeOf(record, 'etag')?.includes('-')) {
    if (number !== 1) throw invalidPart;
    return { kind: 'part', range: { offset: 0, length: size }, count: 0, checksum: attributeOf(record, 'checksum') };
  }
  // Uploaded part numbers may have gaps, but clients download parts 1 to x-amz-mp-parts-count.
  const part = manifest.parts[number - 1];
  if (part === undefined) throw invalidPart;
  const offset = manifest.parts.slice(0, number - 1).reduce((bytes, previous) => bytes + previous.size, 0);
  const objectChecksum = parseChecksum(attributeOf(record, 'checksum'));
  const checksum =
    objectChecksum === null || part.checksum === null
      ? null
      : checksumText({ ...objectChecksum, value: part.checksum });
  return { kind: 'part', range: { offset, length: part.size }, count: manifest.parts.length, checksum };
}

async function sendBody(
  { exchange, req }: S3Request,
  found: FoundObject,
  range: ByteRange,
  status: number,
  headers: string[],
): Promise<void> {
  if (req.method === 'HEAD') return exchange.answer(status, headers, null);
  if (found.body !== null) {
    exchange.sent(range.length);
    return exchange.answer(status, headers, found.body.subarray(range.offset, range.offset + range.length));
  }
  await answerPieces(exchange, found, range, status, headers);
}

export async function deleteObject(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const versionId = versionParameter(request);
  const deleted = await deleteOne(request, permit, bucket, { versionId, condition: deleteCondition(request.header) });
  const headers: string[] = [];
  if (deleted.isMarker) headers.push('x-amz-delete-marker', 'true');
  request.answer(204, [...headers, ...versionHeader(deleted.versionId)]);
}

export interface Deleted {
  /** The ID of the deleted version or of the new delete marker, if any. */
  readonly versionId: string | null;
  readonly isMarker: boolean;
}

export async function deleteOne(
  request: S3Request,
  permit: Permit,
  bucket: Bucket,
  { versionId, condition }: { readonly versionId: string | null; readonly condition: WriteCondition },
): Promise<Deleted> {
  const { store, exchange } = request;
  if (versionId === null) {
    const outcome = await store.objects.delete(permit, { condition, opId: null, isAwaited: exchange.isAwaited });
    // A conditional delete of a missing object succeeds.
    if (outcome.kind === 'precondition-failed' && outcome.current === null) return { versionId: null, isMarker: false };
    if (outcome.kind !== 'deleted') throw failedWrite(outcome);
    const { marker = null } = outcome;
    return { versionId: marker, isMarker: marker !== null };
  }
  const isBypassed = request.flag('x-amz-bypass-governance-retention');
  if (isBypassed) await request.need('s3:BypassGovernanceRetention', bucket, permit.key, versionId);
  const now = exchange.wallNow();
  const mayDelete = (record: FoundObject['record']): boolean => !isLocked(record, now, isBypassed);
  const outcome = await store.objects.deleteVersion(permit, versionId, mayDelete, condition);
  if (outcome.kind === 'precondition-failed') throw failedWrite(outcome);
  if (outcome.kind === 'locked')
    throw new S3Error('AccessDenied', 'Access Denied because object protected by object lock.');
  const reportsVersionId = bucket.versioning !== 'off' || versionId !== NULL_VERSION;
  return { versionId: reportsVersionId ? versionId : null, isMarker: outcome.wasMarker };
}

function sha256Hex(bytes: Buffer): string {
  return hash('sha256', bytes, 'hex');
}
