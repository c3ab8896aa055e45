import { AcceptedBallots } from '../../src/kv/replication/accepted-ballots.ts';
import { RetryBudget } from '../../src/kv/replication/retry-budget.ts';
import type { Ballot } from '../../src/common/domain/registers/ballot.ts';
import type { NodeId } from '../../src/common/domain/ids.ts';
import { plusMs } from '../../src/common/domain/instant.ts';
import type { Layout } from '../../src/common/domain/cluster/layout.ts';
import type { GetOutcome, ListOutcome, ListRequest } from '../../src/common/domain/registers/object-operation.ts';
import type { LiveRecord } from '../../src/common/domain/registers/stored-object.ts';
import { ALL_RULES } from '../../src/common/domain/rules.ts';
import type { CallOutcome, PeerCaller } from '../../src/rpc/peer/peer-caller.ts';
import type {
  ListedEntry,
  ListWindowRequest,
  PeerListRequest,
  PeerReply,
  RequestKind,
} from '../../src/rpc/protocol/message.ts';
import { HybridClock } from '../../src/kv/register/hybrid-clock.ts';
import { Lister } from '../../src/kv/replication/list-run.ts';
import { BODY_LIMITS } from '../../src/common/domain/bodies/body-limits.ts';
import { NOTHING_ACCEPTED } from '../../src/storage/index/entry-format.ts';
import { createTestClock } from '../unit/storage/test-disk.ts';
import { createMemoryState } from './memory-state.ts';
import type { StoreState } from '../../src/storage/index/store-state.ts';
import type { ListSourceOptions } from '../../src/kv/replication/list-collector.ts';
import { ListSource } from '../../src/kv/replication/list-source.ts';
import type { OperationContext } from '../../src/kv/replication/operation-context.ts';
import { OperationTimers } from '../../src/kv/replication/operation-timers.ts';
import { objectKey } from '../../src/common/domain/cluster/hasher.ts';
import { PeerLatencies } from '../../src/kv/bodies/read/peer-latencies.ts';
import { ReadAheadBudget } from '../../src/kv/bodies/read/body-reader.ts';
import { Sleeper } from '../../src/common/pacing/sleeper.ts';
import { SIM_METER } from '../simulation/harness/sim-meter.ts';
import { StoreOperationMetrics } from '../../src/storage/io/store-operations.ts';
import type { NameWalk } from '../../src/storage/io/store.ts';
import { SimRandom } from '../simulation/harness/sim-random.ts';
import type { NamedEntry } from '../../src/storage/io/store.ts';
import { createLiveRecord } from './register-replica.ts';
import { FakeViews, ManualClock, OPTIONS } from './replica-cluster.ts';
import { createFakeStore } from './fake-store.ts';

/** Builds the result of a linearizable read that finds this version. */
export const toFoundOutcome = (version: Ballot, isHidden = false): GetOutcome => ({
  kind: 'found',
  record: { ...(createLiveRecord(version) as LiveRecord), isHidden },
  body: null,
  open: () => {
    throw new Error('Unexpected body read.');
  },
});

/** The real indexes of a store, without a log. */
export class NameTable {
  readonly state: StoreState;

  constructor(keyBits: number) {
    this.state = createMemoryState(createTestClock(), { keyBits, stagedBodiesMax: 1, bodies: BODY_LIMITS });
  }

  set({ name, key, ...entry }: NamedEntry): void {
    const { index } = this.state;
    index.runOnMemtables(() => index.setAccepted(key, name, { ...NOTHING_ACCEPTED, ...entry }));
  }

  flushed(): Promise<void> {
    return Promise.resolve();
  }
}

type ListCall = PeerListRequest | ListWindowRequest;

export interface ListingNode {
  readonly id: NodeId;
  readonly names: NameTable;
  readonly views: FakeViews;
  readonly source: ListSource;
}

/**
 * Fault injection hook, called before each `list` request to a peer. It may change the nodes' state. It returns `lose`
 * to drop the request, `hang` to time it out, a reply to substitute, or undefined to deliver the request.
 */
export type ListFaultHook = (to: NodeId, request: ListCall) => 'lose' | 'hang' | PeerReply | undefined;

/** Runs the real listing code on several nodes, connected by direct function calls. */
export class ListingCluster {
  readonly clock = new ManualClock();
  readonly nodes: readonly ListingNode[];
  readonly listCalls: ListCall[] = [];
  readonly #keyBits: number;
  injectFault: ListFaultHook = () => undefined;
  /** The keys that were read, in order. */
  readonly reads: string[] = [];
  /** Stubs the read of a key. Defaults to absent. */
  stubRead: (name: string) => GetOutcome = () => ({ kind: 'absent' });

  constructor(layout: Layout, options: ListSourceOptions) {
    this.#keyBits = layout.keyBits;
    this.nodes = layout.members.map(({ nodeId: id }) => {
      const names = new NameTable(layout.keyBits);
      const views = new FakeViews(id, layout);
      return {
        id,
        names,
        views,
        source: new ListSource(
          {
            clock: this.clock,
            store: createFakeStore({
              loadListed: (entries: readonly unknown[]) => Promise.resolve(entries.map(() => null)),
              walkNames: (walk: NameWalk) => names.state.scanner.walkNames(walk),
              waitForFlush: () => names.flushed(),
            }),
            views,
            operations: new StoreOperationMetrics(SIM_METER, new ManualClock()),
          },
          options,
        ),
      };
    });
  }

  node(id: NodeId): ListingNode {
    const node = this.nodes.find((other) => other.id === id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  /** Writes a key on one replica only. */
  write(id: NodeId, name: string, accepted: Ballot, kind: ListedEntry['recordKind'], size = 0): void {
    const isHidden = kind === 'hidden';
    const state = { accepted, version: accepted, kind: isHidden ? 'object' : kind, size, hasWork: false } as const;
    this.node(id).names.set({
      recordAt: 0,
      recordBytes: 0,
      name,
      key: objectKey(name, this.#keyBits),
      ...state,
      isHidden,
    });
  }

  list(coordinator: ListingNode, request: Partial<ListRequest>): Promise<ListOutcome> {
    const { clock } = this;
    const context: OperationContext = {
      caller: this.#createCaller(),
      views: coordinator.views,
      clock,
      random: new SimRandom(coordinator.id),
      rules: ALL_RULES,
      getLocalSummary: () => null,
      describeLocally: () => Promise.resolve(null),
      onRetry: () => undefined,
      onWrite: () => undefined,
      retries: new RetryBudget(this.clock.monotonicNow(), OPTIONS.retries),
      ballots: new HybridClock(),
      acceptedBallots: new AcceptedBallots(clock, this.#createCaller(), OPTIONS.callTimeoutMs),
      stalledReplicas: new Set(),
      latencies: new PeerLatencies(clock),
      timers: new OperationTimers(clock),
      largeBodies: {
        sleeper: new Sleeper(clock),
        readAheadBudget: new ReadAheadBudget(0),
        isBodyLost: () => Promise.resolve(false),
        findRecoded: () => Promise.resolve(null),
      },
      options: OPTIONS,
      repair: { onMissedWrite: () => undefined, onUnprotectedWrite: () => undefined, onReadRepair: () => undefined },
    };
    const deadline = plusMs(clock.monotonicNow(), OPTIONS.operationTimeoutMs);
    const lister = new Lister(context, (name) => this.#read(name), OPTIONS.listingsMax);
    return clock.runUntilSettled(
      lister.list({ prefix: '', delimiter: null, limit: 1000, cursor: null, ...request }, deadline),
    );
  }

  #read(name: string): Promise<GetOutcome> {
    this.reads.push(name);
    return Promise.resolve(this.stubRead(name));
  }

  #createCaller(): PeerCaller {
    const call = async (
      target: { readonly nodeId: NodeId | null },
      request: { readonly kind: RequestKind },
      timeoutMs: number,
    ): Promise<CallOutcome<RequestKind>> => {
      const to = this.nodes.find((node) => node.id === target.nodeId);
      if (to === undefined) return { kind: 'not-sent', detail: 'unknown node' };
      const fault = request.kind.startsWith('list') ? this.injectFault(to.id, request as ListCall) : undefined;
      if (request.kind.startsWith('list')) this.listCalls.push(request as ListCall);
      if (fault === 'lose') return { kind: 'not-sent', detail: 'disconnected' };
      if (fault === 'hang')
        return await new Promise((resolve) => {
          this.clock.after(timeoutMs, () => {
            resolve({ kind: 'no-reply', detail: 'timeout' });
          });
        });
      return {
        kind: 'reply',
        from: to.id,
        reply: typeof fault === 'object' ? fault : await dispatch(to, request as never),
      };
    };
    return { call: call as PeerCaller['call'] };
  }
}

async function dispatch(
  node: ListingNode,
  request: ListCall | { readonly kind: 'layout-announce'; readonly layout: Layout },
): Promise<PeerReply> {
  if (request.kind !== 'layout-announce') return await node.source.list(request);
  await node.views.adopt(request.layout);
  return { kind: 'layout-reply', layout: node.views.view.layout };
}
