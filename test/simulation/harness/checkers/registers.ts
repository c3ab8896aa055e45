/**
 * Samples each node periodically and checks three invariants of its per-key Paxos state. The codes refer to
 * docs/internals/protocol.
 *
 * I8: A key's promised and accepted ballots never decrease, even across restarts. The exceptions are when the node
 * discards a token range after a layout change (L10), stops replicating the key (R15), or purges the key's tombstone
 * (R13).
 *
 * I9: All replicas accept the same value under a given ballot.
 *
 * I11: No node holds a ballot from a layout epoch that it has not reached.
 *
 * A sample becomes the baseline for I8 only once it is durable, because a crash may roll it back.
 */
import {
  formatBallot,
  isZeroBallot,
  compareBallots,
  type Ballot,
} from '../../../../src/common/domain/registers/ballot.ts';
import type { Epoch, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { getKeyPosition, type ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { findReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import type { Store } from '../../../../src/storage/io/store.ts';
import { peek } from '../../../support/peek.ts';

interface Sample {
  readonly promised: Ballot;
  readonly accepted: Ballot;
  readonly epoch: Epoch;
}

export type CheckedStore = Pick<Store, 'registers' | 'bodies' | 'bodyRepair'>;

export class RegisterChecker {
  readonly #baselines = new Map<NodeId, Map<ObjectKey, Sample>>();
  readonly #valueByBallot = new Map<string, string>();
  readonly #report: (violation: string) => void;

  constructor(report: (violation: string) => void) {
    this.#report = report;
  }

  observe(nodeName: string, nodeId: NodeId, layout: Layout, store: CheckedStore): void {
    const { epoch } = layout;
    const entries = peek(store).listRegisters();
    const samples = new Map<ObjectKey, Sample>();
    for (const { key, promised, accepted, kind, bodyId } of entries) {
      samples.set(key, { promised, accepted, epoch });
      if (promised.epoch > epoch || accepted.epoch > epoch)
        this.#report(`${nodeName} in epoch ${epoch} holds the ballot ${formatBallot(promised)} of ${key}`);
      if (kind === 'none') continue;
      const ballotKey = `${key} ${formatBallot(accepted)}`;
      const value = `${kind} ${bodyId ?? ''}`;
      const existing = this.#valueByBallot.get(ballotKey);
      if (existing === undefined) this.#valueByBallot.set(ballotKey, value);
      else if (existing !== value)
        this.#report(
          `two values under one ballot (${ballotKey}): ${nodeName} accepted ${value}, another replica ${existing}`,
        );
    }
    for (const [key, baseline] of this.#baselines.get(nodeId) ?? [])
      this.#checkForRegression(nodeName, nodeId, layout, store, key, baseline, samples.get(key) ?? null);
    store.registers.waitForFlush().then(
      () => {
        this.#saveBaseline(nodeId, samples);
      },
      () => undefined,
    );
  }

  #checkForRegression(
    nodeName: string,
    nodeId: NodeId,
    layout: Layout,
    store: CheckedStore,
    key: ObjectKey,
    baseline: Sample,
    current: Sample | null,
  ): void {
    const hasRegressed =
      current === null ||
      compareBallots(current.promised, baseline.promised) < 0 ||
      compareBallots(current.accepted, baseline.accepted) < 0;
    if (!hasRegressed || layout.epoch > baseline.epoch) return;
    const isReplica = findReplicaSets(layout, getKeyPosition(key, layout.keyBits)).all.includes(nodeId);
    const purgedBallot = isZeroBallot(baseline.accepted) ? baseline.promised : baseline.accepted;
    const isPurged = compareBallots(store.registers.watermark(key), purgedBallot) >= 0;
    if (!isReplica || isPurged) return;
    const formatBallots = ({ promised, accepted }: Sample): string =>
      `${formatBallot(promised)}, ${formatBallot(accepted)}`;
    this.#report(
      `${nodeName} regressed on ${key} from promised and accepted ${formatBallots(baseline)} to ` +
        `${current === null ? 'nothing' : formatBallots(current)}`,
    );
    this.#baselines.get(nodeId)?.delete(key);
  }

  #saveBaseline(nodeId: NodeId, samples: ReadonlyMap<ObjectKey, Sample>): void {
    const existing = this.#baselines.get(nodeId) ?? new Map<ObjectKey, Sample>();
    for (const key of existing.keys()) if (!samples.has(key)) existing.delete(key);
    for (const [key, value] of samples) {
      const baseline = existing.get(key);
      // Two samples may become durable in the same batch and resolve in either order.
      if (
        baseline === undefined ||
        value.epoch > baseline.epoch ||
        compareBallots(value.promised, baseline.promised) >= 0
      )
        existing.set(key, value);
    }
    this.#baselines.set(nodeId, existing);
  }
}
