import { BODY_LIMITS, type BodyLimits } from '../../src/common/domain/bodies/body-limits.ts';
import type { Ballot } from '../../src/common/domain/registers/ballot.ts';
import type { NodeId } from '../../src/common/domain/ids.ts';
import type { MonotonicMs, WallMs } from '../../src/common/domain/instant.ts';
import type { Layout } from '../../src/common/domain/cluster/layout.ts';
import type { PeerTarget } from '../../src/common/domain/cluster/peer-identity.ts';
import type { Position } from '../../src/common/domain/cluster/ring-position.ts';
import { ALL_RULES, type Rules } from '../../src/common/domain/rules.ts';
import type { CallOutcome, PeerCaller } from '../../src/rpc/peer/peer-caller.ts';
import type { Clock, Timer } from '../../src/common/ports/clock.ts';
import type { PeerReply, PeerRequest, ReplyOf, RequestKind, RequestOf } from '../../src/rpc/protocol/message.ts';
import { UploadSessions } from '../../src/kv/bodies/write/upload-sessions.ts';
import { Coordinator, type CoordinatorOptions } from '../../src/kv/replication/coordinator.ts';
import type { RepairListener } from '../../src/kv/replication/operation-context.ts';
import { ListSource } from '../../src/kv/replication/list-source.ts';
import { Replica } from '../../src/kv/replication/replica.ts';
import { NO_OVERLOAD } from '../../src/cluster/ring/cluster-view.ts';
import type { ClusterView, ViewSource } from '../../src/cluster/ring/cluster-view.ts';
import { BodyDownloads } from '../../src/kv/bodies/repair/download.ts';
import { LostBodies } from '../../src/kv/bodies/repair/lost-bodies.ts';
import { PartialCopies } from '../../src/kv/bodies/repair/partial-copies.ts';
import { LostItems } from '../../src/common/domain/status/lost-items.ts';
import { Sleeper } from '../../src/common/pacing/sleeper.ts';
import { SIM_METER } from '../simulation/harness/sim-meter.ts';
import { StoreOperationMetrics } from '../../src/storage/io/store-operations.ts';
import { SimRandom } from '../simulation/harness/sim-random.ts';
import { FaultyStore } from './faulty-store.ts';
import { nodeId } from './register-replica.ts';
import { buildLayout, buildMember } from './builders.ts';
import { createObjectService, type ObjectService } from './conditional-writes.ts';

/** A clock that advances only when the test steps it. */
export class ManualClock implements Clock {
  nowMs = 0;
  #timers: { readonly at: number; readonly fn: () => void }[] = [];

  monotonicNow(): MonotonicMs {
    return this.nowMs as MonotonicMs;
  }

  wallNow(): WallMs {
    return (1_800_000_000_000 + this.nowMs) as WallMs;
  }

  after(delayMs: number, fn: () => void): Timer {
    const timer = { at: this.nowMs + delayMs, fn };
    this.#timers.push(timer);
    return {
      cancel: () => {
        this.#timers = this.#timers.filter((other) => other !== timer);
      },
    };
  }

  get timerCount(): number {
    return this.#timers.length;
  }

  /** Advances to the next timer and fires it. */
  step(): void {
    const next = this.#timers.toSorted((a, b) => a.at - b.at)[0];
    if (next === undefined) throw new Error('No timer is pending.');
    this.#timers = this.#timers.filter((other) => other !== next);
    this.nowMs = Math.max(this.nowMs, next.at);
    next.fn();
  }

  /** Fires timers until the promise settles, and returns its value. */
  async runUntilSettled<T>(promise: Promise<T>): Promise<T> {
    let isDone = false;
    const trackedPromise = promise.finally(() => {
      isDone = true;
    });
    trackedPromise.catch(() => undefined);
    for (;;) {
      await flushMicrotasks();
      if (isDone) return trackedPromise;
      this.step();
    }
  }
}

/** Waits until the microtask queue is empty. */
export function flushMicrotasks(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

/** Builds a layout with a single token range that moves from `oldReplicas` to `newReplicas`. */
export function createSingleRangeLayout(
  epoch: number,
  members: readonly NodeId[],
  oldReplicas: readonly NodeId[],
  newReplicas: readonly NodeId[] = oldReplicas,
): Layout {
  return buildLayout(
    members.map((id, i) => buildMember(id, `node:${i}`, [i])),
    members.slice(0, 1),
    [{ end: 0 as Position, old: oldReplicas, new: newReplicas, replicaStartEpochs: new Map() }],
    { epoch, phase: oldReplicas === newReplicas ? 'stable' : 'moving' },
  );
}
import { silentLog } from './silent-log.ts';
import { peek } from './peek.ts';

export class FakeViews implements ViewSource {
  view: ClusterView;
  pendingBarrier: Promise<void> | null = null;

  constructor(self: NodeId, layout: Layout) {
    this.view = { self, layout, unreachable: new Set(), overload: NO_OVERLOAD };
  }

  current(): ClusterView {
    return this.view;
  }

  layoutBarrier(): Promise<void> | null {
    return this.pendingBarrier;
  }

  adopt(layout: Layout): Promise<void> {
    if (layout.epoch > this.view.layout.epoch) this.view = { ...this.view, layout };
    return Promise.resolve();
  }
}

/** Injects a fault into a peer call or stubs its reply. Returning undefined delivers the call normally. */
export type FaultInjector = (
  from: NodeId,
  to: NodeId,
  request: PeerRequest,
) => 'lose-request' | 'lose-reply' | 'hang' | 'late' | PeerReply | undefined;

export const TRANSFER_TIMEOUT_MS = 3_000;

export const OPTIONS: CoordinatorOptions = {
  operationTimeoutMs: 30_000,
  callTimeoutMs: 2_000,
  backOffMinMs: 5,
  backOffMaxMs: 500,
  retries: { tokensPerSuccess: 0.1, perSecond: 100, burst: 100, waitMsMax: 2_000 },
  readHedgeDelayMs: 20,
  operationsMax: 100,
  maxQueuedWritesPerKey: 4,
  listingsMax: 4,
  resolver: { pendingMax: 10, delayMinMs: 1_000, delayMaxMs: 30_000 },
  unreachableTimeoutMs: 10_000,
  fanOutsMax: 2,
  fanOutBytesMax: 1 << 30,
  readAheadBytesMax: 1 << 20,
  senderRetryTimeoutMs: 3_000,
  senderRetryMs: 100,
  bodies: BODY_LIMITS,
  streams: createStreamOptions(BODY_LIMITS),
};

export function createStreamOptions({ chunkBytes, progressTimeoutMs }: BodyLimits): CoordinatorOptions['streams'] {
  return {
    chunkBytes,
    fetchBytes: 2 * chunkBytes,
    readAheadWindowBytes: 4 * chunkBytes,
    callTimeoutMs: TRANSFER_TIMEOUT_MS,
    progressTimeoutMs,
  };
}

export interface ReplicaNode {
  readonly id: NodeId;
  readonly store: FaultyStore;
  readonly views: FakeViews;
  readonly replica: Replica;
  readonly listSource: ListSource;
  readonly staging: UploadSessions;
  readonly downloads: BodyDownloads;
  readonly lostBodies: LostBodies;
  readonly lostItems: LostItems;
  readonly sleeper: Sleeper;
  /** Keys that were queued for repair. */
  readonly queuedRepairs: string[];
  readonly coordinator: Coordinator;
  readonly objects: ObjectService;
}

/** Real replicas and coordinators on nodes a, b, c and so on, connected by direct function calls. */
export class ReplicaCluster {
  readonly clock = new ManualClock();
  readonly nodes: readonly ReplicaNode[];
  readonly calls: {
    readonly from: NodeId;
    readonly to: NodeId;
    readonly request: PeerRequest;
    readonly timeoutMs: number;
  }[] = [];
  /** Missed writes that coordinators reported for repair. */
  readonly missed: {
    readonly seenBy: NodeId;
    readonly missedBy: NodeId;
    readonly name: string;
    readonly accepted: Ballot;
    readonly cause: string;
  }[] = [];
  injectFault: FaultInjector = () => undefined;
  /** The delay of a 'late' reply, in microtask ticks. */
  replyDelayTicks = 0;
  /** The operation type of each retried Paxos round. */
  readonly retriedOperations: string[] = [];
  /** The outcomes of client writes, in order. */
  readonly writeOutcomes: string[] = [];
  /** Total bytes that replicas downloaded for large objects. */
  downloadedBytes = 0;

  constructor(
    nodeCount: number,
    layout: (ids: readonly NodeId[]) => Layout,
    rules: Rules = ALL_RULES,
    bodies: BodyLimits = BODY_LIMITS,
  ) {
    const ids = Array.from({ length: nodeCount }, (_, i) => nodeId('abcdef'.charAt(i)));
    this.nodes = ids.map((id) => {
      const store = new FaultyStore(id, this.clock);
      const views = new FakeViews(id, layout(ids));
      const caller = this.#createCaller(id);
      const sleeper = new Sleeper(this.clock);
      const queuedRepairs: string[] = [];
      const streams = createStreamOptions(bodies);
      const downloads = new BodyDownloads(
        {
          caller,
          store,
          views,
          sleeper,
          onBytes: (bytes) => {
            this.downloadedBytes += bytes;
          },
          throttle: () => Promise.resolve(),
        },
        { ...streams, downloadsMax: 2, maxQueuedDownloads: 10 },
      );
      const lostItems = new LostItems();
      const partialCopies = new PartialCopies(
        { caller, store, views, sleeper, throttle: () => Promise.resolve() },
        streams,
      );
      const lostBodies = new LostBodies({
        caller,
        clock: this.clock,
        store,
        views,
        downloads,
        partialCopies,
        lostItems,
      });
      const staging = new UploadSessions(
        { store, views, sleeper, lostBodies },
        {
          chunkBytes: bodies.chunkBytes,
          sessionsMax: 4,
          progressTimeoutMs: bodies.progressTimeoutMs,
          contendedIdleTimeoutMs: 2_000,
        },
      );
      const replica = new Replica(
        {
          store,
          views,
          caller,
          rules,
          sleeper,
          uploadSessions: staging,
          downloads,
          lostBodies,
          operations: new StoreOperationMetrics(SIM_METER, this.clock),
          onSuspectCopy: () => undefined,
          onMissingBody: (key) => {
            queuedRepairs.push(key);
          },
        },
        {
          inlineBytesMax: bodies.inlineBytesMax,
          bodyFetchTimeoutMs: 500,
          bodyHedgeDelayMs: 20,
          pendingDownloads: { tasksMax: 4, waitMs: 1_000 },
          hotKeys: { entriesPerKeyMax: 20, totalEntriesMax: 1_000 },
        },
      );
      const listSource = new ListSource(
        { clock: this.clock, store, views, operations: new StoreOperationMetrics(SIM_METER, this.clock) },
        { entriesMax: 2_048, scanLimit: 4_096 },
      );
      const repair: RepairListener = {
        onMissedWrite: (missedBy, name, accepted, cause) => {
          this.missed.push({ seenBy: id, missedBy, name, accepted, cause });
        },
        onUnprotectedWrite: () => undefined,
        onReadRepair: () => undefined,
      };
      const coordinator = new Coordinator(
        {
          caller,
          views,
          clock: this.clock,
          log: silentLog,
          random: new SimRandom(id),
          rules,
          getLocalSummary: (key) => peek(store).getSummary(key),
          // Bound now, because MeasuredCluster adds a network delay to the method.
          describeLocally: listSource.describe.bind(listSource),
          repair,
          onRetry: (op) => {
            this.retriedOperations.push(op);
          },
          onWrite: (result) => {
            this.writeOutcomes.push(result);
          },
        },
        { ...OPTIONS, bodies, streams },
      );
      const objects = createObjectService(coordinator);
      return {
        id,
        store,
        views,
        replica,
        listSource,
        staging,
        downloads,
        lostBodies,
        lostItems,
        sleeper,
        queuedRepairs,
        coordinator,
        objects,
      };
    });
  }

  node(index: number): ReplicaNode {
    const node = this.nodes[index];
    if (node === undefined) throw new Error(`no node ${index}`);
    return node;
  }

  /** Counts the requests of one kind sent so far. */
  countSent(kind: RequestKind): number {
    return this.calls.filter((call) => call.request.kind === kind).length;
  }

  #createCaller(from: NodeId): PeerCaller {
    const call = async <K extends RequestKind>(
      target: PeerTarget,
      request: RequestOf<K> & { readonly kind: K },
      timeoutMs: number,
    ): Promise<CallOutcome<K>> => {
      const to = this.nodes.find((node) => node.id === target.nodeId);
      if (to === undefined) return { kind: 'not-sent', detail: 'unknown node' };
      this.calls.push({ from, to: to.id, request, timeoutMs });
      const fault = this.injectFault(from, to.id, request);
      if (fault === 'lose-request') return { kind: 'not-sent', detail: 'disconnected' };
      if (fault === 'hang')
        return new Promise((resolve) => {
          this.clock.after(timeoutMs, () => {
            resolve({ kind: 'no-reply', detail: 'timeout' });
          });
        });
      const reply = typeof fault === 'object' ? fault : await dispatch(to, request);
      if (fault === 'late') for (let tick = 0; tick < this.replyDelayTicks; tick++) await Promise.resolve();
      if (fault === 'lose-reply') return { kind: 'no-reply', detail: 'disconnected' };
      return { kind: 'reply', from: to.id, reply: reply as ReplyOf<K> };
    };
    return { call };
  }
}

async function dispatch(node: ReplicaNode, request: PeerRequest): Promise<PeerReply> {
  switch (request.kind) {
    case 'prepare':
      return node.replica.prepare(request, 2_000);
    case 'prepare-shard':
      return node.replica.prepareShard(request, 2_000);
    case 'prepare-link':
      return node.replica.prepareLink(request, 2_000);
    case 'accept':
      return node.replica.accept(request, 2_000);
    case 'read':
      return node.replica.read(request, 2_000);
    case 'ballots':
      return node.replica.readBallots(request, 2_000);
    case 'chunk-fetch':
      return node.replica.readChunks(request, 2_000);
    case 'shard-read':
      return node.replica.readShard(request, 2_000);
    case 'body-states':
      return node.lostBodies.handle(request);
    case 'inspect':
      return node.replica.inspect(request, 2_000);
    case 'stage':
      return node.staging.stage(request);
    case 'stage-abort':
      return node.staging.stageAbort(request);
    case 'list':
    case 'list-window':
      return node.listSource.list(request);
    case 'describe':
      return node.listSource.describe(request);
    case 'link':
      return node.staging.link(request);
    case 'history':
      return node.replica.readHistory(request);
    case 'turn':
      return node.replica.grantTurn(request, 2_000);
    case 'turn-release':
      return node.replica.releaseTurn(request);
    case 'layout-announce':
      await node.views.adopt(request.layout);
      return { kind: 'layout-reply', layout: node.views.view.layout };
    default:
      return { kind: 'fault', code: 'DHT_ERR_PEER_PROTOCOL', detail: request.kind };
  }
}
