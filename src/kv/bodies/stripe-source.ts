/**
 * Supplies `RemoteBodyReader` with the bytes of a coded body. The pieces of a stripe are fetched together, so a
 * degraded read transfers no more than a healthy one. Data pieces are passed on without a copy.
 *
 * Source: docs/internals/erasure-coding.md#reads.
 */
import { allocateChunk } from '../../common/domain/body-memory.ts';
import { findStripe } from '../../common/domain/erasure-code.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { computePiece, type Piece } from '../../common/encoding/reed-solomon.ts';
import type { ChunkSource, FetchMiss, RemoteBodyReaderOptions } from './body-reader.ts';
import { freePieces, type PieceFetcher, type PieceRequest } from './piece-fetcher.ts';

export interface StripeSourceOptions extends Pick<RemoteBodyReaderOptions, 'chunkBytes' | 'callTimeoutMs'> {
  /** As a last resort, uses pieces whose checksum is lost. The caller must verify the whole body. */
  readonly acceptsUnverified?: boolean;
  /** Whether to wait for a node that has not replied. The default is to wait for all of them. */
  readonly shouldWaitFor?: (nodeId: NodeId) => boolean;
  /** Called for each fetch that needed parity. */
  readonly onDecoded?: () => void;
}

export class StripeSource implements ChunkSource {
  readonly #fetcher: PieceFetcher;
  readonly #options: StripeSourceOptions;

  constructor(fetcher: PieceFetcher, options: StripeSourceOptions) {
    this.#fetcher = fetcher;
    this.#options = options;
  }

  /** Plans either part of one piece or whole pieces of one stripe, so that all have the same range in their shards. */
  plan(offset: number, end: number): readonly number[] {
    const { body, dataShards } = this.#fetcher;
    const { offset: start, pieceBytes } = findStripe(body.size, dataShards, this.#options.chunkBytes, offset);
    const skipped = (offset - start) % pieceBytes;
    const count = Math.floor((Math.min(end, start + dataShards * pieceBytes) - offset) / pieceBytes);
    if (skipped > 0 || count === 0) return [Math.min(pieceBytes - skipped, end - offset)];
    return Array.from({ length: count }, () => pieceBytes);
  }

  async fetch(offset: number, lengths: readonly number[], isCanceled: () => boolean): Promise<Buffer[] | FetchMiss> {
    const { body, dataShards } = this.#fetcher;
    const { chunkBytes, callTimeoutMs, acceptsUnverified, shouldWaitFor } = this.#options;
    const stripe = findStripe(body.size, dataShards, chunkBytes, Math.min(offset, body.size - 1));
    const first = Math.floor((offset - stripe.offset) / stripe.pieceBytes);
    const indexes = lengths.map((_, i) => first + i);
    const request: PieceRequest = {
      wanted: indexes,
      offset: stripe.pieceOffset + ((offset - stripe.offset) % stripe.pieceBytes),
      length: lengths[0] ?? 0,
      timeoutMs: callTimeoutMs,
      isCanceled,
    };
    let result = await this.#fetcher.fetch(request);
    if (result.pieces === null && acceptsUnverified === true && !isCanceled())
      result = await this.#fetcher.fetch({ ...request, acceptsUnverified });
    const { pieces, foundCount, silent } = result;
    if (pieces !== null) return this.#decode(pieces, indexes);
    const awaited = silent.filter((nodeId) => shouldWaitFor?.(nodeId) ?? true);
    return {
      isMissingEverywhere: silent.length === 0,
      shouldWait: awaited.length > 0 && foundCount + silent.length >= dataShards,
    };
  }

  keepAlive(): Promise<void> {
    return this.#fetcher.keepAlive(this.#options.callTimeoutMs);
  }

  #decode(pieces: readonly Piece[], indexes: readonly number[]): Buffer[] {
    const { dataShards } = this.#fetcher;
    const sources = pieces.slice(0, dataShards);
    const found = indexes.map((index) => pieces.find((piece) => piece.index === index));
    const chunks = indexes.map((index, i) => found[i]?.bytes ?? derivePiece(sources, index));
    if (found.includes(undefined)) this.#options.onDecoded?.();
    freePieces(pieces.filter((piece) => !found.includes(piece)));
    return chunks;
  }
}

/** Like `computePiece`, into a new chunk that the caller must free. */
export function derivePiece(sources: readonly Piece[], index: number): Buffer {
  return computePiece(sources, index, allocateChunk(sources[0]?.bytes.length ?? 0));
}
