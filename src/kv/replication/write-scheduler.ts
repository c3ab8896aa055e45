/**
 * Orders the changes to each key, so that concurrent writers do not starve each other. A change is a single update or a
 * sequence of reads and updates. On one node, the changes to a key run one at a time, in FIFO order.
 *
 * Between nodes there is no coordination until a conflict occurs. The loser then asks the key's owner for a turn
 * (turn-queues.ts). The owner's PREPARE replies tell the other coordinators that the key is contended, and for a short
 * time they take a turn before each change. A change that cannot get a turn proceeds without one.
 * Source: protocol#hot-keys.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { getNamePosition } from '../../common/domain/cluster/hasher.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { findPartitionKey } from '../../common/domain/registers/partition.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import type { SerializedWork } from '../../common/domain/registers/register-update.ts';
import { findOwner } from '../../cluster/ring/owner.ts';
import { toTarget } from '../../cluster/ring/placement.ts';
import { getRemainingMs } from '../bodies/body-context.ts';
import type { OperationContext } from './operation-context.ts';
import { TURN_LEASE_MS } from './turn-queues.ts';

/** How long a key counts as contended after its owner last reported that. */
const CONTENTION_TTL_MS = 1_000;
const MAX_CONTENDED_KEYS = 1_024;
/** Leaves a change most of its time if the owner's queue does not advance. */
const MAX_TURN_WAIT_FRACTION = 1 / 3;
/** A queue is backlogged once its first change has used this much of its time. */
const BACKLOG_FRACTION = 1 / 3;

interface Turn {
  readonly owner: PeerTarget;
  readonly self: NodeId;
  /** Resolves once the turn is granted, or the attempt is abandoned. */
  whenSettled: Promise<void>;
  /** Null while the request is pending. */
  expiresAt: MonotonicMs | null;
}

/** The state of a key that has a change in progress on this node. */
interface KeyState {
  /** The queued changes, oldest first. */
  readonly waiters: { readonly start: () => void; readonly deadline: MonotonicMs }[];
  /** The current change, plus the updates that run as its steps. */
  runningCount: number;
  isMultiStep: boolean;
  turn: Turn | null;
}

export class WriteScheduler {
  readonly #context: OperationContext;
  readonly #maxQueueLength: number;
  readonly #keys = new Map<string, KeyState>();
  /** When each key stops counting as contended, earliest first. */
  readonly #contendedUntil = new Map<string, MonotonicMs>();

  constructor(context: OperationContext, maxQueueLength: number) {
    this.#context = context;
    this.#maxQueueLength = maxQueueLength;
  }

  /**
   * Runs `work` after the key's earlier changes. While a multi-step change runs, a single update starts immediately:
   * it may be a step of that change, which would otherwise wait for itself.
   *
   * @param work - May call `onConflict`, which resolves once this node has the turn or cannot get it.
   * @throws DhtError if the queue is full or `deadline` passes before `work` starts, or whatever `work` throws.
   */
  async run<T>(
    name: string,
    kind: 'single' | 'multi-step',
    deadline: MonotonicMs,
    work: SerializedWork<T>,
  ): Promise<T> {
    const existing = this.#keys.get(name);
    const key = existing ?? { waiters: [], runningCount: 0, isMultiStep: false, turn: null };
    const isStep = kind === 'single' && key.isMultiStep;
    if (existing === undefined) this.#keys.set(name, key);
    if (existing === undefined || isStep) key.runningCount++;
    else await this.#waitInQueue(key, deadline);
    try {
      if (!isStep && this.#isContended(name)) await this.#takeTurn(name, key, deadline);
      if (kind === 'multi-step') key.isMultiStep = true;
      return await work(() => this.#takeTurn(name, key, deadline), existing !== undefined || key.turn !== null);
    } finally {
      if (kind === 'multi-step') key.isMultiStep = false;
      if (--key.runningCount === 0) this.#startNext(name, key);
    }
  }

  /** Records an owner's report that other nodes are taking turns on the key. */
  markContended(name: string): void {
    this.#contendedUntil.delete(name);
    this.#contendedUntil.set(name, plusMs(this.#context.clock.monotonicNow(), CONTENTION_TTL_MS));
    const [oldest = name] = this.#contendedUntil.keys();
    if (this.#contendedUntil.size > MAX_CONTENDED_KEYS) this.#contendedUntil.delete(oldest);
  }

  /** Whether a new change to the key would probably wait for another. */
  isBusy(name: string): boolean {
    return this.#keys.has(name) || this.#isContended(name);
  }

  /** Whether the changes that are queued for the key, or for the key that owns this row, may miss their deadlines. */
  isBacklogged(name: string): boolean {
    const minRemainingMs = (1 - BACKLOG_FRACTION) * this.#context.options.operationTimeoutMs;
    return [name, findPartitionKey(name) ?? name].some((key) => {
      const oldest = this.#keys.get(key)?.waiters[0];
      return oldest !== undefined && getRemainingMs(this.#context, oldest.deadline) < minRemainingMs;
    });
  }

  #isContended(name: string): boolean {
    const until = this.#contendedUntil.get(name);
    return until !== undefined && until > this.#context.clock.monotonicNow();
  }

  #waitInQueue(key: KeyState, deadline: MonotonicMs): Promise<void> {
    if (key.waiters.length >= this.#maxQueueLength)
      return Promise.reject(new DhtError('DHT_ERR_OVERLOADED', 'too many queued writes for this key'));
    return new Promise((resolve, reject) => {
      const timer = this.#context.timers.after(getRemainingMs(this.#context, deadline), () => {
        key.waiters.splice(key.waiters.indexOf(waiter), 1);
        reject(new DhtError('DHT_ERR_NO_QUORUM', 'earlier writes to this key did not finish before the deadline'));
      });
      const start = (): void => {
        timer.cancel();
        key.runningCount++;
        resolve();
      };
      const waiter = { start, deadline };
      key.waiters.push(waiter);
    });
  }

  #startNext(name: string, key: KeyState): void {
    const { caller, options } = this.#context;
    if (key.turn !== null) {
      const { owner, self } = key.turn;
      void caller.call<'turn-release'>(owner, { kind: 'turn-release', name, nodeId: self }, options.callTimeoutMs);
      key.turn = null;
    }
    const next = key.waiters.shift();
    if (next === undefined) this.#keys.delete(name);
    else next.start();
  }

  /** All steps of a change share one turn. A failed request is not repeated until a turn would have expired. */
  #takeTurn(name: string, key: KeyState, deadline: MonotonicMs): Promise<void> {
    const { views, clock } = this.#context;
    if (key.turn !== null && (key.turn.expiresAt ?? Infinity) > clock.monotonicNow()) return key.turn.whenSettled;
    const view = views.current();
    const ownerId = view && findOwner(view, getNamePosition(name, view.layout.keyBits));
    if (view === null || ownerId === null) return Promise.resolve();
    const owner = toTarget(view.layout, ownerId);
    const turn: Turn = { owner, self: view.self, whenSettled: Promise.resolve(), expiresAt: null };
    key.turn = turn;
    turn.whenSettled = this.#requestTurn(name, turn, deadline).then(() => {
      turn.expiresAt = plusMs(clock.monotonicNow(), TURN_LEASE_MS);
    });
    return turn.whenSettled;
  }

  async #requestTurn(name: string, { owner, self }: Turn, deadline: MonotonicMs): Promise<void> {
    const { caller, clock, ballots, timers, options } = this.#context;
    const startedAt = clock.monotonicNow();
    const waitMs = getRemainingMs(this.#context, deadline) * MAX_TURN_WAIT_FRACTION;
    const request = { kind: 'turn', name, nodeId: self } as const;
    for (let leftMs = waitMs; leftMs >= 1; leftMs = waitMs - elapsedMs(startedAt, clock.monotonicNow())) {
      const outcome = await caller.call<'turn'>(owner, request, Math.ceil(Math.min(options.callTimeoutMs, leftMs)));
      if (outcome.kind !== 'reply' || outcome.reply.kind !== 'turn-reply' || timers.isStopped) break;
      if (!outcome.reply.isGranted) continue;
      ballots.next(clock.wallNow(), outcome.reply.promised.hlc);
      return;
    }
    this.#contendedUntil.delete(name);
  }
}
