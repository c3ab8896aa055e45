/**
 * Objects as clients know them, for both interfaces: in buckets that may keep versions, with bodies that may be in
 * parts. Beneath is a service of registers, each linearizable, that knows nothing of all this.
 *
 * A write in a bucket with versions files the present one first (versions.ts), then replaces it if it is still the
 * same. A crash in between leaves a version twice, under one id, and it is shown once.
 */
import { hash } from 'node:crypto';
import { parseBallot, type Ballot } from '../../common/domain/ballot.ts';
import { DhtError, type ErrorCode } from '../../common/domain/error-catalogue.ts';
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
import type { Permit } from '../access/decision.ts';
import { FIRST_CLIENT_NAME } from '../documents/reserved-names.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import { fingerprintOf, isConditionMet } from '../../kv/register/proposal.ts';
import {
  amendedMeta,
  attributeOf,
  attributesMeta,
  checkHead,
  modifiedMs,
  sizeOf,
  type Attributes,
} from './attributes.ts';
import { splitName, type Bucket } from './bucket.ts';
import {
  decrypted,
  decryptedBytes,
  encrypted,
  encryptedBytes,
  encryptionOf,
  newCipher,
  openKey,
  type ServiceKey,
  type BodyCipher,
  type CustomerKey,
  type Sealer,
} from './encryption.ts';
import type { Buckets } from './buckets.ts';
import { accessText } from './gatekeeper.ts';
import { listWithoutUserMeta } from './listing.ts';
import { defaultRetention, isLocked, retentionOf } from './object-lock.ts';
import { partName, type PartsLists } from './parts.ts';
import type { Quotas } from './quotas.ts';
import { clockOf, findFiled, idOf, isMarker, NULL_VERSION, versionIdOf, versionName } from './versions.ts';

export interface ObjectsDeps {
  readonly registers: ObjectService;
  readonly buckets: Buckets;
  readonly quotas: Quotas;
  readonly parts: PartsLists;
  readonly clock: Clock;
  readonly random: Random;
  readonly sealer: Sealer;
  readonly rules: Rules;
  /** An object that was made of these parts is gone. */
  readonly onPartsUnused: (id: string) => void;
}

/** An object, or one version of it. */
export interface FoundObject {
  readonly kind: 'found';
  /** As it is stored: its body is empty where the object is in parts. */
  readonly record: LiveRecord;
  /** Bytes. */
  readonly size: number;
  /** Hex; null: the object is in parts, and nobody has hashed the whole. */
  readonly sha256: string | null;
  /** Bytes of a small object when they were wanted. */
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
  /** `marker`: the version that says that it was deleted. */
  | { readonly kind: 'absent'; readonly marker: LiveRecord | null }
  | Unavailable;

/** `cipher`: encrypts the body; null: it is stored as it comes; left out: as the bucket has it. */
export type WriteObject = Omit<PutRequest, 'name' | 'onReplace'> & { readonly cipher?: BodyCipher | null };
export type StreamObject = Omit<PutStreamRequest, 'name' | 'onReplace'> & { readonly cipher?: BodyCipher | null };
export type DeleteObject = Omit<DeleteRequest, 'name' | 'onReplace'>;

/** `customerKey`: that of an object which is encrypted with a key of its client. */
export type WantedObject = Omit<GetRequest, 'name'> & { readonly customerKey?: CustomerKey | null };

/** `versionId`: of the new version, in a bucket that keeps them. */
export type ObjectPutOutcome = PutOutcome & { readonly versionId?: string };
/** `marker`: id of the version that says that it was deleted. */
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

/** Folders of a listing in which is looked for objects side by side. */
const PREFIXES_AT_ONCE = 16;
/** Small, because a listing holds one such page for each prefix that it probes. */
const PREFIX_PROBE_PAGE_SIZE = 100;
/** Tries of a write that others get ahead of. */
const TRIES_MAX = 32;
const RETURNING: Attributes = { returning: 'yes' };
const ENDING: Attributes = { ending: 'yes' };
const NOTHING = Buffer.alloc(0);
/** Lets a write that was applied before be recognised, and applies nothing. */
const NEVER: WriteCondition = { kind: 'judged', id: 'never', holds: () => false };
const CHANGED = { code: 'DHT_ERR_OVERLOADED', detail: 'access to the object was changed just now' } as const;
const NO_BUCKET = notApplied('DHT_ERR_NOT_FOUND', 'there is no such bucket');
const BUCKET_CREATED = notApplied('DHT_ERR_OVERLOADED', 'the bucket was created during the request');
const VERSIONING_CHANGED = notApplied('DHT_ERR_OVERLOADED', 'versioning was enabled during the request');
const ENCRYPTION_ENABLED = notApplied('DHT_ERR_OVERLOADED', 'default encryption was enabled during the request');
const LOCKED = notApplied('DHT_ERR_FORBIDDEN', 'the object is protected by Object Lock');

export class Objects {
  readonly #deps: ObjectsDeps;

  constructor(deps: ObjectsDeps) {
    this.#deps = deps;
  }

  /** The latest version; with `versionId` that one. */
  async get(permit: Permit, want: WantedObject, versionId: string | null = null): Promise<ReadOutcome> {
    const outcome = await this.#outcome(permit, want, versionId);
    if (outcome.kind === 'unavailable') return outcome;
    if (outcome.kind === 'absent') return { kind: 'absent', marker: null };
    return isMarker(outcome.record)
      ? { kind: 'absent', marker: outcome.record }
      : await this.#found(permit, outcome, want.customerKey ?? null);
  }

  /** The same for who doesn't want to read the body, and needs no key to it. */
  async find(permit: Permit, versionId: string | null): Promise<ReadOutcome> {
    const want = { consistency: 'linearizable', wantBody: false } as const;
    const outcome = await this.#outcome(permit, want, versionId);
    if (outcome.kind === 'unavailable') return outcome;
    if (outcome.kind === 'absent') return { kind: 'absent', marker: null };
    const { record } = outcome;
    return isMarker(record) ? { kind: 'absent', marker: record } : { ...outcome, size: sizeOf(record), sha256: null };
  }

  /** One page of names, without what only this service sees. */
  async list(request: ListRequest): Promise<ListOutcome> {
    const { records = 'none', cursor, from = null, prefix } = request;
    // A forged cursor could start among the reserved names, and the returned cursor would then disclose one.
    const start = cursor === null ? (from?.name ?? '') : parseCursor(cursor)?.text;
    const isFromStart = prefix === '' && start !== undefined && (start === '' || isReservedName(start));
    const page = await listWithoutUserMeta(this.#deps.registers, {
      ...request,
      ...(isFromStart && { cursor: null, from: FIRST_CLIENT_NAME }),
      // An object in parts has an empty body, and so has the mark of a deleted one.
      records: records === 'none' ? 'empty' : records,
    });
    if (page.kind === 'failed') return page;
    // Whoever made up a cursor would see the service's own names.
    const found = page.commonPrefixes.filter((name) => !isReservedName(name));
    const commonPrefixes =
      found.length > 0 && (await this.#mayHaveMarkers(prefix)) ? await this.#withObjects(found) : found;
    const objects = page.objects.flatMap((object) => {
      if (isReservedName(object.name)) return [];
      if (object.record === undefined) return [object];
      return isMarker(object.record) ? [] : [{ ...object, size: sizeOf(object.record) }];
    });
    return { ...page, objects, commonPrefixes };
  }

  async #mayHaveMarkers(prefix: string): Promise<boolean> {
    const end = prefix.indexOf('/');
    const bucket = end < 0 ? null : await this.#deps.buckets.find(prefix.slice(0, end));
    return bucket !== null && bucket.versioning !== 'off';
  }

  /** Without those in which everything is deleted. */
  async #withObjects(prefixes: readonly string[]): Promise<string[]> {
    const there: string[] = [];
    for (let at = 0; at < prefixes.length; at += PREFIXES_AT_ONCE) {
      const some = prefixes.slice(at, at + PREFIXES_AT_ONCE);
      const areThere = await Promise.all(some.map((prefix) => this.#hasObject(prefix)));
      there.push(...some.filter((_, i) => areThere[i]));
    }
    return there;
  }

  async #hasObject(prefix: string): Promise<boolean> {
    let cursor: string | null = null;
    // Nearly always the first one is there.
    let limit = 1;
    do {
      const page = await this.list({ prefix, delimiter: null, limit, cursor });
      if (page.kind === 'failed' || page.objects.length > 0) return true;
      ({ cursor } = page);
      limit = PREFIX_PROBE_PAGE_SIZE;
    } while (cursor !== null);
    return false;
  }

  /** Bodies up to INLINE_BODY_BYTES_MAX. */
  async put(permit: Permit, plain: WriteObject): Promise<ObjectPutOutcome> {
    checkHead(plain);
    const request = withSealedBody(plain);
    const bucket = await this.#bucketOf(permit);
    if (bucket === 'gone') return NO_BUCKET;
    const byDefault = plain.cipher === undefined ? (bucket?.encryption ?? null) : null;
    if (byDefault !== null) return await this.#putEncrypted(permit, byDefault, plain);
    // A multipart upload keeps the encryption that it was created with.
    if (attributeOf(plain, 'parts') === null && lacksDefaultEncryption(plain, bucket)) return ENCRYPTION_ENABLED;
    const quota = bucket?.quota ?? null;
    if (bucket === null || quota === null) return await this.#put(permit, bucket, request);
    const amount = { bytes: request.body.length, objects: 1 };
    return await this.#deps.quotas.within(bucket, quota, amount, () => this.#put(permit, bucket, request));
  }

  async #put(permit: Permit, bucket: Bucket | null, request: WriteObject): Promise<ObjectPutOutcome> {
    if (bucket !== null && bucket.versioning !== 'off') return await this.#putVersion(permit, bucket, request);
    const { onReplace, release, rejection } = this.#guardUnversionedWrite(permit);
    const outcome = await this.#deps.registers.put({ ...request, name: permit.name, onReplace });
    return (await rejection(outcome)) ?? (await this.#confirmed(permit, bucket, outcome, release));
  }

  /** Bodies of any length. */
  async putStream(permit: Permit, request: StreamObject): Promise<ObjectPutOutcome> {
    checkHead(request);
    const bucket = await this.#bucketOf(permit);
    if (bucket === 'gone') return NO_BUCKET;
    const byDefault = request.cipher === undefined ? (bucket?.encryption ?? null) : null;
    if (byDefault !== null) return await this.#streamEncrypted(permit, byDefault, request);
    const quota = bucket?.quota ?? null;
    if (bucket === null || quota === null) return await this.#putStream(permit, bucket, request);
    const write = (limited: StreamObject): Promise<ObjectPutOutcome> => this.#putStream(permit, bucket, limited);
    return await this.#deps.quotas.stream(bucket, quota, request, 1, write);
  }

  async #putStream(permit: Permit, bucket: Bucket | null, request: StreamObject): Promise<ObjectPutOutcome> {
    if (bucket !== null && bucket.versioning !== 'off') return await this.#putInParts(permit, bucket, request);
    const { onReplace, release, rejection } = this.#guardUnversionedWrite(permit);
    const sealed = withSealedSource(this.#recheckBucketAfterBody(permit, request), null);
    const outcome = await this.#deps.registers.putStream({ ...sealed, name: permit.name, onReplace });
    return (await rejection(outcome)) ?? (await this.#confirmed(permit, bucket, outcome, release));
  }

  /** A body can take hours to arrive. Rejects an unversioned write if its bucket's settings no longer allow it. */
  #recheckBucketAfterBody(permit: Permit, request: StreamObject): StreamObject {
    const { source, verify } = request;
    let refusal: ReturnType<StreamObject['verify']> = null;
    const next = async (): Promise<Buffer | null> => {
      const chunk = await source.next();
      if (chunk === null) refusal = await this.#recheckBucket(permit, request).catch(unavailable);
      return chunk;
    };
    return {
      ...request,
      source: { next, free: (chunk) => source.free?.(chunk), size: source.size ?? null },
      verify: (sha256) => verify(sha256) ?? (refusal && { code: refusal.code, detail: refusal.detail }),
    };
  }

  async #recheckBucket(permit: Permit, request: StreamObject): Promise<ReturnType<StreamObject['verify']>> {
    if (permit.bucket === null)
      return (await this.#deps.buckets.find(splitName(permit.name)?.bucket ?? '')) === null ? null : BUCKET_CREATED;
    const bucket = await this.#bucketOf(permit);
    if (bucket === 'gone') return NO_BUCKET;
    if (lacksDefaultEncryption(request, bucket)) return ENCRYPTION_ENABLED;
    return bucket?.versioning === 'off' ? null : VERSIONING_CHANGED;
  }

  /** The client, who needn't know of it, is told the digest of what it sent, and may send it again. */
  async #putEncrypted(permit: Permit, key: ServiceKey, plain: WriteObject): Promise<ObjectPutOutcome> {
    const cipher = await this.newCipher(permit, key);
    const sha256 = plain.sha256 ?? hash('sha256', plain.body, 'hex');
    const fingerprint = putFingerprint({ ...plain, sha256 });
    return withDigest(await this.put(permit, { ...plain, fingerprint, cipher }), sha256);
  }

  /** The same, but that another body under the same id isn't noticed: its digest comes too late. */
  async #streamEncrypted(permit: Permit, key: ServiceKey, plain: StreamObject): Promise<ObjectPutOutcome> {
    const cipher = await this.newCipher(permit, key);
    const fingerprint = putFingerprint({ ...plain, body: NOTHING });
    let sha256 = '';
    const verify: StreamObject['verify'] = (digest) => {
      sha256 = digest();
      return plain.verify(() => sha256);
    };
    return withDigest(await this.putStream(permit, { ...plain, fingerprint, cipher, verify }), sha256);
  }

  /** In a bucket with versions it is marked as deleted. */
  async delete(permit: Permit, request: DeleteObject): Promise<ObjectDeleteOutcome> {
    const bucket = await this.#bucketOf(permit);
    if (bucket === 'gone') return NO_BUCKET;
    if (bucket === null || bucket.versioning === 'off') {
      const { onReplace, release, rejection } = this.#guardUnversionedWrite(permit);
      const outcome = await this.#deps.registers.delete({ ...request, name: permit.name, onReplace });
      if (outcome.kind === 'deleted') release();
      return (await rejection(outcome)) ?? outcome;
    }
    const marker = { body: NOTHING, contentType: '', meta: attributesMeta({ deleted: 'marker' }) };
    const fingerprint = fingerprintOf({ kind: 'delete', condition: request.condition });
    let wasPresent = false;
    const outcome = await this.#putVersion(permit, bucket, { ...request, ...marker, fingerprint }, (present) => {
      wasPresent = present !== null;
    });
    if (outcome.kind === 'precondition-failed' && outcome.current === null) {
      // A condition on what is deleted already fails; on what never was it is of no account.
      const latest = await this.#read(permit.name);
      return { ...outcome, current: latest?.record.version ?? null };
    }
    if (outcome.kind !== 'stored') return outcome;
    return { kind: 'deleted', wasPresent, marker: outcome.versionId ?? NULL_VERSION };
  }

  /**
   * Permanently deletes one object version. If it was current, the newest noncurrent version becomes current.
   *
   * @param versionId - An S3 version ID, or "null". Deleting a missing version succeeds.
   * @throws DhtError, with DHT_ERR_NOT_FOUND if the permit's bucket was deleted.
   * @see docs/internals/protocol.md#r20
   */
  async deleteVersion(
    permit: Permit,
    versionId: string,
    mayDelete: MayDelete,
    condition: WriteCondition = { kind: 'none' },
  ): Promise<VersionDeleteOutcome> {
    const bucket = await this.#bucketOf(permit);
    if (bucket === 'gone') throw failureOf(NO_BUCKET);
    const ifStillAuthorized: MayDelete = (record, isLatest) => {
      if (!isAsDecided(permit, record)) throw new DhtError(CHANGED.code, CHANGED.detail);
      return mayDelete(record, isLatest);
    };
    return await this.#deleteVersion(permit, bucket?.versioning !== 'off', versionId, ifStillAuthorized, condition);
  }

  async #deleteVersion(
    permit: Permit,
    isVersioned: boolean,
    versionId: string,
    mayDelete: MayDelete,
    condition: WriteCondition,
  ): Promise<VersionDeleteOutcome> {
    const { registers } = this.#deps;
    /** The version that this call has flagged. Any other request may finish deleting it. */
    let flagged: LiveRecord | null = null;
    for (let i = 0; i < TRIES_MAX; i++) {
      const latest = await this.#read(permit.name);
      const isLatest = latest !== null && versionIdOf(latest.record) === versionId;
      const place = isLatest ? null : await this.#placeOf(permit, versionId);
      const found = isLatest ? latest : place === null ? null : await this.#read(place);
      // The ID "null" may belong to a newer version by now.
      if (found === null || (flagged !== null && clockOf(found.record) !== clockOf(flagged)))
        return { kind: 'deleted', wasMarker: flagged !== null && isMarker(flagged) };
      const { record } = found;
      if (!isEnding(record)) {
        if (!isConditionMet(condition, record)) return { kind: 'precondition-failed', current: record.version };
        if (!(await mayDelete(record, isLatest))) return { kind: 'locked' };
      }
      if (place === null) {
        // The flag stops other requests from locking the version or making it noncurrent before it is deleted.
        if (isVersioned && !isEnding(record)) {
          if (await this.#amendRecord(permit.name, record, ENDING)) flagged = record;
          continue;
        }
        if (!(await this.#replaceByEarlier(permit, record))) continue;
      } else {
        if (!(await this.#keptFiled(permit, record))) continue;
        const same = { kind: 'version', versions: [record.version] } as const;
        const outcome = await registers.delete({ name: place, condition: same, opId: null });
        if (outcome.kind === 'precondition-failed') continue;
        if (outcome.kind !== 'deleted') throw new DhtError(outcome.code, outcome.detail);
      }
      this.#released(permit.bucket, record);
      // A crash may have left it filed as well, and that place follows from nothing.
      if (versionId === NULL_VERSION) await this.#dropNullVersions(permit, clockOf(record));
      return { kind: 'deleted', wasMarker: isMarker(record) };
    }
    throw tooBusy();
  }

  /**
   * Gives a version other attributes; its body, id and date stay. `change` may throw. Null: there is no such version,
   * or it is the mark of a deleted object.
   */
  async amend(
    permit: Permit,
    versionId: string | null,
    change: (record: LiveRecord) => Attributes,
  ): Promise<LiveRecord | null> {
    if ((await this.#bucketOf(permit)) === 'gone') throw failureOf(NO_BUCKET);
    for (let i = 0; i < TRIES_MAX; i++) {
      const latest = await this.#read(permit.name);
      if (latest !== null && (await this.#hasEnded(permit, latest.record))) continue;
      const isLatest = versionId === null || (latest !== null && versionIdOf(latest.record) === versionId);
      const name = isLatest ? permit.name : await this.#placeOf(permit, versionId);
      const found = isLatest || name === null ? latest : await this.#read(name);
      if (name === null || found === null || isMarker(found.record)) return null;
      const { record } = found;
      if (!isAsDecided(permit, record)) throw new DhtError(CHANGED.code, CHANGED.detail);
      const changed = change(record);
      // Internal attributes are exempt from the limit, or a version close to it could not be deleted.
      checkHead({ contentType: record.contentType, meta: amendedMeta(record, changed) });
      if (name !== permit.name && !(await this.#keptFiled(permit, record))) continue;
      if (await this.#amendRecord(name, record, changed)) return record;
    }
    throw tooBusy();
  }

  /** Ends the latest version where somebody began to delete it; false: nobody did. */
  async #hasEnded(permit: Permit, latest: LiveRecord): Promise<boolean> {
    if (!isEnding(latest)) return false;
    if (await this.#replaceByEarlier(permit, latest)) this.#released(permit.bucket, latest);
    return true;
  }

  /** False: the record is another one by now. */
  async #amendRecord(name: string, record: LiveRecord, attributes: Attributes): Promise<boolean> {
    const { contentType } = record;
    const meta = amendedMeta(record, { ...keptIdentity(record), ...attributes });
    const outcome = await this.#deps.registers.amend({ name, current: record, contentType, meta, opId: null });
    if (outcome.kind !== 'stored' && outcome.kind !== 'precondition-failed') throw failureOf(outcome);
    return outcome.kind === 'stored';
  }

  // ---------------------------------------------------------------------------------------------------------- reading

  /** What somebody wrote since the permit was given may be for other eyes. */
  async #outcome(permit: Permit, want: Omit<GetRequest, 'name'>, versionId: string | null): Promise<GetOutcome> {
    const { consistency, wantBody } = want;
    const latest = await this.#deps.registers.get({ name: permit.name, consistency, wantBody });
    const outcome = versionId === null ? latest : await this.#version(permit, want, versionId, latest);
    if (outcome.kind !== 'found' || isAsDecided(permit, outcome.record)) return outcome;
    return permit.seen === null ? { kind: 'absent' } : { kind: 'unavailable', ...CHANGED };
  }

  async #version(
    permit: Permit,
    { consistency, wantBody }: Omit<GetRequest, 'name'>,
    versionId: string,
    latest: GetOutcome,
  ): Promise<GetOutcome> {
    const isWanted = latest.kind === 'found' && versionIdOf(latest.record) === versionId;
    if (isWanted || latest.kind === 'unavailable') return latest;
    const place = await this.#placeOf(permit, versionId);
    return place === null ? { kind: 'absent' } : await this.#deps.registers.get({ name: place, consistency, wantBody });
  }

  async #found(permit: Permit, outcome: Found, customerKey: CustomerKey | null): Promise<ReadOutcome> {
    const { record, body, open, isStalePossible } = outcome;
    const needsCipher = customerKey !== null || attributeOf(record, 'encryption') !== null;
    const cipher = needsCipher ? await this.cipherOf(permit, record, customerKey).catch(unavailable) : null;
    if (cipher !== null && 'kind' in cipher) return cipher;
    const id = record.body.size === 0 ? attributeOf(record, 'parts') : null;
    if (id === null) {
      const { size, sha256 } = record.body;
      const plain = { kind: 'found', record, size, sha256, body, open, isStalePossible } as const;
      if (cipher === null) return plain;
      const openSealed = (range: ByteRange): BodyReader => decrypted(open(range), range, cipher, null);
      return { ...plain, sha256: null, body: body === null ? null : decryptedBytes(body, cipher), open: openSealed };
    }
    const { parts } = this.#deps;
    const list = await parts.read(id).catch((error: unknown) => unavailable(error));
    if (list === null || 'kind' in list)
      return list ?? { kind: 'unavailable', code: 'DHT_ERR_NOT_FOUND', detail: 'the object was replaced just now' };
    const openParts = (range: ByteRange): BodyReader => parts.open(id, range, cipher);
    return { kind: 'found', record, size: sizeOf(record), sha256: null, body: null, open: openParts, isStalePossible };
  }

  /** What decrypts the object; null: it isn't encrypted. DHT_ERR_REQUEST_INVALID without the client's key. */
  async cipherOf(
    permit: Permit,
    record: Pick<LiveRecord, 'meta'>,
    customerKey: CustomerKey | null,
  ): Promise<BodyCipher | null> {
    const encryption = encryptionOf(record);
    if (customerKey !== null && (encryption?.customerMd5 ?? null) === null)
      throw new DhtError('DHT_ERR_REQUEST_INVALID', 'The SSE-C parameters are not applicable to this object.');
    if (encryption === null) return null;
    const { customerMd5, sealedKey } = encryption;
    if (sealedKey !== null) return openKey(sealedKey, encryption, this.#deps.sealer, permit.name);
    if (customerKey !== null && customerKey.md5 === customerMd5) return { key: customerKey.key, encryption };
    throw new DhtError('DHT_ERR_REQUEST_INVALID', 'the object is encrypted with a key of its client, which is needed');
  }

  /** For a new object. */
  newCipher(permit: Permit, wanted: CustomerKey | ServiceKey): Promise<BodyCipher> {
    return newCipher(wanted, this.#deps.sealer, this.#deps.random, permit.name);
  }

  /** Null: nothing is there. Rejects with a DhtError. */
  async #read(name: string): Promise<Found | null> {
    const outcome = await this.#deps.registers.get({ name, consistency: 'linearizable', wantBody: true });
    if (outcome.kind === 'unavailable') throw new DhtError(outcome.code, outcome.detail);
    return outcome.kind === 'found' ? outcome : null;
  }

  /** Where a version is filed, if it is; null: it isn't. */
  async #placeOf({ bucket, key }: Permit, versionId: string): Promise<string | null> {
    if (bucket === null || key === null) return null;
    if (versionId !== NULL_VERSION) return versionName(bucket, key, parseInt(versionId, 16));
    return (await findFiled(this.#deps.registers, bucket, key, isNull))?.name ?? null;
  }

  // ---------------------------------------------------------------------------------------------------------- writing

  /** Returns null for a /v1 name outside any bucket, and "gone" if the permit's bucket was deleted or re-created. */
  async #bucketOf({ bucket: name, bucketCreatedMs }: Permit): Promise<Bucket | 'gone' | null> {
    if (name === null) return null;
    const bucket = await this.#deps.buckets.find(name);
    if (bucket === null) return 'gone';
    return bucketCreatedMs === undefined || bucketCreatedMs === bucket.createdMs ? bucket : 'gone';
  }

  /** `onPresent`: hears what is the latest version, or null, before it is replaced. */
  async #putVersion(
    permit: Permit,
    bucket: Bucket,
    request: WriteObject,
    onPresent: (present: LiveRecord | null) => void = () => undefined,
  ): Promise<ObjectPutOutcome> {
    const { registers, rules } = this.#deps;
    const isEnabled = bucket.versioning === 'enabled';
    const isLockGiven = isMarker(request) || retentionOf(request) !== null;
    const meta: Meta = [
      ...request.meta,
      ...attributesMeta({
        ...(isLockGiven ? {} : defaultRetention(bucket, this.#deps.clock.wallNow())),
        versioned: isEnabled ? 'yes' : null,
      }),
    ];
    // The condition is another one at each try, and the client knows of its own alone.
    const identity = request.opId === null ? {} : { fingerprint: request.fingerprint ?? putFingerprint(request) };
    for (let i = 0; i < TRIES_MAX; i++) {
      const present = await this.#read(permit.name);
      if (present !== null && (await this.#hasEnded(permit, present.record))) continue;
      const live = present === null || isMarker(present.record) ? null : present.record;
      // A condition of a client that knows of marks judges them itself.
      const isAuthorized = mayReplace(permit, live);
      const isMet =
        isAuthorized &&
        isConditionMet(request.condition, request.condition.kind === 'judged' ? (present?.record ?? null) : live);
      const unmet: WriteFailure = isAuthorized
        ? { kind: 'precondition-failed', current: live?.version ?? null }
        : notApplied(CHANGED.code, CHANGED.detail);
      // One that was sent before may have been applied, and then its own version is in the way.
      if (!isMet && request.opId === null) return unmet;
      onPresent(live);
      const isKept = present !== null && (isEnabled || versionIdOf(present.record) !== NULL_VERSION);
      // Object Lock requires versioning, so a locked null version means that `bucket` is stale.
      if (isMet && !isKept && present !== null && this.#isLocked(present.record)) return VERSIONING_CHANGED;
      if (isMet && isKept && rules.versionFiledFirst) await this.#file(permit, present);
      const same: WriteCondition =
        present === null ? { kind: 'absent' } : { kind: 'version', versions: [present.record.version] };
      const condition = isMet ? same : NEVER;
      const outcome = await registers.put({ ...request, name: permit.name, meta, condition, ...identity });
      if (outcome.kind === 'precondition-failed') {
        if (isMet) continue;
        return unmet;
      }
      if (isKept && !rules.versionFiledFirst) await this.#file(permit, present);
      if (outcome.kind === 'stored' && !isEnabled) {
        if (present !== null && !isKept) this.#released(permit.bucket, present.record);
        await this.#dropNullVersions(permit, parseBallot(outcome.receipt.version)?.hlc ?? 0);
      }
      const confirmed = await this.#confirmed(permit, bucket, outcome, () => undefined);
      if (confirmed.kind !== 'stored') return confirmed;
      const ballot = isEnabled ? parseBallot(confirmed.receipt.version) : null;
      return ballot === null ? confirmed : { ...confirmed, versionId: idOf(ballot.hlc) };
    }
    return notApplied('DHT_ERR_OVERLOADED', 'others keep writing the same object');
  }

  /** The body becomes a part of its own, so that the version can be filed later without moving it. */
  async #putInParts(permit: Permit, bucket: Bucket, request: StreamObject): Promise<ObjectPutOutcome> {
    const { registers, parts, random, clock, onPartsUnused } = this.#deps;
    const id = random.hex(16);
    const part = { number: 1, unique: '0' };
    let ofBody: Meta = [];
    const stored = await registers.putStream({
      ...withSealedSource({ ...request, meta: [] }, part.unique),
      name: partName(id, part),
      condition: { kind: 'none' },
      opId: null,
      metaOfBody: () => {
        ofBody = request.metaOfBody?.() ?? [];
        return [];
      },
    });
    const { key } = permit;
    const list = { bucket: bucket.name, key: key ?? '', parts: [], decidedMs: clock.wallNow() };
    if (stored.kind !== 'stored') {
      // The part may be there all the same.
      if (stored.kind === 'unknown') await parts.decide(id, { ...list, state: 'aborted' });
      return stored.kind === 'unknown' ? notApplied('DHT_ERR_NO_QUORUM', stored.detail) : stored;
    }
    const { size, sha256 } = stored.receipt;
    const etag = attributeOf({ meta: ofBody }, 'etag') ?? '';
    await parts.decide(id, { ...list, state: 'complete', parts: [{ ...part, size, etag, checksum: null }] });
    const encryption = encryptionText(request.cipher);
    const meta = [...request.meta, ...ofBody, ...attributesMeta({ parts: id, size: String(size), encryption })];
    const fingerprint =
      request.fingerprint ?? putFingerprint({ ...request, meta: [...request.meta, ...ofBody], body: NOTHING, sha256 });
    // Versions may have been suspended, or begun again, while the body came.
    const now = (await this.#bucketOf(permit)) ?? bucket;
    const outcome =
      now === 'gone'
        ? NO_BUCKET
        : lacksDefaultEncryption(request, now)
          ? ENCRYPTION_ENABLED
          : await this.#putVersion(permit, now, { ...request, meta, body: NOTHING, fingerprint });
    if (outcome.kind === 'stored') return { ...outcome, receipt: { ...outcome.receipt, size, sha256 } };
    if (outcome.kind !== 'unknown') onPartsUnused(id);
    return outcome;
  }

  /** Keeps the version under a name of its own, unless it is there as it is now, or was deleted there. */
  async #file({ bucket, key }: Permit, { record, body, open }: Found): Promise<void> {
    const { registers } = this.#deps;
    const request = {
      name: versionName(bucket ?? '', key ?? '', clockOf(record)),
      contentType: record.contentType,
      meta: amendedMeta(record, {
        ...keptIdentity(record),
        version: versionIdOf(record),
        filed: String(record.version.hlc),
      }),
      condition: isNewerThanFiled(record),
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

  /** Closes `source` in any case: a rejected write would leave its read-ahead counted against the node's budget. */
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
   * Leaves a tombstone where the version would be filed: somebody may have read it a moment ago, and would file it.
   * After a crash in between the version is still there, and is filed over what was left.
   */
  async #bury(bucket: string, key: string, latest: LiveRecord): Promise<void> {
    const { registers, rules } = this.#deps;
    const name = versionName(bucket, key, clockOf(latest));
    const meta = attributesMeta({ ...keptIdentity(latest), version: versionIdOf(latest), filed: '0' });
    const condition = { kind: 'unused' } as const;
    if (rules.deletedVersionBuried) {
      const marked = await registers.put({ name, body: NOTHING, contentType: '', meta, condition, opId: null });
      if (marked.kind !== 'stored' && marked.kind !== 'precondition-failed') throw failureOf(marked);
    }
    const buried = await registers.delete({ name, condition: { kind: 'none' }, opId: null });
    if (buried.kind !== 'deleted') throw failureOf(buried);
  }

  /** False: the latest version is another one by now. */
  async #replaceByEarlier(permit: Permit, latest: LiveRecord): Promise<boolean> {
    const { registers, rules } = this.#deps;
    const { bucket, key, name } = permit;
    if (bucket === null || key === null) return true;
    const id = versionIdOf(latest);
    if (isEnding(latest)) await this.#bury(bucket, key, latest);
    const earlier = await findFiled(registers, bucket, key, (record) => versionIdOf(record) !== id);
    const condition: WriteCondition = { kind: 'version', versions: [latest.version] };
    if (earlier === null) {
      const outcome = await registers.delete({ name, condition, opId: null });
      if (outcome.kind !== 'deleted' && outcome.kind !== 'precondition-failed') throw failureOf(outcome);
      return outcome.kind === 'deleted';
    }
    const filed = await this.#read(earlier.name);
    if (filed === null) return false;
    // Whoever changes or deletes it from now on sees that it is on its way.
    const isMarked = !rules.returningVersionMarked || (await this.#amendRecord(earlier.name, filed.record, RETURNING));
    if (!isMarked) return false;
    const { record, body, open } = filed;
    const { contentType, meta } = record;
    const { size } = record.body;
    const request = { name, contentType, meta, condition, opId: null };
    const outcome =
      body === null
        ? await this.#copyBody(request, open({ offset: 0, length: size }), size)
        : await registers.put({ ...request, body });
    if (outcome.kind !== 'stored' && outcome.kind !== 'precondition-failed') throw failureOf(outcome);
    return outcome.kind === 'stored';
  }

  /**
   * Confirms that a version is still noncurrent before it is changed or deleted, and makes a promotion in flight start
   * again. Call it after reading `filed`: any later promotion changes that record first (R21).
   *
   * @returns False if the version is current or the key changed concurrently.
   */
  async #keptFiled({ name }: Permit, filed: LiveRecord): Promise<boolean> {
    if (!this.#deps.rules.returningVersionMarked) return true;
    const latest = await this.#read(name);
    if (latest === null) return true;
    if (clockOf(latest.record) === clockOf(filed)) return false;
    return attributeOf(filed, 'returning') === null || (await this.#amendRecord(name, latest.record, {}));
  }

  /** Deletes noncurrent null versions older than `clock`, unless they are locked: a key has one null version. */
  async #dropNullVersions(permit: Permit, clock: number): Promise<void> {
    const { registers } = this.#deps;
    const { bucket, key } = permit;
    const isReplaced = (record: LiveRecord): boolean =>
      isNull(record) && clockOf(record) < clock && !this.#isLocked(record);
    for (let i = 0; i < TRIES_MAX; i++) {
      const filed = await findFiled(registers, bucket ?? '', key ?? '', isReplaced);
      if (filed === null) return;
      if (!(await this.#keptFiled(permit, filed.record))) continue;
      const unchanged = { kind: 'version', versions: [filed.record.version] } as const;
      const outcome = await registers.delete({ name: filed.name, condition: unchanged, opId: null });
      if (outcome.kind === 'deleted') this.#released(permit.bucket, filed.record);
      else if (outcome.kind !== 'precondition-failed') throw failureOf(outcome);
    }
    throw tooBusy();
  }

  #isLocked(record: LiveRecord): boolean {
    return isLocked(record, this.#deps.clock.wallNow(), false);
  }

  /** A bucket that was deleted while the object was written takes it with it. */
  async #confirmed(
    permit: Permit,
    bucket: Bucket | null,
    outcome: PutOutcome,
    onStored: () => void,
  ): Promise<PutOutcome> {
    if (outcome.kind !== 'stored') return outcome;
    const { buckets, rules } = this.#deps;
    if (bucket !== null && rules.writeConfirmsBucket && !(await buckets.confirm(bucket.name))) {
      const version = parseBallot(outcome.receipt.version);
      const isTaken = version !== null && (await this.#takeBack(permit, bucket, version));
      const detail = 'the bucket was deleted at the same time';
      return isTaken
        ? notApplied('DHT_ERR_NOT_FOUND', detail)
        : { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail };
    }
    onStored();
    return outcome;
  }

  /** False: it may still be there. Another write may have filed it meanwhile, and will take only itself back. */
  async #takeBack(permit: Permit, { versioning }: Bucket, version: Ballot): Promise<boolean> {
    if (versioning === 'off') {
      const condition: WriteCondition = { kind: 'version', versions: [version] };
      const taken = await this.#deps.registers.delete({ name: permit.name, condition, opId: null });
      return taken.kind === 'deleted' || taken.kind === 'precondition-failed';
    }
    const id = versioning === 'enabled' ? idOf(version.hlc) : NULL_VERSION;
    const isOwn = (record: LiveRecord): boolean => clockOf(record) === version.hlc;
    const taken = await this.#deleteVersion(permit, true, id, isOwn, { kind: 'none' }).catch(unavailable);
    return taken.kind !== 'unavailable';
  }

  /**
   * Guards a write that keeps no previous version. The bucket settings that it relies on may be stale, so `onReplace`
   * refuses, atomically with the write, to destroy a version that has an ID or is locked.
   *
   * @returns `rejection` gives the failure to report if `onReplace` refused; `release` frees the replaced object.
   */
  #guardUnversionedWrite(permit: Permit): {
    readonly onReplace: OnReplace;
    readonly release: () => void;
    readonly rejection: (outcome: PutOutcome | DeleteOutcome) => Promise<WriteFailure | null>;
  } {
    let replaced: LiveRecord | null = null;
    let refused: LiveRecord | null = null;
    let isAuthorized = true;
    return {
      onReplace: (record) => {
        replaced = record;
        refused = record !== null && (!isNull(record) || this.#isLocked(record)) ? record : null;
        isAuthorized = mayReplace(permit, record);
        return refused === null && isAuthorized;
      },
      // Any other outcome stands: an earlier round of the same write may have been accepted.
      rejection: async ({ kind }) => {
        if (kind !== 'precondition-failed') return null;
        if (refused !== null) return await this.#rejectOverwrite(permit, refused);
        return isAuthorized ? null : notApplied(CHANGED.code, CHANGED.detail);
      },
      release: () => {
        if (replaced !== null) this.#released(permit.bucket, replaced);
      },
    };
  }

  /** Refreshes the bucket's settings, so that the client's retry creates a new version. */
  async #rejectOverwrite({ name }: Permit, version: LiveRecord): Promise<WriteFailure> {
    const bucket = await this.#deps.buckets.findNow(splitName(name)?.bucket ?? '');
    if (bucket !== null && bucket.versioning !== 'off') return VERSIONING_CHANGED;
    // The version is left over from a deleted bucket of this name. Without its ID, the retry can replace it.
    if (this.#isLocked(version)) return LOCKED;
    await this.#amendRecord(name, version, { versioned: null, version: null });
    return VERSIONING_CHANGED;
  }

  #released(bucket: string | null, record: LiveRecord): void {
    this.#deps.quotas.released(bucket, record);
    const id = attributeOf(record, 'parts');
    if (id !== null) this.#deps.onPartsUnused(id);
  }
}

/** Returns a condition that only this version or delete marker meets, or null if it does not meet `requested`. */
export function ifUnchanged(record: LiveRecord, requested: WriteCondition): WriteCondition | null {
  if (!isConditionMet(requested, isMarker(record) ? null : record)) return null;
  // Unlike a "version" condition, a judged one also sees delete markers.
  const same: WriteCondition = { kind: 'version', versions: [record.version] };
  return { kind: 'judged', id: `unchanged ${record.version.hlc}`, holds: (current) => isConditionMet(same, current) };
}

/** Whether the permit still counts: what it hangs on is as it was. */
function isAsDecided({ seen }: Permit, record: LiveRecord): boolean {
  return seen === undefined || isMarker(record) || accessText(record) === seen;
}

/** A write that a policy authorized by the current object's tags may replace only an object with those tags. */
function mayReplace({ seen }: Permit, current: LiveRecord | null): boolean {
  return seen === undefined || seen === (current === null || isMarker(current) ? null : accessText(current));
}

/** Whether the body is plaintext although the bucket encrypts by default, which was enabled after the request began. */
function lacksDefaultEncryption({ cipher = null }: Pick<WriteObject, 'cipher'>, bucket: Bucket | null): boolean {
  return cipher === null && bucket !== null && bucket.encryption !== null;
}

function encryptionText(cipher: BodyCipher | null | undefined): string | null {
  return cipher === undefined || cipher === null ? null : JSON.stringify(cipher.encryption);
}

function withDigest(outcome: ObjectPutOutcome, sha256: string): ObjectPutOutcome {
  return outcome.kind === 'stored' ? { ...outcome, receipt: { ...outcome.receipt, sha256 } } : outcome;
}

/** Of a write as its client sent it. */
function putFingerprint({
  condition,
  contentType,
  meta,
  body,
  sha256,
}: Pick<WriteObject, 'condition' | 'contentType' | 'meta' | 'body' | 'sha256'>): string {
  return fingerprintOf({
    ...{ kind: 'put', condition, contentType, meta },
    body: { sha256: sha256 ?? hash('sha256', body, 'hex') },
  });
}

function withSealedBody(request: WriteObject): WriteObject {
  const { cipher = null } = request;
  if (cipher === null) return request;
  const { sha256: _ofPlain, cipher: _cipher, ...rest } = request;
  const meta = [...request.meta, ...attributesMeta({ encryption: encryptionText(cipher) })];
  return { ...rest, meta, body: encryptedBytes(request.body, cipher) };
}

/** `part`: what tells the part apart that the body becomes; null: it is the object's own. */
export function withSealedSource({ cipher = null, ...request }: StreamObject, part: string | null): StreamObject {
  if (cipher === null) return request;
  const meta =
    part !== null ? request.meta : [...request.meta, ...attributesMeta({ encryption: encryptionText(cipher) })];
  return encrypted({ ...request, meta }, cipher, part);
}

/** What follows from the record's own version, spelled out for another record of the same object. */
function keptIdentity(record: LiveRecord): Attributes {
  const kept = { modified: String(modifiedMs(record)), returning: null, ending: isEnding(record) ? 'yes' : null };
  return isNull(record)
    ? { ...kept, clock: String(clockOf(record)) }
    : { ...kept, versioned: null, version: versionIdOf(record) };
}

/**
 * Whether the version is being deleted. In release 0.2.0, CopyObject could inherit `ending` from its source. A genuine
 * flag is written by a metadata update, which also sets `modified`; a copy never inherited that.
 */
function isEnding(record: LiveRecord): boolean {
  return attributeOf(record, 'ending') !== null && attributeOf(record, 'modified') !== null;
}

function isNull(record: LiveRecord): boolean {
  return versionIdOf(record) === NULL_VERSION;
}

/** A version that was filed once may have got other attributes since, here or where it is filed. */
function isNewerThanFiled({ version }: LiveRecord): WriteCondition {
  return {
    kind: 'judged',
    id: `filed before ${version.hlc}`,
    holds: (filed) =>
      filed === null || (filed.kind === 'object' && Number(attributeOf(filed, 'filed') ?? 0) < version.hlc),
  };
}

function notApplied(code: ErrorCode, detail: string): Extract<WriteFailure, { kind: 'not-applied' }> {
  return { kind: 'not-applied', code, detail };
}

function unavailable(error: unknown): Unavailable {
  if (error instanceof DhtError) return { kind: 'unavailable', code: error.code, detail: error.message };
  throw error;
}

function failureOf(failure: WriteFailure): DhtError {
  return failure.kind === 'precondition-failed' ? tooBusy() : new DhtError(failure.code, failure.detail);
}

function tooBusy(): DhtError {
  return new DhtError('DHT_ERR_OVERLOADED', 'others keep writing the same object');
}
