/** Answers with a body of any length, at the pace of the client. Both interfaces send their objects so. */
import { DhtError } from '../../../common/domain/error-catalogue.ts';
import type { ByteRange } from '../../../common/domain/object-operation.ts';
import type { FoundObject } from '../../../model/objects/objects.ts';
import type { Exchange } from '../../http/exchange.ts';
import { ResponseBody } from './response-body.ts';

/** Rejects while nothing has been answered yet; what breaks off later ends the connection. */
export async function answerPieces(
  exchange: Exchange,
  found: FoundObject,
  range: ByteRange,
  status: number,
  head: string[],
): Promise<void> {
  const body = new ResponseBody(exchange.res, found.open(range), exchange.clock);
  try {
    const first = await body.next();
    if (!body.isGone) {
      exchange.begin(status, head);
      if (await body.send(first, range.length, (count) => exchange.sent(count))) return exchange.ended(status);
    }
  } catch (error) {
    body.cancel();
    if (!(error instanceof DhtError) || !exchange.res.headersSent) throw error;
    exchange.log.warn('A body could not be read to its end', {
      requestId: exchange.requestId,
      code: error.code,
      detail: error.message,
    });
    exchange.res.destroy();
  }
  exchange.metrics.aborted('download');
}
