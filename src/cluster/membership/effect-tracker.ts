/**
 * Matches the membership state machine's outgoing requests and disk writes with their results. The state machine does
 * no I/O. Instead it emits effects for a driver to execute. Each effect has an ID that identifies
 * the callback for its result.
 *
 * Each callback runs at most once. The driver applies a timeout to every request, so no request waits forever.
 */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import { isReplyTo, type PeerReply, type ReplyByRequest } from '../../rpc/protocol/message.ts';
import type { MembershipEffect } from './membership-effect.ts';
import type { CallFailureKind, OutgoingRequest } from './membership-event.ts';

export type RequestResult<K extends OutgoingRequest['kind']> =
  | { readonly kind: 'reply'; readonly from: NodeId; readonly reply: ReplyByRequest[K] }
  | RequestFailure;

export interface RequestFailure {
  readonly kind: 'none';
  /** `fault`: the peer replied with an error. */
  readonly failure: CallFailureKind | 'fault';
  readonly detail: string;
}

type RawResult = { readonly kind: 'reply'; readonly from: NodeId; readonly reply: PeerReply } | RequestFailure;
type ResultCallback = (result: RawResult, now: MonotonicMs) => void;

interface PendingWrite {
  readonly onDurable: (now: MonotonicMs) => void;
  readonly onRejected: (now: MonotonicMs) => void;
}

export class EffectTracker {
  #nextEffectId = 1;
  #lastWriteEffectId = 0;
  readonly #pendingRequests = new Map<number, ResultCallback>();
  readonly #pendingWrites = new Map<number, PendingWrite>();
  #effects: MembershipEffect[] = [];

  emit(effect: MembershipEffect): void {
    this.#effects.push(effect);
  }

  /** Returns and clears the effects emitted since the last call. */
  takeEffects(): readonly MembershipEffect[] {
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  request<K extends OutgoingRequest['kind']>(
    target: PeerTarget,
    request: Extract<OutgoingRequest, { readonly kind: K }>,
    timeoutMs: number,
    callback: (result: RequestResult<K>, now: MonotonicMs) => void,
  ): void {
    const effectId = this.#nextEffectId++;
    const message: OutgoingRequest = request;
    this.#pendingRequests.set(effectId, (result, now) => {
      if (result.kind === 'none') {
        callback(result, now);
        return;
      }
      const isExpected: boolean = result.reply.kind !== 'fault' && isReplyTo(message.kind, result.reply);
      if (isExpected) {
        callback({ kind: 'reply', from: result.from, reply: result.reply as ReplyByRequest[K] }, now);
      } else {
        callback(
          {
            kind: 'none',
            failure: 'fault',
            detail: result.reply.kind === 'fault' ? result.reply.detail : `unexpected reply ${result.reply.kind}`,
          },
          now,
        );
      }
    });
    this.emit({ kind: 'send', effectId, target, request: message, timeoutMs });
  }

  /** Emits a write effect. `onDurable` runs once the write is persisted. */
  write(
    effect: (effectId: number) => MembershipEffect,
    onDurable: (now: MonotonicMs) => void,
    onRejected: (now: MonotonicMs) => void = () => undefined,
  ): void {
    const effectId = this.#nextEffectId++;
    this.#pendingWrites.set(effectId, { onDurable, onRejected });
    this.#lastWriteEffectId = effectId;
    this.emit(effect(effectId));
  }

  /**
   * Runs the callback once all earlier writes are durable, or immediately if none is pending. Writes complete in order.
   */
  afterWrites(callback: (now: MonotonicMs) => void, now: MonotonicMs): void {
    const write = this.#pendingWrites.get(this.#lastWriteEffectId);
    if (write === undefined) {
      callback(now);
      return;
    }
    this.#pendingWrites.set(this.#lastWriteEffectId, {
      onDurable: (completedAt) => {
        write.onDurable(completedAt);
        callback(completedAt);
      },
      onRejected: (completedAt) => {
        write.onRejected(completedAt);
        callback(completedAt);
      },
    });
  }

  onReply(effectId: number, from: NodeId, reply: PeerReply, now: MonotonicMs): void {
    this.#completeRequest(effectId, { kind: 'reply', from, reply }, now);
  }

  onFailure(effectId: number, failure: CallFailureKind, detail: string, now: MonotonicMs): void {
    this.#completeRequest(effectId, { kind: 'none', failure, detail }, now);
  }

  onPersisted(effectId: number, now: MonotonicMs): void {
    this.#takeWrite(effectId).onDurable(now);
  }

  onWriteRejected(effectId: number, now: MonotonicMs): void {
    this.#takeWrite(effectId).onRejected(now);
  }

  #completeRequest(effectId: number, result: RawResult, now: MonotonicMs): void {
    const callback = assertDefined(this.#pendingRequests.get(effectId), `request with effect ID ${effectId}`);
    this.#pendingRequests.delete(effectId);
    callback(result, now);
  }

  #takeWrite(effectId: number): PendingWrite {
    const write = assertDefined(this.#pendingWrites.get(effectId), `write with effect ID ${effectId}`);
    this.#pendingWrites.delete(effectId);
    return write;
  }
}
