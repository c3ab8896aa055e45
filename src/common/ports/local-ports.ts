/** The port to what the programs of this machine listen on. */
export interface BusyPort {
  readonly port: number;
  /** The system's error for who tries to listen there as well: EADDRINUSE, EACCES. */
  readonly code: string;
  /** Who listens there; null: it can't be found out. */
  readonly holder: { readonly pid: number; readonly program: string } | null;
}

export interface LocalPorts {
  /** Those of the ports that this process can't listen on, at localhost. */
  busy(ports: readonly number[]): Promise<readonly BusyPort[]>;
}
