/**
 * Entry point of the replication subsystem. Builds the coordinator and the replica, owns their metrics and routes their
 * RPCs.
 */
import { DIRECT_READ_RESULTS, DirectReads } from '../bodies/read/direct-reads.ts';
import type { Transfers } from '../bodies/repair/transfers.ts';
import type { LostBodies } from '../bodies/repair/lost-bodies.ts';
import type { PendingDownloadsOptions } from '../bodies/repair/pending-downloads.ts';
import { UploadSessions, type UploadSessionsOptions } from '../bodies/write/upload-sessions.ts';
import { assertNever } from '../../common/domain/errors/assert.ts';
import type { BodyLimits } from '../../common/domain/bodies/body-limits.ts';
import { OPERATION_DEADLINE_MS } from '../../common/domain/limits.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { declareLabels, type Meter } from '../../common/ports/meter.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import type { SiblingDrives } from '../../common/ports/sibling-drives.ts';
import type { PeerReply, RequestOf } from '../../rpc/protocol/message.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import type { Store } from '../../storage/io/store.ts';
import type { StoreOperationMetrics } from '../../storage/io/store-operations.ts';
import type { HotKeyHistoryOptions } from './hot-key-history.ts';
import { Coordinator, type CoordinatorOptions } from './coordinator.ts';
import type { ListSourceOptions } from './list-collector.ts';
import { ListSource } from './list-source.ts';
import { RETRIED_OPS, WRITE_RESULT_LABELS, type RepairListener } from './operation-context.ts';
import type { AwaitedBody } from '../bodies/repair/download.ts';
import { Replica } from './replica.ts';

export interface ReplicationDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  readonly meter: Meter;
  readonly rules: Rules;
  readonly caller: PeerCaller;
  readonly store: Store;
  readonly views: ViewSource;
  readonly operations: StoreOperationMetrics;
  readonly transfers: Transfers;
  readonly siblingDrives?: SiblingDrives | undefined;
  /** Returns the callbacks that report divergence to the repair subsystem. */
  readonly getRepairListener: () => RepairListener & { add(key: ObjectKey, cause: 'body' | 'corrupt'): void };
}

export interface ReplicationOptions {
  readonly bodies: BodyLimits;
  readonly operations: Omit<CoordinatorOptions, 'operationTimeoutMs' | 'bodies' | 'streams'>;
  readonly staging: Omit<UploadSessionsOptions, 'chunkBytes' | 'progressTimeoutMs'>;
  readonly pendingDownloads: PendingDownloadsOptions;
  readonly hotKeys: HotKeyHistoryOptions;
  readonly listing: ListSourceOptions;
  /** Timeout for fetching a body from another replica. */
  readonly transferTimeoutMs: number;
}

export type ReplicationRequest = RequestOf<
  | 'prepare'
  | 'prepare-shard'
  | 'prepare-link'
  | 'accept'
  | 'read'
  | 'ballots'
  | 'history'
  | 'chunk-fetch'
  | 'shard-read'
  | 'body-states'
  | 'stage'
  | 'stage-abort'
  | 'link'
  | 'turn'
  | 'turn-release'
  | 'inspect'
  | 'shard-mismatch'
  | 'list'
  | 'list-window'
  | 'describe'
>;

export class Replication {
  readonly coordinator: Coordinator;
  readonly #replica: Replica;
  readonly #uploadSessions: UploadSessions;
  readonly #listSource: ListSource;
  readonly #lostBodies: LostBodies;
  readonly #views: ReplicationDeps['views'];

  constructor(deps: ReplicationDeps, options: ReplicationOptions) {
    const { clock, random, meter, rules, caller, store, views, operations, transfers, getRepairListener } = deps;
    const { bodies, transferTimeoutMs } = options;
    const retries = meter.counter({
      name: 'dht_gateway_replica_retries_total',
      help: 'Exchanges with replicas that this node repeated while handling a client request.',
      ...declareLabels({ op: RETRIED_OPS }),
    });
    const writes = meter.counter({
      name: 'dht_replication_writes_total',
      help:
        'Client writes by result: acknowledged by all replicas, acknowledged by a quorum, not applied, or ' +
        'unknown.',
      ...declareLabels({ result: WRITE_RESULT_LABELS }),
    });
    const degradedReads = meter.counter({
      name: 'dht_degraded_reads_total',
      help: 'Reads of erasure-coded data that were decoded from parity, because a shard was missing, corrupt or slow.',
    });
    const directBytes = meter.counter({
      name: 'dht_shard_direct_read_bytes_total',
      help:
        'Shard bytes that this node read from other drives of its host. direct: read from the file. fallback: ' +
        "requested from the drive's node, because the file was unusable or the drive was slow.",
      ...declareLabels({ result: DIRECT_READ_RESULTS }),
    });
    const rewrites = meter.counter({
      name: 'dht_coding_rewrites_total',
      help:
        'Objects and parts that were encoded again. restage: too few nodes stored the shards of an upload. ' +
        'recode: to match the code of the cluster.',
      ...declareLabels({ reason: ['restage', 'recode'] }),
    });
    this.#views = views;
    this.#lostBodies = transfers.lostBodies;
    this.#uploadSessions = new UploadSessions(
      { store, views, sleeper: transfers.sleeper, lostBodies: transfers.lostBodies },
      { ...options.staging, chunkBytes: bodies.chunkBytes, progressTimeoutMs: bodies.progressTimeoutMs },
    );
    this.#replica = new Replica(
      {
        store,
        views,
        caller,
        rules,
        sleeper: transfers.sleeper,
        uploadSessions: this.#uploadSessions,
        downloads: transfers.downloads,
        lostBodies: transfers.lostBodies,
        operations,
        onMissingBody: (key) => getRepairListener().add(key, 'body'),
        onSuspectCopy: (key) => getRepairListener().add(key, 'corrupt'),
      },
      {
        inlineBytesMax: bodies.inlineBytesMax,
        bodyFetchTimeoutMs: transferTimeoutMs,
        bodyHedgeDelayMs: options.operations.readHedgeDelayMs,
        pendingDownloads: options.pendingDownloads,
        hotKeys: options.hotKeys,
      },
    );
    this.coordinator = new Coordinator(
      {
        caller,
        views,
        clock,
        log: deps.log,
        random,
        rules,
        getLocalSummary: (key) => this.#replica.getCachedSummary(key),
        describeLocally: (request) => this.#listSource.describe(request),
        repair: {
          onMissedWrite: (...args) => {
            getRepairListener().onMissedWrite(...args);
          },
          onUnprotectedWrite: (...args) => {
            getRepairListener().onUnprotectedWrite(...args);
          },
          onReadRepair: (isOk) => {
            getRepairListener().onReadRepair(isOk);
          },
        },
        onRetry: (op) => {
          retries.add(1, { op });
        },
        latencies: transfers.latencies,
        directReads:
          deps.siblingDrives &&
          new DirectReads(clock, deps.siblingDrives, bodies.chunkBytes, (result, bytes) =>
            directBytes.add(bytes, { result }),
          ),
        onDegradedRead: () => degradedReads.add(1),
        onRewrite: (reason) => rewrites.add(1, { reason }),
        onWrite: (result) => {
          writes.add(1, { result });
        },
      },
      { ...options.operations, operationTimeoutMs: OPERATION_DEADLINE_MS, bodies, streams: transfers.readerOptions },
    );
    this.#listSource = new ListSource({ clock, store, views, operations }, options.listing);
  }

  listAwaitedBodies(): readonly AwaitedBody[] {
    return this.#replica.listAwaitedBodies();
  }

  handle(request: ReplicationRequest, remainingMs: number): PeerReply | Promise<PeerReply> {
    switch (request.kind) {
      case 'prepare':
        return this.#replica.prepare(request, remainingMs);
      case 'prepare-shard':
        return this.#replica.prepareShard(request, remainingMs);
      case 'prepare-link':
        return this.#replica.prepareLink(request, remainingMs);
      case 'accept':
        return this.#replica.accept(request, remainingMs);
      case 'read':
        return this.#replica.read(request, remainingMs);
      case 'ballots':
        return this.#replica.readBallots(request, remainingMs);
      case 'history':
        return this.#replica.readHistory(request);
      case 'chunk-fetch':
        return this.#replica.readChunks(request, remainingMs);
      case 'shard-read':
        return this.#replica.readShard(request, remainingMs);
      case 'body-states':
        return this.#lostBodies.handle(request);
      case 'shard-mismatch':
        return this.#replica.rejectShard(request);
      case 'inspect':
        return this.#replica.inspect(request, remainingMs);
      case 'stage':
        return this.#uploadSessions.stage(request);
      case 'stage-abort':
        return this.#uploadSessions.stageAbort(request);
      case 'link':
        return this.#uploadSessions.link(request);
      case 'turn':
        return this.#replica.grantTurn(request, remainingMs);
      case 'turn-release':
        return this.#replica.releaseTurn(request);
      case 'list':
      case 'list-window':
        return this.#listSource.list(request);
      case 'describe':
        return this.#listSource.describe(request);
      default:
        return assertNever(request);
    }
  }

  /** Stops starting new rounds. Requests in flight may still complete. */
  stop(): void {
    this.coordinator.stop();
  }

  /** Closes all upload sessions and waits for their pending writes. */
  close(): Promise<void> {
    return this.#uploadSessions.stop();
  }
}
