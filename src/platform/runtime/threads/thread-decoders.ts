/** Both ends of a shard decoder that runs on a byte thread. */
import { allocateCell, freeBody } from '../../../common/domain/bodies/body-memory.ts';
import type { ShardSpec } from '../../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { checkCodec, type Cell } from '../../../common/encoding/reed-solomon.ts';
import { ShardDecoder } from '../../../common/encoding/shard-decoder.ts';
import type { DecoderStream } from '../../../common/ports/byte-workers.ts';
import type { Link, Links, Receiver } from './links.ts';

export interface OpenDecoder {
  readonly kind: 'decoder';
  readonly linkId: number;
  readonly spec: ShardSpec;
}

/** The shard number of each chunk. Null closes the decoder. */
type DecoderCommand = readonly number[] | null;
/** Whether the stripe was intact. It comes with the shard's cell. */
type DecoderReport = boolean;

export class ThreadDecoder implements DecoderStream {
  readonly #link: Link<DecoderCommand>;
  /** Null once closed. */
  #onClose: (() => void) | null;
  #pending: (PromiseWithResolvers<boolean> & { readonly output: Buffer }) | null = null;

  constructor(root: Pick<Link<OpenDecoder>, 'links' | 'send'>, spec: ShardSpec, onClose: () => void) {
    this.#link = root.links.create(this.#receive);
    this.#onClose = onClose;
    root.send({ kind: 'decoder', linkId: this.#link.id, spec });
  }

  decode(stripe: readonly Cell[], output: Buffer): Promise<boolean> {
    if (this.#onClose === null) return Promise.reject(createClosedError());
    const cells = stripe.flatMap(({ bytes }) => this.#link.links.copy([bytes]));
    const indexes = stripe.map(({ index }) => index);
    this.#link.send(indexes, cells);
    this.#pending = { ...Promise.withResolvers<boolean>(), output };
    return this.#pending.promise;
  }

  close(): void {
    if (this.#onClose === null) return;
    this.#pending?.reject(createClosedError());
    this.#link.send(null);
    this.#link.close();
    this.#onClose();
    this.#onClose = null;
  }

  readonly #receive: Receiver<DecoderReport> = (isIntact, cells) => {
    if (this.#pending !== null) cells[0]?.copy(this.#pending.output);
    this.#pending?.resolve(isIntact);
    this.#pending = null;
    cells.forEach(freeBody);
  };
}

let isCodecChecked = false;

/** Runs on the thread. */
export function serveDecoder(links: Links, { linkId, spec }: OpenDecoder): void {
  // Each thread has its own kernel.
  if (!isCodecChecked) checkCodec();
  isCodecChecked = true;
  const decoder = new ShardDecoder(spec);
  const link: Link<DecoderReport> = links.accept(linkId, (indexes: DecoderCommand, cells) => {
    if (indexes === null) return link.close();
    const stripe = cells.map((bytes, i) => ({ index: indexes[i] as number, bytes }));
    const output = allocateCell(cells[0]?.length ?? 0);
    link.send(decoder.decode(stripe, output), [output]);
    cells.forEach(freeBody);
  });
}

function createClosedError(): DhtError {
  return new DhtError('DHT_ERR_INTERNAL', 'the shard could not be decoded');
}
