/**
 * Request bodies, both object data and XML or JSON documents: decodes aws-chunked, computes the ETag and checksum, and
 * verifies the length, payload hash, Content-MD5 and checksum. A body that fails verification has no effect.
 */
import { createHash, hash, type Hash } from 'node:crypto';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { MAX_INLINE_BODY_BYTES } from '../../common/domain/limits.ts';
import type { BodySource } from '../../common/domain/object-operation.ts';
import { getCanonicalId } from '../../model/access/principal.ts';
import type { Attributes } from '../../model/objects/attributes.ts';
import { encodeChecksum, startChecksum, type RunningChecksum } from '../../model/objects/checksums.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import type { RequestIdentity } from '../http/authenticator.ts';
import { getContentLength, collectBody } from '../http/body-collector.ts';
import { compactBuffer } from '../http/chunk-queue.ts';
import type { Exchange } from '../http/exchange.ts';
import { RequestBody } from '../v1/objects/request-body.ts';
import { AwsChunkedDecoder } from './aws-chunked.ts';
import {
  toChecksumHeaderName,
  parseExpectedChecksum,
  type ExpectedChecksum,
  type HeaderSource,
} from './checksum-headers.ts';
import type { XmlDocumentName } from './xml-schemas.ts';
import { parseXmlInSlices, type XmlElement } from './xml.ts';

interface BodyRequest extends HeaderSource {
  readonly exchange: Exchange;
  readonly req: Exchange['req'];
  readonly identity: RequestIdentity;
}

type Rejection = { readonly code: 'DHT_ERR_DIGEST_MISMATCH'; readonly detail: string };

/**
 * Per-user limit on buffered XML and JSON bodies. These are read before authorization, so without a limit any user
 * could exhaust memory.
 */
const MAX_USER_DOCUMENT_BYTES = 32 * 2 ** 20;
/**
 * Documents up to this size are exempt from the per-user limit. The limit on concurrent requests bounds their memory.
 */
const SMALL_DOCUMENT_BYTES = 64 * 1024;
/** Buffered bytes per canonical user ID. Anonymous clients share the key null. */
const bufferedDocumentBytes = new Map<string | null, number>();

export class UploadBody implements BodySource {
  readonly #request: BodyRequest;
  readonly #rawBody: RequestBody;
  readonly #decoder: AwsChunkedDecoder | null;
  readonly #md5: Hash = createHash('md5');
  readonly #expectedMd5: string | null;
  readonly #expectedChecksum: ExpectedChecksum | null;
  readonly #checksum: RunningChecksum | null;
  readonly #chunks: Buffer[] = [];
  /** Maps each chunk that the consumer holds to its backing buffer and that buffer's reference count. */
  readonly #backingBuffers = new Map<Buffer, { readonly raw: Buffer; count: number }>();
  #etag = '';
  #checksumValue = '';
  #byteCount = 0;
  #error: S3Error | null = null;
  /** Decoded length in bytes, or null if the request does not declare it. */
  readonly size: number | null;

  /**
   * @param maxBytes - Limit on the decoded length.
   * @param expected - The checksum to compute and verify.
   * @throws S3Error EntityTooLarge, InvalidDigest, InvalidRequest
   */
  constructor(request: BodyRequest, maxBytes: number, expected = parseExpectedChecksum(request, null)) {
    this.#request = request;
    const { exchange, identity, req } = request;
    const signatureChain = identity.payload?.kind === 'chunked' ? identity.payload.chain : null;
    this.#decoder = isAwsChunked(request) ? new AwsChunkedDecoder(signatureChain) : null;
    this.size = getDecodedLength(request);
    if (this.size !== null && this.size > maxBytes)
      throw new S3Error('EntityTooLarge', 'Your proposed upload exceeds the maximum allowed size.', {
        details: { ProposedSize: String(this.size), MaxSizeAllowed: String(maxBytes) },
      });
    if (expected?.isTrailing === true && this.#decoder === null)
      throw new S3Error('InvalidRequest', 'x-amz-trailer requires an aws-chunked body.');
    this.#expectedMd5 = parseContentMd5(request);
    this.#expectedChecksum = expected;
    this.#checksum = expected === null ? null : startChecksum(expected.algorithm);
    this.#rawBody = new RequestBody(req, exchange.res, {
      // Allows for aws-chunked framing.
      maxBytes: 2 * maxBytes,
      onBytes: (bytes) => exchange.recordReceived(bytes.length),
    });
  }

  /** Like the constructor, for object data. @throws S3Error MissingContentLength */
  static forObject(
    request: BodyRequest,
    maxBytes: number,
    expected = parseExpectedChecksum(request, null),
  ): UploadBody {
    const body = new UploadBody(request, maxBytes, expected);
    if (body.size === null && request.req.headers['transfer-encoding'] === undefined)
      throw new S3Error('MissingContentLength', 'The request has no Content-Length.');
    return body;
  }

  /** The read or verification error, or null if none has occurred yet. */
  get error(): S3Error | null {
    if (this.#error !== null) return this.#error;
    return this.#rawBody.failure === null ? null : new S3Error('IncompleteBody', 'The request body was truncated.');
  }

  get isInlineSized(): boolean {
    return this.size !== null && this.size <= MAX_INLINE_BODY_BYTES;
  }

  /**
   * Buffers a body that is small enough to be stored inline with its metadata. Returns null if the client disconnected.
   *
   * @throws S3Error IncompleteBody or SignatureDoesNotMatch.
   */
  async readInlineBody(): Promise<Buffer | null> {
    const { req, exchange } = this.#request;
    const body = await collectBody(req, exchange.res, 2 * MAX_INLINE_BODY_BYTES);
    if (body.kind === 'aborted') return null;
    if (body.kind === 'too-large') throw new S3Error('IncompleteBody', 'The body is longer than its declared length.');
    exchange.recordReceived(body.bytes.length);
    const chunks = this.#decoder === null ? [body.bytes] : this.#decoder.push(body.bytes);
    const bytes = chunks.length === 1 && chunks[0] !== undefined ? chunks[0] : Buffer.concat(chunks);
    this.#updateDigests(bytes);
    if (bytes.length !== this.size)
      throw new S3Error('IncompleteBody', 'The body length does not match the declared length.');
    return bytes;
  }

  async next(): Promise<Buffer | null> {
    for (;;) {
      const chunk = this.#chunks.shift();
      if (chunk !== undefined) return chunk;
      const raw = await this.#rawBody.next();
      if (raw === null) return null;
      const chunks = this.#decoder === null ? [raw] : this.#decode(this.#decoder, raw);
      // If the buffer is mostly chunk framing, copy the data out. Otherwise a small chunk would pin a much larger
      // buffer.
      const isMostlyFraming = 2 * chunks.reduce((sum, { length }) => sum + length, 0) < raw.length;
      const backing = { raw, count: chunks.length };
      for (const decoded of chunks) {
        this.#updateDigests(decoded);
        if (!isMostlyFraming) this.#backingBuffers.set(decoded, backing);
        this.#chunks.push(isMostlyFraming ? compactBuffer(decoded) : decoded);
      }
      if (isMostlyFraming) this.#rawBody.free(raw);
    }
  }

  free(chunk: Buffer): void {
    const backing = this.#backingBuffers.get(chunk);
    if (backing === undefined) return;
    this.#backingBuffers.delete(chunk);
    if (--backing.count === 0) this.#rawBody.free(backing.raw);
  }

  release(): void {
    this.#rawBody.detach();
  }

  /** Verifies the body after its last byte has been read. Returns null if it is valid. */
  readonly verify = (sha256: () => string): Rejection | null => {
    this.#error = this.#findError(sha256);
    return this.#error === null ? null : { code: 'DHT_ERR_DIGEST_MISMATCH', detail: this.#error.message };
  };

  /** Returns the ETag and the requested checksum. Valid only after `verify`. */
  attributes(): Attributes {
    const { algorithm } = this.#expectedChecksum ?? { algorithm: null };
    const checksum =
      algorithm === null ? null : encodeChecksum({ algorithm, type: 'FULL_OBJECT', value: this.#checksumValue });
    return { etag: this.#etag, checksum };
  }

  #decode(decoder: AwsChunkedDecoder, raw: Buffer): Buffer[] {
    try {
      return decoder.push(raw);
    } catch (error) {
      if (error instanceof S3Error) this.#error = error;
      throw error;
    }
  }

  #updateDigests(bytes: Buffer): void {
    this.#byteCount += bytes.length;
    // Fail early, because space was reserved only for the declared length.
    if (this.size !== null && this.#byteCount > this.size) {
      this.#error = new S3Error('IncompleteBody', 'The body is longer than its declared length.');
      throw this.#error;
    }
    this.#md5.update(bytes);
    this.#checksum?.update(bytes);
  }

  #findError(sha256: () => string): S3Error | null {
    const { payload } = this.#request.identity;
    if (this.#decoder?.isComplete === false)
      return new S3Error('IncompleteBody', 'The body ended before the final chunk.');
    if (this.size !== null && this.#byteCount !== this.size)
      return new S3Error(
        'IncompleteBody',
        `The body has ${this.#byteCount} bytes, but its declared length is ${this.size}.`,
      );
    if (payload?.kind === 'hashed' && sha256() !== payload.sha256)
      return new S3Error('XAmzContentSHA256Mismatch', 'The body does not match x-amz-content-sha256.');
    const md5 = this.#md5.digest();
    this.#etag = md5.toString('hex');
    if (this.#expectedMd5 !== null && md5.toString('base64') !== this.#expectedMd5)
      return new S3Error('BadDigest', 'The Content-MD5 you specified did not match what we received.');
    return this.#verifyChecksum();
  }

  #verifyChecksum(): S3Error | null {
    const expected = this.#expectedChecksum;
    const declaredTrailer = expected?.isTrailing === true ? toChecksumHeaderName(expected.algorithm) : null;
    const trailers = this.#decoder?.trailers ?? new Map<string, string>();
    if ([...trailers.keys()].some((name) => name !== declaredTrailer))
      return new S3Error('MalformedTrailerError', 'The body has a trailer that x-amz-trailer does not declare.');
    if (declaredTrailer !== null && !trailers.has(declaredTrailer))
      return new S3Error('MalformedTrailerError', `The declared trailer ${declaredTrailer} is missing.`);
    if (this.#checksum === null || expected === null) return null;
    this.#checksumValue = this.#checksum.digest().toString('base64');
    if ([expected.value, ...trailers.values()].some((value) => value !== null && value !== this.#checksumValue))
      return new S3Error('BadDigest', `The ${expected.algorithm} you specified did not match the calculated checksum.`);
    return null;
  }
}

/**
 * Buffers and verifies a body such as an XML document. Its size counts against the user's memory limit until the
 * handler returns.
 *
 * @param maxBytes - Limit on the decoded length.
 * @throws S3Error MaxMessageLengthExceeded, SlowDown, IncompleteBody, or any verification error.
 */
export async function readDocument(
  request: BodyRequest,
  maxBytes: number,
  expected: ExpectedChecksum | null,
): Promise<Buffer> {
  const createTooLongError = (): S3Error =>
    new S3Error('MaxMessageLengthExceeded', `The body is longer than ${maxBytes} bytes.`);
  if ((getDecodedLength(request) ?? 0) > maxBytes) throw createTooLongError();
  const body = new UploadBody(request, maxBytes, expected);
  const chunks: Buffer[] = [];
  const user = getCanonicalId(request.identity.principal);
  let length = 0;
  request.exchange.deferRelease(() => addBufferedBytes(user, -length));
  try {
    for (let chunk = await body.next(); chunk !== null && length <= maxBytes; chunk = await body.next()) {
      chunks.push(chunk);
      length += chunk.length;
      checkBufferedBytes(addBufferedBytes(user, chunk.length), length);
    }
  } catch (error) {
    throw error instanceof DhtError && error.code === 'DHT_ERR_TOO_LARGE'
      ? createTooLongError()
      : (body.error ?? error);
  } finally {
    body.release();
  }
  if (length > maxBytes) throw createTooLongError();
  const bytes = Buffer.concat(chunks);
  body.verify(() => hash('sha256', bytes, 'hex'));
  if (body.error !== null) throw body.error;
  return bytes;
}

/**
 * Counts `byteCount` against the user's limit on buffered documents until `work` has finished and the response has been
 * sent or abandoned. A large response stays in memory until the client reads it.
 *
 * @param countedBytes - The part of `byteCount` that `readDocument` has already counted.
 * @throws S3Error SlowDown, without starting `work`.
 */
export async function withDocumentMemory<T>(
  { identity, exchange: { res } }: BodyRequest,
  byteCount: number,
  countedBytes: number,
  work: () => Promise<T>,
): Promise<T> {
  const user = getCanonicalId(identity.principal);
  try {
    checkBufferedBytes(addBufferedBytes(user, byteCount - countedBytes), byteCount);
    return await work();
  } finally {
    addBufferedBytes(user, countedBytes - byteCount);
    if (res.writableEnded && !res.closed) {
      addBufferedBytes(user, byteCount);
      res.once('close', () => addBufferedBytes(user, -byteCount));
    }
  }
}

/** Parses a body from `readDocument` without blocking the event loop. */
export function parseXmlBody(request: BodyRequest, body: Buffer, document: XmlDocumentName): Promise<XmlElement> {
  return parseXmlInSlices(body, document, request.exchange.clock);
}

function checkBufferedBytes(userBytes: number, requestBytes: number): void {
  if (userBytes > MAX_USER_DOCUMENT_BYTES && requestBytes > SMALL_DOCUMENT_BYTES)
    throw new S3Error('SlowDown', 'Too many large request bodies are in flight for this user.');
}

/** Returns the user's new total. */
function addBufferedBytes(user: string | null, byteCount: number): number {
  const total = (bufferedDocumentBytes.get(user) ?? 0) + byteCount;
  if (total === 0) bufferedDocumentBytes.delete(user);
  else bufferedDocumentBytes.set(user, total);
  return total;
}

/**
 * Whether the body is aws-chunked. x-amz-content-sha256 normally indicates this, but presigned and anonymous requests
 * may omit it. Content-Encoding alone is not sufficient, because clients copy that header from object metadata.
 */
function isAwsChunked({ identity: { payload }, header }: BodyRequest): boolean {
  if (payload?.kind === 'chunked') return true;
  if (payload?.kind === 'hashed') return false;
  if (header('x-amz-content-sha256')?.startsWith('STREAMING-') === true) return true;
  return header('x-amz-decoded-content-length') !== null && /aws-chunked/i.test(header('content-encoding') ?? '');
}

/** Returns the length of the decoded body in bytes, or null if the request does not declare it. */
function getDecodedLength(request: BodyRequest): number | null {
  const plainLength = isAwsChunked(request) ? null : getContentLength(request.req);
  const text = request.header('x-amz-decoded-content-length');
  if (text === null) return plainLength;
  if (!/^\d{1,15}$/.test(text))
    throw new S3Error('InvalidArgument', 'x-amz-decoded-content-length must be a non-negative integer.');
  if (plainLength !== null && plainLength !== Number(text))
    throw new S3Error(
      'InvalidRequest',
      'x-amz-decoded-content-length differs from Content-Length, but the body is not aws-chunked.',
    );
  return Number(text);
}

export function parseContentMd5(request: BodyRequest): string | null {
  const text = request.header('content-md5');
  if (text === null) return null;
  if (Buffer.from(text, 'base64').length !== 16) throw new S3Error('InvalidDigest', 'The Content-MD5 is not valid.');
  return text;
}
