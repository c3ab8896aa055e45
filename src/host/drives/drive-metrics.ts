import type { MetricsSource } from '../../api/admin/metrics-handler.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { isWildcardHost, formatAddress } from '../../common/domain/cluster/node-address.ts';
import { GetMetrics } from '../../common/operations/process.ts';
import type { Meter } from '../../common/ports/meter.ts';
import { NodeHttpClient } from '../../platform/runtime/http/node-http-client.ts';
import { LOOPBACK } from '../../config/parse-settings.ts';
import type { DriveStatus } from './drive-state.ts';

const MAX_HOST_METRICS_BYTES = 64 * 2 ** 20;
/** The supervisor gives up on a hung drive much sooner, so this expires only if the supervisor itself hangs. */
const HOST_METRICS_TIMEOUT_MS = 60_000;

/**
 * Returns the merged metrics of all drives, from the supervisor's admin port. A gateway connection reaches any node of
 * the host, so that node's own counters would jump between scrapes.
 */
export function createSupervisorMetrics(listen: string, port: number, { contentType }: MetricsSource): MetricsSource {
  const http = new NodeHttpClient({ bytesMax: MAX_HOST_METRICS_BYTES });
  const host = isWildcardHost(listen) ? LOOPBACK : listen;
  const url = `http://${formatAddress({ host, port })}${GetMetrics.path}`;
  const request = { method: 'GET', url, headers: {}, body: null, idleTimeoutMs: HOST_METRICS_TIMEOUT_MS } as const;
  return {
    contentType,
    text: async () => {
      const response = await http.send(request).catch(() => null);
      if (response?.status !== 200) throw new DhtError('DHT_ERR_NOT_READY', 'The drive supervisor sent no metrics.');
      return response.body.toString('utf8');
    },
  };
}

export function registerDriveMetrics(meter: Meter, listStatuses: () => readonly DriveStatus[]): void {
  const labels = { labelNames: ['drive'], initial: listStatuses().map(({ directory }) => ({ drive: directory })) };
  const up = meter.gauge({
    name: 'dht_drive_up',
    help: 'Whether the node of this drive is ready. Exported only with several data directories.',
    ...labels,
  });
  const restarts = meter.counter({
    name: 'dht_drive_restarts_total',
    help: 'Restarts of the node of this drive. Exported only with several data directories.',
    ...labels,
  });
  const counted = new Map<string, number>();
  meter.onScrape(() => {
    for (const { directory: drive, state, restarts: total } of listStatuses()) {
      up.set(state === 'ready' ? 1 : 0, { drive });
      restarts.add(total - (counted.get(drive) ?? 0), { drive });
      counted.set(drive, total);
    }
  });
}
