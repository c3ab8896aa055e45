/**
 * Matches the membership state machine's outgoing requests and disk writes with their results. The state machine does
 * no I/O. Instead it emits effects for a driver to execute. Each effect has a correlation ID (`tag`) that identifies
 * the callback for its result.
 *
 * Each callback runs at most once. The driver applies a timeout to every request, so no request waits forever.
 */
import { assertDefined } from '../../common/domain/assert.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { PeerTarget } from '../../common/domain/peer-identity.ts';
import { isReplyTo, type PeerReply, type ReplyByRequest } from '../../rpc/protocol/message.ts';
import type { MembershipEffect } from './membership-effect.ts';
import type { CallFailureKind, MembershipKind, MembershipRequest } from './membership-event.ts';

export type ExchangeResult<K extends MembershipKind> =
  { readonly kind: 'reply'; readonly from: NodeId; readonly reply: ReplyByRequest[K] } | ExchangeFailure;

export interface ExchangeFailure {
  readonly kind: 'none';
  /** `fault`: the peer replied with an error. */
  readonly failure: CallFailureKind | 'fault';
  readonly detail: string;
}

type RawResult = { readonly kind: 'reply'; readonly from: NodeId; readonly reply: PeerReply } | ExchangeFailure;
type ResultCallback = (result: RawResult, now: MonotonicMs) => void;

interface PendingWrite {
  readonly onDurable: (now: MonotonicMs) => void;
  readonly onRejected: (now: MonotonicMs) => void;
}

export class EffectTracker {
  #nextTag = 1;
  #lastWriteTag = 0;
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

  request<K extends MembershipKind>(
    target: PeerTarget,
    request: Extract<MembershipRequest, { readonly kind: K }>,
    timeoutMs: number,
    callback: (result: ExchangeResult<K>, now: MonotonicMs) => void,
  ): void {
    const tag = this.#nextTag++;
    const message: MembershipRequest = request;
    this.#pendingRequests.set(tag, (result, now) => {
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
    this.emit({ kind: 'send', tag, target, request: message, timeoutMs });
  }

  /** Emits a write effect. `onDurable` runs once the write is persisted. */
  write(
    effect: (tag: number) => MembershipEffect,
    onDurable: (now: MonotonicMs) => void,
    onRejected: (now: MonotonicMs) => void = () => undefined,
  ): void {
    const tag = this.#nextTag++;
    this.#pendingWrites.set(tag, { onDurable, onRejected });
    this.#lastWriteTag = tag;
    this.emit(effect(tag));
  }

  /**
   * Runs the callback once all earlier writes are durable, or immediately if none is pending. Writes complete in order.
   */
  afterWrites(callback: (now: MonotonicMs) => void, now: MonotonicMs): void {
    const write = this.#pendingWrites.get(this.#lastWriteTag);
    if (write === undefined) {
      callback(now);
      return;
    }
    this.#pendingWrites.set(this.#lastWriteTag, {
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

  onReply(tag: number, from: NodeId, reply: PeerReply, now: MonotonicMs): void {
    this.#completeRequest(tag, { kind: 'reply', from, reply }, now);
  }

  onFailure(tag: number, failure: CallFailureKind, detail: string, now: MonotonicMs): void {
    this.#completeRequest(tag, { kind: 'none', failure, detail }, now);
  }

  onPersisted(tag: number, now: MonotonicMs): void {
    this.#takeWrite(tag).onDurable(now);
  }

  onWriteRejected(tag: number, now: MonotonicMs): void {
    this.#takeWrite(tag).onRejected(now);
  }

  #completeRequest(tag: number, result: RawResult, now: MonotonicMs): void {
    const callback = assertDefined(this.#pendingRequests.get(tag), `request with tag ${tag}`);
    this.#pendingRequests.delete(tag);
    callback(result, now);
  }

  #takeWrite(tag: number): PendingWrite {
    const write = assertDefined(this.#pendingWrites.get(tag), `write with tag ${tag}`);
    this.#pendingWrites.delete(tag);
    return write;
  }
}
