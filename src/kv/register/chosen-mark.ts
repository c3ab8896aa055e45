/**
 * A marked ballot states that the version of the record accepted with it is chosen. A read can then return that record
 * although only one replica of its quorum has it, so a replica that is too full for a write-back still counts.
 *
 * The mark replaces the second half of the ballot's node ID with its maximum. Node IDs are random, so no other proposer
 * has a ballot between the two, and the promises for a ballot also cover its mark. To everything else, including older
 * releases, a mark is an ordinary write-back: it is logged, repaired and rebalanced with the record.
 *
 * Source: protocol R19.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';

const MARK = 'f'.repeat(16);

export function toMarkedBallot(ballot: Ballot): Ballot {
  return replaceSuffix(ballot, MARK);
}

export function isMarked({ nodeId }: Ballot): boolean {
  return nodeId.endsWith(MARK);
}

/**
 * Returns what a replica reports for an accepted ballot that its stalled log cannot make durable (R1). The result sorts
 * just below that ballot and equals no other replica's, so it counts as a reply but never as agreement. The caller must
 * not be a quorum by itself.
 */
export function toUnsyncedBallot(ballot: Ballot, self: NodeId): Ballot {
  return replaceSuffix(ballot, self.slice(0, 12).padStart(MARK.length, '0'));
}

function replaceSuffix({ epoch, hlc, nodeId }: Ballot, suffix: string): Ballot {
  return { epoch, hlc, nodeId: (nodeId.slice(0, -suffix.length) + suffix) as NodeId };
}
