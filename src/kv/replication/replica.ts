/**
 * Replica-side handlers for PREPARE, ACCEPT, READ, body (object data) fetches and `inspect`.
 *
 * Each Paxos handler holds its key's index entry throughout. Once that is loaded, it awaits `views.layoutBarrier()`,
 * which is pending while a new cluster layout is being persisted. The handler then checks the epoch, decides and
 * applies the change in one synchronous step, and replies once the reported state is durable. After any other await,
 * such as fetching a missing body, the handler starts over from the epoch check. While a large body is downloading,
 * the replica replies `body-downloading`.
 *
 * As the volume fills up, the replica first rejects writes from clients and then also bodies from other replicas.
 * Writes that free space are exempt. Source: protocol#overload, R1, R3, R5, R6, R14;
 * [CASPaxos] "Acceptor".
 */
import { createHash } from 'node:crypto';
import { assertNever } from '../../common/domain/errors/assert.ts';
import { equalBallots, maxBallot, ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import { getShardSize } from '../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { BodyId, Epoch, NodeId } from '../../common/domain/ids.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { MAX_FRAME_BODY_BYTES } from '../../common/domain/limits.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import { buildChunkFetch, type ChunkFetchReply, type ChunkFetchRequest } from '../../rpc/peer/chunk-fetches.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import {
  buildFault,
  type AcceptReply,
  type AcceptRequest,
  type BallotsReply,
  type BallotsRequest,
  type FaultReply,
  type HistoryReply,
  type HistoryRequest,
  type InspectReply,
  type InspectRequest,
  type PrepareReply,
  type PrepareRequest,
  type ReadReply,
  type ReadRequest,
  type ReplyOf,
  type RequestOf,
  type StaleEpochReply,
  type TurnReleaseReply,
  type TurnReleaseRequest,
  type TurnReply,
  type TurnRequest,
} from '../../rpc/protocol/message.ts';
import { getBallotToExceed, decideAccept, decidePrepare, type AcceptorState } from '../register/acceptor.ts';
import { toMarkedBallot, toUnsyncedBallot } from '../register/chosen-mark.ts';
import type { AcceptedValue } from '../register/read-decision.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import { isCorruptCopy } from '../../common/domain/registers/lost-record.ts';
import { findReplicasOf, isRemoved } from '../../cluster/ring/placement.ts';
import {
  isBodyStored,
  type BodyBytes,
  type RegisterSummary,
  type WriteOrigin,
  type Store,
} from '../../storage/io/store.ts';
import { isUnreadable } from '../../storage/io/unreadable.ts';
import type { StoreOperationMetrics } from '../../storage/io/store-operations.ts';
import type { AwaitedBody, BodyDownloads } from '../bodies/repair/download.ts';
import type { LostBodies } from '../bodies/repair/lost-bodies.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import { ReadQueue } from '../bodies/read/read-queue.ts';
import { serveChunkFetch } from '../bodies/read/chunk-server.ts';
import { postponesShard } from '../bodies/write/slow-replicas.ts';
import { fetchBody } from '../bodies/read/small-body-source.ts';
import { tryHold } from '../bodies/repair/try-hold.ts';
import type { UploadSessions } from '../bodies/write/upload-sessions.ts';
import { HotKeyHistory, type HotKeyHistoryOptions } from './hot-key-history.ts';
import { IndexLoads } from './index-loads.ts';
import { TurnQueues } from './turn-queues.ts';
import { PendingDownloads, type PendingDownloadsOptions } from '../bodies/repair/pending-downloads.ts';
import { toFaultReply } from '../bodies/rejection.ts';
import { describeCorruptRecord, loadUnlessCorrupt } from '../../storage/io/corrupt-copy.ts';

export interface ReplicaDeps {
  readonly store: Pick<Store, 'registers' | 'bodies' | 'bodyRepair' | 'pins' | 'admission'>;
  readonly views: ViewSource;
  readonly caller: PeerCaller;
  readonly rules: Rules;
  readonly sleeper: Sleeper;
  readonly uploadSessions: UploadSessions;
  readonly downloads: BodyDownloads;
  readonly lostBodies: LostBodies;
  readonly operations: StoreOperationMetrics;
  /** Called when a record's body is missing and could not be downloaded now. */
  readonly onMissingBody: (key: ObjectKey) => void;
  /** Has the key verified on disk, and repaired if necessary. */
  readonly onSuspectCopy: (key: ObjectKey) => void;
}

export interface ReplicaOptions {
  /** Maximum size of a body that is sent inline in a frame. */
  readonly inlineBytesMax: number;
  /** Timeout for fetching a missing body from one replica. */
  readonly bodyFetchTimeoutMs: number;
  /** Delay before a hedged fetch goes to the next replica. */
  readonly bodyHedgeDelayMs: number;
  readonly pendingDownloads: PendingDownloadsOptions;
  readonly hotKeys: HotKeyHistoryOptions;
}

/** For an ACCEPT that is re-evaluated in the background, with no caller waiting. */
const NO_DEADLINE = 0;

const BUSY_DISK_FAULT = buildFault('DHT_ERR_OVERLOADED', 'too many queued reads of object data');
const ADMITTED = { kind: 'admitted' } as const;
const NO_LAYOUT_REPLY: StaleEpochReply = { kind: 'stale-epoch', epoch: 0, layout: null };

interface HeldKey {
  readonly key: ObjectKey;
  /** Test only: the epoch was checked before the load instead, violating R3. */
  readonly skipsFence: boolean;
}

/** The local state of the requested key's Paxos register, after the request has passed the epoch check. */
interface LocalRegister {
  readonly kind: 'admitted';
  readonly layout: Layout;
  readonly self: NodeId;
  readonly key: ObjectKey;
  readonly summary: RegisterSummary | null;
  readonly state: AcceptorState;
}

/** "unreadable" means corrupt. After "read-failed", such as EMFILE, the data may be intact. */
type ReadFailure = 'unreadable' | 'read-failed';

/** The delay before a read that failed with EIO is repeated. */
const READ_RETRY_DELAY_MS = 50;

/** Concurrent reads. A disk of 5 MiB/s completes them within half of their timeout. */
const MAX_FETCHES = 8;
const MAX_SMALL_READS = 16;

export class Replica {
  readonly #deps: ReplicaDeps;
  readonly #options: ReplicaOptions;
  readonly #pendingDownloads: PendingDownloads;
  readonly #hotKeyHistory: HotKeyHistory;
  readonly #turns: TurnQueues;
  readonly #indexLoads: IndexLoads;
  readonly #fetches: ReadQueue;
  /** Never full. It refuses the probes of a hung file, each of which would hold a request slot of its connection. */
  readonly #probes: ReadQueue;
  /** Separate, so that small objects do not wait behind large reads. */
  readonly #smallReads: ReadQueue;

  constructor(deps: ReplicaDeps, options: ReplicaOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#hotKeyHistory = new HotKeyHistory(options.hotKeys);
    this.#turns = new TurnQueues(deps.sleeper);
    this.#indexLoads = new IndexLoads(deps.store.registers, deps.sleeper.clock);
    this.#fetches = new ReadQueue(deps.sleeper.clock, MAX_FETCHES);
    this.#probes = new ReadQueue(deps.sleeper.clock, Infinity);
    this.#smallReads = new ReadQueue(deps.sleeper.clock, MAX_SMALL_READS);
    this.#pendingDownloads = new PendingDownloads(
      { ...deps, retryAccept: (request) => this.accept(request, NO_DEADLINE) },
      options.pendingDownloads,
    );
  }

  /**
   * Paxos phase 1. Stages the inline body in the same log batch as the promise, or pins the shard of a coded one.
   *
   * @param remainingMs - The caller's remaining timeout, as in the other handlers.
   */
  prepare(request: PrepareRequest, remainingMs: number): Promise<PrepareReply | StaleEpochReply | FaultReply> {
    return this.#holdKey(request, remainingMs, (held) => this.#prepare(held, request, remainingMs));
  }

  async #prepare(held: HeldKey, request: PrepareRequest, remainingMs: number): ReturnType<Replica['prepare']> {
    const { store, views, rules } = this.#deps;
    const stagedBody =
      request.staged === null ? null : { bodyId: request.staged.bodyId, bytes: request.body ?? Buffer.alloc(0) };
    const { codedBodyId } = request;
    const confirming = codedBodyId === undefined ? null : store.bodies.confirmBody(held.key, codedBodyId);
    if (confirming !== null) await confirming;
    while (views.layoutBarrier() !== null) if (!(await this.#waitForBarrier(remainingMs))) return buildExpiredFault();
    const register = this.#resolveRegister(request.epoch, held);
    if (register.kind !== 'admitted') return register;
    // If this replica is full but the others accept the write, this replica can still fetch the body on ACCEPT.
    const rejection = request.origin === 'client' ? store.admission.checkCapacity('client') : null;
    const origin = request.origin === 'frees-space' ? 'frees-space' : 'replica';
    if (rejection !== null) return toFaultReply(rejection);
    const { key, summary, state } = register;
    const isPromised = decidePrepare(state, request.ballot, rules) === 'promise';
    // Stage the body even if the PREPARE is rejected, because the retry will need it (R5).
    const logWrite = isPromised
      ? store.registers.promise(key, request.name, request.ballot, stagedBody, origin)
      : stagedBody === null
        ? store.registers.whenDurable(key)
        : store.bodies.stage(key, stagedBody.bodyId, stagedBody.bytes, origin);
    // No await separates the pin from the promise, so the sweeper sees both or neither (C1, C4).
    const pin = isPromised && codedBodyId !== undefined ? store.pins.pinShard(key, request.name, codedBodyId) : null;
    if (!rules.durablePromise) pin?.catch(() => undefined);
    const durable =
      pin === null || !rules.durablePromise ? logWrite : Promise.all([logWrite, pin]).then(() => undefined);
    const accepted = await this.#loadAccepted(key, request.name, summary, durable);
    if (typeof accepted === 'string') return buildReadFault(accepted);
    return {
      kind: 'prepare-reply',
      epoch: request.epoch,
      state: isPromised ? 'promised' : 'rejected',
      promised: isPromised ? request.ballot : getBallotToExceed(state),
      accepted,
      watermark: state.watermark,
      isStaged: stagedBody !== null || pin !== null,
      isContended: this.#turns.isContended(request.name, request.ballot.nodeId),
    };
  }

  /** Stores the shard of a small body, and then handles the PREPARE that it came with. */
  prepareShard(request: RequestOf<'prepare-shard'>, remainingMs: number): ReturnType<Replica['prepare']> {
    return this.#holdKey(request, remainingMs, async (held) => {
      await this.#deps.uploadSessions.storeShard(held.key, request);
      return await this.#prepare(held, toPrepareRequest(request), remainingMs);
    });
  }

  /** Links the shard of a small body, and then handles the PREPARE that it came with. */
  prepareLink(request: RequestOf<'prepare-link'>, remainingMs: number): ReturnType<Replica['prepare']> {
    return this.#holdKey(request, remainingMs, async (held) => {
      const linked = await this.#deps.uploadSessions.link({ ...request, kind: 'link' });
      return linked.kind === 'fault' ? linked : await this.#prepare(held, toPrepareRequest(request), remainingMs);
    });
  }

  /** Paxos phase 2. Fetches the body first if it is missing, unless it is known to be lost (R6). */
  accept(request: AcceptRequest, remainingMs: number): Promise<AcceptReply | StaleEpochReply | FaultReply> {
    return this.#holdKey(request, remainingMs, (held) => this.#accept(held, request, remainingMs));
  }

  async #accept(held: HeldKey, request: AcceptRequest, remainingMs: number): ReturnType<Replica['accept']> {
    const { store, views, rules, lostBodies } = this.#deps;
    const body = request.record.kind === 'object' ? request.record.body : null;
    const origin = getAcceptOrigin(request);
    const confirming = body === null ? null : store.bodies.confirmBody(held.key, body.bodyId);
    if (confirming !== null) await confirming;
    let wasFetched = false;
    for (;;) {
      while (views.layoutBarrier() !== null) if (!(await this.#waitForBarrier(remainingMs))) return buildExpiredFault();
      const register = this.#resolveRegister(request.epoch, held);
      if (register.kind !== 'admitted') return register;
      const { key, state } = register;
      const hasBody =
        body === null ||
        !rules.acceptNeedsBody ||
        (!rules.acceptNeedsShard && body.dataShards !== undefined) ||
        isBodyStored(store.bodies, key, body) ||
        lostBodies.canAcceptWithout(key, body.bodyId) ||
        this.#defersRepair(register, request);
      const decision = decideAccept(state, request.ballot, hasBody, rules);
      switch (decision) {
        case 'reject':
          await this.#waitDurable(store.registers.whenDurable(key));
          return buildAcceptReply(request.epoch, 'rejected', getBallotToExceed(state));
        case 'duplicate':
          // If the body had to be fetched again, rewrite the record to reference the new
          // copy, which would otherwise be garbage-collected.
          await this.#waitDurable(
            wasFetched
              ? store.registers.accept(key, request.name, request.ballot, request.record, origin)
              : store.registers.whenDurable(key),
          );
          return buildAcceptReply(request.epoch, 'accepted', state.promised);
        case 'accept':
          await this.#storeAccepted(register, request);
          return buildAcceptReply(request.epoch, 'accepted', request.ballot);
        case 'fetch-body': {
          const rejection = store.admission.checkCapacity(origin) ?? this.#checkSlowDisk(key, request);
          if (rejection !== null) return toFaultReply(rejection);
          if (body?.where === 'file') {
            if (wasFetched) return buildAcceptReply(request.epoch, 'body-missing', state.promised);
            const { holders } = request;
            const downloadedBytes = await this.#pendingDownloads.waitForBody(key, request, body, holders, remainingMs);
            if (downloadedBytes !== null)
              return { ...buildAcceptReply(request.epoch, 'body-downloading', state.promised), downloadedBytes };
            wasFetched = true;
            break;
          }
          const bytes =
            body === null || wasFetched ? null : await this.#fetchInlineBody(register, request, body, remainingMs);
          if (body === null || bytes === null) return buildAcceptReply(request.epoch, 'body-missing', state.promised);
          wasFetched = true;
          // The log is ordered, so the body becomes durable before the record that references it.
          if (bytes !== 'lost') await store.bodies.stage(key, body.bodyId, bytes, origin);
          break;
        }
        default:
          return assertNever(decision);
      }
    }
  }

  /** Runs a Paxos handler within a hold of its key. An unreadable entry rejects, and is therefore no vote. */
  #holdKey<R>(
    request: { readonly epoch: Epoch; readonly name: string },
    remainingMs: number,
    handle: (held: HeldKey) => Promise<R>,
  ): Promise<R | StaleEpochReply | FaultReply> {
    const { views, rules } = this.#deps;
    const layout = views.current()?.layout;
    if (layout === undefined) {
      if (views.layoutBarrier() === null) return Promise.resolve(NO_LAYOUT_REPLY);
      return this.#waitForBarrier(remainingMs).then((isInTime) =>
        isInTime ? this.#holdKey(request, remainingMs, handle) : buildExpiredFault(),
      );
    }
    const key = objectKey(request.name, layout.keyBits);
    const skipsFence = !rules.fenceAfterLoad && this.#mayVote(request.epoch, key);
    return this.#indexLoads.hold(key, () => handle({ key, skipsFence }));
  }

  #mayVote(epoch: Epoch, key: ObjectKey): boolean {
    return this.#deps.views.layoutBarrier() === null && this.#checkEpochAndOwnership(epoch, key) === ADMITTED;
  }

  /** Returns null also if the entry is not in memory, and then starts to load it. Only for predictions. */
  getCachedSummary(key: ObjectKey): RegisterSummary | null {
    let summary: RegisterSummary | null = null;
    this.#indexLoads.hold(key, () => (summary = this.#deps.store.registers.getSummary(key))).catch(() => undefined);
    return summary;
  }

  /** A write-back is never postponed, because a read may need this vote. */
  #checkSlowDisk(key: ObjectKey, { record, ballot }: AcceptRequest): DhtError | null {
    if (record.kind !== 'object' || record.body.where !== 'file' || !equalBallots(record.version, ballot)) return null;
    if (!postponesShard(this.#deps.views.current(), key, record.body.dataShards)) return null;
    return new DhtError('DHT_ERR_OVERLOADED', 'the disk is slow');
  }

  /**
   * Whether the ACCEPT only raises the ballot of a record whose body was damaged here, while a replica is down. That
   * replica may have the last intact copy, and until it returns, every read and listing of the key needs this vote.
   */
  #defersRepair({ layout, key, summary }: LocalRegister, { record }: AcceptRequest): boolean {
    const { views, onMissingBody } = this.#deps;
    if (record.kind !== 'object' || summary?.bodyId !== record.body.bodyId) return false;
    const { all } = findReplicasOf(layout, key);
    const isReplicaDown = all.some((id) => views.current()?.unreachable.has(id) === true && !isRemoved(layout, id));
    if (!isReplicaDown || !equalBallots(summary.version, record.version)) return false;
    onMissingBody(key);
    return true;
  }

  read(request: ReadRequest, remainingMs: number): Promise<ReadReply | StaleEpochReply | FaultReply> {
    return this.#holdKey(request, remainingMs, (held) => this.#read(held, request, remainingMs));
  }

  async #read(held: HeldKey, request: ReadRequest, remainingMs: number): ReturnType<Replica['read']> {
    const { store, views, operations } = this.#deps;
    while (views.layoutBarrier() !== null) if (!(await this.#waitForBarrier(remainingMs))) return buildExpiredFault();
    const register = this.#resolveRegister(request.epoch, held);
    if (register.kind !== 'admitted') return register;
    const { layout, self, key, summary, state } = register;
    const startedAt = operations.begin();
    const wantsBody = request.wantBody && this.#hasSmallBody(summary) && summary.dataShards === 1;
    const { bodyId = null, size = 0 } = wantsBody ? summary : {};
    const body = bodyId === null ? null : this.#readInline(key, bodyId, size, remainingMs).catch(() => null);
    const isStuck = store.registers.isLogStalled && !store.registers.isKeyDurable(key);
    const isUnsynced = isStuck && findReplicasOf(layout, key).old.length > 1;
    const durable = isUnsynced ? Promise.resolve() : store.registers.whenDurable(key);
    // Even after a failure, the hold must outlast the read of the body.
    const accepted = await this.#loadAccepted(key, request.name, summary, durable).finally(() => body);
    if (typeof accepted === 'string') {
      operations.end('read', startedAt, false);
      return buildReadFault(accepted);
    }
    const isInline = accepted?.record.kind === 'object' && accepted.record.body.where === 'inline';
    const bytes = body === null ? null : await body;
    operations.end('read', startedAt, body === null || bytes !== null);
    return {
      kind: 'read-reply',
      epoch: request.epoch,
      promised: state.promised,
      accepted: isUnsynced && accepted ? { ...accepted, ballot: toUnsyncedBallot(accepted.ballot, self) } : accepted,
      watermark: state.watermark,
      body: isInline ? (bytes?.bytes ?? null) : null,
    };
  }

  #hasSmallBody(summary: RegisterSummary | null): summary is RegisterSummary {
    return summary?.kind === 'object' && summary.size <= this.#options.inlineBytesMax;
  }

  /** A cached body does not wait, or the reads of a frequently overwritten key would always come too late. */
  #readInline(key: ObjectKey, bodyId: BodyId, size: number, remainingMs: number): Promise<BodyBytes | null> {
    const { store } = this.#deps;
    const read = (): Promise<BodyBytes | null> => store.bodies.readHeldBody(key, bodyId, 0, size);
    return store.bodies.isBodyCached(key, bodyId) ? read() : this.#smallReads.run(bodyId, remainingMs, read);
  }

  /**
   * Returns accepted ballots from the index, for reads that get the record from another replica. If one entry is
   * unreadable, the request fails, and the coordinator sends a READ for each key.
   */
  readBallots(request: BallotsRequest, remainingMs: number): Promise<BallotsReply | StaleEpochReply | FaultReply> {
    return this.#indexLoads.hold(request.keys, () => this.#readBallots(request, remainingMs));
  }

  async #readBallots({ epoch, keys }: BallotsRequest, remainingMs: number): ReturnType<Replica['readBallots']> {
    const { views } = this.#deps;
    while (views.layoutBarrier() !== null) if (!(await this.#waitForBarrier(remainingMs))) return buildExpiredFault();
    const accepted: (Ballot | null)[] = [];
    for (const key of keys) {
      const admission = this.#checkEpochAndOwnership(epoch, key);
      if (admission.kind === 'stale-epoch') return admission;
      accepted.push(admission.kind === 'admitted' ? this.#getDurableBallot(key) : null);
    }
    return { kind: 'ballots-reply', epoch, accepted };
  }

  #getDurableBallot(key: ObjectKey): Ballot | null {
    const { store, rules } = this.#deps;
    return !rules.replyAfterFsync || store.registers.isKeyDurable(key)
      ? (store.registers.getSummary(key)?.accepted ?? ZERO_BALLOT)
      : null;
  }

  /** Serves a `chunk-fetch` of a shard, with the accepted ballot if `readBallots` would report it at once. */
  readShard(request: RequestOf<'shard-read'>, remainingMs: number): Promise<ReplyOf<'shard-read'>> {
    return this.#indexLoads.hold(request.key, () => this.#readShard(request, remainingMs));
  }

  async #readShard(request: RequestOf<'shard-read'>, remainingMs: number): Promise<ReplyOf<'shard-read'>> {
    const { epoch, key, bodyId, shardBytes } = request;
    const accepted = this.#mayVote(epoch, key) ? this.#getDurableBallot(key) : null;
    const range = request.range ?? { offset: 0, length: request.isProbe === true ? 0 : shardBytes };
    const reply = await this.#readChunks(buildChunkFetch({ key, bodyId, shardBytes, ...range }), remainingMs);
    return reply.kind === 'fault' || accepted === null ? reply : { ...reply, accepted };
  }

  /** Lists the bodies for which an ACCEPT is waiting. */
  listAwaitedBodies(): readonly AwaitedBody[] {
    return this.#pendingDownloads.listAwaited();
  }

  /** Returns the recent write operations on a hot key, which are used to deduplicate retries. */
  readHistory(request: HistoryRequest): HistoryReply {
    return { kind: 'history-reply', ops: this.#hotKeyHistory.getHistory(request.name) };
  }

  /** Waits for the node's turn to write a contended key, but replies in time for the node to ask again. */
  async grantTurn({ name, nodeId }: TurnRequest, remainingMs: number): Promise<TurnReply> {
    const { store, views } = this.#deps;
    const isGranted = await this.#turns.acquire(name, nodeId, remainingMs / 2);
    const layout = views.current()?.layout;
    const key = layout && objectKey(name, layout.keyBits);
    const summary =
      key === undefined ? null : await tryHold(store.registers, key, () => store.registers.getSummary(key));
    return { kind: 'turn-reply', isGranted, promised: summary?.promised ?? ZERO_BALLOT };
  }

  releaseTurn({ name, nodeId }: TurnReleaseRequest): TurnReleaseReply {
    this.#turns.release(name, nodeId);
    return { kind: 'turn-release-reply' };
  }

  /**
   * Reads part of a body. A probe never waits, and an overwrite does not remove the file of a read that does. A
   * transient read error is a fault, because callers conclude from `absent` that the data is lost.
   */
  readChunks(request: ChunkFetchRequest, remainingMs: number): Promise<ChunkFetchReply | FaultReply> {
    return this.#indexLoads.hold(request.key, () => this.#readChunks(request, remainingMs));
  }

  #readChunks(request: ChunkFetchRequest, remainingMs: number): Promise<ChunkFetchReply | FaultReply> {
    const { key, bodyId, shardBytes, length } = request;
    const isSmall =
      shardBytes !== null && shardBytes <= length && this.#hasSmallBody(this.#deps.store.registers.getSummary(key));
    const queue = length === 0 ? this.#probes : isSmall ? this.#smallReads : this.#fetches;
    if (queue === this.#fetches && queue.isFull) this.#deps.store.bodies.expectBodyRead(bodyId);
    const read = (): Promise<ChunkFetchReply | FaultReply> =>
      serveChunkFetch(this.#deps, request).catch(() => buildReadFault('read-failed'));
    return queue.run(bodyId, remainingMs, read).then((reply) => reply ?? BUSY_DISK_FAULT);
  }

  /**
   * Reports the local state of a key in any epoch, with a digest computed from the stored bytes. The digest is omitted
   * if computing it exceeds the deadline.
   */
  async inspect(request: InspectRequest, remainingMs: number): Promise<InspectReply | FaultReply> {
    const { store, views } = this.#deps;
    const layout = views.current()?.layout;
    if (layout === undefined) return buildFault('DHT_ERR_NOT_READY', 'this node has no layout yet');
    const key = objectKey(request.name, layout.keyBits);
    const { summary, accepted } = await store.registers.hold(key, async () => {
      const current = store.registers.getSummary(key);
      return {
        summary: current,
        accepted: await this.#loadAccepted(key, request.name, current, store.registers.whenDurable(key)),
      };
    });
    if (typeof accepted === 'string') return buildReadFault(accepted);
    if (isCorruptCopy(accepted?.record)) return buildReadFault('unreadable');
    const body = accepted?.record.kind === 'object' ? accepted.record.body : null;
    return {
      kind: 'inspect-reply',
      epoch: layout.epoch,
      promised: summary?.promised ?? ZERO_BALLOT,
      accepted,
      sha256: body === null ? null : await this.#computeDigest(key, body, remainingMs),
      isDurable: accepted !== null,
    };
  }

  /** The report may predate a rebuild, so it counts only for the bytes that it names. A full copy verifies itself. */
  async rejectShard(request: RequestOf<'shard-mismatch'>): Promise<ReplyOf<'shard-mismatch'>> {
    const { store } = this.#deps;
    const { key, bodyId, offset, length, sha256 } = request;
    await store.registers.hold(key, async () => {
      const stored = await store.bodies.readBody(key, bodyId, offset, Math.min(length, MAX_FRAME_BODY_BYTES));
      if (stored !== null && stored.shard === undefined) this.#deps.onSuspectCopy(key);
      if (stored?.shard !== undefined && createHash('sha256').update(stored.bytes).digest('hex') === sha256)
        store.bodyRepair.markWrongShard(key, bodyId);
    });
    return { kind: 'shard-mismatch-reply' };
  }

  /** Of a coded body, hashes this node's shard. */
  async #computeDigest(key: ObjectKey, body: RecordBody, remainingMs: number): Promise<string | null> {
    const { bodyId } = body;
    const size = getShardSize(body.size, body.dataShards);
    const {
      store,
      sleeper: { clock },
    } = this.#deps;
    const startedAt = clock.monotonicNow();
    const hasher = createHash('sha256');
    for (let offset = 0; offset < size; offset += MAX_FRAME_BODY_BYTES) {
      const stored = await store.bodies
        .readBody(key, bodyId, offset, Math.min(MAX_FRAME_BODY_BYTES, size - offset))
        .catch(() => null);
      if (stored === null || elapsedMs(startedAt, clock.monotonicNow()) > remainingMs) return null;
      hasher.update(stored.bytes);
    }
    return hasher.digest('hex');
  }

  /**
   * Waits until no new layout is being persisted. Resolves to false if the deadline has passed. The caller must recheck
   * the barrier, because another layout may arrive before the caller resumes.
   */
  async #waitForBarrier(remainingMs: number): Promise<boolean> {
    const {
      views,
      sleeper: { clock },
    } = this.#deps;
    const startedAt = clock.monotonicNow();
    for (let barrier = views.layoutBarrier(); barrier !== null; barrier = views.layoutBarrier()) await barrier;
    return remainingMs === NO_DEADLINE || elapsedMs(startedAt, clock.monotonicNow()) < remainingMs;
  }

  /** Epoch fence (R3): admits a request only if the epochs match and this node replicates the key. */
  #checkEpochAndOwnership(epoch: Epoch, key: ObjectKey): { readonly kind: 'admitted' } | StaleEpochReply | FaultReply {
    const view = this.#deps.views.current();
    if (view === null) return NO_LAYOUT_REPLY;
    const { layout, self } = view;
    if (this.#deps.rules.epochFence) {
      if (layout.epoch !== epoch)
        return { kind: 'stale-epoch', epoch: layout.epoch, layout: layout.epoch > epoch ? layout : null };
      if (!findReplicasOf(layout, key).all.includes(self))
        return buildFault('DHT_ERR_CONFLICT', 'this node is not a replica of the key in this epoch');
    }
    return ADMITTED;
  }

  #resolveRegister(epoch: Epoch, { key, skipsFence }: HeldKey): LocalRegister | StaleEpochReply | FaultReply {
    const { store, views, rules } = this.#deps;
    const view = views.current();
    if (view === null) return NO_LAYOUT_REPLY;
    const admission = skipsFence ? ADMITTED : this.#checkEpochAndOwnership(epoch, key);
    if (admission.kind !== 'admitted') return admission;
    const summary = store.registers.getSummary(key);
    const state = {
      promised: maxBallot(
        summary?.promised ?? ZERO_BALLOT,
        rules.enforcesPromiseCeiling ? store.registers.recoveredPromiseCeiling : ZERO_BALLOT,
      ),
      accepted: summary?.accepted ?? ZERO_BALLOT,
      watermark: store.registers.watermark(key),
    };
    return { kind: 'admitted', layout: view.layout, self: view.self, key, summary, state };
  }

  /** Loads the accepted record, or describes a corrupt one, and waits for the given log write to become durable. */
  async #loadAccepted(
    key: ObjectKey,
    name: string,
    summary: RegisterSummary | null,
    logWrite: Promise<void>,
  ): Promise<AcceptedValue | null | ReadFailure> {
    if (summary === null || summary.kind === 'none') {
      await this.#waitDurable(logWrite);
      return null;
    }
    const { store, sleeper } = this.#deps;
    const loadPromise = loadUnlessCorrupt(store.registers, key, summary, () => sleeper.wait(READ_RETRY_DELAY_MS))
      .then(async (found) =>
        found === 'corrupt' ? { name, record: await describeCorruptRecord(store.bodyRepair, key, summary) } : found,
      )
      .catch(classifyReadError);
    await this.#waitDurable(logWrite);
    const loaded = await loadPromise;
    if (typeof loaded === 'string') return loaded;
    // Treat a collision of the 160-bit key hash as unreadable instead of returning another object's record.
    if (loaded === null || loaded.name !== name) return 'unreadable';
    return { ballot: summary.accepted, record: loaded.record };
  }

  async #storeAccepted({ key, state }: LocalRegister, request: AcceptRequest): Promise<void> {
    const { name, ballot, record } = request;
    const { store, operations, uploadSessions } = this.#deps;
    const startedAt = operations.begin();
    // Coded writes share one log write per batch of shards, and no client waits for a mark. Other writes never wait.
    const isCoded = record.kind === 'object' && record.body.dataShards !== undefined;
    const isMark = equalBallots(ballot, toMarkedBallot(state.accepted));
    const joinsNextCommit = isMark || (isCoded && uploadSessions.expectsCommit);
    let isOk = false;
    try {
      await this.#waitDurable(
        store.registers.accept(key, name, ballot, record, getAcceptOrigin(request), joinsNextCommit),
      );
      this.#hotKeyHistory.add(name, record.ops);
      this.#deps.lostBodies.refresh(key, name);
      isOk = true;
    } finally {
      operations.end(record.kind === 'object' ? 'write' : 'delete', startedAt, isOk);
    }
  }

  /** Waits for fsync (R1). A rejection means that the disk failed, and the store terminates the process. */
  #waitDurable(change: Promise<void>): Promise<void> {
    if (this.#deps.rules.replyAfterFsync) return change;
    change.catch(() => undefined);
    return Promise.resolve();
  }

  async #fetchInlineBody(
    { layout, key }: LocalRegister,
    { name, holders, freesSpace }: AcceptRequest,
    body: RecordBody,
    remainingMs: number,
  ): Promise<Buffer | 'lost' | null> {
    const timeoutMs = Math.min(this.#options.bodyFetchTimeoutMs, remainingMs);
    const { caller, sleeper, lostBodies } = this.#deps;
    const peers = this.#listPeers(holders, findReplicasOf(layout, key).all);
    const deps = { caller, clock: sleeper.clock, hedgeDelayMs: this.#options.bodyHedgeDelayMs };
    const bytes = await fetchBody(deps, layout, name, body, peers, timeoutMs);
    // An inline body is a single chunk, so the replicas' reports alone show whether it is missing everywhere.
    const task = { key, name, body, holders, isBackground: false, freesSpace };
    return bytes ?? ((await lostBodies.keepRemains(task, 'lost')) ? 'lost' : null);
  }

  /** Lists the nodes known to hold the body, then the remaining replicas, excluding this node. */
  #listPeers(holders: readonly NodeId[], replicas: readonly NodeId[]): readonly NodeId[] {
    const self = this.#deps.views.current()?.self;
    return [...holders, ...replicas.filter((id) => !holders.includes(id))].filter((id) => id !== self);
  }
}

function toPrepareRequest(request: RequestOf<'prepare-shard' | 'prepare-link'>): PrepareRequest {
  const { epoch, name, ballot, origin, bodyId } = request;
  return { kind: 'prepare', epoch, name, ballot, origin, staged: null, body: null, codedBodyId: bodyId };
}

function getAcceptOrigin({ freesSpace }: AcceptRequest): WriteOrigin {
  return freesSpace ? 'frees-space' : 'replica';
}

function buildAcceptReply(epoch: Epoch, state: AcceptReply['state'], promised: Ballot): AcceptReply {
  return { kind: 'accept-reply', epoch, state, downloadedBytes: 0, promised };
}

/** The caller has already timed out, so this reply is normally discarded. */
function buildExpiredFault(): FaultReply {
  return buildFault('DHT_ERR_NOT_READY', 'the request expired while queued');
}

function classifyReadError(error: unknown): ReadFailure {
  const code = error instanceof DhtError ? error.code : null;
  // The store is not ready once it has been closed, which says nothing about the record.
  const isTransient = code === 'DHT_ERR_NOT_READY' || (code === 'DHT_ERR_DISK_FAILED' && !isUnreadable(error));
  return isTransient ? 'read-failed' : 'unreadable';
}

function buildReadFault(failure: ReadFailure): FaultReply {
  return failure === 'unreadable'
    ? buildFault('DHT_ERR_DATA_DAMAGED', 'the stored record for this key is unreadable')
    : buildFault('DHT_ERR_DISK_FAILED', 'failed to read from disk');
}
