/**
 * A multipart form, read part by part while its bytes still come. busboy splits it (form-heads.ts reads the heads); it
 * is fed the next bytes only when all that it gave were taken, so it holds one piece of the body and never has to slow
 * anybody down.
 *
 * Invariant: a part ends only where a boundary follows; one that breaks off fails, it never ends early.
 * Source: [RFC 7578] "Multipart/Form-Data"; [busboy].
 */
import busboy from 'busboy';
import type { IncomingHttpHeaders } from 'node:http';
import type { Readable } from 'node:stream';
import { DhtError } from '../../../common/domain/error-catalogue.ts';
import type { BodySource } from '../../../common/domain/object-operation.ts';
import { compactBuffer } from '../../http/chunk-queue.ts';
import { FormHeads, wrongForm, type PartHead } from './form-heads.ts';

/** Files and fields in a form: bounds the answer, which may have an entry for each. */
export const FORM_PARTS_MAX = 10_000;
/**
 * Bytes of a form beside its files: heads of parts, fields, and what stands before the first part and after the last.
 */
export const FORM_OVERHEAD_BYTES_MAX = 16 * 1024 * 1024;
/** Pieces of the body are put together up to this, so that many tiny ones cost no more than a large one. */
const FILL_BYTES = 4096;

const CONTENT_TYPE = /^multipart\/form-data[ \t]*;(?:.*;)?[ \t]*boundary=(?:"([^"\\]{1,200})"|([^\s;"\\]{1,200}))/i;

const tooLarge = (what: string): DhtError => new DhtError('DHT_ERR_TOO_LARGE', `The form has more than ${what}.`);

/** A part of a form: a file when it has a name, else a field. */
export class FormPart implements BodySource {
  readonly #take: () => Promise<Buffer | null>;
  readonly #bytesMax: number;
  #turn: Promise<unknown> = Promise.resolve();
  #byteCount = 0;
  readonly head: PartHead;

  constructor(head: PartHead, bytesMax: number, take: () => Promise<Buffer | null>) {
    this.head = head;
    this.#bytesMax = bytesMax;
    this.#take = take;
  }

  get byteCount(): number {
    return this.#byteCount;
  }

  get isTooLarge(): boolean {
    return this.#byteCount > this.#bytesMax;
  }

  async next(): Promise<Buffer | null> {
    const piece = await this.#inTurn();
    if (this.isTooLarge) throw new DhtError('DHT_ERR_TOO_LARGE', `The file is longer than ${this.#bytesMax} bytes.`);
    return piece;
  }

  /** Takes what is left, so that the form goes on. */
  async skip(): Promise<void> {
    while ((await this.#inTurn()) !== null);
  }

  /** Who refused the file may have left while it waited for a piece. */
  #inTurn(): Promise<Buffer | null> {
    const piece = this.#turn.then(async () => {
      const taken = await this.#take();
      this.#byteCount += taken?.length ?? 0;
      return taken;
    });
    this.#turn = piece.catch(() => undefined);
    return piece;
  }
}

export class FormReader {
  readonly #body: BodySource;
  readonly #fileBytesMax: number;
  readonly #heads: FormHeads;
  readonly #splitter: busboy.Busboy;
  /** The bytes of the current part, and of those behind it that came with them. */
  readonly #begun: Readable[] = [];
  #current: FormPart | null = null;
  #partCount = 0;
  #overheadBytes = 0;

  private constructor(body: BodySource, boundary: string, fileBytesMax: number) {
    this.#body = body;
    this.#heads = new FormHeads(boundary);
    this.#fileBytesMax = fileBytesMax;
    this.#splitter = busboy({
      headers: { 'content-type': `multipart/form-data; boundary="${boundary}"` },
      fileHwm: Number.MAX_SAFE_INTEGER,
    });
    this.#splitter.on('file', (_field, bytes) => this.#begun.push(bytes));
  }

  /** Null when the request's Content-Type is not that of a form. */
  static create(
    { 'content-type': type = '' }: IncomingHttpHeaders,
    body: BodySource,
    fileBytesMax: number,
  ): FormReader | null {
    const [, quoted, plain] = CONTENT_TYPE.exec(type) ?? [];
    const boundary = quoted ?? plain;
    return boundary === undefined ? null : new FormReader(body, boundary, fileBytesMax);
  }

  /** The next part, once the one before was taken; null when the whole form was read. */
  async next(): Promise<FormPart | null> {
    if (this.#current !== null) {
      await this.#current.skip();
      this.#begun.shift();
    }
    while (!this.#heads.hasNext && !this.#heads.isOver) await this.#fill();
    if (!this.#heads.hasNext) {
      while (await this.#read());
      return null;
    }
    const number = ++this.#partCount;
    if (number > FORM_PARTS_MAX) throw tooLarge(`${FORM_PARTS_MAX} files and fields`);
    const head = this.#heads.next();
    this.#current = new FormPart(head, this.#fileBytesMax, async () => {
      const piece = await this.#take(number);
      if (head.fileName !== null || head.field === 'file') this.#overheadBytes -= piece?.length ?? 0;
      return piece;
    });
    return this.#current;
  }

  /** Bytes of the current part, which is the form's n-th; null: it is over. */
  async #take(n: number): Promise<Buffer | null> {
    for (;;) {
      const piece = this.#begun[0]?.read() as Buffer | null | undefined;
      if (piece) return compactBuffer(piece);
      if (this.#heads.boundaryCount > n) return null;
      await this.#fill();
    }
  }

  async #fill(): Promise<void> {
    if (!(await this.#read())) throw wrongForm('it ends before its last boundary');
  }

  /** False: the body is over. */
  async #read(): Promise<boolean> {
    const pieces: Buffer[] = [];
    let byteCount = 0;
    const { hasBacklog } = this.#heads;
    while (!hasBacklog && byteCount < FILL_BYTES) {
      const piece = await this.#body.next();
      if (piece === null) break;
      pieces.push(piece);
      byteCount += piece.length;
    }
    this.#overheadBytes += byteCount;
    if (this.#overheadBytes > FORM_OVERHEAD_BYTES_MAX)
      throw tooLarge(`${FORM_OVERHEAD_BYTES_MAX} bytes beside its files`);
    const bytes = this.#heads.replaceIn(Buffer.concat(pieces));
    if (bytes.length > 0) this.#splitter.write(bytes);
    return hasBacklog || byteCount > 0;
  }
}
