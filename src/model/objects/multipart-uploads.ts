/**
 * Multipart uploads. The upload, each part and the manifest are separate registers:
 *
 *   Complete:  write the manifest          --> write the object --> delete the upload
 *   Abort:     write an aborted manifest   --> delete the parts --> delete the upload
 *
 * The manifest is created only once, so the first of Complete and Abort wins, on any nodes. If a Complete is
 * interrupted between the manifest and the object, a retry finishes it.
 */
import { hash } from 'node:crypto';
import pMap from 'p-map';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { ID_HEX_LENGTH, type OpId } from '../../common/domain/ids.ts';
import { MAX_LIST_PAGE_SIZE, OPERATION_DEADLINE_MS } from '../../common/domain/limits.ts';
import type {
  ListedObject,
  ListOutcome,
  Meta,
  ObjectService,
  PutOutcome,
} from '../../common/domain/object-operation.ts';
import type { Authorization } from '../access/decision.ts';
import type { Documents } from '../documents/documents.ts';
import { KEY_END, UPLOAD_PREFIX } from '../documents/reserved-names.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import { isConditionMet } from '../../kv/register/proposal.ts';
import {
  getAttribute,
  encodeAttributes,
  checkMetadataSize,
  getEtag,
  getLastModifiedMs,
  type Attributes,
} from './attributes.ts';
import {
  encodeChecksum,
  combineChecksums,
  combineEtags,
  isChecksum,
  parseChecksum,
  type Checksum,
  type ChecksumAlgorithm,
  type ChecksumType,
  type ChecksumValue,
} from './checksums.ts';
import type { Buckets } from './buckets.ts';
import { getEncryption, type CustomerKey } from './encryption.ts';
import { toS3WriteError, toS3Error } from './failures.ts';
import { withEncryptedSource, type Objects, type StreamObject, type WriteObject } from './objects.ts';
import { parsePartName, partName, partsPrefix, type Part, type Manifest, type ManifestStore } from './manifests.ts';
import type { Quotas } from './quotas.ts';
import { S3Error } from './s3-error.ts';
import { NULL_VERSION, getVersionId } from './versions.ts';

/** The stored parameters of CreateMultipartUpload. */
export interface Upload {
  readonly id: string;
  readonly bucket: string;
  /** The bucket's creation time. An upload does not carry over to a later bucket of the same name. */
  readonly bucketMs?: number;
  readonly key: string;
  readonly owner: string | null;
  /** Initiation time in Unix milliseconds. */
  readonly begunMs: number;
  readonly contentType: string;
  /** The object's metadata and attributes. */
  readonly meta: Meta;
  readonly storageClass: string | null;
  /** The request headers that policy conditions test. Missing for uploads created by releases up to 0.2. */
  readonly conditionHeaders?: Readonly<Record<string, string>>;
  readonly checksum: { readonly algorithm: ChecksumAlgorithm; readonly type: ChecksumType } | null;
  /** MinIO's SDKs send it when they create the upload. It is checked when the upload is completed. */
  readonly precondition?: Precondition;
}

/** An If-Match or If-None-Match header. */
export interface Precondition {
  readonly etags: string;
  /** True for If-Match, false for If-None-Match. This is the stored field name. */
  readonly isMatchWanted: boolean;
}

export function createPrecondition(etags: string, isIfMatch: boolean): Precondition {
  return { etags, isMatchWanted: isIfMatch };
}

export function isIfMatchPrecondition(precondition: Precondition): boolean {
  return precondition.isMatchWanted;
}

export interface StoredPart extends Part {
  /** The algorithm of `checksum`. */
  readonly algorithm: ChecksumAlgorithm | null;
  readonly modifiedMs: number;
  /** HLC timestamp. Among uploads of one part number, the highest wins. */
  readonly hlc: number;
}

/** A Part element of CompleteMultipartUpload. */
export interface RequestedPart {
  readonly number: number;
  /** Null matches any ETag. The S3 API requires one. */
  readonly etag: string | null;
  readonly checksum: ChecksumValue | null;
}

/** What CompleteMultipartUpload asserts about the resulting object. Null or missing fields assert nothing. */
export interface ExpectedObject {
  /** Bytes. */
  readonly size?: number | null;
  /** The "-N" suffix of a composite checksum is optional. */
  readonly checksum: ChecksumValue | null;
  readonly checksumType?: ChecksumType | null;
  readonly customerKey?: CustomerKey | null;
}

export interface CompleteWrite extends Pick<WriteObject, 'condition' | 'isClientWaiting'>, ExpectedObject {
  readonly isIfMatch: boolean;
}

export interface CompletionResult {
  readonly etag: string;
  readonly checksum: string | null;
  /** Null if versioning is not enabled. */
  readonly versionId: string | null;
  /** The object's metadata and attributes. */
  readonly meta: Meta;
}

export interface UploadsDeps {
  readonly registers: ObjectService;
  readonly documents: Documents;
  readonly objects: Objects;
  readonly buckets: Buckets;
  readonly quotas: Quotas;
  readonly parts: ManifestStore;
  readonly clock: Clock;
  readonly random: Random;
}

export const MAX_PARTS = 10_000;
export const MAX_PART_BYTES = 5 * 2 ** 30;
const MIN_PART_BYTES = 5 * 2 ** 20;
const ID = /^[0-9a-f]{32}$/;
const TIME_DIGITS = 12;
/** Time after the manifest is written by which any CompleteMultipartUpload has finished or timed out. */
const MAX_COMPLETION_MS = 2 * OPERATION_DEADLINE_MS;
const READ_CONCURRENCY = 32;
/** Each listing in flight holds a page while its uploads are read, and no memory limit counts it. */
const UPLOADS_PAGE_SIZE = 3 * READ_CONCURRENCY;
const DELETE_CONCURRENCY = 16;

export class Uploads {
  readonly #deps: UploadsDeps;

  constructor(deps: UploadsDeps) {
    this.#deps = deps;
  }

  async create(upload: Omit<Upload, 'id' | 'begunMs'>): Promise<Upload> {
    checkMetadataSize(upload);
    const { clock, random, documents } = this.#deps;
    const begunMs = clock.wallNow();
    // The time prefix makes the upload IDs of a key sort by initiation time.
    const time = Math.floor(begunMs).toString(16).padStart(TIME_DIGITS, '0');
    const created: Upload = { ...upload, id: time + random.hex(10), begunMs };
    await documents.write(uploadName(created), created, { kind: 'absent' });
    return created;
  }

  /**
   * Like `find`.
   *
   * @throws S3Error NoSuchUpload.
   */
  async get(authz: Authorization, id: string): Promise<Upload> {
    const upload = await this.find(authz, id);
    if (upload === null) throw noSuchUpload();
    return upload;
  }

  /** Stores one part. A later upload of the same part number supersedes it. */
  async putPart(upload: Upload, number: number, body: Omit<StreamObject, 'condition' | 'opId'>): Promise<PutOutcome> {
    const { registers, random, buckets, quotas } = this.#deps;
    const unique = random.hex(8);
    const meta = [...body.meta, ...encodeAttributes({ upload: uploadName(upload) })];
    const request = { ...body, meta, condition: { kind: 'none' }, opId: null } as const;
    const write = (limited: StreamObject): Promise<PutOutcome> =>
      registers.putStream({ ...withEncryptedSource(limited, unique), name: partName(upload.id, { number, unique }) });
    const bucket = await buckets.find(upload.bucket);
    const quota = bucket?.quota ?? null;
    return bucket === null || quota === null
      ? await write(request)
      : await quotas.withStreamReservation(bucket, quota, request, 0, write);
  }

  /** Lists the latest upload of each part number greater than `after`, in order. */
  async listParts(id: string, after: number, limit: number): Promise<{ parts: StoredPart[]; isTruncated: boolean }> {
    const parts = await this.#storedParts(id, after, limit + 1);
    return { parts: parts.slice(0, limit), isTruncated: parts.length > limit };
  }

  /**
   * Completes a multipart upload. A retry with the same parts returns the same result.
   *
   * @throws S3Error NoSuchUpload, InvalidPart, EntityTooSmall, or any error of the object write.
   */
  async complete(
    authz: Authorization,
    id: string,
    requested: readonly RequestedPart[],
    { size, checksum: expectedChecksum, checksumType, customerKey, ...write }: CompleteWrite,
  ): Promise<CompletionResult> {
    const expected = {
      size: size ?? null,
      checksum: expectedChecksum,
      checksumType: checksumType ?? null,
      customerKey: customerKey ?? null,
    };
    const { parts, clock, objects } = this.#deps;
    const upload = await this.find(authz, id);
    if (upload === null) return await this.#replayCompletion(authz, id, requested, expected);
    const existing = await parts.read(id);
    // Check before writing the manifest, so that a failed precondition leaves the upload open.
    if (existing === null && write.condition.kind !== 'none') await this.#checkCondition(authz, write);
    const manifest = existing ?? (await this.#writeManifest(upload, requested, expected));
    if (manifest.state === 'aborted') throw noSuchUpload();
    const attributes = completedAttributes(upload, manifest);
    const meta = [...upload.meta, ...encodeAttributes(attributes)];
    // A previous or concurrent request may have written the manifest.
    verifyCompletion({ meta }, manifest, requested, expected);
    const outcome = await objects.put(authz, {
      ...write,
      body: Buffer.alloc(0),
      cipher: null,
      contentType: upload.contentType,
      meta,
      opId: hash('sha256', `complete ${id}`, 'hex').slice(0, ID_HEX_LENGTH) as OpId,
      firstSentMs: Math.min(manifest.decidedMs, clock.wallNow()),
    });
    if (outcome.kind !== 'stored') throw toS3WriteError(outcome, write.isIfMatch);
    // Delete the upload last, so that a retry can finish the cleanup.
    await this.#deleteUnlistedParts(id, manifest);
    await this.#deleteUpload(upload);
    const { etag = '', checksum = null } = attributes;
    return { etag: etag ?? '', checksum, versionId: outcome.versionId ?? null, meta };
  }

  /** @throws S3Error NoSuchUpload, or OperationAborted while the upload is being completed. */
  async abort(authz: Authorization, id: string): Promise<void> {
    const upload = await this.get(authz, id);
    await this.discard(upload);
  }

  /**
   * Aborts a multipart upload without authorization, for lifecycle rules and the garbage collector.
   *
   * @throws S3Error OperationAborted while a CompleteMultipartUpload may be in flight.
   */
  async discard(upload: Upload): Promise<void> {
    const { parts, clock } = this.#deps;
    const { id, bucket, key } = upload;
    const aborted: Manifest = { state: 'aborted', bucket, key, parts: [], decidedMs: clock.wallNow() };
    const manifest = (await parts.decide(id, aborted)) ? aborted : ((await parts.read(id)) ?? aborted);
    if (manifest.state === 'complete' && clock.wallNow() - manifest.decidedMs < MAX_COMPLETION_MS)
      throw new S3Error('OperationAborted', 'The multipart upload is being completed. Try again later.');
    // An object may reference the parts in the manifest, even after an earlier abort marked the manifest as aborted.
    // Only the garbage collector deletes those.
    await this.#deleteUnlistedParts(id, manifest);
    if (manifest.state === 'complete') await parts.abandon(id);
    await this.#deleteUpload(upload);
  }

  /** Deletes the parts that match `isUnused`. Returns the number of bytes freed. */
  async deleteParts(id: string, isUnused: (part: Pick<Part, 'number' | 'unique'>) => boolean): Promise<number> {
    const { registers } = this.#deps;
    let bytes = 0;
    const prefix = partsPrefix(id);
    let cursor: string | null = null;
    do {
      const page = await registers.list({ prefix, delimiter: null, limit: MAX_LIST_PAGE_SIZE, cursor });
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      const unused = page.objects.filter(({ name }) => isUnused(parsePartName(name, prefix)));
      const deletePart = async ({ name, size }: ListedObject): Promise<void> => {
        const outcome = await registers.delete({ name, condition: { kind: 'none' }, opId: null });
        if (outcome.kind !== 'deleted' && outcome.kind !== 'precondition-failed')
          throw new DhtError(outcome.code, outcome.detail);
        // Do not count a part that a concurrent request deleted.
        if (outcome.kind === 'deleted' && outcome.wasPresent) bytes += size;
      };
      await pMap(unused, deletePart, { concurrency: DELETE_CONCURRENCY });
      cursor = page.cursor;
    } while (cursor !== null);
    return bytes;
  }

  async #checkCondition(
    authz: Authorization,
    { condition, isIfMatch }: Omit<CompleteWrite, 'checksum'>,
  ): Promise<void> {
    const found = await this.#deps.objects.find(authz, null);
    if (found.kind === 'unavailable') throw toS3Error(found.code, found.detail);
    const record = found.kind === 'found' ? found.record : null;
    if (!isConditionMet(condition, record))
      throw toS3WriteError({ kind: 'precondition-failed', current: record?.version ?? null }, isIfMatch);
  }

  /** Reads an upload by its register name. Returns null if it does not exist. */
  async read(name: string): Promise<Upload | null> {
    const document = await this.#deps.documents.read(name);
    return document === null ? null : (document.value as Upload);
  }

  /**
   * Yields a bucket's in-progress multipart uploads, ordered by key and initiation time.
   *
   * @param from - The first key to include.
   * @param runBatch - Runs each batch of concurrent reads, so that the caller can bound their memory.
   */
  async *list(
    bucket: string,
    prefix: string,
    from: string,
    runBatch = (read: () => Promise<Upload[]>): Promise<Upload[]> => read(),
  ): AsyncGenerator<Upload> {
    const start = `${UPLOAD_PREFIX}${bucket}/`;
    let cursor: string | null = null;
    do {
      const page: ListOutcome = await this.#deps.registers.list({
        prefix: start + prefix,
        delimiter: null,
        limit: UPLOADS_PAGE_SIZE,
        cursor,
        from: { name: start + from, isInclusive: true },
      });
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      for (let at = 0; at < page.objects.length; at += READ_CONCURRENCY) {
        const batch = page.objects.slice(at, at + READ_CONCURRENCY);
        yield* await runBatch(async () =>
          (await Promise.all(batch.map(({ name }) => this.read(name)))).filter((upload) => upload !== null),
        );
      }
      cursor = page.cursor;
    } while (cursor !== null);
  }

  /** Returns the in-progress upload, or null if it was completed or aborted, or never existed. */
  async find({ bucket, key }: Pick<Authorization, 'bucket' | 'key'>, id: string): Promise<Upload | null> {
    const name = uploadName({ bucket: bucket ?? '', key: key ?? '', id });
    const upload = ID.test(id) ? await this.read(name) : null;
    if (upload?.bucketMs === undefined) return upload;
    const { buckets } = this.#deps;
    // The cached bucket may be stale.
    const isInCurrentBucket =
      (await buckets.find(upload.bucket))?.createdMs === upload.bucketMs ||
      (await buckets.findUncached(upload.bucket))?.createdMs === upload.bucketMs;
    return isInCurrentBucket ? upload : null;
  }

  async #storedParts(id: string, after: number, limit: number, numbers?: ReadonlySet<number>): Promise<StoredPart[]> {
    const { registers } = this.#deps;
    const prefix = partsPrefix(id);
    const parts: StoredPart[] = [];
    let cursor: string | null = null;
    const from = { name: partName(id, { number: after + 1, unique: '' }), isInclusive: true };
    do {
      const page = await registers.list({
        prefix,
        delimiter: null,
        limit: MAX_LIST_PAGE_SIZE,
        cursor,
        from,
        records: 'all',
      });
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      for (const object of page.objects) {
        const part = storedPart(object, prefix);
        const last = parts.at(-1);
        if (part === null || numbers?.has(part.number) === false) continue;
        if (last?.number !== part.number) parts.push(part);
        else if (last.hlc < part.hlc) parts[parts.length - 1] = part;
      }
      cursor = page.cursor;
    } while (cursor !== null && parts.length <= limit);
    return parts;
  }

  /** Writes the manifest, or returns the one that a concurrent request wrote. */
  async #writeManifest(
    upload: Upload,
    requested: readonly RequestedPart[],
    expected: Required<ExpectedObject>,
  ): Promise<Manifest> {
    const { parts, clock } = this.#deps;
    const numbers = new Set(requested.map(({ number }) => number));
    const resolvedParts = resolveParts(requested, await this.#storedParts(upload.id, 0, MAX_PARTS, numbers), upload);
    const { id, bucket, key } = upload;
    const manifest: Manifest = { state: 'complete', bucket, key, parts: resolvedParts, decidedMs: clock.wallNow() };
    // Verify before writing the manifest, so that the client can correct a rejected request.
    verifyCompletion(
      { meta: [...upload.meta, ...encodeAttributes(completedAttributes(upload, manifest))] },
      manifest,
      requested,
      expected,
    );
    if (await parts.decide(id, manifest)) return manifest;
    const other = await parts.read(id);
    if (other?.state !== 'complete') throw noSuchUpload();
    return other;
  }

  async #replayCompletion(
    authz: Authorization,
    id: string,
    requested: readonly RequestedPart[],
    expected: Required<ExpectedObject>,
  ): Promise<CompletionResult> {
    const found = await this.#deps.registers.get({ name: authz.name, consistency: 'linearizable', wantBody: false });
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    if (found.kind === 'absent' || getAttribute(found.record, 'parts') !== id) throw noSuchUpload();
    const { record } = found;
    const manifest = await this.#deps.parts.read(id);
    if (manifest === null) throw noSuchUpload();
    verifyCompletion(record, manifest, requested, expected);
    const versionId = getVersionId(record);
    return {
      meta: record.meta,
      etag: getEtag(record),
      checksum: getAttribute(record, 'checksum'),
      versionId: versionId === NULL_VERSION ? null : versionId,
    };
  }

  /** Deletes the parts that are not in the manifest. */
  async #deleteUnlistedParts(id: string, { bucket, parts }: Manifest): Promise<void> {
    const used = new Set(parts.map(({ unique }) => unique));
    const bytes = await this.deleteParts(id, ({ unique }) => !used.has(unique));
    this.#deps.quotas.release(bucket, { bytes, objects: 0 });
  }

  async #deleteUpload(upload: Upload): Promise<void> {
    await this.#deps.documents.remove(uploadName(upload), { kind: 'none' });
  }
}

export function noSuchUpload(): S3Error {
  return new S3Error(
    'NoSuchUpload',
    'The specified multipart upload does not exist. It may have been completed or aborted.',
  );
}

export function uploadName({ bucket, key, id }: Pick<Upload, 'bucket' | 'key' | 'id'>): string {
  return `${UPLOAD_PREFIX}${bucket}/${key}${KEY_END}${id}`;
}

function storedPart({ name, record }: ListedObject, prefix: string): StoredPart | null {
  if (record === undefined) return null;
  const checksum = parseChecksum(getAttribute(record, 'checksum'));
  const { size } = record.body;
  return {
    ...parsePartName(name, prefix),
    size,
    etag: getEtag(record),
    checksum: checksum?.value ?? null,
    algorithm: checksum?.algorithm ?? null,
    modifiedMs: getLastModifiedMs(record),
    hlc: record.version.hlc,
  };
}

/** Resolves the requested parts to stored parts. @throws S3Error InvalidPart, EntityTooSmall, InvalidRequest */
function resolveParts(
  requested: readonly RequestedPart[],
  stored: readonly StoredPart[],
  { checksum }: Upload,
): readonly Part[] {
  const byNumber = new Map(stored.map((part) => [part.number, part]));
  return requested.map((request, i) => {
    const part = byNumber.get(request.number);
    if (
      part === undefined ||
      !isSamePart(part, request) ||
      (request.checksum?.algorithm ?? part.algorithm) !== part.algorithm
    )
      throw new S3Error('InvalidPart', `Part ${request.number} was not uploaded, or its ETag or checksum differs.`);
    if (part.size < MIN_PART_BYTES && i < requested.length - 1)
      throw new S3Error(
        'EntityTooSmall',
        `Part ${part.number} has ${part.size} bytes. Every part except the last must be at least 5 MiB.`,
        {
          details: { PartNumber: String(part.number), ETag: part.etag },
        },
      );
    if (checksum !== null && part.algorithm !== checksum.algorithm)
      throw new S3Error(
        'InvalidRequest',
        `Part ${part.number} has no ${checksum.algorithm} checksum; upload it again.`,
      );
    const { number, unique, size, etag } = part;
    return { number, unique, size, etag, checksum: part.checksum };
  });
}

function isSamePart(part: Part, { number, etag, checksum }: RequestedPart): boolean {
  return (
    part.number === number &&
    (etag === null || etag === part.etag) &&
    (checksum === null || checksum.value === part.checksum)
  );
}

/**
 * Verifies a CompleteMultipartUpload request against the object that it creates or, on a retry, has created.
 *
 * @throws S3Error InvalidPart, InvalidRequest, BadDigest
 */
function verifyCompletion(
  object: { readonly meta: Meta },
  { parts }: Manifest,
  requested: readonly RequestedPart[],
  expected: Required<ExpectedObject>,
): void {
  const isSame =
    parts.length === requested.length && requested.every((request, i) => parts[i] && isSamePart(parts[i], request));
  if (!isSame) throw new S3Error('InvalidPart', 'The multipart upload was completed with different parts.');
  // As on AWS, the SSE-C key is optional unless checksums of the plaintext are involved.
  if (expected.customerKey !== null || parts.some(({ checksum }) => checksum !== null))
    verifyCustomerKey(object, expected.customerKey);
  const size = Number(getAttribute(object, 'size'));
  if (expected.size !== null && expected.size !== size)
    throw new S3Error('InvalidRequest', `x-amz-mp-object-size is ${expected.size}, but the parts total ${size} bytes.`);
  verifyObjectChecksum(parseChecksum(getAttribute(object, 'checksum')), parts, expected);
}

function verifyObjectChecksum(
  actual: Checksum | null,
  parts: readonly Part[],
  expected: Required<ExpectedObject>,
): void {
  const { checksum, checksumType } = expected;
  if (actual !== null && checksumType !== null && checksumType !== actual.type)
    throw new S3Error('BadDigest', `The multipart upload has the checksum type ${actual.type}, not ${checksumType}.`);
  if (checksum === null) {
    if (actual === null && checksumType === 'COMPOSITE')
      throw new S3Error('BadDigest', 'The multipart upload was created without a composite checksum.');
    return;
  }
  const { algorithm, value } = checksum;
  const sums = parts.map((part) => ({ checksum: part.checksum ?? '', size: part.size }));
  if ((actual?.algorithm ?? algorithm) !== algorithm || !sums.every((sum) => isChecksum(algorithm, sum.checksum)))
    throw new S3Error('InvalidRequest', `The multipart upload was not created with the ${algorithm} algorithm.`);
  // An upload without an algorithm stores no object checksum, but its part checksums can still verify one.
  const types = checksumType === null ? (['COMPOSITE', 'FULL_OBJECT'] as const) : [checksumType];
  const candidates = actual === null ? types.map((type) => combineChecksums(algorithm, type, sums)) : [actual];
  if (!candidates.some((candidate) => [value, `${value}-${parts.length}`].includes(candidate.value)))
    throw new S3Error('BadDigest', `The ${algorithm} you specified did not match the calculated checksum.`);
}

/**
 * Verifies that a request has the SSE-C key of its multipart upload, and none if the upload does not use SSE-C.
 *
 * @throws S3Error InvalidRequest
 */
export function verifyCustomerKey(upload: { readonly meta: Meta }, key: CustomerKey | null): void {
  const md5 = getEncryption(upload)?.customerMd5 ?? null;
  if (md5 === (key?.md5 ?? null)) return;
  throw new S3Error(
    'InvalidRequest',
    md5 === null
      ? 'The multipart upload was not created with SSE-C.'
      : 'The request must include the SSE-C key that the multipart upload was created with.',
  );
}

function completedAttributes({ id, checksum }: Upload, { parts }: Manifest): Attributes {
  const sums = parts.map((part) => ({ checksum: part.checksum ?? '', size: part.size }));
  return {
    etag: combineEtags(parts.map(({ etag }) => etag)),
    parts: id,
    size: String(parts.reduce((bytes, { size }) => bytes + size, 0)),
    checksum: checksum === null ? null : encodeChecksum(combineChecksums(checksum.algorithm, checksum.type, sums)),
  };
}
