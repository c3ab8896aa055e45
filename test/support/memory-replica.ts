/** A `LocalReplica` over in-memory registers. By default, the node stores and owns every register. */
import { getNamePosition } from '../../src/common/domain/cluster/hasher.ts';
import { isLostRecord } from '../../src/common/domain/registers/lost-record.ts';
import { compareNames } from '../../src/common/domain/registers/name-order.ts';
import type { LiveRecord } from '../../src/common/domain/registers/stored-object.ts';
import type {
  LocalEntry,
  LocalPage,
  LocalRecord,
  LocalReplica,
  Ownership,
  Span,
  StateFile,
} from '../../src/common/ports/local-replica.ts';
import type { MemoryObjects } from './memory-objects.ts';
import { DhtError } from '../../src/common/domain/errors/error-catalog.ts';

const KEY_BITS = 48;
export const RING_SIZE = 2 ** KEY_BITS;
/** What the port guarantees on a full disk. */
const PREALLOCATED_BYTES = 8 * 1024;

export class MemoryReplica implements LocalReplica {
  epoch = 1;
  /** The node is the second replica of all other positions. */
  spans: readonly Span[] = [[0, RING_SIZE]];
  /** Outlives a restart, which is a new object model on the same replica. */
  readonly files = new Map<StateFile, string>();
  /** The number of records read. */
  loads = 0;
  canLendReserve = false;
  /** The local records. Replace them with a copy to make the replica stale. */
  entries: MemoryObjects['entries'];
  readonly #registers: MemoryObjects;
  readonly #nodeId: string;
  #revision = 0;

  constructor(registers: MemoryObjects, nodeId = 'node') {
    this.entries = registers.entries;
    this.#registers = registers;
    this.#nodeId = nodeId;
  }

  isReserveExhausted(): Promise<boolean> {
    return Promise.resolve(this.#registers.isReserveExhausted);
  }

  shouldBorrowReserve(): Promise<boolean> {
    return Promise.resolve(this.canLendReserve);
  }

  refreshOwnership(): Promise<void> {
    return Promise.resolve();
  }

  getOwnership(): Ownership {
    return { nodeId: this.#nodeId, epoch: this.epoch, ringSize: RING_SIZE, spans: this.spans };
  }

  getRank(position: number): number {
    return this.spans.some(([start, end]) => position >= start && position < end) ? 0 : 1;
  }

  scanWork(after: string | null, limit: number): Promise<LocalPage> {
    return this.#list((_name, { hasWork }) => hasWork === true, after, limit);
  }

  /** Changes are not observed, so there may always be work. */
  subscribeToWork(listener: () => void): () => void {
    listener();
    return () => undefined;
  }

  scanNames(prefix: string, after: string | null, limit: number): Promise<LocalPage> {
    return this.#list((name) => name.startsWith(prefix), after, limit);
  }

  /** Changes are not observed, so there may always be one. */
  getRevision(): number {
    return ++this.#revision;
  }

  load(name: string): Promise<LiveRecord | null> {
    this.loads++;
    const record = this.entries.get(name)?.record;
    if (isLostRecord(record)) return Promise.reject(new DhtError('DHT_ERR_DATA_DAMAGED', 'The record is corrupt.'));
    return Promise.resolve(record?.kind === 'object' ? record : null);
  }

  /** Leaves every record to `load`. */
  async *readRecords(pages: AsyncIterable<readonly LocalEntry[]>): AsyncGenerator<LocalRecord, void> {
    const entries = [];
    for await (const page of pages) entries.push(...page);
    for (const entry of entries) yield { ...entry, record: null };
  }

  readState(file: StateFile): Promise<string | null> {
    return Promise.resolve(this.files.get(file) ?? null);
  }

  writeState(file: StateFile, text: string): Promise<void> {
    const fits = this.files.has(file) && Buffer.byteLength(text) <= PREALLOCATED_BYTES;
    if (this.#registers.isFull && !fits) return Promise.reject(new Error('ENOSPC'));
    this.files.set(file, text);
    return Promise.resolve();
  }

  #list(
    matches: (name: string, record: LiveRecord) => boolean,
    after: string | null,
    limit: number,
  ): Promise<LocalPage> {
    const found = [];
    for (const [name, { record }] of this.entries)
      if (record.kind === 'object' && matches(name, record) && (after === null || compareNames(name, after) > 0))
        found.push({ name, version: record.version, location: name });
    const page = found.sort((a, b) => compareNames(a.name, b.name)).slice(0, limit);
    const entries = page.map((entry) => ({ ...entry, position: getNamePosition(entry.name, KEY_BITS) }));
    return Promise.resolve({ entries, next: found.length > limit ? (entries.at(-1)?.name ?? null) : null });
  }
}
