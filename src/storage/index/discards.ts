/**
 * The token ranges whose registers are discarded (L10), but still have rows. A discard takes effect in one step,
 * whatever its size: it starts a new *generation*, and hides the rows in its ranges that an earlier one created. They
 * are removed in the background, or before the next change to their key.
 */
import type { BinaryReader } from '../../common/encoding/binary-reader.ts';
import type { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { spansOverlap, type InclusiveSpan } from './bucket-table.ts';

export interface DiscardedSpan extends InclusiveSpan {
  readonly generation: number;
}

interface RowOrigin {
  readonly position: number;
  readonly generation: number;
}

export class Discards {
  #generation = 0;
  #spans: readonly DiscardedSpan[] = [];

  get generation(): number {
    return this.#generation;
  }

  /** In ring positions scaled to 48 bits. */
  get spans(): readonly DiscardedSpan[] {
    return this.#spans;
  }

  add(spans: readonly InclusiveSpan[]): void {
    if (spans.length === 0) return;
    const generation = ++this.#generation;
    this.#spans = [...this.#spans, ...spans.map((span) => ({ ...span, generation }))];
  }

  /** The span must have no hidden rows left. This needs no log record, because a restart only checks it again. */
  finish(span: DiscardedSpan): void {
    this.#spans = this.#spans.filter((other) => other !== span);
  }

  /** Like `finish`, for the positions before `first`. Returns the rest of the span. */
  advance(span: DiscardedSpan, first: number): DiscardedSpan {
    const rest = { ...span, first };
    this.#spans = this.#spans.map((other) => (other === span ? rest : other));
    return rest;
  }

  overlaps(span: InclusiveSpan): boolean {
    return this.#spans.some((other) => spansOverlap(span, other));
  }

  hides(row: RowOrigin): boolean {
    return isHiddenBy(this.#spans, row);
  }

  /** Like `hides`, for a scan that starts now. It may still visit a row after its span is finished. */
  createFilter(scanned: InclusiveSpan): (row: RowOrigin) => boolean {
    const spans = this.#spans.filter((span) => spansOverlap(span, scanned));
    return (row) => isHiddenBy(spans, row);
  }

  write(writer: BinaryWriter): void {
    writer.u32(this.#generation);
    writer.list(this.#spans, (_, { first, last, generation }) => {
      writer.u64(first);
      writer.u64(last);
      writer.u32(generation);
    });
  }

  load(reader: BinaryReader): void {
    this.#generation = reader.u32();
    this.#spans = reader.list(Infinity, 20, (r) => ({ first: r.u64(), last: r.u64(), generation: r.u32() }));
  }
}

function isHiddenBy(spans: readonly DiscardedSpan[], row: RowOrigin): boolean {
  if (spans.length === 0) return false;
  const { position, generation } = row;
  return spans.some((span) => generation < span.generation && position >= span.first && position <= span.last);
}
