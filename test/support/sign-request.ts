/** A minimal Signature Version 4 signer, independent of the server's implementation. */
import { createHmac, hash } from 'node:crypto';

export interface SigningKey {
  readonly id: string;
  readonly secret: string;
}

const REGION = 'us-east-1';
/** Derivation is most of the cost of a signature, which matters to the benchmarks. */
let lastSigningKey: { readonly secret: string; readonly scope: string; readonly key: Buffer } | undefined;

/**
 * Returns the query string of a presigned URL that is valid for one minute.
 *
 * @param headers - Headers to hoist into the query, as SDKs do.
 */
export function buildPresignedQuery(
  { id, secret }: SigningKey,
  { method, host, path }: { readonly method: string; readonly host: string; readonly path: string },
  headers: Readonly<Record<string, string>> = {},
): string {
  const { timestamp, scope, key } = deriveSigningKey(secret);
  const parameters = {
    'X-Amz-Algorithm': 'AWS4-HMAC-SHA256',
    'X-Amz-Credential': `${id}/${scope}`,
    'X-Amz-Date': timestamp,
    'X-Amz-Expires': '60',
    'X-Amz-SignedHeaders': 'host',
    ...headers,
  };
  const query = Object.entries(parameters)
    .map(([name, value]) => `${encodeURIComponent(name)}=${encodeURIComponent(value)}`)
    .toSorted()
    .join('&');
  const names = parameters['X-Amz-SignedHeaders'];
  const lines = names.split(';').map((name) => `${name}:${headers[name] ?? host}\n`);
  const canonicalRequest = [method, path, query, lines.join(''), names, 'UNSIGNED-PAYLOAD'].join('\n');
  return `${query}&X-Amz-Signature=${computeSignature(canonicalRequest, timestamp, scope, key)}`;
}

/** Returns the headers of a signed request. `query` must be in canonical form and defaults to empty. */
export function buildSignedHeaders(
  { id, secret }: SigningKey,
  request: {
    readonly method: string;
    readonly host: string;
    readonly path: string;
    readonly query?: string;
    readonly body?: Uint8Array | string;
    /** Additional headers to sign, with lower-case names. */
    readonly headers?: Readonly<Record<string, string>>;
    /** Defaults to the current time. */
    readonly date?: Date;
    /** Defaults to s3. */
    readonly service?: string;
  },
): Readonly<Record<string, string>> {
  const { timestamp, scope, key } = deriveSigningKey(secret, request.date, request.service);
  const headers = {
    host: request.host,
    'x-amz-content-sha256': hash('sha256', request.body ?? '', 'hex'),
    'x-amz-date': timestamp,
    ...request.headers,
  };
  const sorted = Object.entries(headers).toSorted(([a], [b]) => (a < b ? -1 : 1));
  const names = sorted.map(([name]) => name).join(';');
  const lines = sorted.map(([name, value]) => `${name}:${value.replace(/ +/g, ' ')}\n`);
  const { method, path, query = '' } = request;
  const canonicalRequest = [method, path, query, lines.join(''), names, headers['x-amz-content-sha256']].join('\n');
  const signature = computeSignature(canonicalRequest, timestamp, scope, key);
  return {
    ...headers,
    authorization: `AWS4-HMAC-SHA256 Credential=${id}/${scope},SignedHeaders=${names},Signature=${signature}`,
  };
}

function deriveSigningKey(
  secret: string,
  date = new Date(),
  service = 's3',
): {
  readonly timestamp: string;
  readonly scope: string;
  readonly key: Buffer;
} {
  const timestamp = date.toISOString().replace(/[-:]|\.\d{3}/g, '');
  const scope = `${timestamp.slice(0, 8)}/${REGION}/${service}/aws4_request`;
  if (lastSigningKey?.secret !== secret || lastSigningKey.scope !== scope)
    lastSigningKey = { secret, scope, key: scope.split('/').reduce(hmac, Buffer.from(`AWS4${secret}`)) };
  return { timestamp, scope, key: lastSigningKey.key };
}

function computeSignature(canonicalRequest: string, timestamp: string, scope: string, key: Buffer): string {
  const stringToSign = ['AWS4-HMAC-SHA256', timestamp, scope, hash('sha256', canonicalRequest, 'hex')].join('\n');
  return hmac(key, stringToSign).toString('hex');
}

function hmac(key: Buffer, stringToSign: string): Buffer {
  return createHmac('sha256', key).update(stringToSign).digest();
}
