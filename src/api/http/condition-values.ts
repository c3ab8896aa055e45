/** Condition key values for bucket policy evaluation. Source: [IAM] "AWS global condition context keys". */
import type { ConditionValues } from '../../model/access/policy.ts';
import { hasRequestBody } from './body-collector.ts';
import type { Exchange } from './exchange.ts';
import { getRemoteClient } from './remote-client.ts';
import { UNSIGNED, type Payload } from './signature.ts';

/**
 * Returns a lookup for the condition keys that every request has. Other keys are delegated to `fallback`.
 *
 * @param payload - How the signature covers the body, or null if the request is unsigned.
 */
export function createConditionValues(
  exchange: Pick<Exchange, 'req' | 'wallNow'>,
  payload: Payload | null,
  fallback: ConditionValues,
): ConditionValues {
  const { headers } = exchange.req;
  return (key) => {
    switch (key) {
      case 'aws:CurrentTime':
        return [new Date(exchange.wallNow()).toISOString()];
      case 'aws:EpochTime':
        return [String(Math.floor(exchange.wallNow() / 1000))];
      case 'aws:SourceIp':
        return toValueList(getRemoteClient(exchange.req).address);
      case 'aws:SecureTransport':
        return [String(getRemoteClient(exchange.req).scheme === 'https')];
      case 'aws:Referer':
        return toValueList(headers.referer);
      case 'aws:UserAgent':
        return toValueList(headers['user-agent']);
      case 's3:x-amz-content-sha256':
        return toValueList(getPayloadHash(exchange.req, payload));
      default:
        return fallback(key);
    }
  };
}

/** The header alone proves nothing: it is verified only if the request is signed, and a form field never is. */
function getPayloadHash(req: Exchange['req'], payload: Payload | null): string | string[] | undefined {
  const header = req.headers['x-amz-content-sha256'];
  if (payload?.kind === 'hashed') return payload.sha256;
  if (payload?.kind === 'chunked') return header;
  return header === UNSIGNED || hasRequestBody(req) ? UNSIGNED : undefined;
}

export function toValueList(value: string | readonly string[] | null | undefined): readonly string[] {
  return value === undefined || value === null ? [] : typeof value === 'string' ? [value] : value;
}
