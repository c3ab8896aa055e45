import type { ByteRange } from '../../../common/domain/object-operation.ts';
import type { Authorization } from '../../../model/access/decision.ts';
import { getAttribute } from '../../../model/objects/attributes.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import { encodeChecksum, parseChecksum } from '../../../model/objects/checksums.ts';
import { toS3WriteError, toS3Error } from '../../../model/objects/failures.ts';
import type { FoundObject } from '../../../model/objects/objects.ts';
import { S3Error } from '../../../model/objects/s3-error.ts';
import { MAX_PARTS } from '../../../model/objects/multipart-uploads.ts';
import { EMBEDDABLE_HEADER_LIST } from '../../http/browser-headers.ts';
import { streamObject } from '../../v1/objects/stream-object.ts';
import { resolveByteRange } from '../../v1/objects/byte-range.ts';
import { evaluateReadConditions, isRangeApplicable } from '../conditions.ts';
import { parseCustomerKey, rejectSseOnRead } from '../encryption-headers.ts';
import { buildChecksumHeaders, buildNotModifiedHeaders, buildObjectResponseHeaders } from '../object-headers.ts';
import { notFoundError, parseVersionId } from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';

/** Handles GetObject and HeadObject. */
export async function getObject(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const { store, exchange } = request;
  const isHead = request.req.method === 'HEAD';
  const versionId = parseVersionId(request);
  rejectSseOnRead(request);
  checkReadInputs(request);
  const readOptions = {
    consistency: 'linearizable',
    wantBody: !isHead,
    customerKey: parseCustomerKey(request),
  } as const;
  const lookup = await store.objects.get(authz, readOptions, versionId);
  if (lookup.kind === 'unavailable') {
    // An invalid part number takes precedence over a missing SSE-C key.
    const metadata = request.query.has('partNumber') ? await store.objects.find(authz, versionId) : null;
    if (metadata?.kind === 'found') await selectPart(request, metadata);
    throw toS3Error(lookup.code, lookup.detail);
  }
  if (lookup.kind === 'absent') throw notFoundError(request, lookup.marker, versionId);
  const { record, size } = lookup;
  if (request.identity.isPresigned || request.principal.kind === 'anonymous')
    exchange.browserHeaders = EMBEDDABLE_HEADER_LIST;
  const result = evaluateReadConditions(request, record);
  if (result === 'not-modified') return request.respond(304, buildNotModifiedHeaders(request, bucket, record));
  if (result === 'failed') throw toS3WriteError({ kind: 'precondition-failed', current: record.version });
  const part = await selectPart(request, lookup);
  const rangeHeader = isRangeApplicable(request, record) ? request.header('range') : null;
  const selection = part ?? resolveByteRange(rangeHeader ?? undefined, size);
  if (selection.kind === 'unsatisfiable')
    throw new S3Error('InvalidRange', 'The requested range is not satisfiable', {
      details: { ActualObjectSize: String(size), RangeRequested: request.header('range') ?? '' },
      headers: ['content-range', `bytes */${size}`],
    });
  const range = selection.kind === 'part' ? selection.range : { offset: 0, length: size };
  const isPartial = selection.kind === 'part' && range.length > 0;
  const headers = [
    ...request.getCommonHeaders(),
    ...buildObjectResponseHeaders(request, bucket, record),
    ...(part !== null
      ? buildChecksumHeaders(request, part.checksum)
      : isPartial
        ? []
        : buildChecksumHeaders(request, getAttribute(record, 'checksum'))),
    'content-length',
    String(range.length),
  ];
  if (isPartial) headers.push('content-range', `bytes ${range.offset}-${range.offset + range.length - 1}/${size}`);
  if (part !== null && part.count > 0) headers.push('x-amz-mp-parts-count', String(part.count));
  await sendBody(request, lookup, range, isPartial ? 206 : 200, headers);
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
  const manifestId = getAttribute(record, 'parts');
  const manifest = manifestId === null ? null : await store.manifests.read(manifestId);
  const number = Number(text);
  const invalidPart = new S3Error('InvalidPart', 'The requested part number is not satisfiable');
  if (manifest === null || !getAttribute(record, 'etag')?.includes('-')) {
    if (number !== 1) throw invalidPart;
    return { kind: 'part', range: { offset: 0, length: size }, count: 0, checksum: getAttribute(record, 'checksum') };
  }
  // Index by position: uploaded part numbers may have gaps, but clients request parts 1 to x-amz-mp-parts-count.
  const part = manifest.parts[number - 1];
  if (part === undefined) throw invalidPart;
  const offset = manifest.parts.slice(0, number - 1).reduce((bytes, previous) => bytes + previous.size, 0);
  const objectChecksum = parseChecksum(getAttribute(record, 'checksum'));
  const checksum =
    objectChecksum === null || part.checksum === null
      ? null
      : encodeChecksum({ ...objectChecksum, value: part.checksum });
  return { kind: 'part', range: { offset, length: part.size }, count: manifest.parts.length, checksum };
}

async function sendBody(
  { exchange, req }: S3Request,
  lookup: FoundObject,
  range: ByteRange,
  status: number,
  headers: string[],
): Promise<void> {
  if (req.method === 'HEAD') return exchange.respond(status, headers, null);
  if (lookup.body !== null) {
    exchange.recordSent(range.length);
    return exchange.respond(status, headers, lookup.body.subarray(range.offset, range.offset + range.length));
  }
  await streamObject(exchange, lookup, range, status, headers);
}
