/** Reads and writes the rows of one multipart upload. Every method throws DhtError if it cannot reach a quorum. */
import { getBallotWallMs, maxBallot, ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { ignoreLost, isLostRecord } from '../../common/domain/registers/lost-record.ts';
import {
  KEEP,
  type RegisterChange,
  type Registers,
  type RegisterWrite,
  type UpdateRequest,
} from '../../common/domain/registers/register-update.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import { decodeRow, encodeUploadRow } from '../records/record-codec.ts';
import { EMPTY_HEAD } from '../records/records.ts';
import { scanRecords, type ScannedRecord } from '../records/scan.ts';
import { toSeq } from '../records/seq.ts';
import { getLiveRecord, KeyRegisters } from '../transaction/key-registers.ts';
import {
  formatManifestName,
  formatPartName,
  formatUploadName,
  getPartPrefix,
  getPartPrefixes,
  parsePartName,
  type PartId,
  type PartRow,
  type StoredUpload,
  type UploadRef,
} from './upload-records.ts';

export interface StoredPart extends PartId, PartRow {
  /** Its row is lost, so it has no ETag, and it must be uploaded again. */
  readonly isLost?: boolean;
}

type WriteOptions = Pick<UpdateRequest, 'above' | 'body' | 'isClientWaiting' | 'replacesLost'>;

/** Lets one page from a partition hold its share of a listing and the entry that follows it. */
const PAGE_SLACK = 18;

export class UploadRegisters {
  readonly upload: UploadRef;
  readonly #registers: Registers;
  readonly #key: KeyRegisters;
  readonly #freesSpace: boolean;

  /** @param freesSpace - The writes are steps of freeing space, which a full disk must accept. */
  constructor(registers: Registers, upload: UploadRef, freesSpace = false) {
    this.upload = upload;
    this.#registers = registers;
    this.#key = new KeyRegisters(registers, upload.name, freesSpace);
    this.#freesSpace = freesSpace;
  }

  /** Returns the upload row as it is stored, which may lag behind the key's last commit. */
  readRow(): Promise<StoredUpload | null> {
    return this.#key.readUpload(this.upload.id);
  }

  /** Returns the upload row with the head's pending change to it, if there is one. */
  async readCommittedRow(): Promise<StoredUpload | null> {
    // In the other order, a change could be applied and dropped from the head between the two reads.
    const { head } = (await this.#key.readHead().catch(ignoreLost)) ?? { head: EMPTY_HEAD };
    const row = await this.readRow();
    const change = head.pending.find(({ kind, row: { id } }) => kind === 'upload' && id === this.upload.id);
    return row !== null && change?.kind === 'upload' ? { ...row, ...change.set } : row;
  }

  /**
   * Changes the fields of the upload row that transactions do not. Returns the resulting row, or null if there is none.
   *
   * @param change - Returns null to change nothing.
   */
  async updateRow(change: (row: StoredUpload) => Partial<StoredUpload> | null): Promise<StoredUpload | null> {
    let result: StoredUpload | null = null;
    await this.#key.updateRow({ table: 'upload', id: this.upload.id }, (state) => {
      const record = getLiveRecord(state);
      const row = record && decodeRow<StoredUpload>(record);
      const fields = row && change(row);
      result = row && { ...row, ...fields };
      return result === null || fields === null ? KEEP : encodeUploadRow(result);
    });
    return result;
  }

  /** Writes a row unless its register has ever been written, and discards a body that it does not use. */
  async insert(name: string, encode: (ballot: Ballot) => RegisterWrite, options: WriteOptions = {}): Promise<void> {
    let isProposed = false as boolean;
    const change: UpdateRequest['change'] = ({ record }, ballot) => {
      if (record !== null) return KEEP;
      isProposed = true;
      return encode(ballot);
    };
    try {
      await this.#update(name, change, options);
    } finally {
      if (options.body && !isProposed) this.#registers.discardBody(options.body);
    }
  }

  /** Clears the work bit of an immutable row, if the row still exists. */
  async confirm(name: string): Promise<void> {
    await this.#update(name, (state) => {
      const record = getLiveRecord(state);
      return record?.hasWork === true ? toConfirmed(record) : KEEP;
    });
  }

  /** Deletes a register if it exists, even if its record is lost. Returns the size of its body in bytes. */
  async delete(name: string): Promise<number> {
    let bytes = 0;
    await this.#update(
      name,
      (state) => {
        const record = getLiveRecord(state);
        bytes = record?.body.size ?? bytes;
        return record === null ? KEEP : { kind: 'delete' };
      },
      { replacesLost: true },
    );
    return bytes;
  }

  deleteRow(): Promise<number> {
    return this.delete(formatUploadName(this.upload));
  }

  /** Yields every part row, including superseded and lost ones, partition by partition. */
  async *scanParts(isSpread: boolean): AsyncGenerator<ScannedRecord, void> {
    for (const prefix of getPartPrefixes(this.upload, isSpread))
      yield* scanRecords(this.#registers, { prefix, limit: MAX_LIST_PAGE_SIZE }, 'include');
  }

  /** Returns a ballot that is at least as high as those of the stored uploads of this part number. */
  async findPartBallot(number: number): Promise<Ballot> {
    const prefix = formatPartName(this.upload, { number, unique: '' });
    let ballot = ZERO_BALLOT;
    for await (const { record } of scanRecords(this.#registers, { prefix, limit: MAX_LIST_PAGE_SIZE }, 'include'))
      ballot = maxBallot(ballot, record.version);
    return ballot;
  }

  /** Returns when the newest part was stored, in Unix milliseconds, or null if there is none. */
  async findLastPartTime(isSpread: boolean): Promise<number | null> {
    let lastMs: number | null = null;
    for await (const { record } of this.scanParts(isSpread)) {
      const storedMs = isLostRecord(record) ? getBallotWallMs(record.version) : decodeRow<PartRow>(record).modifiedMs;
      lastMs = Math.max(lastMs ?? 0, storedMs);
    }
    return lastMs;
  }

  scanManifests(): AsyncGenerator<ScannedRecord, void> {
    return scanRecords(
      this.#registers,
      { prefix: formatManifestName(this.upload, ''), limit: MAX_LIST_PAGE_SIZE },
      'include',
    );
  }

  /** Returns the latest upload of each of these part numbers that has one. Reads only the partitions that hold them. */
  async findParts(numbers: ReadonlySet<number>): Promise<Map<number, StoredPart>> {
    const parts = new Map<number, StoredPart>();
    const prefixes = new Set(Array.from(numbers, (number) => getPartPrefix(this.upload, number)));
    const scan = async (prefix: string): Promise<void> => {
      for await (const part of this.#scanLatestParts(prefix, 0, MAX_LIST_PAGE_SIZE))
        if (numbers.has(part.number)) parts.set(part.number, part);
    };
    await Promise.all(Array.from(prefixes, scan));
    const lost = parts.values().find(({ isLost }) => isLost);
    if (lost) throw new DhtError('DHT_ERR_DATA_LOST', `The record of part ${lost.number} is lost. Upload it again.`);
    return parts;
  }

  /** Returns the latest upload of the first `limit` part numbers above `after`, in order. */
  async listParts(isSpread: boolean, after: number, limit: number): Promise<StoredPart[]> {
    const prefixes = getPartPrefixes(this.upload, isSpread);
    // Superseded parts take up room in a page, so the page size does not shrink with `limit`.
    const pageSize = Math.ceil(MAX_LIST_PAGE_SIZE / Math.max(prefixes.length - 1, 1)) + (isSpread ? PAGE_SLACK : 0);
    const scans = prefixes.map((prefix) => this.#scanLatestParts(prefix, after, pageSize));
    const cursors = await Promise.all(scans.map(async (scan) => ({ scan, part: (await scan.next()).value })));
    const parts: StoredPart[] = [];
    while (parts.length < limit) {
      const first = cursors.reduce((a, b) => ((b.part?.number ?? Infinity) < (a.part?.number ?? Infinity) ? b : a));
      if (first.part === undefined) break;
      if (parts.push(first.part) < limit) first.part = (await first.scan.next()).value;
    }
    return parts;
  }

  async *#scanLatestParts(prefix: string, after: number, limit: number): AsyncGenerator<StoredPart, undefined> {
    const first = { number: after + 1, unique: '' };
    const start = formatPartName(this.upload, first).slice(getPartPrefix(this.upload, first.number).length);
    const from = { name: prefix + start, isInclusive: true };
    let latest: StoredPart | null = null;
    for await (const { name, record } of scanRecords(this.#registers, { prefix, from, limit }, 'include')) {
      const part = { ...parsePartName(name), ...decodePart(record) };
      if (latest !== null && latest.number !== part.number) yield latest;
      if (latest?.number !== part.number || latest.seq < part.seq) latest = part;
    }
    if (latest !== null) yield latest;
  }

  async #update(name: string, change: UpdateRequest['change'], options?: WriteOptions): Promise<void> {
    const space = { freesSpace: this.#freesSpace, hasPriority: true };
    const request = { ...options, ...space, name, change, opId: null, isIdempotent: true };
    const outcome = await this.#registers.update(request);
    if (outcome.kind !== 'written' && outcome.kind !== 'kept') throw new DhtError(outcome.code, outcome.detail);
  }
}

/** The version of a lost row is at least its `seq`, so an earlier upload of the part never takes its place. */
function decodePart(record: LiveRecord): Omit<StoredPart, keyof PartId> {
  if (!isLostRecord(record)) return decodeRow<PartRow>(record);
  const { version, body, createdMs } = record;
  return { size: body.size, etag: '', checksum: null, seq: toSeq(version), modifiedMs: createdMs, isLost: true };
}

function toConfirmed({ value = '', contentType, meta }: LiveRecord): RegisterChange {
  return { kind: 'write', value, contentType, meta, body: 'current', hasWork: false, isHidden: false };
}
