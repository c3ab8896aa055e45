/**
 * Finds the fewest cells without which a stripe agrees, for codes that have too many choices of k cells to try each.
 *
 * The *syndrome* of a byte offset is the vector by which the spare cells differ from what k sources predict. An error
 * in a cell adds a multiple of that cell's *column* of the parity-check matrix. Some cells therefore explain a stripe
 * if their columns span all its syndromes. Source: docs/internals/erasure-coding/reads.md#verification.
 */
import { computeCell, getCoefficients, invert, multiply, type Cell } from './reed-solomon.ts';

/** One element for each spare cell. */
type Vector = readonly number[];

interface Suspect {
  readonly cell: Cell;
  readonly column: Vector;
}

/** Bounds the time per stripe. Only five or more cells that are wrong at the same few offsets need more. */
const MAX_STEPS = 10_000;

/**
 * Lists the smallest sets of cells that may be the wrong ones, as long as a spare cell remains to confirm the others.
 *
 * @param sources - Any k of `cells`, from distinct shards.
 */
export function locateErrors(sources: readonly Cell[], cells: readonly Cell[]): readonly (readonly Cell[])[] {
  const spares = cells.filter((cell) => !sources.includes(cell));
  const rows = spares.map(({ index }) => getCoefficients(sources, index));
  const suspects = [
    ...sources.map((cell, i) => ({ cell, column: rows.map((row) => row[i] as number) })),
    ...spares.map((cell) => ({ cell, column: spares.map((other) => Number(other === cell)) })),
  ];
  const syndromes = sampleSyndromes(sources, spares);
  const budget = { steps: MAX_STEPS };
  for (let count = syndromes.length; count < spares.length; count++) {
    const found = [...explain(suspects, syndromes, count, budget)];
    if (found.length > 0) return found;
  }
  return [];
}

/** Returns independent syndromes that span those of all offsets. */
function sampleSyndromes(sources: readonly Cell[], spares: readonly Cell[]): readonly Vector[] {
  const differences = spares.map(({ index, bytes }) =>
    addMultiple(computeCell(sources, index, Buffer.allocUnsafe(bytes.length)), bytes, 1),
  );
  const reduced = differences.map((row) => Buffer.from(row));
  const syndromes: Vector[] = [];
  for (const [i, row] of reduced.entries()) {
    const offset = row.findIndex((byte) => byte !== 0);
    if (offset < 0) continue;
    syndromes.push(differences.map((difference) => difference.readUInt8(offset)));
    const inverse = invert(row.readUInt8(offset));
    for (const later of reduced.slice(i + 1)) addMultiple(later, row, multiply(later.readUInt8(offset), inverse));
  }
  return syndromes;
}

function addMultiple(target: Buffer, source: Buffer, factor: number): Buffer {
  const products = Uint8Array.from({ length: 256 }, (_, byte) => multiply(byte, factor));
  for (let at = 0; at < target.length; at++)
    target[at] = (target[at] as number) ^ (products[source[at] as number] as number);
  return target;
}

/** Yields the sets of at most `count` suspects whose columns span the syndromes, which must be independent. */
function* explain(
  suspects: readonly Suspect[],
  syndromes: readonly Vector[],
  count: number,
  budget: { steps: number },
): Generator<readonly Cell[], void, void> {
  if (syndromes.length === 0) return yield [];
  for (const [i, { cell, column }] of suspects.entries()) {
    if (budget.steps-- <= 0) return;
    const eliminate = createEliminator(column);
    if (eliminate === null) continue;
    const unexplained = findBasis(syndromes.map(eliminate));
    if (unexplained.length >= count) continue;
    const others = suspects.slice(i + 1).map((other) => ({ ...other, column: eliminate(other.column) }));
    for (const rest of explain(others, unexplained, count - 1, budget)) yield [cell, ...rest];
  }
}

/** Returns one step of Gaussian elimination, which maps the multiples of `pivot` to zero. Null if `pivot` is zero. */
function createEliminator(pivot: Vector): ((vector: Vector) => Vector) | null {
  const at = pivot.findIndex((value) => value !== 0);
  if (at < 0) return null;
  const inverse = invert(pivot[at] as number);
  return (vector) => {
    const factor = multiply(vector[at] as number, inverse);
    return vector.map((value, i) => value ^ multiply(pivot[i] as number, factor));
  };
}

function findBasis([first, ...rest]: readonly Vector[]): readonly Vector[] {
  if (first === undefined) return [];
  const eliminate = createEliminator(first);
  return eliminate === null ? findBasis(rest) : [first, ...findBasis(rest.map(eliminate))];
}
