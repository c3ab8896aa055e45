/**
 * Pending calls and the single timer that enforces their deadlines.
 *
 * The state of a call determines what a failure means. While it is `waiting`, the request has not left this node
 * (`not-sent`). Once it is `sent`, the outcome is unknown (`no-reply`).
 *
 * The timer is set for the earliest deadline and is not rescheduled when calls settle. Timeouts are far longer than
 * typical latencies, so it fires about once per timeout period instead of once per call.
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
  number: number;
  readonly request: PeerRequest;
  /** The expected ID of the remote node. Null accepts any node. */
  readonly nodeId: NodeId | null;
  readonly startedAt: MonotonicMs;
  readonly deadlineAt: MonotonicMs;
  state: 'waiting' | 'sent' | 'settled';
  /** Removes the call from the queue or connection that currently holds it. */
  release: (isExpired: boolean) => void;
  readonly resolve: (outcome: CallOutcome<RequestKind>) => void;
}

export interface CallDeadlinesDeps {
  readonly clock: Clock;
  readonly meters: PeerMeters;
}

const NOOP = (): void => {};

export class CallDeadlines {
  readonly #deps: CallDeadlinesDeps;
  readonly #open = new SlotMap<PendingCall>();
  #timer: Timer | null = null;
  #timerAt: number = Infinity;

  constructor(deps: CallDeadlinesDeps) {
    this.#deps = deps;
  }

  open(
    request: PeerRequest,
    nodeId: NodeId | null,
    timeoutMs: number,
    resolve: (outcome: CallOutcome<RequestKind>) => void,
  ): PendingCall {
    const startedAt = this.#deps.clock.monotonicNow();
    const call: PendingCall = {
      number: 0,
      request,
      nodeId,
      startedAt,
      deadlineAt: plusMs(startedAt, timeoutMs),
      state: 'waiting',
      release: NOOP,
      resolve,
    };
    call.number = this.#open.add(call);
    this.#deps.meters.callsInFlight++;
    if (call.deadlineAt < this.#timerAt) this.#arm(call.deadlineAt);
    return call;
  }

  /** Settles the call. Has no effect if it is already settled. */
  settle(call: PendingCall, outcome: CallOutcome<RequestKind>): void {
    if (call.state === 'settled') return;
    call.state = 'settled';
    const { clock, meters } = this.#deps;
    this.#open.delete(call.number);
    meters.callsInFlight--;
    meters.recordCall(call.request.kind, outcome, elapsedMs(call.startedAt, clock.monotonicNow()));
    call.resolve(outcome);
  }

  /** Fails the call as `not-sent` or `no-reply`, depending on its state. */
  fail(call: PendingCall, detail: string): void {
    this.settle(call, { kind: call.state === 'waiting' ? 'not-sent' : 'no-reply', detail });
  }

  /** Returns the remaining time to send with the request, in whole milliseconds and at least 1. */
  remainingMs(call: PendingCall): number {
    return Math.max(1, Math.floor(elapsedMs(this.#deps.clock.monotonicNow(), call.deadlineAt)));
  }

  stop(): void {
    this.#timer?.cancel();
    for (const call of this.#open.values()) this.#expire(call, 'the node is stopping');
  }

  #arm(at: number): void {
    this.#timer?.cancel();
    this.#timerAt = at;
    this.#timer = this.#deps.clock.after(Math.max(0, at - this.#deps.clock.monotonicNow()), () => {
      this.#sweep();
    });
  }

  #sweep(): void {
    this.#timer = null;
    this.#timerAt = Infinity;
    const now = this.#deps.clock.monotonicNow();
    const expired: PendingCall[] = [];
    let earliest = Infinity;
    for (const call of this.#open.values()) {
      if (call.deadlineAt <= now) expired.push(call);
      else if (call.deadlineAt < earliest) earliest = call.deadlineAt;
    }
    if (earliest < Infinity) this.#arm(earliest);
    for (const call of expired) this.#expire(call, 'timed out');
  }

  #expire(call: PendingCall, detail: string): void {
    if (call.state === 'settled') return;
    call.release(true);
    this.fail(call, detail);
  }
}
