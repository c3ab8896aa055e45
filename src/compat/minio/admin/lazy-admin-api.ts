import type { HttpListener } from '../../../common/ports/http-exchange.ts';
import type { Implementation } from '../../../api/http/routing/dispatcher.ts';
import { sendError } from '../../../api/http/routing/router.ts';
import { MINIO_ADMIN_OPERATION, type OperationMetrics } from '../../../api/http/telemetry/operation-metrics.ts';
import { getContext } from '../../../api/http/request/request-context.ts';
import { elapsedMs } from '../../../common/domain/instant.ts';
import type { AdminApiDeps } from './admin-api.ts';

/** Loads the admin API on its first request, because most nodes never get one. */
export function createLazyAdminApi(
  deps: AdminApiDeps,
  metrics: Pick<OperationMetrics, 'record'>,
  loadIamImport: () => Promise<Implementation>,
): HttpListener {
  const { clock } = deps;
  let api: Promise<HttpListener> | undefined;
  return (req, res) => {
    const startedAt = clock.monotonicNow();
    res.once('finish', () =>
      metrics.record(MINIO_ADMIN_OPERATION, res.statusCode, elapsedMs(startedAt, clock.monotonicNow()) / 1000),
    );
    api ??= import('./admin-api.ts').then(async ({ createAdminApi }) => createAdminApi(deps, await loadIamImport()));
    api
      .then((serve) => serve(req, res))
      .catch((error: unknown) => {
        api = undefined;
        sendError(getContext(req), error);
      });
  };
}
