/**
 * Prepares bodies for the updates that commit them. An inline body stays in memory and travels with PREPARE, and so
 * do the shards of a small one, and usually those of a single stripe. Any other is streamed to its replicas (a
 * fan-out), or hard-linked there from another register's body.
 *
 * All uploads share one memory budget for lagging replicas. With more concurrent uploads, a lagging replica is dropped
 * sooner. Source: protocol#large-bodies, R6.
 */
import { getMinCodedBytes, hasInlineShards } from '../../common/domain/bodies/body-limits.ts';
import type { BodyAlgorithm } from '../../common/domain/bodies/digests.ts';
import { getDataShardsFor } from '../../common/domain/cluster/domain-survival.ts';
import { getNamePosition } from '../../common/domain/cluster/hasher.ts';
import { getMinVersion } from '../../common/domain/cluster/protocol-versions.ts';
import { createFileBodyId, deriveLinkId, type BodyId, type NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { CHUNK_BYTES, MAX_FRAME_BODY_BYTES } from '../../common/domain/limits.ts';
import type { BodySource } from '../../common/domain/registers/object-operation.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import type {
  CopyBodyRequest,
  NotApplied,
  StagedBody,
  StageOutcome,
} from '../../common/domain/registers/register-update.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { computeBodyDigest, getDigestAlgorithm } from '../../common/encoding/body-digest.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { findReplicasOfName, isRemoved, toTarget, type ReplicaSets } from '../../cluster/ring/placement.ts';
import type { BodyHolds } from '../bodies/body-holds.ts';
import { readInline } from '../bodies/inline-body.ts';
import { LinkFanOut } from '../bodies/link-fan-out.ts';
import type { WriteRejection } from '../bodies/rejection.ts';
import { listDispensableSlowReplicas } from '../bodies/slow-replicas.ts';
import { fetchBody } from '../bodies/small-body-source.ts';
import { createLinkedShards, SmallShards } from '../bodies/small-shards.ts';
import { UploadFanOut, type UploadFanOutOptions, type UploadTask } from '../bodies/upload-fan-out.ts';
import { chooseDataShards, createShardQuorum } from '../register/shard-count.ts';
import {
  checkCapacity,
  createDeadline,
  getBodySourceDeps,
  getRemainingMs,
  listWriteDomains,
  rankReplicas,
  type OperationContext,
} from './operation-context.ts';
import { stageAgain, StagedFile, type StagedFileDeps, type StagedUpload, type UploadPlan } from './staged-file.ts';

export interface BodyStagerOptions {
  /** Maximum concurrent uploads. Further ones are rejected with DHT_ERR_OVERLOADED. */
  readonly fanOutsMax: number;
  /** Total bytes buffered for lagging replicas across all uploads. Each upload gets at most `lagBytesMax`. */
  readonly fanOutBytesMax: number;
  /** A replica is dropped from an upload if sends to it keep failing for this long. */
  readonly senderRetryTimeoutMs: number;
  /** Delay between attempts to resume sending to a replica. */
  readonly senderRetryMs: number;
}

/** The `location` of a StagedBody. */
export type StagedLocation =
  /** `isSent` is true once a PREPARE may have staged the bytes on the replicas. */
  { readonly kind: 'inline'; readonly bytes: Buffer; isSent: boolean } | StagedFile;

/** A coded upload buffers at least one chunk per replica, and an upload of copies about this many in total. */
const MIN_CHUNKS_PER_UPLOAD = 3;
const MAX_BATCH_CHUNKS = MAX_FRAME_BODY_BYTES / CHUNK_BYTES;

/**
 * Shards of small bodies that one coordinator writes at a time. If every node does so, each replica has about as many
 * files open for them, which must stay below its limit of 512 writers.
 */
const MAX_SMALL_SHARD_WRITES = 256;

/**
 * A coordinator sends a stripe with PREPARE only while it has at most this many shards in flight, including those of
 * uploads. A hard disk could not write more before a PREPARE times out. Also bounds their memory to 16 MiB.
 */
const MAX_STRIPE_SHARD_WRITES = 64;
/**
 * How long stripes are uploaded after one has needed a quarter of a PREPARE's timeout to reach its quorum. The pause
 * doubles while that recurs, so that a saturated disk is rarely tried, and a single delay costs little.
 */
const MIN_STRIPE_PAUSE_MS = 5000;
const MAX_STRIPE_PAUSE_MS = 30_000;

const CLIENT_ABORTED: NotApplied = {
  kind: 'not-applied',
  code: 'DHT_ERR_REQUEST_INVALID',
  detail: 'the client aborted the upload',
};

const NOT_READY: NotApplied = {
  kind: 'not-applied',
  code: 'DHT_ERR_NOT_READY',
  detail: 'this node has not joined a cluster yet',
};

/** Returns how many times an upload counts toward `fanOutsMax`. */
export function getUploadWeight(dataShards: number, replicaCount: number): number {
  return dataShards === 1 ? 1 : Math.ceil(replicaCount / MIN_CHUNKS_PER_UPLOAD);
}

export function getBodyLocation({ location }: StagedBody): StagedLocation {
  return location as StagedLocation;
}

export class BodyStager {
  readonly #context: OperationContext;
  readonly #options: BodyStagerOptions;
  readonly #holds: BodyHolds;
  readonly #isKeyBusy: (name: string) => boolean;
  readonly #fileDeps: StagedFileDeps;
  readonly #smallUploads: FairSemaphore;
  readonly #fastReplicas = new Set<NodeId | null>();
  /** An upload with a wide code counts as several. */
  #uploadCount = 0;
  #stripeShardWrites = 0;
  #stripePause: { readonly startedAt: MonotonicMs; readonly durationMs: number } | null = null;

  constructor(
    context: OperationContext,
    options: BodyStagerOptions,
    holds: BodyHolds,
    isKeyBusy: (name: string) => boolean,
  ) {
    this.#isKeyBusy = isKeyBusy;
    this.#holds = holds;
    this.#context = context;
    this.#options = options;
    this.#smallUploads = new FairSemaphore(context.clock, MAX_SMALL_SHARD_WRITES);
    this.#fileDeps = { context, holds, upload: (plan, data, algorithm) => this.#upload(plan, data, algorithm) };
  }

  /** See `Registers.stage`. */
  async stage(name: string, data: Buffer | BodySource, algorithm: BodyAlgorithm = 'SHA256'): Promise<StageOutcome> {
    const { inlineBytesMax } = this.#context.options.bodies;
    if (Buffer.isBuffer(data) && data.length <= inlineBytesMax)
      return await this.#stageSmall(name, data, computeBodyDigest(algorithm, data));
    const rejection = checkCapacity(this.#context, name);
    if (rejection !== null) return rejection;
    if (Buffer.isBuffer(data)) return await this.#stageFile(name, data, algorithm);
    const shardCount = this.#countStripeShards(name, data.size ?? 0);
    if (shardCount > 0) return await this.#stageStripe(name, data, shardCount, algorithm);
    if ((data.size ?? 0) > inlineBytesMax) return await this.#stageFile(name, data, algorithm);
    const collected = await readInline(data, inlineBytesMax);
    if (collected.kind === 'aborted') return CLIENT_ABORTED;
    if (collected.kind === 'large') return await this.#stageFile(name, collected.source, algorithm);
    const { bytes } = collected;
    return await this.#stageSmall(name, bytes, getSourceDigest(data, bytes, algorithm));
  }

  /** See `Registers.copyBody`. */
  async copy(request: CopyBodyRequest): Promise<StageOutcome> {
    const { sourceName, name } = request;
    const { body } = request.source;
    const view = this.#context.views.current();
    if (view === null) return NOT_READY;
    const sets = findReplicasOfName(view.layout, sourceName);
    if (request.recode !== undefined) return await this.#recode(request, request.recode);
    if (body.where === 'file') return await this.#link(request, view, sets);
    let missCount = 0;
    const deps = { ...getBodySourceDeps(this.#context), onMissing: () => missCount++ };
    const { callTimeoutMs } = this.#context.options;
    const isNear = (id: NodeId): number => Number(id === view.self && !view.overload.slow.has(id));
    const replicas = rankReplicas(view, sets).toSorted((a, b) => isNear(b) - isNear(a));
    const bytes = request.bytes ?? (await fetchBody(deps, view.layout, sourceName, body, replicas, callTimeoutMs));
    if (bytes !== null) return this.#stageInline(name, bytes, body.digest);
    // The replicas accept a link without data only once they have established that its source is lost.
    if (missCount > 0) return await this.#link(request, view, sets);
    return { kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: 'no replica returned the data to be copied' };
  }

  /** See `Registers.discardBody`. A replica that misses the message sweeps the body later. */
  discard(body: StagedBody): void {
    const location = getBodyLocation(body);
    this.#holds.release(body.descriptor.bodyId);
    if (location.kind === 'replicas') location.discard();
    else if (location.isSent && location.bytes.length > 0) this.#abortOnReplicas(body.name, body.descriptor.bodyId);
  }

  #abortOnReplicas(name: string, bodyId: BodyId): void {
    const { views, caller, options } = this.#context;
    const layout = views.current()?.layout;
    if (layout === undefined) return;
    const request = { kind: 'stage-abort', name, bodyId } as const;
    for (const nodeId of findReplicasOfName(layout, name).all)
      void caller.call<'stage-abort'>(toTarget(layout, nodeId), request, options.callTimeoutMs);
  }

  /** Stages a body of at most `inlineBytesMax`, which is already in memory. */
  #stageSmall(name: string, bytes: Buffer, digest: string): StageOutcome | Promise<StageOutcome> {
    const { views, options } = this.#context;
    const layout = views.current()?.layout;
    const isCoded =
      bytes.length >= getMinCodedBytes(options.bodies) &&
      layout?.code !== undefined &&
      layout.code.dataShards > 1 &&
      getNamePosition(name, layout.keyBits) !== SYSTEM_POSITION;
    // The update checks the capacity for an inline body, because only it knows whether the write frees space.
    if (!isCoded) return this.#stageInline(name, bytes, digest);
    return checkCapacity(this.#context, name) ?? this.#stageSmallShards(name, bytes, digest, layout.replicas);
  }

  /** Small uploads hold no upload slot, so a burst of them is queued instead of rejected. */
  #stageSmallShards(name: string, bytes: Buffer, digest: string, shardCount: number): Promise<StageOutcome> {
    const { largeBodies, options } = this.#context;
    const deadline = createDeadline(this.#context);
    return new Promise((resolve, reject) => {
      const run = async (): Promise<void> => {
        if (getRemainingMs(this.#context, deadline) === 0)
          return resolve({ kind: 'not-applied', code: 'DHT_ERR_OVERLOADED', detail: 'too many queued uploads' });
        const dataShards = this.#planPreparedShards(name);
        const staging =
          dataShards === null
            ? this.#stageFile(name, bytes, getDigestAlgorithm(digest)).then(resolve, reject)
            : new Promise<void>((onSettled) => {
                resolve(this.#stageInMemory(name, bytes, dataShards, onSettled, digest));
              });
        // An upload that waits for unresponsive replicas must not block those to other replica sets.
        await largeBodies.sleeper.withTimeout(staging, options.callTimeoutMs);
      };
      this.#smallUploads.run('', shardCount, run).catch(reject);
    });
  }

  /** Returns the number of shards if a body of this size is one stripe that may travel with PREPARE, or else 0. */
  #countStripeShards(name: string, size: number): number {
    const { views, options } = this.#context;
    if (this.#getMsSinceStripePause() < 0) return 0;
    const { inlineBytesMax, chunkBytes } = options.bodies;
    const { code, replicas = 0 } = views.current()?.layout ?? {};
    const fits = (dataShards: number | null = null): boolean => size <= (dataShards ?? 0) * chunkBytes;
    const isCandidate = size > inlineBytesMax && fits(code?.dataShards);
    const inFlight = this.#stripeShardWrites + this.#uploadCount * MIN_CHUNKS_PER_UPLOAD;
    const hasRoom = inFlight + replicas <= MAX_STRIPE_SHARD_WRITES;
    return isCandidate && hasRoom && fits(this.#planPreparedShards(name)) ? replicas : 0;
  }

  /** Negative during a pause. */
  #getMsSinceStripePause(): number {
    const pause = this.#stripePause;
    return pause === null
      ? Infinity
      : elapsedMs(pause.startedAt, this.#context.clock.monotonicNow()) - pause.durationMs;
  }

  #pauseStripes(): void {
    const sinceMs = this.#getMsSinceStripePause();
    if (sinceMs < 0) return;
    const previousMs = this.#stripePause?.durationMs ?? 0;
    const durationMs = sinceMs < previousMs ? Math.min(2 * previousMs, MAX_STRIPE_PAUSE_MS) : MIN_STRIPE_PAUSE_MS;
    this.#stripePause = { startedAt: this.#context.clock.monotonicNow(), durationMs };
  }

  async #stageStripe(
    name: string,
    source: BodySource,
    shardCount: number,
    algorithm: BodyAlgorithm,
  ): Promise<StageOutcome> {
    const { largeBodies, options } = this.#context;
    const { promise: whenSettled, resolve: onSettled } = Promise.withResolvers<void>();
    this.#stripeShardWrites += shardCount;
    const collected = await readInline(source, source.size ?? 0);
    void largeBodies.sleeper.withTimeout(whenSettled, options.callTimeoutMs / 4).then((settled) => {
      if (settled === null) this.#pauseStripes();
      this.#stripeShardWrites -= shardCount;
    });
    if (collected.kind === 'small') {
      const { bytes } = collected;
      // The replicas may have changed while the body arrived.
      const dataShards = this.#planPreparedShards(name);
      if (dataShards !== null && bytes.length > 0 && bytes.length <= dataShards * options.bodies.chunkBytes)
        return this.#stageInMemory(name, bytes, dataShards, onSettled, getSourceDigest(source, bytes, algorithm));
    }
    onSettled();
    if (collected.kind === 'aborted') return CLIENT_ABORTED;
    return await this.#stageFile(name, collected.kind === 'small' ? collected.bytes : collected.source, algorithm);
  }

  /**
   * Returns the k of a small body whose shards travel with PREPARE, or null if it must be uploaded. An upload handles
   * unhealthy replicas sooner, and keeps the file's fsync out of the queue of a hot key.
   */
  #planPreparedShards(name: string): number | null {
    const { views, rules, stalledReplicas } = this.#context;
    const view = views.current();
    if (view === null || this.#isKeyBusy(name)) return null;
    const sets = findReplicasOfName(view.layout, name);
    const { dataShards, isUsable } = planShards(view, sets, planUpload(name), rules);
    return dataShards > 1 && sets.all.every((id) => isUsable(id) && !stalledReplicas.has(id)) ? dataShards : null;
  }

  #stageInMemory(name: string, bytes: Buffer, dataShards: number, onSettled: () => void, digest: string): StageOutcome {
    const { clock, random } = this.#context;
    const bodyId = createFileBodyId(clock.wallNow(), random.hex(16));
    const body = { bodyId, size: bytes.length, digest, where: 'file', chunkCrcs: [], dataShards } as const;
    const shards = new SmallShards(body, bytes, onSettled);
    const discard = (): void => {
      onSettled();
      this.#abortOnReplicas(name, bodyId);
    };
    const upload = { name, body, holders: [], hasSpareShard: true, discard, shards };
    return toStaged(name, new StagedFile(this.#fileDeps, upload));
  }

  #stageInline(name: string, bytes: Buffer, digest: string): StageOutcome {
    const bodyId = this.#context.random.hex(16) as BodyId;
    const descriptor = { bodyId, size: bytes.length, digest, where: 'inline', chunkCrcs: [] } as const;
    const location: StagedLocation = { kind: 'inline', bytes, isSent: false };
    return { kind: 'staged', body: { name, descriptor, location } };
  }

  async #stageFile(name: string, data: Buffer | BodySource, algorithm: BodyAlgorithm): Promise<StageOutcome> {
    const upload = await this.#upload(planUpload(name), data, algorithm);
    if ('code' in upload) return { kind: 'not-applied', ...upload };
    const file = new StagedFile(this.#fileDeps, upload);
    if (upload.hasSpareShard) return toStaged(name, file);
    const rejection = await this.#holds.holdDuring(name, file, () => file.ensureSpareShard(), isRejection);
    if (rejection === null) return toStaged(name, file);
    file.discard();
    return { kind: 'not-applied', ...rejection };
  }

  async #recode(
    { sourceName, source, name, freesSpace }: CopyBodyRequest,
    { dataShards, throttle }: NonNullable<CopyBodyRequest['recode']>,
  ): Promise<StageOutcome> {
    const plan = { name, purpose: 'recode', maxDataShards: dataShards, isExcluded: () => false, freesSpace } as const;
    const upload = await stageAgain(
      this.#fileDeps,
      { name: sourceName, body: source.body, holders: [] },
      plan,
      throttle,
    );
    if ('code' in upload) return { kind: 'not-applied', ...upload };
    return toStaged(name, new StagedFile(this.#fileDeps, upload, { isRecode: true }));
  }

  async #upload(
    plan: UploadPlan,
    data: Buffer | BodySource,
    algorithm: BodyAlgorithm,
  ): Promise<StagedUpload | WriteRejection> {
    const { views, caller, largeBodies, random, rules, options } = this.#context;
    // A small body needs no buffers beyond its own size, so it does not count toward `fanOutsMax`.
    const isSmall = Buffer.isBuffer(data) && data.length <= options.bodies.inlineBytesMax;
    const { name, purpose, freesSpace } = plan;
    const view = views.current();
    if (view === null) return NOT_READY;
    // Restaging completes a request that was already admitted.
    if (!isSmall && this.#uploadCount >= this.#options.fanOutsMax * (purpose === 'restage' ? 2 : 1))
      return { code: 'DHT_ERR_OVERLOADED', detail: 'too many concurrent large uploads' };
    const { layout } = view;
    const sets = findReplicasOfName(view.layout, name);
    const isRecode = purpose === 'recode';
    const shards = planShards(view, sets, plan, rules);
    const { dataShards } = shards;
    if (isRecode && dataShards !== plan.maxDataShards)
      return { code: 'DHT_ERR_NO_QUORUM', detail: 'too few replicas are available for the code' };
    const weight = isSmall ? 0 : getUploadWeight(dataShards, sets.old.length);
    this.#uploadCount += weight;
    const bodyId = createFileBodyId(largeBodies.sleeper.clock.wallNow(), random.hex(16));
    const fanOut = new UploadFanOut(
      { caller, sleeper: largeBodies.sleeper, rules, fastReplicas: this.#fastReplicas },
      this.#getUploadOptions(dataShards, weight),
      { layout, sets, name, bodyId, ...shards, freesSpace, isRecode },
    );
    const result = await this.#holds.holdDuring(
      name,
      { bodyId },
      () => fanOut.run(Buffer.isBuffer(data) ? toSource(data) : data, algorithm),
      ({ kind }) => kind === 'rejected',
    );
    this.#uploadCount -= weight;
    if (result.kind === 'rejected') return { code: result.code, detail: result.detail };
    if (purpose !== 'upload') this.#context.onRewrite?.(purpose);
    return { ...result, name, discard: () => fanOut.abort() };
  }

  #getUploadOptions(dataShards: number, weight: number): UploadFanOutOptions {
    const { chunkBytes, lagBytesMax, progressTimeoutMs } = this.#context.options.bodies;
    const { fanOutBytesMax, senderRetryTimeoutMs, senderRetryMs } = this.#options;
    const budgetBytes = Math.min(lagBytesMax, (weight * fanOutBytesMax) / Math.max(1, this.#uploadCount));
    const lagBytes = Math.max(2 * chunkBytes, Math.floor(budgetBytes / dataShards));
    const windowBytes = lagBytes / 2;
    return {
      chunkBytes,
      lagBytes,
      windowBytes,
      // One batch fills while another is in flight.
      batchChunks: Math.max(1, Math.min(MAX_BATCH_CHUNKS, Math.floor(windowBytes / chunkBytes / 2))),
      callTimeoutMs: progressTimeoutMs,
      retryTimeoutMs: senderRetryTimeoutMs,
      retryMs: senderRetryMs,
    };
  }

  async #link(request: CopyBodyRequest, view: ClusterView, sets: ReplicaSets): Promise<StageOutcome> {
    const { sourceName, source, name, freesSpace } = request;
    const { caller, largeBodies, random, options, rules } = this.#context;
    const sourceBodyId = source.body.bodyId;
    const bodyId = rules.ownLink ? deriveLinkId(sourceBodyId, random.hex(8)) : sourceBodyId;
    const body = { ...source.body, bodyId };
    const linkRequest = { kind: 'link', name, bodyId, sourceName, sourceBodyId, freesSpace } as const;
    const stageLink = (link: Pick<StagedUpload, 'holders' | 'discard' | 'shards'>): StageOutcome => {
      const origin = { linkSource: { name: sourceName, body: source.body, holders: link.holders }, freesSpace };
      return toStaged(name, new StagedFile(this.#fileDeps, { name, body, hasSpareShard: true, ...link }, origin));
    };
    const { size, dataShards } = body;
    const isInlineShard =
      dataShards !== undefined && hasInlineShards({ size, dataShards }, options.bodies, getMinVersion(view.layout));
    if (isInlineShard && this.#planPreparedShards(name) !== null) {
      const discard = (): void => this.#abortOnReplicas(name, bodyId);
      return stageLink({ holders: [], discard, shards: createLinkedShards(linkRequest) });
    }
    const suspected = view.unreachable;
    const domains = listWriteDomains(view, sets, getNamePosition(name, view.layout.keyBits), rules);
    const fanOut = new LinkFanOut(
      { caller, sleeper: largeBodies.sleeper, rules },
      { callTimeoutMs: options.bodies.progressTimeoutMs, graceMs: options.callTimeoutMs, suspected, domains },
      view.layout,
      sets,
      linkRequest,
      source.body.dataShards,
    );
    const rejection = await this.#holds.holdDuring(name, { bodyId }, () => fanOut.run(), isRejection);
    if (rejection !== null) return { kind: 'not-applied', ...rejection };
    return stageLink({ holders: fanOut.holders, discard: () => fanOut.abort() });
  }
}

function toStaged(name: string, location: StagedFile): StageOutcome {
  return {
    kind: 'staged',
    body: {
      name,
      location,
      get descriptor() {
        return location.descriptor;
      },
    },
  };
}

function isRejection(result: WriteRejection | null): boolean {
  return result !== null;
}

function planUpload(name: string): UploadPlan {
  return { name, purpose: 'upload', maxDataShards: Infinity, isExcluded: () => false, freesSpace: false };
}

/** Chooses the k of an upload, and the replicas that it relies on. */
function planShards(
  view: ClusterView,
  sets: ReplicaSets,
  plan: UploadPlan,
  rules: Rules,
): Pick<UploadTask, 'dataShards' | 'domains' | 'isUsable' | 'omitted'> {
  const { layout, overload } = view;
  const position = getNamePosition(plan.name, layout.keyBits);
  const isRecode = plan.purpose === 'recode';
  // A rebalance that drops replicas waits for the recode, which therefore must not wait for those replicas.
  const needed = isRecode ? { ...sets, old: sets.new } : sets;
  const domains = listWriteDomains(view, needed, position, rules);
  const canStore = (id: NodeId): boolean => !plan.isExcluded(id) && isAvailable(view, id, plan.freesSpace);
  const isUsable = (id: NodeId): boolean => canStore(id) && !overload.slow.has(id);
  const { code } = layout;
  const defaults = { domains, isUsable, omitted: [] };
  if (code === undefined || position === SYSTEM_POSITION) return { ...defaults, dataShards: 1 };
  const choose = (isCounted: (id: NodeId) => boolean): number =>
    Math.min(plan.maxDataShards, chooseDataShards(code, needed, isCounted, domains));
  if (isRecode || !rules.relieveSlowDisk) return { ...defaults, dataShards: choose(isUsable) };
  // Slow replicas lower k only if the write would otherwise wait for them, and they are then left out.
  const slow = listDispensableSlowReplicas(view, sets, plan.isExcluded);
  const dataShards = choose(canStore);
  if (sets.all.some((id) => !canStore(id) && !slow.includes(id))) return { ...defaults, dataShards };
  const quorum = createShardQuorum(sets, dataShards, rules, domains);
  const keepsShare = dataShards === getDataShardsFor(layout, sets.all.length) && !quorum.isImpossible(new Set(slow));
  if (keepsShare || slow.length === 0) return { ...defaults, dataShards };
  return { ...defaults, dataShards: choose(isUsable), omitted: slow };
}

function isAvailable({ layout, unreachable, overload }: ClusterView, nodeId: NodeId, freesSpace: boolean): boolean {
  if (unreachable.has(nodeId) || isRemoved(layout, nodeId)) return false;
  return freesSpace || !overload.full.has(nodeId);
}

function toSource(bytes: Buffer): BodySource {
  const chunks = [bytes];
  return { next: () => Promise.resolve(chunks.shift() ?? null), size: bytes.length };
}

/** @param bytes - All that the source has returned. They are hashed only if the source has not done so. */
function getSourceDigest(source: BodySource, bytes: Buffer, algorithm: BodyAlgorithm): string {
  return source.getDigest?.() ?? computeBodyDigest(algorithm, bytes);
}
