/** MinIO's extension behind `mc watch`: an endless response with one JSON document per line. */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { elapsedMs } from '../../../common/domain/instant.ts';
import type { EventFilter } from '../../../model/buckets/notification-rules.ts';
import { getGroupKey } from '../../http/admission/client.ts';
import type { RequestContext } from '../../http/request/request-context.ts';
import { parseRequestTarget } from '../../http/request/request-target.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { parseEventFilter } from '../event-filter.ts';
import { parseParameters, type ResourceHandler, type S3Request } from '../s3-request.ts';

const DEFAULT_PING_SECONDS = 10;
const MAX_PING_SECONDS = 3600;
/** A client that is further behind when the next poll ends is disconnected. */
const MAX_BUFFERED_BYTES = 256 * 1024;
const HEADERS = ['content-type', 'text/event-stream', 'cache-control', 'no-store', 'x-accel-buffering', 'no'];

export const listenBucketNotification: ResourceHandler = async (request, _authz, bucket) => {
  const { context } = request;
  const { res, clock } = context;
  // Events reveal what a listing does.
  await request.authorize('s3:ListBucket', bucket, null, null, { mode: 'unless-denied' });
  const pingMs = 1000 * request.parseIntegerParameter('ping', DEFAULT_PING_SECONDS, 1, MAX_PING_SECONDS);
  const client = getGroupKey(context.client);
  const polls = request.service.notifications.listeners.listen(bucket, parseFilter(request), client);
  let sentAt = null;
  try {
    for await (const records of polls) {
      await context.accessChecks.recheckIfDue();
      if (!context.isClientWaiting() || res.writableLength > MAX_BUFFERED_BYTES) return void res.destroy();
      if (sentAt === null) context.writeHead(200, [...request.getCommonHeaders(), ...HEADERS]);
      else if (records.length === 0 && elapsedMs(sentAt, clock.monotonicNow()) < pingMs) continue;
      writeRecords(context, records);
      // The time until the response starts is the request's latency. Its whole duration would distort the metrics.
      if (sentAt === null) context.recordCompletion(200);
      sentAt = clock.monotonicNow();
    }
  } catch (error) {
    // The client reconnects, and then gets the error as a status.
    if (!res.headersSent || !(error instanceof DhtError)) throw error;
  }
  if (!res.headersSent) throw new S3Error('ServiceUnavailable', 'The node is stopping, or the bucket was deleted.');
  res.end();
};

function parseFilter({ req, query }: S3Request): EventFilter {
  const parameters = parseParameters(parseRequestTarget(req.url ?? '').query);
  const events = new Set(parameters.filter(([name]) => name === 'events').map(([, value]) => value));
  return parseEventFilter({
    events: [...events],
    prefix: query.get('prefix') ?? '',
    suffix: query.get('suffix') ?? '',
  });
}

/** A line without records is a keep-alive. */
function writeRecords(context: RequestContext, records: readonly object[]): void {
  const groups = records.length === 0 ? [[]] : records.map((record) => [record]);
  const bytes = Buffer.from(groups.map((Records) => `${JSON.stringify({ Records })}\n`).join(''));
  context.res.write(bytes);
  context.recordSent(bytes.length);
}
