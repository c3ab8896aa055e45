/** Reads object versions. Reads never help writers: they overlay the head's pending changes instead. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { getLostRecord, RECORD_LOST, RecordLostError } from '../../common/domain/registers/lost-record.ts';
import type { BodyReader, ByteRange, GetRequest } from '../../common/domain/registers/object-operation.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { Authorization } from '../../iam/access/decision.ts';
import { splitName } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import type { CopyFacts } from '../buckets/copy-state.ts';
import { isProtectedEtag, type Ciphers, type CustomerKey, type ObjectCipher } from '../encryption/object-cipher.ts';
import { openVerified } from '../records/checked-reader.ts';
import { verifyContent } from '../records/content-mac.ts';
import { isLostVersion } from '../records/lost-versions.ts';
import { withProtection, type DeleteMarker, type ObjectVersion, type Version } from '../records/object-version.ts';
import { requireValue } from '../records/legacy/unconverted-record.ts';
import { decodeHead, decodeVersionRow } from '../records/record-codec.ts';
import { BUILT_IN_STAMP, isInBucket, overlayPending, type Head } from '../records/records.ts';
import { toVersionRow } from '../records/row-names.ts';
import { NULL_VERSION_ID, parseVersionId, type Seq } from '../records/seq.ts';
import { createAccessChangedError, createBucketMismatchError, isStillAuthorized } from '../transaction/guards.ts';
import { KeyRegisters, type FoundRegister } from '../transaction/key-registers.ts';
import { readBehindLostHead } from '../transaction/lost-head.ts';
import { checkMissingVersionId } from '../transaction/plans.ts';
import type { UploadData } from '../uploads/upload-data.ts';

export interface ObjectReaderDeps {
  readonly registers: Registers;
  readonly buckets: Pick<Buckets, 'getIdState' | 'checkNotDeleted'>;
  readonly ciphers: Ciphers;
  readonly uploadData: Pick<UploadData, 'open' | 'leases'>;
}

export interface ReadOptions extends Omit<GetRequest, 'name' | 'predictRange'> {
  /** Null for the current version. */
  readonly versionId: string | null;
  /** Required for an SSE-C object. */
  readonly customerKey: CustomerKey | null;
  /** The caller reads only a range, which may be intact although the body is lost. */
  readonly isPartial?: boolean;
  /** A hint that returns the range that the caller will read at once if the object has this size. */
  readonly resolveRange?: ((size: number) => ByteRange | null) | undefined;
}

export interface FoundMetadata {
  readonly kind: 'found';
  /** The key's full name, "bucket/key". */
  readonly name: string;
  /** Its ETag is in plaintext. The checksum value of an encrypted version is empty, unless it was opened by `get`. */
  readonly version: ObjectVersion;
  /** The `x-dht-version` token of the key's current version. */
  readonly revision: string;
  /** Absent for a noncurrent version. */
  readonly copyFacts?: CopyFacts | undefined;
}

export interface FoundObject extends FoundMetadata {
  readonly requestedVersionId: string | null;
  readonly cipher: ObjectCipher | null;
  /** See body-digest.ts. Null for a multipart or encrypted object, whose plaintext has no stored digest. */
  readonly digest: string | null;
  /** The plaintext of an inline object, if it was requested. */
  readonly body: Buffer | null;
  /** Does no I/O until the first `next`. */
  readonly open: (range: ByteRange) => BodyReader;
}

export interface Absent {
  readonly kind: 'absent';
  /** The delete marker that was found, if any. */
  readonly marker: DeleteMarker | null;
}

interface StoredVersion {
  readonly version: Version;
  readonly revision: string;
  readonly copyFacts?: CopyFacts;
  /** The head or row that holds the version and its body. */
  readonly register: FoundRegister;
}

interface LookupOptions extends Omit<ReadOptions, 'versionId' | 'customerKey'> {
  /** The caller does not use the register, which therefore need not have the body. */
  readonly isMetadataOnly?: boolean;
}

const ABSENT: Absent = { kind: 'absent', marker: null };
/** A lookup is repeated only if it finds nothing while the key is being changed. */
const MAX_ATTEMPTS = 16;
const METADATA_ONLY = { wantBody: false, isMetadataOnly: true } as const;

/** Every method throws DhtError if the key's replicas have no quorum. */
export class ObjectReader {
  readonly #deps: ObjectReaderDeps;

  constructor(deps: ObjectReaderDeps) {
    this.#deps = deps;
  }

  /** Opens a version. @throws ModelError InvalidRequest for a wrong SSE-C key, KmsKeyDisabled, or InvalidArgument. */
  get(authz: Authorization, options: ReadOptions): Promise<FoundObject | Absent> {
    const lookup = options.isPartial === true ? this.#openPastLoss(authz, options) : this.#open(authz, options);
    return this.#deps.uploadData.leases.trackLookup(authz.name, lookup);
  }

  async #openPastLoss(authz: Authorization, options: ReadOptions): Promise<FoundObject | Absent> {
    try {
      return await this.#open(authz, options);
    } catch (error) {
      if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_DATA_LOST') throw error;
      const found = await this.#open(authz, { ...options, wantBody: false });
      return found.kind === 'absent' ? found : { ...found, open: (range) => openVerified(found.open, range) };
    }
  }

  async #open(authz: Authorization, options: ReadOptions): Promise<FoundObject | Absent> {
    const { name } = authz;
    const stored = checkAccess(authz, await this.#read(name, getBucketId(authz), options.versionId, options));
    if (stored?.version.kind !== 'object') return toAbsent(stored);
    const { register, revision, copyFacts } = stored;
    const { encryption } = stored.version.content;
    const needsCipher = encryption !== null || options.customerKey !== null;
    const cipher = needsCipher ? await this.#deps.ciphers.open(name, encryption, options.customerKey) : null;
    if (cipher !== null) await verifyContent(this.#deps.ciphers, name, stored.version.content, cipher);
    const version =
      cipher === null ? stored.version : await revealDigests(this.#deps.ciphers, name, stored.version, cipher);
    const { digest, body, open: openData } = this.#openData(name, stored.version, register, cipher);
    const open: FoundObject['open'] = register.isDamaged === true ? (range) => openVerified(openData, range) : openData;
    const requestedVersionId = options.versionId;
    return { kind: 'found', name, version, revision, copyFacts, requestedVersionId, cipher, digest, body, open };
  }

  #openData(
    name: string,
    { content: { data, size } }: ObjectVersion,
    register: FoundRegister,
    cipher: ObjectCipher | null,
  ): Pick<FoundObject, 'digest' | 'body' | 'open'> {
    if (data.kind === 'upload') {
      this.#deps.uploadData.leases.renew(data.uploadId);
      const open = (range: ByteRange): BodyReader =>
        this.#diagnoseMissingParts(this.#deps.uploadData.open(name, data, range, cipher), name, data.uploadId);
      return { digest: null, body: null, open };
    }
    if (cipher === null) return { digest: register.record.body.digest, body: register.body, open: register.open };
    const { salt = '' } = data;
    const body = register.body && cipher.decryptBytes(register.body, salt);
    return { digest: null, body, open: (range) => cipher.decryptRange(register.open, size, salt, range) };
  }

  /** A part or manifest that is missing while a version still uses it was lost, for example in a salvage. */
  #diagnoseMissingParts(reader: BodyReader, name: string, uploadId: string): BodyReader {
    const diagnose = async (error: unknown): Promise<never> => {
      if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_NOT_FOUND') throw error;
      const key = new KeyRegisters(this.#deps.registers, name);
      if ((await key.countUploadUsers((await key.readHead()).head, uploadId)) === 0) throw error;
      throw new DhtError('DHT_ERR_DATA_LOST', 'a part or its manifest is missing');
    };
    return {
      next: () => reader.next().catch(diagnose),
      free: (chunk) => reader.free?.(chunk),
      cancel: () => reader.cancel(),
    };
  }

  /** Returns object metadata only. Does not require the SSE-C key. */
  async find(authz: Authorization, versionId: string | null): Promise<FoundMetadata | Absent> {
    const { name } = authz;
    const stored = checkAccess(authz, await this.#read(name, getBucketId(authz), versionId, METADATA_ONLY));
    if (stored?.version.kind !== 'object') return toAbsent(stored);
    const version = await revealDigests(this.#deps.ciphers, name, stored.version, null);
    return { kind: 'found', name, version, revision: stored.revision, copyFacts: stored.copyFacts };
  }

  /**
   * Returns the revision of the commit that left the key without a current object. Returns "" if the key has an object,
   * no head in this bucket, or was discarded. A head without versions is removed as soon as its outbox is empty.
   */
  async findDeleteRevision({ name, bucketId }: Authorization): Promise<string> {
    const { head } = await new KeyRegisters(this.#deps.registers, name).readHead();
    return head.bucket.id === bucketId && head.current?.kind !== 'object' && !head.isAfterDiscard ? head.revision : '';
  }

  /** Whether a `latest-state` subscription has yet to receive a change of the key. */
  async isDirty({ name }: Authorization, subscription: string): Promise<boolean> {
    return Object.hasOwn((await new KeyRegisters(this.#deps.registers, name).readHead()).head.dirty, subscription);
  }

  /** @see Head.isAfterDiscard */
  async isAfterDiscard({ name }: Authorization): Promise<boolean> {
    return (await new KeyRegisters(this.#deps.registers, name).readHead()).head.isAfterDiscard;
  }

  /** Returns the version on which an authorization depends, or null if it is missing or is a delete marker. */
  async findForAuthorization(name: string, bucketId: Seq, versionId: string | null): Promise<ObjectVersion | null> {
    const stored = await this.#read(name, bucketId, versionId, METADATA_ONLY, false);
    return stored?.version.kind === 'object' ? stored.version : null;
  }

  async #read(
    name: string,
    bucketId: Seq,
    id: string | null,
    { wantBody, readsWhole, resolveRange, isMetadataOnly }: LookupOptions,
    rejectsInvalidId = true,
  ): Promise<StoredVersion | null> {
    const key = new KeyRegisters(this.#deps.registers, name);
    const predictRange: GetRequest['predictRange'] =
      resolveRange && ((size, record) => (record === undefined || isPlain(record) ? resolveRange(size) : null));
    // Damage to the current version's body must not affect the reads of other versions.
    let wantsHeadBody = wantBody && id === null;
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const snapshot = await key.readHead(wantsHeadBody, { readsWhole, predictRange }).catch(getLostRecord);
      if ('kind' in snapshot) return await this.#readBehindLostHead(key, snapshot, bucketId, id, wantBody);
      const { head, found } = snapshot;
      // An unconverted record may be the only surviving copy of the object, so it must not pass for a missing key.
      if (found !== null) requireValue(found.record);
      const { current, revision } = head;
      if (current !== null && found !== null) {
        if (!isInBucket(head, bucketId)) return await this.#hideForeignKey(name, head);
        if (head.bucket.id !== bucketId)
          await this.#deps.buckets.checkNotDeleted({ name: splitName(name)?.bucket ?? '', id: bucketId });
        if (id === current.id && wantBody && !wantsHeadBody) {
          wantsHeadBody = true;
          continue;
        }
        const isCurrent = id === null || id === current.id;
        if (isCurrent && !needsRow(head, isMetadataOnly))
          return { version: current, revision, copyFacts: head, register: found };
        const stored = await (isCurrent
          ? readCurrentRow(key, head, current, wantBody)
          : readNoncurrent(key, head, id, wantBody));
        if (stored !== null) return stored;
        // The row may be missing only because the key has changed since the head was read.
        if (!(await key.isHeadUnchanged(snapshot))) continue;
        if (isCurrent) throw new DhtError(RECORD_LOST.code, RECORD_LOST.detail);
      }
      if (id !== null && rejectsInvalidId) checkMissingVersionId(head, id);
      return null;
    }
    throw new DhtError('DHT_ERR_OVERLOADED', 'Too many concurrent writes to the object.');
  }

  async #readBehindLostHead(
    key: KeyRegisters,
    lost: LiveRecord,
    bucketId: Seq,
    id: string | null,
    wantBody: boolean,
  ): Promise<StoredVersion | null> {
    if (id === null) throw new RecordLostError(lost);
    const row = await readBehindLostHead(key, lost, bucketId, id, wantBody);
    if (row === null) return null;
    await this.#deps.buckets.checkNotDeleted({ name: splitName(key.name)?.bucket ?? '', id: bucketId });
    const { head, version, register } = row;
    return { version: row.isVerified ? version : toUnverified(version), revision: head.revision, register };
  }

  /** Handles a key that was written to a bucket other than the one for which the request was authorized. */
  async #hideForeignKey(name: string, { bucket }: Head): Promise<null> {
    const state = await this.#deps.buckets.getIdState(splitName(name)?.bucket ?? '', bucket.id);
    if (state === 'deleted') return null;
    throw createBucketMismatchError(state);
  }
}

/** Whether a head's body is unencrypted, and so has the same offsets as the object. */
function isPlain(record: LiveRecord): boolean {
  try {
    const { current } = decodeHead(record);
    return current?.kind === 'object' && current.content.encryption === null;
  } catch {
    // The lookup decodes the head again, and reports the error.
    return false;
  }
}

/** For the row of a key whose head is lost. The head may have revoked the grants in the row, or changed its tags. */
export function toUnverified(version: Version): Version {
  return version.kind === 'object' ? { ...withProtection(version, { acl: null }), hasUnverifiedTags: true } : version;
}

/** Decrypts a version's ETag and, if `cipher` is given, its checksum. The result must not be stored. */
export async function revealDigests(
  ciphers: Ciphers,
  name: string,
  version: ObjectVersion,
  cipher: ObjectCipher | null,
): Promise<ObjectVersion> {
  const { content } = version;
  if (content.encryption === null) return version;
  const etag = isProtectedEtag(content.etag) ? await ciphers.revealEtag(name, content.etag) : content.etag;
  const checksum = content.checksum && {
    ...content.checksum,
    value: cipher?.revealChecksum(content.checksum.value) ?? '',
  };
  return { ...version, content: { ...content, etag, checksum } };
}

/** The row of a stand-in may have become readable. */
function needsRow({ current, isBodyInRow }: Head, isMetadataOnly = false): boolean {
  return isLostVersion(current) || (isBodyInRow && !isMetadataOnly);
}

async function readCurrentRow(
  key: KeyRegisters,
  head: Head,
  current: Version,
  wantBody: boolean,
): Promise<StoredVersion | null> {
  const stored = await readVersionRow(key, head, current.seq, wantBody);
  // The row may already have the tags of a later commit.
  return stored !== null && head.isBodyInRow ? { ...stored, version: current, copyFacts: head } : stored;
}

async function readNoncurrent(
  key: KeyRegisters,
  head: Head,
  id: string,
  wantBody: boolean,
): Promise<StoredVersion | null> {
  const alias = head.hasAliases && id !== NULL_VERSION_ID ? await key.readAlias(id) : null;
  const seq = alias ?? (id === NULL_VERSION_ID ? head.nullSeq : parseVersionId(id));
  const stored = seq === null ? null : await readVersionRow(key, head, seq, wantBody);
  return stored?.version.id === id ? stored : null;
}

async function readVersionRow(
  key: KeyRegisters,
  head: Head,
  seq: Seq,
  wantBody: boolean,
): Promise<StoredVersion | null> {
  const row = toVersionRow(seq);
  const register = await key.readRow(row, wantBody);
  const version = register && overlayPending(head, row, decodeVersionRow(register.record).version);
  return register !== null && version !== null ? { version, revision: head.revision, register } : null;
}

function getBucketId({ bucketId }: Authorization): Seq {
  return bucketId ?? BUILT_IN_STAMP.id;
}

/** Rechecks access, because the object may have been overwritten since authorization. */
function checkAccess(authz: Authorization, stored: StoredVersion | null): StoredVersion | null {
  if (stored?.version.kind !== 'object' || isStillAuthorized(authz, stored.version)) return stored;
  // The authorization only permitted learning that the key is missing, which it was at that time.
  if (authz.objectSnapshot === null) return null;
  throw createAccessChangedError();
}

function toAbsent(stored: StoredVersion | null): Absent {
  return stored?.version.kind === 'delete-marker' ? { kind: 'absent', marker: stored.version } : ABSENT;
}
