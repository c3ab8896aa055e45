/**
 * Internal sizes and timeouts, deliberately not exposed as settings. The simulator uses smaller sizes so that short
 * runs still roll over segments, paginate and exhaust pools.
 */
import type { HotKeyHistoryOptions } from '../../kv/replication/hot-key-history.ts';
import type { BackgroundRateOptions } from '../../common/pacing/background-throttle.ts';
import { BODY_LIMITS, type BodyLimits } from '../../common/domain/bodies/body-limits.ts';
import { MEMBERSHIP_TIMES, type MembershipTimes } from '../../cluster/membership/membership-options.ts';
import type { PeerOptions } from '../../rpc/peer/peer-options.ts';
import type { AntiEntropyOptions } from '../../kv/repair/anti-entropy.ts';
import type { CatchUpOptions } from '../../kv/repair/catch-up.ts';
import type { CorruptionRepairOptions } from '../../kv/repair/corruption-repair.ts';
import type { RangeSyncOptions } from '../../kv/repair/range-sync.ts';
import type { HintStoreOptions } from '../../kv/repair/hint-store.ts';
import type { HintSenderOptions } from '../../kv/repair/hint-sender.ts';
import type { KeyRepairOptions } from '../../kv/repair/key-repair.ts';
import type { RecoderOptions } from '../../kv/repair/recoder.ts';
import type { SystemCopyOptions } from '../../kv/repair/system/system-records.ts';
import type { TombstoneGcOptions } from '../../kv/repair/tombstone-gc.ts';
import type { ShardSweeperOptions } from '../../kv/replication/shard-sweeper.ts';
import type { BodySweeperOptions } from '../../kv/bodies/repair/body-sweeper.ts';
import type { UploadSessionsOptions } from '../../kv/bodies/write/upload-sessions.ts';
import type { CoordinatorOptions } from '../../kv/replication/coordinator.ts';
import type { PendingDownloadsOptions } from '../../kv/bodies/repair/pending-downloads.ts';
import type { ListSourceOptions } from '../../kv/replication/list-collector.ts';
import type { DiskMonitorOptions } from '../../storage/directory/disk-monitor.ts';
import type { LocalStoreOptions } from '../../storage/local-store.ts';
import type { ScrubTuning } from '../../storage/maintenance/scrub.ts';
import type { BodyDownloadOptions } from '../../kv/bodies/repair/download.ts';
import type { RemoteBodyReaderOptions } from '../../kv/bodies/read/body-reader.ts';
import type { CorruptLogStartupOptions } from './startup/corrupt-log-startup.ts';

export type StoreTuning = Pick<
  LocalStoreOptions,
  | 'segmentBytes'
  | 'retentionMs'
  | 'recordCacheBytes'
  | 'bodyCacheBytes'
  | 'stagedBodiesMax'
  | 'indexBytesMax'
  | 'openFilesMax'
  | 'tables'
  | 'maintenance'
  | 'space'
>;

export interface NodeTuning extends BackgroundRateOptions {
  readonly hotKeys: HotKeyHistoryOptions;
  readonly diskMonitor: DiskMonitorOptions;
  readonly corruptLogStartup: CorruptLogStartupOptions;
  readonly scrub: ScrubTuning;
  readonly corruptions: CorruptionRepairOptions;
  /** Maximum inline body size and chunk size, shared by storage, replication and repair. */
  readonly bodies: BodyLimits;
  readonly store: StoreTuning;
  readonly peer: PeerOptions;
  readonly operations: Omit<CoordinatorOptions, 'operationTimeoutMs' | 'bodies' | 'streams'>;
  readonly staging: Omit<UploadSessionsOptions, 'chunkBytes' | 'progressTimeoutMs'>;
  readonly downloads: Omit<BodyDownloadOptions, keyof RemoteBodyReaderOptions>;
  readonly bodySweeper: BodySweeperOptions;
  readonly shardSweeper: ShardSweeperOptions;
  readonly pendingDownloads: PendingDownloadsOptions;
  readonly keyRepair: Omit<KeyRepairOptions, keyof RangeSyncOptions>;
  readonly recoder: Omit<RecoderOptions, 'codedBytesMin'>;
  readonly hints: HintStoreOptions & Pick<HintSenderOptions, 'intervalMs'>;
  /** Tick interval of the membership state machine. Must be a fraction of the ping interval. */
  readonly tickMs: number;
  readonly membership: Omit<MembershipTimes, 'tickMs' | 'outAfterMs'>;
  /** Index entries per page when streaming a token range. Each entry takes 92 bytes. */
  readonly pageEntriesMax: number;
  /** Maximum keys per peer request for object records. */
  readonly recordKeysMax: number;
  readonly listing: ListSourceOptions;
  /**
   * After a rebalance, a previous replica uses Paxos to re-propose the records that the new replicas lack. This option
   * limits how many records it re-proposes per cleanup pass, to prevent a burst of Paxos rounds.
   */
  readonly maxWriteBacksPerPass: number;
  readonly antiEntropy: Pick<AntiEntropyOptions, 'intervalMs' | 'retryMs' | 'retryMaxMs'>;
  readonly systemCopy: SystemCopyOptions;
  readonly tombstoneGc: Omit<TombstoneGcOptions, 'callTimeoutMs'>;
  /** Token ranges streamed concurrently. Higher values rebalance faster at the expense of client latency. */
  readonly rangeConcurrency: number;
  readonly catchUp: Pick<CatchUpOptions, 'batchRangesMax' | 'reportDelayMs'>;
  /** Timeout of one streaming request. */
  readonly transferTimeoutMs: number;
  /** Delay before retrying failed token ranges or missing acknowledgments. */
  readonly repairRetryMs: number;
  /**
   * After a restart, peers must confirm that this node's log lost no writes (R16). This is the retry delay of that
   * check.
   */
  readonly confirmRetryMs: number;
  /**
   * Minimum interval between saves of a peer's reported log position, which is kept to detect a rolled-back disk (R16).
   * Each ping reports a position, so saving them all would bloat the log.
   */
  readonly peerPositionSaveIntervalMs: number;
  /** Timeout of POST /v1/node/join. */
  readonly joinTimeoutMs: number;
  /** A process pause longer than this (three ping intervals) means that the node may have missed writes. */
  readonly stallMs: number;
  /** How long a stopping node waits for its restart announcement to reach its peers. */
  readonly restartAnnounceMs: number;
  /** Maximum peer requests in flight on this node. */
  readonly peerRequestsMax: number;
}

export const NODE_TUNING: NodeTuning = {
  hotKeys: { entriesPerKeyMax: 1_000, totalEntriesMax: 50_000 },
  diskMonitor: {
    slowMs: 1_000,
    recoveryMs: 10_000,
    syncTimeoutMs: 10_000,
    checkIntervalMs: 500,
    probeMs: 5_000,
    stallMs: 3_000,
    stallTimeoutMs: 60_000,
  },
  corruptLogStartup: { waitMs: 20_000, retryMs: 500, callTimeoutMs: 2_000 },
  scrub: { passDurationMs: 14 * 24 * 60 * 60_000, chunkDelayMs: 50, saveIntervalMs: 60_000 },
  corruptions: { pendingMax: 10_000, delayMinMs: 1_000, delayMaxMs: 600_000 },
  bodies: BODY_LIMITS,
  store: {
    segmentBytes: 64 * 1024 * 1024,
    // About 12,000 heads of small objects.
    recordCacheBytes: 8 * 1024 * 1024,
    bodyCacheBytes: 16 * 1024 * 1024,
    stagedBodiesMax: 100_000,
    // Suits a 1 GiB container. Production derives the value from the settings.
    indexBytesMax: 256 * 1024 * 1024,
    maintenance: {
      checkpointBytes: 256 * 1024 * 1024,
      minLiveFraction: 0.5,
      bytesPerSecond: 64 * 1024 * 1024,
      settleMs: 15_000,
    },
    space: {
      sampleMs: 2_000,
      // The ballast is a preallocated file that is released so that deletes can be logged on a full volume.
      ballastBytes: 256 * 1024 * 1024,
      ballastChunkBytes: 1024 * 1024,
      ballastPauseMs: 250,
      ballastDelayMs: 60_000,
      retryMs: 1_000,
    },
  },
  peer: {
    dialTimeoutMs: 2_000,
    dialBackoffMinMs: 50,
    dialBackoffMaxMs: 800,
    dataConnectionsMax: 8,
    bodyConnectionsMax: 4,
    busyCallThreshold: 64,
    callsPerConnectionMax: 4_096,
    queuedBytesMax: 64 * 1024 * 1024,
    unresponsiveMs: 5_000,
    stallMs: 10_000,
    idleMs: 60_000,
    acceptedConnectionsMax: 5_000,
    requestsInFlightMax: 1_024,
    bodyRequestsInFlightMax: 32,
    requestBytesInFlightMax: 64 * 1024 * 1024,
    sweepIntervalMs: 2_500,
  },
  operations: {
    callTimeoutMs: 2_000,
    backOffMinMs: 4,
    backOffMaxMs: 500,
    // Retries are limited to 10% of the successful operations. The burst allows five seconds' worth of retries, because
    // one node failure makes all operations in flight retry at once.
    retries: { tokensPerSuccess: 0.1, perSecond: 100, burst: 500, waitMsMax: 2_000 },
    readHedgeDelayMs: 20,
    operationsMax: 4_096,
    maxQueuedWritesPerKey: 256,
    listingsMax: 32,
    resolver: { pendingMax: 10_000, delayMinMs: 1_000, delayMaxMs: 60_000 },
    unreachableTimeoutMs: 10_000,
    fanOutsMax: 256,
    fanOutBytesMax: 32 * 1024 * 1024,
    readAheadBytesMax: 48 * 1024 * 1024,
    senderRetryTimeoutMs: 10_000,
    senderRetryMs: 100,
  },
  staging: { sessionsMax: 1_024, contendedIdleTimeoutMs: 2_000 },
  downloads: { downloadsMax: 8, maxQueuedDownloads: 10_000 },
  bodySweeper: { intervalMs: 5_000, intervalMaxMs: 20_000, callTimeoutMs: 60_000 },
  // A replaced shard is kept as long as the parts of a replaced multipart object.
  shardSweeper: { intervalMs: 2_000, ageMinMs: 5_000, retentionMs: 480_000, retryMaxMs: 60_000 },
  pendingDownloads: { tasksMax: 1_024, waitMs: 1_000 },
  // The maximum backoff equals the anti-entropy interval, because anti-entropy would retry the repair by then.
  keyRepair: { pendingMax: 100_000, workersMax: 8, delayMinMs: 1_000, delayMaxMs: 600_000, scanEntries: 4096 },
  recoder: { intervalMs: 5_000, intervalMaxMs: 600_000, concurrency: 4 },
  // Hints use at most 50 MiB. Beyond these limits, anti-entropy is cheaper than hinted handoff.
  hints: { entriesMax: 200_000, ageMaxMs: 3_600_000, intervalMs: 500 },
  tickMs: 100,
  membership: MEMBERSHIP_TIMES,
  pageEntriesMax: 512,
  recordKeysMax: 256,
  listing: { entriesMax: 2_048, scanLimit: 4_096 },
  maxWriteBacksPerPass: 64,
  // The minimum rate re-replicates 10 GiB per hour. The maximum is effectively unlimited.
  pacing: {
    rateMin: 3 * 2 ** 20,
    rateStart: 64 * 2 ** 20,
    rateMax: 16 * 2 ** 30,
    burstBytes: 8 * 2 ** 20,
    waitMsMax: 1_000,
  },
  clientLatency: { samplesMax: 2_000, samplesMin: 20, noiseFloorMs: 5 },
  antiEntropy: { intervalMs: 600_000, retryMs: 500, retryMaxMs: 30_000 },
  systemCopy: { intervalMs: 3_000, writeBytesPerSecond: 4 * 2 ** 20 },
  tombstoneGc: {
    ageMs: 24 * 3_600_000,
    minSinceAcceptMs: 60_000,
    staggerMs: 3_600_000,
    passDurationMs: 600_000,
    stepMs: 50,
    scanBatchSize: 512,
    maxWriteBacksPerPass: 256,
  },
  rangeConcurrency: 8,
  catchUp: { batchRangesMax: 256, reportDelayMs: 1_000 },
  transferTimeoutMs: 3_000,
  repairRetryMs: 500,
  confirmRetryMs: 500,
  peerPositionSaveIntervalMs: 1_000,
  joinTimeoutMs: 30_000,
  stallMs: 1_500,
  restartAnnounceMs: 100,
  peerRequestsMax: 4_096,
};
