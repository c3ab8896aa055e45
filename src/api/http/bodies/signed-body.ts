/** Buffers JSON and form documents within the memory budget, and verifies their digests. */
import { hash } from 'node:crypto';
import type { HttpRequest, HttpResponse } from '../../../common/ports/http-exchange.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { MAX_INLINE_BODY_BYTES } from '../../../common/domain/limits.ts';
import { checkBodyGuard, collectBody, getContentLength, hasRequestBody, type BodyOutcome } from './body-collector.ts';
import { getContext } from '../request/request-context.ts';
import { estimateDocumentBytes } from '../admission/request-memory.ts';
import { SHA256, UNSIGNED } from '../auth/signature.ts';

/** A request that waits for its body also holds its headers and its caller's policies. */
const PENDING_REQUEST_BYTES = 256 * 1024;

/**
 * Like `collectBody`, but first reserves the memory to buffer and parse the body. A small body of an anonymous client,
 * such as a sign-in, is bounded by its pending slot instead. Otherwise one that never arrives would delay all others.
 *
 * @throws DhtError DHT_ERR_OVERLOADED
 */
export async function collectDocument(req: HttpRequest, res: HttpResponse, maxBytes: number): Promise<BodyOutcome> {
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
 * Like `collectDocument`, but also checks the body against x-amz-content-sha256 and Content-MD5.
 *
 * @throws DhtError DHT_ERR_REQUEST_INVALID if a digest does not match or the body is aws-chunked.
 */
export async function collectSignedBody(req: HttpRequest, res: HttpResponse, maxBytes: number): Promise<BodyOutcome> {
  if (declaresAwsChunked(req)) throw new DhtError('DHT_ERR_REQUEST_INVALID', 'Only S3 supports aws-chunked bodies.');
  const [sha256, md5] = [getDeclaredSha256(req), req.headers['content-md5']];
  const body = await collectDocument(req, res, maxBytes);
  if (body.kind !== 'body') return body;
  if (sha256 !== null && hash('sha256', body.bytes, 'hex') !== sha256)
    throw new DhtError('DHT_ERR_REQUEST_INVALID', 'The body does not match x-amz-content-sha256.');
  if (md5 !== undefined && hash('md5', body.bytes, 'base64') !== md5)
    throw new DhtError('DHT_ERR_REQUEST_INVALID', 'The body does not match Content-MD5.');
  return body;
}

export function declaresAwsChunked({ headers }: HttpRequest): boolean {
  return String(headers['x-amz-content-sha256']).startsWith('STREAMING-');
}

/**
 * Returns the hex SHA-256 that the body must have, whether or not a signature covers it, or null if there is none.
 *
 * @throws DhtError DHT_ERR_REQUEST_INVALID if x-amz-content-sha256 is malformed.
 */
export function getDeclaredSha256(req: HttpRequest): string | null {
  const { payload } = getContext(req).identity;
  if (payload?.kind === 'hashed') return payload.sha256;
  return declaresAwsChunked(req) ? null : parseSha256(req.headers['x-amz-content-sha256']?.toString());
}

/** Like `getDeclaredSha256`, for the value of a header or form field. */
export function parseSha256(text = ''): string | null {
  if (text === '' || text === UNSIGNED) return null;
  if (SHA256.test(text.toLowerCase())) return text.toLowerCase();
  throw new DhtError('DHT_ERR_REQUEST_INVALID', `x-amz-content-sha256 must be a hex SHA-256 or ${UNSIGNED}.`);
}
