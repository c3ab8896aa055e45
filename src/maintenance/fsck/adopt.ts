/**
 * Replaces the lost data of a version with an operator's copy. Only bodies change: every record keeps its value, and
 * with it the version ID, metadata and lock. Source: protocol#adopt-and-discard.
 */
import { LRUCache } from 'lru-cache';
import type { AdoptionJson } from '../../common/domain/http/lost-item-types.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { CHUNK_BYTES } from '../../common/domain/limits.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import type { BodySource } from '../../common/domain/registers/object-operation.ts';
import {
  KEEP,
  type Registers,
  type StagedBody,
  type UpdateRequest,
} from '../../common/domain/registers/register-update.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import { BodyHasher, getDigestAlgorithm, getDigestHex, matchesDigest } from '../../common/encoding/body-digest.ts';
import { SealedSource } from '../../common/seal/sealed-source.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import type { Ciphers, ObjectCipher } from '../../model/encryption/object-cipher.ts';
import { isLostVersion } from '../../model/records/lost-versions.ts';
import type { ObjectVersion } from '../../model/records/object-version.ts';
import { formatRowName, toVersionRow } from '../../model/records/row-names.ts';
import { getLiveRecord, KeyRegisters } from '../../model/transaction/key-registers.ts';
import type { MultipartData, UploadData } from '../../model/uploads/upload-data.ts';
import { formatPartName } from '../../model/uploads/upload-records.ts';
import {
  createChangedError,
  createNotFoundError,
  createNotLostError,
  findBucket,
  findSeq,
  probeForAdoption,
  probeRecord,
  type LostVersionRequest,
  type RegisterHealth,
} from './lost-version.ts';
import { locateVersion } from './version-checker.ts';

export interface AdoptionDeps {
  readonly registers: Registers;
  readonly buckets: Pick<Buckets, 'findUncached'>;
  readonly ciphers: Ciphers;
  readonly uploadData: Pick<UploadData, 'readParts'>;
  readonly checkedCopies: CheckedCopies;
}

/** Maps the digest of a body that a dry run has reproduced to the truncated digest up to the end of each chunk. */
type CheckedCopies = LRUCache<string, readonly number[]>;

/** Covers 1 TiB in 32 MiB of memory. */
const MAX_CHECKED_CHUNKS = 2 ** 22;
const PREFIX_DIGEST_BYTES = 6;

export function createCheckedCopies(): CheckedCopies {
  return new LRUCache({ maxSize: MAX_CHECKED_CHUNKS, sizeCalculation: ({ length }) => length + 32 });
}

/** The plaintext of a single-part object or of one part. */
interface Plaintext {
  readonly size: number;
  readonly salt?: string;
}

/**
 * Each part of a multipart object is verified and replaced on its own, so a failure can leave some of them restored.
 *
 * @param copy - The plaintext of the whole object, with its size.
 * @throws DhtError DHT_ERR_CONFLICT if the copy does not match, cannot be verified, or nothing is lost, or
 *   if a large encrypted copy has not passed a dry run on this node.
 */
export async function adoptCopy(
  deps: AdoptionDeps,
  request: LostVersionRequest,
  copy: BodySource,
): Promise<AdoptionJson> {
  const { name, isDryRun } = request;
  const key = new KeyRegisters(deps.registers, name);
  rejectLostRecord(await probeRecord(deps.registers, name));
  const { head } = await key.readHead();
  const seq = await findSeq(key, head, await findBucket(deps.buckets, name), request.versionId);
  const row = formatRowName(name, toVersionRow(seq));
  if (head.current?.seq !== seq || head.isBodyInRow || isLostVersion(head.current))
    rejectLostRecord(await probeRecord(deps.registers, row));
  const holder = await locateVersion(key, seq);
  if (holder === null) throw createNotFoundError();
  const { version } = holder;
  if (version.kind !== 'object') throw createNotLostError();
  const { size, data } = version.content;
  if (copy.size !== size) throw createMismatchError(`it has ${copy.size ?? 'an unknown number of'} bytes, not ${size}`);
  const adoption = new Adoption(deps, request, await openCipher(deps, name, version), new ByteReader(copy));
  if (data.kind === 'upload') await adoption.restoreParts(data);
  else await adoption.restoreBody(holder.name, row, { ...data, size }, holder.found.record.body);
  if (adoption.restoredBytes === null) throw createNotLostError();
  return { name, versionId: version.id, restoredBytes: adoption.restoredBytes, isDryRun };
}

class Adoption {
  /** Null until something lost is found. */
  restoredBytes: number | null = null;
  readonly #deps: AdoptionDeps;
  readonly #request: LostVersionRequest;
  readonly #cipher: ObjectCipher | null;
  readonly #copy: ByteReader;

  constructor(deps: AdoptionDeps, request: LostVersionRequest, cipher: ObjectCipher | null, copy: ByteReader) {
    this.#deps = deps;
    this.#request = request;
    this.#cipher = cipher;
    this.#copy = copy;
  }

  async restoreParts(data: MultipartData): Promise<void> {
    const { name } = this.#request;
    const parts = await this.#deps.uploadData.readParts(name, data).catch(ignoreLost);
    if (parts === null) throw createUnverifiableError('its manifest is lost');
    for (const part of parts)
      await this.#restore(part.register ?? formatPartName({ name, id: data.uploadId }, part), part, null);
  }

  /** A current version can also have a row, which shares its body. */
  async restoreBody(holder: string, row: string, plaintext: Plaintext, expected: RecordBody): Promise<void> {
    const { registers } = this.#deps;
    await this.#restore(holder, plaintext, expected);
    if (holder === row) return;
    const spare = await probeForAdoption(registers, row, this.#request.assumesLost);
    if (spare.kind !== 'body-lost') return;
    this.restoredBytes ??= plaintext.size;
    if (this.#request.isDryRun) return;
    const source = await registers.get({ name: holder, wantBody: true });
    if (source.kind !== 'found' || source.record.body.digest !== spare.found.record.body.digest)
      throw createChangedError();
    const staged = await new KeyRegisters(registers, this.#request.name).copyBody(holder, source, row);
    await replaceBody(registers, spare.found.record.body, staged);
  }

  /** Consumes the register's share of the copy. */
  async #restore(name: string, { size, salt = '' }: Plaintext, expected: RecordBody | null): Promise<void> {
    const { registers } = this.#deps;
    const health = await probeForAdoption(registers, name, this.#request.assumesLost);
    rejectLostRecord(health);
    if (health.kind === 'absent') throw createUnverifiableError('a record of the version is missing');
    const plaintext = this.#copy.slice(size);
    if (health.kind !== 'body-lost') return await skip(plaintext);
    const { body } = health.found.record;
    if (expected !== null && body.bodyId !== expected.bodyId) throw createChangedError();
    // The same key and salt reproduce the stored ciphertext.
    const key = this.#cipher?.deriveNewBodyKey(salt);
    const stored = new ByteReader(key === undefined ? plaintext : new SealedSource(plaintext, { key }));
    const verified =
      body.where === 'inline'
        ? await readInline(stored, body)
        : new VerifiedSource(stored, body, this.#getCheckedDigests(body));
    if (!this.#request.isDryRun) await replaceBody(registers, body, await stage(registers, name, verified, body));
    else if (!Buffer.isBuffer(verified)) {
      await skip(verified);
      if (this.#cipher !== null) this.#deps.checkedCopies.set(body.digest, verified.prefixDigests);
    }
    this.restoredBytes = (this.restoredBytes ?? 0) + size;
  }

  /**
   * A wrong chunk that is encrypted with the version's nonces must never leave this node: with the stored chunk, it
   * would reveal the plaintext and the authentication key. Returns null if the final digest is check enough.
   */
  #getCheckedDigests({ digest, size }: RecordBody): readonly number[] | null {
    if (this.#cipher === null || this.#request.isDryRun || size <= CHUNK_BYTES) return null;
    const digests = this.#deps.checkedCopies.get(digest);
    if (digests !== undefined) return digests;
    throw new DhtError('DHT_ERR_CONFLICT', 'The version is encrypted. Send the copy to this node as a dry run first.');
  }
}

async function openCipher(
  { ciphers }: AdoptionDeps,
  name: string,
  { content: { encryption } }: ObjectVersion,
): Promise<ObjectCipher | null> {
  if (encryption?.kind === 'sse-c') throw createUnverifiableError("it is encrypted with the customer's key");
  if (encryption?.algorithm === 'aes-256-ctr') throw createUnverifiableError('it is encrypted with AES-CTR');
  return await ciphers.open(name, encryption, null);
}

async function readInline(stored: ByteReader, { size, digest }: RecordBody): Promise<Buffer> {
  const bytes = await stored.read(size);
  if (!matchesDigest(bytes, digest)) throw createMismatchError('its digest differs');
  return bytes;
}

async function stage(
  registers: Registers,
  name: string,
  data: Buffer | VerifiedSource,
  lost: RecordBody,
): Promise<StagedBody> {
  const outcome = await registers.stage(name, data, getDigestAlgorithm(lost.digest));
  if (outcome.kind === 'staged') return outcome.body;
  throw (Buffer.isBuffer(data) ? null : data.error) ?? new DhtError(outcome.code, outcome.detail);
}

/** The record may have changed meanwhile, such as by a new lock. Only its body must still be the lost one. */
async function replaceBody(registers: Registers, lost: RecordBody, staged: StagedBody): Promise<void> {
  let isUsed = false as boolean;
  const change: UpdateRequest['change'] = (state) => {
    const record = getLiveRecord(state);
    isUsed = record?.body.bodyId === lost.bodyId || record?.body.bodyId === staged.descriptor.bodyId;
    if (record?.value === undefined || record.body.bodyId !== lost.bodyId) return KEEP;
    const { value, contentType, meta, hasWork = false, isHidden = false } = record;
    return { kind: 'write', value, contentType, meta, hasWork, isHidden, body: 'staged' };
  };
  const outcome = await registers.update({ name: staged.name, change, body: staged, opId: null, isIdempotent: true });
  if (outcome.kind !== 'written' && outcome.kind !== 'kept') throw new DhtError(outcome.code, outcome.detail);
  if (!isUsed) throw createChangedError();
}

/** Withholds the last chunk unless the digest matches, so that no other body can be staged. */
class VerifiedSource implements BodySource {
  readonly size: number;
  /** Why `next` rejected. */
  error: Error | null = null;
  readonly prefixDigests: number[] = [];
  readonly #stored: ByteReader;
  readonly #body: RecordBody;
  readonly #checkedDigests: readonly number[] | null;
  readonly #hasher: BodyHasher;
  #offset = 0;

  /** @param checkedDigests - The `prefixDigests` of a matching copy. Any chunk that differs is withheld too. */
  constructor(stored: ByteReader, body: RecordBody, checkedDigests: readonly number[] | null) {
    this.#checkedDigests = checkedDigests;
    this.size = body.size;
    this.#stored = stored;
    this.#body = body;
    this.#hasher = BodyHasher.like(body.digest);
  }

  next(): Promise<Buffer | null> {
    return this.#readChunk().catch((error: unknown) => {
      this.error = error as Error;
      throw error;
    });
  }

  async #readChunk(): Promise<Buffer | null> {
    if (this.#offset === this.size) return null;
    const chunk = await this.#stored.read(Math.min(CHUNK_BYTES, this.size - this.#offset));
    this.#hasher.update(chunk);
    this.#offset += chunk.length;
    const digest = this.#hasher.digest();
    const prefixDigest = Buffer.from(getDigestHex(digest), 'hex').readUIntBE(0, PREFIX_DIGEST_BYTES);
    if (this.#checkedDigests !== null && this.#checkedDigests[this.prefixDigests.length] !== prefixDigest)
      throw createMismatchError('it differs from the copy of the dry run');
    this.prefixDigests.push(prefixDigest);
    if (this.#offset === this.size && digest !== this.#body.digest) throw createMismatchError('its digest differs');
    return chunk;
  }
}

/** Reads exact byte counts from a source whose chunks have any size. */
class ByteReader {
  readonly #source: BodySource;
  #chunk: Buffer | null = null;
  #offset = 0;

  constructor(source: BodySource) {
    this.#source = source;
  }

  async read(length: number): Promise<Buffer> {
    const bytes = Buffer.alloc(length);
    for (let filled = 0; filled < length;) {
      const chunk = (this.#chunk ??= await this.#source.next());
      if (chunk === null) throw createMismatchError('it is too short');
      const count = chunk.copy(bytes, filled, this.#offset);
      filled += count;
      if ((this.#offset += count) < chunk.length) continue;
      this.#source.free?.(chunk);
      this.#chunk = null;
      this.#offset = 0;
    }
    return bytes;
  }

  /** Returns the next `size` bytes as a source. */
  slice(size: number): BodySource {
    let remaining = size;
    const next = async (): Promise<Buffer | null> => {
      const length = Math.min(remaining, CHUNK_BYTES);
      remaining -= length;
      return length === 0 ? null : await this.read(length);
    };
    return { size, next };
  }
}

async function skip(source: BodySource): Promise<void> {
  while ((await source.next()) !== null);
}

function rejectLostRecord({ kind }: RegisterHealth): void {
  if (kind === 'record-lost') throw createUnverifiableError('its metadata is lost');
}

function createMismatchError(reason: string): DhtError {
  return new DhtError('DHT_ERR_CONFLICT', `The copy is not this version: ${reason}.`);
}

function createUnverifiableError(reason: string): DhtError {
  return new DhtError(
    'DHT_ERR_CONFLICT',
    `No copy of this version can be verified, because ${reason}. ` +
      'Remove it with "dht lost discard" unless it is locked, and upload the copy as a new object.',
  );
}
