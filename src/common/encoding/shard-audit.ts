/**
 * Finds the pieces of a body that are wrong although no CRC shows it, because their checksums are lost or after a fault
 * in memory or in an encoder.
 *
 * Parity shows that the pieces of a stripe disagree, but with one spare piece not which of them is wrong. The audit
 * therefore continues with every possible decoding of such a stripe, and the body's SHA-256 decides at the end. It
 * needs one pass over the shards.
 *
 * Source: docs/internals/erasure-coding.md#verification.
 */
import { createHash, hash, type Hash } from 'node:crypto';
import { findStripe, type Stripe } from '../domain/erasure-code.ts';
import { computePiece, decodeStripe, type Piece } from './reed-solomon.ts';

export interface HeldPiece<Holder> extends Piece {
  /** During a rebalance, two holders can have the same shard. */
  readonly holder: Holder;
  /** Its checksum is lost, so it is far more likely to be wrong than the others. */
  readonly isUnverified?: boolean;
}

export interface WrongPiece {
  readonly index: number;
  /** In the shard file. */
  readonly offset: number;
  readonly length: number;
  /** Of the wrong bytes. */
  readonly sha256: string;
}

/** The wrong pieces of one holder, last first. Decodings share the tails. */
interface Blame {
  readonly piece: WrongPiece;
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

/** Tells whether a piece at this offset of its shard is one that an audit has found wrong. */
export type WrongPieceTest = (piece: Piece, offset: number) => boolean;

/** Enough for one wrong shard in any code, and for two in 4+2. Each decoding hashes the whole body. */
const MAX_DECODINGS = 16;
/** Enough for m wrong shards in any code: 6+3 has 84 subsets. */
const MAX_DECODINGS_ON_RETRY = 128;

export function startAudit<Holder>(): ShardAudit<Holder> {
  return [{ digest: createHash('sha256'), blamed: new Map() }];
}

/**
 * Adds the next stripe. If it has fewer than k distinct pieces, the audit will have no result.
 *
 * @param maxDecodings - Keeps those that blame the fewest holders of verified pieces, and then of any.
 */
export function auditStripe<Holder>(
  audit: ShardAudit<Holder>,
  dataShards: number,
  stripe: Stripe,
  pieces: readonly HeldPiece<Holder>[],
  maxDecodings = MAX_DECODINGS,
): ShardAudit<Holder> {
  if (audit.length === 0) return audit;
  const choices = new Map<string, { sources: readonly Piece[]; wrong: readonly HeldPiece<Holder>[] }>();
  for (const sources of chooseDistinct(pieces, dataShards)) {
    const wrong = findWrongPieces(sources, pieces, stripe.length);
    choices.set(wrong.map((piece) => pieces.indexOf(piece)).join(), { sources, wrong });
    if (wrong.length === 0) break;
  }
  const descriptions = new Map<Piece, WrongPiece>();
  const addBlame = (blamed: Map<Holder, Blame>, wrong: HeldPiece<Holder>): Map<Holder, Blame> => {
    const piece = descriptions.get(wrong) ?? describePiece(wrong, stripe.pieceOffset);
    descriptions.set(wrong, piece);
    const previous = blamed.get(wrong.holder);
    const isVerified = wrong.isUnverified !== true || previous?.isVerified === true;
    return blamed.set(wrong.holder, { piece, previous, isVerified });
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

/** Returns the wrong pieces of each holder after the last stripe, or null if no decoding has the body's SHA-256. */
export function finishAudit<Holder>(
  audit: ShardAudit<Holder>,
  sha256: string,
): ReadonlyMap<Holder, readonly WrongPiece[]> | null {
  const found = audit.find(({ digest }) => digest.copy().digest('hex') === sha256);
  if (found === undefined) return null;
  const listPieces = (last: Blame): WrongPiece[] => {
    const pieces: WrongPiece[] = [];
    for (let blame: Blame | undefined = last; blame !== undefined; blame = blame.previous) pieces.push(blame.piece);
    return pieces.reverse();
  };
  return new Map(Array.from(found.blamed, ([holder, blame]) => [holder, listPieces(blame)]));
}

/**
 * Audits a whole body, and once more with more decodings if it had to drop some. See `finishAudit` for the result.
 *
 * @param readPieces - Returns every piece of a stripe. It is told how many decodings will hash them.
 */
export async function auditBody<Holder>(
  { size, sha256, dataShards }: { readonly size: number; readonly sha256: string; readonly dataShards: number },
  chunkBytes: number,
  readPieces: (stripe: Stripe, decodingCount: number) => Promise<readonly HeldPiece<Holder>[]>,
): Promise<ReturnType<typeof finishAudit<Holder>>> {
  for (const maxDecodings of [MAX_DECODINGS, MAX_DECODINGS_ON_RETRY]) {
    let audit = startAudit<Holder>();
    for (let offset = 0; offset < size && audit.length > 0; offset += dataShards * chunkBytes) {
      const stripe = findStripe(size, dataShards, chunkBytes, offset);
      audit = auditStripe(audit, dataShards, stripe, await readPieces(stripe, audit.length), maxDecodings);
    }
    const wrong = finishAudit(audit, sha256);
    if (wrong !== null || audit.length < maxDecodings) return wrong;
  }
  return null;
}

/** A wrong piece is known by its content, so that the other pieces of its file remain usable. */
export function createWrongPieceTest(wrong: ReadonlyMap<unknown, readonly WrongPiece[]>): WrongPieceTest {
  const byPosition = Map.groupBy([...wrong.values()].flat(), ({ index, offset }) => `${index} ${offset}`);
  return ({ index, bytes }, offset) =>
    byPosition.get(`${index} ${offset}`)?.some(({ sha256 }) => sha256 === hash('sha256', bytes)) === true;
}

function describePiece({ index, bytes }: Piece, offset: number): WrongPiece {
  return { index, offset, length: bytes.length, sha256: hash('sha256', bytes) };
}

/** Returns the pieces that differ from the encoding of what `sources` decode to, even if only in the padding. */
function findWrongPieces<P extends Piece>(sources: readonly Piece[], pieces: readonly P[], length: number): P[] {
  const output = Buffer.allocUnsafe(sources[0]?.bytes.length ?? 0);
  const padded = Buffer.concat(decodeStripe(sources, length), sources.length * output.length);
  const data = sources.map((_, index) => ({
    index,
    bytes: padded.subarray(index * output.length, (index + 1) * output.length),
  }));
  return pieces.filter(({ index, bytes }) => !bytes.equals(data[index]?.bytes ?? computePiece(data, index, output)));
}

/** Yields every choice of `count` pieces from distinct shards. */
function* chooseDistinct(pieces: readonly Piece[], count: number): Generator<readonly Piece[], void, void> {
  if (count === 0) return yield [];
  for (const [i, piece] of pieces.entries()) {
    const others = pieces.slice(i + 1).filter(({ index }) => index !== piece.index);
    for (const rest of chooseDistinct(others, count - 1)) yield [piece, ...rest];
  }
}
