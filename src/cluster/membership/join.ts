/**
 * Joins this node to a cluster, or rejoins it after it was removed while offline.
 *
 * ```
 *   discovery --a seed is in a cluster--> FIND_SUCCESSOR --> JOIN to the successor --layout includes node--> member
 *      ^   \                                                     |
 *      |    +--no cluster, all initial nodes promised--> bootstrap
 *      +------------------- no reply or timeout -----------------+
 * ```
 * JOIN is repeated until the layout includes this node, because the layout leader does not persist pending joins. If
 * the successor fails, it goes to the seed instead, because the seed may keep naming a successor that cannot help.
 *
 * A running node whose name is taken over by another nodeId does not rejoin. A restarted node does reclaim its name if
 * the other nodeId is registered at the same address, which proves that the other process is gone. This happens when a
 * node starts once without its volume. The name is reclaimed only once, so two live nodes cannot keep replacing each
 * other.
 * Source: [Chord] "Node Joins"; protocol#liveness, protocol#bootstrap.
 */
import type { ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { isAtOrAfter, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { parseAddress } from '../../common/domain/cluster/node-address.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import { isMajority } from '../../common/domain/cluster/quorum.ts';
import type { NodeRef, WhoAreYouReply } from '../../rpc/protocol/message.ts';
import { computeNodeKey } from '../../common/domain/cluster/hasher.ts';
import { findMember } from '../ring/placement.ts';
import type { Bootstrap } from './bootstrap.ts';
import type { EffectTracker } from './effect-tracker.ts';
import type { FailureDetector } from './failure-detector.ts';
import { describeLoopbackProblem, describeNameConflict } from './join-addresses.ts';
import type { LayoutState } from './layout-state.ts';
import type { MemberTable } from './member-table.ts';
import type { MembershipEvent } from './membership-event.ts';
import type { MembershipMetrics } from './membership-metrics.ts';
import type { MembershipOptions } from './membership-options.ts';

export type JoinCommand = Extract<MembershipEvent, { kind: 'join' }>;

/** Time without finding a cluster before a troubleshooting hint is logged. */
const NO_CLUSTER_WARN_MS = 10_000;
const NO_CLUSTER_ADVICE =
  'start all initial nodes with the same --join list (including themselves, in the same order) and set ' +
  '--bootstrap-expect to its length';
const NO_RESPONSE_ADVICE =
  'check that the seed is running, that --join has its address, and that both nodes use the same cluster secret ' +
  '(--cluster-secret-file FILE). A seed that runs as localhost needs --advertise to accept other machines';
/** A removed node contacts the seeds and up to this many members of its last layout. */
const MAX_KNOWN_MEMBERS = 8;

export interface JoinDeps {
  readonly options: MembershipOptions;
  readonly effectTracker: EffectTracker;
  readonly layoutState: LayoutState;
  readonly bootstrap: Bootstrap;
  readonly failureDetector: FailureDetector;
  readonly table: MemberTable;
  readonly metrics: MembershipMetrics;
}

interface JoinTask {
  readonly seeds: readonly string[];
  readonly ifAlreadyMember: JoinCommand['ifAlreadyMember'];
  /** Deadline for finding a cluster, or null to retry forever. */
  readonly deadline: MonotonicMs | null;
  readonly startedAt: MonotonicMs;
}

/** The member that receives JOIN requests. */
interface JoinContact {
  readonly target: PeerTarget;
  /** The node that named the successor. */
  readonly seed: PeerTarget;
  readonly expiresAt: MonotonicMs;
}

export class Join {
  readonly #deps: JoinDeps;
  #task: JoinTask | null = null;
  #contact: JoinContact | null = null;
  /** Outstanding queries in the current discovery round. */
  #outstandingQueries = 0;
  #nextAttemptAt: MonotonicMs | null = null;
  /** Once this process has seen an existing cluster, it never bootstraps one. */
  #hasSeenCluster = false;
  #failure: string | null = null;
  /**
   * A seed address that resolved to this node. It is shown in diagnostics but still queried, because it may be a load
   * balancer.
   */
  #selfAlias: string | null = null;
  /** Seeds whose last query failed, with the reason. */
  readonly #failedSeeds = new Map<string, string>();
  #hasWarned = false;
  #isWithdrawn = false;
  /** A setting that blocks the join until the operator corrects it. */
  #addressProblem: string | null = null;
  /** Why the voters do not admit this node yet, or ''. */
  #obstacle = '';
  /**
   * True until this node is a full member. If this node is replacing a member and the rebalance is aborted, the old
   * member reappears under the same name. That must not be mistaken for a replacement of this node.
   */
  #isJoining: boolean;
  /** Whether this process has ever been a full member of a layout that was confirmed to be current. */
  #hasBeenActiveMember = false;
  /** When to next probe the addresses of the last known members. */
  #nextProbeAt: MonotonicMs | null = null;

  constructor(deps: JoinDeps) {
    this.#deps = deps;
    const {
      layoutState: { layout },
      options: { self },
    } = deps;
    const ownEntry = layout === null ? undefined : findMember(layout, self.nodeId);
    this.#isJoining = layout === null || ownEntry?.state === 'joining';
  }

  /** Whether this node is a member and is not trying to join another cluster. */
  get isIdle(): boolean {
    return this.#hasBeenActiveMember && (this.#task === null || this.#task.ifAlreadyMember === 'keep-cluster');
  }

  get isJoining(): boolean {
    return this.#isJoining;
  }

  get isInProgress(): boolean {
    return this.#task !== null;
  }

  /** Whether this node is asking a member to admit it, or is persisting a layout. */
  get hasFoundCluster(): boolean {
    return this.#contact !== null || this.#deps.layoutState.isChanging;
  }

  /** Describes what the join is waiting for, or why it failed. */
  get detail(): string {
    const { bootstrap } = this.#deps;
    if (this.#task === null) return this.#failure ?? '';
    if (this.#obstacle !== '') return this.#obstacle;
    if (this.#contact !== null)
      return `sent a join request to ${this.#contact.target.advertise}; waiting for the layout`;
    if (this.#addressProblem !== null) return this.#addressProblem;
    if (bootstrap.denialReason !== null)
      return `no cluster found, and bootstrap is not authorized: ${bootstrap.denialReason}`;
    const hints = [...this.#failedSeeds].map(([seed, reason]) => `; no response from ${seed}: ${reason}`);
    if (this.#selfAlias !== null)
      hints.push(`; ${this.#selfAlias} is this node, which --join must list as ${this.#deps.options.self.name}`);
    if (bootstrap.missingNodes.length > 0 && !this.#hasSeenCluster)
      return `no cluster found; bootstrap is waiting for ${bootstrap.missingNodes.join(', ')}${hints.join('')}`;
    return `searching for a cluster through ${this.#task.seeds.join(', ') || 'known members'}${hints.join('')}`;
  }

  begin(command: JoinCommand, now: MonotonicMs): void {
    const { layoutState } = this.#deps;
    if (layoutState.isMember && command.ifAlreadyMember === 'keep-cluster') {
      this.#deps.effectTracker.emit({ kind: 'joined' });
      return;
    }
    this.#deps.bootstrap.begin(layoutState.layout === null ? command.initialNames : []);
    const seeds = [...new Set([...command.seeds, ...command.initialNames])];
    const ifAlreadyMember = layoutState.isMember ? command.ifAlreadyMember : 'keep-cluster';
    this.#start(
      {
        seeds,
        ifAlreadyMember,
        deadline: command.timeoutMs === null ? null : plusMs(now, command.timeoutMs),
        startedAt: now,
      },
      now,
    );
  }

  bootstrapSingleNode(now: MonotonicMs): void {
    const { bootstrap, effectTracker, layoutState } = this.#deps;
    if (layoutState.isMember) effectTracker.emit({ kind: 'joined' });
    else if (layoutState.layout !== null)
      this.#fail('DHT_ERR_CONFLICT', 'this node previously belonged to a cluster and can only rejoin it');
    else if (!bootstrap.isAuthorized)
      this.#fail('DHT_ERR_CONFLICT', 'this node can bootstrap a cluster only as part of its installation');
    else if (bootstrap.promisedNodeId !== null)
      this.#fail('DHT_ERR_CONFLICT', 'this node has promised to follow another bootstrap node');
    else {
      this.#start({ seeds: [], ifAlreadyMember: 'keep-cluster', deadline: null, startedAt: now }, now);
      this.#adoptInitialLayout(bootstrap.createSingleNodeLayout(), now);
    }
  }

  stop(): void {
    this.#task = null;
    this.#contact = null;
  }

  /** Unlike after `stop`, this node still adopts a layout that admits it. */
  withdraw(): void {
    this.#isWithdrawn = true;
  }

  /** @param from - This node, if it has created the layout or has just fetched it. */
  canAdoptFirst(layout: Layout, from: NodeId | null): boolean {
    const { bootstrap, options } = this.#deps;
    if (this.#task === null || findMember(layout, options.self.nodeId) === undefined) return false;
    return from === options.self.nodeId || bootstrap.canAcceptLayout(layout.clusterId, from);
  }

  onLayoutChanged(layout: Layout | null, now: MonotonicMs): void {
    const { effectTracker, metrics, options } = this.#deps;
    this.#nextAttemptAt = now;
    this.#contact = null;
    this.#obstacle = '';
    if (layout === null) {
      if (this.#task !== null) this.#task = { ...this.#task, ifAlreadyMember: 'keep-cluster' };
      return;
    }
    const ownEntry = findMember(layout, options.self.nodeId);
    if (ownEntry !== undefined) this.#isJoining = ownEntry.state === 'joining';
    if (ownEntry === undefined) this.#onRemoved(layout, now);
    else if (ownEntry.state === 'member' && this.#task !== null) {
      this.#task = null;
      this.#hasBeenActiveMember = true;
      metrics.recordJoinAttempt('ok');
      effectTracker.emit({ kind: 'joined' });
    }
  }

  tick(now: MonotonicMs): void {
    const { layoutState, options } = this.#deps;
    this.#hasBeenActiveMember ||= this.#isActiveMember();
    if (layoutState.isMember && !this.#hasBeenActiveMember) this.#probeKnownAddresses(now);
    const task = this.#task;
    if (
      task === null ||
      this.#isWithdrawn ||
      layoutState.isChanging ||
      (this.#nextAttemptAt !== null && !isAtOrAfter(now, this.#nextAttemptAt))
    )
      return;
    if (layoutState.isMember && task.ifAlreadyMember === 'keep-cluster') return;
    if (this.#contact === null && task.deadline !== null && isAtOrAfter(now, task.deadline)) {
      this.#fail('DHT_ERR_NO_SEED_ANSWERED', `no cluster found through ${task.seeds.join(', ')}`);
      return;
    }
    this.#nextAttemptAt = plusMs(now, options.times.retryMs);
    this.#warnIfNoCluster(task, now);
    if (this.#contact !== null && isAtOrAfter(now, this.#contact.expiresAt)) this.#contact = null;
    if (this.#contact !== null) this.#sendJoin(this.#contact);
    else if (this.#outstandingQueries === 0)
      this.#discover(task, [...new Set([...task.seeds, ...this.#listKnownMembers()])], now);
  }

  #warnIfNoCluster(task: JoinTask, now: MonotonicMs): void {
    if (
      this.#hasWarned ||
      this.#hasSeenCluster ||
      this.#deps.layoutState.layout !== null ||
      !isAtOrAfter(now, plusMs(task.startedAt, NO_CLUSTER_WARN_MS))
    )
      return;
    this.#hasWarned = true;
    this.#deps.effectTracker.emit({
      kind: 'log',
      level: 'warn',
      message: 'No cluster found yet',
      fields: { detail: this.detail, advice: this.#failedSeeds.size > 0 ? NO_RESPONSE_ADVICE : NO_CLUSTER_ADVICE },
    });
  }

  // ----------------------------------------------------------------------------------------------------- discovery

  #discover(task: JoinTask, addresses: readonly string[], now: MonotonicMs): void {
    const { bootstrap, effectTracker, metrics, options } = this.#deps;
    const others = addresses.filter((address) => !bootstrap.isSelf(address));
    this.#outstandingQueries = others.length;
    bootstrap.beginRound();
    for (const advertise of others) {
      effectTracker.request<'who-are-you'>(
        { advertise, nodeId: null },
        { kind: 'who-are-you', from: options.self },
        options.times.requestTimeoutMs,
        (result, at) => {
          this.#outstandingQueries -= 1;
          if (this.#task !== task) return;
          this.#failedSeeds.delete(advertise);
          if (result.kind === 'reply') this.#onSeedReply(advertise, result.reply);
          else {
            this.#failedSeeds.set(advertise, result.detail);
            metrics.recordJoinAttempt(result.failure === 'wrong-node' ? 'rejected' : 'unreachable');
            if (result.failure === 'wrong-node') this.#onForeignCluster(advertise);
          }
          if (this.#outstandingQueries === 0) this.#onRoundEnd(at);
        },
      );
    }
    if (others.length === 0) this.#onRoundEnd(now);
  }

  #onRoundEnd(now: MonotonicMs): void {
    const { bootstrap, layoutState } = this.#deps;
    if (this.#hasSeenCluster || layoutState.layout !== null || layoutState.isChanging) return;
    const initialLayout = bootstrap.tryCreateLayout();
    if (initialLayout === null) return;
    if (bootstrap.isAuthorized) this.#adoptInitialLayout(initialLayout, now);
    else this.#deps.effectTracker.emit({ kind: 'authorize-bootstrap' });
  }

  #adoptInitialLayout(initialLayout: Layout, now: MonotonicMs): void {
    const { effectTracker, layoutState, options } = this.#deps;
    layoutState.adoptIfNewer(initialLayout, options.self.nodeId);
    layoutState.runAfterAdoption(() => {
      for (const { nodeId, advertise } of initialLayout.members) {
        if (nodeId === options.self.nodeId) continue;
        effectTracker.request<'layout-announce'>(
          { nodeId, advertise },
          { kind: 'layout-announce', layout: initialLayout },
          options.times.requestTimeoutMs,
          () => undefined,
        );
      }
    }, now);
  }

  #onSeedReply(address: string, reply: WhoAreYouReply): void {
    const { bootstrap, layoutState, options } = this.#deps;
    if (reply.from.nodeId === options.self.nodeId) {
      this.#selfAlias = address;
      return;
    }
    if (reply.state === 'empty' || reply.clusterId === null) {
      this.#deps.metrics.recordJoinAttempt('no_ring');
      if (layoutState.layout === null) bootstrap.recordEmptyReply(address, reply);
      return;
    }
    this.#hasSeenCluster = true;
    if (this.hasFoundCluster) return;
    if (layoutState.layout !== null && this.#resolveWithExistingLayout(layoutState.layout, reply)) return;
    if (this.#reportAddressProblem(address, describeLoopbackProblem(options.self, reply.from, address))) return;
    this.#findSuccessor({ advertise: address, nodeId: reply.from.nodeId });
  }

  /**
   * Handles a seed's reply when this node already has a layout. Returns false if this node was removed from the seed's
   * cluster and must rejoin it.
   */
  #resolveWithExistingLayout(layout: Layout, reply: WhoAreYouReply): boolean {
    const { effectTracker, layoutState, metrics } = this.#deps;
    if (reply.clusterId === layout.clusterId) {
      if (!layoutState.isMember) return false;
      this.#task = null;
      metrics.recordJoinAttempt('ok');
      effectTracker.emit({ kind: 'joined' });
      return true;
    }
    this.#onForeignCluster(reply.from.name);
    return true;
  }

  /**
   * Handles a seed that is in another cluster. If the join command allows it and this node's cluster is an empty single
   * node, abandons that cluster.
   */
  #onForeignCluster(address: string): void {
    const { layoutState } = this.#deps;
    const { layout } = layoutState;
    this.#hasSeenCluster = true;
    if (
      layout === null ||
      layoutState.isChanging ||
      this.#task === null ||
      this.#task.ifAlreadyMember === 'keep-cluster'
    )
      return;
    const isSingleNodeCluster =
      layoutState.isMember &&
      layout.members.length === 1 &&
      layout.phase === 'stable' &&
      layoutState.slot.accepted === null;
    if (this.#task.ifAlreadyMember === 'require-same-cluster' || !isSingleNodeCluster)
      this.#fail('DHT_ERR_CONFLICT', `this node is already in a cluster, and ${address} is in another cluster`);
    else
      layoutState.abandon(layout, () => {
        this.#fail('DHT_ERR_CONFLICT', `this node's cluster holds objects, and ${address} is in another cluster`);
      });
  }

  /** Returns whether there is a problem. The join keeps retrying, because the fix may be a restart of the seed. */
  #reportAddressProblem(seed: string, problem: string | null): boolean {
    if (problem === null) return false;
    const detail = `cannot join through ${seed}: ${problem}`;
    if (this.#addressProblem === null)
      this.#deps.effectTracker.emit({
        kind: 'log',
        level: 'warn',
        message: 'Cannot join through this seed',
        fields: { detail },
      });
    this.#addressProblem = detail;
    return true;
  }

  #findSuccessor(seed: PeerTarget): void {
    const { bootstrap, effectTracker, options } = this.#deps;
    const address = parseAddress(options.self.name);
    if (address === null) return;
    const position = computeNodeKey(address, options.ring.keyBits);
    effectTracker.request<'find-successor'>(
      seed,
      { kind: 'find-successor', position, hops: 0 },
      options.times.requestTimeoutMs,
      (result, now) => {
        if (result.kind === 'none') this.#deps.metrics.recordJoinAttempt('unreachable');
        if (result.kind === 'none' || this.#task === null || this.#contact !== null) return;
        const { node } = result.reply;
        if (this.#reportAddressProblem(seed.advertise, describeNameConflict(options.self, node))) return;
        this.#addressProblem = null;
        const target = bootstrap.isSelf(node.advertise) || bootstrap.isSelf(node.name) ? seed : node;
        this.#contact = { target, seed, expiresAt: plusMs(now, options.times.joinContactTimeoutMs) };
        this.#nextAttemptAt = plusMs(now, options.times.retryMs);
        this.#sendJoin(this.#contact);
      },
    );
  }

  // ------------------------------------------------------------------------------------------------- join requests

  #sendJoin(contact: JoinContact): void {
    if (this.#isWithdrawn) return;
    const { effectTracker, metrics, options, failureDetector } = this.#deps;
    const { self, zone, machine, weight, weightRequest, ring, times } = options;
    failureDetector.ping(contact.target, () => undefined);
    effectTracker.request<'join'>(
      contact.target,
      {
        kind: 'join',
        node: self,
        zone,
        machine,
        weight,
        keyBits: ring.keyBits,
        ...(weightRequest && { weightRequest }),
      },
      times.requestTimeoutMs,
      (result) => {
        if (this.#contact !== contact || this.#task === null) return;
        if (result.kind === 'none') {
          metrics.recordJoinAttempt('unreachable');
          this.#obstacle = '';
          this.#contact = contact.target.nodeId === contact.seed.nodeId ? null : { ...contact, target: contact.seed };
          return;
        }
        switch (result.reply.state) {
          case 'accepted':
            this.#recordObstacle(result.reply.detail);
            return;
          case 'member':
            this.#fetchLayout(contact);
            return;
          case 'rejected':
            metrics.recordJoinAttempt('rejected');
            this.#fail('DHT_ERR_CONFLICT', result.reply.detail);
            return;
        }
      },
    );
  }

  #recordObstacle(detail: string): void {
    // The figures change with every write.
    const omitFigures = (text: string): string => text.replaceAll(/[\d.]+/g, '');
    if (detail !== '' && omitFigures(detail) !== omitFigures(this.#obstacle))
      this.#deps.effectTracker.emit({ kind: 'log', level: 'warn', message: 'Join postponed', fields: { detail } });
    this.#obstacle = detail;
  }

  #fetchLayout(contact: JoinContact): void {
    const { effectTracker, layoutState, options } = this.#deps;
    effectTracker.request<'layout-fetch'>(
      contact.target,
      { kind: 'layout-fetch' },
      options.times.requestTimeoutMs,
      (result) => {
        if (result.kind !== 'reply' || result.reply.layout === null) return;
        // Once the contact has ended, this node may have reported its promise again, so the promise applies.
        layoutState.adoptIfNewer(result.reply.layout, this.#contact === contact ? options.self.nodeId : result.from);
      },
    );
  }

  // ------------------------------------------------------------------------------------------------------- helpers

  #start(task: JoinTask, now: MonotonicMs): void {
    const { layoutState } = this.#deps;
    this.#failure = null;
    this.#addressProblem = null;
    this.#contact = null;
    this.#task = task;
    this.#nextAttemptAt = now;
    if (layoutState.layout !== null && !layoutState.isMember && this.#isReplaced(layoutState.layout))
      this.#onReplaced(layoutState.layout);
  }

  /** Rejoins after being removed from the layout, unless another node has replaced this one. */
  #onRemoved(layout: Layout, now: MonotonicMs): void {
    if (this.#isReplaced(layout)) this.#onReplaced(layout);
    else if (this.#task === null) {
      this.#deps.effectTracker.emit({
        kind: 'log',
        level: 'warn',
        message: 'Node is not in the latest layout; rejoining',
        fields: { epoch: layout.epoch },
      });
      this.#start({ seeds: [], ifAlreadyMember: 'keep-cluster', deadline: null, startedAt: now }, now);
    }
  }

  #isReplaced(layout: Layout): boolean {
    const { self } = this.#deps.options;
    const replacement = findMemberWithSameName(layout, self);
    if (replacement === null || this.#isJoining) return false;
    return this.#hasBeenActiveMember || replacement.advertise !== self.advertise;
  }

  /** Whether this node is a member and a majority of voters is at its epoch, which rules out a stale layout. */
  #isActiveMember(): boolean {
    const {
      layoutState: { layout },
      options: { self },
      table,
    } = this.#deps;
    if (layout === null || findMember(layout, self.nodeId)?.state !== 'member') return false;
    return isMajority(
      layout.voters,
      (voter) => voter === self.nodeId || table.reportedEpochs.get(voter) === layout.epoch,
    );
  }

  /**
   * Queries the addresses of the last known members, accepting a reply from any node ID. All those members may have
   * been replaced while this node was offline, and any reply reveals the current epoch.
   */
  #probeKnownAddresses(now: MonotonicMs): void {
    const {
      effectTracker,
      layoutState: { layout },
      options: { self, times },
    } = this.#deps;
    if (this.#nextProbeAt !== null && !isAtOrAfter(now, this.#nextProbeAt)) return;
    const isFirst = this.#nextProbeAt === null;
    this.#nextProbeAt = plusMs(now, times.joinContactTimeoutMs);
    if (isFirst) return;
    for (const { nodeId, advertise } of layout?.members.slice(0, MAX_KNOWN_MEMBERS) ?? []) {
      if (nodeId !== self.nodeId)
        effectTracker.request<'who-are-you'>(
          { advertise, nodeId: null },
          { kind: 'who-are-you', from: self },
          times.requestTimeoutMs,
          () => undefined,
        );
    }
  }

  #onReplaced(layout: Layout): void {
    const detail = describeReplacement(layout, this.#deps.options.self);
    this.#deps.effectTracker.emit({
      kind: 'log',
      level: 'warn',
      message: 'Node was replaced by another node with the same name',
      fields: { detail },
    });
    this.#fail('DHT_ERR_CONFLICT', detail);
  }

  #listKnownMembers(): readonly string[] {
    const { layoutState } = this.#deps;
    if (layoutState.layout === null || layoutState.isMember) return [];
    return layoutState.layout.members.slice(0, MAX_KNOWN_MEMBERS).map((member) => member.advertise);
  }

  #fail(code: ErrorCode, detail: string): void {
    this.stop();
    this.#failure = detail;
    this.#deps.effectTracker.emit({ kind: 'join-failed', code, detail });
  }
}

/** Returns the member that has this node's name but a different nodeId. */
export function findMemberWithSameName(layout: Layout, self: NodeRef): NodeRef | null {
  return layout.members.find((member) => member.name === self.name && member.nodeId !== self.nodeId) ?? null;
}

/** Explains that this node was replaced and how to fix it. */
export function describeReplacement(layout: Layout, self: NodeRef): string {
  const other = findMemberWithSameName(layout, self);
  const location = other === null || other.advertise === self.advertise ? '' : ` (at ${other.advertise})`;
  return (
    `another node took over this name${location}. Give each node a unique name, or stop the other node and restart ` +
    'this one'
  );
}
