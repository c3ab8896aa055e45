/** A minimal express app that serves /metrics and /livez for processes other than nodes, such as the canary. */
import type { RequestListener } from 'node:http';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { MetricsSource } from './admin-app.ts';
import { coalesce } from './coalesce.ts';
import { sendJson, sendText, addFallbackHandlers, methodNotAllowed, createExpressApp } from '../http/express-app.ts';
import type { RequestIds } from '../http/request-ids.ts';

export function createMetricsApp(deps: {
  readonly clock: Clock;
  readonly log: Log;
  readonly metrics: MetricsSource;
  readonly requestIds: RequestIds;
}): RequestListener {
  const { metrics, requestIds } = deps;
  const renderMetrics = coalesce(deps.clock, async () => Buffer.from(await metrics.text()));
  const app = createExpressApp(requestIds);
  const rejectUnlessGet = methodNotAllowed('GET, HEAD', requestIds);
  app
    .route('/livez')
    .get((_req, res) => sendJson(res, 200, { status: 'ok', reason: 'the process is responsive' }, requestIds.next()))
    .all(rejectUnlessGet);
  app
    .route('/metrics')
    .get(async (_req, res) => sendText(res, 200, metrics.contentType, await renderMetrics(), requestIds.next()))
    .all(rejectUnlessGet);
  addFallbackHandlers(app, deps);
  return app;
}
