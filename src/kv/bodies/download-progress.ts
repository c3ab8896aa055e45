/**
 * Tracks how far each replica has downloaded the large body of one write, across all Paxos rounds of that write.
 *
 * Only an increase in a replica's byte count is progress. Otherwise, a replica that keeps reporting zero bytes would
 * block this write, and the writes queued behind it, forever. Replicas download from each other, so the coordinator
 * stops waiting once all of them lack the body.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { NodeId } from '../../common/domain/ids.ts';

interface ReplicaProgress {
  readonly bytes: number;
  /** Time of the last increase in `bytes`, or of the first report. */
  readonly at: MonotonicMs;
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
    const last = this.#progressByNode.get(nodeId) ?? { bytes: 0, at: now };
    if (bytes > last.bytes) {
      this.#progressByNode.set(nodeId, { bytes, at: now });
      this.#nodesMissingBody.delete(nodeId);
      return 'progress';
    }
    this.#progressByNode.set(nodeId, last);
    this.#nodesMissingBody.add(nodeId);
    return elapsedMs(last.at, now) >= this.#progressTimeoutMs ? 'stalled' : 'waiting';
  }

  onMissing(nodeId: NodeId): void {
    this.#nodesMissingBody.add(nodeId);
  }

  /** Returns whether all of these nodes have reported the body missing and made no progress since. */
  isMissingOnAll(nodeIds: readonly NodeId[]): boolean {
    return nodeIds.every((id) => this.#nodesMissingBody.has(id));
  }
}
