/** Buffers JSON and form documents within the memory budget, and verifies their payload hash. */
import { hash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { MAX_INLINE_BODY_BYTES } from '../../common/domain/limits.ts';
import { checkBodyGuard, collectBody, getContentLength, hasRequestBody, type BodyOutcome } from './body-collector.ts';
import { getContext } from './request-context.ts';
import { estimateDocumentBytes } from './request-memory.ts';

/** A request that waits for its body also holds its headers and its caller's policies. */
const PENDING_REQUEST_BYTES = 256 * 1024;

/**
 * Like `collectBody`, but first reserves the memory to buffer and parse the body. A small body of an anonymous client,
 * such as a sign-in, is bounded by its pending slot instead. Otherwise one that never arrives would delay all others.
 *
 * @throws DhtError DHT_ERR_OVERLOADED
 */
export async function collectDocument(
  req: IncomingMessage,
  res: ServerResponse,
  maxBytes: number,
): Promise<BodyOutcome> {
  if (hasRequestBody(req) && (maxBytes > MAX_INLINE_BODY_BYTES || !getContext(req).client.isAnonymous)) {
    const length = Math.min(getContentLength(req) ?? maxBytes, maxBytes);
    await getContext(req).memory.reserve(estimateDocumentBytes(length) + (req.complete ? 0 : PENDING_REQUEST_BYTES));
  }
  const outcome = await collectBody(req, res, maxBytes);
  if (outcome.kind !== 'body') return outcome;
  await getContext(req).waitToParse(outcome.bytes.length);
  return checkBodyGuard(req) ? outcome : { kind: 'aborted' };
}

/**
 * Like `collectDocument`, but also checks the body against the request's signature.
 *
 * @throws DhtError DHT_ERR_REQUEST_INVALID if the hash does not match or the body is aws-chunked.
 */
export async function collectSignedBody(
  req: IncomingMessage,
  res: ServerResponse,
  maxBytes: number,
): Promise<BodyOutcome> {
  const { payload } = getContext(req).identity;
  if (payload?.kind === 'chunked')
    throw new DhtError('DHT_ERR_REQUEST_INVALID', 'Only S3 supports aws-chunked bodies.');
  const body = await collectDocument(req, res, maxBytes);
  if (body.kind === 'body' && payload?.kind === 'hashed' && hash('sha256', body.bytes, 'hex') !== payload.sha256)
    throw new DhtError('DHT_ERR_REQUEST_INVALID', 'The body does not match x-amz-content-sha256.');
  return body;
}
