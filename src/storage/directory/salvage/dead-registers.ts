/** Finds the registers that a hash bucket has in excess. Its digest is an XOR, which gives a linear system. */

export interface Candidate {
  readonly digest: Uint32Array;
  /** Whether it is presumed to be live. */
  readonly isConfirmed: boolean;
}

/** The presumptions that may be wrong. With 64-bit digests, a false solution has a probability of 2^-40. */
const MAX_UNKNOWNS = 24;

/** A digest, and the unknowns of which it is the XOR, as a bit mask. */
type Combination = readonly [digest: bigint, unknowns: number];

/** Returns the candidates whose digests XOR to `difference`, or null if none are found. */
export function findDeadRegisters<T extends Candidate>(candidates: readonly T[], difference: Uint32Array): T[] | null {
  const sorted = candidates.toSorted((a, b) => Number(a.isConfirmed) - Number(b.isConfirmed));
  const basis: Combination[] = [];
  let residual = toBigInt(difference);
  for (const [i, { digest, isConfirmed }] of sorted.entries()) {
    if (i < MAX_UNKNOWNS) basis.push(eliminate(basis, [toBigInt(digest), 1 << i]));
    if (!isConfirmed) residual ^= toBigInt(digest);
  }
  const [rest, wrong] = eliminate(basis, [residual, 0]);
  if (rest !== 0n) return null;
  return sorted.filter(({ isConfirmed }, i) => isConfirmed === (i < MAX_UNKNOWNS && (wrong & (1 << i)) !== 0));
}

/** Clears the highest bit of each basis vector, which no later one has. */
function eliminate(basis: readonly Combination[], [digest, unknowns]: Combination): Combination {
  for (const [vector, mask] of basis)
    if ((digest ^ vector) < digest) [digest, unknowns] = [digest ^ vector, unknowns ^ mask];
  return [digest, unknowns];
}

function toBigInt([high = 0, low = 0]: Uint32Array): bigint {
  return (BigInt(high) << 32n) | BigInt(low);
}
