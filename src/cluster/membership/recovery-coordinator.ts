/**
 * Coordinates an operator-requested forced recovery so that all survivors adopt the same layout.
 *
 * ```
 *   requested --needed, loss accepted--> preparing --all promised--> adopting --all adopted--> recovered
 *       |                                   |  rejection, timeout       |
 *       v                                   v  or newer layout          v  timeout
 *    rejected                            rejected                    unknown (check dht status)
 * ```
 * There is no majority, so all survivors must agree on the current layout and on which members are down. Concurrent
 * recoveries cannot create two clusters: a survivor adopts only the layout of its latest promised ballot, and the
 * coordinator adopts last. Promises need not be persisted, because a restarted node has none and rejects the adoption.
 * After promising, a node abstains from layout votes for a while, so that a vote cannot race the recovery.
 *
 * A partition is indistinguishable from node loss. Recovering both sides creates a permanent fork (layout/lineage.ts),
 * which fork-detector.ts detects.
 * Source: protocol L12; [PaxosSimple] "Choosing a Value", with all survivors as the only quorum.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import { compareBallots } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout, LayoutMember } from '../../common/domain/cluster/layout.ts';
import { MAX_RECOVERIES } from '../../common/domain/limits.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { assessRecovery, describeRecoveryCost, buildRecoveryLayout, drawRecoveryEpoch } from '../layout/recovery.ts';
import type { Random } from '../../common/ports/random.ts';
import type { NodeRef, PeerReply, RecoverAdoptRequest, RecoverPrepareRequest } from '../../rpc/protocol/message.ts';
import { findMember } from '../ring/placement.ts';
import type { EffectTracker } from './effect-tracker.ts';
import type { LayoutState } from './layout-state.ts';
import type { MemberTable } from './member-table.ts';
import type { MembershipTimes } from './membership-options.ts';

export interface RecoveryCoordinatorDeps {
  readonly self: NodeRef;
  readonly effectTracker: EffectTracker;
  readonly layoutState: LayoutState;
  readonly table: MemberTable;
  readonly random: Random;
  readonly times: MembershipTimes;
  readonly rules: Rules;
  readonly isUp: (nodeId: NodeId) => boolean;
}

interface Attempt {
  readonly layout: Layout;
  readonly lostIds: ReadonlySet<NodeId>;
  readonly ballot: Ballot;
  readonly otherSurvivors: readonly LayoutMember[];
  readonly atMs: number;
  readonly startedAt: MonotonicMs;
  hasPendingVote: boolean;
  pendingReplies: number;
}

export class RecoveryCoordinator {
  readonly #deps: RecoveryCoordinatorDeps;
  #attempt: Attempt | null = null;
  #lastRound = 0;
  /**
   * The latest recovery ballot that this node has promised, possibly its own. A recovery ballot's `hlc` field holds a
   * round number, not a timestamp.
   */
  #promise: { readonly ballot: Ballot; readonly at: MonotonicMs } | null = null;

  constructor(deps: RecoveryCoordinatorDeps) {
    this.#deps = deps;
  }

  /** Whether layout voting is suspended because a recovery may still complete. */
  isVotingSuspended(now: MonotonicMs): boolean {
    return this.#promise !== null && elapsedMs(this.#promise.at, now) < this.#deps.times.recoveryVoteBlockMs;
  }

  onLayoutChanged(): void {
    this.#promise = null;
  }

  // --------------------------------------------------------------------------------------------------- coordinator

  begin(acceptDataLoss: boolean, atMs: number, now: MonotonicMs): void {
    const { layoutState, self, table } = this.#deps;
    const { layout } = layoutState;
    if (layout === null || layoutState.isChanging || findMember(layout, self.nodeId) === undefined)
      return this.#reject('this node is not a cluster member, or is currently adopting a layout');
    if (this.#attempt !== null) return this.#reject('a recovery is in progress');
    const lostIds = new Set(
      layout.members.map((member) => member.nodeId).filter((nodeId) => table.getState(nodeId) === 'down'),
    );
    const { isNeeded, hasVoterQuorum } = assessRecovery(layout, lostIds);
    if (!isNeeded) {
      const unconfirmed = layout.members
        .filter((member) => !lostIds.has(member.nodeId) && !this.#deps.isUp(member.nodeId))
        .map((member) => member.name);
      const retryHint =
        unconfirmed.length === 0 ? '' : ` ${unconfirmed.join(', ')} is not yet confirmed down; retry in a minute.`;
      return this.#reject(`nothing to recover: the voters and every token range have a live majority.${retryHint}`);
    }
    if (layout.recoveries.length >= MAX_RECOVERIES)
      return this.#reject(`this cluster has reached the limit of ${MAX_RECOVERIES} recoveries; create a new cluster`);
    if (!acceptDataLoss) {
      const cost = describeRecoveryCost(layout, lostIds);
      return this.#reject(`nothing was changed, because --accept-data-loss (acceptDataLoss) is missing. ${cost}`);
    }
    const others = layout.members.filter((member) => !lostIds.has(member.nodeId) && member.nodeId !== self.nodeId);
    this.#lastRound += 1;
    const ballot: Ballot = {
      epoch: layout.epoch + 1,
      hlc: Math.max(this.#lastRound, (this.#promise?.ballot.hlc ?? 0) + 1),
      nodeId: self.nodeId,
    };
    this.#lastRound = ballot.hlc;
    this.#promise = { ballot, at: now };
    const hasPendingVote = hasVoterQuorum && layoutState.slot.accepted !== null;
    const attempt: Attempt = {
      layout,
      lostIds,
      ballot,
      otherSurvivors: others,
      atMs,
      startedAt: now,
      hasPendingVote,
      pendingReplies: others.length,
    };
    this.#attempt = attempt;
    this.#log('Recovery started', attempt);
    if (others.length === 0) return this.#onPrepared(attempt, now);
    for (const member of others) this.#prepare(attempt, member, hasVoterQuorum);
  }

  #prepare(attempt: Attempt, member: LayoutMember, hasVoterQuorum: boolean): void {
    const { effectTracker, layoutState, times } = this.#deps;
    const request: RecoverPrepareRequest = {
      kind: 'recover-prepare',
      layout: attempt.layout,
      ballot: attempt.ballot,
      lost: [...attempt.lostIds],
    };
    effectTracker.request<'recover-prepare'>(member, request, times.recoveryTimeoutMs, (result, now) => {
      if (this.#attempt !== attempt) return;
      if (result.kind === 'none') return this.#reject(`${member.name} is up but did not agree: ${result.detail}`);
      if (result.reply.kind === 'layout-reply') {
        if (result.reply.layout !== null) layoutState.adoptIfNewer(result.reply.layout, result.from);
        return this.#reject(`${member.name} has a different layout; retry in a few seconds`);
      }
      if (result.reply.state === 'rejected') return this.#reject(`${member.name}: ${result.reply.detail}`);
      attempt.hasPendingVote ||= hasVoterQuorum && result.reply.hasPendingVote;
      attempt.pendingReplies -= 1;
      if (attempt.pendingReplies === 0) this.#onPrepared(attempt, now);
    });
  }

  #onPrepared(attempt: Attempt, now: MonotonicMs): void {
    const { effectTracker, layoutState, random, self, times } = this.#deps;
    if (attempt.hasPendingVote) return this.#reject('a layout change is being decided; retry in a few seconds');
    if (layoutState.layout !== attempt.layout || layoutState.isChanging || !this.#isPromised(attempt.ballot, now))
      return this.#reject('the layout changed during the recovery; check dht status');
    const { layout, lostIds } = attempt;
    const lost = layout.members.filter((member) => lostIds.has(member.nodeId)).map((member) => member.advertise);
    const epoch = drawRecoveryEpoch(layout, random);
    const recoveryLayout = buildRecoveryLayout(
      layout,
      lostIds,
      { epoch, fromEpoch: layout.epoch, atMs: attempt.atMs, by: self.name, lost },
      this.#deps.rules,
    );
    attempt.pendingReplies = attempt.otherSurvivors.length;
    if (attempt.pendingReplies === 0) return this.#onDecided(attempt, recoveryLayout, now);
    for (const member of attempt.otherSurvivors) {
      const request: RecoverAdoptRequest = { kind: 'recover-adopt', layout: recoveryLayout, ballot: attempt.ballot };
      effectTracker.request<'recover-adopt'>(member, request, times.recoveryTimeoutMs, (result, at) => {
        if (this.#attempt !== attempt) return;
        if (result.kind === 'none')
          return this.#reject(
            `unknown whether ${member.name} adopted the new layout (${result.detail}); check dht status and ` +
              'retry if it shows the old layout',
          );
        if (result.reply.state === 'rejected') return this.#reject(`${member.name}: ${result.reply.detail}`);
        attempt.pendingReplies -= 1;
        if (attempt.pendingReplies === 0) this.#onDecided(attempt, recoveryLayout, at);
      });
    }
  }

  #onDecided(attempt: Attempt, recoveryLayout: Layout, now: MonotonicMs): void {
    const { effectTracker, layoutState } = this.#deps;
    if (layoutState.layout === attempt.layout && !layoutState.isChanging && !this.#isPromised(attempt.ballot, now))
      return this.#reject('this node has promised a ballot to a newer recovery');
    layoutState.adoptIfNewer(recoveryLayout, this.#deps.self.nodeId);
    const isQueued = layoutState.runAfterAdoption(() => {
      this.#attempt = null;
      if (layoutState.layout === null || layoutState.layout.epoch < recoveryLayout.epoch)
        return this.#reject('another layout was adopted first; check dht status');
      this.#log('Cluster recovered without the lost members', attempt);
      effectTracker.emit({ kind: 'recovered', layout: recoveryLayout });
    }, now);
    if (!isQueued) this.#reject('too many requests are waiting for a layout change');
  }

  #reject(detail: string): void {
    this.#attempt = null;
    this.#deps.effectTracker.emit({ kind: 'recovery-rejected', detail });
  }

  // ------------------------------------------------------------------------------------------------------ survivor

  servePrepare(id: number, from: NodeId, request: RecoverPrepareRequest, now: MonotonicMs): void {
    const { effectTracker, layoutState } = this.#deps;
    layoutState.adoptIfNewer(request.layout, from);
    const isQueued = layoutState.runAfterAdoption((at) => {
      const reply = this.#tryPromise(request, at);
      effectTracker.afterWrites(() => {
        effectTracker.emit({ kind: 'reply', id, reply });
      }, at);
    }, now);
    if (!isQueued)
      effectTracker.emit({
        kind: 'reply',
        id,
        reply: {
          kind: 'fault',
          code: 'DHT_ERR_OVERLOADED',
          detail: 'too many requests are waiting for a layout change',
        },
      });
  }

  #tryPromise(request: RecoverPrepareRequest, now: MonotonicMs): PeerReply {
    const { isUp, layoutState, table } = this.#deps;
    const { layout } = layoutState;
    if (layout === null || !isSameLayout(layout, request.layout)) return { kind: 'layout-reply', layout };
    const reject = (detail: string): PeerReply => ({
      kind: 'recover-prepare-reply',
      state: 'rejected',
      hasPendingVote: false,
      detail,
    });
    const reachableId = request.lost.find((nodeId) => isUp(nodeId));
    if (reachableId !== undefined)
      return reject(`${table.getNodeRef(reachableId)?.name ?? reachableId} is still reachable`);
    if (this.#promise !== null && compareBallots(request.ballot, this.#promise.ballot) <= 0)
      return reject('another recovery is in progress; check dht status');
    this.#promise = { ballot: request.ballot, at: now };
    return {
      kind: 'recover-prepare-reply',
      state: 'promised',
      hasPendingVote: layoutState.slot.accepted !== null,
      detail: '',
    };
  }

  /** Handles recover-adopt. Replies once the layout is durable. */
  serveAdopt(id: number, from: NodeId, request: RecoverAdoptRequest, now: MonotonicMs): void {
    const { effectTracker, layoutState } = this.#deps;
    const reject = (detail: string): void => {
      effectTracker.emit({ kind: 'reply', id, reply: { kind: 'recover-adopt-reply', state: 'rejected', detail } });
    };
    const { layout } = layoutState;
    const isAlreadyAdopted = layout !== null && isSameLayout(layout, request.layout);
    const matchesPromise =
      layout !== null &&
      !layoutState.isChanging &&
      request.layout.recoveries.at(-1)?.fromEpoch === layout.epoch &&
      this.#isPromised(request.ballot, now);
    if (!isAlreadyAdopted && !matchesPromise) return reject('no matching recovery promise');
    layoutState.adoptIfNewer(request.layout, from);
    const isQueued = layoutState.runAfterAdoption(() => {
      if ((layoutState.layout?.epoch ?? 0) >= request.layout.epoch)
        effectTracker.emit({ kind: 'reply', id, reply: { kind: 'recover-adopt-reply', state: 'adopted', detail: '' } });
      else reject('the layout was not adopted');
    }, now);
    if (!isQueued) reject('too many requests are waiting for a layout change');
  }

  #isPromised(ballot: Ballot, now: MonotonicMs): boolean {
    return this.#promise !== null && compareBallots(ballot, this.#promise.ballot) === 0 && this.isVotingSuspended(now);
  }

  #log(message: string, { layout, lostIds, otherSurvivors: others, ballot }: Attempt): void {
    const getName = (nodeId: NodeId): string => findMember(layout, nodeId)?.name ?? nodeId;
    this.#deps.effectTracker.emit({
      kind: 'log',
      level: 'warn',
      message,
      fields: {
        fromEpoch: layout.epoch,
        round: ballot.hlc,
        lost: [...lostIds].map(getName).join(', '),
        survivors: [this.#deps.self.name, ...others.map((member) => member.name)].join(', '),
      },
    });
  }
}

function isSameLayout(a: Layout, b: Layout): boolean {
  return a.clusterId === b.clusterId && a.epoch === b.epoch && a.recoveries.length === b.recoveries.length;
}
