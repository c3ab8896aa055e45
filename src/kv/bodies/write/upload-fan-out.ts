/**
 * Uploads a large body from the coordinator to all replicas, before the Paxos round that commits it. Takes stripes
 * from the body's sealer, and passes each replica's cell to its sender, including this node's.
 * Full copies are the case k = 1, in which every replica gets the same cell.
 *
 * Flow control: the source is read only while a quorum of replicas each have fewer than `windowBytes` unacknowledged.
 * With three copies, the second fastest therefore sets the rate. A replica more than `lagBytes` behind is dropped and
 * downloads the rest later, which bounds memory. That download is expensive, so the coordinator first waits briefly for
 * a lagging replica that still makes progress.
 *
 * The upload succeeds once a quorum holds the verified body; slower replicas finish in the background. It is aborted on
 * all replicas if the source fails or no quorum remains.
 *
 * For a coded body, the quorum has at least k + 1 replicas, and k outside each protected host and zone (C1). If only k
 * remain, the upload finishes on them, because the source cannot be replayed but k shards can. The caller must then
 * restage the body.
 *
 * The replica set is fixed at the start. A replica that is added later downloads the body when it receives the ACCEPT
 * (R6). Source: protocol#large-bodies, R4; docs/internals/erasure-coding/writes.md#writes.
 */
import { assertDefined } from '../../../common/domain/errors/assert.ts';
import type { FailureDomain } from '../../../common/domain/cluster/domain-survival.ts';
import type { BodyId, NodeId } from '../../../common/domain/ids.ts';
import { allocateChunk, freeBody } from '../../../common/domain/bodies/body-memory.ts';
import type { BodyAlgorithm } from '../../../common/domain/bodies/digests.ts';
import type { SealedStripe } from '../../../common/domain/bodies/seal-plan.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { BodySource } from '../../../common/domain/registers/object-operation.ts';
import type { Rules } from '../../../common/domain/rules.ts';
import type { RecordBody } from '../../../common/domain/registers/stored-object.ts';
import { computeCell, type Cell } from '../../../common/encoding/reed-solomon.ts';
import { SealedSource } from '../../../common/seal/sealed-source.ts';
import { JointQuorum } from '../../register/joint-quorum.ts';
import { createShardQuorum } from '../../register/shard-count.ts';
import { findMember, toTarget, type ReplicaSets } from '../../../cluster/ring/placement.ts';
import { UploadSender, type UploadSenderDeps, type UploadSenderOptions } from './upload-sender.ts';
import { buildOutOfSpaceRejection, isReclaiming, type WriteRejection } from '../rejection.ts';

export interface UploadFanOutDeps extends Omit<UploadSenderDeps, 'onChange'> {
  readonly rules: Rules;
}

export interface UploadFanOutOptions extends UploadSenderOptions {
  readonly chunkBytes: number;
  /** Maximum bytes of its shard by which the fastest quorum may trail the source. */
  readonly windowBytes: number;
  /** Maximum bytes of its shard by which a replica may trail the source before it is dropped from the upload. */
  readonly lagBytes: number;
}

export interface UploadTask {
  readonly layout: Layout;
  readonly sets: ReplicaSets;
  readonly name: string;
  readonly bodyId: BodyId;
  /** 1 for full copies. */
  readonly dataShards: number;
  /** The hosts and zones whose loss the body must survive. */
  readonly domains: readonly FailureDomain[];
  /** Replicas that are sent nothing. */
  readonly omitted: readonly NodeId[];
  /** Whether the replica is healthy, so that it is worth waiting for if it lags. */
  readonly isUsable: (nodeId: NodeId) => boolean;
  /** The upload is a step of freeing space, so a nearly full replica accepts it. */
  readonly freesSpace: boolean;
  /** The body replaces the only other form of its data, so `sets.new` must all store it. Its parity is checked. */
  readonly isRecode: boolean;
}

export type FanOutResult =
  | {
      readonly kind: 'staged';
      readonly body: RecordBody;
      /** The replicas that store the verified body. It grows as slower replicas finish. */
      readonly holders: readonly NodeId[];
      /** False if the body is readable, but has too few shards to be committed (C1). */
      readonly hasSpareShard: boolean;
    }
  /** Nothing was proposed, and the upload was aborted on all replicas. */
  | ({ readonly kind: 'rejected' } & WriteRejection);

/** How long to wait for replicas outside the quorum. */
interface Grace {
  /** The initial time budget, and also the longest single wait without progress. */
  readonly baseMs: number;
  /** Fraction of the elapsed upload time that is added to the budget. */
  readonly fraction: number;
}

const COPY_GRACE: Grace = { baseMs: 250, fraction: 0.25 };
/** Longer, because rebuilding a shard reads k others, and restaging rewrites all of them. */
const SHARD_GRACE: Grace = { baseMs: 2_000, fraction: 0.5 };

const PARITY_MISMATCH: WriteRejection = {
  code: 'DHT_ERR_INTERNAL',
  detail: 'the computed parity does not decode to the data',
};

interface Replica {
  readonly nodeId: NodeId;
  readonly name: string;
  readonly sender: UploadSender;
}

/** The replicas that receive the same bytes: all for full copies, and otherwise a replica and its successor. */
interface Shard {
  readonly index: number;
  readonly senders: readonly UploadSender[];
  /** Cells not yet written by every sender, each with its end offset. */
  cells: { readonly bytes: Buffer; readonly endBytes: number }[];
}

type SenderPredicate = (sender: UploadSender) => boolean;

export class UploadFanOut {
  readonly #deps: UploadFanOutDeps;
  readonly #options: UploadFanOutOptions;
  readonly #task: UploadTask;
  readonly #replicas: readonly Replica[];
  readonly #shards: readonly Shard[];
  readonly #holders: NodeId[] = [];
  /** The length of each shard so far. */
  #pushedBytes = 0;
  #wake: (() => void) | null = null;
  readonly #startedAt: MonotonicMs;
  #waitedMs = 0;

  constructor(deps: UploadFanOutDeps, options: UploadFanOutOptions, task: UploadTask) {
    const { layout, sets, name, bodyId, dataShards, freesSpace } = task;
    this.#deps = deps;
    this.#startedAt = deps.sleeper.clock.monotonicNow();
    this.#options = options;
    this.#task = task;
    const onChange = (): void => {
      this.#onChange();
    };
    const getIndex = (nodeId: NodeId): number =>
      dataShards === 1 ? 0 : assertDefined(sets.slots?.get(nodeId), 'slot');
    this.#replicas = sets.all.map((nodeId) => {
      const target = toTarget(layout, nodeId);
      const shard = dataShards === 1 ? null : { dataShards, index: getIndex(nodeId) };
      const sender = new UploadSender({ ...deps, onChange }, options, { target, name, bodyId, shard, freesSpace });
      return { nodeId, name: findMember(layout, nodeId)?.name ?? nodeId, sender };
    });
    this.#shards = [...new Set(sets.all.map(getIndex))].map((index) => ({
      index,
      senders: this.#replicas.filter(({ nodeId }) => getIndex(nodeId) === index).map(({ sender }) => sender),
      cells: [],
    }));
  }

  /** Stages the body on a quorum. Never rejects. See `Registers.stage` for `algorithm`. */
  async run(source: BodySource, algorithm: BodyAlgorithm = 'SHA256'): Promise<FanOutResult> {
    const storedAlgorithm = source.getDigest === undefined ? algorithm : null;
    const sealed = source instanceof SealedSource ? source : new SealedSource(source, { storedAlgorithm });
    try {
      return await this.#send(sealed);
    } finally {
      sealed.close();
    }
  }

  async #send(sealed: SealedSource): Promise<FanOutResult> {
    const { bodyId, dataShards } = this.#task;
    for (const { nodeId, sender } of this.#replicas) if (this.#task.omitted.includes(nodeId)) sender.drop();
    const parityIndexes = this.#shards.flatMap((shard) =>
      shard.index >= dataShards && isSending(shard) ? shard.index : [],
    );
    const indexes = [...Array(dataShards).keys(), ...parityIndexes];
    sealed.open({ dataShards, parityIndexes, cellBytes: this.#options.chunkBytes, needsChecksums: true });
    for (;;) {
      const stripe = await sealed.nextStripe().catch(() => 'aborted' as const);
      if (stripe === 'aborted')
        return this.#reject({ code: 'DHT_ERR_REQUEST_INVALID', detail: 'the client aborted the upload' });
      if (stripe === null) break;
      if (!this.#push(stripe, indexes)) return this.#reject(PARITY_MISMATCH);
      // The last stripe travels with the end.
      if (sealed.isDrained || this.#pushedBytes * dataShards === sealed.size) continue;
      for (const { sender } of this.#replicas) sender.sendFullBatches();
      if (!(await this.#waitForWindow())) return this.#rejectWithoutQuorum();
    }
    const [{ size }, digest] = [sealed.stored, sealed.getDigest()];
    for (const { sender } of this.#replicas) sender.end(size, digest);
    if (!(await this.#waitForQuorum(isStored))) return this.#rejectWithoutQuorum();
    return {
      kind: 'staged',
      body: { bodyId, size, digest, where: 'file', chunkCrcs: [], ...(dataShards > 1 && { dataShards }) },
      holders: this.#holders,
      hasSpareShard: dataShards === 1 || this.#tallyShards(isStored).isReached,
    };
  }

  /** Aborts the upload on all replicas, which discard the staged data. */
  abort(): void {
    for (const { sender } of this.#replicas) sender.abort();
  }

  /**
   * Queues each shard's cell of a stripe. Returns false if a recode's parity does not decode to the data.
   *
   * @param indexes - The shard number of each cell.
   */
  #push(stripe: SealedStripe, indexes: readonly number[]): boolean {
    const { dataShards, isRecode } = this.#task;
    const cells = stripe.map((bytes, i) => ({ index: indexes[i] as number, bytes }));
    if (isRecode && !cells.slice(dataShards).every((parity) => isParityValid(cells.slice(0, dataShards), parity)))
      return false;
    this.#pushedBytes += (stripe[0] as Buffer).length;
    for (const { index, bytes } of cells) {
      const shard = this.#shards.find((candidate) => candidate.index === index);
      if (shard === undefined || !isSending(shard)) {
        freeBody(bytes);
        continue;
      }
      for (const sender of shard.senders) sender.push(bytes);
      if (!shard.senders.some(({ hasFailed }) => hasFailed)) shard.cells.push({ bytes, endBytes: this.#pushedBytes });
    }
    return true;
  }

  #rejectWithoutQuorum(): FanOutResult {
    const rejections = this.#replicas.flatMap(({ name, sender }) =>
      sender.outOfSpace === null ? [] : buildOutOfSpaceRejection(name, sender.outOfSpace),
    );
    const rejection = rejections.find(isReclaiming) ?? rejections[0];
    if (rejection !== undefined) return this.#reject(rejection);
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
    const { dataShards, isUsable } = this.#task;
    const { sleeper } = this.#deps;
    for (;;) {
      if (!(await this.#waitForQuorum(({ ackedBytes }) => this.#pushedBytes - ackedBytes < windowBytes))) return false;
      const laggingReplicas = this.#replicas.filter(
        ({ sender }) => sender.state === 'sending' && this.#pushedBytes - sender.ackedBytes > lagBytes,
      );
      if (laggingReplicas.length === 0) return true;
      const needsRebuild =
        dataShards > 1 && laggingReplicas.some(({ nodeId, sender }) => isUsable(nodeId) && !sender.isUnreachable);
      const { baseMs, fraction } = needsRebuild ? SHARD_GRACE : COPY_GRACE;
      const now = sleeper.clock.monotonicNow();
      const graceMs = Math.min(baseMs, baseMs + fraction * elapsedMs(this.#startedAt, now) - this.#waitedMs);
      const change = graceMs <= 0 ? null : await sleeper.withTimeout(this.#waitForChange(), graceMs);
      this.#waitedMs += elapsedMs(now, sleeper.clock.monotonicNow());
      if (change === null) for (const { sender } of laggingReplicas) sender.drop();
    }
  }

  /** Frees cells that their replicas have written. After a send failure, they are left to the garbage collector. */
  #freeCells(shard: Shard): void {
    if (shard.senders.some(({ hasFailed }) => hasFailed)) shard.cells = [];
    const writtenBytes = Math.min(...shard.senders.map(({ ackedBytes }) => ackedBytes));
    while (shard.cells[0] !== undefined && shard.cells[0].endBytes <= writtenBytes) {
      freeBody(shard.cells[0].bytes);
      shard.cells.shift();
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
   * set). Settles for k shards if the others fail, stall or are unreachable.
   * Returns false if too many senders were dropped.
   */
  async #waitForQuorum(predicate: SenderPredicate): Promise<boolean> {
    const { sets, dataShards, isRecode } = this.#task;
    const required = isRecode ? this.#replicas.filter(({ nodeId }) => sets.new.includes(nodeId)) : [];
    for (;;) {
      const readable = this.#tally(new JointQuorum(sets, dataShards), predicate);
      if (required.some(({ sender }) => sender.state === 'dropped') || readable.isImpossible()) return false;
      if (!readable.isReached || !required.every(({ sender }) => predicate(sender))) {
        await this.#waitForChange();
        continue;
      }
      if (this.#hasEnoughHolders(predicate)) return true;
      if ((await this.#deps.sleeper.withTimeout(this.#waitForChange(), SHARD_GRACE.baseMs)) === null)
        for (const { sender } of this.#replicas) if (!predicate(sender)) sender.drop();
    }
  }

  /** Whether C1 is met, or waiting would not help. A body that will be restaged gets every shard that it can. */
  #hasEnoughHolders(predicate: SenderPredicate): boolean {
    const quorum = this.#tallyShards(predicate);
    if (quorum.isReached) return true;
    const isCopy = this.#task.dataShards === 1;
    // A replica that misses a copy downloads it on ACCEPT, which is then waited for.
    const failing = this.#replicas.filter(({ sender }) => (isCopy ? sender.hasFailed : sender.isUnreachable));
    const suspected = new Set(failing.map(({ nodeId }) => nodeId));
    if (!quorum.isImpossible(suspected)) return false;
    const isPending = ({ nodeId }: Replica): boolean =>
      this.#task.isUsable(nodeId) && quorum.mayVote(nodeId, suspected) && !quorum.voters.includes(nodeId);
    return isCopy || !this.#replicas.some(isPending);
  }

  #tallyShards(predicate: SenderPredicate): JointQuorum {
    const { sets, dataShards, domains } = this.#task;
    return this.#tally(createShardQuorum(sets, dataShards, this.#deps.rules, domains), predicate);
  }

  #tally(quorum: JointQuorum, predicate: SenderPredicate): JointQuorum {
    for (const { nodeId, sender } of this.#replicas) {
      if (sender.state === 'dropped') quorum.recordFailure(nodeId);
      else if (predicate(sender)) quorum.recordVote(nodeId);
    }
    return quorum;
  }

  #onChange(): void {
    for (const shard of this.#shards) this.#freeCells(shard);
    for (const { nodeId, sender } of this.#replicas) {
      if (sender.state === 'stored' && !this.#holders.includes(nodeId)) this.#holders.push(nodeId);
    }
    const wake = this.#wake;
    this.#wake = null;
    wake?.();
  }
}

function isSending({ senders }: Shard): boolean {
  return senders.some(({ state }) => state === 'sending');
}

function isStored({ state }: UploadSender): boolean {
  return state === 'stored';
}

/** Whether the first data cell can be decoded from this parity cell and the other data cells. */
function isParityValid(data: readonly Cell[], parity: Cell): boolean {
  const decoded = computeCell([...data.slice(1), parity], 0, allocateChunk(parity.bytes.length));
  const isValid = decoded.equals((data[0] as Cell).bytes);
  freeBody(decoded);
  return isValid;
}
