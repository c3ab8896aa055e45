/**
 * Request bodies, both object data and XML or JSON documents: decodes aws-chunked, and verifies the length, payload
 * hash, Content-MD5 and checksum against the digests that the model computes. A body that fails has no effect.
 */
import type { SealRequest } from '../../common/domain/bodies/seal-plan.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_INLINE_BODY_BYTES } from '../../common/domain/limits.ts';
import { AwsChunkedDecoder } from '../../common/seal/aws-chunked.ts';
import { checkBodyLength } from '../../common/seal/body-length.ts';
import { digestBytes, type BodyDigests, type BodyInput } from '../../model/transaction/body-pipeline.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { getContentLength, collectBody, hasRequestBody } from '../http/bodies/body-collector.ts';
import { ChunkQueue, compactBuffer } from '../http/bodies/chunk-queue.ts';
import type { RequestContext, RequestIdentity } from '../http/request/request-context.ts';
import { RequestBody } from '../http/bodies/request-body.ts';
import { estimateDocumentBytes } from '../http/admission/request-memory.ts';
import { declaresAwsChunked, getDeclaredSha256 } from '../http/bodies/signed-body.ts';
import { toChecksumHeaderName, type ExpectedChecksum, type HeaderSource } from './checksum-headers.ts';
import type { XmlDocumentName } from './xml-schemas.ts';
import { parseXmlInSlices, type XmlElement } from './xml.ts';

interface BodyRequest extends HeaderSource {
  readonly context: RequestContext;
  readonly req: RequestContext['req'];
  readonly identity: RequestIdentity;
}

/**
 * Passes the request's object data to `write`: as a Buffer if it is small, and otherwise as a stream. Returns null if
 * the client disconnected before `write` was called.
 *
 * @param maxBytes - Limit on the decoded length.
 * @param expected - The checksum to compute and verify.
 * @throws S3Error MissingContentLength, EntityTooLarge, IncompleteBody or a verification error; any error of `write`.
 */
export async function withUploadBody<T>(
  request: BodyRequest,
  maxBytes: number,
  expected: ExpectedChecksum | null,
  write: (body: BodyInput) => Promise<T>,
): Promise<T | null> {
  const body = new UploadBody(request, maxBytes, expected);
  if (body.size === null && request.req.headers['transfer-encoding'] === undefined)
    throw new S3Error('MissingContentLength', 'The request has no Content-Length.');
  const checksumAlgorithm = expected?.algorithm ?? null;
  const needsSha256 = body.expectedSha256 !== null;
  const { verify } = body;
  if (body.size !== null && body.size <= MAX_INLINE_BODY_BYTES) {
    const data = await body.readInlineBody();
    if (data !== null) return await write({ data, checksumAlgorithm, needsSha256, verify });
    request.context.metrics?.recordAbort('upload');
    return null;
  }
  try {
    const { size, rawBody, awsChunked } = body;
    const data = rawBody.toSource(size, request.context);
    return await write({ data, awsChunked, checksumAlgorithm, needsSha256, verify });
  } catch (error) {
    throw body.toTruncationError(error);
  } finally {
    body.rawBody.detach();
  }
}

/** A body in memory is decoded here, and a streamed one by its sealer. */
class UploadBody {
  readonly #request: BodyRequest;
  readonly #expectedMd5: string | null;
  readonly #expectedChecksum: ExpectedChecksum | null;
  readonly #decoder: AwsChunkedDecoder | null;
  readonly rawBody: RequestBody;
  readonly awsChunked: SealRequest['awsChunked'];
  /** Decoded length in bytes, or null if the request does not declare it. */
  readonly size: number | null;
  /** Hex, or null if the request does not declare it. */
  readonly expectedSha256: string | null;

  /**
   * @param maxBytes - Limit on the decoded length.
   * @param expected - The checksum to compute and verify.
   * @throws S3Error EntityTooLarge, InvalidDigest, InvalidRequest
   */
  constructor(request: BodyRequest, maxBytes: number, expected: ExpectedChecksum | null) {
    this.#request = request;
    const { context, identity, req } = request;
    const isChunked = isAwsChunked(request);
    this.size = getDecodedLength(request);
    if (this.size !== null && this.size > maxBytes)
      throw new S3Error('EntityTooLarge', 'Your proposed upload exceeds the maximum allowed size.', {
        details: { ProposedSize: String(this.size), MaxSizeAllowed: String(maxBytes) },
      });
    if (expected?.isTrailing === true && !isChunked)
      throw new S3Error('InvalidRequest', 'x-amz-trailer requires an aws-chunked body.');
    this.expectedSha256 = getDeclaredSha256(req);
    this.#expectedMd5 = parseContentMd5(request);
    this.#expectedChecksum = expected;
    this.rawBody = new RequestBody(req, context.res, {
      // Allows for aws-chunked framing.
      maxBytes: 2 * maxBytes,
      onBytes: (count) => context.recordReceived(count),
      clock: context.clock,
    });
    const signing = identity.payload?.kind === 'chunked' ? identity.payload.chain : null;
    this.awsChunked = isChunked ? { signing } : null;
    this.#decoder = isChunked ? new AwsChunkedDecoder(signing) : null;
  }

  /** Returns IncompleteBody if the client aborted or overran the request, and otherwise `error`. */
  toTruncationError(error: unknown): unknown {
    const { failure } = this.rawBody;
    const isTruncated = (failure === 'aborted' || failure === 'too-large') && error instanceof DhtError;
    return isTruncated ? new S3Error('IncompleteBody', 'The request body was truncated.') : error;
  }

  /**
   * Buffers a body that is small enough to be stored inline with its metadata. Returns null if the client disconnected.
   *
   * @throws S3Error or ModelError IncompleteBody; ModelError SignatureDoesNotMatch.
   */
  async readInlineBody(): Promise<Buffer | null> {
    const { req, context } = this.#request;
    const body = await collectBody(req, context.res, 2 * MAX_INLINE_BODY_BYTES);
    if (body.kind === 'aborted') return null;
    if (body.kind === 'too-large') throw new S3Error('IncompleteBody', 'The body is longer than its declared length.');
    context.recordReceived(body.bytes.length);
    const bytes = await this.decode(body.bytes);
    this.checkEnd(bytes.length);
    return bytes;
  }

  /** Returns the data in the next bytes of the body. */
  async decode(raw: Buffer): Promise<Buffer> {
    const decoder = this.#decoder;
    if (decoder === null) return raw;
    const decoded = new ChunkQueue();
    const onData = (data: Buffer): void => decoded.push(data);
    for (let offset = 0; (offset += decoder.push(raw.subarray(offset), onData)) < raw.length;)
      await this.#request.context.waitToParse(raw.length - offset);
    const chunks = decoded.drain();
    return chunks.length === 1 && chunks[0] !== undefined ? chunks[0] : Buffer.concat(chunks);
  }

  /** Follows the last `decode`. @throws ModelError IncompleteBody */
  checkEnd(byteCount: number): void {
    this.#decoder?.end();
    checkBodyLength(byteCount, this.size, true);
  }

  /** Call it after the last byte has been read. @throws S3Error if the body has the wrong digests or trailers. */
  readonly verify = (digests: BodyDigests): void => {
    verifySha256(this.expectedSha256, digests.sha256);
    verifyContentMd5(this.#expectedMd5, digests);
    const expected = this.#expectedChecksum;
    const declaredTrailer = expected?.isTrailing === true ? toChecksumHeaderName(expected.algorithm) : null;
    const trailers = digests.trailers ?? this.#decoder?.trailers ?? new Map<string, string>();
    if ([...trailers.keys()].some((name) => name !== declaredTrailer))
      throw new S3Error('MalformedTrailerError', 'The body has a trailer that x-amz-trailer does not declare.');
    if (declaredTrailer !== null && !trailers.has(declaredTrailer))
      throw new S3Error('MalformedTrailerError', `The declared trailer ${declaredTrailer} is missing.`);
    for (const value of [expected?.value ?? null, ...trailers.values()]) verifyChecksum(value, digests);
  };
}

/** @param expected - Hex, or null to accept any digest. @throws S3Error XAmzContentSHA256Mismatch. */
export function verifySha256(expected: string | null, actual: string | null): void {
  if (expected !== null && expected !== actual)
    throw new S3Error('XAmzContentSHA256Mismatch', 'The body does not match x-amz-content-sha256.');
}

/** @param expected - Base64, or null to accept any digest. @throws S3Error BadDigest. */
export function verifyContentMd5(expected: string | null, { md5 }: BodyDigests): void {
  if (expected !== null && expected !== Buffer.from(md5, 'hex').toString('base64'))
    throw new S3Error('BadDigest', 'The Content-MD5 you specified did not match what we received.');
}

/** @param expected - Base64, or null to accept any checksum. @throws S3Error BadDigest. */
export function verifyChecksum(expected: string | null, { checksum }: BodyDigests): void {
  if (expected !== null && expected !== checksum?.value)
    throw new S3Error(
      'BadDigest',
      `The ${checksum?.algorithm ?? 'checksum'} you specified did not match the calculated checksum.`,
    );
}

/**
 * Buffers and verifies a body such as an XML document, after reserving the memory to parse it and to respond.
 *
 * @param maxBytes - Limit on the decoded length.
 * @param estimateWorkBytes - Further memory that the handler needs for a body of that length. It is reserved now,
 *   because it could not wait later.
 * @throws S3Error MaxMessageLengthExceeded, IncompleteBody, or any verification error; DhtError DHT_ERR_OVERLOADED.
 */
export async function readDocument(
  request: BodyRequest,
  maxBytes: number,
  expected: ExpectedChecksum | null,
  estimateWorkBytes: (length: number) => number,
): Promise<Buffer> {
  const createTooLongError = (): S3Error =>
    new S3Error('MaxMessageLengthExceeded', `The body is longer than ${maxBytes} bytes.`);
  if ((getDecodedLength(request) ?? 0) > maxBytes) throw createTooLongError();
  const body = new UploadBody(request, maxBytes, expected);
  const maxLength = body.size ?? (hasRequestBody(request.req) ? maxBytes : 0);
  await request.context.memory.reserve(estimateDocumentBytes(maxLength) + estimateWorkBytes(maxLength));
  const chunks: Buffer[] = [];
  let length = 0;
  try {
    for (let raw; length <= maxBytes && (raw = await body.rawBody.next()) !== null;) {
      // A chunk must not pin a buffer that is mostly framing.
      const chunk = compactBuffer(await body.decode(raw));
      if (chunk.length > 0) chunks.push(chunk);
      if (chunk.buffer !== raw.buffer) body.rawBody.free(raw);
      checkBodyLength((length += chunk.length), body.size, false);
    }
  } catch (error) {
    throw error instanceof DhtError && error.code === 'DHT_ERR_TOO_LARGE'
      ? createTooLongError()
      : body.toTruncationError(error);
  } finally {
    body.rawBody.detach();
  }
  if (length > maxBytes) throw createTooLongError();
  body.checkEnd(length);
  await request.context.waitToParse(length);
  const bytes = Buffer.concat(chunks);
  body.verify(digestBytes(bytes, expected?.algorithm ?? null));
  return bytes;
}

/** Parses a body from `readDocument` without blocking the event loop. */
export function parseXmlBody(request: BodyRequest, body: Buffer, document: XmlDocumentName): Promise<XmlElement> {
  return parseXmlInSlices(body, document, (length) => request.context.waitToParse(length));
}

/**
 * Whether the body is aws-chunked. x-amz-content-sha256 normally indicates this, but presigned and anonymous requests
 * may omit it. Content-Encoding alone is not sufficient, because clients copy that header from object metadata.
 */
function isAwsChunked({ identity: { payload }, header, req }: BodyRequest): boolean {
  if (payload?.kind === 'chunked') return true;
  if (payload?.kind === 'hashed') return false;
  if (declaresAwsChunked(req)) return true;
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
