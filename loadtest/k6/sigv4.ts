/** AWS Signature Version 4 on k6's built-in crypto, so that the scripts import nothing from the network. */
import crypto from 'k6/crypto';

const REGION = 'us-east-1';

export interface Credentials {
  readonly accessKey: string;
  readonly secretKey: string;
}

export interface SignableRequest {
  readonly method: string;
  /** Scheme, host and port. */
  readonly origin: string;
  /** Already URI-encoded. */
  readonly path: string;
  /** From `buildCanonicalQuery`. */
  readonly query: string;
  /** Lower-case names. All of them are signed. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body: ArrayBuffer | string | null;
}

let cachedKey: { readonly scope: string; readonly key: ArrayBuffer } | null = null;

/**
 * Returns the request's headers plus those of the signature, which also covers the payload.
 *
 * @see S3 API Reference, "Signature Calculations for the Authorization Header"
 */
export function signRequest(request: SignableRequest, credentials: Credentials): Record<string, string> {
  const timestamp = new Date().toISOString().replace(/[-:]|\.\d+/g, '');
  const scope = `${timestamp.slice(0, 8)}/${REGION}/s3/aws4_request`;
  const payloadHash = crypto.sha256(request.body ?? '', 'hex');
  const headers: Record<string, string> = {
    ...request.headers,
    host: request.origin.replace(/^https?:\/\//, ''),
    'x-amz-content-sha256': payloadHash,
    'x-amz-date': timestamp,
  };
  const names = Object.keys(headers).sort();
  const canonicalRequest = [
    request.method,
    request.path,
    request.query,
    names.map((name) => `${name}:${headers[name] ?? ''}\n`).join(''),
    names.join(';'),
    payloadHash,
  ].join('\n');
  const stringToSign = ['AWS4-HMAC-SHA256', timestamp, scope, crypto.sha256(canonicalRequest, 'hex')].join('\n');
  const signature = crypto.hmac('sha256', deriveKey(credentials.secretKey, scope), stringToSign, 'hex');
  headers['authorization'] =
    `AWS4-HMAC-SHA256 Credential=${credentials.accessKey}/${scope}, ` +
    `SignedHeaders=${names.join(';')}, Signature=${signature}`;
  return headers;
}

/** Sorted and URI-encoded, without the leading "?". */
export function buildCanonicalQuery(parameters: Readonly<Record<string, string>>): string {
  return Object.keys(parameters)
    .sort()
    .map((name) => `${uriEncode(name)}=${uriEncode(parameters[name] ?? '')}`)
    .join('&');
}

export function uriEncode(text: string): string {
  return encodeURIComponent(text).replace(/[!'()*]/g, (c) => `%${c.charCodeAt(0).toString(16).toUpperCase()}`);
}

/** Cached by scope alone, because a run uses one secret key. */
function deriveKey(secretKey: string, scope: string): ArrayBuffer {
  if (cachedKey?.scope !== scope) {
    let key: string | ArrayBuffer = `AWS4${secretKey}`;
    for (const part of scope.split('/')) key = crypto.hmac('sha256', key, part, 'binary') as ArrayBuffer;
    cachedKey = { scope, key: key as ArrayBuffer };
  }
  return cachedKey.key;
}
