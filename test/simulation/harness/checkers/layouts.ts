/**
 * Checks that each epoch has exactly one layout (cluster configuration), that a node's epoch never decreases, even
 * across restarts (invariant I1), and that only one cluster is bootstrapped (I2). Nodes are sampled periodically.
 */
import type { Epoch } from '../../../../src/common/domain/ids.ts';

export class LayoutChecker {
  readonly #fingerprintByEpoch = new Map<Epoch, { readonly fingerprint: string; readonly nodeId: string }>();
  readonly #epochByNode = new Map<string, Epoch>();
  readonly #clusterIds = new Set<string>();
  readonly #report: (violation: string) => void;

  constructor(report: (violation: string) => void) {
    this.#report = report;
  }

  /**
   * @param fingerprint - Returns a string that uniquely identifies the layout.
   * @returns True if this is the first observation of the epoch.
   */
  observe(nodeId: string, clusterId: string, epoch: Epoch, fingerprint: () => string): boolean {
    const previousEpoch = this.#epochByNode.get(nodeId) ?? 0;
    if (epoch === previousEpoch) return false;
    this.#epochByNode.set(nodeId, epoch);
    if (epoch < previousEpoch)
      this.#report(`node ${nodeId.slice(0, 8)} regressed from epoch ${previousEpoch} to ${epoch}`);
    if (!this.#clusterIds.has(clusterId)) {
      this.#clusterIds.add(clusterId);
      if (this.#clusterIds.size > 1)
        this.#report(`two clusters were bootstrapped: ${[...this.#clusterIds].join(', ')}`);
    }
    const existing = this.#fingerprintByEpoch.get(epoch);
    const text = fingerprint();
    if (existing === undefined) this.#fingerprintByEpoch.set(epoch, { fingerprint: text, nodeId });
    else if (existing.fingerprint !== text)
      this.#report(
        `two layouts of epoch ${epoch}: one at ${existing.nodeId.slice(0, 8)}, one at ${nodeId.slice(0, 8)}`,
      );
    return existing === undefined;
  }

  /** Number of layouts observed, including the initial one. */
  count(): number {
    return this.#fingerprintByEpoch.size;
  }
}
