/**
 * How much a bucket may hold. What it holds is counted now and then (usage-counter.ts); until the next count each node
 * adds what it writes itself. So a quota is exact where one node takes all writes, and between two counts the others
 * can go beyond it together. Buckets without a quota have no part in this.
 */
import type { PutStreamRequest, WriteFailure } from '../../common/domain/object-operation.ts';
import { sizeOf } from './attributes.ts';
import type { Amount, Bucket, Quota } from './bucket.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { isMarker } from './versions.ts';

type Streamed = Pick<PutStreamRequest, 'source' | 'expectedSize' | 'verify'>;

interface Ledger {
  /** The count that it follows. */
  countedMs: number;
  /** Since that count. */
  written: Amount;
  /** Of writes that are under way. */
  pending: Amount;
}

const NOTHING: Amount = { bytes: 0, objects: 0 };

export class Quotas {
  readonly #ledgers = new Map<string, Ledger>();

  /** Writes if there is room for so much. */
  async within<T extends { readonly kind: string }>(
    bucket: Bucket,
    quota: Quota,
    amount: Amount,
    write: (claim: Claim) => Promise<T>,
  ): Promise<T | WriteFailure> {
    const claim = new Claim(quota, this.#ledgerOf(bucket.name, quota));
    if (!claim.take(amount)) return claim.refusal;
    let isStored = false;
    try {
      const outcome = await write(claim);
      isStored = outcome.kind === 'stored' || outcome.kind === 'unknown';
      return outcome;
    } finally {
      claim.settle(isStored);
    }
  }

  /** The same for a body that is still to come; one of unknown length takes room as it comes. `objects`: how many. */
  stream<R extends Streamed, T extends { readonly kind: string }>(
    bucket: Bucket,
    quota: Quota,
    request: R,
    objects: number,
    write: (request: R) => Promise<T>,
  ): Promise<T | WriteFailure> {
    const bytes = request.expectedSize ?? request.source.size ?? null;
    return this.within(bucket, quota, { bytes: bytes ?? 0, objects }, (claim) =>
      write(bytes === null ? claim.limited(request) : request),
    );
  }

  /** A version is gone for good. */
  released(bucket: string | null, record: LiveRecord): void {
    if (bucket !== null && !isMarker(record)) this.freed(bucket, { bytes: sizeOf(record), objects: 1 });
  }

  /** The bucket holds so much less. */
  freed(bucket: string, amount: Amount): void {
    const ledger = this.#ledgers.get(bucket);
    if (ledger !== undefined) ledger.written = sum(ledger.written, negative(amount));
  }

  #ledgerOf(bucket: string, { used }: Quota): Ledger {
    const countedMs = used?.countedMs ?? 0;
    const ledger = this.#ledgers.get(bucket) ?? { countedMs, written: NOTHING, pending: NOTHING };
    // Another one, even if it seems older: the clock of another node may have been ahead.
    if (ledger.countedMs !== countedMs) Object.assign(ledger, { countedMs, written: NOTHING });
    this.#ledgers.set(bucket, ledger);
    return ledger;
  }
}

/** What one write takes. */
export class Claim {
  readonly #quota: Quota;
  readonly #ledger: Ledger;
  #taken = NOTHING;

  constructor(quota: Quota, ledger: Ledger) {
    this.#quota = quota;
    this.#ledger = ledger;
  }

  /** False: there is no room for so much more. */
  take(amount: Amount): boolean {
    const { bytes, objects } = sum(this.#used, amount);
    const { bytes: bytesMax, objects: objectsMax } = this.#quota;
    if (amount.bytes > 0 && bytesMax !== null && bytes > bytesMax) return false;
    if (amount.objects > 0 && objectsMax !== null && objects > objectsMax) return false;
    this.#taken = sum(this.#taken, amount);
    this.#ledger.pending = sum(this.#ledger.pending, amount);
    return true;
  }

  settle(isStored: boolean): void {
    const { pending, written } = this.#ledger;
    this.#ledger.pending = sum(pending, negative(this.#taken));
    if (isStored) this.#ledger.written = sum(written, this.#taken);
  }

  get refusal(): WriteFailure & { readonly kind: 'not-applied' } {
    // Without what this write has taken itself.
    const { bytes, objects } = sum(this.#used, negative(this.#taken));
    const limits = [
      ...(this.#quota.bytes === null ? [] : [`${bytes} of ${this.#quota.bytes} bytes`]),
      ...(this.#quota.objects === null ? [] : [`${objects} of ${this.#quota.objects} objects`]),
    ];
    const detail = `the bucket has a quota, and no room for this: it holds ${limits.join(' and ')}`;
    return { kind: 'not-applied', code: 'DHT_ERR_QUOTA_EXCEEDED', detail };
  }

  /** A body of unknown length ends where the room does, and is refused then. */
  limited<R extends Streamed>(request: R): R {
    const { source, verify } = request;
    let isFull = false;
    return {
      ...request,
      source: {
        next: async () => {
          const piece = isFull ? null : await source.next();
          if (piece === null || this.take({ bytes: piece.length, objects: 0 })) return piece;
          isFull = true;
          source.free?.(piece);
          return null;
        },
        free: (piece: Buffer) => source.free?.(piece),
      },
      verify: (sha256: () => string) => (isFull ? this.refusal : verify(sha256)),
    };
  }

  get #used(): Amount {
    const { written, pending } = this.#ledger;
    return sum(this.#quota.used ?? NOTHING, sum(written, pending));
  }
}

function negative({ bytes, objects }: Amount): Amount {
  return { bytes: -bytes, objects: -objects };
}

function sum(a: Amount, b: Amount): Amount {
  return { bytes: a.bytes + b.bytes, objects: a.objects + b.objects };
}
