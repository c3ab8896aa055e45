/**
 * Finds the shards of a body that are wrong although their CRCs match, as after a fault in memory or in an encoder.
 *
 * Parity shows that the pieces of a stripe disagree, but with one spare piece not which of them is wrong. The audit
 * therefore continues with every possible decoding of such a stripe, and the body's SHA-256 decides at the end. It
 * needs one pass over the shards.
 *
 * Source: docs/internals/erasure-coding.md#verification.
 */
import { createHash, hash, type Hash } from 'node:crypto';
import type { Stripe } from '../domain/erasure-code.ts';
import { computePiece, decodeStripe, type Piece } from './reed-solomon.ts';

export interface HeldPiece<Holder> extends Piece {
  /** During a rebalance, two holders can have the same shard. */
  readonly holder: Holder;
}

/** The first wrong piece of a shard file. */
export interface WrongPiece {
  readonly offset: number;
  readonly length: number;
  /** Of the wrong bytes. */
  readonly sha256: string;
}

/** One way to decode the stripes so far. Immutable. */
interface Decoding<Holder> {
  readonly digest: Hash;
  readonly wrong: ReadonlyMap<Holder, WrongPiece>;
}

/** The state of an audit. Immutable, so that it can be resumed more than once. */
export type ShardAudit<Holder> = readonly Decoding<Holder>[];

/** Enough for one wrong shard in any code, and for two in 4+2. Those that blame the fewest holders are kept. */
const MAX_DECODINGS = 16;

export function startAudit<Holder>(): ShardAudit<Holder> {
  return [{ digest: createHash('sha256'), wrong: new Map() }];
}

/** Adds the next stripe. If it has fewer than k distinct pieces, the audit will have no result. */
export function auditStripe<Holder>(
  audit: ShardAudit<Holder>,
  dataShards: number,
  stripe: Stripe,
  pieces: readonly HeldPiece<Holder>[],
): ShardAudit<Holder> {
  if (audit.length === 0) return audit;
  const choices = new Map<string, { sources: readonly Piece[]; found: (readonly [Holder, WrongPiece])[] }>();
  for (const sources of chooseDistinct(pieces, dataShards)) {
    const wrong = findWrongPieces(sources, pieces, stripe.length);
    const found = wrong.map(({ holder, bytes }) => {
      return [holder, { offset: stripe.pieceOffset, length: bytes.length, sha256: hash('sha256', bytes) }] as const;
    });
    choices.set(wrong.map((piece) => pieces.indexOf(piece)).join(), { sources, found });
    if (wrong.length === 0) break;
  }
  return [...choices.values()]
    .flatMap(({ sources, found }) =>
      audit.map(({ digest, wrong }) => ({ sources, digest, wrong: new Map([...found, ...wrong]) })),
    )
    .sort((a, b) => a.wrong.size - b.wrong.size)
    .slice(0, MAX_DECODINGS)
    .map(({ sources, digest, wrong }) => ({
      digest: decodeStripe(sources, stripe.length).reduce((next, bytes) => next.update(bytes), digest.copy()),
      wrong,
    }));
}

/** Returns the holders of wrong shards after the last stripe, or null if no decoding has the body's SHA-256. */
export function finishAudit<Holder>(audit: ShardAudit<Holder>, sha256: string): ReadonlyMap<Holder, WrongPiece> | null {
  return audit.find(({ digest }) => digest.copy().digest('hex') === sha256)?.wrong ?? null;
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
