/**
 * Groups the system records in the local store into slices, and caches a digest of each slice. The store reports every
 * accepted record, so the cost of a comparison follows the number of changes and not the number of records.
 */
import { isSystemName, SYSTEM_PREFIX, USAGE_PREFIX } from '../../../common/domain/registers/partition.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import {
  computeSliceDigest,
  getSlice,
  type SliceDigest,
  type SystemEntry,
} from '../../../common/encoding/system-record-encoding.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import type { Store } from '../../../storage/io/store.ts';

/** Names scanned between two turns of the event loop. */
const SCAN_BATCH_SIZE = 2_048;

export class SystemCatalog {
  readonly #store: Pick<Store, 'registers' | 'scanner'>;
  readonly #sleeper: Sleeper;
  readonly #inlineBytesMax: number;
  /** May include removed keys. They are dropped when their slice is next listed. */
  readonly #keysBySlice = new Map<number, Set<ObjectKey>>();
  readonly #digests = new Map<number, string>();
  #initialScan: Promise<void> | null = null;

  constructor(store: Pick<Store, 'registers' | 'scanner'>, sleeper: Sleeper, inlineBytesMax: number) {
    this.#store = store;
    this.#sleeper = sleeper;
    this.#inlineBytesMax = inlineBytesMax;
  }

  /** Returns whether the copies include the record. */
  onAccepted(key: ObjectKey, name: string): boolean {
    const isCopied = isSystemName(name) && !name.startsWith(USAGE_PREFIX);
    if (isCopied) this.#add(key);
    return isCopied;
  }

  /**
   * A layout change can remove any register. Otherwise only tombstone GC removes registers, and a digest that still
   * includes a purged tombstone does no harm.
   */
  onLayout(): void {
    this.#digests.clear();
  }

  /** Must have resolved before the other methods are called. If the index is unreadable, the next call retries. */
  whenLoaded(): Promise<void> {
    return (this.#initialScan ??= this.#scanStore().catch((error: unknown) => {
      this.#initialScan = null;
      throw error;
    }));
  }

  async listDigests(): Promise<SliceDigest[]> {
    let scannedCount = 0;
    const digests: SliceDigest[] = [];
    for (const [slice, keys] of this.#keysBySlice) {
      if (!this.#digests.has(slice)) scannedCount += keys.size;
      const digest = this.#digests.get(slice) ?? (await this.readSlice(slice, () => this.#digests.get(slice)));
      if (digest !== undefined && keys.size > 0) digests.push({ slice, digest });
      if (scannedCount < SCAN_BATCH_SIZE) continue;
      scannedCount = 0;
      await this.#sleeper.wait(0);
    }
    return digests;
  }

  has(key: ObjectKey): boolean {
    return this.#keysBySlice.get(getSlice(key))?.has(key) === true;
  }

  listKeys(): ObjectKey[] {
    return [...this.#keysBySlice.values()].flatMap((keys) => [...keys]);
  }

  /** Calls `use` in the step that lists the slice. @throws DhtError if the index cannot be read. */
  readSlice<T>(slice: number, use: (entries: SystemEntry[]) => T): Promise<T> {
    const held = new Set(this.#keysBySlice.get(slice));
    return this.#store.registers.hold([...held], () => {
      const hasGrown = this.#keysBySlice.get(slice)?.isSubsetOf(held) === false;
      return hasGrown ? this.readSlice(slice, use) : use(this.#listSlice(slice));
    });
  }

  #listSlice(slice: number): SystemEntry[] {
    const keys = this.#keysBySlice.get(slice) ?? new Set();
    const entries: SystemEntry[] = [];
    for (const key of keys) {
      const summary = this.#store.registers.getSummary(key);
      // The object model stores every system record inline, and only such records are copied.
      if (summary === null || summary.kind === 'none' || summary.size > this.#inlineBytesMax) keys.delete(key);
      else entries.push({ key, accepted: summary.accepted });
    }
    this.#digests.set(slice, computeSliceDigest(entries));
    return entries;
  }

  #add(key: ObjectKey): void {
    const slice = getSlice(key);
    this.#keysBySlice.set(slice, (this.#keysBySlice.get(slice) ?? new Set<ObjectKey>()).add(key));
    this.#digests.delete(slice);
  }

  async #scanStore(): Promise<void> {
    for (let from: { name: string; isInclusive: boolean } | null = null; ;) {
      const { entries, isLast } = await this.#store.scanner.scanNames(SYSTEM_PREFIX, from, SCAN_BATCH_SIZE);
      for (const { key, name } of entries) this.onAccepted(key, name);
      const last = entries.at(-1);
      if (isLast || last === undefined) return;
      from = { name: last.name, isInclusive: false };
      await this.#sleeper.wait(0);
    }
  }
}
