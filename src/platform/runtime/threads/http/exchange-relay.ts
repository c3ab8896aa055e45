/** A byte thread's end of one request and its response. It carries out the commands of proxy-exchange.ts. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import {
  freeBody,
  freeBuffer,
  isPooled,
  MIN_UNSHARED_BUFFER_BYTES,
} from '../../../../common/domain/bodies/body-memory.ts';
import { assertNever } from '../../../../common/domain/errors/assert.ts';
import { sumLengths } from '../../../../common/encoding/bytes.ts';
import { ResponseWriter } from '../../../../common/pacing/response-writer.ts';
import { discardBody } from '../../../../common/pacing/socket-progress.ts';
import type { HttpExchange } from '../../http/http-connection.ts';
import { NodeClock } from '../../node-clock.ts';
import type { Link, Receiver } from '../links.ts';
import { SealRelay } from '../sealing/seal-relay.ts';
import {
  BODY_WINDOW_BYTES,
  type ConnectionReport,
  type ExchangeCommand,
  type ExchangeReport,
  type RequestHead,
  type ResponseHead,
  type ResponsePart,
} from './messages.ts';

/** As much as node:http buffers for a request that is not being read. */
const MAX_UNASKED_BYTES = 64 * 1024;
const CLOCK = new NodeClock();

export class ExchangeRelay {
  readonly #req: IncomingMessage;
  readonly #res: ServerResponse;
  readonly #link: Link<ExchangeReport>;
  /** Null once closed. */
  #onClose: (() => void) | null;
  #sealing: SealRelay | null = null;
  #isForwarding = false;
  /** The body's chunks of this turn. */
  #received: Buffer[] = [];
  #forwardedBytes = 0;
  /** The first is being written. */
  readonly #parts: (readonly [ResponsePart, readonly Buffer[]])[] = [];
  #writer: ResponseWriter | null = null;
  /** The chunks of the last part, which are in use until the response closes. */
  #lastChunks: readonly Buffer[] = [];
  #acknowledgedBytes = 0;

  constructor(connection: Link<ConnectionReport>, { req, res }: HttpExchange, onClose: () => void) {
    this.#req = req;
    this.#res = res;
    this.#onClose = onClose;
    this.#link = connection.links.create(this.#receive);
    const { method, url, httpVersion, headers, rawHeaders } = req;
    const body = classifyBody(req);
    const bytes = body === 'complete' && req.readableLength > 0 ? (req.read(req.readableLength) as Buffer) : null;
    const head = { kind: 'request', linkId: this.#link.id, method, url, httpVersion, headers, rawHeaders } as const;
    connection.send({ ...head, body }, bytes === null ? undefined : [concatenate([bytes])]);
    res.once('close', () => this.close());
    if (body !== 'complete') req.once('timeout', () => this.#link.send({ kind: 'timeout' }));
    if (body === 'following') this.#forward();
  }

  get isOpen(): boolean {
    return !this.#res.closed;
  }

  /** Call it when the response or the connection has closed. */
  close(): void {
    if (this.#onClose === null) return;
    this.#onClose();
    this.#onClose = null;
    this.#sealing?.close();
    this.#lastChunks.forEach(freeBody);
    this.#link.send({ kind: this.#res.writableFinished ? 'finished' : 'closed' });
    this.#link.close();
    if (this.#isForwarding) this.#req.off('data', this.#onData).off('end', this.#onEnd);
    discardBody(this.#req);
  }

  readonly #receive: Receiver<ExchangeCommand> = (command, chunks) => {
    switch (command.kind) {
      case 'write':
      case 'end':
        return void (this.#parts.push([command, chunks]) === 1 && this.#writeParts());
      case 'continue':
        return this.#res.writeContinue();
      case 'read':
        this.#acknowledgedBytes = command.bytes;
        return this.#forward();
      case 'seal':
        return void (this.#sealing = new SealRelay(this.#req, freeBuffer, command.plan, this.#link));
      case 'consumed':
        return this.#sealing?.acknowledge(command.inputBytes);
      case 'abort-sealing':
        return this.#sealing?.close();
      default:
        return assertNever(command);
    }
  };

  #forward(): void {
    this.#sealing?.close();
    if (!this.#isForwarding) this.#req.on('data', this.#onData).on('end', this.#onEnd);
    this.#isForwarding = true;
    if (this.#forwardedBytes - this.#acknowledgedBytes < BODY_WINDOW_BYTES) this.#req.resume();
  }

  readonly #onData = (bytes: Buffer): void => {
    this.#received.push(bytes);
    this.#link.links.collectLater(this.#sendBody);
    if ((this.#forwardedBytes += bytes.length) - this.#acknowledgedBytes >= BODY_WINDOW_BYTES) this.#req.pause();
  };

  readonly #onEnd = (): void => this.#link.links.collectLater(this.#sendBody);

  readonly #sendBody = (): void => {
    const chunks = this.#received.length === 0 ? [] : [concatenate(this.#received)];
    this.#received = [];
    this.#link.send({ kind: 'body', isEnd: this.#req.readableEnded }, chunks);
  };

  /** The event loop reuses the memory that it has moved here. Fresh pages would cost it more than a copy. */
  readonly #release = (chunk: Buffer): void => {
    if (isPooled(chunk) || chunk.length < MIN_UNSHARED_BUFFER_BYTES) freeBody(chunk);
    else this.#link.send({ kind: 'released' }, [chunk]);
  };

  async #writeParts(): Promise<void> {
    const res = this.#res;
    for (let next; (next = this.#parts[0]) !== undefined; this.#parts.shift()) {
      const [{ kind, head, text }, chunks] = next;
      if (this.#onClose === null || (head !== null && !applyHead(res, head))) chunks.forEach(freeBody);
      else if (kind === 'end') {
        this.#lastChunks = chunks;
        for (const chunk of chunks) res.write(chunk);
        res.end(text, 'latin1');
      } else {
        const writer = (this.#writer ??= new ResponseWriter(res, CLOCK));
        for (const chunk of chunks.length > 0 ? chunks : [Buffer.from(text, 'latin1')])
          await writer.write(chunk, this.#release);
        this.#link.send({ kind: 'written' });
      }
    }
  }
}

function classifyBody({ complete, headers }: IncomingMessage): RequestHead['body'] {
  if (complete) return 'complete';
  return headers.expect === undefined && Number(headers['content-length']) <= MAX_UNASKED_BYTES ? 'following' : 'held';
}

/** The result has its own memory, which can be transferred, and which the receiver may keep. */
function concatenate(chunks: readonly Buffer[]): Buffer {
  const result = Buffer.allocUnsafeSlow(sumLengths(chunks));
  let offset = 0;
  for (const chunk of chunks) offset += chunk.copy(result, offset);
  return result;
}

/** Returns false, after closing the connection, if node:http rejects a combination of headers. */
function applyHead(res: ServerResponse, { status, presets, headers, shouldKeepAlive }: ResponseHead): boolean {
  try {
    for (const [name, value] of presets) res.setHeader(name, value);
    if (!shouldKeepAlive) res.shouldKeepAlive = false;
    if (headers === null) res.statusCode = status;
    else res.writeHead(status, headers);
    return true;
  } catch {
    res.destroy();
    return false;
  }
}
