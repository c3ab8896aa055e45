/**
 * Lets the drives of an idle host spin down. A periodic job that may use the disk starts no run during standby, so that
 * all jobs run together. Work that a request or a fault has caused ignores it.
 *
 * Source: protocol#standby.
 */
export interface Standby {
  isActive(): boolean;
  /** During standby, how long there has been neither an S3 request nor a call for maintenance. Otherwise 0. */
  getIdleMs(): number;
  /** Resolves once the standby ends or the node stops, and at once outside of standby. */
  waitUntilAwake(): Promise<void>;
}

/** For a job that has to catch up on the time that it spent in standby. */
export interface MaintenanceWindow extends Standby {
  /** Whether the drives are awake for background jobs only. */
  isInMaintenance(): boolean;
  /** Opens or extends a window, unless clients are active or the host never enters standby. */
  requestMaintenance(): void;
}
