/**
 * GET and HEAD of an object. Preconditions are evaluated first, then the range. Small bodies are sent in one write, and
 * large bodies are streamed. The first chunk is read before the headers are sent, so an unreadable object yields a 503.
 * A later failure closes the connection, so a truncated body never appears complete.
 */
import { assertNever } from '../../../common/domain/errors/assert.ts';
import type { ByteRange } from '../../../common/domain/registers/object-operation.ts';
import { getDigestAlgorithm, getDigestHex } from '../../../common/encoding/body-digest.ts';
import type { Authorization } from '../../../iam/access/decision.ts';
import type { ObjectModel } from '../../../model/object-model.ts';
import type { FoundObject } from '../../../model/objects/object-reader.ts';
import { createRangeResolver, expectsWholeBody, streamObject } from '../../http/bodies/stream-object.ts';
import { resolveByteRange, type RangeSelection } from '../../http/request/byte-range.ts';
import { formatHttpDate } from '../../http/request/http-date.ts';
import { formatEtag } from './entity-tag.ts';
import { toPreconditionProblem } from './object-problems.ts';
import type { RequestContext } from '../../http/request/request-context.ts';
import { matchesIfRange, evaluatePreconditions } from './read-conditions.ts';
import { getRawQueryValue, checkUnknownParameters } from '../../http/request/request-target.ts';
import { describeS3Input } from '../../http/request/s3-headers.ts';
import { S3_OPERATIONS } from '../../s3/s3-operations.ts';

const FULL_OBJECT: RangeSelection = { kind: 'whole' };
const REPRESENTATION_HEADERS = ['content-disposition', 'content-encoding', 'content-language'] as const;
const S3_READS = S3_OPERATIONS.filter(({ route }) => route.startsWith('GET /BUCKET/KEY'));

export async function readObject(
  context: RequestContext,
  store: ObjectModel,
  authz: Authorization,
  query: string,
  method: 'GET' | 'HEAD',
): Promise<void> {
  if ((getRawQueryValue(query, 'consistency') ?? 'linearizable') !== 'linearizable')
    return context.reject('DHT_ERR_REQUEST_INVALID', 'Every read is linearizable. Remove the "consistency" parameter.');
  const s3Parameter = query === '' ? undefined : new URLSearchParams(query).keys().find(isS3Parameter);
  if (s3Parameter !== undefined) return context.reject('DHT_ERR_REQUEST_INVALID', describeS3Input(s3Parameter));
  const object = await store.reader.get(authz, {
    wantBody: method === 'GET',
    versionId: null,
    customerKey: null,
    isPartial: context.req.headers.range !== undefined,
    readsWhole: expectsWholeBody(context.req),
    resolveRange: createRangeResolver(context.req),
  });
  if (object.kind === 'found') return await sendObject(context, object, method, store.clusterTime.getTimestamp());
  context.sendProblem(
    'DHT_ERR_NOT_FOUND',
    checkUnknownParameters(query, ['consistency']) === null
      ? 'No object has this name.'
      : 'No object has this name. If its name contains "?", encode it as %3F.',
  );
}

/** In S3, it selects another version, part or response. Unknown parameters are ignored, because they bust caches. */
function isS3Parameter(name: string): boolean {
  return S3_READS.some(({ inputs }) => inputs.has(`?${name}`));
}

async function sendObject(
  context: RequestContext,
  object: FoundObject,
  method: 'GET' | 'HEAD',
  nowMs: number,
): Promise<void> {
  const { headers } = context.req;
  const { size } = object.version.content;
  const precondition = evaluatePreconditions(headers, object, nowMs);
  switch (precondition.kind) {
    case 'proceed':
      break;
    case 'not-modified':
      return context.respond(304, buildValidatorHeaders(context, object), null);
    case 'failed': {
      const { code, detail, ...fields } = toPreconditionProblem(object, headers['if-match']);
      return context.sendProblem(code, detail, fields);
    }
    case 'invalid':
      return context.reject('DHT_ERR_REQUEST_INVALID', precondition.detail);
    default:
      return assertNever(precondition);
  }
  // Range applies only to GET.
  const selection =
    method === 'GET' && matchesIfRange(headers, object) ? resolveByteRange(headers.range, size) : FULL_OBJECT;
  if (selection.kind === 'unsatisfiable')
    return context.sendProblem('DHT_ERR_RANGE_NOT_SATISFIABLE', `The object has ${size} bytes.`, {
      headers: [['content-range', `bytes */${size}`]],
    });
  const range = selection.kind === 'part' ? selection.range : { offset: 0, length: size };
  const status = selection.kind === 'part' ? 206 : 200;
  const responseHeaders = buildObjectHeaders(context, object, range, selection);
  if (method === 'HEAD') return context.respond(status, responseHeaders, null);
  if (object.body === null) return await streamObject(context, object, range, status, responseHeaders);
  context.recordSent(range.length);
  context.respond(
    status,
    responseHeaders,
    selection.kind === 'part' ? object.body.subarray(range.offset, range.offset + range.length) : object.body,
  );
}

function buildValidatorHeaders(context: RequestContext, { version, revision }: FoundObject): string[] {
  // By default, caches may store the response but must revalidate it.
  const { 'cache-control': cacheControl = 'no-cache', expires } = version.metadata.headers;
  return [
    ...['etag', formatEtag(version), 'x-dht-version', revision, 'last-modified', formatHttpDate(version.modifiedMs)],
    ...['cache-control', cacheControl],
    ...(expires === undefined ? [] : ['expires', expires]),
    'x-request-id',
    context.requestId,
  ];
}

function formatReprDigest(digest: string): string {
  const name = getDigestAlgorithm(digest) === 'SHA256' ? 'sha-256' : 'blake3';
  return `${name}=:${Buffer.from(getDigestHex(digest), 'hex').toString('base64')}:`;
}

function buildObjectHeaders(
  context: RequestContext,
  object: FoundObject,
  range: ByteRange,
  selection: RangeSelection,
): string[] {
  const { digest } = object;
  const { content, metadata } = object.version;
  const headers = buildValidatorHeaders(context, object);
  headers.push('content-type', metadata.contentType, 'accept-ranges', 'bytes');
  // Repr-Digest covers the whole object, even in a partial response.
  if (digest !== null) headers.push('repr-digest', formatReprDigest(digest));
  if (selection.kind === 'part')
    headers.push('content-range', `bytes ${range.offset}-${range.offset + range.length - 1}/${content.size}`);
  for (const name of REPRESENTATION_HEADERS) {
    const value = metadata.headers[name];
    if (value !== undefined) headers.push(name, value);
  }
  for (const [name, value] of metadata.user) headers.push(`x-dht-meta-${name}`, value);
  // Node.js corrupts a non-ASCII Content-Disposition that follows this header.
  headers.push('content-length', String(range.length));
  return headers;
}
