/**
 * Bounds the CPU time that chunked request bodies take per turn of the event loop. Node.js 26.10 makes one callback per
 * chunk, even for an unread body, so a megabyte of one-byte chunks takes over half a second. Node.js 26.15 merges the
 * chunks of one read. Both make a callback per TLS record, so a small record counts as a small chunk.
 *
 * A connection that delivers many small chunks in one turn is throttled, and throttled connections resume one per
 * turn. If many start at once, those beyond the turn's limit are closed, because one read can hold 10,000 chunks.
 *
 * Node.js has no public API that observes these callbacks, so this replaces private fields of the parser. An
 * integration test fails if Node.js changes them.
 */
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';

const SMALL_CHUNK_BYTES = 1024;
const MAX_CHUNKS_PER_CONNECTION = 128;
/** About 200 ms. */
export const MAX_CHUNKS_PER_TURN = 65_536;

export interface ChunkedConnection {
  /** Stops reading after the current read. */
  throttle(): void;
  /** @param req - The latest request, or null if there is none. */
  unthrottle(req: IncomingMessage | null): void;
  abort(): void;
}

type OnBody = (this: Parser, chunk: Buffer) => unknown;
/** Gets the number of bytes that one read has parsed. */
type OnExecute = (result: number | Error) => unknown;

interface Parser {
  readonly constructor: { readonly kOnBody?: number; readonly kOnExecute?: number };
  readonly incoming: IncomingMessage | null;
  [index: number]: OnBody | OnExecute | null;
}

const connectionsByRequest = new WeakMap<IncomingMessage, ChunkedConnection>();
/** The servers of a process share the event loop, and so these counts of the current turn. */
const countsByConnection = new Map<ChunkedConnection, number>();
let totalCount = 0;
/** Oldest first. */
const throttled = new Map<ChunkedConnection, IncomingMessage | null>();
let isTurnEndScheduled = false;
/** The same function for all parsers. */
let deliverChunk: OnBody | null = null;

/** Call it before the parser reaches the body of a chunked request. */
export function limitSmallChunks(req: IncomingMessage, connection: ChunkedConnection): void {
  const { parser } = req.socket as { parser?: Parser | null };
  const index = parser?.constructor.kOnBody;
  if (!parser || index === undefined) return;
  connectionsByRequest.set(req, connection);
  // Parsers are pooled, so `onBody` stays in place for other connections.
  deliverChunk ??= parser[index] as OnBody | null;
  parser[index] = onBody;
}

/** Call it once for a TLS connection, after the HTTP server has given it a parser. */
export function limitSmallRecords(socket: Socket, connection: ChunkedConnection): void {
  const { parser } = socket as { parser?: Parser | null };
  const index = parser?.constructor.kOnExecute;
  if (!parser || index === undefined) return;
  // The server sets this callback anew for each connection.
  const onExecute = parser[index] as OnExecute | null;
  parser[index] = (result: number | Error): void => {
    onExecute?.(result);
    if (socket.destroyed) parser[index] = null;
    else if (typeof result === 'number' && result < SMALL_CHUNK_BYTES && !countChunk(connection, parser.incoming)) {
      skipChunks(parser, socket);
      connection.abort();
    }
  };
}

function onBody(this: Parser, chunk: Buffer): unknown {
  const req = this.incoming;
  const connection = req !== null && chunk.length < SMALL_CHUNK_BYTES ? connectionsByRequest.get(req) : undefined;
  if (req === null || connection === undefined || countChunk(connection, req)) return deliverChunk?.call(this, chunk);
  skipChunks(this, req.socket);
  return connection.abort();
}

/** Returns false if the connection must be closed. */
function countChunk(connection: ChunkedConnection, req: IncomingMessage | null): boolean {
  const count = (countsByConnection.get(connection) ?? 0) + 1;
  countsByConnection.set(connection, count);
  totalCount++;
  scheduleTurnEnd();
  if (count <= MAX_CHUNKS_PER_CONNECTION) return true;
  throttled.set(connection, req);
  connection.throttle();
  return totalCount <= MAX_CHUNKS_PER_TURN;
}

/** Without a callback, the parser skips the rest of its input at native speed. The request then never completes. */
function skipChunks(parser: Parser, socket: Socket): void {
  const index = parser.constructor.kOnBody as number;
  const callback = parser[index] ?? null;
  parser[index] = null;
  // If the input includes the last chunk, the request would otherwise look complete although it has lost data.
  Object.assign(parser, { incoming: null });
  // The server's own listener returns the parser to the pool.
  socket.prependOnceListener('close', () => (parser[index] = callback));
}

function scheduleTurnEnd(): void {
  if (!isTurnEndScheduled) setImmediate(endTurn);
  isTurnEndScheduled = true;
}

function endTurn(): void {
  isTurnEndScheduled = false;
  countsByConnection.clear();
  totalCount = 0;
  const [first] = throttled;
  if (first === undefined) return;
  const [connection, req] = first;
  throttled.delete(connection);
  connection.unthrottle(req);
  scheduleTurnEnd();
}
