/**
 * Streams cluster events as server-sent events. A client that reconnects with Last-Event-ID receives the
 * retained events that it missed. Periodic comments serve as heartbeats.
 *
 * A client that falls more than MAX_BUFFERED_BYTES behind is disconnected, and reconnects automatically. Source: [HTML]
 * "Server-sent events".
 */
import { TaskScope } from '../../common/pacing/task-scope.ts';
import type { NodeService, RingEvent } from '../../node/status/node-service.ts';
import { BROWSER_HEADERS } from '../http/browser/browser-headers.ts';
import { sendProblem } from '../http/routing/router.ts';
import type { RequestContext } from '../http/request/request-context.ts';

const MAX_CLIENTS = 32;
/** Send buffer limit per client, enough for a few hundred events. */
const MAX_BUFFERED_BYTES = 64 * 1024;
/** Below the typical proxy idle timeout of 30 to 60 s. */
const HEARTBEAT_MS = 15_000;
/** The reconnection delay sent to clients. */
const RETRY_MS = 2_000;
const EVENT_ID_PATTERN = /^[0-9-]{1,40}$/;

export class EventStreams {
  #clientCount = 0;

  serve(node: NodeService, context: RequestContext): void {
    const { req, res, requestId } = context;
    if (this.#clientCount >= MAX_CLIENTS)
      return sendProblem(context, 'DHT_ERR_OVERLOADED', `Too many event streams (limit ${MAX_CLIENTS}).`);
    context.audit?.finish({ requestId, status: 200 });
    res.writeHead(200, {
      'content-type': 'text/event-stream; charset=utf-8',
      'cache-control': 'no-store',
      'x-accel-buffering': 'no',
      'x-request-id': requestId,
      ...BROWSER_HEADERS,
    });
    if (req.method === 'HEAD') {
      res.end();
      return;
    }
    // The client may have disconnected while it was being authenticated.
    if (res.closed) return;
    context.accessChecks.closeOnRevocation(() => true);
    this.#clientCount += 1;
    const write = (text: string): void => {
      res.write(text);
      if (res.writableLength > MAX_BUFFERED_BYTES) res.destroy();
    };
    write(`retry: ${RETRY_MS}\n\n`);
    const lastId = req.headers['last-event-id'];
    for (const event of node.events.listEventsAfter(
      typeof lastId === 'string' && EVENT_ID_PATTERN.test(lastId) ? lastId : null,
    ))
      write(formatEvent(event));
    const unsubscribe = node.events.subscribe((event) => {
      write(formatEvent(event));
    });
    const scope = new TaskScope(context.clock, context.log);
    scope.every(HEARTBEAT_MS, 'event-stream-heartbeat', () => write(': heartbeat\n\n'));
    // Closing a browser tab only half-closes the connection. Destroy it so that it stops counting toward MAX_CLIENTS.
    if (req.socket.readableEnded) res.destroy();
    else req.socket.once('end', () => res.destroy());
    res.once('close', () => {
      unsubscribe();
      scope.stop();
      this.#clientCount -= 1;
    });
  }
}

function formatEvent(event: RingEvent): string {
  return `id: ${event.id}\nevent: ${event.kind}\ndata: ${JSON.stringify(event)}\n\n`;
}
