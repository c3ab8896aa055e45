/**
 * Tracks, across all rounds of one write, the progress of replicas that are downloading its large body.
 *
 * Only an increase in a replica's byte count is progress. Otherwise a replica that reports zero bytes in every round
 * would keep the write, and those queued behind it, alive forever. Replicas download from each other, so waiting is
 * pointless once all of them lack the body.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { NodeId } from '../../common/domain/ids.ts';

interface ReplicaProgress {
  readonly bytes: number;
  /** Time of the last increase in `bytes`, or of the first report. */
  readonly at: MonotonicMs;
}

export class DownloadProgress {
  readonly #progressMs: number;
  readonly #progressByNode = new Map<NodeId, ReplicaProgress>();
  readonly #nodesMissingBody = new Set<NodeId>();

  constructor(progressMs: number) {
    this.#progressMs = progressMs;
  }

  /** Records a progress report. Returns `stalled` after `progressMs` without progress. */
  onDownloading(nodeId: NodeId, bytes: number, now: MonotonicMs): 'progress' | 'waiting' | 'stalled' {
    const last = this.#progressByNode.get(nodeId) ?? { bytes: 0, at: now };
    if (bytes > last.bytes) {
      this.#progressByNode.set(nodeId, { bytes, at: now });
      this.#nodesMissingBody.delete(nodeId);
      return 'progress';
    }
    this.#progressByNode.set(nodeId, last);
    this.#nodesMissingBody.add(nodeId);
    return elapsedMs(last.at, now) >= this.#progressMs ? 'stalled' : 'waiting';
  }

  /** Records that the replica failed to download the body. */
  onMissing(nodeId: NodeId): void {
    this.#nodesMissingBody.add(nodeId);
  }

  /** Returns whether all of these nodes have reported the body missing and made no progress since. */
  isMissingOnAll(nodeIds: readonly NodeId[]): boolean {
    return nodeIds.every((id) => this.#nodesMissingBody.has(id));
  }
}
