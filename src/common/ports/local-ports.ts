/** Checks which local TCP ports are in use. */
export interface BusyPort {
  readonly port: number;
  /** The bind error, such as EADDRINUSE or EACCES. */
  readonly code: string;
  /** The listening process, or null if it cannot be determined. */
  readonly listeningProcess: { readonly pid: number; readonly program: string } | null;
}

export interface LocalPorts {
  /** Returns the ports that this process cannot bind on localhost. */
  findBusyPorts(ports: readonly number[]): Promise<readonly BusyPort[]>;
}
