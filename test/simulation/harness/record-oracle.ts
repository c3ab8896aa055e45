/** Tracks which copies of each record are damaged, and so which records may be lost. Source: protocol#lost-records. */
import type { SimNode } from './sim-node.ts';

export class RecordOracle {
  /** By register: the nodes that have its latest version, and whose copy is not known to be damaged. */
  readonly #goodCopies = new Map<string, Set<SimNode>>();
  /** How many good copies of a record may have moved to a node that was damaged afterward. */
  #movedCount = 0;

  /** Declares that exactly these nodes have the latest version. */
  setCopies(name: string, nodes: readonly SimNode[]): void {
    this.#goodCopies.set(name, new Set(nodes));
  }

  damage(name: string, node: SimNode): void {
    this.#goodCopies.get(name)?.delete(node);
  }

  damageAll(node: SimNode): void {
    for (const nodes of this.#goodCopies.values()) nodes.delete(node);
  }

  /** Declares damage on a node that has just joined, and may have taken over the copy of any one replica. */
  damageMovedCopies(): void {
    this.#movedCount = 1;
  }

  mayBeLost(name: string): boolean {
    return (this.#goodCopies.get(name)?.size ?? Infinity) <= this.#movedCount;
  }

  /** Declares that repair has restored every record that had a good copy. */
  markRepaired(findReplicas: (name: string) => readonly SimNode[]): void {
    for (const name of this.#goodCopies.keys()) this.setCopies(name, this.mayBeLost(name) ? [] : findReplicas(name));
    this.#movedCount = 0;
  }
}
