/**
 * How many connections each port may have. Every connection takes a file descriptor, and so does every file, so the
 * limit of the process is divided at the start: a part stays for the disk and for calls to peers, whatever clients do.
 */
export interface ConnectionLimits {
  readonly gateway: number;
  readonly admin: number;
  readonly console: number;
  readonly probes: number;
  /** Of other nodes. */
  readonly peers: number;
  /** To the port of other nodes, from whoever has not shown yet that it is one. */
  readonly handshakes: number;
}

/** Descriptors that the program needs to work at all: its own, a short log, a few bodies and peers. */
const OWN_MIN = 96;
const GATEWAY_MIN = 8;

/** `wanted`, as far as `filesMax` descriptors allow. */
export function connectionLimits(filesMax: number, wanted: ConnectionLimits): ConnectionLimits {
  const part = (share: number, most: number): number => Math.max(1, Math.min(most, Math.floor(filesMax / share)));
  const admin = part(16, wanted.admin);
  const ofConsole = part(16, wanted.console);
  const probes = part(32, wanted.probes);
  const peers = part(6, wanted.peers);
  const handshakes = part(12, wanted.handshakes);
  const own = Math.max(OWN_MIN, Math.floor(filesMax / 4));
  return {
    gateway: Math.min(
      wanted.gateway,
      Math.max(GATEWAY_MIN, filesMax - own - admin - ofConsole - probes - peers - handshakes),
    ),
    admin,
    console: ofConsole,
    probes,
    peers,
    handshakes,
  };
}

/**
 * Requests that a port with so many connections serves at a time: `wanted`, but fewer than connections. So requests run
 * out first, where slow clients give way to new ones, and there is always an idle connection to close for a new one.
 */
export function requestsWithin(connections: number, wanted: number): number {
  return Math.max(1, Math.min(wanted, Math.floor(connections * 0.75)));
}

/** Descriptors that the operating system gives this process at most. */
export function openFilesMax(): number {
  // What the report would look up in the network takes long.
  const report = Object.assign(process.report, { excludeNetwork: true });
  const { userLimits } = report.getReport() as {
    readonly userLimits?: { readonly open_files?: { readonly soft?: unknown } };
  };
  const soft = userLimits?.open_files?.soft;
  return typeof soft === 'number' ? soft : Number.MAX_SAFE_INTEGER;
}
