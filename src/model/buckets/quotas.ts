/**
 * Bucket quotas. Usage is measured periodically (usage-counter.ts), and between measurements each node adds its own
 * writes. A quota is therefore exact if one node takes all writes; several nodes can together exceed it until the next
 * measurement.
 */
import type { PutStreamRequest, WriteFailure } from '../../common/domain/object-operation.ts';
import { getObjectSize } from '../objects/attributes.ts';
import type { StorageAmount, Bucket, Quota } from './bucket.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { isDeleteMarker } from '../objects/versions.ts';

type StreamedWrite = Pick<PutStreamRequest, 'source' | 'expectedSize' | 'verify'>;

interface Ledger {
  /** The time of the measurement that this ledger is relative to. */
  countedMs: number;
  /** Net writes through this node since that measurement. */
  written: StorageAmount;
  /** Reserved by writes in flight. */
  pending: StorageAmount;
}

const ZERO: StorageAmount = { bytes: 0, objects: 0 };

export class Quotas {
  readonly #ledgers = new Map<string, Ledger>();

  /** Runs `write` if the quota allows `amount`; otherwise returns a DHT_ERR_QUOTA_EXCEEDED failure. */
  async withReservation<T extends { readonly kind: string }>(
    bucket: Bucket,
    quota: Quota,
    amount: StorageAmount,
    write: (reservation: QuotaReservation) => Promise<T>,
  ): Promise<T | WriteFailure> {
    const reservation = new QuotaReservation(quota, this.#getLedger(bucket.name, quota));
    if (!reservation.reserve(amount)) return reservation.rejection;
    let isStored = false;
    try {
      const outcome = await write(reservation);
      isStored = outcome.kind === 'stored' || outcome.kind === 'unknown';
      return outcome;
    } finally {
      reservation.settle(isStored);
    }
  }

  /**
   * Like `withReservation`, for a streamed body. A body of unknown length reserves quota as it arrives.
   *
   * @param objects - The number of objects that the write adds.
   */
  withStreamReservation<R extends StreamedWrite, T extends { readonly kind: string }>(
    bucket: Bucket,
    quota: Quota,
    request: R,
    objects: number,
    write: (request: R) => Promise<T>,
  ): Promise<T | WriteFailure> {
    const bytes = request.expectedSize ?? request.source.size ?? null;
    return this.withReservation(bucket, quota, { bytes: bytes ?? 0, objects }, (reservation) =>
      write(bytes === null ? reservation.limitStream(request) : request),
    );
  }

  /** Credits a permanently deleted version. */
  releaseVersion(bucket: string | null, record: LiveRecord): void {
    if (bucket !== null && !isDeleteMarker(record)) this.release(bucket, { bytes: getObjectSize(record), objects: 1 });
  }

  /** Credits freed space to the bucket. */
  release(bucket: string, amount: StorageAmount): void {
    const ledger = this.#ledgers.get(bucket);
    if (ledger !== undefined) ledger.written = sum(ledger.written, negate(amount));
  }

  #getLedger(bucket: string, { used }: Quota): Ledger {
    const countedMs = used?.countedMs ?? 0;
    const ledger = this.#ledgers.get(bucket) ?? { countedMs, written: ZERO, pending: ZERO };
    // Reset on any different measurement, even an older one: the previous node's clock may have been ahead.
    if (ledger.countedMs !== countedMs) Object.assign(ledger, { countedMs, written: ZERO });
    this.#ledgers.set(bucket, ledger);
    return ledger;
  }
}

/** The quota reserved by one write. */
export class QuotaReservation {
  readonly #quota: Quota;
  readonly #ledger: Ledger;
  #reserved = ZERO;

  constructor(quota: Quota, ledger: Ledger) {
    this.#quota = quota;
    this.#ledger = ledger;
  }

  /** Reserves more quota. Returns false if that would exceed a limit. */
  reserve(amount: StorageAmount): boolean {
    const { bytes, objects } = sum(this.#used, amount);
    const { bytes: bytesMax, objects: objectsMax } = this.#quota;
    if (amount.bytes > 0 && bytesMax !== null && bytes > bytesMax) return false;
    if (amount.objects > 0 && objectsMax !== null && objects > objectsMax) return false;
    this.#reserved = sum(this.#reserved, amount);
    this.#ledger.pending = sum(this.#ledger.pending, amount);
    return true;
  }

  settle(isStored: boolean): void {
    const { pending, written } = this.#ledger;
    this.#ledger.pending = sum(pending, negate(this.#reserved));
    if (isStored) this.#ledger.written = sum(written, this.#reserved);
  }

  get rejection(): WriteFailure & { readonly kind: 'not-applied' } {
    // Exclude this write's own reservation.
    const { bytes, objects } = sum(this.#used, negate(this.#reserved));
    const limits = [
      ...(this.#quota.bytes === null ? [] : [`${bytes} of ${this.#quota.bytes} bytes`]),
      ...(this.#quota.objects === null ? [] : [`${objects} of ${this.#quota.objects} objects`]),
    ];
    const detail = `bucket quota exceeded (using ${limits.join(' and ')})`;
    return { kind: 'not-applied', code: 'DHT_ERR_QUOTA_EXCEEDED', detail };
  }

  /** Cuts off a body of unknown length when the quota is exhausted, and fails its verification. */
  limitStream<R extends StreamedWrite>(request: R): R {
    const { source, verify } = request;
    let isFull = false;
    return {
      ...request,
      source: {
        next: async () => {
          const chunk = isFull ? null : await source.next();
          if (chunk === null || this.reserve({ bytes: chunk.length, objects: 0 })) return chunk;
          isFull = true;
          source.free?.(chunk);
          return null;
        },
        free: (chunk: Buffer) => source.free?.(chunk),
      },
      verify: (sha256: () => string) => (isFull ? this.rejection : verify(sha256)),
    };
  }

  get #used(): StorageAmount {
    const { written, pending } = this.#ledger;
    return sum(this.#quota.used ?? ZERO, sum(written, pending));
  }
}

function negate({ bytes, objects }: StorageAmount): StorageAmount {
  return { bytes: -bytes, objects: -objects };
}

function sum(a: StorageAmount, b: StorageAmount): StorageAmount {
  return { bytes: a.bytes + b.bytes, objects: a.objects + b.objects };
}
