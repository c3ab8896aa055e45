/**
 * Compares this node's clock with its peers'. Results are offsets from the monotonic clock, so a jump of the local wall
 * clock between two rounds changes nothing. Clocks of different rounds are never combined: each of them may have been
 * the only wrong one at its time. Source: protocol#time.
 */
import { SOLE_MEMBER_TICK_MS } from '../../../cluster/membership/membership-options.ts';
import {
  getSkewMs,
  judgeClocks,
  selectWitnesses,
  type ClockOffset,
  type ClockVerdict,
} from '../../../cluster/ring/clock-quorum.ts';
import type { ClusterView, ViewSource } from '../../../cluster/ring/cluster-view.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { ConfirmedMs, WallMs } from '../../../common/domain/instant.ts';
import type { LayoutMember } from '../../../common/domain/cluster/layout.ts';
import { alignDelay, type Clock, type Timer } from '../../../common/ports/clock.ts';
import { NO_CONFIRMED_TIME, type ClusterTime } from '../../../common/ports/cluster-time.ts';
import type { Log } from '../../../common/ports/log.ts';
import { getReply, type PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { TimeReply } from '../../../rpc/protocol/message.ts';
import { MIN_WARNING_SKEW_MS } from '../../status/health/clock-report.ts';

export interface ClockMonitorDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly caller: PeerCaller;
  readonly views: Pick<ViewSource, 'current' | 'isQuietSince'>;
}

interface Round {
  /** Monotonic milliseconds, like every `at` in this file. */
  readonly at: number;
  readonly epoch: number;
  readonly local: ClockOffset;
  /** Whether writes wait for this round, because no other clock was known or the local one had jumped. */
  readonly isAwaited: boolean;
  phase: 'sampling' | 'finished';
  /** Resolves, and becomes null, when the round finds an agreement, has heard the reachable peers, or times out. */
  firstResult: Promise<void> | null;
}

/** The next tick. A layout change cuts the long one of a `sole-member` short. */
type Schedule = { readonly kind: 'stopped' } | { readonly kind: 'sole-member' | 'regular'; readonly timer: Timer };

/** What is known about the clock of a cluster that has only one. `unused` if it has several, or before a verdict. */
type SingleClock =
  | { readonly kind: 'unused' }
  | { readonly kind: 'trusted'; readonly trustedOffset: number }
  /** The clock has jumped to `offset`, which is held back. */
  | { readonly kind: 'jumped'; readonly trustedOffset: number; readonly offset: number; readonly at: number };

interface Reading {
  readonly offset: ClockOffset;
  /** The last agreement that the witness knows. */
  readonly agreed: ClockOffset | null;
}

const TICK_MS = 1_000;
const ROUND_INTERVAL_MS = 10_000;
/** The members of a quiet host have only one clock. With a tick added, this must stay below CONFIRMATION_TTL_MS. */
const QUIET_ROUND_INTERVAL_MS = 35_000;
/** The interval after a round in which no majority agreed. */
const RETRY_INTERVAL_MS = 2_000;
/** The interval while writes arrive and no other clock is known. */
const BLIND_INTERVAL_MS = 100;
const CALL_TIMEOUT_MS = 2_000;
const MAX_WRITE_WAIT_MS = 500;
/** How long a confirmation outlasts the majority that gave it. */
const CONFIRMATION_TTL_MS = 60_000;
/** With only one clock, a jump above MAX_UNHELD_JUMP_MS is trusted once it has lasted this long. */
export const JUMP_HOLD_MS = 15 * 60_000;
const MAX_UNHELD_JUMP_MS = 60_000;

export class ClockMonitor implements ClusterTime {
  readonly #deps: ClockMonitorDeps;
  #schedule: Schedule = { kind: 'stopped' };
  #isSkewed = false;
  #roundCount = 0;
  #last: Round | null = null;
  #isAgreed = false;
  #confirmed: { readonly at: number; readonly offset: number } | null = null;
  /** The last offset on which a majority agreed, for as long as some clock still shows it. */
  #agreed: ClockOffset | null = null;
  /** The peers' clocks that replied in the last round. */
  #peers: readonly ClockOffset[] = [];
  /** The peers whose reply to another request has started a round, since a peer's clock was last known. */
  readonly #prompts = new Map<NodeId, Promise<void> | null>();
  #singleClock: SingleClock = { kind: 'unused' };

  constructor(deps: ClockMonitorDeps) {
    this.#deps = deps;
  }

  start(): void {
    const { clock, views } = this.#deps;
    const isQuiet = this.#isAgreed && views.isQuietSince?.(clock.monotonicNow()) === true;
    const intervalMs = isQuiet ? QUIET_ROUND_INTERVAL_MS : ROUND_INTERVAL_MS;
    this.#logNewSkew();
    // A sole member's tick is as long as a round, and may fire a moment early.
    this.#sampleIfDue(this.#isAgreed && this.#schedule.kind !== 'sole-member' ? intervalMs : RETRY_INTERVAL_MS);
    const isAlone = views.current()?.layout.members.length === 1;
    const delayMs = isAlone || isQuiet ? SOLE_MEMBER_TICK_MS : TICK_MS;
    const timer = clock.after(alignDelay(clock, delayMs), () => this.start());
    this.#schedule = { kind: isAlone ? 'sole-member' : 'regular', timer };
  }

  /** The first peer must not have to wait for the long tick of a sole member. */
  onLayout(): void {
    if (this.#schedule.kind !== 'sole-member') return;
    this.stop();
    this.#schedule = { kind: 'regular', timer: this.#deps.clock.after(TICK_MS, () => this.start()) };
  }

  stop(): void {
    if (this.#schedule.kind !== 'stopped') this.#schedule.timer.cancel();
    this.#schedule = { kind: 'stopped' };
  }

  getConfirmed(): ConfirmedMs {
    const now = this.#deps.clock.monotonicNow();
    if (this.#confirmed === null || now - this.#confirmed.at > CONFIRMATION_TTL_MS) return NO_CONFIRMED_TIME;
    return Math.floor(now + this.#confirmed.offset) as ConfirmedMs;
  }

  getTimestamp(): WallMs {
    if (this.#agreed !== null) return this.getEstimate();
    const latest = this.#peers.reduce((a, b) => (b.low > a.low ? b : a), this.#readLocal());
    return this.#correct(latest);
  }

  getEstimate(): WallMs {
    return this.#agreed === null ? this.#deps.clock.wallNow() : this.#correct(this.#agreed);
  }

  waitForSample(): Promise<void> | null {
    const isBlind = this.#isBlind();
    if (isBlind || this.#hasJumped()) this.#sampleIfDue(BLIND_INTERVAL_MS);
    if (isBlind) return this.#last?.firstResult ?? Promise.resolve();
    return this.#last?.isAwaited === true ? this.#last.firstResult : null;
  }

  /**
   * Returns a caller that, while no other clock is known, holds a peer's first reply until a new round has asked that
   * peer. Otherwise a write that was waiting for its quorum to return would be dated by the local clock.
   */
  wrapCaller(caller: PeerCaller): PeerCaller {
    return {
      call: (target, request, timeoutMs) => {
        const call = caller.call(target, request, timeoutMs);
        if (this.#agreed !== null || target.nodeId === this.#deps.views.current()?.self) return call;
        return call.then(async (outcome) => {
          if (outcome.kind === 'reply' && this.#isBlind()) await this.#promptRound(outcome.from);
          return outcome;
        });
      },
    };
  }

  /** Serves a peer's round. */
  buildReply(): TimeReply {
    const wallMs = Math.max(0, Math.floor(this.#deps.clock.wallNow()));
    return { kind: 'time-reply', wallMs, agreedMs: Math.max(0, Math.floor(this.#getAgreedTime())) };
  }

  /**
   * Milliseconds by which the local clock is ahead of the majority (negative: behind), or 0 within the tolerance.
   * Without a majority, the largest difference from a peer. With only one clock, the jump that is being held back.
   */
  get skewMs(): number {
    const local = this.#readLocal();
    const single = this.#singleClock;
    if (single.kind === 'jumped') return Math.round(single.offset - single.trustedOffset);
    const skews = (this.#agreed === null ? this.#peers : [this.#agreed]).map((offset) => getSkewMs(local, offset));
    return Math.round(skews.reduce((a, b) => (Math.abs(b) > Math.abs(a) ? b : a), 0));
  }

  /** The status warning disappears once the clock is corrected or trusted, so only the log keeps a trace of it. */
  #logNewSkew(): void {
    const { skewMs } = this;
    const isSkewed = Math.abs(skewMs) >= MIN_WARNING_SKEW_MS;
    if (isSkewed && !this.#isSkewed) this.#deps.log.warn('Clock skew detected; check time synchronization', { skewMs });
    this.#isSkewed = isSkewed;
  }

  /** Returns 0 if no agreement is known. While a jump is held back, the agreement from before it still applies. */
  #getAgreedTime(): number {
    const single = this.#singleClock;
    if (single.kind === 'jumped') return this.#deps.clock.monotonicNow() + single.trustedOffset;
    return this.#agreed === null ? 0 : this.getEstimate();
  }

  #correct(reference: ClockOffset): WallMs {
    const { clock } = this.#deps;
    const [wallMs, now] = [clock.wallNow(), clock.monotonicNow()];
    const isRight = getSkewMs({ low: wallMs - now, high: wallMs - now }, reference) === 0;
    return isRight ? wallMs : (Math.floor(now + reference.high) as WallMs);
  }

  #readLocal(): ClockOffset {
    const { clock } = this.#deps;
    const before = clock.monotonicNow();
    const wallMs = clock.wallNow();
    return { low: wallMs - clock.monotonicNow(), high: wallMs - before };
  }

  #isBlind(): boolean {
    return this.#agreed === null && this.#peers.length === 0 && this.#deps.views.current()?.layout.members.length !== 1;
  }

  #hasJumped(): boolean {
    return this.#last !== null && getSkewMs(this.#readLocal(), this.#last.local) !== 0;
  }

  #sampleIfDue(intervalMs: number): void {
    const { clock, views } = this.#deps;
    const view = views.current();
    if (view === null || this.#last?.phase === 'sampling') return;
    const [last, at, hasJumped] = [this.#last, clock.monotonicNow(), this.#hasJumped()];
    const { epoch } = view.layout;
    // A small cluster's majority changes with every member.
    const isResized = epoch !== last?.epoch && this.#peers.length < 2;
    if (last !== null && at - last.at < intervalMs && !hasJumped && !isResized) return;
    this.#startRound(view);
  }

  async #promptRound(peer: NodeId): Promise<void> {
    const view = this.#deps.views.current();
    if (view === null) return;
    if (!this.#prompts.has(peer)) {
      // The current round may have given up on the peer, and gossip may not have noticed its return.
      this.#startRound({ ...view, unreachable: view.unreachable.difference(new Set([peer])) });
      this.#prompts.set(peer, this.#last?.firstResult ?? null);
    }
    await this.#prompts.get(peer);
  }

  #startRound(view: ClusterView): void {
    const { clock } = this.#deps;
    const isAwaited = this.#hasJumped() || this.#isBlind();
    const { promise, resolve } = Promise.withResolvers<void>();
    const start = { at: clock.monotonicNow(), epoch: view.layout.epoch, isAwaited, local: this.#readLocal() };
    const round: Round = { ...start, phase: 'sampling', firstResult: promise };
    const release = (): void => {
      timer.cancel();
      round.firstResult = null;
      resolve();
    };
    const timer = clock.after(MAX_WRITE_WAIT_MS, release);
    this.#last = round;
    void this.#sample(round, view, release).then(release);
  }

  async #sample(round: Round, view: ClusterView, release: () => void): Promise<void> {
    const witnesses = selectWitnesses(view, this.#roundCount++);
    const offsets: ClockOffset[] = [];
    const agreements: ClockOffset[] = [];
    const local = this.#readLocal();
    const listPeers = (): ClockOffset[] => offsets.filter((offset) => offset !== local);
    const pending = new Set(witnesses.filter(({ nodeId }) => nodeId !== view.self && !view.unreachable.has(nodeId)));
    const record = ({ offset, agreed }: Reading): void => {
      offsets.push(offset);
      if (agreed !== null) agreements.push(agreed);
      if (offset !== local) this.#peers = listPeers();
      // After a restart, only a peer knows which of two clocks has left the agreement.
      if (agreed !== null && offsets.some((other) => getSkewMs(other, agreed) === 0)) this.#agreed ??= agreed;
      this.#isAgreed = this.#applyVerdict(view, judgeClocks(offsets, witnesses.length), agreements);
    };
    this.#isAgreed = false;
    await Promise.all(
      witnesses.map(async (witness) => {
        const reading = witness.nodeId === view.self ? { offset: local, agreed: null } : await this.#readPeer(witness);
        if (reading !== null) record(reading);
        // A peer that is down must not delay writes, even if the others are silent or disagree.
        if (this.#isAgreed || (pending.delete(witness) && pending.size === 0)) release();
      }),
    );
    if (round !== this.#last) return;
    if (this.#peers.length > 0) this.#prompts.clear();
    const agreed = this.#agreed;
    if (agreed !== null && offsets.length > 1 && offsets.every((offset) => getSkewMs(offset, agreed) !== 0))
      this.#agreed = null;
    this.#peers = listPeers();
    round.phase = 'finished';
  }

  /**
   * Returns whether a majority agrees.
   *
   * @param agreements - The last agreements that the round's witnesses know.
   */
  #applyVerdict(view: ClusterView, verdict: ClockVerdict | null, agreements: readonly ClockOffset[]): boolean {
    const { members } = view.layout;
    if (verdict === null) return false;
    const at = this.#deps.clock.monotonicNow();
    const isAlone = members.length === 1;
    const hasOneClock = isAlone || members.every(({ machine }) => machine !== '' && machine === members[0]?.machine);
    const { earliest } = verdict;
    const previous = this.#singleClock.kind === 'unused' ? inheritSingleClock(agreements) : this.#singleClock;
    const single: SingleClock = hasOneClock ? observeSingleClock(previous, earliest, at) : { kind: 'unused' };
    this.#singleClock = single;
    // During a jump, the earlier time is the safer one.
    this.#confirmed = { at, offset: single.kind === 'jumped' ? Math.min(earliest, single.trustedOffset) : earliest };
    if (verdict.agreed === null) return false;
    // A node's agreement with itself must not outweigh the first peer that joins.
    this.#agreed = isAlone ? null : verdict.agreed;
    return true;
  }

  /** Returns null if the peer does not reply. */
  async #readPeer({ nodeId, advertise }: LayoutMember): Promise<Reading | null> {
    const { clock, caller } = this.#deps;
    const sentAt = clock.monotonicNow();
    const outcome = await caller.call<'time'>({ nodeId, advertise }, { kind: 'time' }, CALL_TIMEOUT_MS);
    const reply = getReply(outcome, 'time-reply');
    if (reply === null) return null;
    const toOffset = (ms: number): ClockOffset => ({ low: ms - clock.monotonicNow(), high: ms - sentAt });
    return { offset: toOffset(reply.wallMs), agreed: reply.agreedMs === 0 ? null : toOffset(reply.agreedMs) };
  }
}

/** A node that restarts alone must not accept a jump that the other nodes of its host are holding back. */
function inheritSingleClock(agreements: readonly ClockOffset[]): SingleClock {
  if (agreements.length === 0) return { kind: 'unused' };
  return { kind: 'trusted', trustedOffset: Math.min(...agreements.map(({ low }) => low)) };
}

/** No other host can contradict a single clock, but the monotonic clock reveals a jump. */
function observeSingleClock(previous: SingleClock, offset: number, now: number): SingleClock {
  const isNear = (other: number): boolean => Math.abs(offset - other) <= MAX_UNHELD_JUMP_MS;
  const trusted = { kind: 'trusted', trustedOffset: offset } as const;
  if (previous.kind === 'unused' || isNear(previous.trustedOffset)) return trusted;
  if (previous.kind === 'trusted' || !isNear(previous.offset))
    return { kind: 'jumped', trustedOffset: previous.trustedOffset, offset, at: now };
  return now - previous.at < JUMP_HOLD_MS ? previous : trusted;
}
