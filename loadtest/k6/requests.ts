/** Builds authenticated requests for the API under test: S3 (the default) or /v1. */
import { api, bucket, credentials } from './config.ts';
import { buildCanonicalQuery, signRequest, uriEncode } from './sigv4.ts';

export type Method = 'PUT' | 'GET' | 'DELETE' | 'HEAD' | 'POST';
export type StringMap = Readonly<Record<string, string>>;

export interface ApiRequest {
  readonly method: Method;
  /** The empty key addresses the bucket (S3) or the collection (/v1). */
  readonly key: string;
  readonly query?: StringMap;
  readonly headers?: StringMap;
  readonly body?: ArrayBuffer | string | null;
}

const COLLECTION = api === 's3' ? `/${bucket}` : '/v1/objects';

/**
 * Builds the metadata header for the write's sequence number (`generation`), from which a reader derives the expected
 * body.
 */
export function buildGenerationHeader(generation: number): StringMap {
  return { [api === 's3' ? 'x-amz-meta-generation' : 'x-dht-meta-generation']: String(generation) };
}

/** The value of k6's `name` tag. It omits the key so that all keys share one time series. */
export function getRouteName(key: string): string {
  return key === '' ? COLLECTION : `${COLLECTION}/{key}`;
}

export function buildRequest(
  origin: string,
  { method, key, query: parameters = {}, headers = {}, body = null }: ApiRequest,
): { readonly url: string; readonly headers: Record<string, string> } {
  const path = key === '' ? COLLECTION : `${COLLECTION}/${key.split('/').map(uriEncode).join('/')}`;
  const query = buildCanonicalQuery(parameters);
  const url = `${origin}${path}${query === '' ? '' : `?${query}`}`;
  if (credentials === null) return { url, headers: { ...headers } };
  if (api === 'v1') return { url, headers: { ...headers, ...buildBearerHeader() } };
  return { url, headers: signRequest({ method, origin, path, query, headers, body }, credentials) };
}

/** Builds an S3 CreateBucket request, whichever API is under test. */
export function buildCreateBucketRequest(origin: string, name: string): ReturnType<typeof buildRequest> {
  const request = { method: 'PUT', origin, path: `/${name}`, query: '', headers: {}, body: null };
  return { url: origin + request.path, headers: credentials === null ? {} : signRequest(request, credentials) };
}

export function buildBearerHeader(): StringMap {
  return credentials === null ? {} : { authorization: `Bearer ${credentials.accessKey}:${credentials.secretKey}` };
}
