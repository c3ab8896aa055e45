/**
 * A streaming multipart form reader. busboy splits the form, and part-headers.ts parses the part headers. busboy is fed
 * more input only after its output has been consumed, so it buffers at most one chunk and needs no backpressure.
 *
 * Invariant: a part ends only at a boundary. A truncated part fails instead of ending early. Source: [RFC 7578]
 * "Multipart/Form-Data"; [busboy].
 */
import busboy from 'busboy';
import type { IncomingHttpHeaders } from 'node:http';
import type { Readable } from 'node:stream';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { BodySource } from '../../../common/domain/registers/object-operation.ts';
import { SerialQueue } from '../../../common/pacing/serial-queue.ts';
import { compactBuffer } from './chunk-queue.ts';
import { PartHeaderExtractor, malformedFormError, type PartHeaders } from './part-headers.ts';

/** Limits the size of the response, which may have an entry for each file and field. */
export const MAX_FORM_PARTS = 10_000;
/** Bounds everything but file data: part headers, fields, preamble and epilogue. */
export const MAX_FORM_OVERHEAD_BYTES = 16 * 1024 * 1024;
/** Input is batched up to this size, so that many tiny chunks cost no more than one large chunk. */
const MIN_BATCH_BYTES = 4096;

const CONTENT_TYPE = /^multipart\/form-data[ \t]*;(?:.*;)?[ \t]*boundary=(?:"([^"\\]{1,200})"|([^\s;"\\]{1,200}))/i;

const tooLargeError = (limit: string): DhtError =>
  new DhtError('DHT_ERR_TOO_LARGE', `The form has more than ${limit}.`);

/** One part of a form. It is a file if it has a file name, and a field otherwise. */
export class FormPart implements BodySource {
  readonly #readChunk: () => Promise<Buffer | null>;
  readonly #maxBytes: number;
  readonly #reads = new SerialQueue();
  #byteCount = 0;
  readonly headers: PartHeaders;

  constructor(headers: PartHeaders, maxBytes: number, readChunk: () => Promise<Buffer | null>) {
    this.headers = headers;
    this.#maxBytes = maxBytes;
    this.#readChunk = readChunk;
  }

  get byteCount(): number {
    return this.#byteCount;
  }

  get isTooLarge(): boolean {
    return this.#byteCount > this.#maxBytes;
  }

  async next(): Promise<Buffer | null> {
    const chunk = await this.#readSerially();
    if (this.isTooLarge) throw new DhtError('DHT_ERR_TOO_LARGE', `File too large (limit ${this.#maxBytes} bytes).`);
    return chunk;
  }

  async skip(): Promise<void> {
    while ((await this.#readSerially()) !== null);
  }

  /** Serializes reads, because a consumer that rejected the file may still have a read pending. */
  #readSerially(): Promise<Buffer | null> {
    return this.#reads.run(async () => {
      const bytes = await this.#readChunk();
      this.#byteCount += bytes?.length ?? 0;
      return bytes;
    });
  }
}

export class FormReader {
  readonly #body: BodySource;
  readonly #maxFileBytes: number;
  readonly #headerExtractor: PartHeaderExtractor;
  readonly #splitter: busboy.Busboy;
  /** The streams of the current part and of any later parts that arrived in the same chunk. */
  readonly #partStreams: Readable[] = [];
  #current: FormPart | null = null;
  #partCount = 0;
  #overheadBytes = 0;

  private constructor(body: BodySource, boundary: string, maxFileBytes: number) {
    this.#body = body;
    this.#headerExtractor = new PartHeaderExtractor(boundary);
    this.#maxFileBytes = maxFileBytes;
    this.#splitter = busboy({
      headers: { 'content-type': `multipart/form-data; boundary="${boundary}"` },
      fileHwm: Number.MAX_SAFE_INTEGER,
    });
    this.#splitter.on('file', (_field, bytes) => this.#partStreams.push(bytes));
  }

  /** Returns null unless Content-Type is multipart/form-data with a boundary. */
  static create(
    { 'content-type': type = '' }: IncomingHttpHeaders,
    body: BodySource,
    maxFileBytes: number,
  ): FormReader | null {
    const [, quoted, plain] = CONTENT_TYPE.exec(type) ?? [];
    const boundary = quoted ?? plain;
    return boundary === undefined ? null : new FormReader(body, boundary, maxFileBytes);
  }

  /** Skips the rest of the current part and returns the next one, or null at the end of the form. */
  async next(): Promise<FormPart | null> {
    if (this.#current !== null) {
      await this.#current.skip();
      this.#partStreams.shift();
    }
    while (!this.#headerExtractor.hasNext && !this.#headerExtractor.isFinished) await this.#feedParserOrThrow();
    if (!this.#headerExtractor.hasNext) {
      while (await this.#feedParser());
      return null;
    }
    const partNumber = ++this.#partCount;
    if (partNumber > MAX_FORM_PARTS) throw tooLargeError(`${MAX_FORM_PARTS} files and fields`);
    const headers = this.#headerExtractor.next();
    this.#current = new FormPart(headers, this.#maxFileBytes, async () => {
      const chunk = await this.#readChunk(partNumber);
      if (headers.fileName !== null || headers.field === 'file') this.#overheadBytes -= chunk?.length ?? 0;
      return chunk;
    });
    return this.#current;
  }

  /** Returns the next chunk of the current part, or null at its end. `partNumber` is 1-based. */
  async #readChunk(partNumber: number): Promise<Buffer | null> {
    for (;;) {
      const chunk = this.#partStreams[0]?.read() as Buffer | null | undefined;
      if (chunk) return compactBuffer(chunk);
      if (this.#headerExtractor.boundaryCount > partNumber) return null;
      await this.#feedParserOrThrow();
    }
  }

  async #feedParserOrThrow(): Promise<void> {
    if (!(await this.#feedParser())) throw malformedFormError('missing closing boundary');
  }

  /** Feeds more input to busboy. Returns false at the end of the body. */
  async #feedParser(): Promise<boolean> {
    const chunks: Buffer[] = [];
    let byteCount = 0;
    const { hasBacklog } = this.#headerExtractor;
    while (!hasBacklog && byteCount < MIN_BATCH_BYTES) {
      const chunk = await this.#body.next();
      if (chunk === null) break;
      chunks.push(chunk);
      byteCount += chunk.length;
    }
    this.#overheadBytes += byteCount;
    if (this.#overheadBytes > MAX_FORM_OVERHEAD_BYTES)
      throw tooLargeError(`${MAX_FORM_OVERHEAD_BYTES} bytes of non-file data`);
    const bytes = this.#headerExtractor.rewrite(Buffer.concat(chunks));
    if (bytes.length > 0) this.#splitter.write(bytes);
    return hasBacklog || byteCount > 0;
  }
}
