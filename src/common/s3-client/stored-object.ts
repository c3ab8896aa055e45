/**
 * Reads an object as it is stored. Google Cloud Storage and R2 decompress an object with `Content-Encoding: gzip`
 * unless the request accepts gzip. Other requests must not accept it, or a proxy might compress their responses.
 *
 * @see Google Cloud Storage, "Transcoding of gzip-compressed files"
 */
import type { HttpClientResponse } from '../ports/http-client.ts';
import type { Fields, Message, S3Client } from './s3-client.ts';

type Headers = HttpClientResponse['headers'];

const ACCEPT_GZIP = { 'accept-encoding': 'gzip' };
const GOOGLE_LENGTH = 'x-goog-stored-content-length';

/**
 * Sends HeadObject, and returns the headers of the stored bytes.
 *
 * @param size - The listed or expected size. It reveals a decompression that leaves no other trace.
 */
export async function headStoredObject(client: S3Client, message: Message, size?: number): Promise<Headers> {
  const headers = await sendHead(client, message);
  if (isGzip(headers) ? headers.has('content-length') : isUntransformed(headers, size)) return headers;
  const response = await sendHead(client, { ...message, headers: { ...message.headers, ...ACCEPT_GZIP } });
  // Google sends a large compressed object without Content-Length.
  const length = response.get(GOOGLE_LENGTH);
  const encoded = length === undefined ? response : new Map(response).set('content-length', length);
  return isGzip(encoded) && isUntransformed(encoded, size) ? encoded : headers;
}

/** Returns the request headers with which GetObject returns the stored bytes. @param head - From `headStoredObject`. */
export function acceptStoredEncoding(head: Headers): Fields {
  return isGzip(head) ? ACCEPT_GZIP : {};
}

/** Google stores no Expires header, but generates one for each response. */
async function sendHead(client: S3Client, message: Message): Promise<Headers> {
  const { headers } = await client.send('HEAD', message);
  return headers.has(GOOGLE_LENGTH) ? new Map([...headers].filter(([name]) => name !== 'expires')) : headers;
}

function isGzip(headers: Headers): boolean {
  return /\bgzip\b/i.test(headers.get('content-encoding') ?? '');
}

/** A server that changes the coding in transit does not know the length, and weakens or omits the ETag. */
function isUntransformed(headers: Headers, size: number | undefined): boolean {
  const length = Number(headers.get('content-length'));
  const isDecompressed = headers.get('x-goog-stored-content-encoding') === 'gzip' && !isGzip(headers);
  return !isDecompressed && length === (size ?? length) && headers.get('etag')?.startsWith('W/') === false;
}
