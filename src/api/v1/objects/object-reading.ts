/**
 * GET and HEAD of an object. Preconditions are evaluated first, then the range. Small bodies are sent in one write, and
 * large bodies are streamed. The first chunk is read before the headers are sent, so an unreadable object yields a 503.
 * A later failure closes the connection, so a truncated body never appears complete.
 *
 * `consistency=one` reads from a single replica and may return stale data.
 */
import { assertNever } from '../../../common/domain/assert.ts';
import type { ByteRange } from '../../../common/domain/object-operation.ts';
import type { Authorization } from '../../../model/access/decision.ts';
import { getUserMetadata } from '../../../model/objects/attributes.ts';
import type { ObjectModel } from '../../../model/objects/object-model.ts';
import type { FoundObject } from '../../../model/objects/objects.ts';
import { streamObject } from './stream-object.ts';
import { resolveByteRange, type RangeSelection } from './byte-range.ts';
import { formatEntityTag, describeEtagMismatch } from '../../http/entity-tag.ts';
import type { Exchange } from '../../http/exchange.ts';
import { matchesIfRange, formatLastModified, evaluatePreconditions } from './read-conditions.ts';
import { getRawQueryValue, checkUnknownParameters } from '../../http/request-target.ts';

const FULL_OBJECT: RangeSelection = { kind: 'whole' };

export async function readObject(
  exchange: Exchange,
  store: ObjectModel,
  authz: Authorization,
  query: string,
  method: 'GET' | 'HEAD',
): Promise<void> {
  const consistency = getRawQueryValue(query, 'consistency') ?? 'linearizable';
  if (consistency !== 'linearizable' && consistency !== 'one')
    return exchange.reject('DHT_ERR_REQUEST_INVALID', `Invalid consistency "${consistency}". Use linearizable or one.`);
  const outcome = await store.objects.get(authz, { consistency, wantBody: method === 'GET' });
  switch (outcome.kind) {
    case 'found':
      return await sendObject(exchange, outcome, method);
    case 'absent':
      return exchange.sendProblem(
        'DHT_ERR_NOT_FOUND',
        checkUnknownParameters(query, ['consistency']) === null
          ? 'No object has this name.'
          : 'No object has this name. If its name contains "?", encode it as %3F.',
      );
    case 'unavailable':
      return exchange.sendProblem(outcome.code, outcome.detail);
    default:
      return assertNever(outcome);
  }
}

async function sendObject(exchange: Exchange, object: FoundObject, method: 'GET' | 'HEAD'): Promise<void> {
  const { headers } = exchange.req;
  const { size } = object;
  const { version } = object.record;
  const precondition = evaluatePreconditions(headers, version, exchange.wallNow());
  switch (precondition.kind) {
    case 'proceed':
      break;
    case 'not-modified':
      return exchange.respond(304, buildValidatorHeaders(exchange, object), null);
    case 'failed':
      return exchange.sendProblem('DHT_ERR_PRECONDITION_FAILED', describeEtagMismatch(version, headers['if-match']), {
        currentEtag: formatEntityTag(version),
      });
    case 'invalid':
      return exchange.reject('DHT_ERR_REQUEST_INVALID', precondition.detail);
    default:
      return assertNever(precondition);
  }
  // Range applies only to GET.
  const selection =
    method === 'GET' && matchesIfRange(headers, version) ? resolveByteRange(headers.range, size) : FULL_OBJECT;
  if (selection.kind === 'unsatisfiable')
    return exchange.sendProblem('DHT_ERR_RANGE_NOT_SATISFIABLE', `The object has ${size} bytes.`, {
      headers: [['content-range', `bytes */${size}`]],
    });
  const range = selection.kind === 'part' ? selection.range : { offset: 0, length: size };
  const status = selection.kind === 'part' ? 206 : 200;
  const responseHeaders = buildObjectHeaders(exchange, object, range, selection);
  if (method === 'HEAD') return exchange.respond(status, responseHeaders, null);
  if (object.body === null) return await streamObject(exchange, object, range, status, responseHeaders);
  exchange.recordSent(range.length);
  exchange.respond(
    status,
    responseHeaders,
    selection.kind === 'part' ? object.body.subarray(range.offset, range.offset + range.length) : object.body,
  );
}

function buildValidatorHeaders(exchange: Exchange, { record, isStalePossible }: FoundObject): string[] {
  const etag = formatEntityTag(record.version);
  return [
    'etag',
    etag,
    'x-dht-version',
    etag.slice(1, -1),
    'last-modified',
    formatLastModified(record.version, exchange.wallNow()),
    // Caches may store the response, but must revalidate it.
    'cache-control',
    'no-cache',
    'x-request-id',
    exchange.requestId,
    ...(isStalePossible ? ['x-dht-consistency', 'one'] : []),
  ];
}

function buildObjectHeaders(
  exchange: Exchange,
  object: FoundObject,
  range: ByteRange,
  selection: RangeSelection,
): string[] {
  const { size, sha256, record } = object;
  const headers = buildValidatorHeaders(exchange, object);
  headers.push('content-type', record.contentType, 'content-length', String(range.length), 'accept-ranges', 'bytes');
  // Repr-Digest covers the whole object, even in a partial response.
  if (sha256 !== null) headers.push('repr-digest', `sha-256=:${Buffer.from(sha256, 'hex').toString('base64')}:`);
  if (selection.kind === 'part')
    headers.push('content-range', `bytes ${range.offset}-${range.offset + range.length - 1}/${size}`);
  for (const [name, value] of getUserMetadata(record)) headers.push(`x-dht-meta-${name}`, value);
  return headers;
}
