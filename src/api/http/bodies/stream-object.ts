/** Streams object data with backpressure. Used by both the S3 and /v1 APIs. */
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { ByteRange } from '../../../common/domain/registers/object-operation.ts';
import type { FoundObject, ReadOptions } from '../../../model/objects/object-reader.ts';
import { resolveByteRange } from '../request/byte-range.ts';
import type { RequestContext } from '../request/request-context.ts';
import { ResponseBody } from './response-body.ts';

/** Whether the response to a GET is likely to be the whole object, rather than a range or 304 Not Modified. */
export function expectsWholeBody({ headers }: HttpRequest): boolean {
  return (headers.range ?? headers['if-none-match'] ?? headers['if-modified-since']) === undefined;
}

/** Returns the resolver of a GET's range, unless it has none or the response depends on a validator. */
export function createRangeResolver({ headers }: HttpRequest): ReadOptions['resolveRange'] {
  const validator = headers['if-range'] ?? headers['if-none-match'] ?? headers['if-modified-since'];
  if (headers.range === undefined || validator !== undefined) return undefined;
  return (size) => {
    const selection = resolveByteRange(headers.range, size);
    return selection.kind === 'part' ? selection.range : null;
  };
}

/** Rejects if reading fails before the headers are sent. A later read failure closes the connection. */
export async function streamObject(
  context: RequestContext,
  object: Pick<FoundObject, 'open'>,
  range: ByteRange,
  status: number,
  headers: string[],
): Promise<void> {
  const body = new ResponseBody(context.res, object.open(range), context.clock);
  try {
    const firstChunk = await body.next();
    if (!body.isDisconnected) {
      context.writeHead(status, headers);
      if (await body.send(firstChunk, range.length, (count) => context.recordSent(count)))
        return context.recordCompletion(status);
    }
  } catch (error) {
    body.cancel();
    if (!(error instanceof DhtError) || !context.res.headersSent) throw error;
    context.log.warn('Download aborted by a read error', {
      requestId: context.requestId,
      code: error.code,
      detail: error.message,
    });
    context.res.destroy();
  }
  context.metrics?.recordAbort('download');
}
