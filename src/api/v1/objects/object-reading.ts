/**
 * GET and HEAD of an object: conditions first, then a range, then the bytes. Inline bodies leave in one write; large
 * ones piece by piece. The first piece is read before the head is written, so an unreadable object is a clear 503; a
 * failure after that ends with a broken connection, never with a complete-looking short body.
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
    return exchange.refuse(
      'DHT_ERR_REQUEST_INVALID',
      `consistency is "${consistency}": allowed is linearizable or one.`,
    );
  const outcome = await store.objects.get(permit, { consistency, wantBody: method === 'GET' });
  switch (outcome.kind) {
    case 'found':
      return await answerFound(exchange, outcome, method);
    case 'absent':
      return exchange.problem(
        'DHT_ERR_NOT_FOUND',
        strangeParameter(query, ['consistency']) === null
          ? 'No object has this name.'
          : 'No object has this name. A "?" in a name is written %3F.',
      );
    case 'unavailable':
      return exchange.problem(outcome.code, outcome.detail);
    default:
      return assertNever(outcome);
  }
}

async function answerFound(exchange: Exchange, found: FoundObject, method: 'GET' | 'HEAD'): Promise<void> {
  const { headers } = exchange.req;
  const { size } = found;
  const { version } = found.record;
  const verdict = readVerdict(headers, version, exchange.wallNow());
  switch (verdict.kind) {
    case 'go-on':
      break;
    case 'not-modified':
      return exchange.answer(304, validators(exchange, found), null);
    case 'failed':
      return exchange.problem('DHT_ERR_PRECONDITION_FAILED', mismatchDetail(version, headers['if-match']), {
        currentEtag: entityTag(version),
      });
    case 'invalid':
      return exchange.refuse('DHT_ERR_REQUEST_INVALID', verdict.detail);
    default:
      return assertNever(verdict);
  }
  // A range is of GET alone.
  const choice = method === 'GET' && isRangeWanted(headers, version) ? byteRange(headers.range, size) : WHOLE;
  if (choice.kind === 'unsatisfiable')
    return exchange.problem('DHT_ERR_RANGE_NOT_SATISFIABLE', `The object has ${size} bytes.`, {
      headers: [['content-range', `bytes */${size}`]],
    });
  const range = choice.kind === 'part' ? choice.range : { offset: 0, length: size };
  const status = choice.kind === 'part' ? 206 : 200;
  const head = objectHeaders(exchange, found, range, choice);
  if (method === 'HEAD') return exchange.answer(status, head, null);
  if (found.body === null) return await answerPieces(exchange, found, range, status, head);
  exchange.sent(range.length);
  exchange.answer(
    status,
    head,
    choice.kind === 'part' ? found.body.subarray(range.offset, range.offset + range.length) : found.body,
  );
}

function validators(exchange: Exchange, { record, isStalePossible }: FoundObject): string[] {
  const etag = entityTag(record.version);
  return [
    'etag',
    etag,
    'x-dht-version',
    etag.slice(1, -1),
    'last-modified',
    lastModified(record.version, exchange.wallNow()),
    // A cache may keep it, but has to ask before it answers with it.
    'cache-control',
    'no-cache',
    'x-request-id',
    exchange.requestId,
    ...(isStalePossible ? ['x-dht-consistency', 'one'] : []),
  ];
}

function objectHeaders(exchange: Exchange, found: FoundObject, range: ByteRange, choice: RangeChoice): string[] {
  const { size, sha256, record } = found;
  const headers = validators(exchange, found);
  headers.push('content-type', record.contentType, 'content-length', String(range.length), 'accept-ranges', 'bytes');
  // Of the whole object, also with a part of it.
  if (sha256 !== null) headers.push('repr-digest', `sha-256=:${Buffer.from(sha256, 'hex').toString('base64')}:`);
  if (choice.kind === 'part')
    headers.push('content-range', `bytes ${range.offset}-${range.offset + range.length - 1}/${size}`);
  for (const [name, value] of userMeta(record)) headers.push(`x-dht-meta-${name}`, value);
  return headers;
}
