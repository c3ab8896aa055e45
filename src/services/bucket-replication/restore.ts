/**
 * Copies objects back from a target. The caller drives it in short steps, so that no request outlives its timeout, and
 * any node can take any step. Source: docs/operations/offsite-restore.md.
 */
import { hash } from 'node:crypto';
import pMap from 'p-map';
import type {
  ReplicationDifferenceJson,
  RestorePageJson,
  RestoreStepJson,
} from '../../common/domain/http/replication-types.ts';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_OBJECT_KEY_BYTES } from '../../common/domain/limits.ts';
import { PLAINTEXT_ADVICE } from '../../common/domain/http/encryption-types.ts';
import { hasReplicationMarker } from '../../common/domain/http/replication-marker.ts';
import { isDataLost } from '../../common/domain/registers/lost-record.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import type { ByteRange } from '../../common/domain/registers/object-operation.ts';
import { splitIntoParts } from '../../common/s3-client/multipart.ts';
import { S3ClientError } from '../../common/s3-client/s3-error.ts';
import type { Authorization } from '../../iam/access/decision.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import type { Documents } from '../../documents/documents.ts';
import { RESTORE_PREFIX } from '../../documents/reserved-names.ts';
import type { Ciphers, ManagedKey } from '../../model/encryption/object-cipher.ts';
import { isItemFailure } from '../../model/jobs/item-error.ts';
import type { ObjectReader } from '../../model/objects/object-reader.ts';
import type { NewObject, Objects } from '../../model/objects/objects.ts';
import { NO_PROTECTION } from '../../model/records/object-version.ts';
import type { BodyInput } from '../../model/transaction/body-pipeline.ts';
import type { Precondition } from '../../model/transaction/guards.ts';
import type { Upload } from '../../model/uploads/upload-records.ts';
import type { Uploads } from '../../model/uploads/uploads.ts';
import { mayHaveTags, parseFields, TAGS } from './copy-fields.ts';
import { hasGapReport, isGapReportKey, readGapReport } from './gap-report.ts';
import { isAmbiguousKey, isCopy, isReservedKey, parseEncryption } from './object-copy.ts';
import { authorizeAsAdmin, authorizeRead, READ_CURRENT } from './replicator.ts';
import { MAX_RANGE_BYTES, type TargetClient } from './target-client.ts';
import { PART_BYTES } from './transfer.ts';

export interface RestoreDeps {
  readonly documents: Documents;
  readonly ciphers: Ciphers;
  readonly reader: Pick<ObjectReader, 'find' | 'get' | 'findDeleteRevision'>;
  readonly objects: Pick<Objects, 'put'>;
  readonly uploads: Uploads;
}

/** How far a multipart restore has come. The property names are part of the stored format. */
interface Progress {
  readonly uploadId: string;
  /** Of the copy whose parts the upload holds. */
  readonly etag: string;
  readonly partCount: number;
}

interface Copy {
  readonly key: string;
  readonly size: number;
  readonly etag: string;
  readonly headers: ReadonlyMap<string, string>;
  readonly description: Pick<NewObject, 'metadata' | 'protection' | 'encryption'>;
}

type GapReport = NonNullable<RestorePageJson['reports']>[number];

const PAGE_SIZE = 200;
const CONCURRENCY = 16;
/** Checked at the commit, so that a client's concurrent write always wins. */
const NO_VERSION: Precondition = { id: 'restore', holds: (version) => version === null };
const LOST_DETAIL =
  'The bucket has this object, but its data is lost. Download the copy and run "dht lost adopt", ' +
  'or, if the key has no older version, run "dht lost discard" and restore again.';
const KEPT: RestoreStepJson = { outcome: 'kept', bytes: 0 };

/** Every method throws S3ClientError, ModelError if the bucket rejects an object, or DhtError. */
export class Restore {
  readonly #deps: RestoreDeps;
  readonly #bucket: Bucket;
  readonly #client: TargetClient;

  constructor(deps: RestoreDeps, bucket: Bucket, client: TargetClient) {
    this.#deps = deps;
    this.#bucket = bucket;
    this.#client = client;
  }

  /**
   * Returns the copies in one page of the target's listing whose keys the bucket lacks. A report of gaps in that page
   * adds the copies that the listing hides, and the reasons why the restore cannot be complete. Changes nothing.
   */
  async listMissing(cursor: string | null, allowPlaintext = false): Promise<RestorePageJson> {
    const { objects: listed, next } = await this.#client.listObjects(cursor, PAGE_SIZE);
    const objects = listed.filter(({ key }) => !isReservedKey(key));
    const reports: GapReport[] = [];
    for (const { key } of listed.filter(({ key }) => isGapReportKey(key))) {
      const { report, hidden } = await this.#checkReport(key);
      if (report.gaps.length + report.unnamed > 0) reports.push(report);
      for (const copy of hidden) if (!objects.some((other) => other.key === copy.key)) objects.push(copy);
    }
    const isMissing = async ({ key }: { key: string }): Promise<boolean> => !(await this.#isIntact(key));
    const flags = await pMap(objects, isMissing, { concurrency: CONCURRENCY });
    const missing = objects.filter((_, index) => flags[index]);
    if (!allowPlaintext) await this.#checkEncryption(missing);
    const isUnverified = await this.#mayHideUnreportedKeys(objects, cursor === null);
    return { missing, kept: objects.length - missing.length, reports, isUnverified, cursor: next };
  }

  /** Restores a small object, or the next part of a large one. Safe to repeat. */
  async step(key: string, allowPlaintext = false): Promise<RestoreStepJson> {
    if (!isRestorable(key)) throw new S3ClientError('the key is too long, or the target could take it for another key');
    if (await this.#isTaken(key)) {
      if (await this.#isDataLost(key)) throw new DhtError('DHT_ERR_DATA_LOST', LOST_DETAIL);
      return await this.#giveUp(key);
    }
    const headers = await this.#client.headObject(key);
    if (headers === null) throw new S3ClientError('the copy no longer exists');
    const encryption = await this.#selectEncryption(headers, allowPlaintext);
    // A later restore would keep the object, so a missing permission must not cost its tags.
    const { fields, isPartial } = await this.#client.readFields(key, headers, true);
    const { metadata, tags, omissions } = parseFields(fields);
    const description = { metadata, encryption, protection: { ...NO_PROTECTION, tags } };
    const size = Number(headers.get('content-length'));
    const copy = { key, headers, description, size, etag: headers.get('etag') ?? '' };
    if (!Number.isSafeInteger(copy.size) || copy.etag === '') throw new S3ClientError('the copy has no size or ETag');
    const lacksTags = hasReplicationMarker(headers) && mayHaveTags(headers) && !fields.has(TAGS);
    const lost = isPartial ? 'some of its metadata or tags' : lacksTags ? 'its tags' : null;
    const missing = lost === null ? omissions : [...omissions, `${lost}, which the target has lost`];
    try {
      const result = await (copy.size > PART_BYTES ? this.#restorePart(copy) : this.#restoreWhole(copy));
      return missing.length === 0 ? result : { ...result, warning: `restored without ${missing.join(' and ')}` };
    } catch (error) {
      if (!(error instanceof ModelError) || error.code !== 'PreconditionFailed') throw error;
      return await this.#giveUp(key);
    }
  }

  /** Fails before any of these objects is restored. A cluster that can encrypt saves the requests. */
  async #checkEncryption(objects: readonly { key: string }[]): Promise<void> {
    if ((await this.#deps.ciphers.findKeyProblem({ kind: 'sse-s3' }, this.#bucket.encryption)) === null) return;
    const check = async ({ key }: { key: string }): Promise<void> => {
      // An object that cannot be read fails in its own step.
      const headers = isRestorable(key) ? await this.#client.headObject(key).catch(() => null) : null;
      if (headers !== null) await this.#selectEncryption(headers, false);
    };
    await pMap(objects, check, { concurrency: CONCURRENCY });
  }

  async #selectEncryption(headers: Copy['headers'], allowPlaintext: boolean): Promise<ManagedKey | null> {
    const encryption = parseEncryption(headers);
    const problem = await this.#deps.ciphers.findKeyProblem(encryption, this.#bucket.encryption);
    if (problem === null) return encryption;
    if (allowPlaintext) return null;
    throw new ModelError('NotImplemented', `The copy is encrypted. ${problem} ${PLAINTEXT_ADVICE}`);
  }

  /** A report covers only what replication wrote. Any other object can hide keys, unless it is a folder marker. */
  async #mayHideUnreportedKeys(objects: readonly { key: string }[], isFirstPage: boolean): Promise<boolean> {
    const client = this.#client;
    if (!(await client.canHideKeys())) return false;
    if (isFirstPage && !(await hasGapReport(client))) return true;
    const isForeign = async ({ key }: { key: string }): Promise<boolean> => {
      // An object that cannot be read fails in its own step.
      const copy = isRestorable(key) && !key.endsWith('/') ? await client.headObject(key).catch(() => null) : null;
      return copy !== null && !isCopy(copy);
    };
    return (await pMap(objects, isForeign, { concurrency: CONCURRENCY })).includes(true);
  }

  /** Drops the gaps that were closed after the report was written. */
  async #checkReport(name: string): Promise<{ report: GapReport; hidden: RestorePageJson['missing'][number][] }> {
    const client = this.#client;
    const hidden: RestorePageJson['missing'][number][] = [];
    const isOpen = async ({ key, kind }: ReplicationDifferenceJson): Promise<boolean> => {
      const copy = isRestorable(key) ? await client.headObject(key) : null;
      if (copy === null) return kind !== 'unlisted' && !(await this.#isIntact(key));
      if (await client.isListed(key)) return kind !== 'missing' && kind !== 'unlisted';
      // The target may have found the copy of another key.
      if (kind === 'not-replicable') return !(await this.#isIntact(key));
      hidden.push({ key, size: Number(copy.get('content-length')) || 0 });
      // The report may name only some of the copies that are hidden with it.
      return true;
    };
    const ifUnreadable =
      <T>(fallback: T) =>
      async (error: unknown): Promise<T> => {
        if (await client.isObjectError(error)) return fallback;
        throw error;
      };
    const { count, named } = (await readGapReport(client, name).catch(ifUnreadable(null))) ?? { count: 1, named: [] };
    const flags = await pMap(named, (gap) => isOpen(gap).catch(ifUnreadable(true)), { concurrency: CONCURRENCY });
    const gaps = named.filter((_, index) => flags[index]);
    return { report: { key: name, gaps, unnamed: Math.max(0, count - named.length) }, hidden };
  }

  /** A key whose record or data is lost counts as missing, so that its step fails and names it. */
  async #isIntact(key: string): Promise<boolean> {
    try {
      return isRestorable(key) && (await this.#isTaken(key)) && !(await this.#isDataLost(key));
    } catch (error) {
      if (isItemFailure(error)) return false;
      throw error;
    }
  }

  /** Whether a download of the current version fails at once because of a known loss. Reads one chunk at most. */
  async #isDataLost(key: string): Promise<boolean> {
    try {
      const found = await this.#deps.reader.get(authorizeRead(this.#bucket, key), READ_CURRENT);
      if (found.kind !== 'found' || found.body !== null || found.version.content.size === 0) return false;
      const reader = found.open({ offset: 0, length: found.version.content.size });
      await reader
        .next()
        .then((chunk) => chunk && reader.free?.(chunk))
        .finally(() => reader.cancel());
      return false;
    } catch (error) {
      // The object may also be unavailable, or need a key that this request lacks.
      if (error instanceof DhtError || error instanceof ModelError) return isDataLost(error);
      throw error;
    }
  }

  /** Whether the key has an object, a delete marker, or a delete that replication has yet to deliver. */
  async #isTaken(key: string): Promise<boolean> {
    const { reader } = this.#deps;
    const authz = authorizeRead(this.#bucket, key);
    return (await reader.find(authz, null)).kind === 'found' || (await reader.findDeleteRevision(authz)) !== '';
  }

  async #restoreWhole(copy: Copy): Promise<RestoreStepJson> {
    const body = this.#openRange(copy, { offset: 0, length: copy.size });
    const request = { ...copy.description, body, precondition: NO_VERSION };
    await this.#deps.objects.put(this.#authorizeWrite(copy.key), request);
    return { outcome: 'restored', bytes: copy.size };
  }

  async #restorePart(copy: Copy): Promise<RestoreStepJson> {
    const { uploads, documents } = this.#deps;
    const { key, size, etag } = copy;
    const { upload, partCount } = await this.#openUpload(copy);
    const { offset, length } = assertDefined(splitIntoParts(size, PART_BYTES)[partCount], 'part');
    const body = this.#openRange(copy, { offset, length });
    await uploads.putPart(upload, partCount + 1, { body, customerKey: null });
    if (offset + length < size) {
      await this.#saveProgress(key, { uploadId: upload.id, etag, partCount: partCount + 1 });
      return { outcome: 'partial', bytes: length };
    }
    const parts = Array.from({ length: partCount + 1 }, (_, i) => ({ number: i + 1, etag: null, checksum: null }));
    await uploads.complete(this.#authorizeWrite(key), upload.id, { parts, size, precondition: NO_VERSION });
    await documents.remove(this.#toProgressName(key), { kind: 'none' });
    return { outcome: 'restored', bytes: length };
  }

  /** Resumes the upload of an earlier step, unless the copy has changed since. */
  async #openUpload(copy: Copy): Promise<{ readonly upload: Upload; readonly partCount: number }> {
    const { uploads } = this.#deps;
    const { key, etag } = copy;
    const earlier = await this.#findUpload(key);
    if (earlier?.etag === etag) return earlier;
    if (earlier !== null) await uploads.abort(earlier.upload);
    const parameters = { ...copy.description, owner: this.#bucket.owner, checksum: null };
    const upload = await uploads.create(this.#authorizeWrite(key), parameters);
    await this.#saveProgress(key, { uploadId: upload.id, etag, partCount: 0 });
    return { upload, partCount: 0 };
  }

  async #findUpload(key: string): Promise<(Progress & { readonly upload: Upload }) | null> {
    const { documents, uploads } = this.#deps;
    const progress = (await documents.read(this.#toProgressName(key)))?.value as Progress | undefined;
    if (progress === undefined) return null;
    const upload = await uploads.find(this.#authorizeWrite(key), progress.uploadId);
    return upload && { ...progress, upload };
  }

  async #giveUp(key: string): Promise<RestoreStepJson> {
    const earlier = await this.#findUpload(key);
    if (earlier !== null) await this.#deps.uploads.abort(earlier.upload);
    await this.#deps.documents.remove(this.#toProgressName(key), { kind: 'none' });
    return KEPT;
  }

  async #saveProgress(key: string, progress: Progress): Promise<void> {
    await this.#deps.documents.write(this.#toProgressName(key), progress, { kind: 'none' });
  }

  #openRange({ key, headers }: Copy, { offset, length }: ByteRange): BodyInput {
    let done = 0;
    const next = async (): Promise<Buffer | null> => {
      if (done === length) return null;
      const range = { offset: offset + done, length: Math.min(MAX_RANGE_BYTES, length - done) };
      done += range.length;
      return await this.#client.getRange(key, headers, range);
    };
    return { data: { next, size: length }, checksumAlgorithm: null };
  }

  #authorizeWrite(key: string): Authorization {
    return authorizeAsAdmin(this.#bucket, 's3:PutObject', key);
  }

  #toProgressName(key: string): string {
    return RESTORE_PREFIX + hash('sha256', `${this.#bucket.name}/${key}`, 'hex');
  }
}

function isRestorable(key: string): boolean {
  return key !== '' && !key.includes('\0') && Buffer.byteLength(key) <= MAX_OBJECT_KEY_BYTES && !isAmbiguousKey(key);
}
