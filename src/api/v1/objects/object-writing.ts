/**
 * PUT and DELETE of an object. A body with a small Content-Length is buffered, which is faster. Any other body is
 * streamed.
 *
 * Invariants: an oversized body of known length is rejected before it is read. A truncated body, or one with a digest
 * mismatch, never becomes visible. Every failed write reports whether it may have been applied.
 */
import { MAX_INLINE_BODY_BYTES } from '../../../common/domain/limits.ts';
import type { Authorization } from '../../../model/access/decision.ts';
import type { ObjectModel } from '../../../model/objects/object-model.ts';
import type { ObjectPutOutcome } from '../../../model/objects/objects.ts';
import type { Payload } from '../../http/signature.ts';
import { getContentLength, collectBody } from '../../http/body-collector.ts';
import { DigestCheck, findDigestMismatch } from './body-digest.ts';
import type { Exchange } from '../../http/exchange.ts';
import { RequestBody } from './request-body.ts';
import { parsePutHeaders, parseWriteHeaders, type PutHeaders } from './write-headers.ts';

/** Handles PUT. `payload` describes how the signature covers the body, and is null for an unsigned request. */
export async function putObject(
  exchange: Exchange,
  store: ObjectModel,
  authz: Authorization,
  payload: Payload | null,
  maxBytes: number,
): Promise<void> {
  const { req } = exchange;
  const parsedHeaders = parsePutHeaders(req.headers, exchange.user);
  if (typeof parsedHeaders === 'string') return exchange.reject('DHT_ERR_REQUEST_INVALID', parsedHeaders);
  const headers = payload?.kind === 'hashed' ? withSignedDigest(parsedHeaders, payload.sha256) : parsedHeaders;
  const length = getContentLength(req);
  if (length === null && req.headers['transfer-encoding'] === undefined)
    return exchange.reject('DHT_ERR_LENGTH_REQUIRED', 'Content-Length or Transfer-Encoding is required.');
  if (length !== null && length > maxBytes) return rejectTooLarge(exchange, `Content-Length is ${length}`, maxBytes);
  if (length !== null && length <= MAX_INLINE_BODY_BYTES) await putBuffered(exchange, store, authz, headers);
  else await putStreamed(exchange, store, authz, headers, length, maxBytes);
}

export async function deleteObject(exchange: Exchange, store: ObjectModel, authz: Authorization): Promise<void> {
  const headers = parseWriteHeaders(exchange.req.headers, 'DELETE', exchange.user);
  if (typeof headers === 'string') return exchange.reject('DHT_ERR_REQUEST_INVALID', headers);
  const outcome = await store.objects.delete(authz, {
    condition: headers.condition,
    ...headers.identity,
    isClientWaiting: exchange.isClientWaiting,
  });
  if (outcome.kind !== 'deleted') return exchange.sendWriteFailure(outcome);
  if (outcome.marker !== undefined) exchange.audit?.set({ createdVersionId: outcome.marker, deleteMarker: true });
  exchange.respond(204, ['x-request-id', exchange.requestId], null);
}

async function putBuffered(
  exchange: Exchange,
  store: ObjectModel,
  authz: Authorization,
  headers: PutHeaders,
): Promise<void> {
  const body = await collectBody(exchange.req, exchange.res, MAX_INLINE_BODY_BYTES);
  if (body.kind !== 'body') return exchange.metrics.recordAbort('upload');
  exchange.recordReceived(body.bytes.length);
  const mismatch = findDigestMismatch(body.bytes, headers.digests);
  if (mismatch !== null) return exchange.reject('DHT_ERR_DIGEST_MISMATCH', mismatch);
  const { contentType, meta, condition, identity } = headers;
  sendPutResponse(
    exchange,
    await store.objects.put(authz, {
      body: body.bytes,
      contentType,
      meta,
      condition,
      ...identity,
      isClientWaiting: exchange.isClientWaiting,
    }),
  );
}

async function putStreamed(
  exchange: Exchange,
  store: ObjectModel,
  authz: Authorization,
  headers: PutHeaders,
  expectedSize: number | null,
  maxBytes: number,
): Promise<void> {
  const { contentType, meta, condition, identity } = headers;
  const digestCheck = new DigestCheck(headers.digests);
  const source = new RequestBody(exchange.req, exchange.res, {
    maxBytes,
    onBytes: (bytes) => {
      digestCheck.update(bytes);
      exchange.recordReceived(bytes.length);
    },
  });
  const verify = (): { code: 'DHT_ERR_DIGEST_MISMATCH'; detail: string } | null => {
    const detail = digestCheck.findMismatch();
    return detail === null ? null : { code: 'DHT_ERR_DIGEST_MISMATCH', detail };
  };
  let outcome: ObjectPutOutcome | null = null;
  try {
    outcome = await store.objects.putStream(authz, {
      source,
      expectedSize,
      verify,
      contentType,
      meta,
      condition,
      ...identity,
      isClientWaiting: exchange.isClientWaiting,
    });
  } catch (error) {
    if (source.failure === null) throw error;
  } finally {
    source.detach();
  }
  if (source.failure === 'aborted') return exchange.metrics.recordAbort('upload');
  if (source.failure === 'too-large' || outcome === null)
    return rejectTooLarge(exchange, 'The body is too large', maxBytes);
  sendPutResponse(exchange, outcome);
}

function sendPutResponse(exchange: Exchange, outcome: ObjectPutOutcome): void {
  if (outcome.kind !== 'stored') return exchange.sendWriteFailure(outcome);
  // The receipt describes the stored object and its replicas.
  const { receipt } = outcome;
  exchange.audit?.set({ createdVersionId: outcome.versionId });
  const responseBody = Buffer.from(`${JSON.stringify(receipt)}\n`);
  exchange.respond(
    outcome.isCreated ? 201 : 200,
    [
      'content-type',
      'application/json',
      'content-length',
      String(responseBody.length),
      'etag',
      receipt.etag,
      'x-dht-version',
      receipt.version,
      'x-request-id',
      exchange.requestId,
    ],
    responseBody,
  );
}

function rejectTooLarge(exchange: Exchange, reason: string, maxBytes: number): void {
  exchange.metrics.recordRejection('too_large');
  exchange.reject('DHT_ERR_TOO_LARGE', `${reason}. The maximum object size is ${maxBytes} bytes.`);
}

/** Adds the signed payload hash to the digests, so that the signature cannot be reused for another body. */
function withSignedDigest(headers: PutHeaders, sha256: string): PutHeaders {
  const base64 = Buffer.from(sha256, 'hex').toString('base64');
  return { ...headers, digests: [...headers.digests, { header: 'x-amz-content-sha256', algorithm: 'sha256', base64 }] };
}
