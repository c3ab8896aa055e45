/**
 * Finds the cells of a body that are wrong although no CRC shows it, because their checksums are lost or after a fault
 * in memory or in an encoder.
 *
 * Parity shows that the cells of a stripe disagree, but with one spare cell not which of them is wrong. The audit
 * therefore continues with every possible decoding of such a stripe, and the body's SHA-256 decides at the end. It
 * needs one pass over the shards.
 *
 * Source: docs/internals/erasure-coding.md#verification.
 */
import { createHash, hash, type Hash } from 'node:crypto';
import { findStripe, type Stripe } from '../domain/erasure-code.ts';
import { computeCell, decodeStripe, type Cell } from './reed-solomon.ts';

export interface HeldCell<Holder> extends Cell {
  /** During a rebalance, two holders can have the same shard. */
  readonly holder: Holder;
  /** Its checksum is lost, so it is far more likely to be wrong than the others. */
  readonly isUnverified?: boolean;
}

export interface WrongCell {
  readonly index: number;
  /** In the shard file. */
  readonly offset: number;
  readonly length: number;
  /** Of the wrong bytes. */
  readonly sha256: string;
}

/** The wrong cells of one holder, last first. Decodings share the tails. */
interface Blame {
  readonly cell: WrongCell;
  readonly previous: Blame | undefined;
  /** Whether any of them has passed its checksum. */
  readonly isVerified: boolean;
}

/** One way to decode the stripes so far. Immutable. */
interface Decoding<Holder> {
  readonly digest: Hash;
  readonly blamed: ReadonlyMap<Holder, Blame>;
}

/** The state of an audit. Immutable, so that it can be resumed more than once. */
export type ShardAudit<Holder> = readonly Decoding<Holder>[];

/** Tells whether a cell at this offset of its shard is one that an audit has found wrong. */
export type WrongCellTest = (cell: Cell, offset: number) => boolean;

/** Enough for one wrong shard in any code, and for two in 4+2. Each decoding hashes the whole body. */
const MAX_DECODINGS = 16;
/** Enough for m wrong shards in any code: 6+3 has 84 subsets. */
const MAX_DECODINGS_ON_RETRY = 128;

export function startAudit<Holder>(): ShardAudit<Holder> {
  return [{ digest: createHash('sha256'), blamed: new Map() }];
}

/**
 * Adds the next stripe. If it has fewer than k distinct cells, the audit will have no result.
 *
 * @param maxDecodings - Keeps those that blame the fewest holders of verified cells, and then of any.
 */
export function auditStripe<Holder>(
  audit: ShardAudit<Holder>,
  dataShards: number,
  stripe: Stripe,
  cells: readonly HeldCell<Holder>[],
  maxDecodings = MAX_DECODINGS,
): ShardAudit<Holder> {
  if (audit.length === 0) return audit;
  const choices = new Map<string, { sources: readonly Cell[]; wrong: readonly HeldCell<Holder>[] }>();
  for (const sources of chooseDistinct(cells, dataShards)) {
    const wrong = findWrongCells(sources, cells, stripe.length);
    choices.set(wrong.map((cell) => cells.indexOf(cell)).join(), { sources, wrong });
    if (wrong.length === 0) break;
  }
  const descriptions = new Map<Cell, WrongCell>();
  const addBlame = (blamed: Map<Holder, Blame>, wrong: HeldCell<Holder>): Map<Holder, Blame> => {
    const cell = descriptions.get(wrong) ?? describeCell(wrong, stripe.cellOffset);
    descriptions.set(wrong, cell);
    const previous = blamed.get(wrong.holder);
    const isVerified = wrong.isUnverified !== true || previous?.isVerified === true;
    return blamed.set(wrong.holder, { cell, previous, isVerified });
  };
  return [...choices.values()]
    .flatMap(({ sources, wrong }) =>
      audit.map(({ digest, blamed: earlier }) => {
        const blamed = wrong.reduce(addBlame, new Map(earlier));
        return { sources, digest, blamed, verifiedCount: [...blamed.values()].filter((b) => b.isVerified).length };
      }),
    )
    .sort((a, b) => a.verifiedCount - b.verifiedCount || a.blamed.size - b.blamed.size)
    .slice(0, maxDecodings)
    .map(({ sources, digest, blamed }) => ({
      digest: decodeStripe(sources, stripe.length).reduce((next, bytes) => next.update(bytes), digest.copy()),
      blamed,
    }));
}

/** Returns the wrong cells of each holder after the last stripe, or null if no decoding has the body's SHA-256. */
export function finishAudit<Holder>(
  audit: ShardAudit<Holder>,
  sha256: string,
): ReadonlyMap<Holder, readonly WrongCell[]> | null {
  const found = audit.find(({ digest }) => digest.copy().digest('hex') === sha256);
  if (found === undefined) return null;
  const listCells = (last: Blame): WrongCell[] => {
    const cells: WrongCell[] = [];
    for (let blame: Blame | undefined = last; blame !== undefined; blame = blame.previous) cells.push(blame.cell);
    return cells.reverse();
  };
  return new Map(Array.from(found.blamed, ([holder, blame]) => [holder, listCells(blame)]));
}

/**
 * Audits a whole body, and once more with more decodings if it had to drop some. See `finishAudit` for the result.
 *
 * @param readCells - Returns every cell of a stripe. It is told how many decodings will hash them.
 */
export async function auditBody<Holder>(
  { size, sha256, dataShards }: { readonly size: number; readonly sha256: string; readonly dataShards: number },
  chunkBytes: number,
  readCells: (stripe: Stripe, decodingCount: number) => Promise<readonly HeldCell<Holder>[]>,
): Promise<ReturnType<typeof finishAudit<Holder>>> {
  for (const maxDecodings of [MAX_DECODINGS, MAX_DECODINGS_ON_RETRY]) {
    let audit = startAudit<Holder>();
    for (let offset = 0; offset < size && audit.length > 0; offset += dataShards * chunkBytes) {
      const stripe = findStripe(size, dataShards, chunkBytes, offset);
      audit = auditStripe(audit, dataShards, stripe, await readCells(stripe, audit.length), maxDecodings);
    }
    const wrong = finishAudit(audit, sha256);
    if (wrong !== null || audit.length < maxDecodings) return wrong;
  }
  return null;
}

/** A wrong cell is known by its content, so that the other cells of its file remain usable. */
export function createWrongCellTest(wrong: ReadonlyMap<unknown, readonly WrongCell[]>): WrongCellTest {
  const byPosition = Map.groupBy([...wrong.values()].flat(), ({ index, offset }) => `${index} ${offset}`);
  return ({ index, bytes }, offset) =>
    byPosition.get(`${index} ${offset}`)?.some(({ sha256 }) => sha256 === hash('sha256', bytes)) === true;
}

function describeCell({ index, bytes }: Cell, offset: number): WrongCell {
  return { index, offset, length: bytes.length, sha256: hash('sha256', bytes) };
}

/** Returns the cells that differ from the encoding of what `sources` decode to, even if only in the padding. */
function findWrongCells<P extends Cell>(sources: readonly Cell[], cells: readonly P[], length: number): P[] {
  const output = Buffer.allocUnsafe(sources[0]?.bytes.length ?? 0);
  const padded = Buffer.concat(decodeStripe(sources, length), sources.length * output.length);
  const data = sources.map((_, index) => ({
    index,
    bytes: padded.subarray(index * output.length, (index + 1) * output.length),
  }));
  return cells.filter(({ index, bytes }) => !bytes.equals(data[index]?.bytes ?? computeCell(data, index, output)));
}

/** Yields every choice of `count` cells from distinct shards. */
function* chooseDistinct(cells: readonly Cell[], count: number): Generator<readonly Cell[], void, void> {
  if (count === 0) return yield [];
  for (const [i, cell] of cells.entries()) {
    const others = cells.slice(i + 1).filter(({ index }) => index !== cell.index);
    for (const rest of chooseDistinct(others, count - 1)) yield [cell, ...rest];
  }
}
