/** Verifies the payload hash of signed requests to the JSON routes of /v1 and the admin port. */
import { hash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { collectBody, type BodyOutcome } from './body-collector.ts';
import { getContext } from './request-context.ts';

/**
 * Like `collectBody`, but also checks the body against the request's signature.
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
  const body = await collectBody(req, res, maxBytes);
  if (body.kind === 'body' && payload?.kind === 'hashed' && hash('sha256', body.bytes, 'hex') !== payload.sha256)
    throw new DhtError('DHT_ERR_REQUEST_INVALID', 'The body does not match x-amz-content-sha256.');
  return body;
}
