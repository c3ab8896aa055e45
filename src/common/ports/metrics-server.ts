/** Lets a CLI command serve `/metrics` and `/livez`. */
import type { Meter } from './meter.ts';

export interface MetricsServer {
  readonly meter: Meter;
  /** Starts the server. Port 0 picks a free port. Rejects with the socket error if binding fails. */
  listen(address: { readonly host: string; readonly port: number }): Promise<ListeningMetricsServer>;
}

export interface ListeningMetricsServer {
  /** The port actually bound. */
  readonly port: number;
  close(): Promise<void>;
}
