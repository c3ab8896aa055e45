/**
 * Tracks how many bytes of a large object body each replica has downloaded, across all Paxos rounds of one write.
 *
 * A report counts as progress only if the replica's byte count increased. Otherwise, a replica that keeps reporting
 * zero bytes would block this write, and the writes queued behind it, forever. Replicas download the body from each
 * other, so the coordinator stops waiting once every replica reports the body missing.
 */
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { NodeId } from '../../../common/domain/ids.ts';

interface ReplicaProgress {
  readonly bytes: number;
  /** Time of the last increase in `bytes`, or of the first report. */
  readonly lastProgressAt: MonotonicMs;
}

export class DownloadProgress {
  readonly #progressTimeoutMs: number;
  readonly #progressByNode = new Map<NodeId, ReplicaProgress>();
  readonly #nodesMissingBody = new Set<NodeId>();

  constructor(progressTimeoutMs: number) {
    this.#progressTimeoutMs = progressTimeoutMs;
  }

  /** Records a progress report. Returns `stalled` after `progressTimeoutMs` without progress. */
  onDownloading(nodeId: NodeId, bytes: number, now: MonotonicMs): 'progress' | 'waiting' | 'stalled' {
    const previous = this.#progressByNode.get(nodeId) ?? { bytes: 0, lastProgressAt: now };
    if (bytes > previous.bytes) {
      this.#progressByNode.set(nodeId, { bytes, lastProgressAt: now });
      this.#nodesMissingBody.delete(nodeId);
      return 'progress';
    }
    this.#progressByNode.set(nodeId, previous);
    // The replica may be establishing that the body is lost, after which it accepts the record without it.
    if (elapsedMs(previous.lastProgressAt, now) < this.#progressTimeoutMs) return 'waiting';
    this.#nodesMissingBody.add(nodeId);
    return 'stalled';
  }

  onMissing(nodeId: NodeId): void {
    this.#nodesMissingBody.add(nodeId);
  }

  /** Returns whether all of these nodes have reported the body missing and made no progress since. */
  isMissingOnAll(nodeIds: readonly NodeId[]): boolean {
    return nodeIds.every((id) => this.#nodesMissingBody.has(id));
  }
}
