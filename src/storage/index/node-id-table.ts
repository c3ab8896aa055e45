/**
 * Interns node IDs as 16-bit numbers, which shrinks the Paxos ballots in the key index. Number 0 is reserved for the
 * node ID of ZERO_BALLOT ("no ballot"). New IDs appear only when a node is added or wiped, so 65,535 is ample. Overflow
 * is fatal, since reusing a number would corrupt ballots.
 */
import { assert, assertDefined } from '../../common/domain/errors/assert.ts';
import { ZERO_BALLOT } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { nodeIdToWords } from './hash-tree.ts';

const MAX_NODE_IDS = 65_535;

export class NodeIdTable {
  readonly #ids: NodeId[] = [ZERO_BALLOT.nodeId];
  readonly #numbers = new Map<NodeId, number>([[ZERO_BALLOT.nodeId, 0]]);
  readonly #words: Uint32Array[] = [];

  /** Returns the ID as 32-bit words, for hashing. */
  getWords(id: NodeId): Uint32Array {
    return (this.#words[this.intern(id)] ??= nodeIdToWords(id));
  }

  intern(id: NodeId): number {
    const existing = this.#numbers.get(id);
    if (existing !== undefined) return existing;
    const number = this.#ids.length;
    assert(number <= MAX_NODE_IDS, 'node ID table overflow');
    this.#ids.push(id);
    this.#numbers.set(id, number);
    return number;
  }

  /** Returns all IDs, indexed by number. */
  getAll(): readonly NodeId[] {
    return this.#ids;
  }

  resolve(number: number): NodeId {
    return assertDefined(this.#ids[number], 'interned node ID');
  }
}
