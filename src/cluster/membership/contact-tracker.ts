/**
 * Tracks the last direct contact with each member, to measure failure detection latency. Only monitored members are
 * measured, because a healthy member that this node does not ping may send nothing for hours. Holds at most one entry
 * per member.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';

export class ContactTracker {
  readonly #lastContactAt = new Map<NodeId, MonotonicMs>();
  readonly #monitoringStartedAt = new Map<NodeId, MonotonicMs>();

  /** Returns null if there has been no contact since this process started. */
  getLastContact(nodeId: NodeId): MonotonicMs | null {
    return this.#lastContactAt.get(nodeId) ?? null;
  }

  recordContact(nodeId: NodeId, now: MonotonicMs): void {
    this.#lastContactAt.set(nodeId, now);
  }

  setMonitoredNodes(targets: readonly NodeId[], now: MonotonicMs): void {
    const targetIds = new Set(targets);
    for (const nodeId of this.#monitoringStartedAt.keys())
      if (!targetIds.has(nodeId)) this.#monitoringStartedAt.delete(nodeId);
    for (const nodeId of targets)
      if (!this.#monitoringStartedAt.has(nodeId)) this.#monitoringStartedAt.set(nodeId, now);
  }

  retainMembers(isMember: (nodeId: NodeId) => boolean): void {
    for (const nodeId of this.#lastContactAt.keys()) if (!isMember(nodeId)) this.#lastContactAt.delete(nodeId);
  }

  /**
   * Returns the time since the last contact, or null if the member is not monitored or there has been no contact since
   * monitoring began.
   */
  getMsSinceContact(nodeId: NodeId, now: MonotonicMs): number | null {
    const monitoringStartedAt = this.#monitoringStartedAt.get(nodeId);
    const lastContactAt = this.#lastContactAt.get(nodeId);
    return monitoringStartedAt === undefined || lastContactAt === undefined || lastContactAt < monitoringStartedAt
      ? null
      : elapsedMs(lastContactAt, now);
  }
}
