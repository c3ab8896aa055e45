/**
 * Decides when a replica whose record is corrupt counts toward the quorum of one round. Its ballots are intact, so it
 * is a correct acceptor that merely cannot state its value. Its report is withheld until the value is known or does not
 * matter: another replica has supplied the same version, or one with a higher ballot.
 *
 * Once every replica has replied, the reports that remain describe values that are readable nowhere, and are released
 * as lost records. They come last, so a quorum of readable reports always decides first. If a replica failed, it may
 * have the value, and they count as failures instead.
 *
 * A stored lost record is treated in the same way, because a replica that kept the corrupt bytes may be able to read
 * them again. Source: protocol#lost-records.
 */
import { compareBallots, equalBallots, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { isCorruptCopy, isLostRecord, toLostRecord } from '../../common/domain/registers/lost-record.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { UNKNOWN_DIGEST, type LiveRecord, type ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import { listAllReplicas, type VotingSets } from './joint-quorum.ts';
import type { AcceptedValue } from './read-decision.ts';

export interface CopyReport {
  readonly nodeId: NodeId;
  readonly accepted: AcceptedValue | null | 'failed';
}

interface CorruptReport {
  readonly nodeId: NodeId;
  readonly ballot: Ballot;
  readonly record: LiveRecord;
}

export class CorruptCopies {
  readonly #replicas: readonly NodeId[];
  readonly #rules: Rules;
  readonly #isRemoved: (nodeId: NodeId) => boolean;
  readonly #reports: CopyReport[] = [];
  #withheld: readonly CorruptReport[] = [];
  #hasFoundLoss = false;
  #isLossStored = false;
  #unavailable: LiveRecord | null = null;

  /** @param isRemoved - Whether the node was removed while down. Its copies are gone, so it need not reply. */
  constructor(sets: VotingSets, rules: Rules, isRemoved: (nodeId: NodeId) => boolean) {
    this.#replicas = listAllReplicas(sets);
    this.#rules = rules;
    this.#isRemoved = isRemoved;
  }

  /** Whether this round has produced lost records. */
  get hasFoundLoss(): boolean {
    return this.#hasFoundLoss;
  }

  /** Whether some replica already stores a lost record, so that the others may need a write-back to get it. */
  get isLossStored(): boolean {
    return this.#isLossStored;
  }

  /** The newest placeholder, if only a replica that failed could supply its value. */
  get unavailable(): LiveRecord | null {
    return this.#unavailable;
  }

  /** Takes one replica's report, and returns the reports that count now, in order. */
  add(nodeId: NodeId, accepted: CopyReport['accepted']): readonly CopyReport[] {
    const report = { nodeId, accepted };
    const released: CopyReport[] = [];
    this.#reports.push(report);
    if (accepted !== 'failed' && accepted?.record.kind === 'object' && isPlaceholder(accepted.record))
      this.#withheld = [...this.#withheld, { nodeId, ballot: accepted.ballot, record: accepted.record }];
    else released.push(report);
    if (this.#withheld.length > 0) released.push(...this.#releaseCovered(), ...this.#releaseRemaining());
    return released;
  }

  #releaseCovered(): readonly CopyReport[] {
    const readable = this.#reports.flatMap(({ accepted }) =>
      accepted === null || accepted === 'failed' || isPlaceholder(accepted.record) ? [] : [accepted],
    );
    const released = this.#withheld.flatMap(({ nodeId, ballot, record }) => {
      const same = readable.find((other) => equalBallots(other.record.version, record.version));
      const isCovered =
        same !== undefined ||
        readable.some((other) => compareBallots(other.ballot, ballot) > 0) ||
        !this.#rules.corruptCopyIsNotAbsent;
      // A superseded report is below the highest ballot, so its value is never used.
      return isCovered ? [{ nodeId, accepted: same === undefined ? null : { ballot, record: same.record } }] : [];
    });
    this.#withheld = this.#withheld.filter(({ nodeId }) => !released.some((report) => report.nodeId === nodeId));
    return released;
  }

  #releaseRemaining(): readonly CopyReport[] {
    if (!this.#replicas.every((id) => this.#reports.some(({ nodeId }) => nodeId === id))) return [];
    // The first of the highest ballot is used, so prefer a replica that can describe the body.
    const rate = ({ record }: CorruptReport): number => Number(record.body.digest !== UNKNOWN_DIGEST);
    const remaining = this.#withheld.toSorted((a, b) => compareBallots(b.ballot, a.ballot) || rate(b) - rate(a));
    this.#withheld = [];
    const mayExist = this.#reports.some(({ nodeId, accepted }) => accepted === 'failed' && !this.#isRemoved(nodeId));
    if (mayExist && this.#rules.lossNeedsEveryReplica) {
      this.#unavailable = remaining[0]?.record ?? null;
      return remaining.map(({ nodeId }) => ({ nodeId, accepted: 'failed' }));
    }
    this.#hasFoundLoss = remaining.length > 0;
    this.#isLossStored = remaining.some(({ record }) => isLostRecord(record));
    return remaining.map(({ nodeId, ballot, record }) => ({
      nodeId,
      accepted: { ballot, record: toLostRecord(record) },
    }));
  }
}

function isPlaceholder(record: ObjectRecord): boolean {
  return isCorruptCopy(record) || isLostRecord(record);
}
