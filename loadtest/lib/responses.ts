/**
 * Classifies gateway responses. A failed write counts as not applied only if it was never sent, if the status is 4xx,
 * or if the response body reports "not-applied". Any other failure has an unknown outcome and is never counted as data
 * loss.
 */

/** An HTTP response, independent of the client library. */
export interface HttpResponse {
  /** 0 if the response was missing or truncated. */
  readonly status: number;
  /** Whether the request may have reached the server. */
  readonly mayHaveArrived: boolean;
  readonly header: (name: string) => string | null;
  /** Returns the body as text. */
  readonly text: () => string;
  readonly error: string;
}

export type WriteResult =
  | { readonly kind: 'acknowledged'; readonly version: string | null }
  | { readonly kind: 'not-applied'; readonly detail: string }
  | { readonly kind: 'unknown'; readonly detail: string };

export type ReadResult =
  | {
      readonly kind: 'found';
      readonly version: string;
      readonly generation: number;
      readonly size: number;
      readonly sha256: string;
    }
  | { readonly kind: 'absent' }
  | { readonly kind: 'unavailable'; readonly detail: string };

/** The S3 version ID, or the /v1 version. */
export function getVersion(response: HttpResponse): string | null {
  return response.header('x-amz-version-id') ?? response.header('x-dht-version');
}

export function toWriteResult(response: HttpResponse): WriteResult {
  const { status } = response;
  if (status >= 200 && status < 300) return { kind: 'acknowledged', version: getVersion(response) };
  const detail = describeResponse(response);
  if (!response.mayHaveArrived) return { kind: 'not-applied', detail };
  if (status >= 400 && status < 500) return { kind: 'not-applied', detail };
  return {
    kind: status !== 0 && /"outcome":\s*"not-applied"/.test(response.text()) ? 'not-applied' : 'unknown',
    detail,
  };
}

/**
 * Classifies a GET response. `generation` is the write's sequence number, stored as object metadata. Calls `digestBody`
 * only for a 200.
 */
export function toReadResult(
  response: HttpResponse,
  digestBody: () => { readonly size: number; readonly sha256: string },
): ReadResult {
  if (response.status === 404) return { kind: 'absent' };
  if (response.status !== 200) return { kind: 'unavailable', detail: describeResponse(response) };
  return {
    kind: 'found',
    version: getVersion(response) ?? '',
    generation: Number(response.header('x-amz-meta-generation') ?? response.header('x-dht-meta-generation') ?? NaN),
    ...digestBody(),
  };
}

/** Returns whether the request got a 503 or no response. */
export function isUnavailable(response: HttpResponse): boolean {
  return response.status === 0 || response.status === 503;
}

/** Returns whether the request failed with anything other than a 429 or 503 that carries Retry-After. */
export function isFailureWithoutRetryAfter(response: HttpResponse): boolean {
  const isFailure = response.status === 0 || response.status === 429 || response.status >= 500;
  return (
    isFailure && !((response.status === 429 || response.status === 503) && response.header('retry-after') !== null)
  );
}

export function describeResponse(response: HttpResponse): string {
  if (response.status === 0) return response.error === '' ? 'no response' : response.error;
  return `${response.status} ${response.status >= 400 ? response.text().slice(0, 300) : response.error}`.trim();
}

/**
 * Compares two /v1 versions (`epoch-clock-node` in hex) or two S3 version IDs (the clock in hex). Returns a negative
 * number if `a` is older. Unlike in AWS, version IDs increase with each write to a key, so the load test uses them to
 * detect stale reads.
 */
export function compareVersions(a: string, b: string): number {
  const [aEpoch = '', aClock = '0', aNode = ''] = a.split('-');
  const [bEpoch = '', bClock = '0', bNode = ''] = b.split('-');
  const order = parseInt(aEpoch, 16) - parseInt(bEpoch, 16) || parseInt(aClock, 16) - parseInt(bClock, 16);
  return order !== 0 ? order : aNode < bNode ? -1 : aNode > bNode ? 1 : 0;
}
