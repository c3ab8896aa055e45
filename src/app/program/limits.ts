/** Connection limits and inactivity timeouts for each listening port, and the check of the memory limit. */
import { DEFAULT_HTTP_CONNECTIONS, DEFAULT_HTTPS_CONNECTIONS, type NodeSettings } from '../../config/settings.ts';
import { NODE_TUNING } from '../../node/lifecycle/node-tuning.ts';
import type { Log } from '../../common/ports/log.ts';
import {
  type ConnectionLimits,
  fitConnectionLimits,
  getOpenFileLimit,
} from '../../platform/runtime/network/connection-limits.ts';
import type { ProgressOptions } from '../../platform/runtime/http/progress-watchdog.ts';
import { planMemory, type MemoryDemand } from '../../platform/runtime/process/memory-limit.ts';

/** Grace period for in-flight admin, console and probe requests at shutdown. */
export const ADMIN_DRAIN_MS = 0;

/** Enough for probes, a metrics scraper and a few operators. */
export const MAX_ADMIN_CONNECTIONS = 256;

/** A browser opens up to six connections per host. */
const MAX_CONSOLE_CONNECTIONS = 256;

/**
 * Website connections per gateway connection. Anonymous requests can hold 9/16 (`capConcurrentRequests`, FairShares).
 * If they could hold all, no visitor could connect, and so none would evict a stalled download.
 */
const WEBSITE_RATIO = 2 / 3;

/** Probe connections close after one response. */
const MAX_PROBE_CONNECTIONS = 32;

/** Limit on concurrent TLS handshakes on the peer port. Each handshake can use 250 KiB before authentication. */
const MAX_HANDSHAKES = 256;

/**
 * An upload may pause for 55 s. A bandwidth limiter lets parallel transfers take turns, and 16 of rclone's at 10 KiB/s
 * wait 51 s each. It times out before a proxy's usual 60 s, so that the client gets an error that it retries.
 *
 * A download may stall for 110 s: a client that reads 16 KiB/s needs 85 s to drain a third of Linux's 4 MiB send
 * buffer, and the server sees no progress until then.
 */
export const HTTP_STALL_THRESHOLDS: ProgressOptions = {
  intervalMs: 2_500,
  sentBytesMin: 1024,
  stalledChecksMax: 22,
};

/** Returns the connection limit of each port, before the open file limit is applied. */
export function getConfiguredConnectionLimits(settings: NodeSettings): ConnectionLimits {
  const { httpConnectionsMax, tlsCertFile, websitePort } = settings;
  // The default with TLS bounds the memory of handshakes, so both ports share it.
  const tlsDefault = Math.floor(DEFAULT_HTTPS_CONNECTIONS / (websitePort === null ? 1 : 1 + WEBSITE_RATIO));
  const gateway = httpConnectionsMax ?? (tlsCertFile === null ? DEFAULT_HTTP_CONNECTIONS : tlsDefault);
  return {
    gateway,
    ...(websitePort !== null && { website: Math.ceil(gateway * WEBSITE_RATIO) }),
    admin: MAX_ADMIN_CONNECTIONS,
    console: MAX_CONSOLE_CONNECTIONS,
    probes: MAX_PROBE_CONNECTIONS,
    peers: NODE_TUNING.peer.acceptedConnectionsMax,
    handshakes: MAX_HANDSHAKES,
  };
}

/** Returns the node's share of the open file limit of its process. */
export function getNodeFileLimit({ drivesInProcess = 1 }: NodeSettings): number {
  return Math.floor(getOpenFileLimit() / drivesInProcess);
}

/** Returns the connection limit of each port, lowered to fit the open file limit. */
export function getEffectiveConnectionLimits(settings: NodeSettings, log: Log): ConnectionLimits {
  const openFileLimit = getNodeFileLimit(settings);
  const configuredLimits = getConfiguredConnectionLimits(settings);
  const effectiveLimits = fitConnectionLimits(openFileLimit, configuredLimits);
  // A limit that the operator has set is already divided among the drives.
  const nodeCount = settings.httpConnectionsMax === null ? (settings.drivesInProcess ?? 1) : 1;
  if (effectiveLimits.gateway * nodeCount < configuredLimits.gateway)
    log.warn('The open file limit allows fewer client connections than --http-connections-max', {
      openFilesMax: openFileLimit,
      wanted: configuredLimits.gateway,
      allowed: effectiveLimits.gateway,
    });
  return effectiveLimits;
}

/** Only warns, because a lightly loaded server needs less, and must still start after an upgrade. */
export function warnIfMemoryIsShort(demand: MemoryDemand, log: Log): void {
  const { shortage } = planMemory(demand);
  if (shortage !== null) log.warn('The memory limit is too small', { detail: shortage });
}
