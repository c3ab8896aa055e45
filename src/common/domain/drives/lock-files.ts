/** The entries with which a process locks a directory. None holds data. Source: protocol#directory-lock. */
import { DhtError } from '../errors/error-catalog.ts';

export const LOCK_FILES = {
  /** Carries the operating system's lock. Each holder of a lease extends it by a byte. */
  file: 'lock.file',
  socket: 'lock',
  /** A directory that marks the socket as a lease holder's. */
  pin: 'lock.stale',
  /** Exists from a lease holder's first write until it releases the lock. */
  dirty: 'lock.dirty',
  /** Asks a lease holder that is in standby to renew its lease. */
  challenge: 'lock.challenge',
  /** A directory beside those of the nodes, which a server locks while it starts them. */
  startup: 'lock.startup',
} as const;

export const LEASE_RENEWAL_MS = 1_000;

export const LOCK_WAIT_REASON =
  'waiting for another process to stop using the data directory. If this is a rolling update, stop the old server ' +
  'first: give a Kubernetes Deployment the Recreate strategy';

export function isLockFile(name: string): boolean {
  return name === LOCK_FILES.socket || name.startsWith('lock.');
}

/** Returns the name of a holder's claim or, with a sequence number, of its token. */
export function formatLeaseName(holder: string, sequence?: number): string {
  return `lock.lease.${holder}${sequence === undefined ? '' : `.${sequence}`}`;
}

/** Returns the holder of a claim or token, or null for any other name. */
export function parseLeaseName(name: string): string | null {
  return /^lock\.lease\.([^.]+)/.exec(name)?.[1] ?? null;
}

/** Whether the holder had the same file lock on the same machine. It has exited if the caller has that lock now. */
export function isHolderInScope(holder: string, scope: string | null): boolean {
  return scope !== null && holder.startsWith(`${scope}-`);
}

export function createInUseError(directory: string): DhtError {
  return new DhtError('DHT_ERR_DATA_DIR_IN_USE', `${directory} is in use by another process`);
}

export function isInUseError(error: unknown): boolean {
  return error instanceof DhtError && error.code === 'DHT_ERR_DATA_DIR_IN_USE';
}
