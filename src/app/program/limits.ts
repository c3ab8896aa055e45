/** How many clients the ports of a process take, and how long they may stand still. */
import type { NodeSettings } from '../config/node-settings.ts';
import { HTTP_CONNECTIONS_DEFAULT, HTTPS_CONNECTIONS_DEFAULT } from '../config/settings-catalogue.ts';
import { NODE_TUNING } from '../../node/lifecycle/node-tuning.ts';
import type { Log } from '../../common/ports/log.ts';
import { type ConnectionLimits, connectionLimits, openFilesMax } from '../../platform/runtime/connection-limits.ts';
import type { ProgressOptions } from '../../platform/runtime/progress-watchdog.ts';

/** Milliseconds that probes under way get to end. */
export const ADMIN_DRAIN_MS = 0;

/** Connections to the admin port: probes, a scraper and a few people. */
export const ADMIN_CONNECTIONS_MAX = 256;

/** Connections to the console: a browser has up to six, and a page that shows many files uses them. */
const CONSOLE_CONNECTIONS_MAX = 256;

/** Connections to the port for probes: each ends with its answer. */
const PROBE_CONNECTIONS_MAX = 32;

/** Concurrent TLS handshakes on the peer port. An unauthenticated client can make each hold 250 KiB. */
const HANDSHAKES_MAX = 256;

/**
 * When a client that stands still is cut; 30 s for one that takes an answer, as BODY_PROGRESS_MS has it between nodes.
 */
export const HTTP_PROGRESS: ProgressOptions = { intervalMs: 10_000, sentBytesMin: 10 * 1024, takingLooksMax: 3 };

/** Returns the connection limit of each port, before the open file limit is applied. */
export function wantedConnections({ httpConnectionsMax, tlsCertFile }: NodeSettings): ConnectionLimits {
  return {
    gateway: httpConnectionsMax ?? (tlsCertFile === null ? HTTP_CONNECTIONS_DEFAULT : HTTPS_CONNECTIONS_DEFAULT),
    admin: ADMIN_CONNECTIONS_MAX,
    console: CONSOLE_CONNECTIONS_MAX,
    probes: PROBE_CONNECTIONS_MAX,
    peers: NODE_TUNING.peer.acceptedConnectionsMax,
    handshakes: HANDSHAKES_MAX,
  };
}

/** Returns the connection limit of each port, lowered to fit the open file limit. */
export function allowedConnections(settings: NodeSettings, log: Log): ConnectionLimits {
  const filesMax = openFilesMax();
  const wanted = wantedConnections(settings);
  const allowed = connectionLimits(filesMax, wanted);
  if (allowed.gateway < wanted.gateway)
    log.warn('The limit of open files allows fewer client connections than --http-connections-max', {
      openFilesMax: filesMax,
      wanted: wanted.gateway,
      allowed: allowed.gateway,
    });
  return allowed;
}
