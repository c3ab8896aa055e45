/**
 * Bucket quotas. Usage is measured periodically, and between measurements each node adds its own writes. Writes through
 * several nodes, and writes during a scan, can therefore exceed a quota until the next measurement.
 */
import { LRUCache } from 'lru-cache';
import { formatBallot } from '../../common/domain/ballot.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { ModelError } from '../../common/domain/model-error.ts';
import type { Registers } from '../../common/domain/register-update.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { SETTINGS_CACHE } from '../../documents/document-cache.ts';
import type { Bucket, QuotaLimits, StorageAmount } from './bucket.ts';
import { addAmounts, NO_STORAGE, readUsage } from './usage.ts';

export interface QuotasDeps {
  readonly registers: Pick<Registers, 'get'>;
  readonly clock: Clock;
}

/** What a write is about to store. */
export interface QuotaRequest {
  readonly amount: StorageAmount;
  /** The body's length is unknown, so the reservation will be extended. */
  readonly isOpenEnded?: boolean;
  /** Measures the version that the write will destroy. Not called if the write is known to fit without its space. */
  readonly measureReplaced?: () => Promise<StorageAmount>;
}

/** Above the largest metadata of one version, so that objects within the object limit always fit. */
const METADATA_BYTES_PER_OBJECT = 32 * 1024;
const MIN_METADATA_LIMIT_BYTES = 64 * 2 ** 20;
/** Evicting a ledger only forgets this node's writes since the last measurement. */
const MAX_LEDGERS = 100_000;

/** What one node knows about a bucket's usage. */
class Ledger {
  measured = NO_STORAGE;
  /** Identifies the measurement. Null if there is none. */
  measurementId: string | null = null;
  /** Net writes through this node since it learned of the measurement. */
  written = NO_STORAGE;
  /** Reserved by writes in flight. */
  pending = NO_STORAGE;
  /** When the measurement was last read. Null if it must be read again. */
  readAt: MonotonicMs | null = null;
  refresh: Promise<void> | null = null;

  get used(): StorageAmount {
    return addAmounts(this.measured, addAmounts(this.written, this.pending));
  }
}

export class Quotas {
  readonly #deps: QuotasDeps;
  /** Bounded by size, because a bound on the number of entries would allocate all of them at once. */
  readonly #ledgers = new LRUCache<string, Ledger>({ maxSize: MAX_LEDGERS, sizeCalculation: () => 1 });

  constructor(deps: QuotasDeps) {
    this.#deps = deps;
  }

  /**
   * Reserves space for a write. The caller must settle the reservation.
   *
   * @throws ModelError QuotaExceeded, or DhtError if the bucket's usage cannot be read.
   */
  async reserve(
    bucket: Bucket,
    { amount, isOpenEnded = false, measureReplaced }: QuotaRequest,
  ): Promise<QuotaReservation> {
    const ledger = this.#ledgers.get(getLedgerKey(bucket)) ?? new Ledger();
    this.#ledgers.set(getLedgerKey(bucket), ledger);
    if (ledger.readAt === null || elapsedMs(ledger.readAt, this.#deps.clock.monotonicNow()) >= SETTINGS_CACHE.freshMs)
      await (ledger.refresh ??= this.#refresh(bucket, ledger).finally(() => (ledger.refresh = null)));
    const limits = bucket.quota ?? { bytes: null, objects: null };
    const needsCredit = isOpenEnded || findExceededLimit(limits, ledger.used, amount) !== null;
    const credit = needsCredit && measureReplaced ? await measureReplaced() : NO_STORAGE;
    const reservation = new QuotaReservation(limits, ledger, credit);
    reservation.add(amount);
    return reservation;
  }

  /** Credits freed space to the bucket. */
  release(bucket: Pick<Bucket, 'name' | 'id'>, amount: StorageAmount): void {
    const ledger = this.#ledgers.get(getLedgerKey(bucket));
    if (ledger !== undefined) ledger.written = addAmounts(ledger.written, amount, -1);
  }

  /** Makes the next reservation read the usage of this bucket or, by default, of any bucket again. */
  invalidateUsage(bucket?: Pick<Bucket, 'name' | 'id'>): void {
    const ledgers = bucket === undefined ? this.#ledgers.values() : [this.#ledgers.get(getLedgerKey(bucket))];
    for (const ledger of ledgers) if (ledger !== undefined) ledger.readAt = null;
  }

  async #refresh(bucket: Bucket, ledger: Ledger): Promise<void> {
    const measurement = await readUsage(this.#deps.registers, bucket);
    ledger.readAt = this.#deps.clock.monotonicNow();
    const measurementId = measurement && formatBallot(measurement.version);
    if (measurementId === ledger.measurementId) return;
    ledger.measurementId = measurementId;
    ledger.measured = measurement?.usage ?? NO_STORAGE;
    ledger.written = NO_STORAGE;
  }
}

/** The quota reserved by one write. */
export class QuotaReservation {
  readonly #limits: QuotaLimits;
  readonly #ledger: Ledger;
  /** Counts for this write only. Others must not rely on it, because this write may fail. */
  readonly #credit: StorageAmount;
  #reserved = NO_STORAGE;

  /** @param credit - The space that the write frees when it commits. */
  constructor(limits: QuotaLimits, ledger: Ledger, credit: StorageAmount) {
    this.#credit = credit;
    this.#limits = limits;
    this.#ledger = ledger;
  }

  /** Reserves more space. @throws ModelError QuotaExceeded, which leaves the reservation as it was. */
  add(amount: StorageAmount): void {
    const exceeded = findExceededLimit(this.#limits, addAmounts(this.#ledger.used, this.#credit, -1), amount);
    if (exceeded !== null) throw this.#createRejection(exceeded === 'metadataBytes');
    this.#reserved = addAmounts(this.#reserved, amount);
    this.#ledger.pending = addAmounts(this.#ledger.pending, amount);
  }

  /** Ends the reservation. @param isStored - The write took effect, or may have. */
  settle(isStored: boolean): void {
    const ledger = this.#ledger;
    ledger.pending = addAmounts(ledger.pending, this.#reserved, -1);
    if (isStored) ledger.written = addAmounts(ledger.written, this.#reserved);
    this.#reserved = NO_STORAGE;
  }

  /** Omits the usage, because a client that may write need not be allowed to list. */
  #createRejection(isOverMetadata: boolean): ModelError {
    const limits = this.#limits;
    const amounts = [
      ...(limits.bytes === null ? [] : [`${limits.bytes} bytes`]),
      ...(limits.objects === null ? [] : [`${limits.objects} objects`]),
      ...(isOverMetadata ? [`${getMetadataLimit(limits)} bytes of metadata`] : []),
    ];
    return new ModelError('QuotaExceeded', `Bucket quota exceeded (limit ${amounts.join(' and ')}).`);
  }
}

/**
 * Returns the limit on `metadataBytes` that a quota implies. Without it, a client could fill the cluster with delete
 * markers, empty objects and open uploads.
 */
export function getMetadataLimit({ bytes, objects }: QuotaLimits): number {
  const proportional = Math.min(bytes ?? Infinity, (objects ?? Infinity) * METADATA_BYTES_PER_OBJECT);
  return Math.max(MIN_METADATA_LIMIT_BYTES, proportional);
}

/** Returns a limit that `amount` would exceed, or null. A limit to which it adds nothing is ignored. */
function findExceededLimit(
  limits: QuotaLimits,
  used: StorageAmount,
  amount: StorageAmount,
): keyof StorageAmount | null {
  const max = { ...limits, metadataBytes: getMetadataLimit(limits) };
  const kinds = ['metadataBytes', 'bytes', 'objects'] as const;
  return kinds.find((kind) => amount[kind] > 0 && used[kind] + amount[kind] > (max[kind] ?? Infinity)) ?? null;
}

function getLedgerKey({ name, id }: Pick<Bucket, 'name' | 'id'>): string {
  return `${name}/${id}`;
}
