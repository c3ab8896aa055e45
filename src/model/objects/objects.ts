/**
 * Object operations for S3 and /v1: versioning, multipart bodies, encryption and quotas, built on linearizable
 * registers.
 *
 * A versioned write first archives the current version as noncurrent (versions.ts), then replaces it with a
 * compare-and-swap. A crash in between stores the version twice under one ID, and listings deduplicate it.
 */
import { hash } from 'node:crypto';
import pMap from 'p-map';
import { parseBallot, type Ballot } from '../../common/domain/ballot.ts';
import { DhtError, type ErrorCode } from '../../common/domain/error-catalog.ts';
import type {
  BodyReader,
  ByteRange,
  DeleteOutcome,
  DeleteRequest,
  GetOutcome,
  GetRequest,
  ListOutcome,
  ListRequest,
  Meta,
  ObjectService,
  OnReplace,
  PutOutcome,
  PutRequest,
  PutStreamRequest,
  WriteCondition,
  WriteFailure,
} from '../../common/domain/object-operation.ts';
import { parseCursor } from '../../common/domain/list-cursor.ts';
import { isReservedName } from '../../common/domain/reserved-name.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import type { Authorization } from '../access/decision.ts';
import { FIRST_CLIENT_NAME } from '../documents/reserved-names.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import { computeWriteFingerprint, isConditionMet } from '../../kv/register/proposal.ts';
import {
  withAttributes,
  getAttribute,
  encodeAttributes,
  checkMetadataSize,
  getLastModifiedMs,
  getObjectSize,
  type Attributes,
} from './attributes.ts';
import { splitName, type Bucket } from './bucket.ts';
import {
  decryptReader,
  decryptBytes,
  encryptSource,
  encryptBytes,
  getEncryption,
  newCipher,
  unwrapDataKey,
  type ServerManagedKey,
  type BodyCipher,
  type CustomerKey,
  type KeyWrapper,
} from './encryption.ts';
import type { Buckets } from './buckets.ts';
import { snapshotAccess } from './authorizer.ts';
import { listWithoutUserMeta } from './listing.ts';
import { defaultRetention, isLocked, getRetention } from './object-lock.ts';
import { partName, type ManifestStore } from './manifests.ts';
import type { Quotas } from './quotas.ts';
import {
  getVersionHlc,
  findNoncurrent,
  formatVersionId,
  isDeleteMarker,
  NULL_VERSION,
  getVersionId,
  versionName,
} from './versions.ts';

export interface ObjectsDeps {
  readonly registers: ObjectService;
  readonly buckets: Buckets;
  readonly quotas: Quotas;
  readonly parts: ManifestStore;
  readonly clock: Clock;
  readonly random: Random;
  readonly keyWrapper: KeyWrapper;
  readonly rules: Rules;
  /** Called with the manifest ID when a multipart object is deleted or replaced. */
  readonly onPartsUnused: (id: string) => void;
}

export interface FoundObject {
  readonly kind: 'found';
  /** The stored record. Its body is empty for a multipart object. */
  readonly record: LiveRecord;
  /** Bytes. */
  readonly size: number;
  /** Hex. Null for a multipart or encrypted object, whose plaintext has no stored digest. */
  readonly sha256: string | null;
  /** The data of an inline object, if it was requested. */
  readonly body: Buffer | null;
  readonly open: (range: ByteRange) => BodyReader;
  readonly isStalePossible: boolean;
}

export interface Unavailable {
  readonly kind: 'unavailable';
  readonly code: ErrorCode;
  readonly detail: string;
}

export type ReadOutcome =
  | FoundObject
  /** `marker` is the delete marker that was found, if any. */
  | { readonly kind: 'absent'; readonly marker: LiveRecord | null }
  | Unavailable;

/** `cipher` encrypts the body. Null stores plaintext; if omitted, the bucket's default encryption applies. */
export type WriteObject = Omit<PutRequest, 'name' | 'onReplace'> & { readonly cipher?: BodyCipher | null };
export type StreamObject = Omit<PutStreamRequest, 'name' | 'onReplace'> & { readonly cipher?: BodyCipher | null };
export type DeleteObject = Omit<DeleteRequest, 'name' | 'onReplace'>;

/** `customerKey` is required for an SSE-C object. */
export type ReadObjectOptions = Omit<GetRequest, 'name'> & { readonly customerKey?: CustomerKey | null };

/** `versionId` is the ID of the new version, if versioning is enabled. */
export type ObjectPutOutcome = PutOutcome & { readonly versionId?: string };
/** `marker` is the version ID of the new delete marker, if one was created. */
export type ObjectDeleteOutcome = DeleteOutcome & { readonly marker?: string };

/**
 * Decides whether a version may be deleted. It runs after the version is read, and the deletion is conditional on that
 * read: if the version's metadata changes or it becomes current or noncurrent, the check runs again.
 */
export type MayDelete = (record: LiveRecord, isCurrent: boolean) => boolean | Promise<boolean>;

/** `locked`: `MayDelete` returned false. */
export type VersionDeleteOutcome =
  | { readonly kind: 'deleted'; readonly wasMarker: boolean }
  | { readonly kind: 'locked' }
  | { readonly kind: 'precondition-failed'; readonly current: Ballot };

type Found = Extract<GetOutcome, { kind: 'found' }>;

const PREFIX_PROBE_CONCURRENCY = 16;
/** Small, because a listing holds one such page for each prefix that it probes. */
const PREFIX_PROBE_PAGE_SIZE = 100;
/** Attempts of a compare-and-swap write under contention. */
const MAX_ATTEMPTS = 32;
const PROMOTING: Attributes = { returning: 'yes' };
const DELETING: Attributes = { ending: 'yes' };
const EMPTY_BODY = Buffer.alloc(0);
/** Never holds, but lets the register recognize a retry of a write that was already applied. */
const NEVER: WriteCondition = { kind: 'predicate', id: 'never', holds: () => false };
const ACCESS_CHANGED = {
  code: 'DHT_ERR_OVERLOADED',
  detail: "the object's permissions changed during the request",
} as const;
const NO_BUCKET = notApplied('DHT_ERR_NOT_FOUND', 'the bucket does not exist');
const BUCKET_CREATED = notApplied('DHT_ERR_OVERLOADED', 'the bucket was created during the request');
const VERSIONING_CHANGED = notApplied('DHT_ERR_OVERLOADED', 'versioning was enabled during the request');
const ENCRYPTION_ENABLED = notApplied('DHT_ERR_OVERLOADED', 'default encryption was enabled during the request');
const LOCKED = notApplied('DHT_ERR_FORBIDDEN', 'the object is protected by Object Lock');

export class Objects {
  readonly #deps: ObjectsDeps;

  constructor(deps: ObjectsDeps) {
    this.#deps = deps;
  }

  /** Reads the current version, or the version with `versionId`. */
  async get(authz: Authorization, options: ReadObjectOptions, versionId: string | null = null): Promise<ReadOutcome> {
    const outcome = await this.#readAuthorized(authz, options, versionId);
    if (outcome.kind === 'unavailable') return outcome;
    if (outcome.kind === 'absent') return { kind: 'absent', marker: null };
    return isDeleteMarker(outcome.record)
      ? { kind: 'absent', marker: outcome.record }
      : await this.#openObject(authz, outcome, options.customerKey ?? null);
  }

  /** Returns object metadata only. Does not require the SSE-C key. */
  async find(authz: Authorization, versionId: string | null): Promise<ReadOutcome> {
    const options = { consistency: 'linearizable', wantBody: false } as const;
    const outcome = await this.#readAuthorized(authz, options, versionId);
    if (outcome.kind === 'unavailable') return outcome;
    if (outcome.kind === 'absent') return { kind: 'absent', marker: null };
    const { record } = outcome;
    return isDeleteMarker(record)
      ? { kind: 'absent', marker: record }
      : { ...outcome, size: getObjectSize(record), sha256: null };
  }

  /** Lists one page of objects, omitting reserved names and delete markers. */
  async list(request: ListRequest): Promise<ListOutcome> {
    const { records = 'none', cursor, from = null, prefix } = request;
    // A forged cursor could start among the reserved names, and the returned cursor would then disclose one.
    const start = cursor === null ? (from?.name ?? '') : parseCursor(cursor)?.text;
    const isFromStart = prefix === '' && start !== undefined && (start === '' || isReservedName(start));
    const page = await listWithoutUserMeta(this.#deps.registers, {
      ...request,
      ...(isFromStart && { cursor: null, from: FIRST_CLIENT_NAME }),
      // Multipart objects and delete markers have empty bodies, and only their records distinguish them.
      records: records === 'none' ? 'empty' : records,
    });
    if (page.kind === 'failed') return page;
    // A forged cursor must not disclose reserved names.
    const found = page.commonPrefixes.filter((name) => !isReservedName(name));
    const commonPrefixes =
      found.length > 0 && (await this.#mayHaveMarkers(prefix)) ? await this.#filterNonEmptyPrefixes(found) : found;
    const objects = page.objects.flatMap((object) => {
      if (isReservedName(object.name)) return [];
      if (object.record === undefined) return [object];
      return isDeleteMarker(object.record) ? [] : [{ ...object, size: getObjectSize(object.record) }];
    });
    return { ...page, objects, commonPrefixes };
  }

  async #mayHaveMarkers(prefix: string): Promise<boolean> {
    const end = prefix.indexOf('/');
    const bucket = end < 0 ? null : await this.#deps.buckets.find(prefix.slice(0, end));
    return bucket !== null && bucket.versioning !== 'off';
  }

  /** Drops the prefixes that contain only delete markers. */
  async #filterNonEmptyPrefixes(prefixes: readonly string[]): Promise<string[]> {
    const hasObjects = await pMap(prefixes, (prefix) => this.#hasObject(prefix), {
      concurrency: PREFIX_PROBE_CONCURRENCY,
    });
    return prefixes.filter((_, i) => hasObjects[i]);
  }

  async #hasObject(prefix: string): Promise<boolean> {
    let cursor: string | null = null;
    // The first entry is almost always a live object.
    let limit = 1;
    do {
      const page = await this.list({ prefix, delimiter: null, limit, cursor });
      if (page.kind === 'failed' || page.objects.length > 0) return true;
      ({ cursor } = page);
      limit = PREFIX_PROBE_PAGE_SIZE;
    } while (cursor !== null);
    return false;
  }

  /** Writes an object of up to MAX_INLINE_BODY_BYTES bytes. */
  async put(authz: Authorization, plain: WriteObject): Promise<ObjectPutOutcome> {
    checkMetadataSize(plain);
    const request = withEncryptedBody(plain);
    const bucket = await this.#findBucket(authz);
    if (bucket === 'gone') return NO_BUCKET;
    const defaultKey = plain.cipher === undefined ? (bucket?.encryption ?? null) : null;
    if (defaultKey !== null) return await this.#putEncrypted(authz, defaultKey, plain);
    // A multipart upload keeps the encryption that it was created with.
    if (getAttribute(plain, 'parts') === null && lacksDefaultEncryption(plain, bucket)) return ENCRYPTION_ENABLED;
    const quota = bucket?.quota ?? null;
    if (bucket === null || quota === null) return await this.#put(authz, bucket, request);
    const amount = { bytes: request.body.length, objects: 1 };
    return await this.#deps.quotas.withReservation(bucket, quota, amount, () => this.#put(authz, bucket, request));
  }

  async #put(authz: Authorization, bucket: Bucket | null, request: WriteObject): Promise<ObjectPutOutcome> {
    if (bucket !== null && bucket.versioning !== 'off') return await this.#putVersion(authz, bucket, request);
    const { onReplace, release, rejection } = this.#guardUnversionedWrite(authz);
    const outcome = await this.#deps.registers.put({ ...request, name: authz.name, onReplace });
    return (await rejection(outcome)) ?? (await this.#rollBackIfBucketDeleted(authz, bucket, outcome, release));
  }

  /** Writes an object of any size from a stream. */
  async putStream(authz: Authorization, request: StreamObject): Promise<ObjectPutOutcome> {
    checkMetadataSize(request);
    const bucket = await this.#findBucket(authz);
    if (bucket === 'gone') return NO_BUCKET;
    const defaultKey = request.cipher === undefined ? (bucket?.encryption ?? null) : null;
    if (defaultKey !== null) return await this.#streamEncrypted(authz, defaultKey, request);
    const quota = bucket?.quota ?? null;
    if (bucket === null || quota === null) return await this.#putStream(authz, bucket, request);
    const write = (limited: StreamObject): Promise<ObjectPutOutcome> => this.#putStream(authz, bucket, limited);
    return await this.#deps.quotas.withStreamReservation(bucket, quota, request, 1, write);
  }

  async #putStream(authz: Authorization, bucket: Bucket | null, request: StreamObject): Promise<ObjectPutOutcome> {
    if (bucket !== null && bucket.versioning !== 'off') return await this.#putAsPart(authz, bucket, request);
    const { onReplace, release, rejection } = this.#guardUnversionedWrite(authz);
    const encryptedRequest = withEncryptedSource(this.#recheckBucketAfterBody(authz, request), null);
    const outcome = await this.#deps.registers.putStream({ ...encryptedRequest, name: authz.name, onReplace });
    return (await rejection(outcome)) ?? (await this.#rollBackIfBucketDeleted(authz, bucket, outcome, release));
  }

  /** A body can take hours to arrive. Rejects an unversioned write if its bucket's settings no longer allow it. */
  #recheckBucketAfterBody(authz: Authorization, request: StreamObject): StreamObject {
    const { source, verify } = request;
    let rejection: ReturnType<StreamObject['verify']> = null;
    const next = async (): Promise<Buffer | null> => {
      const chunk = await source.next();
      if (chunk === null) rejection = await this.#recheckBucket(authz, request).catch(unavailable);
      return chunk;
    };
    return {
      ...request,
      source: { next, free: (chunk) => source.free?.(chunk), size: source.size ?? null },
      verify: (sha256) => verify(sha256) ?? (rejection && { code: rejection.code, detail: rejection.detail }),
    };
  }

  async #recheckBucket(authz: Authorization, request: StreamObject): Promise<ReturnType<StreamObject['verify']>> {
    if (authz.bucket === null)
      return (await this.#deps.buckets.find(splitName(authz.name)?.bucket ?? '')) === null ? null : BUCKET_CREATED;
    const bucket = await this.#findBucket(authz);
    if (bucket === 'gone') return NO_BUCKET;
    if (lacksDefaultEncryption(request, bucket)) return ENCRYPTION_ENABLED;
    return bucket?.versioning === 'off' ? null : VERSIONING_CHANGED;
  }

  /**
   * Applies default encryption transparently: the returned digest and the idempotency fingerprint cover the plaintext.
   */
  async #putEncrypted(authz: Authorization, key: ServerManagedKey, plain: WriteObject): Promise<ObjectPutOutcome> {
    const cipher = await this.newCipher(authz, key);
    const sha256 = plain.sha256 ?? hash('sha256', plain.body, 'hex');
    const fingerprint = putFingerprint({ ...plain, sha256 });
    return withDigest(await this.put(authz, { ...plain, fingerprint, cipher }), sha256);
  }

  /**
   * Like `#putEncrypted`, but the fingerprint cannot cover the body, so reuse of an operation ID with another body goes
   * undetected.
   */
  async #streamEncrypted(authz: Authorization, key: ServerManagedKey, plain: StreamObject): Promise<ObjectPutOutcome> {
    const cipher = await this.newCipher(authz, key);
    const fingerprint = putFingerprint({ ...plain, body: EMPTY_BODY });
    let sha256 = '';
    const verify: StreamObject['verify'] = (digest) => {
      sha256 = digest();
      return plain.verify(() => sha256);
    };
    return withDigest(await this.putStream(authz, { ...plain, fingerprint, cipher, verify }), sha256);
  }

  /** Deletes an object. In a versioned bucket, creates a delete marker instead. */
  async delete(authz: Authorization, request: DeleteObject): Promise<ObjectDeleteOutcome> {
    const bucket = await this.#findBucket(authz);
    if (bucket === 'gone') return NO_BUCKET;
    if (bucket === null || bucket.versioning === 'off') {
      const { onReplace, release, rejection } = this.#guardUnversionedWrite(authz);
      const outcome = await this.#deps.registers.delete({ ...request, name: authz.name, onReplace });
      if (outcome.kind === 'deleted') release();
      return (await rejection(outcome)) ?? outcome;
    }
    const marker = { body: EMPTY_BODY, contentType: '', meta: encodeAttributes({ deleted: 'marker' }) };
    const fingerprint = computeWriteFingerprint({ kind: 'delete', condition: request.condition });
    let wasPresent = false;
    const outcome = await this.#putVersion(authz, bucket, { ...request, ...marker, fingerprint }, (existing) => {
      wasPresent = existing !== null;
    });
    if (outcome.kind === 'precondition-failed' && outcome.current === null) {
      // Report an existing delete marker as current: the condition fails on it, whereas a missing key is not an error.
      const current = await this.#read(authz.name);
      return { ...outcome, current: current?.record.version ?? null };
    }
    if (outcome.kind !== 'stored') return outcome;
    return { kind: 'deleted', wasPresent, marker: outcome.versionId ?? NULL_VERSION };
  }

  /**
   * Permanently deletes one object version. If it was current, the newest noncurrent version becomes current.
   *
   * @param versionId - An S3 version ID, or "null". Deleting a missing version succeeds.
   * @throws DhtError, with DHT_ERR_NOT_FOUND if the bucket was deleted after authorization.
   * @see docs/internals/protocol.md#r20
   */
  async deleteVersion(
    authz: Authorization,
    versionId: string,
    mayDelete: MayDelete,
    condition: WriteCondition = { kind: 'none' },
  ): Promise<VersionDeleteOutcome> {
    const bucket = await this.#findBucket(authz);
    if (bucket === 'gone') throw toDhtError(NO_BUCKET);
    const ifStillAuthorized: MayDelete = (record, isCurrent) => {
      if (!isStillAuthorized(authz, record)) throw new DhtError(ACCESS_CHANGED.code, ACCESS_CHANGED.detail);
      return mayDelete(record, isCurrent);
    };
    return await this.#deleteVersion(authz, bucket?.versioning !== 'off', versionId, ifStillAuthorized, condition);
  }

  async #deleteVersion(
    authz: Authorization,
    isVersioned: boolean,
    versionId: string,
    mayDelete: MayDelete,
    condition: WriteCondition,
  ): Promise<VersionDeleteOutcome> {
    const { registers } = this.#deps;
    /** The version that this call has flagged. Any other request may finish deleting it. */
    let flagged: LiveRecord | null = null;
    for (let i = 0; i < MAX_ATTEMPTS; i++) {
      const current = await this.#read(authz.name);
      const isCurrent = current !== null && getVersionId(current.record) === versionId;
      const noncurrentName = isCurrent ? null : await this.#findNoncurrentName(authz, versionId);
      const found = isCurrent ? current : noncurrentName === null ? null : await this.#read(noncurrentName);
      // The ID "null" may belong to a newer version by now.
      if (found === null || (flagged !== null && getVersionHlc(found.record) !== getVersionHlc(flagged)))
        return { kind: 'deleted', wasMarker: flagged !== null && isDeleteMarker(flagged) };
      const { record } = found;
      if (!isDeleting(record)) {
        if (!isConditionMet(condition, record)) return { kind: 'precondition-failed', current: record.version };
        if (!(await mayDelete(record, isCurrent))) return { kind: 'locked' };
      }
      if (noncurrentName === null) {
        // The flag stops other requests from locking the version or making it noncurrent before it is deleted.
        if (isVersioned && !isDeleting(record)) {
          if (await this.#updateRecord(authz.name, record, DELETING)) flagged = record;
          continue;
        }
        if (!(await this.#promotePrevious(authz, record))) continue;
      } else {
        if (!(await this.#confirmNoncurrent(authz, record))) continue;
        const unchanged = { kind: 'version', versions: [record.version] } as const;
        const outcome = await registers.delete({ name: noncurrentName, condition: unchanged, opId: null });
        if (outcome.kind === 'precondition-failed') continue;
        if (outcome.kind !== 'deleted') throw new DhtError(outcome.code, outcome.detail);
      }
      this.#releaseVersion(authz.bucket, record);
      // A crash may have left a noncurrent duplicate, whose name cannot be derived from the ID "null".
      if (versionId === NULL_VERSION) await this.#dropNullVersions(authz, getVersionHlc(record));
      return { kind: 'deleted', wasMarker: isDeleteMarker(record) };
    }
    throw contentionError();
  }

  /**
   * Updates the attributes of a version. Its body, ID and last-modified time do not change.
   *
   * @param change - May throw, and may be called several times.
   * @returns The previous record, or null if the version does not exist or is a delete marker.
   */
  async updateAttributes(
    authz: Authorization,
    versionId: string | null,
    change: (record: LiveRecord) => Attributes,
  ): Promise<LiveRecord | null> {
    if ((await this.#findBucket(authz)) === 'gone') throw toDhtError(NO_BUCKET);
    for (let i = 0; i < MAX_ATTEMPTS; i++) {
      const current = await this.#read(authz.name);
      if (current !== null && (await this.#finishPendingDelete(authz, current.record))) continue;
      const isCurrent = versionId === null || (current !== null && getVersionId(current.record) === versionId);
      const name = isCurrent ? authz.name : await this.#findNoncurrentName(authz, versionId);
      const found = isCurrent || name === null ? current : await this.#read(name);
      if (name === null || found === null || isDeleteMarker(found.record)) return null;
      const { record } = found;
      if (!isStillAuthorized(authz, record)) throw new DhtError(ACCESS_CHANGED.code, ACCESS_CHANGED.detail);
      const changed = change(record);
      // Internal attributes are exempt from the limit, or a version close to it could not be deleted.
      checkMetadataSize({ contentType: record.contentType, meta: withAttributes(record, changed) });
      if (name !== authz.name && !(await this.#confirmNoncurrent(authz, record))) continue;
      if (await this.#updateRecord(name, record, changed)) return record;
    }
    throw contentionError();
  }

  /** Completes a pending deletion of the current version. Returns false if none is pending. */
  async #finishPendingDelete(authz: Authorization, current: LiveRecord): Promise<boolean> {
    if (!isDeleting(current)) return false;
    if (await this.#promotePrevious(authz, current)) this.#releaseVersion(authz.bucket, current);
    return true;
  }

  /** Returns false if the record changed concurrently. */
  async #updateRecord(name: string, record: LiveRecord, attributes: Attributes): Promise<boolean> {
    const { contentType } = record;
    const meta = withAttributes(record, { ...identityAttributes(record), ...attributes });
    const outcome = await this.#deps.registers.updateMetadata({ name, current: record, contentType, meta, opId: null });
    if (outcome.kind !== 'stored' && outcome.kind !== 'precondition-failed') throw toDhtError(outcome);
    return outcome.kind === 'stored';
  }

  /** Rechecks access, because the object may have been overwritten since authorization. */
  async #readAuthorized(
    authz: Authorization,
    options: Omit<GetRequest, 'name'>,
    versionId: string | null,
  ): Promise<GetOutcome> {
    const { consistency, wantBody } = options;
    const current = await this.#deps.registers.get({ name: authz.name, consistency, wantBody });
    const outcome = versionId === null ? current : await this.#readVersion(authz, options, versionId, current);
    if (outcome.kind !== 'found' || isStillAuthorized(authz, outcome.record)) return outcome;
    return authz.objectSnapshot === null ? { kind: 'absent' } : { kind: 'unavailable', ...ACCESS_CHANGED };
  }

  async #readVersion(
    authz: Authorization,
    { consistency, wantBody }: Omit<GetRequest, 'name'>,
    versionId: string,
    current: GetOutcome,
  ): Promise<GetOutcome> {
    const isMatch = current.kind === 'found' && getVersionId(current.record) === versionId;
    if (isMatch || current.kind === 'unavailable') return current;
    const noncurrentName = await this.#findNoncurrentName(authz, versionId);
    return noncurrentName === null
      ? { kind: 'absent' }
      : await this.#deps.registers.get({ name: noncurrentName, consistency, wantBody });
  }

  async #openObject(authz: Authorization, outcome: Found, customerKey: CustomerKey | null): Promise<ReadOutcome> {
    const { record, body, open, isStalePossible } = outcome;
    const needsCipher = customerKey !== null || getAttribute(record, 'encryption') !== null;
    const cipher = needsCipher ? await this.resolveCipher(authz, record, customerKey).catch(unavailable) : null;
    if (cipher !== null && 'kind' in cipher) return cipher;
    const id = record.body.size === 0 ? getAttribute(record, 'parts') : null;
    if (id === null) {
      const { size, sha256 } = record.body;
      const plain = { kind: 'found', record, size, sha256, body, open, isStalePossible } as const;
      if (cipher === null) return plain;
      const openDecrypted = (range: ByteRange): BodyReader => decryptReader(open(range), range, cipher, null);
      return { ...plain, sha256: null, body: body === null ? null : decryptBytes(body, cipher), open: openDecrypted };
    }
    const { parts } = this.#deps;
    const manifest = await parts.read(id).catch((error: unknown) => unavailable(error));
    if (manifest === null || 'kind' in manifest)
      return (
        manifest ?? {
          kind: 'unavailable',
          code: 'DHT_ERR_NOT_FOUND',
          detail: 'the object was replaced during the request',
        }
      );
    const openParts = (range: ByteRange): BodyReader => parts.open(id, range, cipher);
    return {
      kind: 'found',
      record,
      size: getObjectSize(record),
      sha256: null,
      body: null,
      open: openParts,
      isStalePossible,
    };
  }

  /**
   * Returns the object's cipher, or null if it is not encrypted.
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID if the SSE-C key is missing, wrong or not applicable.
   */
  async resolveCipher(
    authz: Authorization,
    record: Pick<LiveRecord, 'meta'>,
    customerKey: CustomerKey | null,
  ): Promise<BodyCipher | null> {
    const encryption = getEncryption(record);
    if (customerKey !== null && (encryption?.customerMd5 ?? null) === null)
      throw new DhtError('DHT_ERR_REQUEST_INVALID', 'The SSE-C parameters are not applicable to this object.');
    if (encryption === null) return null;
    const { customerMd5, sealedKey } = encryption;
    if (sealedKey !== null) return unwrapDataKey(sealedKey, encryption, this.#deps.keyWrapper, authz.name);
    if (customerKey !== null && customerKey.md5 === customerMd5) return { key: customerKey.key, encryption };
    throw new DhtError(
      'DHT_ERR_REQUEST_INVALID',
      'The object is encrypted with SSE-C. Provide the correct customer key.',
    );
  }

  newCipher(authz: Authorization, keySource: CustomerKey | ServerManagedKey): Promise<BodyCipher> {
    return newCipher(keySource, this.#deps.keyWrapper, this.#deps.random, authz.name);
  }

  /**
   * Returns null if the register is empty.
   *
   * @throws DhtError
   */
  async #read(name: string): Promise<Found | null> {
    const outcome = await this.#deps.registers.get({ name, consistency: 'linearizable', wantBody: true });
    if (outcome.kind === 'unavailable') throw new DhtError(outcome.code, outcome.detail);
    return outcome.kind === 'found' ? outcome : null;
  }

  /** Returns the register name for a noncurrent version, or null if there cannot be one. */
  async #findNoncurrentName({ bucket, key }: Authorization, versionId: string): Promise<string | null> {
    if (bucket === null || key === null) return null;
    if (versionId !== NULL_VERSION) return versionName(bucket, key, parseInt(versionId, 16));
    return (await findNoncurrent(this.#deps.registers, bucket, key, isNull))?.name ?? null;
  }

  /** Returns null for a /v1 name outside any bucket, and "gone" if the authorized bucket was deleted or re-created. */
  async #findBucket({ bucket: name, bucketCreatedMs }: Authorization): Promise<Bucket | 'gone' | null> {
    if (name === null) return null;
    const bucket = await this.#deps.buckets.find(name);
    if (bucket === null) return 'gone';
    return bucketCreatedMs === undefined || bucketCreatedMs === bucket.createdMs ? bucket : 'gone';
  }

  /** @param onCurrent - Called with the current version, or null, before it is replaced. */
  async #putVersion(
    authz: Authorization,
    bucket: Bucket,
    request: WriteObject,
    onCurrent: (existing: LiveRecord | null) => void = () => undefined,
  ): Promise<ObjectPutOutcome> {
    const { registers, rules } = this.#deps;
    const isEnabled = bucket.versioning === 'enabled';
    const skipsDefaultRetention = isDeleteMarker(request) || getRetention(request) !== null;
    const meta: Meta = [
      ...request.meta,
      ...encodeAttributes({
        ...(skipsDefaultRetention ? {} : defaultRetention(bucket, this.#deps.clock.wallNow())),
        versioned: isEnabled ? 'yes' : null,
      }),
    ];
    // The condition differs on each attempt, so fingerprint the request as the client sent it.
    const identity = request.opId === null ? {} : { fingerprint: request.fingerprint ?? putFingerprint(request) };
    for (let i = 0; i < MAX_ATTEMPTS; i++) {
      const existing = await this.#read(authz.name);
      if (existing !== null && (await this.#finishPendingDelete(authz, existing.record))) continue;
      const live = existing === null || isDeleteMarker(existing.record) ? null : existing.record;
      // A predicate condition receives delete markers; other conditions treat them as a missing object.
      const isAuthorized = mayReplace(authz, live);
      const isMet =
        isAuthorized &&
        isConditionMet(request.condition, request.condition.kind === 'predicate' ? (existing?.record ?? null) : live);
      const failure: WriteFailure = isAuthorized
        ? { kind: 'precondition-failed', current: live?.version ?? null }
        : notApplied(ACCESS_CHANGED.code, ACCESS_CHANGED.detail);
      // A retry may have been applied already, in which case its own version fails the condition.
      if (!isMet && request.opId === null) return failure;
      onCurrent(live);
      const keepsExisting = existing !== null && (isEnabled || getVersionId(existing.record) !== NULL_VERSION);
      // Object Lock requires versioning, so a locked null version means that `bucket` is stale.
      if (isMet && !keepsExisting && existing !== null && this.#isLocked(existing.record)) return VERSIONING_CHANGED;
      if (isMet && keepsExisting && rules.savesNoncurrentVersionFirst) await this.#archiveVersion(authz, existing);
      const unchanged: WriteCondition =
        existing === null ? { kind: 'absent' } : { kind: 'version', versions: [existing.record.version] };
      const condition = isMet ? unchanged : NEVER;
      const outcome = await registers.put({ ...request, name: authz.name, meta, condition, ...identity });
      if (outcome.kind === 'precondition-failed') {
        if (isMet) continue;
        return failure;
      }
      if (keepsExisting && !rules.savesNoncurrentVersionFirst) await this.#archiveVersion(authz, existing);
      if (outcome.kind === 'stored' && !isEnabled) {
        if (existing !== null && !keepsExisting) this.#releaseVersion(authz.bucket, existing.record);
        await this.#dropNullVersions(authz, parseBallot(outcome.receipt.version)?.hlc ?? 0);
      }
      const confirmed = await this.#rollBackIfBucketDeleted(authz, bucket, outcome, () => undefined);
      if (confirmed.kind !== 'stored') return confirmed;
      const ballot = isEnabled ? parseBallot(confirmed.receipt.version) : null;
      return ballot === null ? confirmed : { ...confirmed, versionId: formatVersionId(ballot.hlc) };
    }
    return notApplied('DHT_ERR_OVERLOADED', 'too many concurrent writes to the object');
  }

  /** Stores the body as a single part, so that the version can later become noncurrent without copying data. */
  async #putAsPart(authz: Authorization, bucket: Bucket, request: StreamObject): Promise<ObjectPutOutcome> {
    const { registers, parts, random, clock, onPartsUnused } = this.#deps;
    const id = random.hex(16);
    const part = { number: 1, unique: '0' };
    let bodyMeta: Meta = [];
    const stored = await registers.putStream({
      ...withEncryptedSource({ ...request, meta: [] }, part.unique),
      name: partName(id, part),
      condition: { kind: 'none' },
      opId: null,
      deriveMeta: () => {
        bodyMeta = request.deriveMeta?.() ?? [];
        return [];
      },
    });
    const { key } = authz;
    const manifest = { bucket: bucket.name, key: key ?? '', parts: [], decidedMs: clock.wallNow() };
    if (stored.kind !== 'stored') {
      // The part may have been stored anyway.
      if (stored.kind === 'unknown') await parts.decide(id, { ...manifest, state: 'aborted' });
      return stored.kind === 'unknown' ? notApplied('DHT_ERR_NO_QUORUM', stored.detail) : stored;
    }
    const { size, sha256 } = stored.receipt;
    const etag = getAttribute({ meta: bodyMeta }, 'etag') ?? '';
    await parts.decide(id, { ...manifest, state: 'complete', parts: [{ ...part, size, etag, checksum: null }] });
    const encryption = encodeEncryption(request.cipher);
    const meta = [...request.meta, ...bodyMeta, ...encodeAttributes({ parts: id, size: String(size), encryption })];
    const fingerprint =
      request.fingerprint ??
      putFingerprint({ ...request, meta: [...request.meta, ...bodyMeta], body: EMPTY_BODY, sha256 });
    // Versioning may have been suspended or enabled while the body arrived.
    const currentBucket = (await this.#findBucket(authz)) ?? bucket;
    const outcome =
      currentBucket === 'gone'
        ? NO_BUCKET
        : lacksDefaultEncryption(request, currentBucket)
          ? ENCRYPTION_ENABLED
          : await this.#putVersion(authz, currentBucket, { ...request, meta, body: EMPTY_BODY, fingerprint });
    if (outcome.kind === 'stored') return { ...outcome, receipt: { ...outcome.receipt, size, sha256 } };
    if (outcome.kind !== 'unknown') onPartsUnused(id);
    return outcome;
  }

  /** Copies the version to its noncurrent register, unless that is already up to date or holds a tombstone. */
  async #archiveVersion({ bucket, key }: Authorization, { record, body, open }: Found): Promise<void> {
    const { registers } = this.#deps;
    const request = {
      name: versionName(bucket ?? '', key ?? '', getVersionHlc(record)),
      contentType: record.contentType,
      meta: withAttributes(record, {
        ...identityAttributes(record),
        version: getVersionId(record),
        filed: String(record.version.hlc),
      }),
      condition: ifNoncurrentIsStale(record),
      opId: null,
    } as const;
    const { size } = record.body;
    const outcome =
      body === null
        ? await this.#copyBody(request, open({ offset: 0, length: size }), size)
        : await registers.put({ ...request, body });
    if (outcome.kind !== 'stored' && outcome.kind !== 'precondition-failed')
      throw new DhtError(outcome.code, outcome.detail);
  }

  /** Always closes `source`: a rejected write would leave its read-ahead counted against the node's budget. */
  #copyBody(
    request: Omit<PutStreamRequest, 'source' | 'expectedSize' | 'verify'>,
    source: BodyReader,
    size: number,
  ): Promise<PutOutcome> {
    return this.#deps.registers
      .putStream({ ...request, source, expectedSize: size, verify: () => null })
      .finally(() => source.cancel());
  }

  /**
   * Writes a tombstone to the version's noncurrent register, so that a concurrent writer that has already read the
   * version cannot archive it. After a crash between the two steps, archiving overwrites the placeholder.
   */
  async #tombstoneNoncurrent(bucket: string, key: string, current: LiveRecord): Promise<void> {
    const { registers, rules } = this.#deps;
    const name = versionName(bucket, key, getVersionHlc(current));
    const meta = encodeAttributes({ ...identityAttributes(current), version: getVersionId(current), filed: '0' });
    const condition = { kind: 'unused' } as const;
    if (rules.versionDeleteLeavesTombstone) {
      const placeholder = await registers.put({ name, body: EMPTY_BODY, contentType: '', meta, condition, opId: null });
      if (placeholder.kind !== 'stored' && placeholder.kind !== 'precondition-failed') throw toDhtError(placeholder);
    }
    const deletion = await registers.delete({ name, condition: { kind: 'none' }, opId: null });
    if (deletion.kind !== 'deleted') throw toDhtError(deletion);
  }

  /** Replaces the current version with the newest noncurrent one. Returns false if it changed concurrently. */
  async #promotePrevious(authz: Authorization, current: LiveRecord): Promise<boolean> {
    const { registers, rules } = this.#deps;
    const { bucket, key, name } = authz;
    if (bucket === null || key === null) return true;
    const id = getVersionId(current);
    if (isDeleting(current)) await this.#tombstoneNoncurrent(bucket, key, current);
    const previous = await findNoncurrent(registers, bucket, key, (record) => getVersionId(record) !== id);
    const condition: WriteCondition = { kind: 'version', versions: [current.version] };
    if (previous === null) {
      const outcome = await registers.delete({ name, condition, opId: null });
      if (outcome.kind !== 'deleted' && outcome.kind !== 'precondition-failed') throw toDhtError(outcome);
      return outcome.kind === 'deleted';
    }
    const noncurrent = await this.#read(previous.name);
    if (noncurrent === null) return false;
    // Flag the promotion, so that a concurrent update or delete of this version detects it.
    const isMarked =
      !rules.marksVersionBeforePromotion || (await this.#updateRecord(previous.name, noncurrent.record, PROMOTING));
    if (!isMarked) return false;
    const { record, body, open } = noncurrent;
    const { contentType, meta } = record;
    const { size } = record.body;
    const request = { name, contentType, meta, condition, opId: null };
    const outcome =
      body === null
        ? await this.#copyBody(request, open({ offset: 0, length: size }), size)
        : await registers.put({ ...request, body });
    if (outcome.kind !== 'stored' && outcome.kind !== 'precondition-failed') throw toDhtError(outcome);
    return outcome.kind === 'stored';
  }

  /**
   * Confirms that a version is still noncurrent before it is changed or deleted, and restarts any promotion in flight.
   * Call it after reading `noncurrent`: any later promotion changes that record first (R21).
   *
   * @returns False if the version is current or the key changed concurrently.
   */
  async #confirmNoncurrent({ name }: Authorization, noncurrent: LiveRecord): Promise<boolean> {
    if (!this.#deps.rules.marksVersionBeforePromotion) return true;
    const current = await this.#read(name);
    if (current === null) return true;
    if (getVersionHlc(current.record) === getVersionHlc(noncurrent)) return false;
    return getAttribute(noncurrent, 'returning') === null || (await this.#updateRecord(name, current.record, {}));
  }

  /** Deletes noncurrent null versions older than `clock`, unless they are locked: a key has one null version. */
  async #dropNullVersions(authz: Authorization, clock: number): Promise<void> {
    const { registers } = this.#deps;
    const { bucket, key } = authz;
    const isReplaced = (record: LiveRecord): boolean =>
      isNull(record) && getVersionHlc(record) < clock && !this.#isLocked(record);
    for (let i = 0; i < MAX_ATTEMPTS; i++) {
      const noncurrent = await findNoncurrent(registers, bucket ?? '', key ?? '', isReplaced);
      if (noncurrent === null) return;
      if (!(await this.#confirmNoncurrent(authz, noncurrent.record))) continue;
      const unchanged = { kind: 'version', versions: [noncurrent.record.version] } as const;
      const outcome = await registers.delete({ name: noncurrent.name, condition: unchanged, opId: null });
      if (outcome.kind === 'deleted') this.#releaseVersion(authz.bucket, noncurrent.record);
      else if (outcome.kind !== 'precondition-failed') throw toDhtError(outcome);
    }
    throw contentionError();
  }

  #isLocked(record: LiveRecord): boolean {
    return isLocked(record, this.#deps.clock.wallNow(), false);
  }

  /** Rolls the write back if its bucket was deleted concurrently. */
  async #rollBackIfBucketDeleted(
    authz: Authorization,
    bucket: Bucket | null,
    outcome: PutOutcome,
    onStored: () => void,
  ): Promise<PutOutcome> {
    if (outcome.kind !== 'stored') return outcome;
    const { buckets, rules } = this.#deps;
    if (bucket !== null && rules.writeConfirmsBucket && !(await buckets.confirmExists(bucket.name))) {
      const version = parseBallot(outcome.receipt.version);
      const isRolledBack = version !== null && (await this.#rollBack(authz, bucket, version));
      const detail = 'the bucket was deleted concurrently';
      return isRolledBack
        ? notApplied('DHT_ERR_NOT_FOUND', detail)
        : { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail };
    }
    onStored();
    return outcome;
  }

  /**
   * Returns false if the version may still exist. It may have become noncurrent through another write, which rolls back
   * only itself.
   */
  async #rollBack(authz: Authorization, { versioning }: Bucket, version: Ballot): Promise<boolean> {
    if (versioning === 'off') {
      const condition: WriteCondition = { kind: 'version', versions: [version] };
      const rollback = await this.#deps.registers.delete({ name: authz.name, condition, opId: null });
      return rollback.kind === 'deleted' || rollback.kind === 'precondition-failed';
    }
    const id = versioning === 'enabled' ? formatVersionId(version.hlc) : NULL_VERSION;
    const isOwn = (record: LiveRecord): boolean => getVersionHlc(record) === version.hlc;
    const rollback = await this.#deleteVersion(authz, true, id, isOwn, { kind: 'none' }).catch(unavailable);
    return rollback.kind !== 'unavailable';
  }

  /**
   * Guards a write that keeps no previous version. The bucket settings may be stale, so `onReplace` rejects, atomically
   * with the write, the replacement of a version that has an ID or is locked.
   *
   * @returns `rejection` returns the failure to report if `onReplace` rejected; `release` frees the replaced object.
   */
  #guardUnversionedWrite(authz: Authorization): {
    readonly onReplace: OnReplace;
    readonly release: () => void;
    readonly rejection: (outcome: PutOutcome | DeleteOutcome) => Promise<WriteFailure | null>;
  } {
    let replaced: LiveRecord | null = null;
    let protectedVersion: LiveRecord | null = null;
    let isAuthorized = true;
    return {
      onReplace: (record) => {
        replaced = record;
        protectedVersion = record !== null && (!isNull(record) || this.#isLocked(record)) ? record : null;
        isAuthorized = mayReplace(authz, record);
        return protectedVersion === null && isAuthorized;
      },
      // Any other outcome stands: an earlier round of the same write may have been accepted.
      rejection: async ({ kind }) => {
        if (kind !== 'precondition-failed') return null;
        if (protectedVersion !== null) return await this.#rejectOverwrite(authz, protectedVersion);
        return isAuthorized ? null : notApplied(ACCESS_CHANGED.code, ACCESS_CHANGED.detail);
      },
      release: () => {
        if (replaced !== null) this.#releaseVersion(authz.bucket, replaced);
      },
    };
  }

  /** Refreshes the bucket's settings, so that the client's retry creates a new version. */
  async #rejectOverwrite({ name }: Authorization, version: LiveRecord): Promise<WriteFailure> {
    const bucket = await this.#deps.buckets.findUncached(splitName(name)?.bucket ?? '');
    if (bucket !== null && bucket.versioning !== 'off') return VERSIONING_CHANGED;
    // The version is left over from a deleted bucket of this name. Without its ID, the retry can replace it.
    if (this.#isLocked(version)) return LOCKED;
    await this.#updateRecord(name, version, { versioned: null, version: null });
    return VERSIONING_CHANGED;
  }

  #releaseVersion(bucket: string | null, record: LiveRecord): void {
    this.#deps.quotas.releaseVersion(bucket, record);
    const id = getAttribute(record, 'parts');
    if (id !== null) this.#deps.onPartsUnused(id);
  }
}

/** Returns a condition that only this version or delete marker meets, or null if it does not meet `requested`. */
export function ifUnchanged(record: LiveRecord, requested: WriteCondition): WriteCondition | null {
  if (!isConditionMet(requested, isDeleteMarker(record) ? null : record)) return null;
  // Unlike a "version" condition, a predicate condition also receives delete markers.
  const unchanged: WriteCondition = { kind: 'version', versions: [record.version] };
  return {
    kind: 'predicate',
    id: `unchanged ${record.version.hlc}`,
    holds: (current) => isConditionMet(unchanged, current),
  };
}

/** Whether the attributes that the authorization depends on are unchanged. */
function isStillAuthorized({ objectSnapshot }: Authorization, record: LiveRecord): boolean {
  return objectSnapshot === undefined || isDeleteMarker(record) || snapshotAccess(record) === objectSnapshot;
}

/** A write that a policy authorized by the current object's tags may replace only an object with those tags. */
function mayReplace({ objectSnapshot }: Authorization, current: LiveRecord | null): boolean {
  return (
    objectSnapshot === undefined ||
    objectSnapshot === (current === null || isDeleteMarker(current) ? null : snapshotAccess(current))
  );
}

/** Whether the body is plaintext although the bucket encrypts by default, which was enabled after the request began. */
function lacksDefaultEncryption({ cipher = null }: Pick<WriteObject, 'cipher'>, bucket: Bucket | null): boolean {
  return cipher === null && bucket !== null && bucket.encryption !== null;
}

function encodeEncryption(cipher: BodyCipher | null | undefined): string | null {
  return cipher === undefined || cipher === null ? null : JSON.stringify(cipher.encryption);
}

function withDigest(outcome: ObjectPutOutcome, sha256: string): ObjectPutOutcome {
  return outcome.kind === 'stored' ? { ...outcome, receipt: { ...outcome.receipt, sha256 } } : outcome;
}

/** Fingerprints a write as the client sent it, for idempotent retries. */
function putFingerprint({
  condition,
  contentType,
  meta,
  body,
  sha256,
}: Pick<WriteObject, 'condition' | 'contentType' | 'meta' | 'body' | 'sha256'>): string {
  return computeWriteFingerprint({
    ...{ kind: 'put', condition, contentType, meta },
    body: { sha256: sha256 ?? hash('sha256', body, 'hex') },
  });
}

function withEncryptedBody(request: WriteObject): WriteObject {
  const { cipher = null } = request;
  if (cipher === null) return request;
  const { sha256: _plainSha256, cipher: _cipher, ...rest } = request;
  const meta = [...request.meta, ...encodeAttributes({ encryption: encodeEncryption(cipher) })];
  return { ...rest, meta, body: encryptBytes(request.body, cipher) };
}

/**
 * Encrypts the request's body if it has a cipher.
 *
 * @param part - The part's unique ID, or null for a single-part object.
 */
export function withEncryptedSource({ cipher = null, ...request }: StreamObject, part: string | null): StreamObject {
  if (cipher === null) return request;
  const meta =
    part !== null ? request.meta : [...request.meta, ...encodeAttributes({ encryption: encodeEncryption(cipher) })];
  return encryptSource({ ...request, meta }, cipher, part);
}

/** Returns the attributes that preserve a version's ID and timestamps when its record is rewritten. */
function identityAttributes(record: LiveRecord): Attributes {
  const common = {
    modified: String(getLastModifiedMs(record)),
    returning: null,
    ending: isDeleting(record) ? 'yes' : null,
  };
  return isNull(record)
    ? { ...common, clock: String(getVersionHlc(record)) }
    : { ...common, versioned: null, version: getVersionId(record) };
}

/**
 * Whether the version is being deleted. In release 0.2.0, CopyObject could inherit `ending` from its source. A genuine
 * flag is written by a metadata update, which also sets `modified`; a copy never inherited that.
 */
function isDeleting(record: LiveRecord): boolean {
  return getAttribute(record, 'ending') !== null && getAttribute(record, 'modified') !== null;
}

function isNull(record: LiveRecord): boolean {
  return getVersionId(record) === NULL_VERSION;
}

/**
 * Holds if the noncurrent copy is missing or stale. Either copy's attributes may have been updated since it was
 * archived.
 */
function ifNoncurrentIsStale({ version }: LiveRecord): WriteCondition {
  return {
    kind: 'predicate',
    id: `filed before ${version.hlc}`,
    holds: (noncurrent) =>
      noncurrent === null ||
      (noncurrent.kind === 'object' && Number(getAttribute(noncurrent, 'filed') ?? 0) < version.hlc),
  };
}

function notApplied(code: ErrorCode, detail: string): Extract<WriteFailure, { kind: 'not-applied' }> {
  return { kind: 'not-applied', code, detail };
}

function unavailable(error: unknown): Unavailable {
  if (error instanceof DhtError) return { kind: 'unavailable', code: error.code, detail: error.message };
  throw error;
}

function toDhtError(failure: WriteFailure): DhtError {
  return failure.kind === 'precondition-failed' ? contentionError() : new DhtError(failure.code, failure.detail);
}

function contentionError(): DhtError {
  return new DhtError('DHT_ERR_OVERLOADED', 'Too many concurrent writes to the object.');
}
