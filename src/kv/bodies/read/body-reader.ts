/**
 * Streams a byte range of an immutable body from a `ChunkSource`, with read-ahead and retries.
 *
 * If every replica reports a chunk missing or corrupt, the object was replaced or is lost, and the stream fails.
 * Unresponsive replicas are retried for up to `progressTimeoutMs`.
 *
 * Memory: one window plus one chunk per stream. The window starts at `readAheadWindowBytes` (or two stripes), and grows
 * while round trips limit the stream. A shared budget bounds the total read-ahead, including the fetches being
 * consumed, so many slow readers cannot exhaust memory. A consumer must therefore read to the end or cancel.
 * Source: protocol#reads, R8.
 */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { allowMove, freeBody } from '../../../common/domain/bodies/body-memory.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import { BODY_LINGER_MS } from '../../../common/domain/limits.ts';
import type { BodyReader, ByteRange } from '../../../common/domain/registers/object-operation.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';

/** Read-ahead memory budget, in bytes, shared by a group of streams. */
export class ReadAheadBudget {
  readonly #maxBytes: number;
  #availableBytes: number;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
    this.#availableBytes = maxBytes;
  }

  get availableBytes(): number {
    return this.#availableBytes;
  }

  /** Takes bytes that are known to be available. Returns a function whose first call releases them. */
  reserve(bytes: number): () => void {
    let heldBytes = bytes;
    this.#availableBytes -= bytes;
    return () => {
      this.release(heldBytes);
      heldBytes = 0;
    };
  }

  /** @param isGrowth - Leaves half of the budget, so that grown windows cannot starve other streams. */
  tryAcquire(bytes: number, isGrowth = false): boolean {
    if (bytes > this.#availableBytes - (isGrowth ? this.#maxBytes / 2 : 0)) return false;
    this.#availableBytes -= bytes;
    return true;
  }

  release(bytes: number): void {
    this.#availableBytes += bytes;
  }
}

export interface RemoteBodyReaderDeps {
  readonly sleeper: Sleeper;
  readonly readAheadBudget: ReadAheadBudget;
}

export interface RemoteBodyReaderOptions {
  readonly chunkBytes: number;
  /**
   * Bytes per fetch: a multiple of `chunkBytes`, at most one frame body. Larger fetches need fewer RPCs, but only
   * single-chunk fetches use pooled buffers (domain/bodies/body-memory.ts).
   */
  readonly fetchBytes: number;
  /** Maximum bytes in flight or buffered per reader. At least `fetchBytes`. */
  readonly readAheadWindowBytes: number;
  /** The size to which that window may grow. By default, it does not. */
  readonly grownWindowBytesMax?: number;
  /** Timeout for one fetch from one replica. */
  readonly callTimeoutMs: number;
  /** The stream fails if no chunk arrives for this long. */
  readonly progressTimeoutMs: number;
}

/** Why one attempt to fetch has failed. */
export interface FetchMiss {
  /** Every source has replied. */
  readonly isMissingEverywhere: boolean;
  /** A source that has not replied may still supply the bytes. */
  readonly shouldWait: boolean;
  /** A source has been too busy to read during this stream, and so may well have the bytes. */
  readonly isOverloaded?: boolean;
}

export interface ChunkSource {
  /**
   * Returns the lengths of the next chunks in [offset, end) that should be fetched together. At least one.
   *
   * @param maxBytes - Limits each length. A multiple of `chunkBytes`.
   */
  plan(offset: number, end: number, maxBytes: number): readonly number[];
  /** Makes one attempt to fetch planned chunks, or only the first of them. Never rejects. */
  fetch(offset: number, lengths: readonly number[], isCanceled: () => boolean): Promise<Buffer[] | FetchMiss>;
  /** Keeps the files open. Never rejects. */
  keepAlive?(): Promise<void>;
}

export interface RemoteBodyReaderTask {
  readonly source: ChunkSource;
  readonly size: number;
  readonly range: ByteRange;
  /**
   * True for a body stored in its own file. Chunks of other bodies may be shared with a cache and must not be freed.
   */
  readonly isInFile: boolean;
  /** Called if every replica lacks the body, to tell data loss from an overwrite. Never rejects. */
  readonly isLost?: () => Promise<boolean>;
  /** Called if the stream fails. Opens the rest of the range if another file now has the same data. Never rejects. */
  readonly reopen?: ((rest: ByteRange) => Promise<BodyReader | null>) | undefined;
}

const RETRY_DELAY_MS = 200;
const KEEP_ALIVE_INTERVAL_MS = BODY_LINGER_MS / 3;
/** Ends the keep-alive of a reader that was never canceled. A client that stalls is disconnected much earlier. */
const MAX_IDLE_MS = 600_000;
/** A shorter wait does not grow the window: at this round trip time, the initial one carries 1 GB/s. */
const MIN_STALL_MS = 2;
/** A window that takes longer than this share of the call timeout to arrive is too large for the link or the disks. */
const MAX_TIMEOUT_SHARE = 1 / 4;

interface PendingChunk {
  readonly offset: number;
  readonly timing: { readonly requestedAt: MonotonicMs; latencyMs: number };
  readonly bytes: Promise<Buffer | null>;
  readonly budgetBytes: number;
}

export class RemoteBodyReader implements BodyReader {
  readonly #deps: RemoteBodyReaderDeps;
  readonly #options: RemoteBodyReaderOptions;
  readonly #task: RemoteBodyReaderTask;
  readonly #end: number;
  #offset: number;
  #window: PendingChunk[] = [];
  #windowBytes: number;
  #reservedBytes = 0;
  /** The budget of the chunk that the consumer has. */
  #deliveredBytes = 0;
  #failure: DhtError | null = null;
  #isStopped = false;
  #isCanceled = false;
  /** Continues the stream after a failure. */
  #successor: BodyReader | null = null;
  /** Null until the keep-alive starts. */
  #endKeepAlive: (() => void) | null = null;
  #readAt: MonotonicMs;

  constructor(deps: RemoteBodyReaderDeps, options: RemoteBodyReaderOptions, task: RemoteBodyReaderTask) {
    this.#deps = deps;
    this.#options = options;
    this.#task = task;
    this.#windowBytes = options.readAheadWindowBytes;
    this.#readAt = deps.sleeper.clock.monotonicNow();
    this.#offset = Math.min(task.range.offset, task.size);
    this.#end = Math.min(task.range.offset + task.range.length, task.size);
  }

  /**
   * Reads ahead before the first `next`. Resolves to whether that has supplied the whole range. Never rejects.
   *
   * @param isAwaited - Fetches the first chunk even if the budget is exhausted.
   */
  async prefetch(isAwaited: boolean): Promise<boolean> {
    this.#fillWindow({ isReaderWaiting: isAwaited });
    return this.#offset === this.#end && !(await Promise.all(this.#window.map(({ bytes }) => bytes))).includes(null);
  }

  /**
   * Returns the next chunk, or null at the end of the range.
   *
   * @throws DhtError DHT_ERR_DATA_LOST or DHT_ERR_BODY_GONE if every replica lacks it, or, if no other can supply
   *   it, DHT_ERR_OVERLOADED (one was too busy) or DHT_ERR_NO_QUORUM.
   */
  async next(): Promise<Buffer | null> {
    if (this.#isStopped) return this.#successor && (await this.#successor.next());
    this.#releaseDelivered();
    this.#fillWindow({ isReaderWaiting: true });
    const chunk = this.#window.shift();
    if (chunk === undefined) return null;
    // The client has been waiting for a prefetched first chunk all along.
    const isFirst = chunk.offset === this.#task.range.offset;
    const neededAt = isFirst ? chunk.timing.requestedAt : this.#deps.sleeper.clock.monotonicNow();
    const bytes = await chunk.bytes;
    this.#reservedBytes -= chunk.budgetBytes;
    this.#deliveredBytes += chunk.budgetBytes;
    if (this.#isStopped) {
      this.#releaseDelivered();
      return this.#discard(bytes);
    }
    if (bytes === null) return await this.#recover(chunk.offset);
    this.#resizeWindow(chunk, neededAt);
    this.#fillWindow({ isReaderWaiting: false });
    this.#readAt = this.#deps.sleeper.clock.monotonicNow();
    if (this.#offset === this.#end) this.#endKeepAlive?.();
    else if (this.#endKeepAlive === null && this.#task.isInFile) void this.#keepAlive();
    return this.#task.isInFile ? allowMove(bytes) : bytes;
  }

  free(chunk: Buffer): void {
    if (this.#task.isInFile) freeBody(chunk);
  }

  cancel(): void {
    this.#isCanceled = true;
    this.#successor?.cancel();
    this.#stop();
  }

  async #recover(offset: number): Promise<Buffer | null> {
    this.#stop();
    const { reopen } = this.#task;
    if (reopen !== undefined) this.#successor = await reopen({ offset, length: this.#end - offset });
    if (this.#successor === null) throw await this.#diagnoseFailure();
    if (this.#isCanceled) this.#successor.cancel();
    return await this.#successor.next();
  }

  #stop(): void {
    this.#isStopped = true;
    this.#endKeepAlive?.();
    this.#releaseDelivered();
    for (const chunk of this.#window) {
      this.#deps.readAheadBudget.release(chunk.budgetBytes);
      void chunk.bytes.then((bytes) => this.#discard(bytes));
    }
    this.#window = [];
  }

  /** A replica closes a deleted file once it is idle (R7), and a slow client can leave it idle for longer than that. */
  async #keepAlive(): Promise<void> {
    const { sleeper } = this.#deps;
    const { promise: ended, resolve } = Promise.withResolvers<true>();
    this.#endKeepAlive = () => resolve(true);
    while ((await sleeper.withTimeout(ended, KEEP_ALIVE_INTERVAL_MS)) === null && !sleeper.isStopped) {
      if (elapsedMs(this.#readAt, sleeper.clock.monotonicNow()) >= MAX_IDLE_MS) return;
      await this.#task.source.keepAlive?.();
    }
  }

  async #diagnoseFailure(): Promise<DhtError> {
    const failure = this.#failure ?? new DhtError('DHT_ERR_NO_QUORUM', 'no replica could serve the object data');
    const isLost = failure.code === 'DHT_ERR_BODY_GONE' && (await this.#task.isLost?.()) === true;
    return isLost
      ? new DhtError('DHT_ERR_DATA_LOST', 'the object data is missing or corrupt on every replica')
      : failure;
  }

  /** Frees an undelivered chunk immediately. Left to the garbage collector, it would use memory outside the budget. */
  #discard(bytes: Buffer | null): null {
    if (bytes !== null) this.free(bytes);
    return null;
  }

  #releaseDelivered(): void {
    this.#deps.readAheadBudget.release(this.#deliveredBytes);
    this.#deliveredBytes = 0;
  }

  /**
   * If the consumer has waited for most of a fetch, round trips limit the stream. Behind a saturated link or disk, the
   * chunks arrive evenly and each wait is short. If a chunk has long been ready, the consumer is the limit.
   */
  #resizeWindow({ timing: { requestedAt, latencyMs }, budgetBytes }: PendingChunk, neededAt: MonotonicMs): void {
    const { readAheadWindowBytes, grownWindowBytesMax = 0, callTimeoutMs } = this.#options;
    const waitedMs = latencyMs - elapsedMs(requestedAt, neededAt);
    let bytes = this.#windowBytes;
    if (latencyMs > callTimeoutMs * MAX_TIMEOUT_SHARE || -waitedMs > latencyMs) bytes -= budgetBytes;
    else if (waitedMs >= Math.max(MIN_STALL_MS, latencyMs / 2)) bytes *= 2;
    this.#windowBytes = Math.max(readAheadWindowBytes, Math.min(bytes, grownWindowBytesMax));
  }

  /**
   * Reads ahead while the budget allows. If the budget is exhausted, fetches only the chunk that the reader needs now.
   */
  #fillWindow({ isReaderWaiting }: { readonly isReaderWaiting: boolean }): void {
    const { chunkBytes, fetchBytes, readAheadWindowBytes } = this.#options;
    const { source } = this.#task;
    const { readAheadBudget, sleeper } = this.#deps;
    while (!this.#isStopped && this.#offset < this.#end) {
      const planned = source.plan(this.#offset, this.#end, fetchBytes);
      const bytes = planned.reduce((sum, length) => sum + length);
      // One stripe is fetched while the previous one is consumed.
      const initialBytes = planned.length > 1 ? Math.max(readAheadWindowBytes, 2 * bytes) : readAheadWindowBytes;
      const totalBytes = this.#reservedBytes + bytes;
      const isReadAhead =
        totalBytes <= Math.max(initialBytes, this.#windowBytes) &&
        readAheadBudget.tryAcquire(bytes, totalBytes > initialBytes);
      if (isReadAhead) this.#reservedBytes += bytes;
      else if (!isReaderWaiting || this.#window.length > 0) return;
      const lengths = isReadAhead ? planned : source.plan(this.#offset, this.#end, chunkBytes).slice(0, 1);
      const timing = { requestedAt: sleeper.clock.monotonicNow(), latencyMs: 0 };
      const fetched = this.#fetch(this.#offset, lengths, timing);
      for (const [i, length] of lengths.entries()) {
        const chunk = fetched.then((chunks) => chunks?.[i] ?? null);
        this.#window.push({ offset: this.#offset, timing, bytes: chunk, budgetBytes: isReadAhead ? length : 0 });
        this.#offset += length;
      }
    }
  }

  /** Resolves to null if the chunks cannot be supplied. Never rejects. */
  async #fetch(
    offset: number,
    lengths: readonly number[],
    timing: PendingChunk['timing'],
  ): Promise<readonly Buffer[] | null> {
    const { sleeper } = this.#deps;
    for (;;) {
      const result = await this.#task.source.fetch(offset, lengths, () => this.#isStopped);
      timing.latencyMs = elapsedMs(timing.requestedAt, sleeper.clock.monotonicNow());
      if (Array.isArray(result)) return result;
      if (this.#isStopped) return null;
      if (result.isMissingEverywhere)
        this.#failure = new DhtError(
          'DHT_ERR_BODY_GONE',
          'no replica has the object data any longer; it was probably replaced or deleted during the read',
        );
      else if (!result.shouldWait || timing.latencyMs >= this.#options.progressTimeoutMs)
        this.#failure =
          result.isOverloaded === true
            ? new DhtError('DHT_ERR_OVERLOADED', 'the disks that hold the object data are too busy')
            : new DhtError('DHT_ERR_NO_QUORUM', 'no replica that holds the object data responded');
      else if (sleeper.isStopped) this.#failure = new DhtError('DHT_ERR_NO_QUORUM', 'the node is shutting down');
      if (this.#failure !== null) return null;
      await sleeper.wait(RETRY_DELAY_MS);
      if (this.#isStopped) return null;
    }
  }
}
