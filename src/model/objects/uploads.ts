/**
 * Uploads in parts. An upload, each of its parts, and the list that completes it are registers of their own:
 *
 *   open --complete: the list is written--> the object is written --> the upload is gone, its parts are the object's
 *     '----abort: the list says so--------> the parts are deleted ---> the upload is gone
 *
 * A list is written once, so of Complete and Abort the first wins, on whichever nodes they run. A Complete that breaks
 * off between list and object is brought to its end by the next try.
 */
import { hash } from 'node:crypto';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { ID_HEX_LENGTH, type OpId } from '../../common/domain/ids.ts';
import { LIST_PAGE_MAX, OPERATION_DEADLINE_MS } from '../../common/domain/limits.ts';
import type {
  ListedObject,
  ListOutcome,
  Meta,
  ObjectService,
  PutOutcome,
} from '../../common/domain/object-operation.ts';
import type { Permit } from '../access/decision.ts';
import type { Documents } from '../documents/documents.ts';
import { KEY_END, UPLOAD_PREFIX } from '../documents/reserved-names.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import { isConditionMet } from '../../kv/register/proposal.ts';
import { attributeOf, attributesMeta, checkHead, etagOf, modifiedMs, type Attributes } from './attributes.ts';
import {
  checksumText,
  joinedChecksum,
  joinedEtag,
  isChecksum,
  parseChecksum,
  type Checksum,
  type ChecksumAlgorithm,
  type ChecksumType,
  type ChecksumValue,
} from './checksums.ts';
import type { Buckets } from './buckets.ts';
import { encryptionOf, type CustomerKey } from './encryption.ts';
import { failedWrite, s3ErrorOf } from './failures.ts';
import { withSealedSource, type Objects, type StreamObject, type WriteObject } from './objects.ts';
import { parsePartName, partName, partsPrefix, type Part, type PartsList, type PartsLists } from './parts.ts';
import type { Quotas } from './quotas.ts';
import { S3Error } from './s3-error.ts';
import { NULL_VERSION, versionIdOf } from './versions.ts';

/** What an upload began with. */
export interface Upload {
  readonly id: string;
  readonly bucket: string;
  /** When that was made: uploads end with their bucket, though another one of its name may follow. */
  readonly bucketMs?: number;
  readonly key: string;
  readonly owner: string | null;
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
  readonly isMatchWanted: boolean;
}

export interface StoredPart extends Part {
  /** The algorithm of `checksum`. */
  readonly algorithm: ChecksumAlgorithm | null;
  readonly modifiedMs: number;
  /** Of two uploads of a part the one that ended last has the higher. */
  readonly hlc: number;
}

/** A Part element of CompleteMultipartUpload. */
export interface WantedPart {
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

export interface CompleteWrite extends Pick<WriteObject, 'condition' | 'isAwaited'>, ExpectedObject {
  readonly isMatchWanted: boolean;
}

export interface Completed {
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
  readonly parts: PartsLists;
  readonly clock: Clock;
  readonly random: Random;
}

export const PARTS_MAX = 10_000;
export const PART_BYTES_MAX = 5 * 2 ** 30;
const PART_BYTES_MIN = 5 * 2 ** 20;
const ID = /^[0-9a-f]{32}$/;
const TIME_DIGITS = 12;
/** Milliseconds after which nobody can be writing the object of a completed upload any more. */
const COMPLETING_MS_MAX = 2 * OPERATION_DEADLINE_MS;
/** Uploads read side by side. */
const READS_MAX = 32;
/** Each listing in flight holds a page while its uploads are read, and no memory limit counts it. */
const UPLOADS_PAGE_MAX = 3 * READS_MAX;
/** Parts deleted side by side. */
const DELETES_MAX = 16;

export class Uploads {
  readonly #deps: UploadsDeps;

  constructor(deps: UploadsDeps) {
    this.#deps = deps;
  }

  async begin(upload: Omit<Upload, 'id' | 'begunMs'>): Promise<Upload> {
    checkHead(upload);
    const { clock, random, documents } = this.#deps;
    const begunMs = clock.wallNow();
    // Ids of one key are in the order of their times.
    const time = Math.floor(begunMs).toString(16).padStart(TIME_DIGITS, '0');
    const begun: Upload = { ...upload, id: time + random.hex(10), begunMs };
    await documents.write(uploadName(begun), begun, { kind: 'absent' });
    return begun;
  }

  /** NoSuchUpload. */
  async get(permit: Permit, id: string): Promise<Upload> {
    const upload = await this.find(permit, id);
    if (upload === null) throw noSuchUpload();
    return upload;
  }

  /** Stores one part; a later one of the same number takes its place. */
  async putPart(upload: Upload, number: number, body: Omit<StreamObject, 'condition' | 'opId'>): Promise<PutOutcome> {
    const { registers, random, buckets, quotas } = this.#deps;
    const unique = random.hex(8);
    const meta = [...body.meta, ...attributesMeta({ upload: uploadName(upload) })];
    const request = { ...body, meta, condition: { kind: 'none' }, opId: null } as const;
    const write = (limited: StreamObject): Promise<PutOutcome> =>
      registers.putStream({ ...withSealedSource(limited, unique), name: partName(upload.id, { number, unique }) });
    const bucket = await buckets.find(upload.bucket);
    const quota = bucket?.quota ?? null;
    return bucket === null || quota === null
      ? await write(request)
      : await quotas.stream(bucket, quota, request, 0, write);
  }

  /** The latest of each number above `after`, in order, and whether there are more. */
  async listParts(id: string, after: number, limit: number): Promise<{ parts: StoredPart[]; isCut: boolean }> {
    const parts = await this.#storedParts(id, after, limit + 1);
    return { parts: parts.slice(0, limit), isCut: parts.length > limit };
  }

  /**
   * Makes the object of the parts. Again with the same parts it gives the same answer. NoSuchUpload, InvalidPart,
   * InvalidPartOrder, EntityTooSmall, and as a write of the object fails.
   */
  async complete(
    permit: Permit,
    id: string,
    wanted: readonly WantedPart[],
    { size, checksum: expectedChecksum, checksumType, customerKey, ...write }: CompleteWrite,
  ): Promise<Completed> {
    const expected = {
      size: size ?? null,
      checksum: expectedChecksum,
      checksumType: checksumType ?? null,
      customerKey: customerKey ?? null,
    };
    const { parts, clock, objects } = this.#deps;
    const upload = await this.find(permit, id);
    if (upload === null) return await this.#completedBefore(permit, id, wanted, expected);
    const decided = await parts.read(id);
    // Before the list is written the upload can still go on.
    if (decided === null && write.condition.kind !== 'none') await this.#checkCondition(permit, write);
    const list = decided ?? (await this.#decide(upload, wanted, expected));
    if (list.state === 'aborted') throw noSuchUpload();
    const attributes = attributesOf(upload, list);
    const meta = [...upload.meta, ...attributesMeta(attributes)];
    // A previous or concurrent request may have written the manifest.
    verifyCompletion({ meta }, list, wanted, expected);
    const outcome = await objects.put(permit, {
      ...write,
      body: Buffer.alloc(0),
      cipher: null,
      contentType: upload.contentType,
      meta,
      opId: hash('sha256', `complete ${id}`, 'hex').slice(0, ID_HEX_LENGTH) as OpId,
      firstSentMs: Math.min(list.decidedMs, clock.wallNow()),
    });
    if (outcome.kind !== 'stored') throw failedWrite(outcome, write.isMatchWanted);
    // As long as the upload is there, somebody can bring this to its end.
    await this.#deleteOthers(id, list);
    await this.#forget(upload);
    const { etag = '', checksum = null } = attributes;
    return { etag: etag ?? '', checksum, versionId: outcome.versionId ?? null, meta };
  }

  /** NoSuchUpload; OperationAborted while it is being completed. */
  async abort(permit: Permit, id: string): Promise<void> {
    const upload = await this.get(permit, id);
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
    const aborted: PartsList = { state: 'aborted', bucket, key, parts: [], decidedMs: clock.wallNow() };
    const list = (await parts.decide(id, aborted)) ? aborted : ((await parts.read(id)) ?? aborted);
    if (list.state === 'complete' && clock.wallNow() - list.decidedMs < COMPLETING_MS_MAX)
      throw new S3Error('OperationAborted', 'The upload is being completed; try again when that is over.');
    // An object may reference the parts in the manifest, even after an earlier abort marked the manifest as aborted.
    // Only the garbage collector deletes those.
    await this.#deleteOthers(id, list);
    if (list.state === 'complete') await parts.abandon(id);
    await this.#forget(upload);
  }

  /** Deletes the parts that `isUnused` names. Returns the bytes of those that were still there. */
  async deleteParts(id: string, isUnused: (part: Pick<Part, 'number' | 'unique'>) => boolean): Promise<number> {
    const { registers } = this.#deps;
    let bytes = 0;
    const prefix = partsPrefix(id);
    let cursor: string | null = null;
    do {
      const page = await registers.list({ prefix, delimiter: null, limit: LIST_PAGE_MAX, cursor });
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      const unused = page.objects.filter(({ name }) => isUnused(parsePartName(name, prefix)));
      for (let at = 0; at < unused.length; at += DELETES_MAX)
        await Promise.all(
          unused.slice(at, at + DELETES_MAX).map(async ({ name, size }) => {
            const outcome = await registers.delete({ name, condition: { kind: 'none' }, opId: null });
            if (outcome.kind !== 'deleted' && outcome.kind !== 'precondition-failed')
              throw new DhtError(outcome.code, outcome.detail);
            // Others may be deleting them too.
            if (outcome.kind === 'deleted' && outcome.wasPresent) bytes += size;
          }),
        );
      cursor = page.cursor;
    } while (cursor !== null);
    return bytes;
  }

  async #checkCondition(permit: Permit, { condition, isMatchWanted }: Omit<CompleteWrite, 'checksum'>): Promise<void> {
    const found = await this.#deps.objects.find(permit, null);
    if (found.kind === 'unavailable') throw s3ErrorOf(found.code, found.detail);
    const record = found.kind === 'found' ? found.record : null;
    if (!isConditionMet(condition, record))
      throw failedWrite({ kind: 'precondition-failed', current: record?.version ?? null }, isMatchWanted);
  }

  /** `name`: of its register. Null: it is over. */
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
  async *all(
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
        limit: UPLOADS_PAGE_MAX,
        cursor,
        from: { name: start + from, isInclusive: true },
      });
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      for (let at = 0; at < page.objects.length; at += READS_MAX) {
        const batch = page.objects.slice(at, at + READS_MAX);
        yield* await runBatch(async () =>
          (await Promise.all(batch.map(({ name }) => this.read(name)))).filter((upload) => upload !== null),
        );
      }
      cursor = page.cursor;
    } while (cursor !== null);
  }

  /** Null: it is over, or never began. */
  async find({ bucket, key }: Pick<Permit, 'bucket' | 'key'>, id: string): Promise<Upload | null> {
    const name = uploadName({ bucket: bucket ?? '', key: key ?? '', id });
    const upload = ID.test(id) ? await this.read(name) : null;
    if (upload?.bucketMs === undefined) return upload;
    const { buckets } = this.#deps;
    // The bucket may be remembered as it was.
    const isOfPresent =
      (await buckets.find(upload.bucket))?.createdMs === upload.bucketMs ||
      (await buckets.findNow(upload.bucket))?.createdMs === upload.bucketMs;
    return isOfPresent ? upload : null;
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
        limit: LIST_PAGE_MAX,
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

  /** Writes the list, or finds the one that somebody wrote meanwhile. */
  async #decide(upload: Upload, wanted: readonly WantedPart[], expected: Required<ExpectedObject>): Promise<PartsList> {
    const { parts, clock } = this.#deps;
    const numbers = new Set(wanted.map(({ number }) => number));
    const chosen = choose(wanted, await this.#storedParts(upload.id, 0, PARTS_MAX, numbers), upload);
    const { id, bucket, key } = upload;
    const list: PartsList = { state: 'complete', bucket, key, parts: chosen, decidedMs: clock.wallNow() };
    // Verify before writing the manifest, so that the client can correct a rejected request.
    verifyCompletion({ meta: [...upload.meta, ...attributesMeta(attributesOf(upload, list))] }, list, wanted, expected);
    if (await parts.decide(id, list)) return list;
    const other = await parts.read(id);
    if (other?.state !== 'complete') throw noSuchUpload();
    return other;
  }

  async #completedBefore(
    permit: Permit,
    id: string,
    wanted: readonly WantedPart[],
    expected: Required<ExpectedObject>,
  ): Promise<Completed> {
    const found = await this.#deps.registers.get({ name: permit.name, consistency: 'linearizable', wantBody: false });
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    if (found.kind === 'absent' || attributeOf(found.record, 'parts') !== id) throw noSuchUpload();
    const { record } = found;
    const list = await this.#deps.parts.read(id);
    if (list === null) throw noSuchUpload();
    verifyCompletion(record, list, wanted, expected);
    const versionId = versionIdOf(record);
    return {
      meta: record.meta,
      etag: etagOf(record),
      checksum: attributeOf(record, 'checksum'),
      versionId: versionId === NULL_VERSION ? null : versionId,
    };
  }

  /** Deletes the parts that are not in the manifest. */
  async #deleteOthers(id: string, { bucket, parts }: PartsList): Promise<void> {
    const used = new Set(parts.map(({ unique }) => unique));
    const bytes = await this.deleteParts(id, ({ unique }) => !used.has(unique));
    this.#deps.quotas.freed(bucket, { bytes, objects: 0 });
  }

  async #forget(upload: Upload): Promise<void> {
    await this.#deps.documents.remove(uploadName(upload), { kind: 'none' });
  }
}

export function noSuchUpload(): S3Error {
  return new S3Error('NoSuchUpload', 'There is no such upload: it was completed or aborted, or never began.');
}

export function uploadName({ bucket, key, id }: Pick<Upload, 'bucket' | 'key' | 'id'>): string {
  return `${UPLOAD_PREFIX}${bucket}/${key}${KEY_END}${id}`;
}

function storedPart({ name, record }: ListedObject, prefix: string): StoredPart | null {
  if (record === undefined) return null;
  const checksum = parseChecksum(attributeOf(record, 'checksum'));
  const { size } = record.body;
  return {
    ...parsePartName(name, prefix),
    size,
    etag: etagOf(record),
    checksum: checksum?.value ?? null,
    algorithm: checksum?.algorithm ?? null,
    modifiedMs: modifiedMs(record),
    hlc: record.version.hlc,
  };
}

/** Resolves the requested parts to stored parts. @throws S3Error InvalidPart, EntityTooSmall, InvalidRequest */
function choose(wanted: readonly WantedPart[], stored: readonly StoredPart[], { checksum }: Upload): readonly Part[] {
  const byNumber = new Map(stored.map((part) => [part.number, part]));
  return wanted.map((want, i) => {
    const part = byNumber.get(want.number);
    if (
      part === undefined ||
      !isSamePart(part, want) ||
      (want.checksum?.algorithm ?? part.algorithm) !== part.algorithm
    )
      throw new S3Error('InvalidPart', `Part ${want.number} was not uploaded, or its ETag or checksum differs.`);
    if (part.size < PART_BYTES_MIN && i < wanted.length - 1)
      throw new S3Error('EntityTooSmall', `Part ${part.number} has ${part.size} bytes; all but the last need 5 MiB.`, {
        details: { PartNumber: String(part.number), ETag: part.etag },
      });
    if (checksum !== null && part.algorithm !== checksum.algorithm)
      throw new S3Error(
        'InvalidRequest',
        `Part ${part.number} has no ${checksum.algorithm} checksum; upload it again.`,
      );
    const { number, unique, size, etag } = part;
    return { number, unique, size, etag, checksum: part.checksum };
  });
}

function isSamePart(part: Part, { number, etag, checksum }: WantedPart): boolean {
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
  { parts }: PartsList,
  wanted: readonly WantedPart[],
  expected: Required<ExpectedObject>,
): void {
  const isSame = parts.length === wanted.length && wanted.every((want, i) => parts[i] && isSamePart(parts[i], want));
  if (!isSame) throw new S3Error('InvalidPart', 'The multipart upload was completed with different parts.');
  // As on AWS, the SSE-C key is optional unless checksums of the plaintext are involved.
  if (expected.customerKey !== null || parts.some(({ checksum }) => checksum !== null))
    verifyCustomerKey(object, expected.customerKey);
  const size = Number(attributeOf(object, 'size'));
  if (expected.size !== null && expected.size !== size)
    throw new S3Error('InvalidRequest', `x-amz-mp-object-size is ${expected.size}, but the parts total ${size} bytes.`);
  verifyObjectChecksum(parseChecksum(attributeOf(object, 'checksum')), parts, expected);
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
  const candidates = actual === null ? types.map((type) => joinedChecksum(algorithm, type, sums)) : [actual];
  if (!candidates.some((candidate) => [value, `${value}-${parts.length}`].includes(candidate.value)))
    throw new S3Error('BadDigest', `The ${algorithm} you specified did not match the calculated checksum.`);
}

/**
 * Verifies that a request has the SSE-C key of its multipart upload, and none if the upload does not use SSE-C.
 *
 * @throws S3Error InvalidRequest
 */
export function verifyCustomerKey(upload: { readonly meta: Meta }, key: CustomerKey | null): void {
  const md5 = encryptionOf(upload)?.customerMd5 ?? null;
  if (md5 === (key?.md5 ?? null)) return;
  throw new S3Error(
    'InvalidRequest',
    md5 === null
      ? 'The multipart upload was not created with SSE-C.'
      : 'The request must include the SSE-C key that the multipart upload was created with.',
  );
}

function attributesOf({ id, checksum }: Upload, { parts }: PartsList): Attributes {
  const sums = parts.map((part) => ({ checksum: part.checksum ?? '', size: part.size }));
  return {
    etag: joinedEtag(parts.map(({ etag }) => etag)),
    parts: id,
    size: String(parts.reduce((bytes, { size }) => bytes + size, 0)),
    checksum: checksum === null ? null : checksumText(joinedChecksum(checksum.algorithm, checksum.type, sums)),
  };
}
