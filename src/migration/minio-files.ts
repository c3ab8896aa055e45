/** The request, the report and the health rule of `dht minio-files delete`. */
import type { RingJson } from '../common/domain/http/cluster-types.ts';
import { SALVAGE_AUTHOR } from '../common/domain/cluster/restore.ts';
import type { Endpoint } from './copy/endpoint.ts';

export interface ServingCluster {
  readonly id: string;
  /** Whether `dht salvage` has found a gap in the log of its only node. */
  readonly isSalvaged: boolean;
}

/** What `dht minio-files` needs from the program, because commands have no access to drives. */
export interface MinioFilesRequest {
  /** As the server has named them. `id` identifies its conversion. */
  readonly drives: { readonly id: string; readonly directories: readonly string[] };
  readonly cluster: ServingCluster;
  readonly isDryRun: boolean;
  /** The operator confirms that MinIO has stopped. */
  readonly isForced: boolean;
  /** Called before each batch. Rejects unless the cluster is healthy, and still the same. */
  readonly requireHealth: () => Promise<void>;
  /** A client of that cluster's S3 API. */
  readonly target: Endpoint;
  /** Receives lines of text. */
  readonly onProgress: (text: string) => void;
}

/**
 * - `not-converted`: a version is in the accepted list.
 * - `unverified`: dht lacks a version or has another, and it is not certain that a client has deleted or changed it.
 *   For a plain file of the file system mode, that certainty is not enough.
 * - `foreign`: in file system mode, nothing shows that MinIO has written the file.
 * - `damaged`: no xl.meta of the key says which versions it has.
 * - `unreadable`: dht has a version of the key, but reading it has failed.
 * - `undeletable`: the key is converted, but some of its files are unreadable or cannot be deleted.
 */
export type KeptReason = 'not-converted' | 'unverified' | 'foreign' | 'damaged' | 'unreadable' | 'undeletable';

export interface MinioFilesReport {
  readonly isDryRun: boolean;
  /** In bytes of disk space on all drives. */
  readonly deleted: { readonly keys: number; readonly bytes: number };
  readonly kept: readonly {
    readonly reason: KeptReason;
    readonly keys: number;
    readonly bytes: number;
    readonly examples: readonly string[];
  }[];
  /** What has become of .minio.sys. */
  readonly system: 'deleted' | 'kept' | 'absent';
  readonly systemReasons: readonly string[];
}

export function describeCluster({ clusterId, recoveries }: RingJson): ServingCluster {
  return { id: clusterId ?? '', isSalvaged: recoveries.some(({ by }) => by === SALVAGE_AUTHOR) };
}

/** Returns why dht's copy may not be enough, or null. */
export function findRisk(
  ring: Pick<RingJson, 'isSafe' | 'causes' | 'safety' | 'lostItems' | 'recoveries' | 'hosts'>,
): string | null {
  if (ring.lostItems > 0) return 'The cluster has lost data; see "dht lost".';
  if (ring.recoveries.some(({ lostShare = 0 }) => lostShare > 0)) return 'The cluster has lost data in a recovery.';
  const keyOutage = ring.causes.find(({ dependency }) => dependency === 'vault' || dependency === 'kms-key');
  if (keyOutage !== undefined) return keyOutage.summary;
  const unchecked = ring.hosts.flatMap(({ drives }) => drives).find((drive) => drive.inventoryProgress !== undefined);
  if (unchecked !== undefined) return `${unchecked.name} is still checking for missing files after its start.`;
  // This command is the remedy for a full drive. With "node-down", all data is still available.
  const isHarmless = ({ code }: RingJson['causes'][number]): boolean =>
    ['node-full', 'writes-rejected', 'dependency-unavailable', 'node-down'].includes(code);
  return ring.isSafe || (ring.causes.length > 0 && ring.causes.every(isHarmless)) ? null : ring.safety;
}
