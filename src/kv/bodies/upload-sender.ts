/**
 * Streams a large body from the coordinator to one replica. Chunks are pipelined and retained until acknowledged, so
 * the stream can resume after a lost message or connection.
 *
 * After a failure the sender drains its in-flight requests, waits `retryMs`, and probes with the first unacknowledged
 * chunk. If the probe succeeds, it resends the rest. The replica is dropped from the upload, and repaired later, if it
 * rejects the body, is out of space, lags too far, or makes no progress before the retry timeout.
 *
 * Chunk buffers are shared by all senders of the same bytes and must not be modified. Source: protocol#large-bodies.
 */
import { getShardSize, type ShardId } from '../../common/domain/bodies/erasure-code.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import { getReply, type CallOutcome, type PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { RequestOf, StageReply } from '../../rpc/protocol/message.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import { parseOutOfSpace, type WriteRejection } from './rejection.ts';

export interface UploadSenderDeps {
  readonly caller: PeerCaller;
  readonly sleeper: Sleeper;
  /** Called when the replica acknowledges more bytes or becomes unreachable, or the sender reaches a final state. */
  readonly onChange: () => void;
}

export interface UploadSenderOptions {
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

type ChunkKind = 'stage' | 'stage-freeing';
type EndKind = 'stage-end' | 'shard-end';

interface Chunk {
  readonly offset: number;
  readonly bytes: Buffer;
}

interface Trailer {
  readonly size: number;
  readonly digest: string;
}

export class UploadSender {
  readonly #deps: UploadSenderDeps;
  readonly #options: UploadSenderOptions;
  readonly #task: UploadSenderTask;
  #state: 'sending' | 'stored' | 'dropped' = 'sending';
  #flowState: 'open' | 'draining' | 'probing' = 'open';
  /** In offset order, including chunks not yet sent. */
  #unackedChunks: Chunk[] = [];
  #ackedBytes = 0;
  #inFlight = 0;
  #trailer: Trailer | null = null;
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

  push(offset: number, bytes: Buffer): void {
    if (this.#state !== 'sending') return;
    const chunk = { offset, bytes };
    this.#unackedChunks.push(chunk);
    if (this.#flowState === 'open') this.#send(chunk);
  }

  /** Marks the body complete, so that the replica verifies it and makes it durable. */
  end(size: number, digest: string): void {
    this.#trailer = { size, digest };
    if (this.#state === 'sending' && this.#flowState === 'open') this.#sendEnd(this.#trailer);
  }

  /**
   * Drops the replica from the upload. The replica keeps its partial data, so a later repair can resume the transfer.
   */
  drop(): void {
    if (this.#state !== 'sending') return;
    this.#state = 'dropped';
    this.#hasFailed = true;
    this.#unackedChunks = [];
    this.#deps.onChange();
  }

  /** Aborts the upload. The replica discards its partial data. */
  abort(): void {
    this.drop();
    const { target, name, bodyId } = this.#task;
    const request = { kind: 'stage-abort', name, bodyId } as const;
    void this.#deps.caller.call<'stage-abort'>(target, request, this.#options.callTimeoutMs);
  }

  #send({ offset, bytes }: Chunk): void {
    this.#inFlight++;
    const { target, name, bodyId, freesSpace } = this.#task;
    const request = { kind: freesSpace ? 'stage-freeing' : 'stage', name, bodyId, offset, body: bytes } as const;
    void this.#deps.caller.call<ChunkKind>(target, request, this.#options.callTimeoutMs).then((outcome) => {
      this.#inFlight--;
      if (!this.#recordOutcome(outcome)) return;
      this.#handleReply(getReply(outcome, 'stage-reply'));
    });
  }

  /** Drops a replica that is out of space, because retrying cannot help. Returns whether the sender continues. */
  #recordOutcome(outcome: CallOutcome<ChunkKind | EndKind>): boolean {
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
      this.#sendUnacked();
    } else if (reply?.state !== 'ok') {
      this.#fail();
    } else if (this.#flowState === 'draining') {
      this.#recover();
    }
    if (isAcknowledged) this.#deps.onChange();
  }

  #sendUnacked(): void {
    this.#flowState = 'open';
    for (const chunk of this.#unackedChunks) this.#send(chunk);
    if (this.#trailer !== null) this.#sendEnd(this.#trailer);
  }

  /** Records that the replica has written `length` bytes. Returns whether that is progress. */
  #acknowledge(length: number): boolean {
    if (length <= this.#ackedBytes) {
      // The replica restarted and lost bytes that this sender no longer has.
      if (length < this.#ackedBytes && this.#flowState === 'probing') this.drop();
      return false;
    }
    let count = 0;
    for (const { offset, bytes } of this.#unackedChunks) {
      if (offset + bytes.length > length) break;
      this.#ackedBytes = offset + bytes.length;
      count++;
    }
    this.#unackedChunks.splice(0, count);
    this.#failingSince = null;
    return true;
  }

  #sendEnd({ size, digest }: Trailer): void {
    this.#inFlight++;
    const { target, name, bodyId, shard } = this.#task;
    const fields = { name, bodyId, size, digest };
    const request: RequestOf<EndKind> =
      shard === null ? { kind: 'stage-end', ...fields } : { kind: 'shard-end', ...fields, shard };
    void this.#deps.caller.call<EndKind>(target, request, this.#options.callTimeoutMs).then((outcome) => {
      this.#inFlight--;
      if (!this.#recordOutcome(outcome)) return;
      const reply = getReply(outcome, 'stage-end-reply');
      if (reply?.state === 'stored') {
        this.#state = 'stored';
        this.#ackedBytes = getShardSize(size, shard?.dataShards);
        this.#unackedChunks = [];
        this.#deps.onChange();
      } else if (reply?.state === 'mismatch') {
        this.drop();
      } else {
        this.#fail();
      }
    });
  }

  #fail(): void {
    this.#hasFailed = true;
    this.#flowState = 'draining';
    this.#recover();
  }

  /** Once nothing is in flight, retries with the first unacknowledged chunk. */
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
      const first = this.#unackedChunks[0];
      this.#flowState = first === undefined ? 'open' : 'probing';
      if (first !== undefined) this.#send(first);
      else if (this.#trailer !== null) this.#sendEnd(this.#trailer);
    });
  }
}
