/**
 * Streams a large body from the coordinator to one replica. Chunks are pipelined and retained until acknowledged, so
 * the stream can resume after a lost message or connection.
 *
 * A message costs about as much CPU time as copying a chunk, so it carries a batch of chunks, and the last one also
 * the end of the upload. A slow client's chunks wait only briefly for their batch. A slow replica gets one chunk per
 * message, because the fan-out sees its progress only in replies.
 *
 * After a failure the sender drains its in-flight requests, waits `retryMs`, and probes with the first unacknowledged
 * batch. If the probe succeeds, it resends the rest. The replica is dropped from the upload, and repaired later, if it
 * rejects the body, is out of space, lags too far, or makes no progress before the retry timeout.
 *
 * Chunk buffers are shared by all senders of the same bytes and must not be modified. Source: protocol#large-bodies.
 */
import { getShardSize, type ShardId } from '../../../common/domain/bodies/erasure-code.ts';
import type { BodyId, NodeId } from '../../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { PeerTarget } from '../../../common/domain/cluster/peer-identity.ts';
import { sumLengths } from '../../../common/encoding/bytes.ts';
import type { Timer } from '../../../common/ports/clock.ts';
import { getReply, type CallOutcome, type PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { StageReply, StageRequest } from '../../../rpc/protocol/message.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import { parseOutOfSpace, type WriteRejection } from '../rejection.ts';

export interface UploadSenderDeps {
  readonly caller: PeerCaller;
  readonly sleeper: Sleeper;
  /** The replicas whose latest write was fast enough for batches. Shared by all uploads of the node. */
  readonly fastReplicas: Set<NodeId | null>;
  /** Called when the replica acknowledges more bytes or becomes unreachable, or the sender reaches a final state. */
  readonly onChange: () => void;
}

export interface UploadSenderOptions {
  /** Maximum chunks per message. The fan-out's window must hold them. */
  readonly batchChunks: number;
  /** Timeout per RPC. Must allow for a full window of earlier chunks to be written first. */
  readonly callTimeoutMs: number;
  /** The replica is dropped after failing for this long without progress. */
  readonly retryTimeoutMs: number;
  readonly retryMs: number;
}

export interface UploadSenderTask {
  readonly target: PeerTarget;
  readonly name: string;
  readonly bodyId: BodyId;
  /** Null for a full copy. Otherwise, all offsets refer to this shard. */
  readonly shard: ShardId | null;
  readonly freesSpace: boolean;
}

/** How long a chunk waits for the rest of its batch. */
const MAX_BATCH_DELAY_MS = 200;
/** At this rate, a batch takes half as long as the fan-out waits for a reply (`SHARD_GRACE`). */
const MAX_FAST_MS_PER_CHUNK = 250;

export class UploadSender {
  readonly #deps: UploadSenderDeps;
  readonly #options: UploadSenderOptions;
  readonly #task: UploadSenderTask;
  #state: 'sending' | 'stored' | 'dropped' = 'sending';
  #flowState: 'open' | 'draining' | 'probing' = 'open';
  /** Consecutive from `#ackedBytes`, including chunks not yet sent. */
  #unackedChunks: Buffer[] = [];
  /** How many of them have been sent in this attempt. */
  #sentCount = 0;
  #ackedBytes = 0;
  #inFlight = 0;
  #end: StageRequest['end'] = null;
  #isEndSent = false;
  #batchTimer: Timer | null = null;
  /** Time of the first failure since the last progress, or null while healthy. */
  #failingSince: MonotonicMs | null = null;
  #outOfSpaceRejection: WriteRejection | null = null;
  #hasFailed = false;
  #isUnreachable = false;

  constructor(deps: UploadSenderDeps, options: UploadSenderOptions, task: UploadSenderTask) {
    this.#deps = deps;
    this.#options = options;
    this.#task = task;
  }

  get state(): 'sending' | 'stored' | 'dropped' {
    return this.#state;
  }

  /** The rejection, if the replica was dropped for lack of space. */
  get outOfSpace(): WriteRejection | null {
    return this.#outOfSpaceRejection;
  }

  /** Bytes that the replica has written. */
  get ackedBytes(): number {
    return this.#ackedBytes;
  }

  /**
   * Whether any send failed. If so, a connection may still reference acknowledged chunks, so their buffers must not be
   * reused.
   */
  get hasFailed(): boolean {
    return this.#hasFailed;
  }

  /** Whether the latest request for a shard found no connection. The sender still retries. Never set for a copy. */
  get isUnreachable(): boolean {
    return this.#isUnreachable;
  }

  /** Queues the next chunk. It is sent with its batch, with the end, or after a short delay. */
  push(chunk: Buffer): void {
    if (this.#state !== 'sending') return;
    this.#unackedChunks.push(chunk);
    this.#batchTimer ??= this.#deps.sleeper.clock.after(MAX_BATCH_DELAY_MS, () => {
      this.#batchTimer = null;
      this.#sendQueued(1);
    });
  }

  sendFullBatches(): void {
    this.#sendQueued(this.#getBatchChunks());
  }

  /** Marks the body complete, so that the replica verifies it and makes it durable. */
  end(size: number, digest: string): void {
    this.#end = { size, digest, shard: this.#task.shard };
    this.#sendQueued(1);
  }

  /**
   * Drops the replica from the upload. The replica keeps its partial data, so a later repair can resume the transfer.
   */
  drop(): void {
    if (this.#state !== 'sending') return;
    this.#state = 'dropped';
    this.#hasFailed = true;
    this.#unackedChunks = [];
    this.#cancelBatchTimer();
    this.#deps.onChange();
  }

  /** Aborts the upload. The replica discards its partial data. */
  abort(): void {
    this.drop();
    const { target, name, bodyId } = this.#task;
    const request = { kind: 'stage-abort', name, bodyId } as const;
    void this.#deps.caller.call<'stage-abort'>(target, request, this.#options.callTimeoutMs);
  }

  #getBatchChunks(): number {
    return this.#deps.fastReplicas.has(this.#task.target.nodeId) ? this.#options.batchChunks : 1;
  }

  #cancelBatchTimer(): void {
    this.#batchTimer?.cancel();
    this.#batchTimer = null;
  }

  /** Sends batches while at least `minChunks` are queued, and the end if it is known. */
  #sendQueued(minChunks: number): void {
    if (this.#state !== 'sending' || this.#flowState !== 'open') return;
    while (this.#unackedChunks.length - this.#sentCount >= minChunks || (this.#end !== null && !this.#isEndSent))
      this.#sendBatch();
    if (this.#sentCount === this.#unackedChunks.length) this.#cancelBatchTimer();
  }

  #sendBatch(): void {
    const { caller, sleeper, fastReplicas } = this.#deps;
    const { target, name, bodyId, freesSpace } = this.#task;
    const offset = this.#ackedBytes + sumLengths(this.#unackedChunks.slice(0, this.#sentCount));
    const chunks = this.#unackedChunks.slice(this.#sentCount, this.#sentCount + this.#getBatchChunks());
    const chunksInFlight = (this.#sentCount += chunks.length);
    const end = chunksInFlight === this.#unackedChunks.length ? this.#end : null;
    this.#isEndSent = end !== null;
    this.#inFlight++;
    const request = { kind: 'stage', name, bodyId, freesSpace, offset, end, chunks } as const;
    const sentAt = sleeper.clock.monotonicNow();
    void caller.call<'stage'>(target, request, this.#options.callTimeoutMs).then((outcome) => {
      this.#inFlight--;
      const msPerChunk = elapsedMs(sentAt, sleeper.clock.monotonicNow()) / Math.max(1, chunksInFlight);
      const reply = getReply(outcome, 'stage-reply');
      const state = (reply ?? getReply(outcome, 'stage-end-reply'))?.state;
      // Other replies are fast because nothing was written.
      const isWritten = state === 'ok' || (state === 'stored' && chunks.length > 0);
      if (msPerChunk > MAX_FAST_MS_PER_CHUNK) fastReplicas.delete(target.nodeId);
      else if (isWritten) fastReplicas.add(target.nodeId);
      if (!this.#recordOutcome(outcome)) return;
      if (state === 'stored' && end !== null) this.#markStored(end.size);
      else if (state === 'mismatch') this.drop();
      else this.#handleReply(reply);
    });
  }

  #markStored(size: number): void {
    this.#state = 'stored';
    this.#ackedBytes = getShardSize(size, this.#task.shard?.dataShards);
    this.#unackedChunks = [];
    this.#cancelBatchTimer();
    this.#deps.onChange();
  }

  /** Drops a replica that is out of space, because retrying cannot help. Returns whether the sender continues. */
  #recordOutcome(outcome: CallOutcome<'stage'>): boolean {
    if (this.#state !== 'sending') return false;
    this.#isUnreachable = this.#task.shard !== null && outcome.kind === 'not-sent';
    if (this.#isUnreachable) this.#deps.onChange();
    this.#outOfSpaceRejection = parseOutOfSpace(getReply(outcome));
    if (this.#outOfSpaceRejection !== null) this.drop();
    return this.#outOfSpaceRejection === null;
  }

  #handleReply(reply: StageReply | null): void {
    if (reply?.state === 'rejected') {
      this.drop();
      return;
    }
    const isAcknowledged = reply !== null && this.#acknowledge(reply.length);
    if (this.#state !== 'sending') return;
    if (reply?.state === 'ok' && this.#flowState === 'probing') {
      this.#flowState = 'open';
      this.#sendQueued(1);
    } else if (reply?.state !== 'ok') {
      this.#fail();
    } else if (this.#flowState === 'draining') {
      this.#recover();
    }
    if (isAcknowledged) this.#deps.onChange();
  }

  /** Records that the replica has written `length` bytes. Returns whether that is progress. */
  #acknowledge(length: number): boolean {
    if (length <= this.#ackedBytes) {
      // The replica restarted and lost bytes that this sender no longer has.
      if (length < this.#ackedBytes && this.#flowState === 'probing') this.drop();
      return false;
    }
    let count = 0;
    for (const chunk of this.#unackedChunks) {
      if (this.#ackedBytes + chunk.length > length) break;
      this.#ackedBytes += chunk.length;
      count++;
    }
    this.#unackedChunks.splice(0, count);
    this.#sentCount = Math.max(0, this.#sentCount - count);
    this.#failingSince = null;
    return true;
  }

  #fail(): void {
    this.#hasFailed = true;
    this.#flowState = 'draining';
    this.#recover();
  }

  /** Once nothing is in flight, retries with the first unacknowledged batch. */
  #recover(): void {
    if (this.#inFlight > 0) return;
    const { sleeper } = this.#deps;
    const now = sleeper.clock.monotonicNow();
    this.#failingSince ??= now;
    if (sleeper.isStopped || elapsedMs(this.#failingSince, now) >= this.#options.retryTimeoutMs) {
      this.drop();
      return;
    }
    void sleeper.wait(this.#options.retryMs).then(() => {
      if (this.#state !== 'sending') return;
      const isIdle = this.#unackedChunks.length === 0 && this.#end === null;
      this.#flowState = isIdle ? 'open' : 'probing';
      this.#sentCount = 0;
      if (!isIdle) this.#sendBatch();
    });
  }
}
