/**
 * Reads the data directory of a stopped node without modifying it. It recovers the index as a node does at startup, but
 * takes no lock, leaves a torn log tail in place and repairs nothing, so it works on a read-only volume.
 * Where a node would fail to start, it corrects what it can in memory and skips the rest (protocol#salvage).
 */
import { BODY_LIMITS } from '../common/domain/bodies/body-limits.ts';
import { getShardSize } from '../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../common/domain/errors/error-catalog.ts';
import type { ObjectKey } from '../common/domain/cluster/ring-position.ts';
import type { ObjectRecord, RecordBody } from '../common/domain/registers/stored-object.ts';
import type { Clock } from '../common/ports/clock.ts';
import type { Disk } from '../common/ports/disk.ts';
import type { Log } from '../common/ports/log.ts';
import type { SkippedLogRange } from '../common/ports/offline-salvage.ts';
import { describesBody } from './bodies/body-footer.ts';
import { listLinkIds } from './bodies/body-format.ts';
import { BodyVerifier } from './bodies/body-verifier.ts';
import { isOutOfSpace, openIfExists } from './io/disk-errors.ts';
import { openDisplacedFiles } from './bodies/displaced-shards.ts';
import { listBodyFiles, type StoredFile } from './bodies/stored-files.ts';
import { getStoredSize, type IndexEntry } from './index/entry-format.ts';
import { BODY_IN_FILE, BODY_PREFIX_BYTES } from './log/log-format.ts';
import { LogSegments } from './log/log-segments.ts';
import { parseAcceptedRecord } from './log/stored-record.ts';
import { verifyInlineBody } from './log/write-ahead-log.ts';
import type { BodyIdentity, DamagedChunk, NamedPage, RegisterSummary } from './io/store.ts';
import {
  findIdentityCorrection,
  findLogCorrections,
  toReadOnlyDisk,
  type Corrections,
} from './directory/salvage/corrections.ts';
import {
  isIndexUsable,
  readSurvivingBytes,
  replayLossily,
  type SalvagedLog,
} from './directory/salvage/lossy-replay.ts';
import { hasOlderRecord, reconstructIdentity } from './directory/salvage/lost-identity.ts';
import { removeScratch, ScratchFullError, type ScratchSpace } from './directory/salvage/scratch-space.ts';
import type { TableSet } from './tables/table-set.ts';
import {
  closeRecovered,
  recoverStore,
  type StoreRecoveryDeps,
  type StoreRecoveryOptions,
  type StoreRecoveryOutcome,
} from './directory/store-recovery.ts';
import type { BodyLocation } from './index/staged-bodies.ts';
import { StoreState } from './index/store-state.ts';
import { SystemCopyFile } from './directory/system-copy-file.ts';
import { catchDamaged, readWithRetry } from './io/unreadable.ts';
import { hasIdentityFile, readIdentity, type Identity } from './directory/identity-file.ts';
import { isPlainCopy } from './directory/copy-check.ts';
import { readMinLogEnd } from './directory/log-end-file.ts';

export interface ReadOnlyStoreDeps extends Pick<StoreRecoveryDeps, 'olderIndex'> {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Log;
  /** The chunk size of a body file that has lost its footer, if it is not the default. */
  readonly chunkBytes?: number;
  /** Without it, an index that must be built stays in memory. */
  readonly allocateScratch?: () => ScratchSpace;
}

export type ReadOnlyOutcome =
  | { readonly kind: 'opened'; readonly store: ReadOnlyStore }
  | { readonly kind: 'unsupported-version'; readonly version: number }
  | { readonly kind: 'corrupt'; readonly file: string; readonly detail: string };

/** One copy of a body, or one shard. Offsets are those of the file. */
export interface BodyCopy {
  /** Where it is stored, for messages. */
  readonly label: string;
  /** The shard number, or 0 for a full copy. */
  readonly index: number;
  readonly chunkBytes: number;
  /** Returns bytes that match their checksums. Rejects if they are corrupt. */
  read(offset: number, length: number): Promise<Buffer>;
  /** Returns one chunk in whatever state it is. */
  readDamaged?(offset: number, length: number): Promise<DamagedChunk>;
  close?(): Promise<void>;
}

/** Resolves to null if there is no such copy. Rejects if it is corrupt, or its file cannot be opened. */
export type OpenCopy = () => Promise<BodyCopy | null>;

export function toMemoryCopy(label: string, bytes: Buffer): BodyCopy {
  const read = (offset: number, length: number): Promise<Buffer> =>
    Promise.resolve(bytes.subarray(offset, offset + length));
  return { label, index: 0, chunkBytes: bytes.length, read };
}

/** At least a node's own limit, so that replay drops no staged body that the node kept. */
const MAX_STAGED_BODIES = 100_000;
/** Per directory. Scans in order need little cache, and an export opens every drive of a cluster. */
const INDEX_BYTES = 32 * 1024 * 1024;
const IDENTITY_LOST =
  'the identity file is unreadable. If there are several log directories, move all but the current one elsewhere';

export class ReadOnlyStore {
  readonly directory: string;
  readonly identity: Identity;
  readonly state: StoreState;
  readonly systemCopy: Pick<SystemCopyFile, 'readSlice'>;
  /** The damaged bytes that every read corrects. */
  readonly corrections: Corrections;
  /** Whether the log, the index or the identity file is unusable even with the corrections. */
  readonly isLossy: boolean;
  /** See `isPlainCopy`. */
  readonly isCopy: boolean;
  readonly skipped: readonly SkippedLogRange[];
  readonly overwrittenKeys: SalvagedLog['overwrittenKeys'];
  /** The log position up to which a record may have been superseded in a gap. 0 if there is no gap. */
  readonly gapEnd: number;
  /** Rejects every write. */
  readonly disk: Disk;
  readonly #deps: ReadOnlyStoreDeps;
  readonly #segments: LogSegments;
  readonly #scratch: ScratchSpace | null;
  readonly #isProven: SalvagedLog['isProven'];
  #displacedFiles: ReturnType<typeof openDisplacedFiles> | undefined;

  /**
   * The caller must check that no node uses the directory. Rejects only on a disk error.
   *
   * @param scope - With `whole-log`, looks for corrections even if the node could start.
   */
  static async open(
    writableDeps: ReadOnlyStoreDeps,
    directory: string,
    scope: 'startup' | 'whole-log' = 'startup',
  ): Promise<ReadOnlyOutcome> {
    const corrections: Corrections = new Map();
    const deps = { ...writableDeps, disk: toReadOnlyDisk(writableDeps.disk, corrections) };
    if (await hasIdentityFile(deps.disk, directory)) await findIdentityCorrection(deps.disk, directory, corrections);
    const found = await readIdentity(deps.disk, directory);
    if (found.kind === 'unsupported-version') return found;
    const identity = found.kind === 'identity' ? found.identity : await reconstructIdentity(deps, directory);
    if (identity === null) return { kind: 'corrupt', file: directory, detail: IDENTITY_LOST };
    const { keyBits, logName, logSalt } = identity;
    const minEnd = await readMinLogEnd(deps.disk, directory, identity);
    const stateOptions = { keyBits, stagedBodiesMax: MAX_STAGED_BODIES, bodies: BODY_LIMITS };
    const recoveryDeps = { ...deps, newState: (tables: TableSet) => new StoreState(stateOptions, tables) };
    const scratch = deps.allocateScratch?.() ?? null;
    const isCopy = await isPlainCopy(deps.disk, directory, identity);
    const log = {
      isCopy,
      directory: `${directory}/${logName}`,
      keyBits,
      salt: Buffer.from(logSalt, 'hex'),
      minEnd,
      hasOlderIndex: identity.olderFormat !== undefined,
      indexBytesMax: INDEX_BYTES,
      scratch,
    };
    const request = { scope, corrections, hasLog: identity.hasLog };
    const replayed = await replay(recoveryDeps, log, request).catch(async (error: unknown) => {
      if (scratch === null) throw error;
      await removeScratch(scratch);
      throw isOutOfSpace(error) ? new ScratchFullError(scratch) : error;
    });
    if (replayed.kind === 'unsupported-version') return replayed;
    const contents = {
      ...replayed,
      corrections,
      scratch,
      isCopy,
      isLossy: replayed.isLossy || found.kind !== 'identity',
    };
    const member = replayed.state.node.layout?.members.find(({ nodeId }) => nodeId === identity.nodeId);
    const named = { ...identity, name: identity.name || (member?.name ?? '') };
    const store = new ReadOnlyStore(deps, directory, named, contents);
    if (found.kind === 'identity' || !(await hasOlderRecord(store))) return { kind: 'opened', store };
    return { kind: 'opened', store: new ReadOnlyStore(deps, directory, { ...named, hasOlderObjects: true }, contents) };
  }

  private constructor(
    deps: ReadOnlyStoreDeps,
    directory: string,
    identity: Identity,
    log: SalvagedLog &
      Pick<ReadOnlyStore, 'corrections' | 'isLossy' | 'isCopy'> & { readonly scratch: ScratchSpace | null },
  ) {
    this.#deps = deps;
    this.disk = deps.disk;
    this.directory = directory;
    this.identity = identity;
    this.state = log.state;
    this.#segments = log.segments;
    this.#scratch = log.scratch;
    this.systemCopy = new SystemCopyFile(deps, directory);
    this.corrections = log.corrections;
    this.isLossy = log.isLossy;
    this.isCopy = log.isCopy;
    this.skipped = log.skipped;
    this.overwrittenKeys = log.overwrittenKeys;
    this.#isProven = log.isProven;
    const gap = log.skipped.findLast(({ isGap }) => isGap);
    this.gapEnd = gap === undefined ? 0 : gap.position + (gap.bytes ?? Infinity);
  }

  /** @see Identity.hasOlderObjects */
  get hasOlderObjects(): boolean {
    return this.identity.hasOlderObjects === true;
  }

  /** @throws DhtError DHT_ERR_DATA_DAMAGED if the index entry is unreadable. */
  readSummary(key: ObjectKey): Promise<RegisterSummary | null> {
    return this.state.index.hold(key, () => this.state.getSummary(key));
  }

  /** Like `readSummary`, but with the log positions. */
  readEntry(key: ObjectKey): Promise<IndexEntry | null> {
    const { index } = this.state;
    return index.hold(key, () => index.find(key));
  }

  scanNames(...request: Parameters<StoreState['scanner']['scanNames']>): Promise<NamedPage> {
    return this.state.scanner.scanNames(...request);
  }

  /** Whether a gap in the log may have held a later change of the key. */
  async mayBeOutdated(key: ObjectKey): Promise<boolean> {
    if (this.gapEnd === 0 || this.#isProven(key)) return false;
    return ((await catchDamaged(this.readEntry(key)))?.recordAt ?? 0) < this.gapEnd;
  }

  /** Returns the body or shard of the key's accepted record, or null unless it is intact and stored in the log. */
  async readInlineBody(key: ObjectKey): Promise<Buffer | null> {
    const entry = await this.readEntry(key);
    return entry && (await this.readInlineBodyAt(entry.bodyAt, getStoredSize(entry)));
  }

  async readInlineBodyAt(bodyAt: number, size: number): Promise<Buffer | null> {
    return bodyAt > BODY_IN_FILE
      ? verifyInlineBody(await readSurvivingBytes(this.#segments, bodyAt, BODY_PREFIX_BYTES + size), size)
      : null;
  }

  /** Returns null if the record is corrupt or unreadable. */
  async loadAt(recordAt: number, recordBytes: number): Promise<ObjectRecord | null> {
    if (recordBytes === 0) return null;
    return (
      parseAcceptedRecord(await readSurvivingBytes(this.#segments, recordAt, recordBytes), recordBytes)?.record ?? null
    );
  }

  /** Returns the accepted record. Rejects if there is none, or if it is corrupt or unreadable. */
  async load(key: ObjectKey): Promise<ObjectRecord> {
    const { recordAt = 0, recordBytes = 0 } = (await this.readEntry(key)) ?? {};
    const record = await this.loadAt(recordAt, recordBytes);
    if (record === null) throw createDamageError(`checksum mismatch in the record at log position ${recordAt}`);
    return record;
  }

  /** Yields each place where this node may have the body, first the one that its log names. */
  async *listCopies(key: ObjectKey, body: RecordBody): AsyncGenerator<OpenCopy, void, void> {
    const { disk, directory, state } = this;
    const now = this.#deps.clock.monotonicNow();
    const { bodyId, digest } = body;
    const location = await catchDamaged(state.index.hold(key, () => state.bodies.locateBody(key, bodyId, now)));
    if (location !== null && location.at !== BODY_IN_FILE) {
      yield () => this.#openInline(location);
      // Other shards of the body may be in files.
      if (location.shard === undefined) return;
    }
    if (location === null && body.where !== 'file') return;
    this.#displacedFiles ??= openDisplacedFiles(disk, directory);
    const listDisplaced = await this.#displacedFiles;
    const files = listBodyFiles(disk, directory, {
      bodyId,
      shard: location?.at === BODY_IN_FILE ? location.shard : undefined,
      displaced: await listDisplaced(bodyId),
      findLinks: async () => ({ linkIds: await listLinkIds(disk, directory, bodyId), digest }),
    });
    for await (const file of files)
      yield async () => {
        const copy = await this.#openFile(file, body);
        if (copy === null && file.place === 'own' && location?.at === BODY_IN_FILE)
          throw createDamageError(`${file.path} is missing`);
        return copy;
      };
  }

  /** Whether a node has opened the directory since this store did, even on another machine. */
  async hasRestarted(): Promise<boolean> {
    const found = await readIdentity(this.#deps.disk, this.directory);
    if (found.kind === 'corrupt' || found.kind === 'missing') return false;
    return found.kind !== 'identity' || found.identity.bootCount !== this.identity.bootCount;
  }

  async close(): Promise<void> {
    await closeRecovered({ state: this.state, segments: this.#segments });
    if (this.#scratch !== null) await removeScratch(this.#scratch);
  }

  /** A damaged shard is still offered, because the body's digest may show that only its checksum is wrong. */
  async #openInline({ at, size, shard }: BodyLocation): Promise<BodyCopy> {
    const label = `the body at log position ${at}`;
    const bytes = await this.readInlineBodyAt(at, size);
    const index = shard?.index ?? 0;
    if (bytes !== null) return { ...toMemoryCopy(`${label} of ${this.directory}`, bytes), index };
    const error = createDamageError(`checksum mismatch in ${label}`);
    if (shard === undefined) throw error;
    const remains = await readSurvivingBytes(this.#segments, at + BODY_PREFIX_BYTES, size);
    return {
      label: `${label} of ${this.directory}`,
      index,
      chunkBytes: size,
      read: () => Promise.reject(error),
      readDamaged: () => Promise.resolve({ bytes: remains, checksum: null, recoveredChecksums: [], shard }),
    };
  }

  /** Returns null if there is no file. */
  async #openFile({ path, shard: named }: StoredFile, body: BodyIdentity): Promise<BodyCopy | null> {
    const file = await openIfExists(this.disk, path, 'read');
    if (file === null) return null;
    const { bodyId, dataShards } = body;
    const chunkBytes = this.#deps.chunkBytes ?? BODY_LIMITS.chunkBytes;
    const size = getShardSize(body.size, dataShards);
    const verifier = new BodyVerifier(file, { bodyId, size, chunkBytes, shard: named });
    const trailer = await readWithRetry(() => verifier.readTrailer()).catch(() => null);
    const { metadata, shard } = trailer ?? { metadata: null, shard: named };
    const isOtherBody = metadata !== null && !describesBody(metadata, body);
    if (isOtherBody || shard?.dataShards !== dataShards) {
      await file.close();
      throw createDamageError(`${isOtherBody ? 'digest mismatch' : 'unknown shard number'} in ${path}`);
    }
    return {
      label: path,
      index: shard?.index ?? 0,
      chunkBytes: metadata?.chunkBytes ?? chunkBytes,
      read: async (offset, length) => {
        const found = await verifier.read(offset, length);
        if (found === null) throw createDamageError(`checksum mismatch at offset ${offset} of ${path}`);
        return found.bytes;
      },
      readDamaged: (offset, length) => verifier.readDamaged(offset, length),
      close: () => file.close(),
    };
  }
}

interface ReplayRequest {
  readonly scope: 'startup' | 'whole-log';
  /** Receives the corrections of the log. */
  readonly corrections: Corrections;
  readonly hasLog: boolean;
}

type ReplayOutcome =
  | (SalvagedLog & { readonly kind: 'recovered'; readonly isLossy: boolean })
  | Extract<ReadOnlyOutcome, { kind: 'unsupported-version' }>;

async function replay(
  deps: StoreRecoveryDeps,
  log: StoreRecoveryOptions,
  { scope, corrections, hasLog }: ReplayRequest,
): Promise<ReplayOutcome> {
  // Null if a segment cannot be opened, or recovery needs a lost part of the index.
  const recover = (): Promise<StoreRecoveryOutcome | null> =>
    catchDamaged(readWithRetry(() => recoverStore(deps, log)));
  let recovered = scope === 'startup' ? await recover() : null;
  let written: LogSegments | null = null;
  if (recovered === null || recovered.kind === 'corrupt') {
    const onSegment = (file: string): void => deps.log.info('Scanning the log', { file });
    written = new LogSegments(
      { ...log, disk: deps.disk },
      await findLogCorrections(deps.disk, log, corrections, onSegment),
    );
    recovered = await recover();
  }
  if (recovered?.kind === 'unsupported-version') return recovered;
  if (recovered?.kind === 'recovered') {
    const isLogMissing = hasLog && recovered.segments.last() === null;
    if (!isLogMissing && (await isIndexUsable(recovered.state, written)))
      return { ...recovered, skipped: [], overwrittenKeys: new Set<ObjectKey>(), isProven: () => true, isLossy: false };
    await closeRecovered(recovered);
  }
  return { kind: 'recovered', ...(await replayLossily(deps, log, written)), isLossy: true };
}

function createDamageError(detail: string): DhtError {
  return new DhtError('DHT_ERR_DATA_DAMAGED', detail);
}
