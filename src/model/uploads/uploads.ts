/**
 * Multipart uploads. Creating an upload and writing its parts and manifests only adds rows. Complete and Abort commit
 * through the key's head, so exactly one of them wins, and upload-collector.ts then deletes whatever is unused.
 * Source: protocol#objects.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_RECORD_VALUE_BYTES } from '../../common/domain/limits.ts';
import {
  createNoSuchBucketError,
  createNoSuchUploadError,
  ModelError,
} from '../../common/domain/errors/model-error.ts';
import type { IsClientWaiting } from '../../common/domain/registers/object-operation.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import type { Authorization } from '../../iam/access/decision.ts';
import { getCanonicalId } from '../../iam/access/principal.ts';
import { BUILT_IN_BUCKET, type Bucket, type StorageAmount } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import type { KeyNames } from '../buckets/key-names.ts';
import type { QuotaRequest, Quotas } from '../buckets/quotas.ts';
import { getPlaintextSize } from '../encryption/chunked-gcm.ts';
import {
  isProtectedEtag,
  requireProtectedKey,
  type Ciphers,
  type CustomerKey,
  type EncryptionRequest,
  type ObjectCipher,
} from '../encryption/object-cipher.ts';
import type { Checksum } from '../records/checksums.ts';
import { computePartMac, signContent, verifyPart } from '../records/content-mac.ts';
import type { ObjectContent, ObjectDraft, ObjectVersion } from '../records/object-version.ts';
import { checkMetadataSize } from '../records/record-codec.ts';
import { scanSizes } from '../records/scan.ts';
import { toSeq } from '../records/seq.ts';
import {
  getDeclaredSize,
  protectDigests,
  stageBody,
  type BodyInput,
  type BodyPipelineDeps,
} from '../transaction/body-pipeline.ts';
import {
  commitUpload,
  getAddedVersion,
  measureVersion,
  planWithinQuota,
  releaseDestroyed,
  requestVersionQuota,
  withReservation,
} from '../transaction/commit-results.ts';
import {
  isUnconditional,
  createGuard,
  findAuthorizedBucket,
  mayContainMd5,
  type Precondition,
} from '../transaction/guards.ts';
import { planAbort, planAbortLost, planAdd, type ImportedIdentity, type Plan } from '../transaction/plans.ts';
import type { TransactionRequest, Transactions } from '../transaction/transaction.ts';
import { getModifiedMs } from '../transaction/write-time.ts';
import {
  checkParts,
  checkSameParts,
  combineParts,
  type ExpectedObject,
  type ObjectDigests,
  type RequestedPart,
} from './completion.ts';
import type { UploadActivity } from './upload-activity.ts';
import type { UploadData } from './upload-data.ts';
import { listUploads, type UploadPage, type UploadQuery } from './upload-listing.ts';
import {
  encodeManifest,
  encodeNewUpload,
  encodePartRow,
  encodeUploadEntry,
  formatManifestName,
  formatPartName,
  formatUploadName,
  getPartPrefixes,
  getSaltPrefix,
  isSpreadPart,
  MANIFEST_RECORD,
  toUpload,
  type ManifestPart,
  type PartRow,
  type StoredUpload,
  type Upload,
  type UploadParameters,
  type UploadPrecondition,
  type UploadRef,
} from './upload-records.ts';
import { UploadRegisters, type StoredPart } from './upload-registers.ts';

export interface UploadsDeps extends BodyPipelineDeps {
  readonly transactions: Transactions;
  readonly buckets: Buckets;
  readonly keyNames: KeyNames;
  readonly quotas: Quotas;
  readonly ciphers: Ciphers;
  readonly uploadData: UploadData;
  readonly uploadActivity: UploadActivity;
  readonly clock: Clock;
  readonly clusterTime: ClusterTime;
}

export interface NewUpload extends Omit<UploadParameters, 'bucketId' | 'initiatedMs' | 'encryption'> {
  /** Null applies the bucket's default encryption, if it has one. */
  readonly encryption: EncryptionRequest | null;
}

export interface PartWrite {
  readonly body: BodyInput;
  /** Required for an SSE-C upload, and rejected for any other. */
  readonly customerKey: CustomerKey | null;
  readonly isClientWaiting?: IsClientWaiting;
}

export interface CompleteUpload extends ExpectedObject {
  /** In strictly ascending order of their numbers. */
  readonly parts: readonly RequestedPart[];
  /** As on AWS, an SSE-C upload needs its key only if the parts have checksums. */
  readonly customerKey?: CustomerKey | null;
  readonly precondition?: Precondition | null;
  readonly isClientWaiting?: IsClientWaiting;
  /** An import has no minimum part size. The caller must have checked that the principal may import. */
  readonly imported?: (ImportedIdentity & { readonly etag: string }) | null;
}

/** The key of an upload. Without `bucketId`, it is in whichever bucket currently has the name. */
export type UploadTarget = Pick<Authorization, 'bucket' | 'key'> & { readonly bucketId?: string | undefined };

export const MAX_PARTS = 10_000;
export const MAX_PART_BYTES = 5 * 2 ** 30;

const UPLOAD_ID = /^[0-9a-f]{32}$/;
const UNUSED_ID = '0'.repeat(32);
const TIME_DIGITS = 12;
/** Leaves room for what completing the upload adds to its row, which includes an imported version ID. */
const MAX_NEW_ROW_BYTES = MAX_RECORD_VALUE_BYTES - 8 * 1024;
/** Parts whose digests are decrypted before other requests get a turn. */
const REVEAL_SLICE_PARTS = 500;

/**
 * Every method throws ModelError if the request is rejected, and DhtError if the cluster fails. Only `list` needs any
 * replicas besides those of the key and of the upload's parts.
 */
export class Uploads {
  readonly #deps: UploadsDeps;

  constructor(deps: UploadsDeps) {
    this.#deps = deps;
  }

  /** @see S3 API Reference, CreateMultipartUpload */
  async create(authz: Authorization, request: NewUpload): Promise<Upload> {
    checkMetadataSize(request);
    const { registers, ciphers, quotas, clusterTime, random } = this.#deps;
    const { name } = authz;
    // An upload is dated before its first write, so only this read reaches the clocks of a quorum that has returned.
    await clusterTime.waitForSample()?.then(() => new UploadRegisters(registers, { name, id: UNUSED_ID }).readRow());
    const bucket = await findAuthorizedBucket(this.#deps.buckets, authz);
    await this.#deps.keyNames.prepareWrite(bucket, authz.key);
    const encryption = ciphers.applyDefaults(request.encryption ?? bucket.encryption);
    if (encryption !== null) await requireProtectedKey(ciphers, encryption, bucket.encryption);
    const cipher = encryption === null ? null : await ciphers.create(name, encryption);
    const initiatedMs = Math.floor(clusterTime.getTimestamp());
    // The time prefix makes the upload IDs of a key sort by initiation time.
    const id = initiatedMs.toString(16).padStart(TIME_DIGITS, '0') + random.hex(10);
    const parameters = {
      ...request,
      ...(request.precondition && { precondition: await this.#protectPrecondition(name, request.precondition) }),
      bucketId: bucket.id,
      initiatedMs,
      encryption: cipher?.encryption ?? null,
    };
    const record = encodeNewUpload(parameters);
    if (Buffer.byteLength(record.value) > MAX_NEW_ROW_BYTES)
      throw new ModelError('InvalidRequest', 'The headers of the multipart upload are too large.');
    const location = { name, id, bucket: bucket.name, key: authz.key ?? '' };
    const upload: Upload = { conditionHeaders: 'unknown', ...parameters, ...location, isSpread: false };
    const rows = new UploadRegisters(registers, upload);
    await withReservation(quotas, bucket, { amount: measureUploadRow(upload), uploadId: upload.id }, async () => {
      await rows.insert(formatUploadName(upload), () => record);
      const entry = encodeUploadEntry(parameters);
      await rows.insert(formatUploadName(upload, 'upload-entry'), () => entry).catch(rethrowAsUnknown);
    });
    return upload;
  }

  /** Returns the open upload, or null if it was completed or aborted, or never existed. */
  async find(target: UploadTarget, id: string): Promise<Upload | null> {
    const found = await this.#read(target, id);
    return found?.row.state === 'open' ? found.upload : null;
  }

  /**
   * Like `find`, but saves the read of the head, so it may return an upload that has been closed. The result is only
   * good for `complete`, whose transaction checks the state again.
   */
  async findForCompletion(target: UploadTarget, id: string): Promise<Upload | null> {
    const found = await this.#read(target, id, (rows) => rows.readRow());
    return found?.row.state === 'open' ? found.upload : null;
  }

  /** Like `find`. @throws ModelError NoSuchUpload. */
  async get(target: UploadTarget, id: string): Promise<Upload> {
    const upload = await this.find(target, id);
    if (upload === null) throw createNoSuchUploadError();
    return upload;
  }

  /** Returns the condition with which the upload was created, in plaintext, or null if it has none. */
  async revealPrecondition({ name, precondition }: Upload): Promise<UploadPrecondition | null> {
    if (precondition?.isProtected !== true) return precondition ?? null;
    return { etags: await this.#deps.ciphers.revealEtag(name, precondition.etags), isIfMatch: precondition.isIfMatch };
  }

  /**
   * Stores one part, and returns its digests in plaintext. A later upload of the same part number supersedes it.
   *
   * @param number - From 1 to MAX_PARTS.
   * @see S3 API Reference, UploadPart
   */
  putPart(upload: Upload, number: number, request: PartWrite): Promise<Omit<ObjectDigests, 'size'>> {
    return this.#deps.uploadActivity.run(upload, async (confirm) => {
      const digests = await this.#storePart(upload, number, request);
      await confirm().catch(rethrowAsUnknown);
      return digests;
    });
  }

  async #storePart(upload: Upload, number: number, request: PartWrite): Promise<Omit<ObjectDigests, 'size'>> {
    const { registers, buckets, ciphers, quotas, random } = this.#deps;
    const { body: input, isClientWaiting } = request;
    const cipher = await ciphers.open(upload.name, upload.encryption, request.customerKey);
    const bucket = await buckets.find(upload.bucket);
    if (bucket?.id !== upload.bucketId) throw createNoSuchUploadError();
    const rows = new UploadRegisters(registers, upload);
    if (isSpreadPart(number) && !upload.isSpread) await allowSpreading(rows);
    // Each upload of a part has its own register, so only this orders them when the nodes' clocks differ.
    const above = await rows.findPartBallot(number);
    const name = formatPartName(upload, { number, unique: random.hex(8) });
    const requestQuota = (bytes: number): QuotaRequest => ({
      amount: measureVersion(name, bytes, null),
      uploadId: upload.id,
    });
    return await withReservation(quotas, bucket, requestQuota(getDeclaredSize(input) ?? 0), async (reservation) => {
      const body = await stageBody(this.#deps, name, input, cipher, reservation, getSaltPrefix(number));
      const { etag, checksum, salt } = body.stored;
      const content = {
        size: body.digests.size,
        etag,
        checksum: toChecksumValue(checksum),
        ...(salt !== null && { salt }),
      };
      const signed = cipher === null ? content : { ...content, mac: computePartMac({ ...content, number }, cipher) };
      const insert = (): Promise<unknown> =>
        rows.insert(
          name,
          (ballot) =>
            encodePartRow({
              ...signed,
              seq: toSeq(ballot),
              modifiedMs: getModifiedMs(ballot, this.#deps.clusterTime.getTimestamp()),
            }),
          {
            above,
            body: body.staged,
            ...(isClientWaiting && { isClientWaiting }),
          },
        );
      // The part belongs to its upload whatever the settings are, so their failed lookup need not waste it.
      const current = await buckets.find(upload.bucket).catch(() => null);
      const target = { bucket: current?.id === bucket.id ? current : bucket, reservation };
      await commitUpload(quotas, target, () => requestQuota(content.size), insert);
      return { etag: body.etag, checksum: body.digests.checksum };
    });
  }

  /**
   * Lists the latest upload of each part number above `after`, in order, with digests in plaintext. Checksums are null
   * if the upload has no checksum algorithm, or uses SSE-C and `customerKey` is null.
   *
   * @see S3 API Reference, ListParts
   */
  async listParts(
    upload: Upload,
    {
      after,
      limit,
      customerKey,
    }: { readonly after: number; readonly limit: number; readonly customerKey: CustomerKey | null },
  ): Promise<{ readonly parts: readonly StoredPart[]; readonly isTruncated: boolean }> {
    const hasChecksums = upload.checksum !== null && (upload.encryption?.kind !== 'sse-c' || customerKey !== null);
    const needsCipher = hasChecksums || customerKey !== null;
    const cipher = needsCipher ? await this.#deps.ciphers.open(upload.name, upload.encryption, customerKey) : null;
    const rows = new UploadRegisters(this.#deps.registers, upload);
    const stored = await rows.listParts(upload.isSpread, Math.min(after, MAX_PARTS), limit + 1);
    const page = stored.slice(0, limit).map((part) => (hasChecksums ? part : { ...part, checksum: null }));
    return { parts: await this.#revealParts(upload, page, cipher), isTruncated: stored.length > limit };
  }

  /**
   * Completes a multipart upload, and returns the new version with its digests in plaintext. A rejected request leaves
   * the upload open. A repeated one changes nothing and has the same result, until the upload is garbage collected.
   *
   * @param known - The upload with this ID, if the caller has found it open.
   * @throws ModelError NoSuchUpload, InvalidPart, EntityTooSmall, BadDigest, InvalidRequest, or any error of a write.
   * @see S3 API Reference, CompleteMultipartUpload
   */
  async complete(
    authz: Authorization,
    id: string,
    request: CompleteUpload,
    known: Upload | null = null,
  ): Promise<ObjectVersion> {
    const found = known === null ? await this.#read(authz, id) : null;
    const upload = found?.row.state === 'open' ? found.upload : known;
    if (upload === null) return await this.#replayCompletion(found, request);
    try {
      return await this.#deps.uploadActivity.run(upload, () => this.#commitCompletion(authz, upload, request));
    } catch (error) {
      if (!(error instanceof ModelError)) throw error;
      // A concurrent duplicate may be why the upload is closed, a part is gone, or the precondition or quota fails.
      const latest = await this.#read(authz, id);
      if (latest?.row.state === 'open') throw error;
      return await this.#replayCompletion(latest, request);
    }
  }

  /**
   * Aborts an open upload, even that of a deleted bucket. The collector deletes its parts. A full disk accepts this.
   *
   * @param guard - Runs inside the transaction, and may throw to keep the upload.
   * @throws ModelError NoSuchUpload if it has been completed or aborted meanwhile.
   * @see S3 API Reference, AbortMultipartUpload
   */
  async abort(upload: Upload, guard?: () => Plan<void>): Promise<void> {
    const { buckets, transactions, quotas } = this.#deps;
    // The head belongs to whichever bucket has the name now, or else to the built-in one.
    const cached = await buckets.find(upload.bucket);
    const bucket =
      cached?.id === upload.bucketId ? cached : ((await buckets.findUncached(upload.bucket)) ?? BUILT_IN_BUCKET);
    const stored = await this.#measureForQuota(upload, bucket);
    await transactions.run({
      name: upload.name,
      bucket,
      *plan() {
        if (guard) yield* guard();
        return yield* planAbort(upload.id);
      },
      event: null,
      freesSpace: true,
    });
    if (bucket.id === upload.bucketId && bucket.quota !== null) await quotas.releaseAborted(bucket, upload.id, stored);
  }

  /**
   * Aborts an upload whose row is lost, unless a version uses it. The next usage scan frees its quota.
   *
   * @throws ModelError NoSuchUpload if it was completed.
   */
  async abortLost({ name, id }: UploadRef, bucket: Bucket): Promise<void> {
    const plan: TransactionRequest['plan'] = (context) => planAbortLost(context, id);
    await this.#deps.transactions.run({ name, bucket, plan, event: null, freesSpace: true });
  }

  /** @see S3 API Reference, ListMultipartUploads */
  list(bucket: Pick<Bucket, 'name' | 'id'>, query: UploadQuery): Promise<UploadPage> {
    return listUploads(this.#deps.registers, bucket, query);
  }

  /** Returns what an open upload counts toward its bucket's usage, including superseded parts. */
  async measure(upload: Upload): Promise<StorageAmount> {
    const { registers } = this.#deps;
    const hasTags = upload.encryption?.algorithm === 'aes-256-gcm';
    let { bytes, metadataBytes } = measureUploadRow(upload);
    // Every scan measures every open upload, and reading the rows would cost a seek for each part.
    for (const prefix of getPartPrefixes(upload, upload.isSpread))
      for await (const { name, size } of scanSizes(registers, prefix)) {
        bytes += hasTags ? getPlaintextSize(size) : size;
        metadataBytes += measureVersion(name, 0, null).metadataBytes;
      }
    for await (const { size } of scanSizes(registers, formatManifestName(upload, ''))) metadataBytes += size;
    return { bytes, objects: 0, metadataBytes };
  }

  /** The condition is about the current object, so it does not matter whether the upload itself is encrypted. */
  async #protectPrecondition(name: string, precondition: UploadPrecondition): Promise<UploadPrecondition> {
    const etags = mayContainMd5(precondition.etags)
      ? await this.#deps.ciphers.protectEtag(name, precondition.etags)
      : null;
    return etags === null ? precondition : { ...precondition, etags, isProtected: true };
  }

  async #read(
    { bucket, key, bucketId }: UploadTarget,
    id: string,
    readRow = (rows: UploadRegisters): Promise<StoredUpload | null> => rows.readCommittedRow(),
  ): Promise<FoundUpload | null> {
    if (bucket === null || key === null || !UPLOAD_ID.test(id)) return null;
    const ref = { name: `${bucket}/${key}`, id };
    const row = await readRow(new UploadRegisters(this.#deps.registers, ref));
    const upload = row && toUpload(ref, row);
    if (row === null || upload === null) return null;
    return upload.bucketId === (bucketId ?? (await this.#deps.buckets.find(bucket))?.id) ? { upload, row } : null;
  }

  async #commitCompletion(authz: Authorization, upload: Upload, request: CompleteUpload): Promise<ObjectVersion> {
    const { transactions, quotas } = this.#deps;
    const { name } = upload;
    const { precondition = null, imported = null } = request;
    if (upload.protection.origin !== undefined && imported === null)
      throw new ModelError('InvalidRequest', 'The multipart upload belongs to an import.');
    const { draft, content, manifest } = await this.#prepareCompletion(upload, request);
    const bucket = await findAuthorizedBucket(this.#deps.buckets, authz);
    const guard = createGuard(authz, precondition, 'key');
    // The manifest of a rejected request stays until the upload is closed.
    if (precondition !== null) await transactions.check({ name, bucket }, guard);
    // The parts already count toward the quota.
    const { objects, metadataBytes } = measureVersion(name, 0, draft);
    const amount = { bytes: 0, objects, metadataBytes: metadataBytes + manifest.bytes.length };
    const quota = requestVersionQuota(transactions, { name, bucket }, amount);
    return await withReservation(quotas, bucket, quota, async (reservation) => {
      const earlyHead = transactions.prepareHead(name);
      await Promise.all([this.#writeManifest(upload, manifest), earlyHead]);
      const stored = await this.#measureForQuota(upload, bucket);
      const currentBucket = await findAuthorizedBucket(this.#deps.buckets, authz);
      if (reservation !== null) await reservation.beginCommit(currentBucket);
      const commit = await transactions.run({
        name,
        bucket: currentBucket,
        plan: planWithinQuota(reservation, (context) => planAdd(context, { draft, guard, imported })),
        event: { type: 'ObjectCreated:CompleteMultipartUpload', principal: getCanonicalId(authz.principal) },
        readsRows: true,
        earlyHead,
        replacesLost: isUnconditional(authz, request),
        isClientWaiting: request.isClientWaiting,
      });
      if (commit === null) throw new Error('A plan that adds a version always changes the key.');
      releaseDestroyed(quotas, name, commit);
      quotas.forgetUpload(bucket, upload.id);
      if (stored !== null) quotas.release(bucket, { ...stored, bytes: Math.max(stored.bytes - content.size, 0) });
      return { ...(getAddedVersion(commit, draft, imported) as ObjectVersion), content };
    });
  }

  async #prepareCompletion(upload: Upload, request: CompleteUpload): Promise<PreparedCompletion> {
    const numbers = new Set(request.parts.map(({ number }) => number));
    const stored = await new UploadRegisters(this.#deps.registers, upload).findParts(numbers);
    const parts = request.parts.flatMap(({ number }) => stored.get(number) ?? []);
    const cipher = await this.#openForCompletion(upload, parts, request);
    const revealed = await this.#revealParts(upload, parts, cipher, verifyPart);
    checkParts(upload, request.parts, revealed, Boolean(request.imported));
    const digests = digestObject(upload, revealed, request);
    const manifest = encodeManifest({ parts: parts.map(toManifestPart) });
    const { content, ...draft } = toDraft(upload, digests, manifest.id, parts.length);
    const protectedContent = { ...content, ...protectDigests(digests, cipher) };
    const signed = await signContent(this.#deps.ciphers, upload.name, protectedContent, cipher);
    return { draft: { ...draft, content: signed }, content, manifest };
  }

  async #writeManifest(upload: UploadRef, { id, bytes }: PreparedCompletion['manifest']): Promise<void> {
    const name = formatManifestName(upload, id);
    // It is not encrypted, because completing an SSE-C upload needs no key. The version's MAC covers its ID.
    const { staged } = await stageBody(this.#deps, name, { data: bytes, checksumAlgorithm: null }, null, null);
    await new UploadRegisters(this.#deps.registers, upload).insert(name, () => MANIFEST_RECORD, { body: staged });
  }

  async #replayCompletion(found: FoundUpload | null, request: CompleteUpload): Promise<ObjectVersion> {
    const { completion = null, manifestId = null } = found?.row ?? {};
    if (found === null || completion === null || manifestId === null) throw createNoSuchUploadError();
    const { upload } = found;
    const manifest = await this.#deps.uploadData.readManifest(upload, manifestId);
    if (manifest === null) throw createNoSuchUploadError();
    const cipher = await this.#openForCompletion(upload, manifest.parts, request);
    const parts = await this.#revealParts(upload, manifest.parts, cipher);
    checkSameParts(request.parts, parts);
    const draft = toDraft(upload, digestObject(upload, parts, request), manifestId, parts.length);
    // The request that committed may have lost a race with DeleteBucket, and stopped before it found that out.
    if (!(await this.#deps.buckets.confirmExists({ name: upload.bucket, id: upload.bucketId })))
      throw createNoSuchBucketError(upload.bucket);
    return { ...draft, ...completion };
  }

  async #openForCompletion(
    { name, encryption }: Upload,
    parts: readonly ManifestPart[],
    { customerKey = null }: CompleteUpload,
  ): Promise<ObjectCipher | null> {
    const isKeyOptional = encryption?.kind === 'sse-c' && parts.every(({ checksum }) => checksum === null);
    return isKeyOptional && customerKey === null ? null : await this.#deps.ciphers.open(name, encryption, customerKey);
  }

  /**
   * @param cipher - Required if any part has an encrypted checksum.
   * @param verify - Checks each stored part, if there is a cipher.
   */
  async #revealParts<Part extends ManifestPart>(
    { name, encryption }: Upload,
    parts: readonly Part[],
    cipher: ObjectCipher | null,
    verify?: typeof verifyPart,
  ): Promise<readonly Part[]> {
    if (encryption === null) return parts;
    const { ciphers, clock } = this.#deps;
    const revealed: Part[] = [];
    for (const part of parts) {
      if (cipher !== null) verify?.(part, cipher);
      const etag = isProtectedEtag(part.etag) ? await ciphers.revealEtag(name, part.etag) : part.etag;
      const checksum = part.checksum &&
        cipher && { ...part.checksum, value: cipher.revealChecksum(part.checksum.value) };
      if (revealed.push({ ...part, etag, checksum }) % REVEAL_SLICE_PARTS === 0)
        await new Promise<void>((resolve) => {
          clock.after(0, resolve);
        });
    }
    return revealed;
  }

  /** Returns null if the bucket has no quota, or if some parts are unavailable. The next usage scan then catches up. */
  async #measureForQuota(upload: Upload, bucket: Bucket): Promise<StorageAmount | null> {
    if (bucket.id !== upload.bucketId || bucket.quota === null) return null;
    await this.#deps.quotas.prepareRelease(bucket);
    return await this.measure(upload).catch((error: unknown) => {
      if (error instanceof DhtError) return null;
      throw error;
    });
  }
}

interface FoundUpload {
  readonly upload: Upload;
  readonly row: StoredUpload;
}

interface PreparedCompletion {
  /** Its digests are in their stored form. */
  readonly draft: ObjectDraft;
  /** With its digests in plaintext. */
  readonly content: ObjectContent;
  readonly manifest: ReturnType<typeof encodeManifest>;
}

/** The flag cannot be set once the upload is closed, so the collector knows which partitions to sweep. */
async function allowSpreading(rows: UploadRegisters): Promise<void> {
  const row = await rows.updateRow(({ state, isSpread }) =>
    state === 'open' && !isSpread ? { isSpread: true } : null,
  );
  if (row?.state !== 'open') throw createNoSuchUploadError();
}

/** For a failure after a row was written. The collector finishes creating an upload, and a part stays. */
function rethrowAsUnknown(error: unknown): never {
  throw error instanceof DhtError ? new DhtError('DHT_ERR_OUTCOME_UNKNOWN', error.message) : error;
}

function measureUploadRow(upload: Upload): StorageAmount {
  return { bytes: 0, objects: 0, metadataBytes: measureVersion(upload.name, 0, upload).metadataBytes };
}

function toChecksumValue(checksum: Checksum | null): PartRow['checksum'] {
  return checksum && { algorithm: checksum.algorithm, value: checksum.value };
}

function toManifestPart(part: StoredPart): ManifestPart {
  const { seq: _seq, modifiedMs: _modifiedMs, mac: _mac, ...listed } = part;
  return listed;
}

function digestObject(upload: Upload, parts: readonly ManifestPart[], request: CompleteUpload): ObjectDigests {
  const digests = combineParts(upload, parts, request);
  return { ...digests, etag: request.imported?.etag ?? digests.etag };
}

function toDraft(upload: Upload, digests: ObjectDigests, manifestId: string, partCount: number): ObjectDraft {
  const { id: uploadId, encryption, metadata, protection } = upload;
  const data = { kind: 'upload', uploadId, manifestId, partCount } as const;
  return { kind: 'object', content: { ...digests, encryption, data }, metadata, protection };
}
