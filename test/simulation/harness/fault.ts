/**
 * Fault definitions as plain data, so that a fault plan can be printed, shrunk and replayed. `victim` is a node index,
 * taken modulo the node count at injection time. `skip` is the number of matching operations that succeed first. A body
 * file holds the data of one large object.
 *
 * There is no fault for lost or reordered messages. Traffic uses simulated TCP, where packet loss appears as delay.
 * Requests are lost when connections break, and the `repeat` fault duplicates them. Source: protocol#tests.
 */

/** Operations on body files and log files. */
export type FileOperation = 'open' | 'write' | 'sync' | 'rename' | 'sync-directory' | 'remove';

/** Categories of files in the data directory. */
export type FileArea = 'log' | 'staging' | 'bodies' | 'any';

export type Fault =
  /** Power failure on one node, followed by a restart. */
  | { readonly kind: 'crash'; readonly victim: number; readonly downMs: number }
  /** SIGKILL: unsynced writes stay in the page cache and are visible after the restart. */
  | { readonly kind: 'kill'; readonly victim: number; readonly downMs: number }
  /** Power failure after an operation on an object's data file, before its log record is written. */
  | { readonly kind: 'body-crash'; readonly victim: number; readonly operation: FileOperation; readonly downMs: number }
  /** Power failure right after an operation on a log file, leaving a torn batch or an unlinked segment. */
  | { readonly kind: 'log-crash'; readonly victim: number; readonly operation: FileOperation; readonly downMs: number }
  /** SIGKILL at a log operation, then a power failure `upMs` after the restart. Tests that recovered data is synced. */
  | {
      readonly kind: 'log-kill';
      readonly victim: number;
      readonly operation: FileOperation;
      readonly upMs: number;
      readonly downMs: number;
    }
  /** Power failure on all nodes. */
  | { readonly kind: 'crash-all'; readonly downMs: number }
  /** One node restarts with an empty disk. Deferred until earlier data loss is repaired. */
  | { readonly kind: 'wipe'; readonly victim: number; readonly downMs: number }
  /** A disk wipe during a rebalance. */
  | { readonly kind: 'wipe-during-rebalance'; readonly victim: number; readonly downMs: number }
  /**
   * Permanent loss of a node and its disk, requiring automatic removal. Deferred until earlier data loss is repaired.
   */
  | { readonly kind: 'loss'; readonly victim: number }
  /** An outage long enough for automatic removal, after which the node returns with its disk. */
  | { readonly kind: 'long-outage'; readonly victim: number; readonly downMs: number }
  /** One node's disk is restored from a snapshot taken `ageMs` earlier. */
  | { readonly kind: 'old-snapshot'; readonly victim: number; readonly ageMs: number; readonly downMs: number }
  /**
   * Snapshots every node, each up to `maxGapMs` after the previous one, and then restores the whole cluster. `missing`
   * is the index of a node whose snapshot is lost. Only `createRestorePlan` draws it, because it undoes writes.
   */
  | {
      readonly kind: 'restore-all';
      readonly maxGapMs: number;
      readonly missing: number | null;
      readonly fileBackup?: FileBackupPlan;
    }
  | { readonly kind: 'join' }
  | { readonly kind: 'leave'; readonly victim: number }
  /** Operator commands, sent through the victim. Only plans with topology or code changes have them. */
  | { readonly kind: 'set-code'; readonly victim: number; readonly code: string }
  | { readonly kind: 'set-replicas'; readonly victim: number; readonly replicas: number }
  | { readonly kind: 'set-weight'; readonly victim: number; readonly weight: number }
  /** Splits the nodes into two sides. `sides` has one bit per node. */
  | { readonly kind: 'partition'; readonly sides: number; readonly durationMs: number }
  /**
   * Disconnects some pairs of nodes, while both nodes of a pair stay reachable from others. `links` has one bit per
   * pair.
   */
  | { readonly kind: 'partial-partition'; readonly links: number; readonly durationMs: number }
  | { readonly kind: 'one-way-partition'; readonly from: number; readonly to: number; readonly durationMs: number }
  /** Resets all connections of one node. */
  | { readonly kind: 'reset'; readonly victim: number }
  /** Replays the most recent requests on each of the victim's connections after a long delay. */
  | { readonly kind: 'repeat'; readonly victim: number; readonly delayMs: number }
  | { readonly kind: 'delay-spike'; readonly delayMs: number; readonly durationMs: number }
  /** Permanently skews a wall clock. */
  | { readonly kind: 'clock-skew'; readonly victim: number; readonly skewMs: number }
  /** Temporarily shifts a wall clock. */
  | { readonly kind: 'clock-jump'; readonly victim: number; readonly jumpMs: number; readonly durationMs: number }
  | { readonly kind: 'slow-disk'; readonly victim: number; readonly syncMs: number; readonly durationMs: number }
  /** An fsync fails, which makes the process exit. */
  | { readonly kind: 'disk-error'; readonly victim: number; readonly area: FileArea; readonly skip: number }
  /** One file read fails. */
  | { readonly kind: 'read-error'; readonly victim: number; readonly area: FileArea; readonly skip: number }
  /** Writing a body file fails, so that replica misses the body. */
  | {
      readonly kind: 'staging-error';
      readonly victim: number;
      readonly operation: 'open' | 'write';
      readonly code: 'EIO' | 'ENOSPC';
      readonly skip: number;
    }
  /** One operation fails with ENOSPC. */
  | {
      readonly kind: 'no-space';
      readonly victim: number;
      readonly operation: FileOperation;
      readonly area: FileArea;
      readonly skip: number;
    }
  /** Temporarily limits free space to `freeBytes`. */
  | { readonly kind: 'disk-full'; readonly victim: number; readonly freeBytes: number; readonly durationMs: number }
  /** Flips a bit in a body file. Deferred until earlier data loss is repaired. */
  | { readonly kind: 'body-corruption'; readonly victim: number; readonly position: number }
  /** Flips a bit in an older part of a log segment. Deferred until earlier data loss is repaired. */
  | { readonly kind: 'log-corruption'; readonly victim: number; readonly position: number }
  /** Flips a bit in the record or inline body of one object. Only hand-written plans have it. */
  | {
      readonly kind: 'object-corruption';
      readonly victim: number;
      readonly name: string;
      readonly part: 'record' | 'inline-body';
    }
  /** Suspends the process, as in a frozen container or a long GC pause. */
  | { readonly kind: 'pause'; readonly victim: number; readonly durationMs: number };

export type FaultKind = Fault['kind'];

export const FAULT_KINDS: readonly FaultKind[] = [
  'crash',
  'kill',
  'body-crash',
  'log-crash',
  'log-kill',
  'crash-all',
  'wipe',
  'wipe-during-rebalance',
  'old-snapshot',
  'join',
  'leave',
  'partition',
  'partial-partition',
  'one-way-partition',
  'reset',
  'repeat',
  'delay-spike',
  'clock-skew',
  'clock-jump',
  'slow-disk',
  'disk-error',
  'read-error',
  'staging-error',
  'no-space',
  'disk-full',
  'body-corruption',
  'pause',
  'loss',
  'long-outage',
  'log-corruption',
];

export type FaultByKind<K extends FaultKind> = Extract<Fault, { readonly kind: K }>;

export function formatFault(fault: Fault): string {
  const { kind, ...fields } = fault;
  return [
    kind,
    ...Object.entries(fields).map(
      ([name, value]) => `${name}=${typeof value === 'object' ? JSON.stringify(value) : String(value)}`,
    ),
  ].join(' ');
}

/** Replaces the snapshots of `restore-all` by file copies under `dht backup`. */
export interface FileBackupPlan {
  readonly order: 'list-first' | 'depth-first';
  /** For all drives together. */
  readonly durationMs: number;
  /** Whether the drives are copied concurrently, or one after another. */
  readonly isConcurrent: boolean;
  /** Whether the files go over those of an earlier backup, of which none is deleted. */
  readonly overwritesPrevious: boolean;
  /** For a must-fail test: the files are copied without `dht backup`. */
  readonly omitsCommand?: boolean;
}
