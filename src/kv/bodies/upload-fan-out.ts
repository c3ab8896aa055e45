/**
 * Uploads a large body from the coordinator to all replicas, before the Paxos round that commits it. Splits the source
 * into chunks, hashes it unless the source does, and passes each chunk to one sender per replica, including this node.
 *
 * Flow control: the source is read only while a quorum of replicas each have fewer than `windowBytes` unacknowledged.
 * With three replicas, the second fastest therefore sets the rate. A replica more than `lagBytes` behind is dropped and
 * downloads the rest later, which bounds memory. That download is expensive, so the coordinator first waits briefly for
 * a lagging replica that still makes progress.
 *
 * The upload succeeds once a quorum holds the verified body; slower replicas finish in the background. It is aborted on
 * all replicas if the source fails or no quorum remains.
 *
 * The replica set is fixed at the start. A replica that is added later downloads the body when it receives the ACCEPT
 * (R6). Source: protocol#large-bodies, R4.
 */
import { createHash } from 'node:crypto';
import { assert } from '../../common/domain/assert.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import { freeBody } from '../../common/domain/body-memory.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { BodySource } from '../../common/domain/object-operation.ts';
import type { RecordBody } from '../../common/domain/stored-object.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import { JointQuorum } from '../register/joint-quorum.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { findMember, type ReplicaSets } from '../../cluster/ring/placement.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import { UploadSender, type UploadSenderOptions } from './upload-sender.ts';
import { ChunkSplitter } from './chunk-splitter.ts';
import { buildOutOfSpaceRejection, type WriteRejection } from './rejection.ts';

export interface UploadFanOutDeps {
  readonly caller: PeerCaller;
  readonly sleeper: Sleeper;
}

export interface UploadFanOutOptions extends UploadSenderOptions {
  readonly chunkBytes: number;
  /** Maximum bytes by which the fastest quorum may trail the source. */
  readonly windowBytes: number;
  /** Maximum bytes by which a replica may trail the source before it is dropped from the upload. */
  readonly lagBytes: number;
}

export type FanOutResult =
  /** `holders` lists the replicas that store the verified body. It grows as slower replicas finish. */
  | { readonly kind: 'staged'; readonly body: RecordBody; readonly holders: readonly NodeId[] }
  /** Nothing was proposed, and the upload was aborted on all replicas. */
  | ({ readonly kind: 'rejected' } & WriteRejection);

/** Initial time budget for waiting on lagging replicas, and also the longest single wait without progress. */
const BASE_GRACE_MS = 250;
/** Fraction of the elapsed upload time that may be spent waiting for replicas outside the quorum. */
const MAX_WAIT_FRACTION = 0.25;

interface Replica {
  readonly nodeId: NodeId;
  readonly name: string;
  readonly sender: UploadSender;
}

export class UploadFanOut {
  readonly #sleeper: Sleeper;
  readonly #options: UploadFanOutOptions;
  readonly #replicaSets: ReplicaSets;
  readonly #bodyId: BodyId;
  readonly #replicas: readonly Replica[];
  readonly #holders: NodeId[] = [];
  /** Chunks not yet written by every replica, each with its end offset. */
  #chunks: { readonly bytes: Buffer; readonly endBytes: number }[] = [];
  #readBytes = 0;
  #wake: (() => void) | null = null;
  readonly #startedAt: MonotonicMs;
  #waitedMs = 0;

  constructor(
    deps: UploadFanOutDeps,
    options: UploadFanOutOptions,
    view: ClusterView,
    sets: ReplicaSets,
    name: string,
    bodyId: BodyId,
  ) {
    this.#sleeper = deps.sleeper;
    this.#startedAt = deps.sleeper.clock.monotonicNow();
    this.#options = options;
    this.#replicaSets = sets;
    this.#bodyId = bodyId;
    const onChange = (): void => {
      this.#onChange();
    };
    this.#replicas = sets.all.map((nodeId) => {
      const member = findMember(view.layout, nodeId);
      const target = { nodeId, advertise: member?.advertise ?? '' };
      return {
        nodeId,
        name: member?.name ?? nodeId,
        sender: new UploadSender({ ...deps, onChange }, options, target, name, bodyId),
      };
    });
  }

  /** Stages the body on a quorum. Never rejects. */
  async run(source: BodySource): Promise<FanOutResult> {
    const { chunkBytes } = this.#options;
    const splitter = new ChunkSplitter(chunkBytes);
    const digest = source.getSha256 === undefined ? createHash('sha256') : null;
    const push = (chunk: Buffer): void => {
      digest?.update(chunk);
      for (const { sender } of this.#replicas) sender.push(this.#readBytes, chunk);
      this.#readBytes += chunk.length;
      if (!this.#replicas.some(({ sender }) => sender.hasFailed))
        this.#chunks.push({ bytes: chunk, endBytes: this.#readBytes });
    };
    for (;;) {
      const buffer = await source.next().catch(() => 'aborted' as const);
      if (buffer === 'aborted')
        return this.#reject({ code: 'DHT_ERR_REQUEST_INVALID', detail: 'the client aborted the upload' });
      if (buffer === null) break;
      for (const chunk of splitter.split(buffer)) {
        push(chunk);
        if (!(await this.#waitForWindow())) return this.#rejectWithoutQuorum();
      }
      source.free?.(buffer);
    }
    const finalChunk = splitter.flush();
    if (finalChunk !== null) push(finalChunk);
    const size = this.#readBytes;
    const sha256 = source.getSha256?.() ?? digest?.digest('hex');
    assert(sha256 !== undefined, 'the body was not hashed');
    for (const { sender } of this.#replicas) sender.end(size, sha256);
    if (!(await this.#waitForQuorum(({ state }) => state === 'stored'))) return this.#rejectWithoutQuorum();
    return {
      kind: 'staged',
      body: { bodyId: this.#bodyId, size, sha256, where: 'file', chunkCrcs: [] },
      holders: this.#holders,
    };
  }

  /** Aborts the upload on all replicas, which discard the staged data. */
  abort(): void {
    for (const { sender } of this.#replicas) sender.abort();
  }

  #rejectWithoutQuorum(): FanOutResult {
    for (const { name, sender } of this.#replicas)
      if (sender.outOfSpace !== null) return this.#reject(buildOutOfSpaceRejection(name, sender.outOfSpace));
    return this.#reject({ code: 'DHT_ERR_NO_QUORUM', detail: 'too few replicas accepted the object data' });
  }

  #reject({ code, detail }: WriteRejection): FanOutResult {
    this.abort();
    return { kind: 'rejected', code, detail };
  }

  /**
   * Waits until a quorum is within the flow-control window, then waits briefly for lagging replicas. Returns false if
   * no quorum is possible.
   */
  async #waitForWindow(): Promise<boolean> {
    const { windowBytes, lagBytes } = this.#options;
    const { clock } = this.#sleeper;
    for (;;) {
      if (!(await this.#waitForQuorum(({ ackedBytes }) => this.#readBytes - ackedBytes < windowBytes))) return false;
      const laggingReplicas = this.#replicas.filter(
        ({ sender }) => sender.state === 'sending' && this.#readBytes - sender.ackedBytes > lagBytes,
      );
      if (laggingReplicas.length === 0) return true;
      const now = clock.monotonicNow();
      const graceMs = Math.min(
        BASE_GRACE_MS,
        BASE_GRACE_MS + MAX_WAIT_FRACTION * elapsedMs(this.#startedAt, now) - this.#waitedMs,
      );
      const change = graceMs <= 0 ? null : await this.#sleeper.withTimeout(this.#waitForChange(), graceMs);
      this.#waitedMs += elapsedMs(now, clock.monotonicNow());
      if (change === null) for (const { sender } of laggingReplicas) sender.drop();
    }
  }

  /** Frees chunks that all replicas have written. After any send failure, they are left to the garbage collector. */
  #freeChunks(): void {
    if (this.#replicas.some(({ sender }) => sender.hasFailed)) this.#chunks = [];
    const writtenBytes = Math.min(...this.#replicas.map(({ sender }) => sender.ackedBytes));
    while (this.#chunks[0] !== undefined && this.#chunks[0].endBytes <= writtenBytes) {
      freeBody(this.#chunks[0].bytes);
      this.#chunks.shift();
    }
  }

  #waitForChange(): Promise<'changed'> {
    return new Promise((resolve) => {
      this.#wake = () => {
        resolve('changed');
      };
    });
  }

  /**
   * Waits until a quorum of senders satisfies the predicate (during a rebalance, in both the old and the new replica
   * set). Returns false if too many senders were dropped.
   */
  async #waitForQuorum(predicate: (sender: UploadSender) => boolean): Promise<boolean> {
    for (;;) {
      const quorum = new JointQuorum(this.#replicaSets);
      for (const { nodeId, sender } of this.#replicas) {
        if (sender.state === 'dropped') quorum.recordFailure(nodeId);
        else if (predicate(sender)) quorum.recordVote(nodeId);
      }
      if (quorum.isReached) return true;
      if (quorum.isImpossible()) return false;
      await this.#waitForChange();
    }
  }

  #onChange(): void {
    this.#freeChunks();
    for (const { nodeId, sender } of this.#replicas) {
      if (sender.state === 'stored' && !this.#holders.includes(nodeId)) this.#holders.push(nodeId);
    }
    const wake = this.#wake;
    this.#wake = null;
    wake?.();
  }
}
