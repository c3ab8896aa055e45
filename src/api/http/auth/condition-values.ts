/** Condition key values for bucket policy evaluation. Source: [IAM] "AWS global condition context keys". */
import { decodeHeaderText } from '../../../common/domain/http/header-text.ts';
import type { ConditionValues } from '../../../iam/access/policy.ts';
import { isUnauthenticated } from '../../../iam/access/principal.ts';
import { hasRequestBody } from '../bodies/body-collector.ts';
import type { RequestContext } from '../request/request-context.ts';
import { UNSIGNED } from './signature.ts';

/**
 * Returns a lookup for the condition keys that every request has. Other keys are delegated to `fallback`.
 */
export function createConditionValues(context: RequestContext, fallback: ConditionValues): ConditionValues {
  const { headers } = context.req;
  // Decoded once: a policy can have a thousand variables, and a batch a thousand keys.
  let referer: readonly string[] | undefined;
  let userAgent: readonly string[] | undefined;
  return (key) => {
    switch (key) {
      case 'aws:CurrentTime':
        return [new Date(context.wallNow()).toISOString()];
      case 'aws:EpochTime':
        return [String(Math.floor(context.wallNow() / 1000))];
      case 'aws:SourceIp':
        return toValueList(context.getSourceIp());
      case 'aws:SecureTransport':
        return [String(context.remote.scheme === 'https')];
      case 'aws:Referer':
        return (referer ??= toValueList(headers.referer).map(decodeHeaderText));
      case 'aws:UserAgent':
        return (userAgent ??= toValueList(headers['user-agent']).map(decodeHeaderText));
      case 's3:authType':
        return toValueList(getAuthType(context));
      case 's3:signatureAge':
        return toValueList(context.identity.signature?.ageMs?.toString());
      case 's3:signatureversion':
        return toValueList(context.identity.signature?.version);
      case 's3:x-amz-content-sha256':
        return toValueList(getPayloadHash(context));
      default:
        return fallback(key);
    }
  };
}

/** Bearer tokens and console sessions are sent in a header too. */
function getAuthType({ identity: { principal, signature } }: RequestContext): string | null {
  return signature?.authType ?? (isUnauthenticated(principal) ? null : 'REST-HEADER');
}

/** Only a hash that the signature covers counts. */
function getPayloadHash({ req, identity: { payload, signature } }: RequestContext): string | string[] | undefined {
  const header = req.headers['x-amz-content-sha256'];
  if (payload?.kind === 'hashed') return payload.sha256;
  if (payload?.kind === 'chunked') return header;
  const isVersion4 = payload !== null && signature?.version !== 'AWS';
  return isVersion4 || header === UNSIGNED || hasRequestBody(req) ? UNSIGNED : undefined;
}

export function toValueList(value: string | readonly string[] | null | undefined): readonly string[] {
  return value === undefined || value === null ? [] : typeof value === 'string' ? [value] : value;
}
