/**
 * Tracks the highest boot count and fsynced log position that each peer has reported. A peer that restarts with lower
 * values has lost acknowledged state, for example through a restored snapshot or a corrupt log tail, and must not vote.
 *
 * The in-memory value is exact. It is persisted at most once per `saveIntervalMs` per peer, so that pings do not fill
 * the log.
 * Source: protocol R16; [Amnesia17] "Recovering from crash with amnesia".
 */
import type { NodeId } from '../../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { BootPosition, PositionCheckReply, PositionCheckRequest } from '../../../rpc/protocol/message.ts';
import type { NodeStateStore } from '../../../storage/io/store.ts';

interface TrackedPosition extends BootPosition {
  readonly savedAt: MonotonicMs;
  readonly savedBootCount: number;
}

export class PeerPositions {
  readonly #clock: Clock;
  readonly #state: NodeStateStore;
  readonly #saveIntervalMs: number;
  readonly #peers = new Map<NodeId, TrackedPosition>();

  constructor(
    deps: { readonly clock: Clock; readonly state: NodeStateStore },
    options: { readonly saveIntervalMs: number },
  ) {
    this.#clock = deps.clock;
    this.#state = deps.state;
    this.#saveIntervalMs = options.saveIntervalMs;
  }

  /** Records a reported position. Lower values are ignored. */
  record(peer: NodeId, reported: BootPosition): void {
    const tracked = this.#peers.get(peer);
    const previous = this.get(peer);
    const bootCount = Math.max(previous.bootCount, reported.bootCount);
    const position = Math.max(previous.position, reported.position);
    if (tracked !== undefined && bootCount === previous.bootCount && position === previous.position) return;
    const now = this.#clock.monotonicNow();
    const isSaveDue =
      tracked === undefined ||
      bootCount > tracked.savedBootCount ||
      elapsedMs(tracked.savedAt, now) >= this.#saveIntervalMs;
    if (isSaveDue) this.#state.recordPeerPosition(peer, bootCount, position);
    this.#peers.set(peer, {
      bootCount,
      position,
      savedAt: isSaveDue ? now : tracked.savedAt,
      savedBootCount: isSaveDue ? bootCount : tracked.savedBootCount,
    });
  }

  get(peer: NodeId): BootPosition {
    const tracked = this.#peers.get(peer) ?? this.#state.getPeerPosition(peer);
    return tracked === null
      ? { bootCount: 0, position: 0 }
      : { bootCount: tracked.bootCount, position: tracked.position };
  }

  /** Checks whether a restarted peer has recovered all the state that it previously reported. */
  check({ nodeId, bootPosition }: PositionCheckRequest): PositionCheckReply {
    return {
      kind: 'position-check-reply',
      isConfirmed: this.hasRecoveredFully(nodeId, bootPosition),
      lastReportedPosition: this.get(nodeId),
    };
  }

  hasRecoveredFully(peer: NodeId, recovered: BootPosition): boolean {
    const tracked = this.get(peer);
    return recovered.bootCount >= tracked.bootCount && recovered.position >= tracked.position;
  }
}
