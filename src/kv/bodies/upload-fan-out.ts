/**
 * Body fan-out: the coordinator's side of staging a large body. It reads the source, cuts chunks, hashes the whole once
 * and hands every chunk to one sender for each replica of old ∪ new, this node included.
 *
 * Pace: the source is read on while the slowest member of the *fastest joint quorum* has less than `windowBytes`
 * outstanding, so with three replicas the client goes as fast as the second fastest. Whoever is more than `lagBytes`
 * behind is cut and gets the body later. So at most `lagBytes` and what the source gives at once are in memory,
 * whatever the size. A cut costs a download of the rest, so a replica that is only a little slower, or paused a
 * moment, is waited for: as long as it makes progress, and in all for at most GRACE_SHARE of the time so far.
 *
 *   reading --end, verified--> ending --quorum holds--> staged        (slower replicas go on in the background)
 *      |  source breaks off, not verified: all replicas drop it       --> refused
 *      '--no quorum can be had any more                               --> refused
 *
 * The replicas are those of the layout at the beginning: staging needs no epoch, and a replica that a later layout adds
 * downloads the body when it gets the ACCEPT (rule R6).
 * Source: protocol#large-bodies, R4.
 */
import { createHash } from 'node:crypto';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import { freeBody } from '../../common/domain/body-memory.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { BodySource } from '../../common/domain/object-operation.ts';
import type { RecordBody } from '../../common/domain/stored-object.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import { JointQuorum } from '../register/joint-quorum.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { memberById, type ReplicaSets } from '../../cluster/ring/placement.ts';
import type { Pauses } from '../../common/pacing/pauses.ts';
import { UploadSender, type UploadSenderOptions } from './upload-sender.ts';
import { ChunkCutter } from './chunk-cutter.ts';
import { noRoomAt, type Refusal } from './refusal.ts';

export interface UploadFanOutDeps {
  readonly caller: PeerCaller;
  readonly pauses: Pauses;
}

export interface UploadFanOutOptions extends UploadSenderOptions {
  readonly chunkBytes: number;
  /** Bytes by which the fastest quorum may be behind the source. */
  readonly windowBytes: number;
  /** Bytes by which any replica may be behind before it is cut. */
  readonly lagBytes: number;
}

export type FanOutEnd =
  /** `holders` grows while slower replicas finish. */
  | { readonly kind: 'staged'; readonly body: RecordBody; readonly holders: readonly NodeId[] }
  /** Nothing was proposed, and the replicas were told to drop it. */
  | ({ readonly kind: 'refused' } & Refusal);

/** Milliseconds that are always there for waiting, and the longest wait without any progress. */
const GRACE_MIN_MS = 250;
/** Part of the upload's time that may be spent waiting for replicas beyond the quorum. */
const GRACE_SHARE = 0.25;

interface Replica {
  readonly nodeId: NodeId;
  readonly name: string;
  readonly sender: UploadSender;
}

export class UploadFanOut {
  readonly #pauses: Pauses;
  readonly #options: UploadFanOutOptions;
  readonly #sets: ReplicaSets;
  readonly #bodyId: BodyId;
  readonly #replicas: readonly Replica[];
  readonly #holders: NodeId[] = [];
  /** Chunks that a replica hasn't written yet, each with the bytes up to its end. */
  #chunks: { readonly bytes: Buffer; readonly endBytes: number }[] = [];
  #readBytes = 0;
  #wake: (() => void) | null = null;
  readonly #beginAt: MonotonicMs;
  #waitedMs = 0;

  constructor(
    deps: UploadFanOutDeps,
    options: UploadFanOutOptions,
    view: ClusterView,
    sets: ReplicaSets,
    name: string,
    bodyId: BodyId,
  ) {
    this.#pauses = deps.pauses;
    this.#beginAt = deps.pauses.clock.monotonicNow();
    this.#options = options;
    this.#sets = sets;
    this.#bodyId = bodyId;
    const onChange = (): void => {
      this.#onChange();
    };
    this.#replicas = sets.all.map((nodeId) => {
      const member = memberById(view.layout, nodeId);
      const target = { nodeId, advertise: member?.advertise ?? '' };
      return {
        nodeId,
        name: member?.name ?? nodeId,
        sender: new UploadSender({ ...deps, onChange }, options, target, name, bodyId),
      };
    });
  }

  /** `check`: asked after the last byte with size and SHA-256; null to go on. Never rejects. */
  async run(source: BodySource, check: (size: number, sha256: () => string) => Refusal | null): Promise<FanOutEnd> {
    const { chunkBytes } = this.#options;
    const cutter = new ChunkCutter(chunkBytes);
    const digest = createHash('sha256');
    const push = (chunk: Buffer): void => {
      digest.update(chunk);
      for (const { sender } of this.#replicas) sender.push(this.#readBytes, chunk);
      this.#readBytes += chunk.length;
      if (!this.#replicas.some(({ sender }) => sender.hasFailed))
        this.#chunks.push({ bytes: chunk, endBytes: this.#readBytes });
    };
    for (;;) {
      const piece = await source.next().catch(() => 'broken' as const);
      if (piece === 'broken')
        return this.#refuse({ code: 'DHT_ERR_REQUEST_INVALID', detail: 'the sender of the body broke off' });
      if (piece === null) break;
      for (const chunk of cutter.cut(piece)) {
        push(chunk);
        if (!(await this.#untilRoom())) return this.#tooFew();
      }
      source.free?.(piece);
    }
    const rest = cutter.rest();
    if (rest !== null) push(rest);
    const size = this.#readBytes;
    const sha256 = digest.digest('hex');
    const refusal = check(size, () => sha256);
    if (refusal !== null) return this.#refuse(refusal);
    for (const { sender } of this.#replicas) sender.end(size, sha256);
    if (!(await this.#untilQuorum(({ state }) => state === 'held'))) return this.#tooFew();
    return {
      kind: 'staged',
      body: { bodyId: this.#bodyId, size, sha256, where: 'file', chunkCrcs: [] },
      holders: this.#holders,
    };
  }

  /** Tells all replicas to drop the body: nothing will name it. */
  abort(): void {
    for (const { sender } of this.#replicas) sender.abort();
  }

  #tooFew(): FanOutEnd {
    for (const { name, sender } of this.#replicas)
      if (sender.noRoom !== null) return this.#refuse(noRoomAt(name, sender.noRoom));
    return this.#refuse({ code: 'DHT_ERR_NO_QUORUM', detail: 'too few replicas take the body' });
  }

  #refuse({ code, detail }: Refusal): FanOutEnd {
    this.abort();
    return { kind: 'refused', code, detail };
  }

  /** Waits until a quorum has room in its window, and a little for the others; false: no quorum can be had. */
  async #untilRoom(): Promise<boolean> {
    const { windowBytes, lagBytes } = this.#options;
    const { clock } = this.#pauses;
    for (;;) {
      if (!(await this.#untilQuorum(({ ackedBytes }) => this.#readBytes - ackedBytes < windowBytes))) return false;
      const laggards = this.#replicas.filter(
        ({ sender }) => sender.state === 'sending' && this.#readBytes - sender.ackedBytes > lagBytes,
      );
      if (laggards.length === 0) return true;
      const now = clock.monotonicNow();
      const graceMs = Math.min(
        GRACE_MIN_MS,
        GRACE_MIN_MS + GRACE_SHARE * elapsedMs(this.#beginAt, now) - this.#waitedMs,
      );
      const hasMoved = graceMs <= 0 ? null : await this.#pauses.within(this.#nextChange(), graceMs);
      this.#waitedMs += elapsedMs(now, clock.monotonicNow());
      if (hasMoved === null) for (const { sender } of laggards) sender.cut();
    }
  }

  /** Frees what all replicas have written. Once one of them failed, that is left to the garbage collector. */
  #freeChunks(): void {
    if (this.#replicas.some(({ sender }) => sender.hasFailed)) this.#chunks = [];
    const writtenBytes = Math.min(...this.#replicas.map(({ sender }) => sender.ackedBytes));
    while (this.#chunks[0] !== undefined && this.#chunks[0].endBytes <= writtenBytes) {
      freeBody(this.#chunks[0].bytes);
      this.#chunks.shift();
    }
  }

  #nextChange(): Promise<'moved'> {
    return new Promise((resolve) => {
      this.#wake = () => {
        resolve('moved');
      };
    });
  }

  /** Waits until a joint quorum of senders is as wanted; false when too many are cut. */
  async #untilQuorum(isAsWanted: (sender: UploadSender) => boolean): Promise<boolean> {
    for (;;) {
      const quorum = new JointQuorum(this.#sets);
      for (const { nodeId, sender } of this.#replicas) {
        if (sender.state === 'cut') quorum.fail(nodeId);
        else if (isAsWanted(sender)) quorum.add(nodeId);
      }
      if (quorum.isMet) return true;
      if (quorum.isImpossible()) return false;
      await this.#nextChange();
    }
  }

  #onChange(): void {
    this.#freeChunks();
    for (const { nodeId, sender } of this.#replicas) {
      if (sender.state === 'held' && !this.#holders.includes(nodeId)) this.#holders.push(nodeId);
    }
    const wake = this.#wake;
    this.#wake = null;
    wake?.();
  }
}
