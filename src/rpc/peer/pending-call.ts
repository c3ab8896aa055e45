/**
 * Pending peer RPC calls and the single timer that enforces their deadlines.
 *
 * The state of a call determines what a failure means. While the call is `waiting`, the request has not left this node
 * (`not-sent`). Once the call is `sent`, the outcome is unknown (`no-reply`).
 *
 * The timer is set for the earliest deadline and is not rescheduled when calls complete. Timeouts are far longer than
 * typical latencies, so the timer fires about once per timeout period instead of once per call.
 */
import { elapsedMs, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { SlotMap } from '../../common/domain/slot-map.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { PeerRequest, RequestKind } from '../protocol/message.ts';
import type { CallOutcome } from './peer-caller.ts';
import type { PeerMeters } from './peer-meters.ts';

export interface PendingCall {
  /** Unique among this node's pending calls. */
  callId: number;
  readonly request: PeerRequest;
  /** The expected ID of the remote node. Null accepts any node. */
  readonly nodeId: NodeId | null;
  readonly startedAt: MonotonicMs;
  readonly deadlineAt: MonotonicMs;
  state: 'waiting' | 'sent' | 'completed';
  /** Removes the call from the queue or connection that currently holds it. */
  detach: (isExpired: boolean) => void;
  readonly resolve: (outcome: CallOutcome<RequestKind>) => void;
}

export interface CallDeadlinesDeps {
  readonly clock: Clock;
  readonly meters: PeerMeters;
}

const NOOP = (): void => {};

export class CallDeadlines {
  readonly #deps: CallDeadlinesDeps;
  readonly #pendingCalls = new SlotMap<PendingCall>();
  #timer: Timer | null = null;
  #timerDeadline: number = Infinity;

  constructor(deps: CallDeadlinesDeps) {
    this.#deps = deps;
  }

  register(
    request: PeerRequest,
    nodeId: NodeId | null,
    timeoutMs: number,
    resolve: (outcome: CallOutcome<RequestKind>) => void,
  ): PendingCall {
    const startedAt = this.#deps.clock.monotonicNow();
    const call: PendingCall = {
      callId: 0,
      request,
      nodeId,
      startedAt,
      deadlineAt: plusMs(startedAt, timeoutMs),
      state: 'waiting',
      detach: NOOP,
      resolve,
    };
    call.callId = this.#pendingCalls.add(call);
    this.#deps.meters.callsInFlight++;
    if (call.deadlineAt < this.#timerDeadline) this.#scheduleTimer(call.deadlineAt);
    return call;
  }

  /** Completes the call with the given outcome. Has no effect if the call is already complete. */
  complete(call: PendingCall, outcome: CallOutcome<RequestKind>): void {
    if (call.state === 'completed') return;
    call.state = 'completed';
    const { clock, meters } = this.#deps;
    this.#pendingCalls.delete(call.callId);
    meters.callsInFlight--;
    meters.recordCall(call.request.kind, outcome, elapsedMs(call.startedAt, clock.monotonicNow()));
    call.resolve(outcome);
  }

  /** Fails the call as `not-sent` or `no-reply`, depending on its state. */
  fail(call: PendingCall, detail: string): void {
    this.complete(call, { kind: call.state === 'waiting' ? 'not-sent' : 'no-reply', detail });
  }

  /** Returns the remaining timeout, which is sent along with the request. In whole milliseconds, and at least 1. */
  remainingMs(call: PendingCall): number {
    return Math.max(1, Math.floor(elapsedMs(this.#deps.clock.monotonicNow(), call.deadlineAt)));
  }

  stop(): void {
    this.#timer?.cancel();
    for (const call of this.#pendingCalls.values()) this.#expire(call, 'the node is stopping');
  }

  #scheduleTimer(deadline: number): void {
    this.#timer?.cancel();
    this.#timerDeadline = deadline;
    this.#timer = this.#deps.clock.after(Math.max(0, deadline - this.#deps.clock.monotonicNow()), () => {
      this.#expireOverdueCalls();
    });
  }

  #expireOverdueCalls(): void {
    this.#timer = null;
    this.#timerDeadline = Infinity;
    const now = this.#deps.clock.monotonicNow();
    const expired: PendingCall[] = [];
    let earliest = Infinity;
    for (const call of this.#pendingCalls.values()) {
      if (call.deadlineAt <= now) expired.push(call);
      else if (call.deadlineAt < earliest) earliest = call.deadlineAt;
    }
    if (earliest < Infinity) this.#scheduleTimer(earliest);
    for (const call of expired) this.#expire(call, 'timed out');
  }

  #expire(call: PendingCall, detail: string): void {
    if (call.state === 'completed') return;
    call.detach(true);
    this.fail(call, detail);
  }
}
