/**
 * Finds the cells of a body that are wrong although no CRC shows it, because their checksums are lost or after a fault
 * in memory or in an encoder.
 *
 * Parity shows that the cells of a stripe disagree, but with one spare cell not which of them is wrong. The audit
 * therefore continues with every possible decoding of such a stripe, and the body's digest decides at the end. It
 * needs one pass over the shards.
 *
 * Source: docs/internals/erasure-coding/reads.md#verification.
 */
import { hash } from 'node:crypto';
import { findStripe, type Stripe } from '../domain/bodies/erasure-code.ts';
import { BodyHasher, type CopyableHasher } from './body-digest.ts';
import { locateErrors } from './error-locator.ts';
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
  readonly digest: CopyableHasher;
  readonly blamed: ReadonlyMap<Holder, Blame>;
}

/** The state of an audit. Immutable, so that it can be resumed more than once. */
export type ShardAudit<Holder> = readonly Decoding<Holder>[];

/** Tells whether a cell at this offset of its shard is one that an audit has found wrong. */
export type WrongCellTest = (cell: Cell, offset: number) => boolean;

/** Enough for one wrong shard in any code, and for two in 4+2. Each decoding hashes the whole body. */
const MAX_DECODINGS = 16;
/** Enough for m wrong shards in any code up to 9 wide: 5+4 has 126 choices of k cells. */
const MAX_DECODINGS_ON_RETRY = 128;
/** With a longer stripe, even 128 decodings would block the event loop for over a second. */
const MAX_SEARCHED_DATA_SHARDS = 8;
/** 8+8 has the most choices, and 12+4 has 1,820. */
const MAX_CHOICES = 12_870;
/** Limits the bytes that are hashed to try those choices. That covers 12+4 for a body of 36 MiB. */
const MAX_SEARCH_BYTES = 64 * 2 ** 30;

/** @param expected - The body's digest. */
export function startAudit<Holder>(expected: string): ShardAudit<Holder> {
  return [{ digest: BodyHasher.copyableLike(expected), blamed: new Map() }];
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
  return extendAudit(audit, stripe, cells, chooseSources(audit, dataShards, cells, maxDecodings), maxDecodings);
}

function extendAudit<Holder>(
  audit: ShardAudit<Holder>,
  stripe: Stripe,
  cells: readonly HeldCell<Holder>[],
  candidates: Iterable<readonly Cell[]>,
  maxDecodings: number,
): ShardAudit<Holder> {
  if (audit.length === 0) return audit;
  const choices = new Map<string, { sources: readonly Cell[]; wrong: readonly HeldCell<Holder>[] }>();
  for (const sources of candidates) {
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

/** Returns the wrong cells of each holder after the last stripe, or null if no decoding has the body's digest. */
export function finishAudit<Holder>(
  audit: ShardAudit<Holder>,
  expected: string,
): ReadonlyMap<Holder, readonly WrongCell[]> | null {
  const found = audit.find(({ digest }) => digest.digest() === expected);
  if (found === undefined) return null;
  const listCells = (last: Blame): WrongCell[] => {
    const cells: WrongCell[] = [];
    for (let blame: Blame | undefined = last; blame !== undefined; blame = blame.previous) cells.push(blame.cell);
    return cells.reverse();
  };
  return new Map(Array.from(found.blamed, ([holder, blame]) => [holder, listCells(blame)]));
}

/**
 * Audits a whole body, and once more with more decodings if it had to drop some. If a stripe has more choices than
 * that, it finally tries each choice of k holders for the whole body. See `finishAudit` for the result.
 *
 * @param readCells - Returns every cell of a stripe. It is told how many decodings will hash them.
 */
export async function auditBody<Holder>(
  { size, digest, dataShards }: { readonly size: number; readonly digest: string; readonly dataShards: number },
  chunkBytes: number,
  readCells: (stripe: Stripe, decodingCount: number) => Promise<readonly HeldCell<Holder>[]>,
): Promise<ReturnType<typeof finishAudit<Holder>>> {
  type Step = (audit: ShardAudit<Holder>, stripe: Stripe, cells: readonly HeldCell<Holder>[]) => ShardAudit<Holder>;
  /** Runs one audit for each step in a single pass, and returns the decodings of all. */
  const scan = async (steps: readonly Step[]): Promise<ShardAudit<Holder>> => {
    let audits = steps.map((step) => ({ step, audit: startAudit<Holder>(digest) }));
    const list = (): ShardAudit<Holder> => audits.flatMap(({ audit }) => audit);
    for (let offset = 0; offset < size && list().length > 0; offset += dataShards * chunkBytes) {
      const stripe = findStripe(size, dataShards, chunkBytes, offset);
      const cells = await readCells(stripe, list().length);
      audits = audits.map(({ step, audit }) => ({ step, audit: step(audit, stripe, cells) }));
    }
    return list();
  };
  // The holders of the first stripe whose cells disagree. Their bytes are not kept.
  let disputed: readonly Pick<HeldCell<Holder>, 'holder' | 'index'>[] = [];
  for (const maxDecodings of [MAX_DECODINGS, MAX_DECODINGS_ON_RETRY]) {
    const step: Step = (audit, stripe, cells) => {
      const next = auditStripe(audit, dataShards, stripe, cells, maxDecodings);
      if (disputed.length === 0 && next.some(({ blamed }) => blamed.size > 0))
        disputed = sortByTrust(cells, []).map(({ holder, index }) => ({ holder, index }));
      return next;
    };
    const audit = await scan([step]);
    const wrong = finishAudit(audit, digest);
    if (wrong !== null || audit.length === 0) return wrong;
    if (audit.length < maxDecodings) break;
  }
  if (listFewChoices(disputed, dataShards) !== null) return null;
  const maxChoices = Math.max(MAX_DECODINGS_ON_RETRY, Math.min(MAX_CHOICES, Math.floor(MAX_SEARCH_BYTES / size)));
  const steps = chooseDistinct(disputed, dataShards)
    .take(maxChoices)
    .map((choice): Step => {
      const rank = (cell: HeldCell<Holder>): number => Number(!choice.some(({ holder }) => holder === cell.holder));
      return (audit, stripe, cells) => {
        const preferred = cells.toSorted((a, b) => rank(a) - rank(b));
        return extendAudit(audit, stripe, cells, chooseDistinct(preferred, dataShards).take(1), 1);
      };
    })
    .toArray();
  while (steps.length > 0) {
    const audit = await scan(steps.splice(0, MAX_DECODINGS));
    const wrong = finishAudit(audit, digest);
    if (wrong !== null || audit.length === 0) return wrong;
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

/**
 * Yields the choices of k cells that are worth decoding: all of them if they are few. Otherwise those that spare cells
 * confirm, or else the most trusted ones.
 */
function* chooseSources<Holder>(
  audit: ShardAudit<Holder>,
  dataShards: number,
  cells: readonly HeldCell<Holder>[],
  maxDecodings: number,
): Generator<readonly Cell[], void, void> {
  const sorted = sortByTrust(cells, audit);
  const [first] = chooseDistinct(sorted, dataShards);
  if (first === undefined) return;
  // The caller stops here if all cells agree.
  yield first;
  const all = listFewChoices(sorted, dataShards);
  if (all !== null) return yield* all.slice(1);
  const located = locateErrors(first, cells).slice(0, maxDecodings);
  if (located.length === 0) yield* chooseDistinct(sorted, dataShards).take(maxDecodings).drop(1);
  for (const wrong of located) {
    const others = cells.filter((cell) => !wrong.includes(cell));
    yield* chooseDistinct(others, dataShards).take(1);
  }
}

/** Sorts unverified cells last, those of blamed holders before them, and data before parity, which is computed. */
function sortByTrust<Holder>(cells: readonly HeldCell<Holder>[], [best]: ShardAudit<Holder>): HeldCell<Holder>[] {
  const rank = ({ holder, isUnverified }: HeldCell<Holder>): number =>
    2 * Number(isUnverified === true) + Number(best?.blamed.has(holder) === true);
  return cells.toSorted((a, b) => rank(a) - rank(b) || a.index - b.index);
}

/** Returns every choice of k cells, or null if decoding each would take too long. */
function listFewChoices<P extends Pick<Cell, 'index'>>(cells: readonly P[], dataShards: number): P[][] | null {
  if (dataShards > MAX_SEARCHED_DATA_SHARDS) return null;
  const choices = chooseDistinct(cells, dataShards)
    .take(MAX_DECODINGS_ON_RETRY + 1)
    .toArray();
  return choices.length > MAX_DECODINGS_ON_RETRY ? null : choices;
}

/** Yields every choice of `count` cells from distinct shards. */
function* chooseDistinct<P extends Pick<Cell, 'index'>>(
  cells: readonly P[],
  count: number,
): Generator<P[], void, void> {
  if (count === 0) return yield [];
  if (new Set(cells.map(({ index }) => index)).size < count) return;
  for (const [i, cell] of cells.entries()) {
    const others = cells.slice(i + 1).filter(({ index }) => index !== cell.index);
    for (const rest of chooseDistinct(others, count - 1)) yield [cell, ...rest];
  }
}
