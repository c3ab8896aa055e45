/** The object operations behind every API. Each change is one transaction (transaction.ts) with one plan (plans.ts). */
import { hash } from 'node:crypto';
import { formatBallot } from '../../common/domain/registers/ballot.ts';
import { DhtError, type ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import { MAX_INLINE_BODY_BYTES, MIN_CODED_BODY_BYTES } from '../../common/domain/limits.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import type { IsClientWaiting, WriteIdentity, WriteReceipt } from '../../common/domain/registers/object-operation.ts';
import type { WriteAttempt } from '../../common/domain/registers/write-attempt.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import type { Authorization } from '../../iam/access/decision.ts';
import { getCanonicalId } from '../../iam/access/principal.ts';
import type { Bucket } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import { matchesFilter } from '../buckets/notification-rules.ts';
import type { KeyNames } from '../buckets/key-names.ts';
import { UncertainUsageError, type QuotaRequest, type QuotaReservation, type Quotas } from '../buckets/quotas.ts';
import { NO_STORAGE } from '../buckets/usage.ts';
import {
  requireProtectedKey,
  type Ciphers,
  type EncryptionRequest,
  type ObjectCipher,
} from '../encryption/object-cipher.ts';
import type { ChecksumAlgorithm } from '../records/checksums.ts';
import { signContent } from '../records/content-mac.ts';
import type {
  ObjectContent,
  ObjectDraft,
  ObjectMetadata,
  ObjectProtection,
  ObjectVersion,
  Version,
} from '../records/object-version.ts';
import { checkMetadataSize, measureMetadata } from '../records/record-codec.ts';
import type { EventType } from '../records/records.ts';
import { NULL_VERSION_ID } from '../records/seq.ts';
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
import {
  findVersion,
  planAdd,
  planDelete,
  planDeleteVersion,
  planProtect,
  type AddOperation,
  type Change,
  type Guard,
  type ImportedIdentity,
} from '../transaction/plans.ts';
import type { Commit, TransactionRequest, Transactions } from '../transaction/transaction.ts';
import type { FoundObject } from './object-reader.ts';
import { explainMismatch, hashBody, hasCommitted } from './repeated-writes.ts';
import type { UploadData } from '../uploads/upload-data.ts';

export interface ObjectsDeps extends BodyPipelineDeps {
  readonly transactions: Transactions;
  readonly buckets: Buckets;
  readonly keyNames: KeyNames;
  readonly quotas: Quotas;
  readonly ciphers: Ciphers;
  readonly localReplica: Pick<LocalReplica, 'isReserveExhausted'>;
  readonly uploadData: Pick<UploadData, 'checkParts'>;
}

export interface SdkAttempt extends Pick<WriteAttempt, 'invocation' | 'isRetry' | 'receivedMs'> {
  /** What a retry must repeat besides the content, in a form that JSON can encode. */
  readonly inputs: unknown;
}

export interface WriteOptions {
  readonly precondition?: Precondition | null;
  /** Lets a client retry safely. The model computes the fingerprint. */
  readonly identity?: Pick<WriteIdentity, 'opId' | 'firstSentMs'> | null;
  /** The same for an AWS SDK. A retry that is not recognized runs as a new write. */
  readonly attempt?: SdkAttempt | null;
  readonly isClientWaiting?: IsClientWaiting;
}

export interface NewObject extends WriteOptions {
  readonly metadata: ObjectMetadata;
  /** Without a retention, the bucket's default applies. */
  readonly protection: ObjectProtection;
  /** Null applies the bucket's default encryption, if it has one. */
  readonly encryption: EncryptionRequest | null;
}

export interface PutObjectInput extends NewObject {
  readonly body: BodyInput;
  /** Defaults to ObjectCreated:Put. */
  readonly event?: EventType;
  /** The caller must have checked that the principal may import. */
  readonly imported?: (ImportedIdentity & { readonly etag: string }) | null;
}

export interface CopyObject extends NewObject {
  /** Null keeps the source's algorithm. */
  readonly checksumAlgorithm: ChecksumAlgorithm | null;
}

export interface ObjectWriteResult {
  /** Its ETag and checksum are in plaintext. */
  readonly version: ObjectVersion;
  /** The key had no current object. */
  readonly isCreated: boolean;
  /** `version` in the receipt is the `x-dht-version` token. `sha256` is empty if it was not computed. */
  readonly receipt: WriteReceipt;
}

export interface DeleteResult {
  /** The delete marker that was created. */
  readonly marker: Version | null;
  /** The version that was permanently deleted. Null if there was none, or if an earlier attempt deleted it. */
  readonly destroyed: Version | null;
  /** Whether this or an earlier attempt permanently deleted a delete marker. */
  readonly hasDestroyedMarker?: boolean;
}

export interface ProtectionUpdate {
  readonly event: EventType;
  /** May throw, and may be called several times. */
  readonly change: (version: ObjectVersion) => Partial<ObjectProtection>;
  /** The change can revoke access or permit a deletion, so it may use the reserve of a full disk. */
  readonly freesSpace?: boolean;
}

interface ChangeRequest extends Omit<TransactionRequest, 'name' | 'bucket' | 'event'> {
  readonly event: NonNullable<TransactionRequest['event']>['type'];
  readonly reservation?: QuotaReservation | null;
  /** The request changes nothing, and fails with this unless an earlier attempt has committed it. */
  readonly rejection?: Error | undefined;
}

/** During a longer upload the head is more likely to change, and one round trip matters less. */
const MAX_BRIEF_UPLOAD_BYTES = 8 * 2 ** 20;

/** Rejections by a full disk or outbox, from which writes that free space are exempt. */
const CAPACITY_ERRORS = new Set<ErrorCode>(['DHT_ERR_DISK_FULL', 'DHT_ERR_OVERLOADED']);

/**
 * Every method throws ModelError if the request is rejected, and DhtError if the cluster fails. `isOutcomeUnknown`
 * tells whether the change may have been committed regardless.
 */
export class Objects {
  readonly #deps: ObjectsDeps;

  constructor(deps: ObjectsDeps) {
    this.#deps = deps;
  }

  /** Writes an object of any size. @see S3 API Reference, PutObject */
  put(authz: Authorization, request: PutObjectInput): Promise<ObjectWriteResult> {
    return this.#write(authz, request, undefined);
  }

  /**
   * Copies a version that the caller has opened. A copy within a key shares a large body instead of rewriting it.
   *
   * @throws ModelError SourceChanged if the copy is within a key and the source changed after it was opened.
   * @see S3 API Reference, CopyObject
   */
  async copy(authz: Authorization, source: FoundObject, request: CopyObject): Promise<ObjectWriteResult> {
    const { content } = source.version;
    const origin = { versionId: source.requestedVersionId, version: source.version };
    const isWithinKey = source.name === authz.name;
    const bucket = isWithinKey ? await findAuthorizedBucket(this.#deps.buckets, authz) : null;
    const encryption = bucket && this.#deps.ciphers.applyDefaults(request.encryption ?? bucket.encryption ?? null);
    if (bucket && encryption) await requireProtectedKey(this.#deps.ciphers, encryption, bucket.encryption ?? null);
    if (isWithinKey && (await canShareContent(source, request, encryption)))
      return await this.#share(authz, { ...origin, isShared: true }, request, source.cipher);
    const reader = source.open({ offset: 0, length: content.size });
    const data = { next: () => reader.next(), free: (chunk: Buffer) => reader.free?.(chunk), size: content.size };
    // As on AWS, a copy always has a checksum.
    const checksumAlgorithm = request.checksumAlgorithm ?? content.checksum?.algorithm ?? 'CRC64NVME';
    const put = { ...request, body: { data, checksumAlgorithm }, event: 'ObjectCreated:Copy' } as const;
    try {
      return await this.#write(authz, put, isWithinKey ? { ...origin, isShared: false } : undefined);
    } finally {
      // A rejected write does not finish the reader, which would keep its share of the node's read-ahead memory.
      reader.cancel();
    }
  }

  /**
   * Adds a version with the content and metadata of a noncurrent one. It needs no encryption key, because the data is
   * shared as it is stored.
   *
   * @param version - In its stored form.
   * @throws ModelError SourceChanged if the version changed after it was read.
   */
  restore(
    authz: Authorization,
    version: ObjectVersion,
    protection: ObjectProtection,
    options: WriteOptions,
  ): Promise<ObjectWriteResult> {
    const source = { versionId: version.id, version, isShared: true };
    return this.#share(authz, source, { ...options, metadata: version.metadata, protection, keepsEncryption: true });
  }

  /** Deletes the object or, in a versioned bucket, creates a delete marker. @see S3 API Reference, DeleteObject */
  async delete(
    authz: Authorization,
    request: WriteOptions & { readonly imported?: ImportedIdentity | null },
  ): Promise<DeleteResult> {
    const { precondition = null, imported = null } = request;
    const bucket = await findAuthorizedBucket(this.#deps.buckets, authz);
    // Without a setting, the delete could also add a marker under versioning that the cache does not show yet.
    if (bucket.versioning !== 'off' || bucket.leadingSlash === 'unset')
      await this.#deps.keyNames.prepareWrite(bucket, authz.key);
    const guard = createGuard(authz, precondition, 'key');
    const identity = await this.#identify(authz.name, request, ['delete', precondition?.id], null);
    const run = (planGuard: Guard, freesSpace: boolean): Promise<Commit | null> =>
      this.#run(authz, bucket, {
        plan: (context) => planDelete(context, planGuard, imported),
        event: (change) => `ObjectRemoved:${getDeletionEvent(change)}`,
        identity,
        attempt: identifyAttempt(request, bucket, null),
        freesSpace,
        replacesLost: isUnconditional(authz, request),
        isClientWaiting: request.isClientWaiting,
      });
    const commit = await (bucket.versioning === 'off'
      ? run(guard, true)
      : this.#mark(authz, bucket, guard, (markGuard) => runMarkerWrite(bucket, markGuard, run)));
    const isMarker = commit !== null && commit.bucket.versioning !== 'off';
    return {
      marker: isMarker ? getAddedVersion(commit, { kind: 'delete-marker' }, imported) : null,
      destroyed: commit?.change?.destroyed ?? null,
    };
  }

  /**
   * Permanently deletes one version. If it was current, the newest noncurrent version becomes current.
   *
   * @param versionId - An S3 version ID, or "null". Deleting a missing version succeeds.
   * @throws ModelError ObjectLocked if retention or a legal hold applies.
   */
  async deleteVersion(
    authz: Authorization,
    versionId: string,
    request: Omit<WriteOptions, 'identity'> & { readonly bypassesGovernance: boolean },
  ): Promise<DeleteResult> {
    const guard = createGuard(authz, request.precondition ?? null, 'version');
    const bucket = await findAuthorizedBucket(this.#deps.buckets, authz);
    const commit = await this.#run(authz, bucket, {
      plan: (context) =>
        planDeleteVersion(context, versionId, guard, request.bypassesGovernance ? 'governance' : 'none'),
      event: 'ObjectRemoved:Delete',
      attempt: identifyAttempt(request, bucket, null),
      target: { versionId },
      replacesLost: versionId === NULL_VERSION_ID && isUnconditional(authz, request),
      freesSpace: true,
      isClientWaiting: request.isClientWaiting,
    });
    const destroyed = commit?.change?.destroyed ?? null;
    return {
      marker: null,
      destroyed,
      hasDestroyedMarker: commit?.hasDestroyedMarker ?? destroyed?.kind === 'delete-marker',
    };
  }

  /**
   * Changes the tags, ACL, retention or legal hold of a version. Its ID, ETag and last-modified time stay the same.
   *
   * @param versionId - Null for the current version.
   * @returns The ID of the version, or null if it does not exist or is a delete marker.
   * @throws ModelError QuotaExceeded if larger tags or a larger ACL exceed the bucket's metadata limit.
   */
  async updateProtection(
    authz: Authorization,
    versionId: string | null,
    { event, change, freesSpace: wantsReserve = false }: ProtectionUpdate,
  ): Promise<string | null> {
    const guard = createGuard(authz, null, 'version');
    const { buckets, quotas } = this.#deps;
    const bucket = await findAuthorizedBucket(buckets, authz);
    const freesSpace = wantsReserve && (await this.#mayUseReserve(event));
    const queuesEvent = (bucket.notifications ?? []).some((rule) => matchesFilter(rule, authz.key ?? '', event));
    // The plan can run several times, and only its last run commits.
    const growth = { latest: 0, reserved: 0 };
    const commit = await withReservation(quotas, bucket, { amount: NO_STORAGE }, (reservation) => {
      const changeWithinQuota: typeof change = (version) => {
        const set = change(version);
        growth.latest = measureGrowth(version, set);
        reservation?.add({ ...NO_STORAGE, metadataBytes: Math.max(growth.latest - growth.reserved, 0) });
        growth.reserved = Math.max(growth.latest, growth.reserved);
        return set;
      };
      return runProtectionWrite(changeWithinQuota, queuesEvent, (planChange, obeysBacklogLimit) => {
        const plan: TransactionRequest['plan'] = (context) => planProtect(context, versionId, guard, planChange);
        const target = versionId === null ? null : { versionId };
        return this.#run(authz, bucket, { plan, event, target, freesSpace, obeysBacklogLimit });
      });
    });
    if (commit !== null) quotas.release(bucket, { ...NO_STORAGE, metadataBytes: growth.reserved - growth.latest });
    return commit?.change?.subject?.id ?? null;
  }

  /** New tags or ACLs for many objects can outgrow the reserve and the ballast, which blocks the log permanently. */
  async #mayUseReserve(event: EventType): Promise<boolean> {
    const canGrow = event === 'ObjectTagging:Put' || event === 'ObjectAcl:Put';
    return !canGrow || !(await this.#deps.localReplica.isReserveExhausted());
  }

  async #write(
    authz: Authorization,
    request: PutObjectInput,
    source: AddOperation['source'],
  ): Promise<ObjectWriteResult> {
    const { metadata, protection, precondition = null, imported = null } = request;
    checkMetadataSize(request);
    const bucket = await findAuthorizedBucket(this.#deps.buckets, authz);
    await this.#deps.keyNames.prepareWrite(bucket, authz.key);
    const guard = createGuard(authz, precondition, 'key');
    const encryption = this.#deps.ciphers.applyDefaults(request.encryption ?? bucket.encryption ?? null);
    if (encryption !== null) await requireProtectedKey(this.#deps.ciphers, encryption, bucket.encryption ?? null);
    const operation = request.identity?.opId ?? request.attempt?.invocation;
    const cipher = encryption === null ? null : await this.#deps.ciphers.create(authz.name, encryption, operation);
    const isRetry = request.attempt?.isRetry === true || Boolean(request.identity?.opId);
    const size = getDeclaredSize(request.body);
    const isAlwaysInline = Buffer.isBuffer(request.body.data) && request.body.data.length < MIN_CODED_BODY_BYTES;
    // A retry must reach the Paxos round, because its own earlier attempt may be what fails the precondition.
    if (precondition !== null && (size ?? Infinity) > MAX_INLINE_BODY_BYTES && !isRetry)
      await this.#deps.transactions.check({ name: authz.name, bucket }, guard);
    const { quotas, transactions } = this.#deps;
    const requestQuota = (settings: Bucket, bytes: number): QuotaRequest => {
      const amount = settings.quota ? measureVersion(authz.name, bytes, request) : NO_STORAGE;
      return requestVersionQuota(transactions, { name: authz.name, bucket: settings }, amount);
    };
    const quota = requestQuota(bucket, size ?? 0);
    return await withReservation(quotas, bucket, { ...quota, isRetry }, async (reservation, rejection) => {
      // A body of unknown length would exceed the quota only once some of it is stored.
      const mayNotFit = rejection !== undefined || (reservation !== null && size === null);
      const call = { name: authz.name, bucket, identity: request.identity, attempt: request.attempt };
      const isRepeated = isRetry && mayNotFit && (await hasCommitted(transactions, call));
      if (rejection !== undefined && !isRepeated) throw rejection;
      // The fingerprint of an idempotent write covers its content.
      const input = request.identity?.opId ? { ...request.body, needsSha256: true } : request.body;
      const readsEarly = bucket.versioning !== 'off' && isBriefUpload(size);
      const earlyHead = readsEarly ? this.#deps.transactions.readHeadEarly(authz.name) : null;
      const body = await (isRepeated
        ? hashBody(this.#deps, authz.name, input, cipher)
        : stageBody(this.#deps, authz.name, input, cipher, reservation));
      const { checksum, sha256 } = body.digests;
      const { salt } = body.stored;
      const etag = imported?.etag ?? body.etag;
      const content: ObjectContent = {
        size: body.digests.size,
        ...(imported === null
          ? { etag: body.stored.etag, checksum: body.stored.checksum }
          : protectDigests({ etag, checksum }, cipher)),
        encryption: cipher?.encryption ?? null,
        data: salt === null ? { kind: 'body' } : { kind: 'body', salt },
      };
      // Nothing has been waited for since the bucket was looked up, so a second lookup could not be more recent.
      const isImmediate = isAlwaysInline && cipher === null && reservation === null && !request.identity?.opId;
      const [signed, identity, currentBucket] = isImmediate
        ? [content, null, bucket]
        : await Promise.all([
            signContent(this.#deps.ciphers, authz.name, content, cipher),
            this.#identify(authz.name, request, ['put', precondition?.id, sha256, metadata], cipher),
            // The settings may have changed while the body arrived.
            findAuthorizedBucket(this.#deps.buckets, authz),
          ]).catch((error: unknown) => {
            if (!isRepeated) this.#deps.registers.discardBody(body.staged);
            throw error;
          });
      const draft: ObjectDraft = { kind: 'object', content: signed, metadata, protection };
      // MD5 has known collisions. A copy within the key relies on its checksum, because its retry may share the body.
      const digest = cipher === null && source === undefined ? body.staged.descriptor.digest : undefined;
      const getRequest = (): QuotaRequest => requestQuota(currentBucket, content.size);
      const run = (terms: Pick<ChangeRequest, 'body' | 'reservation' | 'rejection'>): Promise<Commit | null> =>
        this.#run(authz, currentBucket, {
          ...terms,
          plan: (context) => planAdd(context, { draft, guard, imported, source }),
          attempt: identifyAttempt(request, bucket, cipher, describeObject({ etag, checksum }, request, digest)),
          event: request.event ?? 'ObjectCreated:Put',
          earlyHead,
          replacesLost: source === undefined && isUnconditional(authz, request),
          identity,
          isClientWaiting: request.isClientWaiting,
        });
      const commit = await (isRepeated
        ? run({ rejection: rejection ?? (await explainMismatch(reservation, content.size)) })
        : commitUpload(quotas, { bucket: currentBucket, reservation }, getRequest, (charged) =>
            run({ body: body.staged, reservation: charged }),
          ));
      return toWriteResult(commit, draft, imported, { ...content, etag, checksum }, sha256 ?? '');
    });
  }

  /**
   * Adds the fingerprint that tells a retry from another write with the same idempotency key. It is stored, so it is an
   * HMAC if `fields` may include a digest of encrypted data.
   */
  async #identify(
    name: string,
    { identity, precondition }: WriteOptions,
    fields: readonly unknown[],
    cipher: ObjectCipher | null,
  ): Promise<WriteIdentity | null> {
    if (!identity?.opId) return null;
    const text = JSON.stringify(fields);
    const mac =
      cipher?.authenticate(text) ??
      (mayContainMd5(precondition?.id ?? '') ? await this.#deps.ciphers.authenticate(name, text) : null);
    return { ...identity, fingerprint: mac ?? hash('sha256', text, 'hex') };
  }

  async #share(
    authz: Authorization,
    source: NonNullable<AddOperation['source']>,
    request: Omit<NewObject, 'encryption'> & Pick<AddOperation, 'keepsEncryption'>,
    cipher: ObjectCipher | null = null,
  ): Promise<ObjectWriteResult> {
    checkMetadataSize(request);
    const { metadata, protection, keepsEncryption = false } = request;
    const { content } = source.version;
    // Opening the source has checked only its own body, and a copy must not share lost parts.
    if (content.data.kind === 'upload') await this.#deps.uploadData.checkParts(authz.name, content.data);
    const bucket = await findAuthorizedBucket(this.#deps.buckets, authz);
    const guard = createGuard(authz, request.precondition ?? null, 'key');
    const draft: ObjectDraft = { kind: 'object', content, metadata, protection };
    // Without versioning, the copy replaces its source and takes no additional space.
    const keptBytes = bucket.versioning === 'off' ? content.size : 0;
    const amount = measureVersion(authz.name, content.size - keptBytes, request);
    const quota = requestVersionQuota(this.#deps.transactions, { name: authz.name, bucket }, amount);
    const attempt = identifyAttempt(request, bucket, cipher, describeObject(content, request));
    const isRetry = attempt?.isRetry === true;
    const commit = await withReservation(this.#deps.quotas, bucket, { ...quota, isRetry }, (reservation, rejection) =>
      this.#run(
        authz,
        bucket,
        {
          plan: (context) => planAdd(context, { draft, guard, source, keepsEncryption }),
          event: 'ObjectCreated:Copy',
          attempt,
          reservation,
          rejection,
          isClientWaiting: request.isClientWaiting,
        },
        keptBytes,
      ),
    );
    return toWriteResult(commit, draft, null, content, '');
  }

  /** Delete markers count toward the quota, but one that hides an object is always allowed. */
  async #mark(
    { name }: Authorization,
    bucket: Bucket,
    guard: Guard,
    run: (guard: Guard) => Promise<Commit | null>,
  ): Promise<Commit | null> {
    try {
      return await withReservation(
        this.#deps.quotas,
        bucket,
        { amount: measureVersion(name, 0, null) },
        (reservation) => run(guard).then((commit) => releaseIfReplayed(reservation, commit)),
      );
    } catch (error) {
      const isExceeded = error instanceof ModelError && error.code === 'QuotaExceeded';
      if (!isExceeded && !(error instanceof UncertainUsageError)) throw error;
      return await run(function* (current, context) {
        yield* guard(current, context);
        if (current?.kind !== 'object') throw error;
      });
    }
  }

  async #run(
    { name, principal }: Authorization,
    bucket: Bucket,
    request: ChangeRequest,
    keptBytes = 0,
  ): Promise<Commit | null> {
    const event = { type: request.event, principal: getCanonicalId(principal) };
    if (bucket.quota !== null) await this.#deps.quotas.prepareRelease(bucket);
    const { reservation = null } = request;
    const plan = request.rejection
      ? rejectAfter(request.plan, request.rejection)
      : planWithinQuota(reservation, request.plan, keptBytes);
    if (reservation !== null) await reservation.beginCommit(bucket);
    const commit = await this.#deps.transactions.run({ ...request, plan, name, bucket, event });
    releaseDestroyed(this.#deps.quotas, name, commit, keptBytes);
    return releaseIfReplayed(reservation, commit);
  }
}

/** Adds the fingerprint. It is stored, so it is an HMAC if `content` describes encrypted data. */
function identifyAttempt(
  { attempt }: Pick<WriteOptions, 'attempt'>,
  bucket: Bucket,
  cipher: ObjectCipher | null,
  content: unknown = null,
): TransactionRequest['attempt'] {
  if (!attempt) return undefined;
  const { invocation, inputs, isRetry, receivedMs } = attempt;
  const text = JSON.stringify([invocation, bucket.id, inputs, content]);
  return { invocation, fingerprint: cipher?.authenticate(text) ?? hash('sha256', text, 'hex'), isRetry, receivedMs };
}

/** A copy's headers do not show what it inherits from its source. */
function describeObject(
  { etag, checksum }: Pick<ObjectContent, 'etag' | 'checksum'>,
  { metadata, protection }: Pick<NewObject, 'metadata' | 'protection'>,
  digest?: string,
): unknown {
  return [etag, checksum?.value, digest, metadata, protection.tags];
}

/** The attempt that made the commit has already counted it toward the quota. */
function releaseIfReplayed(reservation: QuotaReservation | null, commit: Commit | null): Commit | null {
  if (commit?.change === null) reservation?.settle(false);
  return commit;
}

function rejectAfter(plan: TransactionRequest['plan'], error: Error): TransactionRequest['plan'] {
  return function* (context) {
    yield* plan(context);
    throw error;
  };
}

/** Whether the head is worth reading during the upload. A small body is not uploaded before the commit. */
function isBriefUpload(size: number | null): boolean {
  return size !== null && size > MAX_INLINE_BODY_BYTES && size <= MAX_BRIEF_UPLOAD_BYTES;
}

/**
 * A delete marker may bypass the capacity limits only if it replaces an object, which must be the null version.
 * Otherwise repeated deletes could use up the space that is reserved for deletes, and queue events without bound.
 */
async function runMarkerWrite(
  { versioning }: Bucket,
  guard: Guard,
  run: (guard: Guard, freesSpace: boolean) => Promise<Commit | null>,
): Promise<Commit | null> {
  try {
    return await run(guard, false);
  } catch (error) {
    if (versioning !== 'suspended' || !(error instanceof DhtError) || !CAPACITY_ERRORS.has(error.code)) throw error;
    return await run(function* (current, context) {
      yield* guard(current, context);
      if ((yield* findVersion(context.head, NULL_VERSION_ID))?.kind !== 'object') throw error;
    }, true);
  }
}

/**
 * A full backlog blocks a change that would add to it, but a receiver's outage must not prevent a legal hold or a
 * revocation. Their events are bounded, because repeating or undoing them is blocked.
 */
async function runProtectionWrite(
  change: ProtectionUpdate['change'],
  queuesEvent: boolean,
  run: (change: ProtectionUpdate['change'], obeysBacklogLimit: boolean) => Promise<Commit | null>,
): Promise<Commit | null> {
  try {
    return await run(change, queuesEvent);
  } catch (error) {
    if (!queuesEvent || !(error instanceof DhtError) || error.code !== 'DHT_ERR_OVERLOADED') throw error;
    return await run((version) => {
      const set = change(version);
      if (!isRestriction(version.protection, set)) throw error;
      return set;
    }, false);
  }
}

/** Whether the change places a legal hold, or leaves fewer grants to others than the owner. */
function isRestriction(before: ObjectProtection, { legalHold, owner, acl }: Partial<ObjectProtection>): boolean {
  if (acl === undefined) return legalHold === 'ON' && before.legalHold !== 'ON';
  const countGrants = (grants: ObjectProtection['acl']): number =>
    grants?.filter(({ grantee }) => !('user' in grantee) || grantee.user !== owner).length ?? 0;
  return countGrants(acl) < countGrants(before.acl);
}

export function getDeletionEvent({ current }: Change): 'Delete' | 'DeleteMarkerCreated' {
  return current.kind === 'added' ? 'DeleteMarkerCreated' : 'Delete';
}

/** Returns the bytes that new tags or a new ACL add. A lock has a small fixed size, and no quota may prevent it. */
function measureGrowth(version: ObjectVersion, set: Partial<ObjectProtection>): number {
  if (set.tags === undefined && set.acl === undefined) return 0;
  return measureMetadata({ ...version, protection: { ...version.protection, ...set } }) - measureMetadata(version);
}

/** A small body is cheap to rewrite, which also gives the copy the checksum that AWS would. */
async function canShareContent(
  { version: { content }, cipher }: FoundObject,
  request: CopyObject,
  encryption: EncryptionRequest | null,
): Promise<boolean> {
  const isSameEncryption =
    cipher === null || encryption === null ? cipher === encryption : await cipher.satisfies(encryption);
  const isSameChecksum =
    request.checksumAlgorithm === null || request.checksumAlgorithm === content.checksum?.algorithm;
  return content.size > MAX_INLINE_BODY_BYTES && isSameEncryption && isSameChecksum;
}

/** @param content - The version's content with its ETag and checksum in plaintext. */
function toWriteResult(
  commit: Commit | null,
  draft: ObjectDraft,
  imported: ImportedIdentity | null,
  content: ObjectContent,
  sha256: string,
): ObjectWriteResult {
  if (commit === null) throw new Error('A plan that adds a version always changes the key.');
  const version = { ...(getAddedVersion(commit, draft, imported) as ObjectVersion), content };
  const { size, etag } = content;
  const receipt = { ...commit.receipt, size, sha256, etag: `"${etag}"`, version: formatBallot(commit.ballot) };
  return { version, isCreated: commit.isCreated, receipt };
}
