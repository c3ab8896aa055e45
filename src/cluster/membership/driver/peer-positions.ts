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
import type { NodeStateStore } from '../../../storage/register-store.ts';

interface TrackedPosition extends BootPosition {
  readonly savedAt: MonotonicMs;
  readonly savedBoot: number;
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
    const boot = Math.max(previous.boot, reported.boot);
    const position = Math.max(previous.position, reported.position);
    if (tracked !== undefined && boot === previous.boot && position === previous.position) return;
    const now = this.#clock.monotonicNow();
    const isSaveDue =
      tracked === undefined || boot > tracked.savedBoot || elapsedMs(tracked.savedAt, now) >= this.#saveIntervalMs;
    if (isSaveDue) this.#state.recordPeerPosition(peer, boot, position);
    this.#peers.set(peer, {
      boot,
      position,
      savedAt: isSaveDue ? now : tracked.savedAt,
      savedBoot: isSaveDue ? boot : tracked.savedBoot,
    });
  }

  get(peer: NodeId): BootPosition {
    const tracked = this.#peers.get(peer) ?? this.#state.getPeerPosition(peer);
    return tracked === null ? { boot: 0, position: 0 } : { boot: tracked.boot, position: tracked.position };
  }

  /** Checks whether a restarted peer has recovered all the state that it previously reported. */
  check({ nodeId, boot }: PositionCheckRequest): PositionCheckReply {
    return {
      kind: 'position-check-reply',
      isConfirmed: this.hasRecoveredFully(nodeId, boot),
      remembered: this.get(nodeId),
    };
  }

  hasRecoveredFully(peer: NodeId, recovered: BootPosition): boolean {
    const tracked = this.get(peer);
    return recovered.boot >= tracked.boot && recovered.position >= tracked.position;
  }
}
