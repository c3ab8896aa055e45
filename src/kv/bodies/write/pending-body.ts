/**
 * A body between its staging and its commit. If it has too few shards to be committed (C1), or its fragments are too
 * slow to travel with PREPARE, it is *restaged*: read again, and streamed under a new ID, usually with a lower k.
 * Source: docs/internals/erasure-coding/writes.md#writes.
 */
import { findReplicasOfName, isRemoved, toTarget } from '../../../cluster/ring/placement.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { objectKey } from '../../../common/domain/cluster/hasher.ts';
import type { BodyId, NodeId } from '../../../common/domain/ids.ts';
import type { StagedBody } from '../../../common/domain/registers/register-update.ts';
import type { RecordBody } from '../../../common/domain/registers/stored-object.ts';
import { getDigestAlgorithm } from '../../../common/encoding/body-digest.ts';
import type { BodyReport } from '../../../rpc/protocol/lost-body-messages.ts';
import { getReply } from '../../../rpc/peer/peer-caller.ts';
import type { BodyHolds } from './body-holds.ts';
import { isOutOfSpaceRejection, type WriteRejection } from '../rejection.ts';
import type { PreparedShards } from './prepared-shards.ts';
import { createFragments } from '../read/body-fragments.ts';
import type { BodyContext } from '../body-context.ts';
import type { StoredBody, Upload, Uploader } from './uploader.ts';
import type { UploadRequest } from './write-plan.ts';

export interface Staging extends Upload {
  /** The whole body, if its fragments travel with PREPARE. */
  readonly bytes?: Buffer;
  /** Set if the replicas store or link their shards during PREPARE. */
  readonly shards?: PreparedShards | undefined;
  /** Called once a PREPARE has reached its quorum or the body is given up, possibly more than once. */
  readonly onSettled?: (() => void) | undefined;
}

export interface PendingBodyDeps {
  readonly context: BodyContext;
  readonly holds: BodyHolds;
  readonly uploader: Uploader;
}

export interface BodyOrigin {
  /** The body of which this is a hard link. */
  readonly linkSource?: StoredBody;
  readonly freesSpace?: boolean;
  /** A recode is abandoned rather than restaged, because the body that it replaces is intact. */
  readonly isRecode?: boolean;
}

/** The coordinator stages every body as a `PendingBody`. */
export function toPending(body: StagedBody): PendingBody {
  return body as PendingBody;
}

export class PendingBody implements StagedBody {
  /** Set before the first PREPARE. */
  isOffered = false;
  readonly #deps: PendingBodyDeps;
  readonly #origin: BodyOrigin;
  #staging: Staging;
  #isRestaged = false;
  #skipsShardCount: boolean;
  #skipsDomains = false;

  constructor(deps: PendingBodyDeps, staging: Staging, origin: BodyOrigin = {}) {
    this.#deps = deps;
    this.#staging = staging;
    this.#origin = origin;
    this.#skipsShardCount = origin.linkSource !== undefined && !deps.context.rules.countLinks;
  }

  get name(): string {
    return this.#staging.name;
  }

  get descriptor(): RecordBody {
    return this.#staging.body;
  }

  get bodyId(): BodyId {
    return this.#staging.body.bodyId;
  }

  get holders(): readonly NodeId[] {
    return this.#staging.holders;
  }

  get bytes(): Buffer | undefined {
    return this.#staging.bytes;
  }

  /** Whether each PREPARE sends a full copy. */
  get isInline(): boolean {
    return this.bytes !== undefined && this.shards === undefined;
  }

  get shards(): PreparedShards | undefined {
    return this.#staging.shards;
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

  /** See `Staging.onSettled`. */
  settle(): void {
    this.#staging.onSettled?.();
  }

  discard(): void {
    this.#staging.discard(this.isOffered);
  }

  /** Restages the body until it has a spare shard. The body must be held. Never rejects. */
  async ensureSpareShard(): Promise<WriteRejection | null> {
    while (!this.#staging.hasSpareShard) {
      const { holders } = this.#staging;
      const result = await this.#copy(this.#staging, this.#getDataShards() - 1, (id) => !holders.includes(id));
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
    const copy = (from: StoredBody): Promise<Staging | WriteRejection> =>
      this.#copy(from, maxDataShards, (id) => unresponsive.includes(id));
    const source = this.#isRestaged ? undefined : this.#origin.linkSource;
    const result = source === undefined ? await copy(this.#staging) : await this.#copyLink(source, copy);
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
    copy: (from: StoredBody) => Promise<Staging | WriteRejection>,
  ): Promise<Staging | WriteRejection | 'lost'> {
    const { context } = this.#deps;
    if ((await fetchBodyStates(context, source)).includes('lost')) return 'lost';
    const fromLink = await copy(this.#staging);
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
    isExcluded: UploadRequest['isExcluded'],
  ): Promise<Staging | WriteRejection> {
    const { freesSpace = false } = this.#origin;
    const request = { name: this.#staging.name, purpose: 'restage', maxDataShards, isExcluded, freesSpace } as const;
    const { bytes } = this;
    return bytes === undefined
      ? stageAgain(this.#deps, from, request)
      : this.#deps.uploader.upload(request, bytes, getDigestAlgorithm(from.body.digest));
  }

  #replace(staging: Staging, wasProposed: boolean): void {
    this.#deps.holds.transfer(this.bodyId, staging.body.bodyId);
    this.settle();
    if (!wasProposed) this.discard();
    this.#staging = staging;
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
  { context, holds, uploader }: PendingBodyDeps,
  { name, body, holders }: StoredBody,
  request: UploadRequest,
  throttle?: (bytes: number) => Promise<void>,
): Promise<Staging | WriteRejection> {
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
  const result = await uploader.upload(
    request,
    { next, free: (chunk) => reader.free?.(chunk) },
    getDigestAlgorithm(body.digest),
  );
  reader.cancel();
  if ('code' in result) return readFailure ?? result;
  if (result.body.digest === body.digest) return result;
  holds.release(result.body.bodyId);
  result.discard(false);
  return { code: 'DHT_ERR_DATA_DAMAGED', detail: 'the stored data does not match its digest' };
}

function isUnreadable(result: Staging | WriteRejection): boolean {
  return 'code' in result && (result.code === 'DHT_ERR_DATA_LOST' || result.code === 'DHT_ERR_DATA_DAMAGED');
}

/** The loss of a staged body is no loss of a stored object, and the client only has to retry. */
function toRetriable(rejection: WriteRejection): WriteRejection {
  if (!isUnreadable(rejection)) return rejection;
  return { code: 'DHT_ERR_NO_QUORUM', detail: 'too few replicas hold the object data' };
}

/** Returns each replica's report on the body, or null if it does not reply. Omits removed members. */
async function fetchBodyStates(
  { views, caller, options }: BodyContext,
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
