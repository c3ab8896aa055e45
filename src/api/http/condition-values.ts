/** Condition key values for bucket policy evaluation. Source: [IAM] "AWS global condition context keys". */
import type { ConditionValues } from '../../model/access/policy.ts';
import type { Exchange } from './exchange.ts';
import { getRemoteClient } from './remote-client.ts';

/** Returns a lookup for the global condition keys. Other keys are delegated to `fallback`. */
export function createConditionValues(
  exchange: Pick<Exchange, 'req' | 'wallNow'>,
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
      default:
        return fallback(key);
    }
  };
}

export function toValueList(value: string | readonly string[] | null | undefined): readonly string[] {
  return value === undefined || value === null ? [] : typeof value === 'string' ? [value] : value;
}
