/** Both ends of the sealing of a body that the event loop reads itself, and feeds to a byte thread. */
import { Readable } from 'node:stream';
import { freeBody } from '../../../../common/domain/bodies/body-memory.ts';
import type { Sealing, SealPlan, SealProgress } from '../../../../common/domain/bodies/seal-plan.ts';
import { CHUNK_BYTES } from '../../../../common/domain/limits.ts';
import type { BodySource } from '../../../../common/domain/registers/object-operation.ts';
import { CellFiller } from '../../../../common/seal/cell-filler.ts';
import type { Link, Links } from '../links.ts';
import { ProxySealing } from './proxy-sealing.ts';
import { REPORT_BYTES, SealRelay, type SealCommand, type SealReport } from './seal-relay.ts';

export interface OpenSealer {
  readonly kind: 'sealer';
  readonly linkId: number;
}

type FeedCommand = SealCommand | { readonly kind: 'input'; readonly isEnd: boolean } | { readonly kind: 'close' };

interface SealerThread {
  readonly root: Pick<Link<OpenSealer>, 'links' | 'send'>;
  readonly userCounts: { readonly sealer: number };
  addUser(user: 'sealer'): () => void;
}

/** The input whose stripes have not been returned. */
const WINDOW_BYTES = 5 * REPORT_BYTES;
/** With more uploads than this, the thread is kept busy although each has only one report's worth of input. */
const MAX_UPLOADS_WITH_WINDOW = 4;

export class FedSealing implements Sealing {
  readonly #thread: SealerThread;
  readonly #source: BodySource;
  readonly #link: Link<FeedCommand>;
  readonly #proxy: ProxySealing;
  /** Null once the link is closed. */
  #release: (() => void) | null;
  readonly #filler = new CellFiller(CHUNK_BYTES);
  /** The source's latest chunk, until all of it has been copied. */
  #input: Buffer | null = null;
  #inputOffset = 0;
  #fedBytes = 0;
  #returnedBytes = 0;
  #state: 'feeding' | 'fed' | 'ended' = 'feeding';

  constructor(thread: SealerThread, source: BodySource, plan: SealPlan) {
    this.#thread = thread;
    this.#source = source;
    this.#release = thread.addUser('sealer');
    this.#link = thread.root.links.create((report: SealReport, cells) => {
      this.#proxy.onReport(report, cells);
      if (report.kind === 'digests') this.#close();
    });
    this.#proxy = new ProxySealing(this.#link, plan);
    thread.root.send({ kind: 'sealer', linkId: this.#link.id });
  }

  async advance(): Promise<SealProgress> {
    this.#proxy.request();
    const windowBytes = this.#thread.userCounts.sealer > MAX_UPLOADS_WITH_WINDOW ? REPORT_BYTES : WINDOW_BYTES;
    while (this.#state === 'feeding' && !this.#proxy.isReady && this.#fedBytes - this.#returnedBytes < windowBytes)
      this.#feed((this.#input ??= await this.#source.next()));
    const progress = await this.#proxy.advance();
    this.#returnedBytes = progress.inputBytes;
    if (progress.end !== null) this.#state = 'ended';
    return progress;
  }

  abort(): void {
    if (this.#state === 'ended') return;
    freeBody(this.#filler.take());
    this.#proxy.abort();
    this.#close();
  }

  /** Passes on at most one chunk. */
  #feed(input: Buffer | null): void {
    if (input === null) this.#state = 'fed';
    else {
      this.#inputOffset += this.#filler.fill(input, this.#inputOffset, this.#link.links.pool);
      if (this.#inputOffset === input.length) {
        this.#input = null;
        this.#inputOffset = 0;
        this.#source.free?.(input);
      }
      if (!this.#filler.isFull) return;
    }
    const chunk = this.#filler.take();
    this.#fedBytes += chunk.length;
    if (chunk.length === 0) freeBody(chunk);
    this.#link.send({ kind: 'input', isEnd: input === null }, chunk.length === 0 ? [] : [chunk]);
  }

  #close(): void {
    if (this.#release === null) return;
    this.#link.send({ kind: 'close' });
    this.#link.close();
    this.#release();
    this.#release = null;
  }
}

/** Runs on the thread. */
export function serveSealer(links: Links, { linkId }: OpenSealer): void {
  const input = new Readable({ objectMode: true, read: () => undefined });
  let relay: SealRelay | undefined;
  const link: Link<SealReport> = links.accept(linkId, (command: FeedCommand, chunks) => {
    if (command.kind === 'seal') relay = new SealRelay(input, freeBody, command.plan, link);
    else if (command.kind === 'consumed') relay?.acknowledge(command.inputBytes);
    else if (command.kind === 'input')
      for (const chunk of command.isEnd ? [...chunks, null] : chunks) input.push(chunk);
    else {
      relay?.close();
      link.close();
      input.on('data', freeBody).resume();
    }
  });
}
