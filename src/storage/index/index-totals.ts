/** Sums over all index entries. They are updated with each change and stored in the checkpoint, so no start scans. */
import { MAX_CODE_WIDTH } from '../../common/domain/bodies/erasure-code.ts';
import type { BinaryReader } from '../../common/encoding/binary-reader.ts';
import type { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { BODY_IN_FILE, BODY_PREFIX_BYTES } from '../log/log-format.ts';
import { getStoredSize, type IndexEntry } from './entry-format.ts';

/** In the order of the checkpoint format. */
const COUNTERS = [
  'registers',
  'emptyRegisters',
  'objects',
  'tombstones',
  'registersWithWork',
  'bodyBytes',
  'fileBytes',
  'logBytes',
  'missingBodies',
  'missingShards',
] as const;

/** See `StoreTotals` for the fields without a comment. */
export class IndexTotals {
  registers = 0;
  emptyRegisters = 0;
  objects = 0;
  tombstones = 0;
  registersWithWork = 0;
  bodyBytes = 0;
  /** The portion of `bodyBytes` that is in body files. */
  fileBytes = 0;
  /** The size of the accepted records and their inline bodies. */
  logBytes = 0;
  /** Non-empty bodies of any kind that are not stored, or whose entry marks them as damaged. */
  missingBodies = 0;
  /** The coded ones among them. */
  missingShards = 0;
  /** Entries whose damage is `mismatch`. The checkpoint stores it separately, and only if there are any. */
  mismatches = 0;
  #fileBodies = Array.from({ length: MAX_CODE_WIDTH }, () => ({ count: 0, bytes: 0 }));
  readonly #codedBytesMin: number;

  /** @param codedBytesMin - Inline bodies of at least this size count among `fileBodies`. */
  constructor(codedBytesMin: number) {
    this.#codedBytesMin = codedBytesMin;
  }

  get fileBodies(): readonly { readonly count: number; readonly bytes: number }[] {
    return this.#fileBodies.map((totals) => ({ ...totals }));
  }

  /** Adds (1) or subtracts (-1) an entry. */
  update(entry: IndexEntry, isSystem: boolean, sign: 1 | -1): void {
    this.registers += sign;
    this.logBytes += sign * entry.recordBytes;
    if (entry.kind === 'none') this.emptyRegisters += sign;
    if (entry.kind === 'tombstone') this.tombstones += sign;
    if (entry.kind !== 'object') return;
    if (!entry.isHidden) this.objects += sign;
    if (entry.hasWork) this.registersWithWork += sign;
    this.#updateBody(entry, isSystem, sign);
    if (entry.damage === undefined) return;
    this.missingBodies += sign;
    if (entry.shard !== undefined) this.missingShards += sign;
    if (entry.damage === 'mismatch') this.mismatches += sign;
  }

  #updateBody(entry: IndexEntry, isSystem: boolean, sign: 1 | -1): void {
    const { size, shard, bodyAt } = entry;
    const dataShards = shard?.dataShards ?? 1;
    const storedBytes = getStoredSize(entry);
    this.bodyBytes += sign * storedBytes;
    if (bodyAt === 0 && size > 0) this.missingBodies += sign;
    if (bodyAt > BODY_IN_FILE) this.logBytes += sign * (BODY_PREFIX_BYTES + storedBytes);
    if (bodyAt === BODY_IN_FILE) this.fileBytes += sign * storedBytes;
    if (bodyAt === 0 && dataShards > 1) this.missingShards += sign;
    const isCodable = dataShards > 1 || bodyAt === BODY_IN_FILE || (bodyAt !== 0 && size >= this.#codedBytesMin);
    if (isSystem || !isCodable) return;
    const totals = (this.#fileBodies[dataShards] ??= { count: 0, bytes: 0 });
    totals.count += sign;
    totals.bytes += sign * size;
  }

  write(writer: BinaryWriter): void {
    for (const counter of COUNTERS) writer.f64(this[counter]);
    writer.list(this.#fileBodies, (_, { count, bytes }) => {
      writer.f64(count);
      writer.f64(bytes);
    });
  }

  load(reader: BinaryReader): void {
    for (const counter of COUNTERS) this[counter] = reader.f64();
    this.#fileBodies = reader.list(Infinity, 16, (r) => ({ count: r.f64(), bytes: r.f64() }));
  }
}
