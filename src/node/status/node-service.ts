/**
 * The interface that a node exposes to the gateway, metrics and CLI: object operations, status views and membership
 * commands.
 *
 * The views are serialized as the JSON API responses, so their field names are public. Most are derived from the
 * schemas in common/domain/http, which document the fields.
 */
import type { ChangeFetcher, FeedMember } from '../../common/domain/targets/change-feed.ts';
import type { BackupJson, BackupStatusJson } from '../../common/domain/http/backup-types.ts';
import type { RingEventKind } from '../../common/domain/status/ring-events.ts';
import type { NodeJson, RingJson } from '../../common/domain/http/cluster-types.ts';
import type { DriveServiceJson } from '../../common/domain/http/drive-types.ts';
import type { UnusedSpaceJson } from '../../common/domain/http/fsck-types.ts';
import type { ExplanationJson } from '../../common/domain/http/object-types.ts';
import type { PreviewJson, TopologyChangeJson } from '../../common/domain/http/topology-types.ts';
import type { WeightSetting } from '../../common/domain/cluster/topology.ts';
import type { S3Profile } from '../../common/domain/cluster/s3-profile.ts';
import type { DriveAction } from '../../common/domain/drives/drive-control.ts';
import type { ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { ReplicaChecker } from '../../common/ports/replica-checker.ts';
import type { ClusterActivity } from './events/activity.ts';
import type { LostItemPage } from './objects/lost-item-pages.ts';

export type NodeView = Omit<NodeJson, keyof FilesPage>;
export type NodeViewState = NodeView['state'];
export type AddressView = NodeView['successor'];
/** Status of this node's data volume. */
export type StorageView = NodeView['storage'];

/**
 * One page of object keys. `files` lists the keys for which this node is the primary replica, and `backUpFiles` lists
 * those for which it is a secondary replica.
 */
export interface FilesPage {
  readonly files: readonly string[];
  readonly backUpFiles: readonly string[];
  readonly cursor: string | null;
}

export type RingView = RingJson;
export type MemberView = RingView['members'][number];
export type HealthCause = RingView['causes'][number];
export type Liveness = MemberView['liveness'];
/** Under-replication and pending repairs, as seen by this node. */
export type RepairView = RingView['repair'];
export type ExplainView = ExplanationJson;

export type JoinOutcome =
  | { readonly kind: 'joined' }
  | { readonly kind: 'failed'; readonly code: ErrorCode; readonly detail: string };

export type LeaveOutcome =
  | { readonly kind: 'leaving' }
  | { readonly kind: 'failed'; readonly code: ErrorCode; readonly detail: string };

export type RecoverOutcome =
  | { readonly kind: 'recovered'; readonly epoch: number }
  | { readonly kind: 'failed'; readonly code: ErrorCode; readonly detail: string };

/** A request to add or remove the node with this name (`host:port`). */
export interface ChangeRequest {
  readonly kind: 'add' | 'remove';
  readonly name: string;
  /** Allows the removal of a member that is down, although it may have the last copies or shards of some data. */
  readonly acceptDataLoss?: boolean;
}

/** The predicted effect of a membership change. */
export type ChangePreview = Omit<PreviewJson, 'command' | 'isElsewhere'>;

/** A change to the replication factor, the erasure code or the weights. Omitted values stay as they are. */
export interface TopologyRequest {
  readonly replicationFactor?: number | undefined;
  /** K+M, or `none` for full copies. */
  readonly code?: string | undefined;
  /** By member name. */
  readonly weights?: Readonly<Record<string, WeightSetting>> | undefined;
  /** Evens out the members' shares. Excludes the other changes. */
  readonly rebalance?: boolean | undefined;
  readonly dryRun?: boolean;
  /** Required if data will survive fewer losses, and for a code with one parity shard. */
  readonly acceptFewerReplicas?: boolean;
}

export type TopologyChange = TopologyChangeJson;

export interface DriveServiceRequest {
  readonly action: DriveAction;
  /** `HOST:/path`, or a member name. */
  readonly drive: string;
  /** Proceeds even if the tolerance cannot spare the drive. */
  readonly isForced: boolean;
}

/** Capacity as reported by one member. */
export interface MemberCapacity {
  /** Size of the data volume. */
  readonly totalBytes: number;
  /** Includes what compaction would free for incoming data. */
  readonly freeBytes: number;
  /** @see VolumeSpace.reserveBytes */
  readonly reserveBytes?: number | undefined;
  /** Total size of the stored objects. */
  readonly bodyBytes: number;
  /** Number of token ranges still to be received. `bytesLeft` covers both incoming and outgoing data. */
  readonly rangesLeft: number;
  readonly bytesLeft: number;
  /** Measured streaming rate, or 0 if unknown. */
  readonly copyBytesPerSecond: number;
}

export interface CapacityView {
  /** Total object bytes over time, including replicas, oldest first. Covers only the members that replied. */
  readonly history: readonly { readonly atMs: number; readonly bodyBytes: number }[];
  /** The member that will fill up first at its measured growth rate. Null if there is no forecast. */
  readonly firstFull: { readonly name: string; readonly seconds: number; readonly measuredSeconds: number } | null;
  readonly isGrowthMeasured?: boolean;
  /** `capacity` is null if the member did not reply. */
  readonly members: readonly { readonly name: string; readonly capacity: MemberCapacity | null }[];
}

export interface HealthView {
  readonly isOk: boolean;
  readonly reason: string;
}

/** A cluster event, as observed by this node. */
export interface RingEvent {
  /** Opaque cursor for `RingEventSource.listEventsAfter`. */
  readonly id: string;
  /** RFC 3339 timestamp. */
  readonly at: string;
  readonly kind: RingEventKind;
  /** Name of the affected member, if any. */
  readonly member: string | null;
  readonly epoch: number;
  readonly count: number | null;
  readonly message: string;
}

export interface RingEventSource {
  /** Returns the buffered events after `lastId`, or all of them if it is null or no longer buffered. */
  listEventsAfter(lastId: string | null): readonly RingEvent[];
  /** Calls the listener synchronously for each new event. Returns a function that unsubscribes. */
  subscribe(listener: (event: RingEvent) => void): () => void;
}

/** Needs no quorum. Source: protocol#backup. */
export interface BackupCoordinator {
  /**
   * Resolves when the drives may be copied, also if some members are missing.
   *
   * @param isManual - Whether `end` may find the backup without its ID.
   * @throws DhtError DHT_ERR_CONFLICT if another backup is running, or DHT_ERR_NOT_READY if no member can begin.
   */
  begin(durationMs: number, isManual: boolean): Promise<BackupJson>;
  /** @throws DhtError DHT_ERR_NOT_FOUND if the backup has been ended, or no member knows it. */
  renew(id: string, durationMs: number): Promise<BackupJson>;
  /** Records the backup as good if it has been copied and has no problems. Throws like `renew`. */
  end(id: string | null, isCopied: boolean): Promise<BackupJson>;
  /** Never rejects. */
  fetchStatus(): Promise<BackupStatusJson>;
}

export interface NodeService extends ReplicaChecker {
  readonly fetchChanges: ChangeFetcher;
  listMembers(): readonly FeedMember[];
  readonly objects: Registers;
  readonly backups: BackupCoordinator;
  readonly events: RingEventSource;
  view(): NodeView;
  files(cursor: string | null, limit: number): Promise<FilesPage>;
  /** The verdict and the members' figures need a preceding `refreshReports`. Without one, they count as unknown. */
  ring(): RingView;
  /**
   * Gathers the members' status reports. Needs no quorum, and takes at most a few seconds. For a metrics scrape, the
   * reports may be a few seconds old.
   *
   * @throws DhtError DHT_ERR_NOT_READY if the node has terminated.
   */
  refreshReports(purpose?: 'scrape'): Promise<void>;
  explainPlacement(name: string): Promise<ExplainView>;
  /** Joins a cluster, or bootstraps a single-node cluster if `seeds` is empty. Resolves on success or failure. */
  join(seeds: readonly string[]): Promise<JoinOutcome>;
  capacity(): Promise<CapacityView>;
  /** Gathers the recent requests and the replication backlog of all members. Needs no quorum. */
  fetchActivity(): Promise<ClusterActivity>;
  /** Gathers a page of the items that any member knows to be lost. `after` is the previous cursor, or "". */
  fetchLostItems(after: string, limit: number): Promise<LostItemPage>;
  /** Needs no quorum. */
  fetchUnusedSpace(): Promise<UnusedSpaceJson>;
  /** Needs no quorum and never rejects. */
  fetchReclaimableBytes(): Promise<number>;
  previewChange(change: ChangeRequest): Promise<ChangePreview>;
  /**
   * Resolves once the voters have decided the change. The rebalance follows, until `ring().isSettled`.
   *
   * @throws DhtError if the change is rejected, or with DHT_ERR_OUTCOME_UNKNOWN if the voters do not decide in time.
   */
  changeTopology(request: TopologyRequest): Promise<TopologyChange>;
  /**
   * Resolves once this node's layout has the profile.
   *
   * @throws DhtError DHT_ERR_CONFLICT during a rebalance, or for the first profile if a member is down or older.
   *   DHT_ERR_OUTCOME_UNKNOWN if the voters do not decide in time.
   */
  setS3Profile(profile: S3Profile): Promise<void>;
  /**
   * Makes deletions by age follow the clock of a single host at once. With several hosts, they already follow the
   * majority. Returns the confirmed time in Unix milliseconds.
   */
  confirmTime(): Promise<number>;
  /**
   * Starts the permanent removal of a member, by default this node, if `previewChange` does not reject it. Resolves
   * when the voters have decided. A live member hands off its data first.
   */
  remove(name?: string, acceptDataLoss?: boolean): Promise<LeaveOutcome>;
  /**
   * Starts handing off this node's data, even if fewer members than the replication factor remain. `view().state`
   * reports the progress. The process exits after the handoff.
   */
  leave(): Promise<LeaveOutcome>;
  /**
   * Takes a drive of any host offline, brings it online or accepts its replacement. Does not wait for its node to exit
   * or to start. Needs no quorum if it is forced.
   *
   * @throws DhtError with DHT_ERR_DRIVE_NEEDED if some data is not known to be available without the drive.
   */
  serviceDrive(request: DriveServiceRequest): Promise<DriveServiceJson>;
  /**
   * Forces a layout of only the surviving nodes after a quorum has been lost permanently. Without `acceptDataLoss`,
   * fails with a description of what would be lost.
   *
   * @param acceptSystemRecordLoss - Also required if no survivor has an intact copy of the system records.
   */
  recover(acceptDataLoss: boolean, acceptSystemRecordLoss?: boolean): Promise<RecoverOutcome>;
  /**
   * OK once the node is a member and peers have confirmed that its log is intact. Stays OK while the node is leaving.
   */
  readiness(): HealthView;
  startup(): HealthView;
  /** OK unless the verdict of `ring` is `unavailable`. */
  clusterHealth(): HealthView;
}
