/** Streams object data with backpressure. Used by both the S3 and /v1 APIs. */
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { ByteRange } from '../../common/domain/object-operation.ts';
import type { FoundObject } from '../../model/objects/object-reader.ts';
import type { Exchange } from './exchange.ts';
import { ResponseBody } from './response-body.ts';

/** Rejects if reading fails before the headers are sent. A later read failure closes the connection. */
export async function streamObject(
  exchange: Exchange,
  object: FoundObject,
  range: ByteRange,
  status: number,
  headers: string[],
): Promise<void> {
  const body = new ResponseBody(exchange.res, object.open(range), exchange.clock);
  try {
    const firstChunk = await body.next();
    if (!body.isDisconnected) {
      exchange.writeHead(status, headers);
      if (await body.send(firstChunk, range.length, (count) => exchange.recordSent(count)))
        return exchange.recordCompletion(status);
    }
  } catch (error) {
    body.cancel();
    if (!(error instanceof DhtError) || !exchange.res.headersSent) throw error;
    exchange.log.warn('Download aborted by a read error', {
      requestId: exchange.requestId,
      code: error.code,
      detail: error.message,
    });
    exchange.res.destroy();
  }
  exchange.metrics.recordAbort('download');
}
