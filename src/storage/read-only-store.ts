/**
 * Reads the data directory of a stopped node without modifying it. It recovers the index as a node does at startup, but
 * takes no lock, leaves a torn log tail in place and repairs nothing, so it works on a read-only volume.
 */
import { BODY_LIMITS } from '../common/domain/body-limits.ts';
import { DhtError } from '../common/domain/error-catalog.ts';
import type { ObjectKey } from '../common/domain/ring-position.ts';
import type { ObjectRecord, RecordBody } from '../common/domain/stored-object.ts';
import type { Clock } from '../common/ports/clock.ts';
import type { Disk } from '../common/ports/disk.ts';
import type { Log } from '../common/ports/log.ts';
import {
  getBodyPath,
  getQuarantinePath,
  readBodyMetadata,
  recoverBodyChecksums,
  verifyChunks,
} from './bodies/body-format.ts';
import { checkBodyFile } from './bodies/damaged-files.ts';
import { openIfExists } from './bodies/disk-errors.ts';
import { BODY_IN_FILE, BODY_PREFIX_BYTES } from './log/log-format.ts';
import type { LogSegments } from './log/log-segments.ts';
import { parseAcceptedRecord } from './log/stored-record.ts';
import { verifyInlineBody } from './log/write-ahead-log.ts';
import { recoverStore, type RecoveredStore } from './store-recovery.ts';
import { StoreState } from './store-state.ts';
import { SystemCopyFile } from './system-copy-file.ts';
import { readIdentity, type Identity } from './volume/identity-file.ts';

export interface ReadOnlyStoreDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Log;
}

export type ReadOnlyOutcome =
  | { readonly kind: 'opened'; readonly store: ReadOnlyStore }
  | { readonly kind: 'unmigrated' }
  | { readonly kind: 'unsupported-version'; readonly version: number }
  | { readonly kind: 'corrupt'; readonly file: string; readonly detail: string };

/** One replica's copy of a body. */
export interface BodyCopy {
  /** Returns the verified bytes from `offset` to the end of their chunk. Rejects if they are corrupt. */
  read(offset: number): Promise<Buffer>;
  /** Set if the file has lost its checksums. Like `read`, but the caller must verify the SHA-256 of the whole body. */
  readUnverified?(offset: number): Promise<Buffer>;
  close(): Promise<void>;
}

/** At least a node's own limit, so that replay drops no staged body that the node kept. */
const MAX_STAGED_BODIES = 100_000;

export class ReadOnlyStore {
  readonly directory: string;
  readonly identity: Identity;
  readonly state: Pick<StoreState, 'node' | 'getSummary' | 'getWatermark' | 'scanNames'>;
  readonly systemCopy: Pick<SystemCopyFile, 'readSlice'>;
  readonly #deps: ReadOnlyStoreDeps;
  readonly #state: StoreState;
  readonly #segments: LogSegments;

  /** The caller must check that no node uses the directory. Rejects only on a disk error. */
  static async open(writableDeps: ReadOnlyStoreDeps, directory: string): Promise<ReadOnlyOutcome> {
    const deps = { ...writableDeps, disk: toReadOnlyDisk(writableDeps.disk) };
    const found = await readIdentity(deps.disk, directory);
    if (found.kind === 'missing') return { kind: 'corrupt', file: directory, detail: 'the identity file is missing' };
    if (found.kind !== 'identity') return found;
    const { identity } = found;
    const { keyBits, logName, logSalt } = identity;
    const stateOptions = { keyBits, stagedBodiesMax: MAX_STAGED_BODIES, bodies: BODY_LIMITS };
    const recovered = await recoverStore(
      { ...deps, newState: () => new StoreState(stateOptions) },
      { directory: `${directory}/${logName}`, keyBits, salt: Buffer.from(logSalt, 'hex') },
    );
    if (recovered.kind !== 'recovered') return recovered;
    if (identity.hasLog && recovered.segments.last() === null)
      return { kind: 'corrupt', file: `${directory}/${logName}`, detail: 'the log is missing' };
    return { kind: 'opened', store: new ReadOnlyStore(deps, directory, identity, recovered) };
  }

  private constructor(deps: ReadOnlyStoreDeps, directory: string, identity: Identity, recovered: RecoveredStore) {
    this.#deps = deps;
    this.directory = directory;
    this.identity = identity;
    this.state = this.#state = recovered.state;
    this.#segments = recovered.segments;
    this.systemCopy = new SystemCopyFile(deps, directory);
  }

  /** Returns the accepted record. Rejects if there is none, or if it is corrupt or unreadable. */
  async load(key: ObjectKey): Promise<ObjectRecord> {
    const { recordAt = 0, recordBytes = 0 } = this.#state.index.find(key) ?? {};
    const loaded = parseAcceptedRecord(await this.#segments.read(recordAt, recordBytes), recordBytes);
    if (loaded === null) throw createDamageError(`checksum mismatch in the record at log position ${recordAt}`);
    return loaded.record;
  }

  /** Returns null if this node does not store the body. Rejects if it is corrupt, or its file cannot be opened. */
  async openBody(key: ObjectKey, body: RecordBody): Promise<BodyCopy | null> {
    const location = this.#state.locateBody(key, body.bodyId, this.#deps.clock.monotonicNow());
    if (location === null) return body.where === 'file' ? await this.#openBodyFile(body) : null;
    if (location.at === BODY_IN_FILE) {
      const copy = await this.#openBodyFile(body);
      if (copy === null) throw createDamageError(`${getBodyPath(this.directory, body.bodyId)} is missing`);
      return copy;
    }
    const bytes = verifyInlineBody(await this.#segments.read(location.at, BODY_PREFIX_BYTES + body.size), body.size);
    if (bytes === null) throw createDamageError(`checksum mismatch in the body at log position ${location.at}`);
    return { read: (offset) => Promise.resolve(bytes.subarray(offset)), close: () => Promise.resolve() };
  }

  /** Whether a node has opened the directory since this store did, even on another machine. */
  async hasRestarted(): Promise<boolean> {
    const found = await readIdentity(this.#deps.disk, this.directory);
    return found.kind !== 'identity' || found.identity.bootCount !== this.identity.bootCount;
  }

  close(): Promise<void> {
    return this.#segments.close();
  }

  /** Returns null if there is no file. */
  async #openBodyFile({ bodyId, size, sha256 }: RecordBody): Promise<BodyCopy | null> {
    const { disk } = this.#deps;
    const inPlace = await openIfExists(disk, getBodyPath(this.directory, bodyId), 'read');
    const path = (inPlace === null ? getQuarantinePath : getBodyPath)(this.directory, bodyId);
    const file = inPlace ?? (await openIfExists(disk, path, 'read'));
    if (file === null) return null;
    const metadata = await readBodyMetadata(file, bodyId).catch(() => null);
    const isMismatch = inPlace === null && (await checkBodyFile(file, bodyId).catch(() => null)) === 'mismatch';
    if (isMismatch || (metadata !== null && (metadata.size !== size || metadata.sha256 !== sha256))) {
      await file.close();
      throw createDamageError(`SHA-256 mismatch in ${path}`);
    }
    const chunkBytes = metadata?.chunkBytes ?? BODY_LIMITS.chunkBytes;
    const checksums = metadata ?? (await recoverBodyChecksums(file, bodyId, size, chunkBytes).catch(() => null));
    const read = async (offset: number, isIntact: (bytes: Buffer, chunk: number) => boolean): Promise<Buffer> => {
      const chunk = Math.floor(offset / chunkBytes);
      const start = chunk * chunkBytes;
      const length = Math.min(chunkBytes, size - start);
      const bytes = await file.read(start, length);
      if (bytes.length !== length || !isIntact(bytes, chunk))
        throw createDamageError(`checksum mismatch at offset ${start} of ${path}`);
      return bytes.subarray(offset - start);
    };
    return {
      read: (offset) => read(offset, (bytes, chunk) => checksums !== null && verifyChunks(bytes, chunk, checksums)),
      ...(metadata === null && { readUnverified: (offset: number) => read(offset, () => true) }),
      close: () => file.close(),
    };
  }
}

/** Recovery opens log segments for update, because a node later appends to them. */
function toReadOnlyDisk(disk: Disk): Disk {
  const reject = (): Promise<never> => Promise.reject(new Error('the data directory is opened read-only'));
  return {
    list: (path) => disk.list(path),
    open: (path, mode) => (mode === 'create' ? reject() : disk.open(path, 'read')),
    getFileId: (path) => disk.getFileId(path),
    getSpace: (path) => disk.getSpace(path),
    makeDirectory: reject,
    rename: reject,
    link: reject,
    remove: reject,
    syncDirectory: reject,
    lock: reject,
  };
}

function createDamageError(detail: string): DhtError {
  return new DhtError('DHT_ERR_DATA_DAMAGED', detail);
}
