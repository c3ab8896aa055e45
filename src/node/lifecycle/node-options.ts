/**
 * Configuration and dependencies of a node. There are no defaults here: production derives the values from the
 * settings, and the simulator supplies its own.
 */
import type { NodeActivity } from '../../common/domain/status/activity.ts';
import type { ChangeReader } from '../../common/domain/targets/change-feed.ts';
import type { InvalidationHandler } from '../../common/ports/cache-invalidation.ts';
import type { DownloadCheck } from '../../common/ports/download-probe.ts';
import type { QuotaResponder } from '../../common/ports/quota-peers.ts';
import type { DecoderWorkers } from '../../common/ports/byte-workers.ts';
import type { WeightPolicy } from '../../common/domain/cluster/topology.ts';
import type { DriveControl } from '../../common/domain/drives/drive-control.ts';
import type { DeploymentStyle } from '../../common/domain/status/deployment-style.ts';
import type { ErasureCode } from '../../common/domain/bodies/erasure-code.ts';
import type { ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import type { MemberDrive } from '../../common/domain/drives/member-drive.ts';
import type { NodeAddress } from '../../common/domain/cluster/node-address.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { ByteNetwork } from '../../common/ports/byte-network.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { BootstrapAuthorization } from '../../common/ports/cluster-info.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Meter } from '../../common/ports/meter.ts';
import type { Random } from '../../common/ports/random.ts';
import type { SiblingDrives } from '../../common/ports/sibling-drives.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { VersionSpan } from '../../common/domain/cluster/protocol-versions.ts';
import type { S3Profile } from '../../common/domain/cluster/s3-profile.ts';
import type { DriveFault } from '../../rpc/protocol/health-messages.ts';
import type { NodeTuning } from './node-tuning.ts';

export interface NodeDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly network: ByteNetwork;
  readonly disk: Disk;
  readonly log: Log;
  readonly meter: Meter;
  /** Must authorize this node before it bootstraps a cluster. Null if no authorization is required. */
  readonly authorizeBootstrap: ((nodeId: NodeId) => Promise<BootstrapAuthorization>) | null;
  /** Called before a bootstrap without seeds, which fails unless `authorizeBootstrap` is null. */
  readonly onBootstrapAlone?: (() => void) | undefined;
  /** Whether this node may join the cluster that has this layout. If absent, it may join any. */
  readonly authorizeJoin?: ((layout: Layout) => boolean) | undefined;
  /** Reports on the layers above the node. Absent if there are none. */
  readonly getActivity?: () => NodeActivity;
  readonly countStuckDeliveries?: () => number;
  /** Returns the drives of this host that do not serve. Absent without a drive supervisor. */
  readonly listDriveFaults?: (() => readonly DriveFault[]) | undefined;
  readonly readChanges?: ChangeReader;
  readonly isDownloading?: DownloadCheck;
  readonly quotas?: QuotaResponder;
  readonly invalidateCaches?: InvalidationHandler | undefined;
  /** Absent if the node has no drive supervisor. */
  readonly controlDrive?: DriveControl | undefined;
  /** Absent if the node has no drive supervisor. */
  readonly siblingDrives?: SiblingDrives | undefined;
  /** Absent if rebuilds are decoded on the main thread. */
  readonly decoderWorkers?: DecoderWorkers | undefined;
  /** Always `ALL_RULES`, except in tests. */
  readonly rules: Rules;
}

export interface RingOptions {
  /** The hash ring has 2^keyBits positions. */
  readonly keyBits: number;
  /** Replication factor. */
  readonly replicas: number;
  /** The erasure code of a cluster that this node bootstraps. Its width overrides `replicas`. */
  readonly code?: ErasureCode;
  readonly tokensPerNode: number;
  /** Number of ring positions evaluated for each new token. */
  readonly candidatesPerToken: number;
  /** The S3 profile of a cluster that this node bootstraps. */
  readonly s3Profile?: S3Profile;
}

export interface NodeOptions {
  /** Also serves as the node name. Port 0 selects a free port. */
  readonly address: NodeAddress;
  /** The `host:port` that peers dial. Null means `address`. */
  readonly advertise: string | null;
  /** Network interface to listen on. */
  readonly listenHost: string;
  /** The node stores its files in `<dataDirectory>/<host>_<port>/`. */
  readonly dataDirectory: string;
  /** If absent, the node keeps no records of the members' drives. */
  readonly drive?: Omit<MemberDrive, 'totalBytes'>;
  /** The drives of this host, as the operator has named them. Absent under `dht node`. */
  readonly hostVolumes?: readonly string[];
  /** Selects the commands in the status's advice. */
  readonly deployment?: DeploymentStyle;
  /** Seed addresses as `host:port`. Without seeds, an empty node bootstraps its own cluster. */
  readonly join: readonly string[];
  /** The first `bootstrapExpect` nodes in `join` bootstrap the cluster together. */
  readonly bootstrapExpect: number;
  /** Returns the names or addresses of the nodes that should be members. This node joins together with them (L16). */
  readonly listPlannedNodes?: () => readonly string[];
  /** Whether the platform runs more nodes than this one. If absent, `join` and `explicitRing` tell. */
  readonly hasPlannedPeers?: boolean;
  /** Wait for an explicit join command instead of bootstrapping a cluster. */
  readonly isAutoJoinDisabled: boolean;
  /** The --restore and --restore-without settings. */
  readonly restore?: { readonly id: string; readonly without: readonly string[] };
  readonly ring: RingOptions;
  /** The values of `ring` and `weight` that the operator set. */
  readonly explicitRing?: Partial<RingOptions & { readonly weight: number }>;
  /** The S3 profile that the start command implies if the layout names none. If absent, none is stored. */
  readonly impliedProfile?: S3Profile;
  /** The code to offer if the cluster has outgrown its own. One data shard means full copies. */
  readonly plannedCode?: ErasureCode;
  /** Null keeps the zone that the stored layout records for this node. */
  readonly zone: string | null;
  readonly machine: string;
  readonly weight: number | WeightPolicy;
  /** The --out-after setting: how long a member may be down before it is removed. Null disables automatic removal. */
  readonly outAfterMs: number | null;
  /** Export per-peer metrics, which adds n² series in a cluster of n nodes. */
  readonly metricsPerPeer: boolean;
  readonly transport: 'tls-psk' | 'plaintext';
  /** Supported peer protocol versions. */
  readonly versions: VersionSpan;
  readonly tuning: NodeTuning;
}

/** The reason why a node terminated. */
export type NodeTermination =
  /** Graceful shutdown. The node remains a member. */
  | { readonly kind: 'stopped' }
  /** The node left the cluster after handing off all data. */
  | { readonly kind: 'left' }
  /**
   * The write-ahead log lost acknowledged writes (protocol R16), or another process is running with the same node ID.
   * On the next start the node joins under a new ID; after a rollback, only if the cluster has a quorum without it.
   */
  | { readonly kind: 'identity-lost'; readonly detail: string; readonly isRolledBack: boolean }
  /** The disk failed a write or returned corrupt data. */
  | { readonly kind: 'failed'; readonly code: ErrorCode; readonly detail: string };
