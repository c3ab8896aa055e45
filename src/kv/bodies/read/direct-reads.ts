/**
 * Reads cells from the files of sibling drives, which saves sending them between processes.
 *
 * The drive's node decides. Only it knows that a file with valid checksums is wrong, so it must have replied to a
 * probe with `intact` just before. That probe also makes it keep a replaced file readable (R7). Whatever goes wrong
 * with a direct read, the node is asked for the same cell, and so finds and reports any damage itself.
 *
 * Source: docs/internals/erasure-coding/reads.md#direct-reads.
 */
import { allocateBuffer, allocateChunk, freeBody } from '../../../common/domain/bodies/body-memory.ts';
import { isSameShard, type ShardId } from '../../../common/domain/bodies/erasure-code.ts';
import type { BodyId } from '../../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { ByteRange } from '../../../common/domain/registers/object-operation.ts';
import { crc32 } from '../../../common/encoding/crc32.ts';
import type { Clock, Timer } from '../../../common/ports/clock.ts';
import type { SiblingDrives, SiblingFile } from '../../../common/ports/sibling-drives.ts';
import { getReply, type CallOutcome } from '../../../rpc/peer/peer-caller.ts';
import {
  CHUNK_CHECKSUM_BYTES,
  getBodyPath,
  getFileBytes,
  readBodyMetadata,
  type BodyFileMetadata,
  type ReadableFile,
} from '../../../storage/bodies/body-format.ts';
import { readVerified } from '../../../storage/bodies/body-range.ts';
import { DriveThreads } from './drive-threads.ts';
import { isShortRange } from './read-plan.ts';

/** How long the reply to a probe permits direct reads. */
export const LEASE_MS = 1000;
/** An open file would prevent an unmount. */
export const IDLE_CLOSE_MS = 50;
const MAX_OPEN_FILES_PER_DRIVE = 64;
/** Also bounds the memory that a hung read keeps. */
const MAX_CELLS_PER_READ = 8;

export const DIRECT_READ_RESULTS = ['direct', 'fallback'] as const;

type Outcome = CallOutcome<'chunk-fetch'>;

/** The state that all streams of a node share. */
export class DirectReads {
  readonly clock: Clock;
  readonly siblings: SiblingDrives;
  readonly chunkBytes: number;
  readonly threads: DriveThreads;
  readonly onRead: (result: (typeof DIRECT_READ_RESULTS)[number], bytes: number) => void;
  /** By data directory. */
  readonly openFileCounts = new Map<string, number>();

  constructor(clock: Clock, siblings: SiblingDrives, chunkBytes: number, onRead: DirectReads['onRead']) {
    this.onRead = onRead;
    this.clock = clock;
    this.siblings = siblings;
    this.chunkBytes = chunkBytes;
    this.threads = new DriveThreads(clock, siblings.threadsMax);
  }
}

interface Lease {
  readonly probedAt: MonotonicMs;
  readonly probe: Promise<Outcome>;
  /** Set if the probe permits reads. Ends with the lease, because the node may then have replaced a wrong file. */
  file: ShardFile | null;
}

/** Reads the shards of one body for one stream. */
export class DirectReader {
  readonly #shared: DirectReads;
  readonly #bodyId: BodyId;
  readonly #shardBytes: number;
  /** By member name. */
  readonly #leases = new Map<string, Lease>();

  constructor(shared: DirectReads, bodyId: BodyId, shardBytes: number) {
    this.#shared = shared;
    this.#bodyId = bodyId;
    this.#shardBytes = shardBytes;
  }

  /** Uses a probe that has already been sent in place of the first one. */
  adopt(member: string, probe: Promise<Outcome>, probedAt: MonotonicMs): void {
    this.#addLease(member, probe, probedAt);
  }

  /**
   * Fetches a range of a member's own shard, directly if possible. Never rejects.
   *
   * @param call - Sends `chunk-fetch` to the member.
   */
  async fetch(
    member: string,
    range: ByteRange,
    call: (range: ByteRange, reopensFile?: boolean) => Promise<Outcome>,
  ): Promise<Outcome> {
    const { clock, siblings, threads, chunkBytes, onRead } = this.#shared;
    const directory = siblings.findDirectory(member);
    if (directory === undefined || isShortRange(chunkBytes, range)) return await call(range);
    const fallBack = (reopensFile = false): Promise<Outcome> => {
      onRead('fallback', range.length);
      return call(range, reopensFile);
    };
    if (range.length > 0 && threads.isBlocked(directory)) return await fallBack();
    let lease = this.#leases.get(member);
    if (lease === undefined || range.length === 0 || this.#hasExpired(lease))
      lease = this.#addLease(member, call({ offset: 0, length: 0 }), clock.monotonicNow());
    const outcome = await lease.probe;
    if (range.length === 0) return outcome;
    if (outcome.kind !== 'reply') {
      // A second call would double the timeout. The caller's retry probes again.
      if (this.#leases.get(member) === lease) this.#leases.delete(member);
      return outcome;
    }
    const reply = getReply(outcome, 'chunk-fetch-reply');
    if (reply === null || lease.file === null) return await fallBack();
    const body = await lease.file.read(range);
    if (body === null) return await fallBack(lease.file.takeSuspicion());
    onRead('direct', range.length);
    return { ...outcome, reply: { ...reply, body } };
  }

  /** Whether every data shard may be read now, without waiting for a node. */
  canReadStripes(dataShards: number): boolean {
    return this.#findDataFiles(dataShards) !== null;
  }

  /**
   * Reads whole stripes into `cells`, in the order of the body. Never rejects.
   *
   * @param offset - In the shard files.
   * @returns Whether all cells are verified. If not, they may still be written to later.
   */
  async readStripes(dataShards: number, offset: number, cells: readonly Buffer[]): Promise<boolean> {
    const { chunkBytes: length, onRead } = this.#shared;
    const files = this.#findDataFiles(dataShards);
    if (files === null) return false;
    const reads = cells.map((cell, i) =>
      (files[i % dataShards] as ShardFile).read({ offset: offset + Math.floor(i / dataShards) * length, length }, cell),
    );
    if ((await Promise.all(reads)).includes(null)) return false;
    onRead('direct', cells.length * length);
    return true;
  }

  /** Returns the files by shard number, or null if one is not permitted or not usable. */
  #findDataFiles(dataShards: number): readonly ShardFile[] | null {
    const files: (ShardFile | null)[] = Array.from({ length: dataShards }, () => null);
    for (const lease of this.#leases.values()) {
      const { file } = lease;
      const isData = file?.shard.dataShards === dataShards && file.shard.index < dataShards;
      if (isData && file.isUsable && !this.#hasExpired(lease)) files[file.shard.index] = file;
    }
    return files.every((file) => file !== null) ? files : null;
  }

  #hasExpired(lease: Lease): boolean {
    const now = this.#shared.clock.monotonicNow();
    return elapsedMs(lease.probedAt, now) >= LEASE_MS;
  }

  #addLease(member: string, probe: Promise<Outcome>, probedAt: MonotonicMs): Lease {
    const lease: Lease = { probedAt, probe, file: null };
    this.#leases.set(member, lease);
    void probe.then((outcome) => {
      const reply = getReply(outcome, 'chunk-fetch-reply');
      const directory = this.#shared.siblings.findDirectory(member);
      if (reply?.state !== 'intact' || reply.shard === null || reply.isMisplaced || directory === undefined) return;
      const expected = { bodyId: this.#bodyId, size: this.#shardBytes, shard: reply.shard };
      lease.file = new ShardFile(this.#shared, member, directory, expected);
    });
    return lease;
  }
}

interface ExpectedFile {
  readonly bodyId: BodyId;
  readonly size: number;
  readonly shard: ShardId;
}

interface Read extends ByteRange {
  /** The caller's buffer for a whole cell. */
  readonly target: Buffer | undefined;
  readonly resolve: (bytes: Buffer | null) => void;
}

/** A shard file that is open only while it is being read. One operation runs at a time, for all adjacent cells. */
class ShardFile {
  readonly #shared: DirectReads;
  readonly #member: string;
  readonly #directory: string;
  readonly #expected: ExpectedFile;
  /** Oldest first, including those in progress. */
  readonly #reads: Read[] = [];
  #file: SiblingFile | null = null;
  #metadata: BodyFileMetadata | null = null;
  #idleTimer: Timer | null = null;
  #hasFailed = false;
  #isSuspect = false;

  constructor(shared: DirectReads, member: string, directory: string, expected: ExpectedFile) {
    this.#shared = shared;
    this.#member = member;
    this.#directory = directory;
    this.#expected = expected;
  }

  get shard(): ShardId {
    return this.#expected.shard;
  }

  get isUsable(): boolean {
    return !this.#hasFailed && !this.#shared.threads.isBlocked(this.#directory);
  }

  /** Returns true once if the file was missing or invalid, which its node cannot see through a cached handle. */
  takeSuspicion(): boolean {
    const isSuspect = this.#isSuspect;
    this.#isSuspect = false;
    return isSuspect;
  }

  /** Resolves to verified bytes, which the caller must free, or to null. */
  read({ offset, length }: ByteRange, target?: Buffer): Promise<Buffer | null> {
    if (this.#hasFailed || offset + length > this.#expected.size) return Promise.resolve(null);
    return new Promise((resolve) => {
      if (this.#reads.push({ offset, length, target, resolve }) > 1) return;
      this.#idleTimer?.cancel();
      // The stream requests the rest of its window meanwhile.
      this.#shared.clock.after(0, () => this.#schedule());
    });
  }

  #schedule(): void {
    let isRunning = false;
    const work = async (): Promise<void> => {
      isRunning = true;
      const batch = this.#selectBatch();
      const buffers: Buffer[] = [];
      const isPermitted = this.#canRead();
      const isValid = isPermitted && (await this.#readBatch(batch, buffers).catch(() => false));
      isRunning = false;
      this.#isSuspect = isPermitted && !isValid;
      if (!isValid || this.#hasFailed) {
        for (const [i, bytes] of buffers.entries()) if (bytes !== batch[i]?.target) freeBody(bytes);
        return fail();
      }
      for (const bytes of buffers) this.#reads.shift()?.resolve(bytes);
      if (this.#reads.length > 0) this.#schedule();
      else if (getEnd(batch) === this.#expected.size) this.#close();
      else this.#idleTimer = this.#shared.clock.after(IDLE_CLOSE_MS, () => this.#close());
    };
    const fail = (): void => {
      this.#hasFailed = true;
      for (const { resolve } of this.#reads.splice(0)) resolve(null);
      if (!isRunning) this.#close();
    };
    this.#shared.threads.run(this.#directory, work, fail);
  }

  #canRead(): boolean {
    const { siblings, openFileCounts } = this.#shared;
    // The drive may have been taken offline while this read was queued.
    if (siblings.findDirectory(this.#member) !== this.#directory) return false;
    return this.#file !== null || (openFileCounts.get(this.#directory) ?? 0) < MAX_OPEN_FILES_PER_DRIVE;
  }

  /** Returns the oldest read, and if that is a whole cell, the adjacent ones behind it. */
  #selectBatch(): readonly Read[] {
    const batch = this.#reads.slice(0, 1);
    for (const read of this.#reads.slice(1, MAX_CELLS_PER_READ)) {
      if (read.offset !== getEnd(batch) || ![...batch, read].every((each) => this.#isCell(each))) break;
      batch.push(read);
    }
    return batch;
  }

  #isCell({ offset, length }: ByteRange): boolean {
    const { chunkBytes } = this.#shared;
    return offset % chunkBytes === 0 && length === Math.min(chunkBytes, this.#expected.size - offset);
  }

  /** Adds a buffer for each read to `buffers`, and returns whether all of them are verified. */
  async #readBatch(batch: readonly Read[], buffers: Buffer[]): Promise<boolean> {
    const { chunkBytes } = this.#shared;
    const { size } = this.#expected;
    const [first] = batch;
    if (first === undefined) return false;
    const file = (this.#file ??= await this.#open());
    if (file === null) return false;
    const span = { start: first.offset, end: getEnd(batch) };
    if (!this.#isCell(first)) {
      const metadata = await this.#loadMetadata(toReadable(file));
      const bytes = metadata && (await readVerified(toReadable(file), metadata, span));
      return bytes !== null && buffers.push(bytes) > 0;
    }
    for (const { length, target } of batch)
      buffers.push(target ?? (length === chunkBytes ? allocateChunk : allocateBuffer)(length));
    const isWhole = span.start === 0 && span.end === size;
    const trailer = isWhole ? Buffer.allocUnsafe(getFileBytes(size, chunkBytes) - size) : null;
    const readBytes = await file.read(span.start, trailer === null ? buffers : [...buffers, trailer]);
    if (readBytes !== span.end - span.start + (trailer?.length ?? 0)) return false;
    const metadata = await this.#loadMetadata(trailer === null ? toReadable(file) : toTail(trailer, size));
    const firstChunk = span.start / chunkBytes;
    return buffers.every(
      (bytes, i) => crc32(bytes) === metadata?.table.readUInt32BE((firstChunk + i) * CHUNK_CHECKSUM_BYTES),
    );
  }

  /** Returns null unless the trailer is intact and describes the expected shard. */
  async #loadMetadata(file: ReadableFile): Promise<BodyFileMetadata | null> {
    const { chunkBytes } = this.#shared;
    const { bodyId, size, shard } = this.#expected;
    const metadata = (this.#metadata ??= await readBodyMetadata(file, bodyId, getFileBytes(size, chunkBytes)));
    const hasLayout = metadata?.size === size && metadata.chunkBytes === chunkBytes;
    return hasLayout && isSameShard(metadata.shard, shard) ? metadata : null;
  }

  async #open(): Promise<SiblingFile | null> {
    const { siblings } = this.#shared;
    this.#countOpenFiles(1);
    const file = await siblings.open(getBodyPath(this.#directory, this.#expected.bodyId)).catch(() => null);
    if (file === null) this.#countOpenFiles(-1);
    return file;
  }

  #close(): void {
    const file = this.#file;
    if (file === null) return;
    this.#file = this.#metadata = null;
    const close = async (): Promise<void> => {
      await file.close().catch(() => undefined);
      this.#countOpenFiles(-1);
    };
    this.#shared.threads.run(this.#directory, close, null);
  }

  #countOpenFiles(change: number): void {
    const { openFileCounts } = this.#shared;
    openFileCounts.set(this.#directory, (openFileCounts.get(this.#directory) ?? 0) + change);
  }
}

function getEnd(ranges: readonly ByteRange[]): number {
  const { offset = 0, length = 0 } = ranges.at(-1) ?? {};
  return offset + length;
}

/** The length of a file follows from its shard's size, so nothing asks for it. */
const getNoSize = (): Promise<number> => Promise.resolve(0);

function toReadable(file: SiblingFile): ReadableFile {
  const read = async (position: number, length: number): Promise<Buffer> => {
    const bytes = allocateBuffer(length);
    return bytes.subarray(0, await file.read(position, [bytes]));
  };
  return { read, size: getNoSize };
}

/** A file whose bytes from `start` on are `tail`. The others read as zeros. */
function toTail(tail: Buffer, start: number): ReadableFile {
  const read = (position: number, length: number): Promise<Buffer> => {
    const bytes = Buffer.allocUnsafe(length).fill(0);
    tail.copy(bytes, Math.max(0, start - position), Math.max(0, position - start));
    return Promise.resolve(bytes);
  };
  return { read, size: getNoSize };
}
