/**
 * Sizes and times inside a node, each with its unit and its reason. They are not settings: an operator has no better
 * knowledge of them. The simulator uses smaller sizes so that segments, pages and pools turn over in short runs.
 */
import type { BusyNamesOptions } from '../../kv/replication/busy-names.ts';
import type { BackgroundRateOptions } from '../../common/pacing/background-rate.ts';
import { BODY_LIMITS, type BodyLimits } from '../../common/domain/body-limits.ts';
import { MEMBERSHIP_TIMES, type MembershipTimes } from '../../cluster/membership/membership-options.ts';
import type { PeerOptions } from '../../rpc/peer/peer-options.ts';
import type { AntiEntropyOptions } from '../../kv/repair/anti-entropy.ts';
import type { CorruptionRepairOptions } from '../../kv/repair/corruption-repair.ts';
import type { ArcCopyOptions } from '../../kv/repair/arc-copy.ts';
import type { HintBookOptions } from '../../kv/repair/hint-book.ts';
import type { HintSenderOptions } from '../../kv/repair/hint-sender.ts';
import type { KeyRepairOptions } from '../../kv/repair/key-repair.ts';
import type { TombstoneEraserOptions } from '../../kv/repair/tombstone-eraser.ts';
import type { UploadSessionsOptions } from '../../kv/bodies/upload-sessions.ts';
import type { CoordinatorOptions } from '../../kv/replication/coordinator.ts';
import type { PendingDownloadsOptions } from '../../kv/bodies/pending-downloads.ts';
import type { ListSourceOptions } from '../../kv/replication/list-source.ts';
import type { DiskWatchOptions } from '../../storage/volume/disk-watch.ts';
import type { ObjectStoreOptions } from '../../storage/object-store.ts';
import type { ScrubTuning } from '../../storage/scrub.ts';
import type { BodyDownloadOptions } from '../../kv/bodies/download.ts';
import type { RemoteBodyReaderOptions } from '../../kv/bodies/body-reader.ts';
import type { DamagedStartOptions } from './damaged-start.ts';
import type { LockWaitOptions } from './lock-wait.ts';

export type StoreTuning = Pick<
  ObjectStoreOptions,
  'segmentBytes' | 'recordCacheBytes' | 'bodyCacheBytes' | 'stagedBodiesMax' | 'indexBytesMax' | 'upkeep' | 'space'
>;

export interface NodeTuning extends BackgroundRateOptions {
  readonly busyNames: BusyNamesOptions;
  readonly diskWatch: DiskWatchOptions;
  readonly lockWait: LockWaitOptions;
  readonly damagedStart: DamagedStartOptions;
  readonly scrub: ScrubTuning;
  readonly corruptions: CorruptionRepairOptions;
  /** Where bodies are cut; handed to storage, replication and repair. */
  readonly bodies: BodyLimits;
  readonly store: StoreTuning;
  readonly peer: PeerOptions;
  readonly operations: Omit<CoordinatorOptions, 'operationDeadlineMs' | 'bodies' | 'streams'>;
  readonly staging: Omit<UploadSessionsOptions, 'chunkBytes' | 'progressMs'>;
  readonly downloads: Omit<BodyDownloadOptions, keyof RemoteBodyReaderOptions>;
  readonly pendingDownloads: PendingDownloadsOptions;
  readonly keyRepair: Omit<KeyRepairOptions, keyof ArcCopyOptions>;
  readonly hints: HintBookOptions & Pick<HintSenderOptions, 'lookMs'>;
  /** Milliseconds between two ticks of the membership machine: a fraction of the ping interval. */
  readonly tickMs: number;
  readonly membership: Omit<MembershipTimes, 'tickMs' | 'outAfterMs'>;
  /** Entries of a catch-up page: 92 bytes each, so that a page fits a frame's head. */
  readonly pageEntriesMax: number;
  /** Keys of one request for records. */
  readonly recordKeysMax: number;
  readonly listing: ListSourceOptions;
  /**
   * Re-accept rounds for records that a former owner alone has, in one pass of its release. They are rare; a flood of
   * them must not be one.
   */
  readonly minorityRecordsMax: number;
  readonly antiEntropy: Pick<AntiEntropyOptions, 'intervalMs' | 'retryMs' | 'retryMaxMs'>;
  readonly erasure: Omit<TombstoneEraserOptions, 'callTimeoutMs'>;
  /** Arcs copied side by side: more is faster and takes more from clients. */
  readonly arcsAtOnce: number;
  /** Milliseconds until a copy call counts as lost. */
  readonly copyTimeoutMs: number;
  /** Milliseconds before failed arcs or missing confirmations are tried again. */
  readonly repairRetryMs: number;
  /** Milliseconds between two rounds of questions after a boot (rule R16). */
  readonly confirmRetryMs: number;
  /** Milliseconds between two durable notes of a peer's log position (rule R16): bounds the log's growth by pings. */
  readonly rememberIntervalMs: number;
  /** Milliseconds until POST /v1/node/join gives up waiting. */
  readonly joinTimeoutMs: number;
  /** Milliseconds without a turn of this node's own timer after which it may have missed writes: three missed pings. */
  readonly stallMs: number;
  /** Milliseconds a stopping node waits so that its peers hear of the planned restart. */
  readonly farewellMs: number;
  /** Requests of peers in work per node. */
  readonly peerRequestsMax: number;
}

export const NODE_TUNING: NodeTuning = {
  busyNames: { perNameMax: 1_000, totalMax: 50_000 },
  diskWatch: {
    slowMs: 1_000,
    calmMs: 10_000,
    stuckMs: 10_000,
    lookMs: 500,
    probeMs: 5_000,
    silentMs: 3_000,
    silentMaxMs: 60_000,
  },
  lockWait: { waitMs: 30_000, retryMs: 250 },
  damagedStart: { waitMs: 20_000, retryMs: 500, callTimeoutMs: 2_000 },
  scrub: { passMs: 14 * 24 * 60 * 60_000, pieceMs: 50, noteMs: 60_000 },
  corruptions: { pendingMax: 10_000, delayMinMs: 1_000, delayMaxMs: 600_000 },
  bodies: BODY_LIMITS,
  store: {
    segmentBytes: 64 * 1024 * 1024,
    recordCacheBytes: 8 * 1024 * 1024,
    bodyCacheBytes: 16 * 1024 * 1024,
    stagedBodiesMax: 100_000,
    // Of a container with 1 GiB; main.ts knows better.
    indexBytesMax: 512 * 1024 * 1024,
    upkeep: { checkpointBytes: 256 * 1024 * 1024, liveShareMin: 0.5, bytesPerSecond: 64 * 1024 * 1024 },
    space: {
      sampleMs: 2_000,
      ballastBytes: 256 * 1024 * 1024,
      ballastPieceBytes: 1024 * 1024,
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
    spreadCallsMin: 64,
    callsPerConnectionMax: 4_096,
    queuedBytesMax: 64 * 1024 * 1024,
    silenceMs: 5_000,
    stallMs: 10_000,
    idleMs: 60_000,
    acceptedConnectionsMax: 2_048,
    requestsInWorkMax: 1_024,
    bodyRequestsInWorkMax: 32,
    requestBytesInWorkMax: 64 * 1024 * 1024,
    sweepIntervalMs: 2_500,
  },
  operations: {
    callTimeoutMs: 2_000,
    backOffMinMs: 4,
    backOffMaxMs: 500,
    // A tenth of what succeeds. Five seconds' worth at once: a fault of one node makes operations in work begin again
    // together.
    retries: { share: 0.1, perSecond: 100, burst: 500, waitMsMax: 2_000 },
    readGraceMs: 20,
    operationsMax: 4_096,
    keyWaitingMax: 256,
    listingsMax: 32,
    resolver: { pendingMax: 10_000, delayMinMs: 1_000, delayMaxMs: 60_000 },
    unreachableDeadlineMs: 10_000,
    fanOutsMax: 256,
    fanOutBytesMax: 32 * 1024 * 1024,
    readAheadBytesMax: 32 * 1024 * 1024,
    senderGiveUpMs: 10_000,
    senderRetryMs: 100,
  },
  staging: { sessionsMax: 1_024, wantedSilenceMs: 2_000 },
  downloads: { downloadsMax: 8, waitingMax: 10_000 },
  pendingDownloads: { tasksMax: 1_024, waitMs: 1_000 },
  // The longest pause is that between two comparisons: what an attempt finds then, a comparison finds as well.
  keyRepair: { pendingMax: 100_000, workersMax: 8, delayMinMs: 1_000, delayMaxMs: 600_000, scanEntries: 512 },
  // 50 MiB at most. With more keys than that, or after an hour, the comparison on return costs less than the list.
  hints: { entriesMax: 200_000, ageMaxMs: 3_600_000, lookMs: 500 },
  tickMs: 100,
  membership: MEMBERSHIP_TIMES,
  pageEntriesMax: 512,
  recordKeysMax: 256,
  listing: { entriesMax: 4_096, looksMax: 8_192 },
  minorityRecordsMax: 64,
  // At least what copies 10 GiB again in an hour; at most more than a machine moves.
  pacing: {
    rateMin: 3 * 2 ** 20,
    rateStart: 64 * 2 ** 20,
    rateMax: 16 * 2 ** 30,
    burstBytes: 8 * 2 ** 20,
    waitMsMax: 1_000,
  },
  clientLatency: { samplesMax: 2_000, samplesMin: 20, noiseMs: 5 },
  antiEntropy: { intervalMs: 600_000, retryMs: 500, retryMaxMs: 30_000 },
  erasure: {
    ageMs: 24 * 3_600_000,
    settledMs: 60_000,
    turnMs: 3_600_000,
    passMs: 600_000,
    stepMs: 50,
    looksPerStep: 512,
    reconciledPerPass: 256,
  },
  arcsAtOnce: 8,
  copyTimeoutMs: 3_000,
  repairRetryMs: 500,
  confirmRetryMs: 500,
  rememberIntervalMs: 1_000,
  joinTimeoutMs: 30_000,
  stallMs: 1_500,
  farewellMs: 100,
  peerRequestsMax: 4_096,
};
