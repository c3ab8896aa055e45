/**
 * What the edges (gateway, metrics, command line) see of a node: object operations, the node's own state, the ring as
 * seen from here, and the two commands that change membership. Shapes are those of the HTTP interface, so an edge
 * only translates; all are plain values.
 */
import type { ErrorCode } from '../../common/domain/error-catalogue.ts';
import type { SpaceLevel } from '../../common/domain/space-level.ts';
import type { ObjectService } from '../../common/domain/object-operation.ts';

export interface AddressView {
  readonly host: string;
  readonly port: number;
  readonly key: number;
}

/** starting: not in a ring or not confirmed yet. serving: ready. leaving: handing over. left: done. stopped. */
export type NodeState = 'starting' | 'joining' | 'serving' | 'leaving' | 'left' | 'damaged' | 'stopped';

/** The volume that this node's files are on. */
export interface StorageView {
  readonly totalBytes: number;
  /** Usable by this process; the ballast is not among it. */
  readonly freeBytes: number;
  /** One for each file and directory. 0: there is no limit, or none is known. */
  readonly totalInodes: number;
  readonly freeInodes: number;
  /** Set aside so that deletes can be logged on a full volume. */
  readonly ballastBytes: number;
  /** Memory that the index of all names takes, and may take. */
  readonly indexBytes: number;
  readonly indexBytesMax: number;
  readonly level: SpaceLevel;
  readonly isReadOnly: boolean;
  /** A sync took more than a second lately: others are read from first. */
  readonly isSlow: boolean;
  /**
   * Part of the present pass that is done, when the last one ended, and objects with corrupt bytes, found and not yet
   * intact again.
   */
  readonly scrub: {
    readonly progress: number;
    readonly lastPassAtMs: number | null;
    readonly corrupt: number;
    readonly unhealed: number;
  };
  /** `ok`, or what is wrong and what to do. */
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
  /** Versions of the peer protocol that it speaks. */
  readonly protocolMin: number;
  readonly protocolMax: number;
  readonly clusterId: string | null;
  readonly incarnation: number;
  readonly state: NodeState;
  /** Why it is in this state, in words (for whom it waits, how far the leave is). */
  readonly stateDetail: string;
  readonly epoch: number;
  /** The node itself as long as it is in no ring, and when it is alone in one. */
  readonly successor: AddressView;
  readonly predecessor: AddressView;
  readonly successors: readonly AddressView[];
  readonly replicationFactor: number;
  readonly storage: StorageView;
  /** plaintext: started with --insecure-transport. */
  readonly transport: 'tls-psk' | 'plaintext';
  /** Progress of a leave or a catch-up; null when nothing moves. */
  readonly progress: { readonly keysLeft: number; readonly bytesLeft: number } | null;
  /** How long the log is and how much of it is in use, in words. */
  readonly log: string;
}

/** One page of names: `files` (this node is the owner) and `backUpFiles` (held as another replica). */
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
  /** 0 unless it counts as down. */
  readonly downForMs: number;
  /** In words, of one that is down: for how long, and when it will be taken out or why not. */
  readonly trouble: string | null;
  /** What it last told of its disk. */
  readonly disk: 'ok' | 'nearly full' | 'slow';
  readonly isVoter: boolean;
  /** Part of the ring this member owns as first of the preference list, and holds in all, 0 to 1. */
  readonly ownedShare: number;
  readonly heldShare: number;
}

/** What lacks a copy, as far as this node knows. */
export interface RepairView {
  readonly underReplicatedObjects: number;
  /** Writes that other replicas missed and are yet to be told of. */
  readonly hintsQueued: number;
  /** Wall milliseconds of the oldest of them; now when there is none. */
  readonly oldestHintMs: number;
  /** Registers and bodies that wait to be copied to this node. */
  readonly keysPending: number;
  /** Others that this node still has to compare itself with since it was away. */
  readonly comparisonsLeft: number;
  /** Null: nothing waits. */
  readonly oldestUnrepairedSeconds: number | null;
  /** That background copies may take at this node now: less while clients wait longer than usual. */
  readonly bytesPerSecond: number;
  /** In words. */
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
  /** Number of arcs by what their live replicas allow now. */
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
  /** In words: whether everything is safe now, and if not, what is missing. */
  readonly safety: string;
  /** Whether this node may be removed for good now, and how, in words. */
  readonly isRemovable: boolean;
  readonly removal: string;
  /** Recoveries by an operator, oldest first. */
  readonly recoveries: readonly {
    readonly epoch: number;
    readonly fromEpoch: number;
    readonly atMs: number;
    readonly by: string;
    readonly lost: readonly string[];
  }[];
  /** Warnings, for instance that two members tolerate no failure. */
  readonly warnings: readonly string[];
}

export interface ExplainView {
  readonly name: string;
  /** SHA-256 of the name, hex. */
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
    /** What it really holds; null when it didn't answer. */
    readonly holds: {
      readonly version: string | null;
      readonly kind: 'object' | 'tombstone' | 'none';
      readonly size: number;
      readonly sha256: string | null;
      readonly durable: boolean;
    } | null;
  }[];
  /** Who becomes owner when the present owner fails. */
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

/** Wanted of the ring: that a node of this name (`host:port`) joins, or that this member leaves. */
export interface WantedChange {
  readonly kind: 'add' | 'remove';
  readonly name: string;
}

/** What a change would do, before it happens. */
export interface ChangePreview {
  /** Of the node that comes or goes. */
  readonly name: string;
  /** In words: why it isn't possible now; null: it is. */
  readonly refusal: string | null;
  /** Parts of the ring that get another node. */
  readonly arcs: number;
  /** Estimated, of all copies together. */
  readonly bytes: number;
  readonly receivers: readonly { readonly name: string; readonly arcs: number; readonly bytes: number }[];
  readonly seconds: number;
  /** By which the time was reckoned: that of copies which members made, otherwise assumed. */
  readonly bytesPerSecond: number;
  readonly isPaceMeasured: boolean;
  /** In words: what is at risk meanwhile and afterwards. */
  readonly risks: readonly string[];
}

/** What a member tells of itself. */
export interface MemberCapacity {
  /** Of its volume. */
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** Of the objects that it holds. */
  readonly bodyBytes: number;
  /** What is still to be copied to it, or to be handed over by it. */
  readonly arcsLeft: number;
  readonly bytesLeft: number;
  /** 0: nobody measured it. */
  readonly copyBytesPerSecond: number;
}

export interface CapacityView {
  /** Bytes of all objects over time, copies included, oldest first; of the members that answered. */
  readonly history: readonly { readonly atMs: number; readonly bodyBytes: number }[];
  /** Which member takes no more files first, if all goes on as in the time measured; null: none, as far as is known. */
  readonly firstFull: { readonly name: string; readonly seconds: number; readonly measuredSeconds: number } | null;
  /** Null: no answer. */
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
 * layout: a new one is in force. moved: arcs are with their new owners. suspected, then refuted or down; returned: it
 * was down or restarting. repaired: nothing known here lacks a copy any more.
 */
export type RingEventKind = (typeof RING_EVENT_KINDS)[number];

/** What happened to the ring, as this node saw it. */
export interface RingEvent {
  /** Opaque; later events have later ones. */
  readonly id: string;
  /** RFC 3339. */
  readonly at: string;
  readonly kind: RingEventKind;
  /** The member's name; null: it is about none. */
  readonly member: string | null;
  readonly epoch: number;
  readonly count: number | null;
  /** In words. */
  readonly message: string;
}

export interface RingEventSource {
  /** The events kept behind this one; all of them when it is null or not known any more. */
  after(lastId: string | null): readonly RingEvent[];
  /** Hears each further one, at once. Returns what ends that. */
  subscribe(listener: (event: RingEvent) => void): () => void;
}

export interface NodeService {
  readonly objects: ObjectService;
  readonly events: RingEventSource;
  view(): NodeView;
  files(cursor: string | null, limit: number): Promise<FilesPage>;
  ring(): RingView;
  explain(name: string): Promise<ExplainView>;
  /** Whether this node is the name's owner, as seen from here. */
  owns(name: string): boolean;
  /** Resolves once this node is a member and serving, or with the reason why not. `[]` founds a ring of one. */
  join(seeds: readonly string[]): Promise<JoinOutcome>;
  /** How full the members are, as each says itself. */
  capacity(): Promise<CapacityView>;
  preview(change: WantedChange): Promise<ChangePreview>;
  /** A member, this node or another, hands everything over and leaves; one that is down is left out. Not undone. */
  remove(name: string): Promise<LeaveOutcome>;
  /** Starts the hand-over; `view().state` tells the progress; the process ends by itself. */
  leave(): Promise<LeaveOutcome>;
  /**
   * A layout of the survivors alone, when the voters or an arc's majority are gone for good. Refused without the flag,
   * with what it would cost.
   */
  recover(acceptDataLoss: boolean): Promise<RecoverOutcome>;
  /** ready: joined, layout known, recovered position confirmed, disk ok. */
  readiness(): HealthView;
  startup(): HealthView;
  /** The whole ring as seen here: false while any arc has no live majority. */
  clusterHealth(): HealthView;
}
