import type { HttpRequest } from '../../../common/ports/http-exchange.ts';

/** Of the requests that start in one turn of the event loop. A typical request weighs 1, and the largest 5 to 13. */
const MAX_BATCH_WEIGHT = 128;

interface Exchange {
  readonly req: HttpRequest;
}

/** Returns how much a waiting request counts toward a limit: 1, plus 1 for each 4 KiB of its URL and headers. */
export function getQueueWeight({ req: { url = '', rawHeaders } }: Exchange): number {
  const stringOverheadBytes = 64;
  return 1 + Math.floor(rawHeaders.reduce((sum, text) => sum + text.length + stringOverheadBytes, url.length) / 4096);
}

/**
 * Defers requests to the end of the event-loop tick and serves them as a batch. This improves CPU cache locality and
 * lets small bodies arrive completely first. What exceeds MAX_BATCH_WEIGHT waits for the next tick.
 */
export function batchRequests<T extends Exchange>(serve: (exchange: T) => void): (exchange: T) => void {
  const batch: T[] = [];
  const serveBatch = (): void => {
    let weight = 0;
    const end = batch.findIndex((exchange) => (weight += getQueueWeight(exchange)) > MAX_BATCH_WEIGHT);
    const exchanges = batch.splice(0, end < 0 ? batch.length : Math.max(end, 1));
    if (batch.length > 0) setImmediate(serveBatch);
    for (const exchange of exchanges) if (!exchange.req.socket.destroyed) serve(exchange);
  };
  return (exchange) => {
    if (batch.push(exchange) === 1) setImmediate(serveBatch);
  };
}
