/**
 * The interface that a node exposes to the gateway, metrics and CLI: object operations, status views and membership
 * commands.
 *
 * The views are serialized as the JSON API responses, so their field names are public. `arc`/`arcs` are token ranges
 * and `moves` is rebalance progress. As in Chord, `key` is a position on the hash ring, `M` is the number of key bits,
 * and `N` is 2^M. The state `damaged` means that the disk failed or the node identity was lost.
 */
import type { ErrorCode } from '../../common/domain/error-catalog.ts';
import type { SpaceLevel } from '../../common/domain/space-level.ts';
import type { ObjectService } from '../../common/domain/object-operation.ts';

export interface AddressView {
  readonly host: string;
  readonly port: number;
  readonly key: number;
}

/**
 * `starting`: the node has no cluster yet, or peers have not yet confirmed that it lost no writes in a restart (R16).
 */
export type NodeState = 'starting' | 'joining' | 'serving' | 'leaving' | 'left' | 'damaged' | 'stopped';

/** Status of this node's data volume. */
export interface StorageView {
  readonly totalBytes: number;
  /** Space available to this process, excluding `ballastBytes`. */
  readonly freeBytes: number;
  /** 0 if unlimited or unknown. */
  readonly totalInodes: number;
  readonly freeInodes: number;
  /** Space reserved so that deletes can be logged on a full volume. */
  readonly ballastBytes: number;
  /** Memory used by the key index, and its limit. */
  readonly indexBytes: number;
  readonly indexBytesMax: number;
  readonly level: SpaceLevel;
  readonly isReadOnly: boolean;
  /** A recent fsync took more than a second, so reads prefer other replicas. */
  readonly isSlow: boolean;
  /**
   * `progress` is the completed fraction of the current pass. `corrupt` counts the corrupt objects found, and
   * `unhealed` those that are not repaired yet.
   */
  readonly scrub: {
    readonly progress: number;
    readonly lastPassAtMs: number | null;
    readonly corrupt: number;
    readonly unhealed: number;
  };
  /** `ok`, or a description of the problem and its remedy. */
  readonly detail: string;
}

export interface NodeView {
  readonly host: string;
  readonly port: number;
  readonly httpPort: number | null;
  readonly adminPort: number | null;
  readonly M: number;
  readonly N: number;
  readonly key: number;
  readonly nodeId: string;
  /** Supported peer protocol versions. */
  readonly protocolMin: number;
  readonly protocolMax: number;
  readonly clusterId: string | null;
  readonly incarnation: number;
  readonly state: NodeState;
  /** Human-readable reason for the state. */
  readonly stateDetail: string;
  readonly epoch: number;
  /** The node itself if it has no cluster or is the only member. */
  readonly successor: AddressView;
  readonly predecessor: AddressView;
  readonly successors: readonly AddressView[];
  readonly replicationFactor: number;
  readonly storage: StorageView;
  /** `plaintext` if started with --insecure-transport. */
  readonly transport: 'tls-psk' | 'plaintext';
  /** Progress of a leave or catch-up. Null if neither is running. */
  readonly progress: { readonly keysLeft: number; readonly bytesLeft: number } | null;
  /** Human-readable summary of the size of the storage log. */
  readonly log: string;
}

/**
 * One page of object keys. `files` lists the keys for which this node is the primary replica, and `backUpFiles` lists
 * those for which it is a secondary replica.
 */
export interface FilesPage {
  readonly files: readonly string[];
  readonly backUpFiles: readonly string[];
  readonly cursor: string | null;
}

export type Liveness = 'alive' | 'restarting' | 'suspect' | 'down' | 'unknown';

export interface MemberView {
  readonly nodeId: string;
  readonly name: string;
  readonly advertise: string;
  readonly key: number;
  readonly tokens: readonly number[];
  readonly zone: string;
  readonly weight: number;
  readonly state: 'joining' | 'member' | 'leaving' | 'lost';
  readonly liveness: Liveness;
  /** 0 unless the member is down. */
  readonly downForMs: number;
  /** For a down member, describes its downtime and whether it will be removed automatically. */
  readonly trouble: string | null;
  /** Last reported disk status. */
  readonly disk: 'ok' | 'nearly full' | 'slow';
  readonly isVoter: boolean;
  /** Fraction of the ring (0 to 1) for which the member is the primary replica. `heldShare` counts all its replicas. */
  readonly ownedShare: number;
  readonly heldShare: number;
}

/** Under-replication and pending repairs, as seen by this node. */
export interface RepairView {
  readonly underReplicatedObjects: number;
  /** Missed writes queued for hinted handoff. */
  readonly hintsQueued: number;
  /** Unix time of the oldest hint, or the current time if there is none. */
  readonly oldestHintMs: number;
  /** Object records and bodies waiting to be replicated to this node. */
  readonly keysPending: number;
  /** Peers with which this node must still run anti-entropy after an outage. */
  readonly comparisonsLeft: number;
  /** Null if no repair is pending. */
  readonly oldestUnrepairedSeconds: number | null;
  /** Current rate limit for background transfers. Lowered while client latency is elevated. */
  readonly bytesPerSecond: number;
  readonly summary: string;
}

export interface RingView {
  readonly clusterId: string | null;
  readonly epoch: number;
  readonly phase: 'stable' | 'moving' | 'none';
  readonly M: number;
  readonly replicas: number;
  readonly replicationFactor: number;
  readonly members: readonly MemberView[];
  readonly voters: readonly string[];
  /** Token range counts by availability. */
  readonly arcs: {
    readonly total: number;
    readonly healthy: number;
    readonly degraded: number;
    readonly unavailable: number;
  };
  readonly moves: {
    readonly arcs: number;
    readonly keysLeft: number;
    readonly bytesLeft: number;
    readonly estimatedSeconds: number | null;
  };
  readonly repair: RepairView;
  readonly isSafe: boolean;
  /** Human-readable health summary that explains `isSafe`. */
  readonly safety: string;
  /** Whether this node can be removed permanently now. `removal` explains why. */
  readonly isRemovable: boolean;
  readonly removal: string;
  /** Operator-initiated recoveries, oldest first. */
  readonly recoveries: readonly {
    readonly epoch: number;
    readonly fromEpoch: number;
    readonly atMs: number;
    readonly by: string;
    readonly lost: readonly string[];
  }[];
  readonly warnings: readonly string[];
}

export interface ExplainView {
  readonly name: string;
  /** SHA-256 of the object key, in hex. */
  readonly hash: string;
  readonly key: number;
  readonly arc: { readonly from: number; readonly to: number };
  readonly epoch: number;
  readonly owner: string | null;
  readonly preferenceList: readonly {
    readonly node: string;
    readonly nodeId: string;
    readonly reason: string;
    readonly liveness: Liveness;
    /** The object version that the replica has on disk. Null if the replica did not reply. */
    readonly holds: {
      readonly version: string | null;
      readonly kind: 'object' | 'tombstone' | 'none';
      readonly size: number;
      readonly sha256: string | null;
      readonly durable: boolean;
    } | null;
  }[];
  /** The node that becomes the owner if the current owner fails. */
  readonly nextOwner: string | null;
  readonly repairsPending: number;
}

export type JoinOutcome =
  { readonly kind: 'joined' } | { readonly kind: 'failed'; readonly code: ErrorCode; readonly detail: string };

export type LeaveOutcome =
  { readonly kind: 'leaving' } | { readonly kind: 'failed'; readonly code: ErrorCode; readonly detail: string };

export type RecoverOutcome =
  | { readonly kind: 'recovered'; readonly epoch: number }
  | { readonly kind: 'failed'; readonly code: ErrorCode; readonly detail: string };

/** A request to add or remove the node with this name (`host:port`). */
export interface ChangeRequest {
  readonly kind: 'add' | 'remove';
  readonly name: string;
}

/** The predicted effect of a membership change. */
export interface ChangePreview {
  /** The node to add or remove. */
  readonly name: string;
  /** Why the change would be rejected. Null if it is allowed. */
  readonly refusal: string | null;
  /** Number of token ranges that gain a replica. */
  readonly arcs: number;
  /** Estimated total bytes to transfer. */
  readonly bytes: number;
  readonly receivers: readonly { readonly name: string; readonly arcs: number; readonly bytes: number }[];
  readonly seconds: number;
  /** Streaming rate used to estimate `seconds`. If `isPaceMeasured` is false, this is an assumed default. */
  readonly bytesPerSecond: number;
  readonly isPaceMeasured: boolean;
  /** Human-readable risks during and after the change. */
  readonly risks: readonly string[];
}

/** Capacity as reported by one member. */
export interface MemberCapacity {
  /** Size of the data volume. */
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** Total size of the stored objects. */
  readonly bodyBytes: number;
  /** Number of token ranges still to be received. `bytesLeft` covers both incoming and outgoing data. */
  readonly arcsLeft: number;
  readonly bytesLeft: number;
  /** Measured streaming rate, or 0 if unknown. */
  readonly copyBytesPerSecond: number;
}

export interface CapacityView {
  /** Total object bytes over time, including replicas, oldest first. Covers only the members that replied. */
  readonly history: readonly { readonly atMs: number; readonly bodyBytes: number }[];
  /** The member that will fill up first at its measured growth rate. Null if there is no forecast. */
  readonly firstFull: { readonly name: string; readonly seconds: number; readonly measuredSeconds: number } | null;
  /** `capacity` is null if the member did not reply. */
  readonly members: readonly { readonly name: string; readonly capacity: MemberCapacity | null }[];
}

export interface HealthView {
  readonly isOk: boolean;
  readonly reason: string;
}

export const RING_EVENT_KINDS = [
  'layout',
  'joining',
  'joined',
  'leaving',
  'left',
  'suspected',
  'refuted',
  'down',
  'restarting',
  'returned',
  'moved',
  'repaired',
] as const;
/**
 * `layout`: a new layout was adopted. `moved`: a rebalance finished. `suspected` is followed by `refuted` or `down`.
 * `returned`: a down or restarting member is back. `repaired`: no known object is under-replicated.
 */
export type RingEventKind = (typeof RING_EVENT_KINDS)[number];

/** A cluster event, as observed by this node. */
export interface RingEvent {
  /** Opaque cursor for `RingEventSource.after`. */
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
  after(lastId: string | null): readonly RingEvent[];
  /** Calls the listener synchronously for each new event. Returns a function that unsubscribes. */
  subscribe(listener: (event: RingEvent) => void): () => void;
}

export interface NodeService {
  readonly objects: ObjectService;
  readonly events: RingEventSource;
  view(): NodeView;
  files(cursor: string | null, limit: number): Promise<FilesPage>;
  ring(): RingView;
  explain(name: string): Promise<ExplainView>;
  /** Whether this node is the primary replica of the object key, according to its current view. */
  owns(name: string): boolean;
  /** Joins a cluster, or bootstraps a single-node cluster if `seeds` is empty. Resolves on success or failure. */
  join(seeds: readonly string[]): Promise<JoinOutcome>;
  capacity(): Promise<CapacityView>;
  preview(change: ChangeRequest): Promise<ChangePreview>;
  /** Starts the permanent removal of a member. A live member hands off its data first. */
  remove(name: string): Promise<LeaveOutcome>;
  /** Starts handing off this node's data. `view().state` reports the progress. The process exits after the handoff. */
  leave(): Promise<LeaveOutcome>;
  /**
   * Forces a layout of only the surviving nodes after a quorum has been lost permanently. Without `acceptDataLoss`,
   * fails with a description of what would be lost.
   */
  recover(acceptDataLoss: boolean): Promise<RecoverOutcome>;
  /**
   * OK once the node is a member and peers have confirmed that its log is intact. Stays OK while the node is leaving.
   */
  readiness(): HealthView;
  startup(): HealthView;
  /** OK if every token range has a quorum, as seen by this node. */
  clusterHealth(): HealthView;
}
