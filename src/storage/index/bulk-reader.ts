/**
 * Reads any number of records in the caller's order, with one pass over the log and in bounded memory. One spool sorts
 * their locations into log order, and another sorts the records back, into batches that fit in memory. The index is
 * consulted only for the records of a segment that compaction removes in the meantime.
 *
 * A full volume depends on the scan for expiry, so the spools may use part of the disk reserve. Records that fit
 * neither there nor in memory take several passes. Recovery removes the files of a killed process.
 *
 * Damage is not reported. For a record that is missing, the caller makes an ordinary read, which handles it.
 */
import { KEY_BYTES, type ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import type { BinaryReader } from '../../common/encoding/binary-reader.ts';
import { hex, struct, u32, u64 } from '../../common/encoding/field-codecs.ts';
import { yieldIfDue } from '../../common/pacing/time-slice.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { KeyIndex } from './key-index.ts';
import type { NamedEntry } from '../io/store.ts';
import type { SpaceGuard } from '../space/space-guard.ts';
import type { LogCache } from '../log/log-cache.ts';
import { RECORD_HEADER_BYTES } from '../log/log-format.ts';
import { OrderedReader, type LogRange } from '../log/ordered-reader.ts';
import { formatSpoolName, Spool, SpoolError, type SpoolDeps, type SpoolOptions } from '../log/spool.ts';
import { parseAcceptedRecord } from '../log/stored-record.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';

export interface BulkReaderDeps {
  readonly clock: Clock;
  readonly disk: Disk;
  readonly index: Pick<KeyIndex, 'find' | 'hold'>;
  readonly log: Pick<WriteAheadLog, 'segments' | 'durablePosition'>;
  readonly cache: Pick<LogCache, 'view' | 'put'>;
  readonly space: Pick<SpaceGuard, 'measureScanBytes'>;
}

export interface BulkReadTuning extends SpoolOptions {
  /** The size of the records that are put in order in memory. */
  readonly batchBytes: number;
  /** The length of log whose locations are sorted in memory. */
  readonly extentBytes: number;
}

export interface BulkReaderOptions extends BulkReadTuning {
  /** The log directory. */
  readonly directory: string;
  readonly bootCount: number;
}

export interface BulkEntry extends Pick<NamedEntry, 'name' | 'version'> {
  /** Absent for an entry that only keeps its place in the order. */
  readonly location?: Pick<NamedEntry, 'key' | 'recordAt' | 'recordBytes'>;
}

export interface BulkRecord {
  readonly name: string;
  /** As listed. The record is newer if the listed one has been replaced and compacted away. */
  readonly version: Ballot;
  /** Null if it could not be read. */
  readonly record: ObjectRecord | null;
  /** Puts the record in the cache. Doing so for all of them would evict the records that clients use. */
  readonly cache?: () => void;
}

/** Awaited after reading this many records from the log. Its errors end the read. */
export type BulkThrottle = (records: number) => Promise<void>;

interface Location extends LogRange {
  readonly key: ObjectKey;
  readonly batch: number;
  /** Within the batch. */
  readonly index: number;
}

const MIB = 2 ** 20;
/** A batch and an extent each cost a seek, which must stay small compared with reading them. */
export const BULK_READ_TUNING: BulkReadTuning = {
  batchBytes: 16 * MIB,
  extentBytes: 32 * MIB,
  memoryBytes: 8 * MIB,
  partitionsPerGroup: 256,
};

/** The batches of a pass without files. They are kept compressed, typically to the size of one. */
const BATCHES_IN_MEMORY = 4;
/** What an entry without a location counts toward its batch, besides its name. */
const ENTRY_BYTES = 256;
/** In a stored record, the name follows the key and its own 16-bit length. */
const NAME_OFFSET = RECORD_HEADER_BYTES + KEY_BYTES + 2;
const LOCATION = struct({ position: u64, bytes: u32, key: hex<ObjectKey>(KEY_BYTES), batch: u32, index: u32 });

export class BulkReader {
  readonly #deps: BulkReaderDeps;
  readonly #options: BulkReaderOptions;
  #fileCount = 0;
  /** The next read then uses no files, so that a retry succeeds on a volume that rejects them. */
  #hasFailed = false;

  constructor(deps: BulkReaderDeps, options: BulkReaderOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /**
   * Yields one result for each entry, in order. Usually consumes all pages before the first result.
   *
   * @throws SpoolError if a temporary file cannot be written or read.
   */
  async *read(
    pages: AsyncIterator<readonly BulkEntry[], void>,
    throttle: BulkThrottle,
  ): AsyncGenerator<BulkRecord, void> {
    const mayUseFiles = !this.#hasFailed;
    this.#hasFailed = false;
    for (let isLast = false; !isLast;) {
      // Half is left to other writers, even if the records are incompressible.
      const fileBytes = mayUseFiles ? (await this.#deps.space.measureScanBytes()) / 2 : 0;
      const residentBytes = BATCHES_IN_MEMORY * this.#options.batchBytes;
      const pass = this.#createPass(throttle, fileBytes > residentBytes);
      try {
        isLast = await pass.collect(pages, Math.max(residentBytes, fileBytes));
        await pass.readLog();
        yield* pass.takeRecords();
      } catch (error) {
        if (error instanceof SpoolError) this.#hasFailed = true;
        throw error;
      } finally {
        await pass.close();
      }
    }
  }

  #createPass(throttle: BulkThrottle, usesFiles: boolean): LogPass {
    const { directory, bootCount, memoryBytes } = this.#options;
    const createPath = (): string => `${directory}/${formatSpoolName(bootCount, this.#fileCount++)}`;
    const hasRoom = async (bytes: number): Promise<boolean> => bytes <= (await this.#deps.space.measureScanBytes());
    const pace = async (records = 0): Promise<void> => {
      await yieldIfDue(this.#deps.clock);
      await throttle(records);
    };
    const tuning = { ...this.#options, memoryBytes: usesFiles ? memoryBytes : Infinity };
    return new LogPass({ ...this.#deps, createPath, hasRoom, pace }, tuning);
  }
}

interface LogPassDeps extends BulkReaderDeps, SpoolDeps {
  readonly pace: (records?: number) => Promise<void>;
}

class LogPass {
  readonly #deps: LogPassDeps;
  readonly #tuning: BulkReadTuning;
  /** Partitioned by extent of the log, counted from `#logStart`. */
  readonly #locations: Spool;
  readonly #logStart: number;
  /** Each batch has the names and versions of its entries, in order, and the records that could be read. */
  readonly #batches: Spool;

  constructor(deps: LogPassDeps, tuning: BulkReadTuning) {
    this.#deps = deps;
    this.#tuning = tuning;
    this.#locations = new Spool(deps, tuning);
    this.#logStart = deps.log.segments.all()[0]?.position ?? 0;
    this.#batches = new Spool(deps, tuning);
  }

  /** Takes pages until their records have `maxBytes`. Returns true if there are no more. */
  async collect(pages: AsyncIterator<readonly BulkEntry[], void>, maxBytes: number): Promise<boolean> {
    for (let totalBytes = 0, lastBatch = 0, index = 0; totalBytes < maxBytes;) {
      const page = await pages.next();
      if (page.done === true) return true;
      for (const { name, version, location } of page.value) {
        const batch = Math.floor(totalBytes / this.#tuning.batchBytes);
        if (batch !== lastBatch) index = 0;
        this.#batches.add(batch, (writer) => {
          writer.u32(index);
          writer.text(name);
          writer.ballot(version);
        });
        if (location !== undefined)
          this.#request({ position: location.recordAt, bytes: location.recordBytes, key: location.key, batch, index });
        index++;
        lastBatch = batch;
        totalBytes += location?.recordBytes ?? ENTRY_BYTES + name.length;
      }
      await this.#pause(0);
    }
    return false;
  }

  async readLog(): Promise<void> {
    const reader = new OrderedReader<Location>(this.#deps.clock, this.#deps.log.segments);
    const locations: Location[] = [];
    while (await this.#locations.take((item) => locations.push(LOCATION.read(item))))
      for await (const results of reader.read(locations.splice(0))) {
        for (const [location, stored] of results)
          if (stored === null) await this.#requestIfMoved(location);
          else this.#addRecord(location, stored);
        await this.#pause(results.length);
      }
  }

  async *takeRecords(): AsyncGenerator<BulkRecord, void> {
    const slots: { readonly entry: BinaryReader; record: BinaryReader | null }[] = [];
    const visit = (item: BinaryReader): void => {
      const index = item.u32();
      if (index === slots.length) slots.push({ entry: item, record: null });
      else assertDefined(slots[index], 'entry of a spooled record').record = item;
    };
    while (await this.#batches.take(visit))
      for (const { entry, record } of slots.splice(0)) {
        const name = entry.raw(entry.u16());
        yield {
          name: name.toString(),
          version: entry.ballot(),
          record: null,
          ...(record && this.#decodeRecord(name, record)),
        };
      }
  }

  async close(): Promise<void> {
    await this.#locations.close();
    await this.#batches.close();
  }

  async #pause(records: number): Promise<void> {
    await this.#deps.pace(records);
    await this.#locations.spillIfFull();
    await this.#batches.spillIfFull();
  }

  #request(location: Location): void {
    const { position, bytes } = location;
    const cached = this.#deps.cache.view(position);
    if (cached !== null) return this.#addRecord(location, cached);
    if (position + bytes > this.#deps.log.durablePosition) return;
    const extent = Math.floor(Math.max(0, position - this.#logStart) / this.#tuning.extentBytes);
    this.#locations.add(extent, (writer) => LOCATION.write(writer, location));
  }

  /** Records move only to the end of the log, which this pass has yet to reach. */
  async #requestIfMoved(location: Location): Promise<void> {
    const { index } = this.#deps;
    const entry = await index.hold(location.key, () => index.find(location.key)).catch(() => null);
    if (entry?.kind === 'object' && entry.recordAt > location.position)
      this.#request({ ...location, position: entry.recordAt, bytes: entry.recordBytes });
  }

  /** Omits the name, which the batch already has and which can be most of the record. */
  #addRecord({ position, batch, index }: Location, stored: Buffer): void {
    if (stored.length < NAME_OFFSET) return;
    this.#batches.add(batch, (writer) => {
      writer.u32(index);
      writer.u64(position);
      writer.raw(stored.subarray(0, NAME_OFFSET));
      writer.raw(stored.subarray(NAME_OFFSET + stored.readUInt16BE(NAME_OFFSET - 2)));
    });
  }

  /** The record's checksum also proves that it belongs to this name. */
  #decodeRecord(name: Buffer, item: BinaryReader): Pick<BulkRecord, 'record' | 'cache'> | null {
    const position = item.u64();
    const stored = Buffer.concat([item.raw(NAME_OFFSET), name, item.raw(item.remaining)]);
    const loaded = parseAcceptedRecord(stored, stored.length);
    return loaded && { record: loaded.record, cache: () => this.#deps.cache.put(position, stored) };
  }
}
