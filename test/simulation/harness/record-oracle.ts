/** Tracks which copies of each record are damaged, and so which records may be lost. Source: protocol#lost-records. */
import type { SimNode } from './sim-node.ts';

export class RecordOracle {
  /** By register: the nodes that have its latest version, and whose copy is not known to be damaged. */
  readonly #goodCopies = new Map<string, Set<SimNode>>();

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

  mayBeLost(name: string): boolean {
    return this.#goodCopies.get(name)?.size === 0;
  }

  /** Declares that repair has restored every record that had a good copy. */
  markRepaired(findReplicas: (name: string) => readonly SimNode[]): void {
    for (const name of this.#goodCopies.keys()) if (!this.mayBeLost(name)) this.setCopies(name, findReplicas(name));
  }
}
