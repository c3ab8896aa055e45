/**
 * Garbage collection of multipart uploads. It visits only rows whose work bit is set, so its cost follows the number of
 * parts that are written and deleted.
 *
 * No part is deleted while its upload is open, and a closed upload never reopens. A sweep of a closed upload finds
 * every part that was written while it was open. A later part is found through its own work bit. Any number of
 * nodes may collect the same row, and may be paused or crash at any step. Source: protocol#objects.
 */
import pMap from 'p-map';
import { getBallotWallMs } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_HLC_SKEW_MS } from '../../common/domain/limits.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import type { DownloadProbe } from '../../common/ports/download-probe.ts';
import type { Buckets } from '../buckets/buckets.ts';
import { decodeRow } from '../records/record-codec.ts';
import type { Table } from '../records/row-names.ts';
import type { ScannedRecord } from '../records/scan.ts';
import { parseSeq } from '../records/seq.ts';
import { KeyRegisters } from '../transaction/key-registers.ts';
import { GARBAGE_RETENTION_MS } from './download-leases.ts';
import type { UploadData } from './upload-data.ts';
import {
  encodeUploadEntry,
  findRowUpload,
  formatManifestName,
  formatUploadName,
  parsePartName,
  type Manifest,
  type StoredUpload,
  type UploadRef,
} from './upload-records.ts';
import { UploadRegisters } from './upload-registers.ts';

export interface UploadCollectorDeps {
  readonly registers: Registers;
  readonly buckets: Pick<Buckets, 'getRecoveryEpoch'>;
  readonly uploadData: Pick<UploadData, 'readManifest'>;
  readonly clusterTime: ClusterTime;
  readonly confirmNoDownloads?: DownloadProbe | undefined;
}

export interface CollectionResult {
  /** Milliseconds until the row must be collected again. Null if nothing is left to do until the row changes. */
  readonly dueInMs: number | null;
  /** Bytes of the bodies that were deleted. */
  readonly freedBytes: number;
}

const PROBE_INTERVAL_MS = 10_000;
export const DELETE_CONCURRENCY = 16;
const DONE: CollectionResult = { dueInMs: null, freedBytes: 0 };

export class UploadCollector {
  readonly #deps: UploadCollectorDeps;

  constructor(deps: UploadCollectorDeps) {
    this.#deps = deps;
  }

  /**
   * Does the work of a row in one of the UPLOAD_TABLES, which it reads from a quorum. A full disk accepts this.
   *
   * @throws DhtError if a register is unavailable. The row then keeps its work bit, and the caller should retry.
   */
  async collect(rowName: string): Promise<CollectionResult> {
    const { registers } = this.#deps;
    const ref = findRowUpload(rowName);
    if (ref === null) return DONE;
    // A part must be known to exist before its upload is found open. Otherwise a sweep in between could miss it.
    const found = await registers.get({ name: rowName, wantBody: false });
    // A lost part or manifest is deleted with its upload. A lost upload row keeps all of its parts.
    if (found.kind === 'unavailable' && found.lostRecord) return DONE;
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    if (found.kind === 'absent' || found.record.hasWork !== true) return DONE;
    const rows = new UploadRegisters(registers, ref, true);
    if (ref.table === 'upload') return await this.#collectUpload(rows, found.record);
    if (!(await this.#isInUse(rows, ref.table, rowName))) return { ...DONE, freedBytes: await rows.delete(rowName) };
    await rows.confirm(rowName);
    return DONE;
  }

  async #isInUse(rows: UploadRegisters, table: Table, rowName: string): Promise<boolean> {
    const row = await rows.readRow();
    if (row?.state === 'open') return true;
    if (row?.state !== 'attached' && (await this.#mayHaveUncountedUsers(rows.upload, row))) return true;
    if (row === null || row.manifestId === null || table === 'upload-entry') return false;
    if (table === 'manifest') return rowName === formatManifestName(rows.upload, row.manifestId);
    const { number, unique } = parsePartName(rowName);
    const { parts } = await this.#readManifest(rows.upload, row);
    return parts.some((part) => part.number === number && part.unique === unique);
  }

  async #collectUpload(rows: UploadRegisters, record: LiveRecord): Promise<CollectionResult> {
    const row = decodeRow<StoredUpload>(record);
    if (row.state === 'open') return await finishCreation(rows, row);
    if (row.state === 'attached') return { ...DONE, freedBytes: await this.#deleteUnused(rows, row) };
    if (await this.#mayHaveUncountedUsers(rows.upload, row)) return { ...DONE, dueInMs: GARBAGE_RETENTION_MS };
    // No download can be reading an upload that was aborted.
    const dueInMs = row.manifestId === null ? 0 : await this.#getRetentionLeftMs(rows, row, record);
    if (dueInMs <= 0) return { ...DONE, freedBytes: await this.#deleteGarbage(rows, row) };
    const { confirmNoDownloads } = this.#deps;
    if (confirmNoDownloads === undefined) return { ...DONE, dueInMs };
    const isOverwritten = await this.#isOverwritten(rows.upload, row);
    if (!(await confirmNoDownloads({ ...rows.upload, isSpread: row.isSpread, isOverwritten })))
      return { ...DONE, dueInMs: Math.min(dueInMs, PROBE_INTERVAL_MS) };
    // The row and its manifest stay, so that a repeated CompleteMultipartUpload still gets its result.
    return { dueInMs, freedBytes: await deleteAll(rows, selectNames(rows.scanParts(row.isSpread))) };
  }

  async #isOverwritten({ name }: UploadRef, { completion }: StoredUpload): Promise<boolean> {
    const { head } = await new KeyRegisters(this.#deps.registers, name).readHead();
    return (head.nullSeq ?? '') > (completion?.seq ?? '');
  }

  /** A salvage can lose the changes to an upload's row, or the whole row, and keep a later commit that uses it. */
  async #mayHaveUncountedUsers({ name, id }: UploadRef, row: StoredUpload | null): Promise<boolean> {
    const completedEpoch = row?.completion ? parseSeq(row.completion.seq).epoch : 0;
    if (completedEpoch >= this.#deps.buckets.getRecoveryEpoch()) return false;
    const key = new KeyRegisters(this.#deps.registers, name);
    return (await key.countUploadUsers((await key.readHead()).head, id)) !== 0;
  }

  async #getRetentionLeftMs(rows: UploadRegisters, row: StoredUpload, record: LiveRecord): Promise<number> {
    const { clusterTime } = this.#deps;
    const nowMs = clusterTime.getTimestamp();
    const sinceMs = row.renewedMs ?? getBallotWallMs(record.version);
    if (sinceMs <= nowMs + MAX_HLC_SKEW_MS)
      return Math.min(sinceMs + GARBAGE_RETENTION_MS - clusterTime.getConfirmed(), GARBAGE_RETENTION_MS);
    // A clock that was far ahead must not keep the garbage until that time comes.
    await rows.updateRow(() => ({ renewedMs: nowMs }));
    return GARBAGE_RETENTION_MS;
  }

  async #deleteUnused(rows: UploadRegisters, row: StoredUpload): Promise<number> {
    const { parts } = await this.#readManifest(rows.upload, row);
    const used = new Map(parts.map(({ number, unique }) => [number, unique]));
    const isUnusedPart = (name: string): boolean => {
      const { number, unique } = parsePartName(name);
      return used.get(number) !== unique;
    };
    const manifestName = formatManifestName(rows.upload, row.manifestId ?? '');
    const partBytes = await deleteAll(rows, selectNames(rows.scanParts(row.isSpread), isUnusedPart));
    const unusedManifests = selectNames(rows.scanManifests(), (name) => name !== manifestName);
    const manifestBytes = await deleteAll(rows, unusedManifests);
    await rows.updateRow(({ state }) => (state === 'attached' ? { isSwept: true } : null));
    return partBytes + manifestBytes;
  }

  /** Each row is deleted after those that it refers to, so that an interrupted deletion can resume. */
  async #deleteGarbage(rows: UploadRegisters, row: StoredUpload): Promise<number> {
    const { parts } = (await this.#readManifest(rows.upload, row).catch(ignoreLost)) ?? { parts: [] };
    const namedParts = parts.flatMap(({ register }) => register ?? []);
    let bytes = await deleteAll(rows, namedParts);
    bytes += await deleteAll(rows, selectNames(rows.scanParts(row.isSpread)));
    bytes += await deleteAll(rows, selectNames(rows.scanManifests()));
    await rows.deleteRow();
    return bytes;
  }

  /** Garbage may have no manifest. If a version needs the upload, a missing manifest does not make its parts unused. */
  async #readManifest(upload: UploadRef, { state, manifestId }: StoredUpload): Promise<Manifest> {
    const manifest = manifestId === null ? null : await this.#deps.uploadData.readManifest(upload, manifestId);
    if (manifest === null && state !== 'garbage')
      throw new DhtError('DHT_ERR_DATA_DAMAGED', 'The manifest of a completed multipart upload is missing.');
    return manifest ?? { parts: [] };
  }
}

/** An open upload without an entry could be neither listed nor aborted, because no client has learned its ID. */
async function finishCreation(rows: UploadRegisters, { parameters }: StoredUpload): Promise<CollectionResult> {
  if (parameters !== null)
    await rows.insert(formatUploadName(rows.upload, 'upload-entry'), () => encodeUploadEntry(parameters));
  // Rewriting an open row clears its work bit.
  await rows.updateRow(({ state }) => (state === 'open' ? {} : null));
  return DONE;
}

async function* selectNames(
  records: AsyncIterable<ScannedRecord>,
  isSelected: (name: string) => boolean = () => true,
): AsyncGenerator<string> {
  for await (const { name } of records) if (isSelected(name)) yield name;
}

/** Returns the number of bytes freed. */
async function deleteAll(rows: UploadRegisters, names: Iterable<string> | AsyncIterable<string>): Promise<number> {
  const sizes = await pMap(names, (name) => rows.delete(name), { concurrency: DELETE_CONCURRENCY });
  return sizes.reduce((bytes, size) => bytes + size, 0);
}
