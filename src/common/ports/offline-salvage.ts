/** Interface of `dht salvage`, which repairs the data directory of a stopped node. */

/** `name` is that of a register: an object key, one of its rows, or a system record. */
export type SalvageFinding =
  /** The original byte was restored, so nothing was lost. */
  | { readonly status: 'corrected'; readonly file: string; readonly offset: number }
  | ({ readonly status: 'skipped' } & SkippedLogRange)
  /**
   * `lost`: the latest change is unreadable, and reads will fail. `body-lost`: only its data is. `may-be-outdated`: it
   * was last written before a gap. `may-lack-versions`: it was written before and after one. `restored`: it was
   * taken from the copy of the system records.
   */
  | {
      readonly status: 'lost' | 'body-lost' | 'may-be-outdated' | 'may-lack-versions' | 'restored';
      readonly name: string;
    }
  | { readonly status: 'set-aside'; readonly bodyId: string };

/** A range of log positions that cannot be read. */
export interface SkippedLogRange {
  /** The segment in or before which the range lies. */
  readonly file: string;
  readonly position: number;
  /** Null if the range is the end of the log. */
  readonly bytes: number | null;
  /** Whether it is unknown which keys the range changed. */
  readonly isGap: boolean;
}

export interface SalvageResult {
  readonly directory: string;
  /** `corrected`: nothing was lost. `rewritten`: the log was replaced with what could be verified. */
  readonly outcome: 'intact' | 'corrected' | 'rewritten';
  /** Whether the node must not vote again until it has been rebuilt from its peers or restored with them. */
  readonly needsPeers: boolean;
  /** Set for a file copy of a running node that was made without `dht backup`. */
  readonly isCopy?: true;
  /** Null if nothing was written. */
  readonly reportFile: string | null;
  /** Holds the old log and index, or the originals of corrected files. Null if nothing was written. */
  readonly keptDirectory: string | null;
}

export interface SalvageOptions {
  readonly isDryRun: boolean;
  /** Whether a plain copy of all members is being salvaged. They then restore themselves at their next start. */
  readonly hasAllMembers?: boolean;
  readonly onFinding: (finding: SalvageFinding) => void;
}

/**
 * Salvages each node directory at or below the paths.
 *
 * @throws DhtError DHT_ERR_DATA_DIR_IN_USE if a node is running, DHT_ERR_SETTING_INVALID if a path is not a data
 *   directory of this release, or DHT_ERR_DATA_DAMAGED if the node cannot be identified.
 */
export type Salvage = (paths: readonly string[], options: SalvageOptions) => AsyncIterable<SalvageResult>;
