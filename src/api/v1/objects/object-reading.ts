/**
 * GET and HEAD of an object. Preconditions are evaluated first, then the range. Inline bodies are sent in one write,
 * and large ones are streamed. The first chunk is read before the headers are sent, so an unreadable object yields a
 * 503. A later failure closes the connection, so a truncated body never appears complete.
 */
import { assertNever } from '../../../common/domain/assert.ts';
import type { ByteRange } from '../../../common/domain/object-operation.ts';
import type { Permit } from '../../../model/access/decision.ts';
import { userMeta } from '../../../model/objects/attributes.ts';
import type { ObjectStore } from '../../../model/objects/object-store.ts';
import type { FoundObject } from '../../../model/objects/objects.ts';
import { answerPieces } from './answer-pieces.ts';
import { byteRange, type RangeChoice } from './byte-range.ts';
import { entityTag, mismatchDetail } from '../../http/entity-tag.ts';
import type { Exchange } from '../../http/exchange.ts';
import { isRangeWanted, lastModified, readVerdict } from './read-conditions.ts';
import { rawQueryValue, strangeParameter } from '../../http/request-target.ts';

const WHOLE: RangeChoice = { kind: 'whole' };

export async function readObject(
  exchange: Exchange,
  store: ObjectStore,
  permit: Permit,
  query: string,
  method: 'GET' | 'HEAD',
): Promise<void> {
  const consistency = rawQueryValue(query, 'consistency') ?? 'linearizable';
  if (consistency !== 'linearizable' && consistency !== 'one')
    return exchange.refuse('DHT_ERR_REQUEST_INVALID', `Invalid consistency "${consistency}". Use linearizable or one.`);
  const outcome = await store.objects.get(permit, { consistency, wantBody: method === 'GET' });
  switch (outcome.kind) {
    case 'found':
      return await sendObject(exchange, outcome, method);
    case 'absent':
      return exchange.problem(
        'DHT_ERR_NOT_FOUND',
        strangeParameter(query, ['consistency']) === null
          ? 'The object does not exist.'
          : 'The object does not exist. If its name contains "?", encode it as %3F.',
      );
    case 'unavailable':
      return exchange.problem(outcome.code, outcome.detail);
    default:
      return assertNever(outcome);
  }
}

async function sendObject(exchange: Exchange, object: FoundObject, method: 'GET' | 'HEAD'): Promise<void> {
  const { headers } = exchange.req;
  const { size } = object;
  const { version } = object.record;
  const precondition = readVerdict(headers, version, exchange.wallNow());
  switch (precondition.kind) {
    case 'proceed':
      break;
    case 'not-modified':
      return exchange.answer(304, buildValidatorHeaders(exchange, object), null);
    case 'failed':
      return exchange.problem('DHT_ERR_PRECONDITION_FAILED', mismatchDetail(version, headers['if-match']), {
        currentEtag: entityTag(version),
      });
    case 'invalid':
      return exchange.refuse('DHT_ERR_REQUEST_INVALID', precondition.detail);
    default:
      return assertNever(precondition);
  }
  // Range applies only to GET.
  const selection = method === 'GET' && isRangeWanted(headers, version) ? byteRange(headers.range, size) : WHOLE;
  if (selection.kind === 'unsatisfiable')
    return exchange.problem('DHT_ERR_RANGE_NOT_SATISFIABLE', `The object has ${size} bytes.`, {
      headers: [['content-range', `bytes */${size}`]],
    });
  const range = selection.kind === 'part' ? selection.range : { offset: 0, length: size };
  const status = selection.kind === 'part' ? 206 : 200;
  const responseHeaders = buildObjectHeaders(exchange, object, range, selection);
  if (method === 'HEAD') return exchange.answer(status, responseHeaders, null);
  if (object.body === null) return await answerPieces(exchange, object, range, status, responseHeaders);
  exchange.sent(range.length);
  exchange.answer(
    status,
    responseHeaders,
    selection.kind === 'part' ? object.body.subarray(range.offset, range.offset + range.length) : object.body,
  );
}

function buildValidatorHeaders(exchange: Exchange, { record, isStalePossible }: FoundObject): string[] {
  const etag = entityTag(record.version);
  return [
    'etag',
    etag,
    'x-dht-version',
    etag.slice(1, -1),
    'last-modified',
    lastModified(record.version, exchange.wallNow()),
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
  selection: RangeChoice,
): string[] {
  const { size, sha256, record } = object;
  const headers = buildValidatorHeaders(exchange, object);
  headers.push('content-type', record.contentType, 'content-length', String(range.length), 'accept-ranges', 'bytes');
  // Repr-Digest covers the whole object, even in a partial response.
  if (sha256 !== null) headers.push('repr-digest', `sha-256=:${Buffer.from(sha256, 'hex').toString('base64')}:`);
  if (selection.kind === 'part')
    headers.push('content-range', `bytes ${range.offset}-${range.offset + range.length - 1}/${size}`);
  for (const [name, value] of userMeta(record)) headers.push(`x-dht-meta-${name}`, value);
  return headers;
}
