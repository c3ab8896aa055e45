/** Timeouts and limits for peer connections. */
export interface PeerOptions {
  /** Timeout for the TCP, TLS and HELLO handshakes together. */
  readonly dialTimeoutMs: number;
  /**
   * Initial backoff after a failed dial. The backoff doubles up to the maximum. Calls fail immediately during backoff.
   */
  readonly dialBackoffMinMs: number;
  /** Bounds how long a restarted peer stays unreachable. Keep it below one second. */
  readonly dialBackoffMaxMs: number;
  /** Maximum data connections per peer (protocol#connections). A large cluster uses fewer; see `fitPoolSizes`. */
  readonly dataConnectionsMax: number;
  /**
   * Maximum connections per peer for uploading large object bodies, and likewise for fetching them. All chunks of one
   * upload use the same connection, so a higher value reduces head-of-line blocking between bodies.
   */
  readonly bodyConnectionsMax: number;
  /**
   * Another data connection is opened once every open connection has this many calls in flight. Higher values improve
   * batching; lower values reduce head-of-line blocking.
   */
  readonly busyCallThreshold: number;
  /** Maximum calls in flight on one connection, or queued in one pool. Further calls fail as `not-sent`. */
  readonly callsPerConnectionMax: number;
  /**
   * Maximum bytes in the send queue of a data or control connection. Above this limit, a client fails new calls as
   * `not-sent`, and a server stops reading requests.
   */
  readonly queuedBytesMax: number;
  /** If a call times out and the peer has sent no reply for this long, the connection is closed. */
  readonly unresponsiveMs: number;
  /** A connection with queued data must flush `MIN_PROGRESS_BYTES` within this time. */
  readonly stallMs: number;
  /** Idle timeout of outbound connections. Inbound connections use `SERVER_IDLE_FACTOR` times this value. */
  readonly idleMs: number;
  /** Maximum inbound connections. See peer-server.ts for the eviction order. */
  readonly acceptedConnectionsMax: number;
  /** Maximum requests in flight per inbound connection. Reading pauses at the limit. */
  readonly requestsInFlightMax: number;
  /** Replaces `requestsInFlightMax` on body connections, where each request or reply can hold 1 MiB. */
  readonly bodyRequestsInFlightMax: number;
  /** Maximum total size of the requests in flight per inbound connection. Reading pauses at the limit. */
  readonly requestBytesInFlightMax: number;
  /** Interval between checks for idle and stalled connections. */
  readonly sweepIntervalMs: number;
}

/** A connection that flushes less than this within `stallMs` is stalled (protocol#connections). */
export const MIN_PROGRESS_BYTES = 64 * 1024;
/** Makes the server's idle timeout longer than the client's, so that the client normally closes first. */
export const SERVER_IDLE_FACTOR = 5;
