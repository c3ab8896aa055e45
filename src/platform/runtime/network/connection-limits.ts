/**
 * Divides the process's file descriptor limit among the listening ports. Some descriptors are reserved for disk I/O and
 * outgoing peer connections, so that clients cannot exhaust them all.
 */
export interface ConnectionLimits {
  readonly gateway: number;
  readonly admin: number;
  readonly console: number;
  /** Absent if the website port is off. */
  readonly website?: number;
  readonly probes: number;
  /** Authenticated connections from other nodes. */
  readonly peers: number;
  /** Connections to the peer port that have not completed the TLS handshake. */
  readonly handshakes: number;
}

/** Minimum descriptors reserved for log segments, object data files and outgoing peer connections. */
const MIN_RESERVED_DESCRIPTORS = 96;
const MIN_GATEWAY_CONNECTIONS = 8;
const MIN_OPEN_FILES = 16;
/** Each handle also holds its file's chunk checksums, 16 KiB per GiB. */
export const MAX_BODY_HANDLES = 512;

/** Returns the configured limits, reduced to fit within `maxOpenFiles` descriptors. */
export function fitConnectionLimits(maxOpenFiles: number, configured: ConnectionLimits): ConnectionLimits {
  const allocate = (divisor: number, max: number): number =>
    Math.max(1, Math.min(max, Math.floor(maxOpenFiles / divisor)));
  const admin = allocate(16, configured.admin);
  const consoleLimit = allocate(16, configured.console);
  const probes = allocate(32, configured.probes);
  const peers = allocate(6, configured.peers);
  const handshakes = allocate(12, configured.handshakes);
  const reserved = Math.max(MIN_RESERVED_DESCRIPTORS, Math.floor(maxOpenFiles / 4));
  const remaining = maxOpenFiles - reserved - admin - consoleLimit - probes - peers - handshakes;
  // The two ports share the request slots, so they shrink in proportion.
  const available = Math.floor((remaining * configured.gateway) / (configured.gateway + (configured.website ?? 0)));
  const gateway = Math.min(configured.gateway, Math.max(MIN_GATEWAY_CONNECTIONS, available));
  const website = Math.ceil((gateway * (configured.website ?? 0)) / configured.gateway);
  return {
    gateway,
    admin,
    console: consoleLimit,
    ...(website > 0 && { website }),
    probes,
    peers,
    handshakes,
  };
}

/**
 * Returns how many files may stay open between reads, for each of object data, the log and the index: a quarter of the
 * reserved descriptors. Reopening a file adds three trips through the thread pool to a range read.
 */
export function fitOpenFiles(maxOpenFiles: number): number {
  return Math.max(MIN_OPEN_FILES, Math.min(MAX_BODY_HANDLES, Math.floor(maxOpenFiles / 16)));
}

/**
 * Caps concurrent requests at 75% of the connection limit. At the limit, some connections are therefore idle, and the
 * server can close an idle connection to admit a new client.
 */
export function capConcurrentRequests(connections: number, configured: number): number {
  return Math.max(1, Math.min(configured, Math.floor(connections * 0.75)));
}

/** Returns the soft limit on open files (ulimit -n). */
export function getOpenFileLimit(): number {
  // Without `excludeNetwork`, generating the diagnostic report performs slow DNS lookups.
  const report = Object.assign(process.report, { excludeNetwork: true });
  const { userLimits } = report.getReport() as {
    readonly userLimits?: { readonly open_files?: { readonly soft?: unknown } };
  };
  const soft = userLimits?.open_files?.soft;
  return typeof soft === 'number' ? soft : Number.MAX_SAFE_INTEGER;
}
