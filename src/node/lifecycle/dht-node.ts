/**
 * One DHT node: wires store, membership, replication and repair together and gives the edges one thing to talk to. It
 * holds no protocol rule of its own; it owns the life cycle:
 *
 * ```
 *   start: open store (identity and boot are fsynced) -> listen -> tick
 *     empty store:  found, or join through the seeds -> member -> serving
 *     with a layout: a majority confirms the recovered log (R16) -> serving, catch up what was missed
 *   leave: a layout without this node -> all confirmations (R15) -> farewell -> ended: left
 *   stop:  peers are told of a planned restart -> ended: stopped
 *   the disk fails, or the log turns out to have lost acknowledged state -> ended: failed, identity-lost
 * ```
 */
import { hash } from 'node:crypto';
import { must } from '../../common/domain/assert.ts';
import { DhtError, type ErrorCode } from '../../common/domain/error-catalogue.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout } from '../../common/domain/layout.ts';
import { assertLimits, FILES_PAGE_MAX, OPERATION_DEADLINE_MS } from '../../common/domain/limits.ts';
import { parseAddress } from '../../common/domain/node-address.ts';
import type { GetOutcome, GetRequest, ObjectService } from '../../common/domain/object-operation.ts';
import { isReservedName } from '../../common/domain/reserved-name.ts';
import { ringSize } from '../../common/domain/ring-position.ts';
import type { ClientOperation } from '../../common/pacing/background-rate.ts';
import type { Timer } from '../../common/ports/clock.ts';
import type { DiskHealth } from '../../rpc/protocol/message.ts';
import { hasher, nodeKey } from '../../common/domain/hasher.ts';
import { NO_OVERLOAD, type ClusterView } from '../../cluster/ring/cluster-view.ts';
import { ownerOf } from '../../cluster/ring/owner.ts';
import { effectiveReplicas, memberById } from '../../cluster/ring/placement.ts';
import { pointers } from '../../cluster/ring/pointers.ts';
import { renewIdentity } from '../../storage/volume/identity-renewal.ts';
import { addressView } from '../status/address-view.ts';
import { askCapacity, capacityView } from '../status/capacity.ts';
import { plannedChange, previewChange } from '../status/change-preview.ts';
import { explain } from '../status/explain.ts';
import { filesPage } from '../status/files-listing.ts';
import { assembleNode, type NodeParts } from './node-assembly.ts';
import { nodeDirectory } from './node-storage.ts';
import { registerNodeCounters, type NodeCounters } from './node-counters.ts';
import { registerNodeGauges } from './node-gauges.ts';
import type { NodeDeps, NodeEnd, NodeOptions } from './node-options.ts';
import type { NodeEvents } from './node-events.ts';
import type {
  AddressView,
  CapacityView,
  ChangePreview,
  ExplainView,
  FilesPage,
  HealthView,
  JoinOutcome,
  LeaveOutcome,
  Liveness,
  NodeService,
  NodeState,
  NodeView,
  RecoverOutcome,
  RepairView,
  RingEventSource,
  RingView,
  StorageView,
  WantedChange,
} from '../status/node-service.ts';
import type { NodeStateStore, RegisterStore } from '../../storage/register-store.ts';
import { RingProgressMetrics } from './ring-progress-metrics.ts';
import { registerRingVerdictMetrics } from '../status/ring-verdict-metrics.ts';
import { registerUpkeepMetrics, upkeepText } from './upkeep-metrics.ts';
import { registerRepairGauges } from '../status/repair-gauges.ts';
import { repairReport } from '../status/repair-report.ts';
import { NO_LOOK, ringChanges, type RingLook } from '../status/ring-events.ts';
import { isLive, ringReport } from '../status/ring-report.ts';
import { storageView } from '../status/storage-view.ts';

/** Milliseconds beyond the join's own time-out after which its caller is answered anyway. */
const JOIN_GRACE_MS = 2_000;
/** Milliseconds between two looks at the node's own health and at what it may have missed. */
const WATCH_MS = 1_000;

export class DhtNode implements NodeService {
  readonly #deps: NodeDeps;
  readonly #options: NodeOptions;
  readonly #counters: NodeCounters;
  readonly #ringProgress: RingProgressMetrics;
  /** Null while the node starts. */
  #assembled: NodeParts | null = null;
  #look: RingLook = NO_LOOK;
  /** Resolves once, when the node is no more. */
  readonly ended: Promise<NodeEnd>;
  readonly #resolveEnded: (end: NodeEnd) => void;
  #end: NodeEnd | null = null;
  #stopped: Promise<void> | null = null;
  #ports: { readonly httpPort: number | null; readonly adminPort: number | null } = { httpPort: null, adminPort: null };
  #recoverWaiter: ((outcome: RecoverOutcome) => void) | null = null;
  #joinWaiters: ((outcome: JoinOutcome) => void)[] = [];
  #isLeaving = false;
  #watch: Timer | null = null;
  #watchedAt: MonotonicMs;
  #wasCutOff = false;

  readonly objects: ObjectService = {
    put: (request) => this.#whenServing() ?? this.#timed('write', this.#parts.coordinator.put(request)),
    putStream: (request) => this.#whenServing() ?? this.#parts.coordinator.putStream(request),
    amend: (request) => this.#whenServing() ?? this.#timed('write', this.#parts.coordinator.amend(request)),
    get: (request) => this.#whenReadable() ?? this.#get(request),
    delete: (request) => this.#whenServing() ?? this.#timed('write', this.#parts.coordinator.delete(request)),
    list: async (request) => {
      const refusal = await this.#whenServing();
      return refusal === null ? this.#parts.coordinator.list(request) : { ...refusal, kind: 'failed' };
    },
  };

  private constructor(deps: NodeDeps, options: NodeOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#watchedAt = deps.clock.monotonicNow();
    const { promise, resolve } = Promise.withResolvers<NodeEnd>();
    this.ended = promise;
    this.#resolveEnded = resolve;
    const { meter, clock } = deps;
    const whenAssembled = <T>(read: (parts: NodeParts) => T): (() => T | null) => {
      return () => (this.#assembled === null ? null : read(this.#assembled));
    };
    registerRepairGauges(
      meter,
      whenAssembled(() => this.repair()),
    );
    registerUpkeepMetrics(
      meter,
      whenAssembled(({ store }) => store.upkeep()),
    );
    registerRingVerdictMetrics(
      meter,
      whenAssembled(({ store }) => ({ nodeId: store.nodeId, ring: this.ring() })),
    );
    this.#ringProgress = new RingProgressMetrics(meter, clock, () => this.#assembled?.member.driver.current() ?? null);
    this.#counters = registerNodeCounters(meter);
    const startedAtMs = clock.wallNow();
    registerNodeGauges(
      meter,
      whenAssembled(({ store }) => ({
        node: this.view(),
        ring: this.ring(),
        space: this.#storage(),
        totals: store.totals(),
        diskUsedBytes: store.diskBytes(),
        startedAtMs,
      })),
    );
  }

  /**
   * Opens the store, listens, and begins to join (or to come back). Rejects with a DhtError when it can't start:
   * foreign, newer, damaged or used data directory, port in use, a disk that fails or doesn't answer. Ready later: see
   * `readiness`. `onHeldUp` hears what the start waits for, in words, and null when it goes on.
   */
  static async start(
    deps: NodeDeps,
    options: NodeOptions,
    onHeldUp: (detail: string | null) => void = () => {},
  ): Promise<DhtNode> {
    assertLimits();
    const node = new DhtNode(deps, options);
    const failed = node.ended.then((end) => {
      const code = end.kind === 'failed' ? end.code : 'DHT_ERR_DISK_FAILED';
      throw new DhtError(code, 'detail' in end ? end.detail : end.kind);
    });
    const events = node.#listenTo(onHeldUp);
    node.#assembled = await Promise.race([failed, assembleNode(deps, options, node.#counters, events)]);
    node.#begin();
    return node;
  }

  #listenTo(onHeldUp: (detail: string | null) => void): NodeEvents {
    return {
      onHeldUp,
      onEnd: (end) => {
        this.#finish(end);
      },
      onLayout: (layout) => {
        this.#onLayout(layout);
      },
      onView: () => {
        this.#lookAtRing();
      },
      onJoinAttempted: (result) => {
        this.#ringProgress.attempted(result);
      },
      onJoined: () => {
        this.#settleJoin({ kind: 'joined' });
      },
      onJoinFailed: (code, detail) => {
        this.#settleJoin({ kind: 'failed', code, detail });
      },
      // Also a leave that an earlier process life began ends here.
      onLeft: () => {
        this.#isLeaving = true;
        this.#finishLeave();
      },
      onIdentityLost: (detail) => {
        this.#finish({ kind: 'identity-lost', detail });
      },
      onDiskFailed: (error) => {
        this.#finish({ kind: 'failed', code: 'DHT_ERR_DISK_FAILED', detail: String(error) });
      },
      onRecovered: ({ epoch }) => {
        this.#settleRecover({ kind: 'recovered', epoch });
      },
      onRecoverRefused: (detail) => {
        this.#settleRecover({ kind: 'failed', code: 'DHT_ERR_CONFLICT', detail });
      },
      onReleased: () => {
        this.#finishLeave();
      },
    };
  }

  get #parts(): NodeParts {
    return must(this.#assembled, 'the parts of the node');
  }

  #begin(): void {
    const { member, store, repair } = this.#parts;
    const { driver } = member;
    const { join, bootstrapExpect, isJoinOff } = this.#options;
    member.start();
    this.#parts.scrub.start();
    const layout = store.layout();
    if (layout === null && store.rejoin.length > 0) {
      driver.dispatch({
        kind: 'join',
        seeds: [...store.rejoin, ...join],
        initialNames: [],
        whenMember: 'stay',
        timeoutMs: null,
      });
    } else if (join.length > 0) {
      driver.dispatch({
        kind: 'join',
        seeds: join,
        initialNames: join.slice(0, bootstrapExpect),
        whenMember: 'stay',
        timeoutMs: null,
      });
    } else if (layout === null && !isJoinOff) {
      driver.dispatch({ kind: 'found' });
    }
    if (layout !== null) repair.resume(layout);
    this.#watchedAt = this.#deps.clock.monotonicNow();
    this.#watchLater();
  }

  // ------------------------------------------------------------------------------------------------ what it shows

  /** What this node holds: for the checkers of the simulator. */
  get store(): RegisterStore & NodeStateStore {
    return this.#parts.store;
  }

  /** What happened to the ring since this process began. */
  get events(): RingEventSource {
    return this.#parts.eventLog;
  }

  /** Who this node is and where it stands: the part of its view that costs next to nothing. */
  standing(): Pick<NodeView, 'nodeId' | 'state' | 'epoch'> {
    const { store, member } = this.#parts;
    return { nodeId: store.nodeId, state: this.#state().state, epoch: member.driver.current()?.layout.epoch ?? 0 };
  }

  view(): NodeView {
    const { store } = this.#parts;
    const { keyBits } = this.#options.ring;
    const view = this.#parts.member.driver.current();
    const around = view === null ? null : pointers(view.layout, view.self, view.unreachable);
    const { state, detail } = this.#state();
    // In no ring a node is all there is around it.
    const self: AddressView = { ...this.#parts.address, key: nodeKey(this.#parts.address, keyBits) };
    return {
      host: this.#parts.address.host,
      port: this.#parts.address.port,
      httpPort: this.#ports.httpPort,
      adminPort: this.#ports.adminPort,
      M: keyBits,
      N: ringSize(keyBits),
      key: self.key,
      nodeId: store.nodeId,
      protocolMin: this.#options.versions.min,
      protocolMax: this.#options.versions.max,
      clusterId: view?.layout.clusterId ?? null,
      incarnation: store.incarnation,
      state,
      stateDetail: detail,
      epoch: view?.layout.epoch ?? 0,
      successor: around === null ? self : addressView(around.successor),
      predecessor: around === null ? self : addressView(around.predecessor),
      successors: around === null ? [self] : around.successors.map(addressView),
      replicationFactor: view === null ? 0 : effectiveReplicas(view.layout),
      storage: this.#storage(),
      transport: this.#options.transport,
      progress: this.#progress(),
      log: upkeepText(store.totals().logBytes, store.upkeep()),
    };
  }

  /** Ports of the edges, once they are known. */
  setPorts(ports: { readonly httpPort: number | null; readonly adminPort: number | null }): void {
    this.#ports = ports;
  }

  async files(cursor: string | null, limit: number): Promise<FilesPage> {
    const view = this.#parts.member.driver.current();
    if (view === null) return { files: [], backUpFiles: [], cursor: null };
    return filesPage(this.#parts.store, view, cursor, Math.min(Math.max(limit, 1), FILES_PAGE_MAX));
  }

  ring(): RingView {
    const layout = this.#parts.member.driver.current()?.layout ?? null;
    const catchUp = this.#parts.repair.catchUp.progress();
    const release = this.#parts.repair.release.progress();
    const { detail } = this.#storage();
    return ringReport({
      layout,
      keyBits: this.#options.ring.keyBits,
      self: this.#parts.store.nodeId,
      liveness: (nodeId) => this.#liveness(nodeId),
      down: this.#parts.member.membership.downMembers,
      fork: this.#parts.member.membership.fork,
      overload: this.#parts.member.driver.current()?.overload ?? NO_OVERLOAD,
      storageTrouble: detail === 'ok' ? null : detail,
      moves: {
        arcs: catchUp?.arcsLeft ?? 0,
        keysLeft: release?.keysLeft ?? 0,
        bytesLeft: (release?.bytesLeft ?? 0) + (catchUp?.bytesLeft ?? 0),
        estimatedSeconds: catchUp?.estimatedSeconds ?? null,
      },
      repair: this.repair(),
    });
  }

  /** What lacks a copy, as far as this node knows. */
  repair(): RepairView {
    const {
      store,
      transfers,
      member: { driver },
      repair: { hints, keys, antiEntropy },
    } = this.#parts;
    return repairReport({
      layout: driver.current()?.layout ?? null,
      self: store.nodeId,
      isUp: (nodeId) => isLive(this.#liveness(nodeId)),
      nowMs: this.#deps.clock.wallNow(),
      objectsIn: (arcs) => store.objectsIn(arcs),
      hints: {
        count: hints.count,
        oldestAt: hints.oldestAt,
        nodes: () => hints.nodes(),
        countOf: (nodeId) => hints.countOf(nodeId),
      },
      keys,
      peersLeft: antiEntropy.progress()?.peersLeft ?? 0,
      bytesPerSecond: transfers.rate.bytesPerSecond,
    });
  }

  async explain(name: string): Promise<ExplainView> {
    const view = this.#viewOfRing();
    const { caller } = this.#parts;
    const position = hasher(name, view.layout.keyBits);
    return explain(
      { caller, view, liveness: (nodeId) => this.#liveness(nodeId), hash: hash('sha256', name, 'hex'), position },
      { callTimeoutMs: OPERATION_DEADLINE_MS },
      name,
    );
  }

  /** Whether the ring has no other member. */
  get isAlone(): boolean {
    const layout = this.#parts.member.driver.current()?.layout;
    return layout !== undefined && isAloneIn(layout, this.#parts.store.nodeId);
  }

  async capacity(): Promise<CapacityView> {
    const view = this.#viewOfRing();
    return capacityView(view, await askCapacity(this.#parts.caller, view));
  }

  async preview(wanted: WantedChange): Promise<ChangePreview> {
    const view = this.#viewOfRing();
    const change = plannedChange(wanted, view.layout);
    const capacity = await askCapacity(this.#parts.caller, view);
    return previewChange(change, {
      layout: view.layout,
      isUp: (nodeId) => isLive(this.#liveness(nodeId)),
      capacity,
    });
  }

  #viewOfRing(): ClusterView {
    const view = this.#parts.member.driver.current();
    if (view === null) throw new DhtError('DHT_ERR_NOT_READY', 'this node is in no ring yet');
    return view;
  }

  owns(name: string): boolean {
    const view = this.#parts.member.driver.current();
    return view !== null && ownerOf(view, hasher(name, view.layout.keyBits)) === view.self;
  }

  readiness(): HealthView {
    const { state, detail } = this.#state();
    const disk = this.#storage().detail;
    return { isOk: state === 'serving' || state === 'leaving', reason: disk === 'ok' ? detail : `${detail}. ${disk}` };
  }

  startup(): HealthView {
    return { isOk: this.#end === null, reason: this.#state().detail };
  }

  clusterHealth(): HealthView {
    const ring = this.ring();
    return { isOk: ring.arcs.total > 0 && ring.arcs.unavailable === 0, reason: ring.safety };
  }

  // ----------------------------------------------------------------------------------------------------- commands

  async join(seeds: readonly string[]): Promise<JoinOutcome> {
    const { driver } = this.#parts.member;
    const { store } = this.#parts;
    const layout = driver.current()?.layout ?? null;
    if (this.#end !== null || this.#isLeaving)
      return { kind: 'failed', code: 'DHT_ERR_CONFLICT', detail: 'this node is leaving or stopped' };
    if (seeds.length === 0 && layout !== null) {
      if (isAloneIn(layout, store.nodeId)) return { kind: 'joined' };
      return {
        kind: 'failed',
        code: 'DHT_ERR_CONFLICT',
        detail: `already a member of the ring ${layout.clusterId}; leave it first`,
      };
    }
    const isFree = layout !== null && isAloneIn(layout, store.nodeId) && store.totals().registers === 0;
    return new Promise((resolve) => {
      const timeoutMs = this.#options.tuning.joinTimeoutMs;
      const timer = this.#deps.clock.after(timeoutMs + JOIN_GRACE_MS, () => {
        this.#settleJoin({ kind: 'failed', code: 'DHT_ERR_NO_SEED_ANSWERED', detail: this.#state().detail });
      });
      this.#joinWaiters.push((outcome) => {
        timer.cancel();
        resolve(outcome);
      });
      if (seeds.length === 0) driver.dispatch({ kind: 'found' });
      else
        driver.dispatch({
          kind: 'join',
          seeds,
          initialNames: [],
          whenMember: isFree ? 'abandon' : 'compare',
          timeoutMs,
        });
    });
  }

  async leave(): Promise<LeaveOutcome> {
    const { driver } = this.#parts.member;
    const { store } = this.#parts;
    if (this.#isLeaving) return { kind: 'leaving' };
    const layout = driver.current()?.layout ?? null;
    const member = layout === null ? undefined : memberById(layout, store.nodeId);
    if (this.#end !== null || layout === null || member === undefined) {
      return { kind: 'failed', code: 'DHT_ERR_CONFLICT', detail: 'this node is no member of a ring' };
    }
    // Its move may be given up, and one that replaces a lost disk would then leave the lost one behind as a member.
    if (member.state === 'joining')
      return { kind: 'failed', code: 'DHT_ERR_CONFLICT', detail: 'this node is still joining' };
    this.#isLeaving = true;
    this.#deps.log.info('leaving the ring', { epoch: layout.epoch });
    // A joiner may be in a layout that is not durable yet: then this node isn't the last.
    if (isAloneIn(store.layout() ?? layout, store.nodeId)) this.#finish({ kind: 'left' });
    else driver.dispatch({ kind: 'leave' });
    return { kind: 'leaving' };
  }

  async remove(name: string): Promise<LeaveOutcome> {
    const { refusal } = await this.preview({ kind: 'remove', name });
    if (refusal !== null) return { kind: 'failed', code: 'DHT_ERR_CONFLICT', detail: refusal };
    const member = this.#viewOfRing().layout.members.find((one) => one.name === name);
    if (member === undefined) return { kind: 'leaving' };
    if (member.nodeId === this.#parts.store.nodeId) return await this.leave();
    if (!this.#parts.removals.begin(member.nodeId, this.#deps.clock.monotonicNow()))
      return { kind: 'failed', code: 'DHT_ERR_CONFLICT', detail: 'Another member is being removed: wait until it is.' };
    this.#deps.log.info('a member is removed', { member: name });
    return { kind: 'leaving' };
  }

  recover(acceptDataLoss: boolean): Promise<RecoverOutcome> {
    const { driver } = this.#parts.member;
    const { store } = this.#parts;
    if (this.#end !== null || this.#recoverWaiter !== null)
      return Promise.resolve({
        kind: 'failed',
        code: 'DHT_ERR_CONFLICT',
        detail: 'this node is stopped, or a recovery is under way',
      });
    this.#deps.log.warn('a recovery was asked for', { acceptDataLoss, epoch: store.layout()?.epoch ?? 0 });
    return new Promise((resolve) => {
      this.#recoverWaiter = resolve;
      driver.dispatch({ kind: 'recover', acceptDataLoss, atMs: Math.floor(this.#deps.clock.wallNow()) });
    });
  }

  /**
   * Stops as for a restart: peers are told, what is in work ends, the data stays. A lost identity is renewed on the
   * way.
   */
  stop(): Promise<void> {
    this.#stopped ??= this.#stop();
    return this.#stopped;
  }

  async #stop(): Promise<void> {
    if (this.#end === null) {
      this.#parts.member.driver.dispatch({ kind: 'stopping' });
      await new Promise<void>((resolve) => {
        this.#deps.clock.after(this.#options.tuning.farewellMs, resolve);
      });
    }
    this.#finish({ kind: 'stopped' });
    const layout = this.#parts.store.layout();
    await this.#parts.close();
    if (this.#end?.kind !== 'identity-lost') return;
    const others = layout?.members.filter((m) => m.nodeId !== this.#parts.store.nodeId).map((m) => m.advertise) ?? [];
    const { disk, random, log } = this.#deps;
    const directory = nodeDirectory(this.#options.dataDirectory, this.#parts.address);
    await renewIdentity({ disk, random: random.fork('renewal') }, directory, others).catch((error: unknown) => {
      log.error('the identity could not be renewed; the next start finds the same and tries again', {
        directory,
        detail: String(error),
      });
    });
  }

  /** Members that an orchestrator may know more of: how long each has been down, null when it isn't. */
  membersDown(): readonly { readonly host: string; readonly name: string; readonly downMs: number | null }[] {
    const { driver, membership } = this.#parts.member;
    const down = membership.downMembers;
    return (driver.current()?.layout.members ?? []).map(({ nodeId, name }) => ({
      host: parseAddress(name)?.host ?? name,
      name,
      downMs: down.get(nodeId)?.downForMs ?? null,
    }));
  }

  /** These members are down and nobody wants them back. */
  orphaned(names: readonly string[]): void {
    this.#parts.member.driver.dispatch({ kind: 'orphans', names });
  }

  /** How many members an orchestrator wants, asked at each scrape; null: it is not known. */
  expectMembers(wanted: () => number | null): void {
    this.#ringProgress.expect(wanted);
  }

  // ------------------------------------------------------------------------------------------------------- inside

  #onLayout(layout: Layout): void {
    this.#counters.onLayout(layout);
    this.#ringProgress.layoutChanged();
    this.#deps.log.info('layout', {
      epoch: layout.epoch,
      phase: layout.phase,
      members: layout.members.length,
      voters: layout.voters.length,
    });
    this.#parts.repair.onLayout(layout);
  }

  #finishLeave(): void {
    if (!this.#isLeaving || this.#parts.member.membership.state.kind !== 'left' || !this.#parts.repair.release.isDone)
      return;
    this.#finish({ kind: 'left' });
  }

  #finish(end: NodeEnd): void {
    if (this.#end !== null) return;
    this.#end = end;
    this.#watch?.cancel();
    this.#settleJoin({ kind: 'failed', code: 'DHT_ERR_CONFLICT', detail: 'the node ended' });
    this.#settleRecover({ kind: 'failed', code: 'DHT_ERR_CONFLICT', detail: 'the node ended' });
    this.#assembled?.halt();
    this.#resolveEnded(end);
  }

  #settleJoin(outcome: JoinOutcome): void {
    const waiters = this.#joinWaiters;
    this.#joinWaiters = [];
    for (const settle of waiters) settle(outcome);
  }

  #settleRecover(outcome: RecoverOutcome): void {
    const settle = this.#recoverWaiter;
    this.#recoverWaiter = null;
    settle?.(outcome);
  }

  /** A node reads the service's own names also when it has no clients, so those say nothing about clients. */
  #get(request: GetRequest): Promise<GetOutcome> {
    const outcome = this.#parts.coordinator.get(request);
    return isReservedName(request.name) ? outcome : this.#timed('read', outcome);
  }

  /** Background work gives way when clients wait longer than usual. */
  async #timed<T>(kind: ClientOperation, operation: Promise<T>): Promise<T> {
    const beginAt = this.#deps.clock.monotonicNow();
    const outcome = await operation;
    this.#parts.transfers.rate.clientWaited(kind, elapsedMs(beginAt, this.#deps.clock.monotonicNow()));
    return outcome;
  }

  /** Tells what changed since the last look. */
  #lookAtRing(): void {
    if (this.#state().state === 'serving') this.#ringProgress.serves();
    const layout = this.#parts.member.driver.current()?.layout ?? null;
    const { underReplicatedObjects, comparisonsLeft } = this.repair();
    const look: RingLook = {
      layout,
      liveness: new Map(layout?.members.map(({ nodeId }) => [nodeId, this.#liveness(nodeId)])),
      unrepaired: underReplicatedObjects + comparisonsLeft,
    };
    const isUp = (nodeId: NodeId): boolean => isLive(look.liveness.get(nodeId) ?? 'unknown');
    this.#counters.timeAtRisk.look(
      { self: this.#parts.store.nodeId, layout, isUp, underReplicatedObjects },
      this.#watchedAt,
    );
    const before = this.#look;
    this.#look = look;
    for (const change of ringChanges(before, look)) this.#parts.eventLog.add(change, this.#deps.clock.wallNow());
  }

  #watchLater(): void {
    this.#watch = this.#deps.clock.after(WATCH_MS, () => {
      this.#watchOnce();
    });
  }

  /** Looks whether this node may have missed writes: it was frozen, or cut off from a majority, and is back. */
  #watchOnce(): void {
    const { clock, loopDelayMs } = this.#deps;
    const now = clock.monotonicNow();
    const wasFrozen = elapsedMs(this.#watchedAt, now) > WATCH_MS + this.#options.tuning.stallMs;
    this.#watchedAt = now;
    const slowdown = this.#parts.transfers.rate.adjust(this.#parts.member.membership.neighbourSlowdown(now));
    this.#parts.removals.repeat(now);
    this.#parts.history.look();
    const view = this.#parts.member.driver.current();
    const isCutOff = view !== null && view.unreachable.size >= view.layout.members.length / 2;
    if (wasFrozen || (this.#wasCutOff && !isCutOff)) this.#parts.repair.antiEntropy.returned();
    this.#wasCutOff = isCutOff;
    this.#lookAtRing();
    this.#parts.member.driver.dispatch({
      kind: 'health',
      loopDelayMs: loopDelayMs(),
      slowdown,
      disk: this.#diskHealth(),
    });
    this.#watchLater();
  }

  #storage(): StorageView {
    const { store, diskWatch, scrub, repair } = this.#parts;
    return storageView(store.spaceView(), store.indexMemory(), diskWatch.isSlow, {
      ...scrub.view(),
      unhealed: repair.corruptions.pendingCount,
    });
  }

  #diskHealth(): DiskHealth {
    const { totalBytes, freeBytes, level } = this.#parts.store.spaceView();
    return {
      diskUsed: totalBytes === 0 ? 0 : 1 - freeBytes / totalBytes,
      space: level,
      isDiskSlow: this.#parts.diskWatch.isSlow,
    };
  }

  #liveness(nodeId: NodeId): Liveness {
    return nodeId === this.#parts.store.nodeId ? 'alive' : this.#parts.member.membership.memberLiveness(nodeId);
  }

  #progress(): NodeView['progress'] {
    const release = this.#parts.repair.release.progress();
    if (release !== null) return release;
    const catchUp = this.#parts.repair.catchUp.progress();
    return catchUp === null ? null : { keysLeft: 0, bytesLeft: catchUp.bytesLeft };
  }

  #state(): { state: NodeState; detail: string } {
    const { driver, confirmation, membership } = this.#parts.member;
    if (this.#end !== null) {
      if (this.#end.kind === 'left') return { state: 'left', detail: 'left the ring and handed everything over' };
      if (this.#end.kind === 'stopped') return { state: 'stopped', detail: 'stopped' };
      return { state: 'damaged', detail: this.#end.detail };
    }
    const view = driver.current();
    const member = view === null ? undefined : memberById(view.layout, view.self);
    // Also when others removed it.
    if (this.#isLeaving || membership.state.kind === 'leaving') {
      const left = this.#parts.repair.release.progress();
      return {
        state: 'leaving',
        detail:
          left === null
            ? `leaving: ${membership.state.detail}`
            : `leaving: ${left.keysLeft} files (${left.bytesLeft} bytes) wait for confirmations`,
      };
    }
    if (view === null || member === undefined)
      return { state: view === null && this.#joinsNothing() ? 'starting' : 'joining', detail: membership.state.detail };
    if (driver.gate() !== null && !confirmation.isConfirmed)
      return { state: 'starting', detail: confirmation.waitsFor };
    return { state: 'serving', detail: `serving in epoch ${view.layout.epoch}` };
  }

  #joinsNothing(): boolean {
    return this.#options.isJoinOff && this.#options.join.length === 0;
  }

  /** A refusal while this node can't coordinate; null when it can. */
  #whenServing(): Promise<{ kind: 'not-applied'; code: ErrorCode; detail: string }> | null {
    const view = this.#parts.member.driver.current();
    if (this.#end === null && view !== null) return null;
    return Promise.resolve({ kind: 'not-applied', code: 'DHT_ERR_NOT_READY', detail: this.#state().detail });
  }

  #whenReadable(): Promise<{ kind: 'unavailable'; code: ErrorCode; detail: string }> | null {
    const refusal = this.#whenServing();
    return refusal === null ? null : refusal.then(({ code, detail }) => ({ kind: 'unavailable', code, detail }));
  }
}

function isAloneIn(layout: Layout, self: NodeId): boolean {
  return layout.members.length === 1 && layout.members[0]?.nodeId === self;
}
