/**
 * Checks one object version, in steps of bounded size.
 *
 * Clients keep writing meanwhile, so an observation counts only if a later linearizable read shows that the register
 * is unchanged and, for damage, that the version still exists.
 */
import { equalBallots, getBallotWallMs } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { getLostRecord, ignoreLost, RecordLostError } from '../../common/domain/registers/lost-record.ts';
import type { BodyReader, ByteRange } from '../../common/domain/registers/object-operation.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import { sleep, type Clock } from '../../common/ports/clock.ts';
import type { ReplicaChecker } from '../../common/ports/replica-checker.ts';
import { getCiphertextSize } from '../../common/encoding/chunk-cipher.ts';
import { isLegacySalt } from '../../model/encryption/legacy/legacy-ctr.ts';
import type { Ciphers } from '../../model/encryption/object-cipher.ts';
import { verifyContent } from '../../model/records/content-mac.ts';
import type { ObjectContent, Version } from '../../model/records/object-version.ts';
import { describeLostHead, isLostVersion } from '../../model/records/lost-versions.ts';
import { decodeVersionRow } from '../../model/records/record-codec.ts';
import { overlayPending } from '../../model/records/records.ts';
import { formatRowName, toVersionRow } from '../../model/records/row-names.ts';
import type { Seq } from '../../model/records/seq.ts';
import { KeyRegisters, type FoundRegister } from '../../model/transaction/key-registers.ts';
import type { MultipartData, UploadData } from '../../model/uploads/upload-data.ts';
import { formatManifestName, formatPartName, type ManifestPart } from '../../model/uploads/upload-records.ts';
import { getStatus, judgeReplicas, judgeShards, pickWorse, toProblem, type FsckProblem } from './problems.ts';

export interface VersionCheckerDeps {
  readonly registers: Registers;
  readonly replicas: ReplicaChecker;
  readonly ciphers: Ciphers;
  readonly uploadData: Pick<UploadData, 'readManifest'>;
  readonly clock: Clock;
  /** The registers that are known to be lost, which a check that is not deep might miss. */
  readonly lostNames?: ReadonlySet<string>;
}

export interface VersionCheckerOptions {
  readonly isDeep: boolean;
  /** Bytes that one deep check reads. A full copy is hashed whole only up to this size. */
  readonly windowBytes: number;
}

export interface Check {
  /** The plaintext bytes that it covers. */
  readonly bytes: number;
  readonly run: () => Promise<FsckProblem | null>;
  /** Runs again when the version's check resumes, because its failure omits the checks that follow. */
  readonly isRepeated?: boolean;
}

interface Register {
  readonly name: string;
  readonly found: FoundRegister;
}

/** One of the registers that a version needs. */
interface Target {
  readonly label: string;
  readonly read: () => Promise<Register | null>;
  readonly ifAbsent: FsckProblem;
}

/** The plaintext of a single-part object or of one part. */
interface Body {
  readonly size: number;
  readonly salt?: string;
}

const MAX_ATTEMPTS = 5;
/** A write returns once a quorum has it, so the other replicas of a record this recent get time to catch up. */
const RECENT_WRITE_MS = 5000;
const CATCH_UP_DELAY_MS = 250;

export class VersionChecker {
  readonly #deps: VersionCheckerDeps;
  readonly #options: VersionCheckerOptions;
  readonly #key: KeyRegisters;
  readonly #version: Version;
  /** The head or row that holds the version. It changes when the version becomes noncurrent. */
  readonly #holder: Target;

  constructor(deps: VersionCheckerDeps, options: VersionCheckerOptions, key: KeyRegisters, version: Version) {
    this.#deps = deps;
    this.#options = options;
    this.#key = key;
    this.#version = version;
    const ifAbsent = { cause: 'record-invalid', detail: "The version's record is missing." } as const;
    this.#holder = { label: 'the object', read: () => locateVersion(key, version.seq), ifAbsent };
  }

  /** Yields the checks, always in the same order. They may run concurrently. */
  async *listChecks(): AsyncGenerator<Check, void, void> {
    const version = this.#version;
    if (version.kind !== 'object' || isLostVersion(version))
      return yield this.#createCheck(0, () => this.#checkRecord(this.#holder));
    const { content } = version;
    yield this.#createCheck(0, () => this.#checkKey(content));
    const { data, size } = content;
    if (data.kind === 'body') return yield* this.#listBodyChecks(this.#holder, content, { ...data, size });
    yield this.#createCheck(0, () => this.#checkRecord(this.#holder));
    yield this.#createCheck(0, () => this.#checkUploadRow(data));
    const { parts, problem } = await this.#readManifest(data, size).catch((error: unknown) => ({
      parts: [],
      problem: toProblem(error),
    }));
    yield { ...this.#createCheck(0, () => Promise.resolve(problem)), isRepeated: true };
    for (const part of parts) {
      const name = part.register ?? formatPartName({ name: this.#key.name, id: data.uploadId }, part);
      const detail = `Part ${part.number} is missing. The object has ${parts.length} parts.`;
      const target = this.#createTarget(name, `part ${part.number}`, { cause: 'part-missing', detail });
      // No download reads an empty part.
      if (part.size > 0) yield* this.#listBodyChecks(target, content, part);
    }
  }

  #createCheck(bytes: number, observe: () => Promise<FsckProblem | null>): Check {
    const run = async (): Promise<FsckProblem | null> => {
      const problem = await observe().catch(toProblem);
      if (problem === null || getStatus(problem) !== 'damaged') return problem;
      return await this.#holder.read().then((holder) => holder && problem, toProblem);
    };
    return { bytes, run };
  }

  #createTarget(name: string, label: string, ifAbsent: FsckProblem): Target {
    const read = async (): Promise<Register | null> => {
      const found = await this.#deps.registers.get({ name, wantBody: false });
      if (found.kind === 'unavailable') throw new DhtError(found.code, `Cannot read ${label}: ${found.detail}`);
      return found.kind === 'found' ? { name, found } : null;
    };
    return { label, read, ifAbsent };
  }

  async #checkKey(content: ObjectContent): Promise<FsckProblem | null> {
    if (content.encryption?.kind === 'sse-c') {
      const detail = "The ciphertext was checked, but decrypting it requires the customer's key.";
      return this.#options.isDeep ? { cause: 'sse-c', detail } : null;
    }
    const { ciphers } = this.#deps;
    const { name } = this.#key;
    return await ciphers.open(name, content.encryption, null).then(
      (cipher) => cipher && verifyContent(ciphers, name, content, cipher).then(() => null),
      (error: unknown) => toProblem(error, 'key-lost'),
    );
  }

  /** The garbage collector and AbortMultipartUpload delete the parts of an upload that is not attached. */
  async #checkUploadRow({ uploadId }: MultipartData): Promise<FsckProblem | null> {
    const head = (await this.#key.readHead().catch(ignoreLost))?.head;
    if (head?.pending.some(({ kind, row }) => kind === 'upload' && row.id === uploadId)) return null;
    const state = (await this.#key.readUpload(uploadId))?.state ?? 'missing';
    if (state === 'attached') return null;
    return { cause: 'upload-detached', detail: `The record of the upload is ${state}, so its parts may be deleted.` };
  }

  async #readManifest(
    { uploadId, manifestId }: MultipartData,
    size: number,
  ): Promise<{ readonly parts: readonly ManifestPart[]; readonly problem: FsckProblem | null }> {
    const upload = { name: this.#key.name, id: uploadId };
    const ifAbsent = { cause: 'manifest-missing', detail: 'The list of parts is missing.' } as const;
    // Ask the replicas first: a cached manifest would hide its loss.
    const target = this.#createTarget(formatManifestName(upload, manifestId), 'the manifest', ifAbsent);
    const problem = await this.#checkRecord(target);
    if (!isReadable(problem)) return { parts: [], problem };
    const manifest = await this.#deps.uploadData.readManifest(upload, manifestId);
    if (manifest === null) return { parts: [], problem: ifAbsent };
    const total = manifest.parts.reduce((sum, part) => sum + part.size, 0);
    if (total === size) return { parts: manifest.parts, problem };
    return { parts: [], problem: { cause: 'part-missing', detail: `The parts have ${total} of ${size} bytes.` } };
  }

  #checkRecord(target: Target): Promise<FsckProblem | null> {
    return this.#observe(target, (register) => this.#checkReplicas(target, register, 0, Infinity));
  }

  *#listBodyChecks(target: Target, content: ObjectContent, body: Body): Generator<Check, void, void> {
    const { isDeep, windowBytes } = this.#options;
    let offset = 0;
    let lastRun: Promise<unknown> = Promise.resolve();
    do {
      const window = { offset, length: isDeep ? Math.min(windowBytes, body.size - offset) : body.size };
      yield this.#createCheck(window.length, () => {
        const previous = lastRun;
        const run = this.#observe(target, async (register) => {
          // The digest of a coded body continues from one window to the next.
          if (register.found.record.body.dataShards !== undefined) await previous;
          return await this.#checkWindow(target, register, content, body, window);
        });
        lastRun = run.catch(() => null);
        return run;
      });
      offset += window.length;
    } while (offset < body.size);
  }

  async #checkWindow(
    target: Target,
    register: Register,
    content: ObjectContent,
    body: Body,
    window: ByteRange,
  ): Promise<FsckProblem | null> {
    const { record, open } = register.found;
    const expectedSize = getStoredSize(content, body);
    if (record.body.size !== expectedSize) {
      const detail = `The stored size of ${target.label} is ${record.body.size} bytes instead of ${expectedSize}.`;
      return { cause: 'data-corrupt', detail };
    }
    // Ciphertext is longer than its plaintext, and the last window takes the excess.
    const end = window.offset + window.length;
    const problem = await this.#checkReplicas(target, register, window.offset, end < body.size ? end : Infinity);
    const { encryption } = content;
    if (!this.#options.isDeep || !isReadable(problem) || encryption?.kind === 'sse-c') return problem;
    const cipher = await this.#deps.ciphers.open(this.#key.name, encryption, null);
    if (cipher === null) return problem;
    return await drain(cipher.decryptRange(open, body.size, body.salt ?? '', window)).then(
      () => problem,
      (error: unknown) => pickWorse(problem, toProblem(error, 'data-corrupt')),
    );
  }

  /** Unless the check is deep, reads only the last byte, which shows that the body is present and not truncated. */
  async #checkReplicas(
    { label }: Target,
    { name, found }: Register,
    from: number,
    to: number,
  ): Promise<FsckProblem | null> {
    const { replicas } = this.#deps;
    const { isDeep } = this.#options;
    const { record } = found;
    const { size, digest, dataShards } = record.body;
    const offset = isDeep ? from : Math.max(0, size - 1);
    const range = { offset, length: Math.min(to, size) - offset };
    const expected = size > 0 && range.length === size ? digest : null;
    const problem =
      dataShards === undefined
        ? judgeReplicas(label, await replicas.checkReplicas(name, record, range), expected)
        : judgeShards(label, dataShards, await replicas.checkShards(name, record, isDeep ? range : null));
    if (isDeep || this.#deps.lostNames?.has(name) !== true) return problem;
    const whole = found.open({ offset: 0, length: size });
    return await drain(whole).then(
      () => problem,
      (error: unknown) => pickWorse(toProblem(error, 'data-corrupt'), problem),
    );
  }

  /** Repeats a check that finds a problem until the register has stayed the same throughout. */
  async #observe(
    target: Target,
    check: (register: Register) => Promise<FsckProblem | null>,
  ): Promise<FsckProblem | null> {
    const { clock } = this.#deps;
    let register = await target.read();
    for (let attempt = 1; register !== null; attempt++) {
      const problem = await check(register);
      if (problem === null) return null;
      const { name, found } = register;
      const isRecent = clock.wallNow() - getBallotWallMs(found.record.version) < RECENT_WRITE_MS;
      const isCatchingUp = problem.cause === 'replica-missing' && isRecent && attempt < MAX_ATTEMPTS;
      if (isCatchingUp) await sleep(clock, CATCH_UP_DELAY_MS);
      register = await target.read();
      const isUnchanged = register?.name === name && equalBallots(register.found.record.version, found.record.version);
      if (isUnchanged && !isCatchingUp) return problem;
      if (register !== null && attempt === MAX_ATTEMPTS)
        return isReadable(problem) ? null : { cause: 'no-quorum', detail: 'Too many concurrent writes to the object.' };
    }
    return target.ifAbsent;
  }
}

/** Returns a version and the register that holds it now, or null if it was deleted. @throws DhtError */
export async function locateVersion(
  key: KeyRegisters,
  seq: Seq,
): Promise<(Register & { readonly version: Version }) | null> {
  const snapshot = await key.readHead().catch(getLostRecord);
  const isHeadLost = 'kind' in snapshot;
  const { head, found } = isHeadLost ? { head: describeLostHead(snapshot, true), found: null } : snapshot;
  if (head.current === null) return null;
  const isCurrent = found !== null && head.current.seq === seq && !isLostVersion(head.current);
  if (isCurrent && !head.isBodyInRow) return { name: key.name, found, version: head.current };
  const row = toVersionRow(seq);
  const stored = await key.readRow(row);
  if (stored === null && isHeadLost) throw new RecordLostError(snapshot);
  if (stored === null && isCurrent && (await key.isHeadUnchanged({ head, found })))
    throw new DhtError('DHT_ERR_DATA_LOST', "The record with the version's data is missing.");
  const version = stored && overlayPending(head, row, decodeVersionRow(stored.record).version);
  return version && stored && { name: formatRowName(key.name, row), found: stored, version };
}

function isReadable(problem: FsckProblem | null): boolean {
  return problem === null || getStatus(problem) === 'under-replicated';
}

function getStoredSize({ encryption }: ObjectContent, { size, salt = '' }: Body): number {
  const hasTags = encryption !== null && !(encryption.algorithm === 'aes-256-ctr' && isLegacySalt(salt));
  return hasTags ? getCiphertextSize(size) : size;
}

export async function drain(reader: BodyReader, onChunk?: (chunk: Buffer) => void): Promise<void> {
  try {
    for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) {
      onChunk?.(chunk);
      reader.free?.(chunk);
    }
  } finally {
    reader.cancel();
  }
}
