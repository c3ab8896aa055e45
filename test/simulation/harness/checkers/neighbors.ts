/**
 * Checks the Chord pointers of a quiescent cluster (I4, I5). Each node's predecessor and successors must match the
 * order of the nodes on the ring. `key` is Chord's name for a node's ring position.
 */
import type { NodeView } from '../../../../src/node/status/node-service.ts';
import { MAX_SUCCESSORS } from '../../../../src/common/domain/limits.ts';

interface PlacedNode {
  readonly host: string;
  readonly port: number;
  readonly key: number;
}

const formatAddress = (node: PlacedNode | null): string => (node === null ? 'none' : `${node.host}:${node.port}`);

/**
 * Returns one violation per incorrect pointer.
 *
 * @param views - One per member; all members must be up.
 */
export function checkNeighbors(views: readonly NodeView[]): readonly string[] {
  const ring = [...views].sort((a, b) => a.key - b.key || (a.nodeId < b.nodeId ? -1 : 1));
  return ring.flatMap((view, index) => {
    const addressAt = (offset: number): string =>
      formatAddress(ring[(index + offset + ring.length) % ring.length] as NodeView);
    const successorCount = Math.min(MAX_SUCCESSORS, Math.max(1, ring.length - 1));
    const expected = {
      predecessor: addressAt(-1),
      successor: addressAt(1),
      successors: Array.from({ length: successorCount }, (_, i) => addressAt(i + 1)).join(' '),
    };
    const observed = {
      predecessor: formatAddress(view.predecessor),
      successor: formatAddress(view.successor),
      successors: view.successors.map(formatAddress).join(' '),
    };
    return (['predecessor', 'successor', 'successors'] as const)
      .filter((pointer) => observed[pointer] !== expected[pointer])
      .map(
        (pointer) => `${formatAddress(view)} reports ${pointer} ${observed[pointer]}, expected ${expected[pointer]}`,
      );
  });
}
