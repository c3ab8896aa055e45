/** Reads multipart objects. A version names the manifest of its upload, which lists parts that never change. */
import { LRUCache } from 'lru-cache';
import pMap from 'p-map';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import { isDataLost } from '../../common/domain/registers/lost-record.ts';
import type { BodyReader, ByteRange, GetRequest } from '../../common/domain/registers/object-operation.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { ObjectCipher } from '../encryption/object-cipher.ts';
import { checkFirst, openVerified, verifyRange } from '../records/checked-reader.ts';
import type { ObjectData } from '../records/object-version.ts';
import type { FoundRegister } from '../transaction/key-registers.ts';
import { DownloadLeases } from './download-leases.ts';
import { PartsReader, type PartSlice } from './parts-reader.ts';
import {
  decodeManifest,
  formatManifestName,
  formatPartName,
  type Manifest,
  type ManifestPart,
  type UploadRef,
} from './upload-records.ts';
import { UploadRegisters } from './upload-registers.ts';

export interface UploadDataDeps {
  readonly registers: Registers;
  readonly clock: Clock;
  readonly log: Log;
}

export type MultipartData = Extract<ObjectData, { kind: 'upload' }>;

/** How often a download checks whether its upload has become garbage. Well below GARBAGE_RETENTION_MS. */
export const RENEWAL_INTERVAL_MS = 2 * 60_000;

const MAX_CACHED_MANIFESTS = 256;
/** Stored JSON of all cached manifests. Parsed, it takes about twice as much heap. */
const MAX_CACHED_BYTES = 20 * 2 ** 20;
/** Stored JSON of all manifests that are being loaded. */
const MAX_LOADING_BYTES = 16 * 2 ** 20;
/** Parts that a download looks up in the manifest at a time. */
const WINDOW_PARTS = 64;
const PART_CHECK_CONCURRENCY = 16;
/** Parts that a download checks before its first byte. Each costs a quorum read. */
export const CHECKED_PARTS = 256;
const MAX_FAILED_PARTS = 1_000;

export class UploadData {
  readonly leases: DownloadLeases;
  readonly #deps: UploadDataDeps;
  /** By register name. A manifest is immutable, so an entry is never stale, though its upload may be gone. */
  readonly #cache = new LRUCache<string, Manifest>({ max: MAX_CACHED_MANIFESTS, maxSize: MAX_CACHED_BYTES });
  readonly #loading = new Map<string, Promise<Manifest>>();
  readonly #loadingBytes: FairSemaphore;
  /** The names of parts at which a download has failed. Later downloads check them wherever they are. */
  readonly #failedParts = new LRUCache<string, true>({ max: MAX_FAILED_PARTS });

  constructor(deps: UploadDataDeps) {
    this.#deps = deps;
    this.leases = new DownloadLeases(deps.clock);
    this.#loadingBytes = new FairSemaphore(deps.clock, MAX_LOADING_BYTES);
  }

  /**
   * Reads a range of a multipart object. If the version is deleted meanwhile, its parts stay while `next` is called.
   * The reader does no I/O until the first `next`, and does not retain the manifest, which can take several MB.
   * The first `next` fails if a part in the range is known to be lost.
   *
   * @param name - The key's full name, "bucket/key".
   * @param cipher - Null if the parts are not encrypted.
   */
  open(name: string, data: MultipartData, range: ByteRange, cipher: ObjectCipher | null): BodyReader {
    const upload = { name, id: data.uploadId };
    const locate = async (rest: ByteRange): Promise<PartSlice[]> => sliceParts(await this.readParts(name, data), rest);
    const open = async (slice: PartSlice): Promise<BodyReader> => {
      const isPlainRange = cipher === null && slice.range.length < slice.part.size;
      const predictRange = isPlainRange ? (): ByteRange => slice.range : undefined;
      const { open: openPart, isDamaged } = await this.#findPart(upload, slice, cipher, predictRange);
      return isDamaged ? openVerified(openPart, slice.range) : openPart(slice.range);
    };
    const onLost = (part: ManifestPart): void => void this.#failedParts.set(getPartName(upload, part), true);
    this.leases.renew(upload.id, 1);
    const onEnd = (): void => this.leases.renew(upload.id, -1);
    const reader = new PartsReader({ locate, open, onLost, onEnd, onRead: this.#createRenewer(upload) }, range);
    return checkFirst(reader, async (isCanceled) => {
      if (range.length === 0) return;
      // The first part is opened before the first byte anyway.
      const slices = sliceParts(await this.readParts(name, data), range, Infinity).filter(
        ({ part }, i) => i > 0 && (i < CHECKED_PARTS || this.#failedParts.has(getPartName(upload, part))),
      );
      await this.#checkSlices(upload, slices, cipher, isCanceled);
    });
  }

  /** Rejects only for lost data. Any other failure may be over by the time the download reaches the part. */
  async #checkSlices(
    upload: UploadRef,
    slices: readonly PartSlice[],
    cipher: ObjectCipher | null,
    isCanceled: () => boolean,
  ): Promise<void> {
    const check = async (slice: PartSlice): Promise<void> => {
      const found = isCanceled() ? null : await this.#findPart(upload, slice, cipher);
      if (found?.isDamaged === true) await verifyRange(found.open(slice.range), isCanceled);
    };
    await pMap(slices, check, { concurrency: PART_CHECK_CONCURRENCY }).catch((error: unknown) => {
      if (!(error instanceof DhtError) || isDataLost(error)) throw error;
    });
  }

  async #findPart(
    upload: UploadRef,
    { part, range }: PartSlice,
    cipher: ObjectCipher | null,
    predictRange?: GetRequest['predictRange'],
  ): Promise<{ readonly open: FoundRegister['open']; readonly isDamaged: boolean }> {
    const name = getPartName(upload, part);
    const found = await this.#read(name, true, predictRange).catch(async (error: unknown) => {
      // The range may avoid the lost chunks.
      if (!isDataLost(error) || range.length === part.size) throw error;
      const record = await this.#read(name, false);
      return record && { ...record, isDamaged: true };
    });
    if (found === null) throw createDeletedError();
    const open = (inPart: ByteRange): BodyReader =>
      cipher?.decryptRange(found.open, part.size, part.salt ?? '', inPart) ?? found.open(inPart);
    return { open, isDamaged: found.isDamaged === true };
  }

  /** Returns the parts of a multipart object in order, with their digests in the stored form. @throws DhtError */
  async readParts(name: string, { uploadId, manifestId }: MultipartData): Promise<readonly ManifestPart[]> {
    const manifest = await this.readManifest({ name, id: uploadId }, manifestId);
    if (manifest === null) throw createDeletedError();
    return manifest.parts;
  }

  /** @throws DhtError DHT_ERR_DATA_LOST if a part is known to be lost, or another code if that cannot be checked. */
  async checkParts(name: string, data: MultipartData): Promise<void> {
    const upload = { name, id: data.uploadId };
    // A missing part means that the version was deleted, which the caller's commit detects.
    const manifest = await this.readManifest(upload, data.manifestId);
    const check = async (part: ManifestPart): Promise<void> => {
      await this.#read(getPartName(upload, part));
    };
    await pMap(manifest?.parts ?? [], check, { concurrency: PART_CHECK_CONCURRENCY });
  }

  /** Returns null if the manifest does not exist. @throws DhtError */
  async readManifest(upload: UploadRef, manifestId: string): Promise<Manifest | null> {
    const name = formatManifestName(upload, manifestId);
    const cached = this.#cache.get(name);
    if (cached !== undefined) return cached;
    const found = await this.#read(name);
    if (found === null) return null;
    // Concurrent readers share one download and one parsed copy.
    const loading =
      this.#loading.get(name) ?? this.#load(name, manifestId, found).finally(() => this.#loading.delete(name));
    this.#loading.set(name, loading);
    return await loading;
  }

  async #load(name: string, manifestId: string, found: FoundRegister): Promise<Manifest> {
    const { size } = found.record.body;
    const download = (): Promise<Buffer> => readAllBytes(found.open({ offset: 0, length: size }));
    const manifest = decodeManifest(manifestId, await (found.body ?? this.#loadingBytes.run('', size, download)));
    if (manifest === null) throw new DhtError('DHT_ERR_DATA_DAMAGED', "The object's manifest was modified.");
    this.#cache.set(name, manifest, { size });
    return manifest;
  }

  async #read(name: string, wantBody = true, predictRange?: GetRequest['predictRange']): Promise<FoundRegister | null> {
    const found = await this.#deps.registers.get({ name, wantBody, predictRange });
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    return found.kind === 'found' ? found : null;
  }

  /** A check runs in the background, because a download needs only the replicas of its parts. */
  #createRenewer(upload: UploadRef): () => void {
    const { clock, log } = this.#deps;
    let checkedAt = clock.monotonicNow();
    return () => {
      this.leases.renew(upload.id);
      if (elapsedMs(checkedAt, clock.monotonicNow()) < RENEWAL_INTERVAL_MS) return;
      checkedAt = clock.monotonicNow();
      this.#renew(upload).catch((error: unknown) => {
        log.debug('Could not postpone garbage collection for a download', { detail: String(error) });
      });
    };
  }

  async #renew(upload: UploadRef): Promise<void> {
    const rows = new UploadRegisters(this.#deps.registers, upload, true);
    if ((await rows.readRow())?.state === 'garbage')
      await rows.updateRow(() => ({ renewedMs: this.#deps.clock.wallNow() }));
  }
}

/** Reads a whole body into memory. Use it only for bodies that are known to be small. */
export async function readAllBytes(reader: Pick<BodyReader, 'next' | 'free'>): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) {
    chunks.push(Buffer.from(chunk));
    reader.free?.(chunk);
  }
  return Buffer.concat(chunks);
}

function getPartName(upload: UploadRef, part: ManifestPart): string {
  return part.register ?? formatPartName(upload, part);
}

/** Returns the first `limit` parts of a range. */
function sliceParts(parts: readonly ManifestPart[], { offset, length }: ByteRange, limit = WINDOW_PARTS): PartSlice[] {
  const slices: PartSlice[] = [];
  let partOffset = 0;
  for (const part of parts) {
    const from = Math.max(offset, partOffset);
    const to = Math.min(offset + length, partOffset + part.size);
    if (from < to) slices.push({ part, range: { offset: from - partOffset, length: to - from } });
    if (slices.length === limit) break;
    partOffset += part.size;
  }
  return slices;
}

function createDeletedError(): DhtError {
  return new DhtError('DHT_ERR_NOT_FOUND', 'The object was replaced or deleted during the read.');
}
