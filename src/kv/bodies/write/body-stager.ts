/**
 * The start of every write of a body: carries out its `WritePlan`, up to the point where an update can commit it. A
 * body that another register already has is linked on the replicas instead.
 *
 * Source: protocol#large-bodies, R6.
 */
import { hasLoggedFragments } from '../../../common/domain/bodies/body-limits.ts';
import type { BodyAlgorithm } from '../../../common/domain/bodies/digests.ts';
import { getNamePosition } from '../../../common/domain/cluster/hasher.ts';
import { getMinVersion } from '../../../common/domain/cluster/protocol-versions.ts';
import { createFileBodyId, deriveLinkId, type BodyId, type NodeId } from '../../../common/domain/ids.ts';
import type { BodySource } from '../../../common/domain/registers/object-operation.ts';
import type { CopyBodyRequest, StagedBody, StageOutcome } from '../../../common/domain/registers/register-update.ts';
import type { RecordBody } from '../../../common/domain/registers/stored-object.ts';
import { computeBodyDigest, getDigestAlgorithm } from '../../../common/encoding/body-digest.ts';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import { findReplicasOfName, toTarget, type ReplicaSets } from '../../../cluster/ring/placement.ts';
import { createDeadline, getBodySourceDeps, getRemainingMs, type BodyContext } from '../body-context.ts';
import { fetchBody } from '../read/small-body-source.ts';
import { NOT_READY, type WriteRejection } from '../rejection.ts';
import type { BodyHolds } from './body-holds.ts';
import { readInline } from './inline-body.ts';
import { LinkFanOut } from './link-fan-out.ts';
import {
  PendingBody,
  stageAgain,
  toPending,
  type BodyOrigin,
  type PendingBodyDeps,
  type Staging,
} from './pending-body.ts';
import { PrepareBudget } from './prepare-budget.ts';
import { createLinkedShards, createStripeShards } from './prepared-shards.ts';
import { Uploader, type UploaderOptions } from './uploader.ts';
import { getReadyDataShards, isSmallCopy, planWrite, requestUpload, type WriteInputs } from './write-plan.ts';
import { checkCapacity, listWriteDomains, rankReplicas } from './write-replicas.ts';

interface NewBody {
  readonly name: string;
  readonly algorithm: BodyAlgorithm;
  readonly freesSpace: boolean;
  /** Returns the digest of the whole body. */
  readonly getDigest: (bytes: Buffer) => string;
}

const CLIENT_ABORTED = toNotApplied({ code: 'DHT_ERR_REQUEST_INVALID', detail: 'the client aborted the upload' });
const QUEUE_TOO_LONG = toNotApplied({ code: 'DHT_ERR_OVERLOADED', detail: 'too many queued uploads' });

export class BodyStager {
  readonly #context: BodyContext;
  readonly #holds: BodyHolds;
  readonly #isKeyBusy: (name: string) => boolean;
  readonly #uploader: Uploader;
  readonly #budget: PrepareBudget;
  readonly #pendingDeps: PendingBodyDeps;

  constructor(context: BodyContext, options: UploaderOptions, holds: BodyHolds, isKeyBusy: (name: string) => boolean) {
    this.#context = context;
    this.#holds = holds;
    this.#isKeyBusy = isKeyBusy;
    this.#uploader = new Uploader(context, options, holds);
    this.#budget = new PrepareBudget(context.largeBodies.sleeper, context.options.callTimeoutMs);
    this.#pendingDeps = { context, holds, uploader: this.#uploader };
  }

  /** See `Registers.stage`. */
  async stage(name: string, data: Buffer | BodySource, algorithm: BodyAlgorithm = 'SHA256'): Promise<StageOutcome> {
    const { inlineBytesMax } = this.#context.options.bodies;
    const source = Buffer.isBuffer(data) ? null : data;
    const getDigest = (bytes: Buffer): string => source?.getDigest?.() ?? computeBodyDigest(algorithm, bytes);
    const body = { name, algorithm, freesSpace: false, getDigest };
    if (Buffer.isBuffer(data) && data.length <= inlineBytesMax) return await this.#stageSmall(body, data);
    const rejection = checkCapacity(this.#context, name);
    if (rejection !== null) return rejection;
    if (source === null || (source.size ?? 0) > inlineBytesMax) return await this.#stageLarge(body, data);
    const collected = await readInline(source, inlineBytesMax);
    if (collected.kind === 'aborted') return CLIENT_ABORTED;
    return await (collected.kind === 'small'
      ? this.#stageSmall(body, collected.bytes)
      : this.#stream(body, collected.source));
  }

  /** See `Registers.copyBody`. */
  async copy(request: CopyBodyRequest): Promise<StageOutcome> {
    const { sourceName, name, freesSpace } = request;
    const { body } = request.source;
    const view = this.#context.views.current();
    if (view === null) return toNotApplied(NOT_READY);
    const sets = findReplicasOfName(view.layout, sourceName);
    if (request.recode !== undefined) return await this.#recode(request, request.recode);
    if (body.where === 'file') return await this.#link(request, view, sets);
    let missCount = 0;
    const deps = { ...getBodySourceDeps(this.#context), onMissing: () => missCount++ };
    const { callTimeoutMs, bodies } = this.#context.options;
    const isNear = (id: NodeId): number => Number(id === view.self && !view.overload.slow.has(id));
    const replicas = rankReplicas(view, sets).toSorted((a, b) => isNear(b) - isNear(a));
    const bytes = request.bytes ?? (await fetchBody(deps, view.layout, sourceName, body, replicas, callTimeoutMs));
    const copy = { name, algorithm: getDigestAlgorithm(body.digest), freesSpace, getDigest: () => body.digest };
    if (bytes !== null)
      return bytes.length <= bodies.inlineBytesMax ? this.#log(copy, bytes, 1) : await this.#stageLarge(copy, bytes);
    // The replicas accept a link without data only once they have established that its source is lost.
    if (missCount > 0) return await this.#link(request, view, sets);
    return toNotApplied({ code: 'DHT_ERR_NO_QUORUM', detail: 'no replica returned the data to be copied' });
  }

  /** See `Registers.discardBody`. A replica that misses the message sweeps the body later. */
  discard(body: StagedBody): void {
    this.#holds.release(body.descriptor.bodyId);
    toPending(body).discard();
  }

  #stageSmall(body: NewBody, bytes: Buffer): StageOutcome | Promise<StageOutcome> {
    const { views, options } = this.#context;
    const layout = views.current()?.layout;
    // The update checks the capacity for a small copy, because only it knows whether the write frees space.
    if (isSmallCopy(body.name, bytes.length, layout, options.bodies)) return this.#log(body, bytes, 1);
    const rejection = checkCapacity(this.#context, body.name);
    if (rejection !== null) return rejection;
    const deadline = createDeadline(this.#context);
    return new Promise((resolve, reject) => {
      const write = (): Promise<void> =>
        new Promise((onSettled) => {
          const plan = planWrite(body.name, bytes.length, this.#getInputs(body.name));
          const isLate = getRemainingMs(this.#context, deadline) === 0;
          if (plan.kind === 'log' && !isLate) {
            resolve(this.#log(body, bytes, plan.dataShards, onSettled));
            return;
          }
          const outcome = isLate ? Promise.resolve(QUEUE_TOO_LONG) : this.#stream(body, bytes);
          void outcome.then(resolve, reject).then(onSettled);
        });
      this.#budget.queueSmall(layout?.replicas ?? 1, write).catch(reject);
    });
  }

  async #stageLarge(body: NewBody, data: Buffer | BodySource): Promise<StageOutcome> {
    const size = Buffer.isBuffer(data) ? data.length : (data.size ?? Infinity);
    const inputs = this.#getInputs(body.name);
    const fragments = inputs.view?.layout.replicas ?? 1;
    const isLogged = planWrite(body.name, size, inputs).kind === 'log';
    if (!isLogged || !this.#budget.tryReserveLarge(fragments, this.#uploader.minChunksInFlight))
      return await this.#stream(body, data);
    const collected = Buffer.isBuffer(data) ? ({ kind: 'small', bytes: data } as const) : await readInline(data, size);
    const { promise: whenSettled, resolve: onSettled } = Promise.withResolvers<void>();
    this.#budget.release(fragments, whenSettled);
    if (collected.kind === 'small') {
      // The replicas may have changed while the body arrived.
      const plan = planWrite(body.name, collected.bytes.length, this.#getInputs(body.name));
      if (plan.kind === 'log') return this.#log(body, collected.bytes, plan.dataShards, onSettled);
    }
    onSettled();
    if (collected.kind === 'aborted') return CLIENT_ABORTED;
    return await this.#stream(body, collected.kind === 'small' ? collected.bytes : collected.source);
  }

  #getInputs(name: string): WriteInputs {
    const { views, options, rules, stalledReplicas } = this.#context;
    return { view: views.current(), limits: options.bodies, rules, stalledReplicas, isKeyBusy: this.#isKeyBusy(name) };
  }

  /** Sends nothing yet. */
  #log({ name, getDigest }: NewBody, bytes: Buffer, dataShards: number, onSettled?: () => void): StageOutcome {
    const { clock, random } = this.#context;
    const size = bytes.length;
    const digest = getDigest(bytes);
    const id = random.hex(16);
    const body: RecordBody =
      dataShards === 1
        ? { bodyId: id as BodyId, size, digest, where: 'inline', chunkCrcs: [] }
        : { bodyId: createFileBodyId(clock.wallNow(), id), size, digest, where: 'file', chunkCrcs: [], dataShards };
    const shards = dataShards === 1 ? undefined : createStripeShards(body, bytes);
    const discard = (wasOffered: boolean): void => {
      onSettled?.();
      if (wasOffered && size > 0) this.#abortOnReplicas(name, body.bodyId);
    };
    return this.#toStaged({ name, body, holders: [], hasSpareShard: true, discard, bytes, shards, onSettled });
  }

  async #stream({ name, algorithm, freesSpace }: NewBody, data: Buffer | BodySource): Promise<StageOutcome> {
    const staging = await this.#uploader.upload(requestUpload(name, freesSpace), data, algorithm);
    if ('code' in staging) return toNotApplied(staging);
    const body = new PendingBody(this.#pendingDeps, staging, { freesSpace });
    if (staging.hasSpareShard) return { kind: 'staged', body };
    const rejection = await this.#holds.holdDuring(name, body, () => body.ensureSpareShard(), isRejection);
    if (rejection === null) return { kind: 'staged', body };
    body.discard();
    return toNotApplied(rejection);
  }

  async #recode(
    { sourceName, source, name, freesSpace }: CopyBodyRequest,
    { dataShards, throttle }: NonNullable<CopyBodyRequest['recode']>,
  ): Promise<StageOutcome> {
    const request = { ...requestUpload(name, freesSpace), purpose: 'recode', maxDataShards: dataShards } as const;
    const stored = { name: sourceName, body: source.body, holders: [] };
    const staging = await stageAgain(this.#pendingDeps, stored, request, throttle);
    return 'code' in staging ? toNotApplied(staging) : this.#toStaged(staging, { isRecode: true });
  }

  async #link(request: CopyBodyRequest, view: ClusterView, sets: ReplicaSets): Promise<StageOutcome> {
    const { sourceName, source, name, freesSpace } = request;
    const { caller, largeBodies, random, options, rules } = this.#context;
    const sourceBodyId = source.body.bodyId;
    const bodyId = rules.ownLink ? deriveLinkId(sourceBodyId, random.hex(8)) : sourceBodyId;
    const body = { ...source.body, bodyId };
    const linkRequest = { kind: 'link', name, bodyId, sourceName, sourceBodyId, freesSpace } as const;
    const stageLink = (link: Pick<Staging, 'holders' | 'discard' | 'shards'>): StageOutcome => {
      const origin = { linkSource: { name: sourceName, body: source.body, holders: link.holders }, freesSpace };
      return this.#toStaged({ name, body, hasSpareShard: true, ...link }, origin);
    };
    const hasLoggedShards =
      body.dataShards !== undefined && hasLoggedFragments(body, options.bodies, getMinVersion(view.layout));
    if (hasLoggedShards && (getReadyDataShards(name, this.#getInputs(name)) ?? 1) > 1) {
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
    if (rejection !== null) return toNotApplied(rejection);
    return stageLink({ holders: fanOut.holders, discard: () => fanOut.abort() });
  }

  #toStaged(staging: Staging, origin?: BodyOrigin): StageOutcome {
    return { kind: 'staged', body: new PendingBody(this.#pendingDeps, staging, origin) };
  }

  #abortOnReplicas(name: string, bodyId: BodyId): void {
    const { views, caller, options } = this.#context;
    const layout = views.current()?.layout;
    if (layout === undefined) return;
    const request = { kind: 'stage-abort', name, bodyId } as const;
    for (const nodeId of findReplicasOfName(layout, name).all)
      void caller.call<'stage-abort'>(toTarget(layout, nodeId), request, options.callTimeoutMs);
  }
}

function toNotApplied(rejection: WriteRejection): StageOutcome {
  return { kind: 'not-applied', ...rejection };
}

function isRejection(result: WriteRejection | null): boolean {
  return result !== null;
}
