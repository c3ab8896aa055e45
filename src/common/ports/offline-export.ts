/** Interfaces of `dht export`: the data directories of stopped nodes, and the directory that receives the files. */
import type { BodyReader, Meta } from '../domain/registers/object-operation.ts';
import type { KeyServiceSetting } from './key-service.ts';
import type { Salvage, SkippedLogRange } from './offline-salvage.ts';

export interface OfflineClusterOptions {
  /** Each is the directory of one node, or contains such directories. */
  readonly directories: readonly string[];
  /** The contents of the cluster secret file. */
  readonly clusterSecret: string | null;
  /** Wraps the keyring of a cluster that has no cluster secret. */
  readonly rootSecretKey: string | null;
  /** May provide MINIO_KMS_SECRET_KEY and the DHT_VAULT_ variables, as for `dht server`. */
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** Needed for objects whose keys a key service holds. */
  readonly keyService?: KeyServiceSetting | null;
}

/** How much of the ring the directories hold. Shares are fractions from 0 to 1. */
export interface RingCoverage {
  /** Too few replicas to be sure of seeing every acknowledged write. Includes `noReplicaShare`. */
  readonly noQuorumShare: number;
  readonly noReplicaShare: number;
  /** The names of the members whose directories are missing. */
  readonly missingNodes: readonly string[];
}

interface VersionEntry {
  /** The full name, "bucket/key". */
  readonly name: string;
  readonly versionId: string;
  readonly isLatest: boolean;
  /** Unix milliseconds. */
  readonly modifiedMs: number;
}

export interface ObjectEntry extends VersionEntry {
  readonly kind: 'object';
  /** Bytes of plaintext. */
  readonly size: number;
  /** This and the metadata are text, not the bytes of a header. */
  readonly contentType: string;
  readonly metadata: Meta;
  /** Reads and verifies the plaintext. The reader rejects only with DhtError, whose message is for the user. */
  readonly open: () => BodyReader;
}

export type ExportEntry =
  | ObjectEntry
  | (VersionEntry & { readonly kind: 'delete-marker' })
  /** A key whose current version, or whose remaining noncurrent versions, cannot be determined. */
  | { readonly kind: 'unreadable'; readonly name: string; readonly reason: string };

export interface ExportSource {
  /** Yields the current objects in name order or, with `includesVersions`, all versions and delete markers. */
  scan(prefix: string, includesVersions: boolean): AsyncIterable<ExportEntry>;
  /** Whether the name of any current object starts with the prefix. */
  hasObjects(prefix: string): Promise<boolean>;
}

export interface OfflineCluster {
  readonly objects: ExportSource;
  /** The names of the nodes whose directories are read. */
  readonly nodes: readonly string[];
  readonly coverage: RingCoverage;
  readonly skipped: readonly SkippedLogRange[];
  /** Whether a skipped part of a log may have held a later change of the key. */
  mayBeOutdated(name: string): Promise<boolean>;
  /** Rejects if a node has been started since its directory was opened. */
  checkStillStopped(): Promise<void>;
  close(): Promise<void>;
}

/** A temporary file that gets its final name only when it is complete and durable. */
export interface ExportFile {
  append(bytes: Uint8Array): Promise<void>;
  /** Returns false if the path is taken or the file system rejects it. Another path may then be tried. */
  commit(segments: readonly string[], modifiedMs: number): Promise<boolean>;
  /** Closes the file, and deletes it unless it was committed. */
  close(): Promise<void>;
}

/** Paths are relative to the directory, and must not have empty, "." or ".." segments. Nothing is overwritten. */
export interface ExportDirectory {
  createFile(): Promise<ExportFile>;
  /** Returns false if the path is taken by a file or the file system rejects it. */
  makeDirectory(segments: readonly string[]): Promise<boolean>;
  appendToManifest(line: string): void;
  close(): Promise<void>;
}

/** The subdirectory of an export for everything but current objects under their own names. */
export const EXPORT_RESERVED_NAME = '_dht';

/** Every method rejects with DhtError DHT_ERR_SETTING_INVALID if a path or secret is unsuitable. */
export interface OfflineExport {
  /** Never modifies the directories. Rejects with DHT_ERR_DATA_DIR_IN_USE if a node is running. */
  openCluster(options: OfflineClusterOptions): Promise<OfflineCluster>;
  /** Checks that the path is missing or an empty directory, and lies outside the data directories. */
  checkOutput(path: string, dataDirectories: readonly string[]): Promise<void>;
  createOutput(path: string): Promise<ExportDirectory>;
  readonly salvage: Salvage;
}
