/**
 * A large body between its upload or link and its commit. If it has too few shards to be committed (C1), it is
 * *restaged*: read from the shards that it has, and uploaded again under a new ID, usually with a lower k.
 * Source: docs/internals/erasure-coding/writes.md#writes.
 */
import type { BodyAlgorithm } from '../../common/domain/bodies/digests.ts';
import { findReplicasOfName, isRemoved, toTarget } from '../../cluster/ring/placement.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { BodySource } from '../../common/domain/registers/object-operation.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import { getDigestAlgorithm } from '../../common/encoding/body-digest.ts';
import type { BodyReport } from '../../rpc/protocol/lost-body-messages.ts';
import { getReply } from '../../rpc/peer/peer-caller.ts';
import type { BodyHolds } from '../bodies/body-holds.ts';
import { isOutOfSpaceRejection, type WriteRejection } from '../bodies/rejection.ts';
import type { PreparedShards } from '../bodies/small-shards.ts';
import { createFragments } from './body-fragments.ts';
import type { OperationContext } from './operation-context.ts';

/** A body on the replicas of the register `name`. */
export interface StoredBody {
  readonly name: string;
  readonly body: RecordBody;
  /** Grows as slower replicas finish. */
  readonly holders: readonly NodeId[];
}

export interface StagedUpload extends StoredBody {
  /** See `FanOutResult`. */
  readonly hasSpareShard: boolean;
  readonly discard: () => void;
  /** Set if the body was not uploaded or linked, because the replicas store its shards during PREPARE. */
  readonly shards?: PreparedShards;
}

export interface UploadPlan {
  readonly name: string;
  /** A recode fails unless it can use `maxDataShards`. */
  readonly purpose: 'upload' | 'restage' | 'recode';
  readonly maxDataShards: number;
  /** Replicas that have just failed, which the failure detector may not suspect yet. */
  readonly isExcluded: (nodeId: NodeId) => boolean;
  readonly freesSpace: boolean;
}

export interface StagedFileDeps {
  readonly context: OperationContext;
  readonly holds: BodyHolds;
  /** Never rejects. On success, the new body is held. */
  readonly upload: (
    plan: UploadPlan,
    data: Buffer | BodySource,
    algorithm: BodyAlgorithm,
  ) => Promise<StagedUpload | WriteRejection>;
}

export interface StagedFileOrigin {
  /** The body of which this is a hard link. */
  readonly linkSource?: StoredBody;
  readonly freesSpace?: boolean;
  /** A recode is abandoned rather than restaged, because the body that it replaces is intact. */
  readonly isRecode?: boolean;
}

export class StagedFile {
  readonly kind = 'replicas';
  readonly #deps: StagedFileDeps;
  readonly #origin: StagedFileOrigin;
  #upload: StagedUpload;
  #isRestaged = false;
  #skipsShardCount: boolean;
  #skipsDomains = false;

  constructor(deps: StagedFileDeps, upload: StagedUpload, origin: StagedFileOrigin = {}) {
    this.#deps = deps;
    this.#upload = upload;
    this.#origin = origin;
    this.#skipsShardCount = origin.linkSource !== undefined && !deps.context.rules.countLinks;
  }

  get descriptor(): RecordBody {
    return this.#upload.body;
  }

  get bodyId(): BodyId {
    return this.#upload.body.bodyId;
  }

  get holders(): readonly NodeId[] {
    return this.#upload.holders;
  }

  get shards(): PreparedShards | undefined {
    return this.#upload.shards;
  }

  /** Whether k + 1 links suffice, because a delete must succeed on full disks. They are as safe as their source. */
  get skipsDomains(): boolean {
    return this.#skipsDomains;
  }

  get isRecode(): boolean {
    return this.#origin.isRecode === true;
  }

  /** See `UpdateIntent.skipsShardCount`. */
  get skipsShardCount(): boolean {
    return this.#skipsShardCount;
  }

  discard(): void {
    this.#upload.discard();
  }

  /** Restages the body until it has a spare shard. The body must be held. Never rejects. */
  async ensureSpareShard(): Promise<WriteRejection | null> {
    while (!this.#upload.hasSpareShard) {
      const { holders } = this.#upload;
      const result = await this.#copy(this.#upload, this.#getDataShards() - 1, (id) => !holders.includes(id));
      if ('code' in result) return toRetriable(result);
      this.#replace(result, false);
    }
    return null;
  }

  /**
   * Restages a body for which a round found too few shards. A link whose source is lost cannot be restaged, so it is
   * exempted from the count instead. The body must be held. Never rejects.
   *
   * @param unresponsive - The replicas that did not reply in that round.
   * @param wasProposed - An earlier round sent an ACCEPT, so the present shards must stay until they are swept (C3).
   */
  async restage(unresponsive: readonly NodeId[], wasProposed: boolean): Promise<WriteRejection | null> {
    if (this.#origin.isRecode === true)
      return { code: 'DHT_ERR_NO_QUORUM', detail: 'too few replicas confirmed the recoded data' };
    // The first attempt may keep k, which suffices after a layout change. Later ones lower it, so they end with copies.
    const maxDataShards = this.#getDataShards() - Number(this.#isRestaged);
    const copy = (from: StoredBody): Promise<StagedUpload | WriteRejection> =>
      this.#copy(from, maxDataShards, (id) => unresponsive.includes(id));
    const source = this.#isRestaged ? undefined : this.#origin.linkSource;
    const result = source === undefined ? await copy(this.#upload) : await this.#copyLink(source, copy);
    if (result === 'lost') {
      this.#skipsShardCount = true;
      return null;
    }
    if ('code' in result && isOutOfSpaceRejection(result) && this.#origin.freesSpace === true && !this.#skipsDomains) {
      this.#skipsDomains = true;
      return null;
    }
    if ('code' in result) return toRetriable(result);
    this.#replace(result, wasProposed);
    return await this.ensureSpareShard();
  }

  /** Only positive evidence makes a source lost. A replica that is down may hold the shard that is missing. */
  async #copyLink(
    source: StoredBody,
    copy: (from: StoredBody) => Promise<StagedUpload | WriteRejection>,
  ): Promise<StagedUpload | WriteRejection | 'lost'> {
    const { context } = this.#deps;
    if ((await fetchBodyStates(context, source)).includes('lost')) return 'lost';
    const fromLink = await copy(this.#upload);
    if (!isUnreadable(fromLink)) return fromLink;
    // A replica that failed to make the link may still have the source.
    const fromSource = await copy(source);
    if (!isUnreadable(fromSource)) return fromSource;
    // A source that was merely replaced is unreadable too, but no replica reports it as damaged.
    const states = await fetchBodyStates(context, source);
    return states.includes('lost') || (states.includes('damaged') && !states.includes(null)) ? 'lost' : fromSource;
  }

  #copy(
    from: StoredBody,
    maxDataShards: number,
    isExcluded: UploadPlan['isExcluded'],
  ): Promise<StagedUpload | WriteRejection> {
    const { freesSpace = false } = this.#origin;
    const plan = { name: this.#upload.name, purpose: 'restage', maxDataShards, isExcluded, freesSpace } as const;
    const bytes = this.#upload.shards?.bytes;
    return bytes === undefined
      ? stageAgain(this.#deps, from, plan)
      : this.#deps.upload(plan, bytes, getDigestAlgorithm(from.body.digest));
  }

  #replace(upload: StagedUpload, wasProposed: boolean): void {
    this.#deps.holds.transfer(this.bodyId, upload.body.bodyId);
    if (!wasProposed) this.#upload.discard();
    this.#upload = upload;
    this.#isRestaged = true;
  }

  #getDataShards(): number {
    return this.descriptor.dataShards ?? 1;
  }
}

/**
 * Reads a stored body and uploads it under a new ID, in bounded memory. Never rejects.
 *
 * @param throttle - Awaited after each chunk.
 * @returns A rejection with DHT_ERR_DATA_LOST if the replicas lack the data, or DHT_ERR_DATA_DAMAGED if its digest
 *   is wrong.
 */
export async function stageAgain(
  { context, holds, upload }: StagedFileDeps,
  { name, body, holders }: StoredBody,
  plan: UploadPlan,
  throttle?: (bytes: number) => Promise<void>,
): Promise<StagedUpload | WriteRejection> {
  // Rereading the record may need a write-back, which would queue behind the write that is waiting for this copy.
  const largeBodies = {
    ...context.largeBodies,
    isBodyLost: () => Promise.resolve(true),
    findRecoded: () => Promise.resolve(null),
  };
  // Unlike a response that has started, the write can be retried, so it does not wait for a node that is down.
  const isReachable = (nodeId: NodeId): boolean => context.views.current()?.unreachable.has(nodeId) !== true;
  const fragments = createFragments({ ...context, largeBodies }, { name, body, holders, shouldWaitFor: isReachable });
  const reader = fragments.open({ offset: 0, length: body.size });
  let readFailure = null as WriteRejection | null;
  const next = async (): Promise<Buffer | null> => {
    try {
      const chunk = await reader.next();
      if (chunk !== null) await throttle?.(chunk.length);
      return chunk;
    } catch (error) {
      readFailure = {
        code: error instanceof DhtError ? error.code : 'DHT_ERR_INTERNAL',
        detail: (error as Error).message,
      };
      throw error;
    }
  };
  const result = await upload(plan, { next, free: (chunk) => reader.free?.(chunk) }, getDigestAlgorithm(body.digest));
  reader.cancel();
  if ('code' in result) return readFailure ?? result;
  if (result.body.digest === body.digest) return result;
  holds.release(result.body.bodyId);
  result.discard();
  return { code: 'DHT_ERR_DATA_DAMAGED', detail: 'the stored data does not match its digest' };
}

function isUnreadable(result: StagedUpload | WriteRejection): boolean {
  return 'code' in result && (result.code === 'DHT_ERR_DATA_LOST' || result.code === 'DHT_ERR_DATA_DAMAGED');
}

/** The loss of a staged body is no loss of a stored object, and the client only has to retry. */
function toRetriable(rejection: WriteRejection): WriteRejection {
  if (!isUnreadable(rejection)) return rejection;
  return { code: 'DHT_ERR_NO_QUORUM', detail: 'too few replicas hold the object data' };
}

/** Returns each replica's report on the body, or null if it does not reply. Omits removed members. */
async function fetchBodyStates(
  { views, caller, options }: OperationContext,
  { name, body }: StoredBody,
): Promise<(BodyReport['state'] | null)[]> {
  const view = views.current();
  if (view === null) return [null];
  const { layout, unreachable } = view;
  const entries = [{ key: objectKey(name, layout.keyBits), bodyId: body.bodyId }];
  const fetchState = async (nodeId: NodeId): Promise<BodyReport['state'] | null> => {
    if (unreachable.has(nodeId)) return null;
    const target = toTarget(layout, nodeId);
    const outcome = await caller.call<'body-states'>(target, { kind: 'body-states', entries }, options.callTimeoutMs);
    const reply = getReply(outcome, 'body-states-reply');
    return reply?.reports[0]?.state ?? null;
  };
  const { all } = findReplicasOfName(layout, name);
  return await Promise.all(all.filter((nodeId) => !isRemoved(layout, nodeId)).map(fetchState));
}
