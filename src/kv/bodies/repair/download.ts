/**
 * Downloads large object bodies from other replicas into staging files. Used when a Paxos ACCEPT arrives before its
 * body (R6) and when repair copies a record (R10). An interrupted download keeps its partial file so that the next
 * attempt can resume. Length and digest are verified before the body counts as stored.
 *
 * A corrupt body is rebuilt in the same way: each chunk comes from the local file if it is intact there, and otherwise
 * from any replica that has it. A body whose data this node already stores, for another version or copy, is linked
 * instead of downloaded. Downloads of the same data therefore run one after another.
 *
 * Of a coded body, this node rebuilds only its own shard (shard-rebuild.ts). A rebuild is never resumed. In the
 * background, it gives up its download slot once the file is written, and is committed in a batch (shard-commits.ts).
 *
 * Concurrent requests for the same body share one download and may add source nodes to it. At most `downloadsMax`
 * downloads run at a time, each buffering `readAheadWindowBytes` or two stripes, plus the chunks being written.
 * Source: protocol#catch-up, R6, R10.
 */
import { LRUCache } from 'lru-cache';
import { freeBody } from '../../../common/domain/bodies/body-memory.ts';
import { getShardSize, MAX_CODE_WIDTH, type ShardId } from '../../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { getLinkPrefix, type BodyId, type NodeId } from '../../../common/domain/ids.ts';
import type { MonotonicMs } from '../../../common/domain/instant.ts';
import type { BodyReader, ByteRange } from '../../../common/domain/registers/object-operation.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import { UNKNOWN_DIGEST } from '../../../common/domain/registers/stored-object.ts';
import { getDigestAlgorithm } from '../../../common/encoding/body-digest.ts';
import type { WrongCellTest } from '../../../common/encoding/shard-audit.ts';
import type { DecoderWorkers } from '../../../common/ports/byte-workers.ts';
import type { PeerCaller, PeerTarget } from '../../../rpc/peer/peer-caller.ts';
import type { ViewSource } from '../../../cluster/ring/cluster-view.ts';
import { findMember, findReplicasOf, isRemoved } from '../../../cluster/ring/placement.ts';
import type { BodyIdentity, BodyWriter, WriteOrigin, Store, BodyStore } from '../../../storage/io/store.ts';
import { readWithRetry } from '../../../storage/io/unreadable.ts';
import {
  ReadAheadBudget,
  RemoteBodyReader,
  type ChunkSource,
  type RemoteBodyReaderOptions,
} from '../read/body-reader.ts';
import { CellFetcher, type CellFetcherDeps } from '../read/cell-fetcher.ts';
import { CopySource } from '../read/copy-source.ts';
import {
  createShardSource,
  findOwnShard,
  findWrongCells,
  getPaddedSize,
  listSlotPeers,
  CellSearch,
  ShardEncoder,
  type RebuildOutcome,
} from './shard-rebuild.ts';
import { ShardCommits } from './shard-commits.ts';
import { StripeSource, type Substitutes } from '../read/stripe-source.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import { tryHold } from './try-hold.ts';

export interface BodyDownloadDeps extends Pick<CellFetcherDeps, 'latencies'> {
  readonly caller: PeerCaller;
  readonly store: Pick<Store, 'registers' | 'bodies' | 'bodyRepair'>;
  readonly views: ViewSource;
  readonly sleeper: Sleeper;
  /** Charges transferred bytes to the background rate limit. Resolves when the transfer may continue. */
  readonly throttle: (bytes: number) => Promise<void>;
  readonly onBytes: (bytes: number) => void;
  readonly decoderWorkers?: DecoderWorkers | undefined;
  /** Called after each attempt to rebuild a shard. */
  readonly onRebuild?: (result: RebuildResult) => void;
}

export const REBUILD_RESULTS = ['linked', 'copied', 'decoded', 'failed'] as const;
type RebuildResult = (typeof REBUILD_RESULTS)[number];

export interface BodyDownloadOptions extends RemoteBodyReaderOptions {
  /** Maximum concurrent downloads. Higher values finish sooner but compete with client requests. */
  readonly downloadsMax: number;
  /** Maximum queued downloads. Further downloads fail immediately. */
  readonly maxQueuedDownloads: number;
}

export interface BodyDownloadTask {
  readonly key: ObjectKey;
  readonly name: string;
  readonly body: BodyIdentity;
  /** Nodes known or likely to hold the body, in preference order. The other members are tried after them. */
  readonly holders: readonly NodeId[];
  /** Background downloads are throttled in favor of client traffic. */
  readonly isBackground: boolean;
  /** The body is needed for a step of freeing space, so a nearly full volume accepts it. */
  readonly freesSpace?: boolean;
}

/**
 * `lost`: this node, the holders, the key's replicas and all reachable members replied, and some chunk is intact on
 * none of them, or some stripe has fewer than k intact cells.
 * That is also the case after the body was replaced. `unavailable`: the same, except that a source
 * did not reply. `failed`: the disk is full or another writer has the body open. Retry later.
 * `mismatch`: the chunks of a full copy passed their checksums, but are not the body. Another source may do better.
 */
export type BodyDownloadResult = 'stored' | 'mismatch' | DownloadFailure;
type DownloadFailure = 'failed' | 'unavailable' | 'lost';

/** A body that this node needs and does not have yet. */
export interface AwaitedBody {
  readonly key: ObjectKey;
  readonly body: BodyIdentity;
  readonly since: MonotonicMs;
}

interface Download {
  readonly awaited: AwaitedBody;
  holders: readonly NodeId[];
  bytes: number;
  isBackground: boolean;
  hasReleasedSlot: boolean;
  /** Null until bytes of a full copy without a checksum are used. Then whether every replica lacked them. */
  isLostOnMismatch: boolean | null;
  /** The unfinished downloads of the same data, oldest first. Includes this one. */
  readonly group: Download[];
  readonly completion: Promise<BodyDownloadResult>;
}

/** The bytes for a body file, and what receiving them costs. */
interface Transfer {
  readonly stream: BodyReader;
  /** Bytes received for each byte that is written. */
  readonly amplification?: number;
  /** Whether to bypass the throttle, because one more loss would destroy the body. */
  readonly isUrgent?: () => boolean;
}

/** Maximum disk writes in flight per download. */
const MAX_CONCURRENT_WRITES = 4;
/** Forgetting a lost chunk only costs another copy of the chunks before it. */
const MAX_LOST_OFFSETS = 16_384;
/** Forgetting a mismatch only costs another download from the wrong copy. */
const MAX_MISMATCHED_BODIES = 1024;
const READ_RETRY_DELAY_MS = 100;

export class BodyDownloads {
  readonly #deps: BodyDownloadDeps;
  readonly #options: BodyDownloadOptions;
  readonly #downloads = new Map<BodyId, Download>();
  readonly #groups = new Map<string, Download[]>();
  /** The first lost chunk of each body. A retry asks for it before it copies anything. */
  readonly #lostOffsets = new LRUCache<BodyId, number>({ max: MAX_LOST_OFFSETS });
  /** How often the chunks of a copy were not the body. Each retry then prefers another replica, even to this node. */
  readonly #mismatchCounts = new LRUCache<BodyId, number>({ max: MAX_MISMATCHED_BODIES });
  readonly #slotWaiters: (() => void)[] = [];
  readonly #readAheadBudget: ReadAheadBudget;
  readonly #cellSearch: CellSearch;
  readonly #commits: ShardCommits;
  #activeCount = 0;

  constructor(deps: BodyDownloadDeps, options: BodyDownloadOptions) {
    this.#deps = deps;
    this.#options = options;
    // A rebuild without the budget for a whole stripe would fetch most cells twice.
    const windowBytes = Math.max(options.readAheadWindowBytes, 2 * (MAX_CODE_WIDTH - 1) * options.chunkBytes);
    this.#readAheadBudget = new ReadAheadBudget(options.downloadsMax * (windowBytes + options.fetchBytes));
    this.#cellSearch = new CellSearch(deps.views, deps.sleeper.clock);
    this.#commits = new ShardCommits({
      sleeper: deps.sleeper,
      hasQueuedDownloads: () => this.#slotWaiters.length > 0,
      hasActiveDownloads: () => this.#activeCount > 0,
    });
  }

  /** Returns the bytes downloaded so far, or null if the body is not being downloaded. */
  progress(bodyId: BodyId): number | null {
    return this.#downloads.get(bodyId)?.group[0]?.bytes ?? null;
  }

  listAwaited(): readonly AwaitedBody[] {
    return Array.from(this.#downloads.values(), ({ awaited }) => awaited);
  }

  /** Downloads the body, or joins a download in progress. Never rejects. */
  async download(task: BodyDownloadTask): Promise<BodyDownloadResult> {
    return (await tryHold(this.#deps.store.registers, task.key, () => this.#startOrJoin(task))) ?? 'failed';
  }

  #startOrJoin(task: BodyDownloadTask): Promise<BodyDownloadResult> {
    const { bodyId } = task.body;
    if (this.#deps.store.bodies.hasBody(task.key, bodyId)) return Promise.resolve('stored');
    const existing = this.#downloads.get(bodyId);
    if (existing !== undefined) {
      existing.holders = [...new Set([...task.holders, ...existing.holders])];
      for (const member of existing.group) member.isBackground &&= task.isBackground;
      return existing.completion;
    }
    if (this.#deps.sleeper.isStopped || this.#downloads.size - this.#activeCount >= this.#options.maxQueuedDownloads)
      return Promise.resolve('failed');
    const groupId = getLinkPrefix(bodyId) + task.body.digest;
    const group = this.#groups.get(groupId) ?? [];
    const slot = group.at(-1)?.completion.then(() => this.#acquireSlot()) ?? this.#acquireSlot();
    const download: Download = {
      awaited: { key: task.key, body: task.body, since: this.#deps.sleeper.clock.monotonicNow() },
      holders: task.holders,
      bytes: 0,
      isBackground: task.isBackground,
      hasReleasedSlot: false,
      isLostOnMismatch: null,
      group,
      completion: slot
        .then(() => this.#run(task, download))
        .finally(() => {
          this.#downloads.delete(bodyId);
          group.shift();
          if (group.length === 0) this.#groups.delete(groupId);
          this.#releaseSlot(download);
          this.#commits.startIfDue();
        }),
    };
    for (const member of group) member.isBackground &&= task.isBackground;
    group.push(download);
    this.#groups.set(groupId, group);
    this.#downloads.set(bodyId, download);
    return download.completion;
  }

  #acquireSlot(): Promise<void> {
    const occupySlot = (): void => {
      this.#activeCount++;
    };
    if (this.#activeCount < this.#options.downloadsMax) {
      occupySlot();
      return Promise.resolve();
    }
    return new Promise((resolve) => {
      this.#slotWaiters.push(() => {
        occupySlot();
        resolve();
      });
    });
  }

  #releaseSlot(download: Download): void {
    if (download.hasReleasedSlot) return;
    download.hasReleasedSlot = true;
    this.#activeCount--;
    this.#slotWaiters.shift()?.();
  }

  async #run(task: BodyDownloadTask, download: Download): Promise<BodyDownloadResult> {
    const { store, sleeper } = this.#deps;
    const { key, body } = task;
    if (sleeper.isStopped) return 'failed';
    const origin = getOrigin(task);
    const isStored =
      store.bodies.hasBody(key, body.bodyId) || (await store.bodyRepair.linkIdenticalBody(key, body, origin));
    if (isStored === true && body.dataShards !== undefined) this.#deps.onRebuild?.('linked');
    if (isStored !== false) return isStored === 'busy' ? 'failed' : 'stored';
    if (body.dataShards !== undefined) return await this.#rebuild(task, download);
    const failure = await this.#probeLostChunk(task, download);
    if (failure !== null) return failure;
    // An I/O error fails only this attempt. The store decides whether the disk itself has failed.
    const writer = await store.bodies
      .openBody(key, body.bodyId, getDigestAlgorithm(body.digest), origin)
      .catch(() => 'busy' as const);
    if (writer === 'busy') return 'failed';
    const offset = writer.length;
    download.bytes = offset;
    const stream = this.#openStream(task, download, { offset, length: Math.max(0, body.size - offset) });
    const outcome = await this.#copy({ stream }, writer, download, classifyFailure);
    if (outcome !== 'copied') {
      if (outcome === 'lost') this.#lostOffsets.set(body.bodyId, writer.length);
      // A resumed attempt would trust the unverified chunks.
      await writer.abort(download.isLostOnMismatch === null ? 'keep' : 'drop');
      return outcome;
    }
    const result = await writer.finish({ size: body.size, digest: body.digest }).catch(() => 'failed' as const);
    if (result === 'stored') this.#mismatchCounts.delete(body.bodyId);
    if (result === 'mismatch') this.#mismatchCounts.set(body.bodyId, (this.#mismatchCounts.get(body.bodyId) ?? 0) + 1);
    if (result !== 'mismatch' || download.isLostOnMismatch === null || offset > 0) return result;
    return download.isLostOnMismatch ? 'lost' : 'unavailable';
  }

  async #rebuild(task: BodyDownloadTask, download: Download): Promise<BodyDownloadResult> {
    const { store, views, sleeper, throttle, onRebuild } = this.#deps;
    const { key, body } = task;
    const shard = findOwnShard(views.current(), key, body);
    if (shard === null) return 'failed';
    const isCopied = await this.#copyShard(task, download, shard);
    const pace = async (bytes: number): Promise<boolean> => {
      if (download.isBackground) await throttle(bytes);
      return !sleeper.isStopped;
    };
    const search = (): Promise<BodyDownloadResult> =>
      this.#cellSearch.run(body.bodyId, {
        decode: (isWrong) => this.#decodeShard(task, download, shard, isWrong),
        audit: () => findWrongCells(new CellFetcher(this.#deps, { key, body }), this.#options, pace),
      });
    // Decoding would not help if the copy could not be committed.
    const decode = async (): Promise<BodyDownloadResult> =>
      download.hasReleasedSlot ? 'failed' : ((await this.#probeLostChunk(task, download)) ?? (await search()));
    const result = isCopied ? 'stored' : await decode();
    // This node may have the missing shard in its log, as part of another version.
    if (result === 'lost' && (await store.bodyRepair.linkIdenticalBody(key, body, getOrigin(task), 'all')) === true) {
      onRebuild?.('linked');
      return 'stored';
    }
    if (result === 'stored') onRebuild?.(isCopied ? 'copied' : 'decoded');
    else onRebuild?.('failed');
    return result;
  }

  /** Copies the shard from the slot's other holder and the local file. That transfers 1/k of what decoding does. */
  async #copyShard(task: BodyDownloadTask, download: Download, shard: ShardId): Promise<boolean> {
    const { key, body } = task;
    const view = this.#deps.views.current();
    const peers = view === null ? [] : listSlotPeers(view, key, shard.index);
    if (peers.length === 0) return false;
    const isEligible = (nodeId: NodeId): boolean => nodeId === view?.self || peers.includes(nodeId);
    const source = createShardSource(
      new CellFetcher(this.#deps, { key, body, isEligible }),
      shard.index,
      this.#options,
    );
    const size = getShardSize(body.size, shard.dataShards);
    const stream = this.#openSource(source, size, { offset: 0, length: size });
    return (await this.#writeShard(task, download, shard, { stream })) === 'stored';
  }

  async #decodeShard(
    task: BodyDownloadTask,
    download: Download,
    shard: ShardId,
    isWrong?: WrongCellTest,
  ): Promise<RebuildOutcome> {
    const { dataShards } = shard;
    const { size, digest } = task.body;
    const substitutes: Substitutes = new WeakMap();
    const range = { offset: 0, length: Infinity };
    const { stream, fetcher } = this.#openStripes(task, download, range, isWrong, substitutes);
    const outcome = await this.#writeShard(task, download, shard, {
      stream: new ShardEncoder(stream, substitutes, { size, digest, shard }, this.#deps.decoderWorkers),
      amplification: dataShards,
      isUrgent: () => fetcher.countShards() <= dataShards,
    });
    if (outcome === 'lost') this.#lostOffsets.set(task.body.bodyId, download.bytes * dataShards);
    return outcome;
  }

  async #writeShard(
    task: BodyDownloadTask,
    download: Download,
    shard: ShardId,
    transfer: Transfer,
  ): Promise<RebuildOutcome> {
    const { store } = this.#deps;
    const { bodyId, size, digest } = task.body;
    const writer = await store.bodies
      .openBody(task.key, bodyId, 'shard', getOrigin(task), { size, dataShards: shard.dataShards })
      .catch(() => 'busy' as const);
    if (writer === 'busy') {
      transfer.stream.cancel();
      return 'failed';
    }
    download.bytes = 0;
    const outcome = await this.#copy(transfer, writer, download, classifyRebuildFailure);
    if (outcome !== 'copied') {
      const { length } = writer;
      await writer.abort('drop');
      download.bytes = length;
      return outcome;
    }
    const syncInBatch = (sync: () => Promise<void>): Promise<void> =>
      this.#commits.add({ bytes: writer.length, sync, releaseSlot: () => this.#releaseSlot(download) });
    const result = await writer
      .finish({ size, digest, shard }, download.isBackground ? syncInBatch : undefined)
      .catch(() => 'failed');
    // This node's slot may have changed meanwhile.
    return result === 'stored' && store.bodies.hasBody(task.key, bodyId) ? 'stored' : 'failed';
  }

  /** Opens a range of a coded body, including its padding. */
  #openStripes(
    { key, body }: BodyDownloadTask,
    download: Download,
    range: ByteRange,
    isWrong?: WrongCellTest,
    substitutes?: Substitutes,
  ): { readonly stream: BodyReader; readonly fetcher: CellFetcher } {
    const fetcher = new CellFetcher(this.#deps, { key, body, isWrong });
    const source = new StripeSource(fetcher, {
      ...this.#options,
      substitutes,
      acceptsUnverified: body.digest !== UNKNOWN_DIGEST,
      shouldWaitFor: (nodeId) => this.#shouldWaitFor(download, nodeId),
    });
    return { stream: this.#openSource(source, getPaddedSize(body), range), fetcher };
  }

  #openSource(source: ChunkSource, size: number, range: ByteRange): BodyReader {
    const deps = { sleeper: this.#deps.sleeper, readAheadBudget: this.#readAheadBudget };
    return new RemoteBodyReader(deps, this.#options, { source, size, range, isInFile: true });
  }

  /** Repair retries later. Waiting would hold up the intact bodies behind this one. */
  #shouldWaitFor(download: Download, nodeId: NodeId | null): boolean {
    return !download.isBackground || nodeId === null || this.#deps.views.current()?.unreachable.has(nodeId) !== true;
  }

  /** Returns null if no chunk was lost in the last attempt, or if that chunk is back. */
  async #probeLostChunk(task: BodyDownloadTask, download: Download): Promise<DownloadFailure | null> {
    const offset = this.#lostOffsets.get(task.body.bodyId);
    if (offset === undefined) return null;
    const { dataShards } = task.body;
    const range = { offset, length: this.#options.chunkBytes * (dataShards ?? 1) };
    const stream =
      dataShards === undefined
        ? this.#openStream(task, download, range)
        : this.#openStripes(task, download, range).stream;
    try {
      await stream.next();
    } catch (error) {
      return classifyFailure(error);
    }
    stream.cancel();
    this.#lostOffsets.delete(task.body.bodyId);
    return null;
  }

  #openStream({ key, body }: BodyDownloadTask, download: Download, range: ByteRange): BodyReader {
    const { store, caller, sleeper } = this.#deps;
    const { bodyId, size } = body;
    const mismatchCount = this.#mismatchCounts.get(bodyId) ?? 0;
    const readLocal = async (offset: number, length: number): Promise<Buffer | null> => {
      const read = (): ReturnType<BodyStore['readBody']> => store.bodies.readBody(key, bodyId, offset, length, size);
      return (await readWithRetry(read, () => sleeper.wait(READ_RETRY_DELAY_MS)))?.bytes ?? null;
    };
    const source = new CopySource(caller, this.#options, {
      key,
      bodyId,
      size,
      isInFile: true,
      getReplicas: () => rotate(this.#addOtherMembers(this.#resolveTargets(key, download.holders)), mismatchCount),
      shouldWaitFor: ({ nodeId }) => this.#shouldWaitFor(download, nodeId),
      readLocal: mismatchCount === 0 ? readLocal : undefined,
      readUnverified: async (offset, length, isMissingEverywhere) => {
        const local = mismatchCount === 0 ? null : await readLocal(offset, length);
        if (local !== null || body.digest === UNKNOWN_DIGEST) return local;
        const chunk = await store.bodyRepair.readDamagedChunk(key, bodyId, offset, length);
        if (chunk?.checksum !== null || chunk.bytes.length !== length) return null;
        download.isLostOnMismatch = isMissingEverywhere && download.isLostOnMismatch !== false;
        return chunk.bytes;
      },
    });
    return this.#openSource(source, size, range);
  }

  /** The last intact copy of a chunk may be on a previous replica, which the layout no longer names. */
  #addOtherMembers(targets: readonly PeerTarget[]): readonly PeerTarget[] {
    const view = this.#deps.views.current();
    if (view === null) return targets;
    const excluded = new Set([view.self, ...targets.map(({ nodeId }) => nodeId)]);
    const others = view.layout.members.filter(
      ({ nodeId }) => !isRemoved(view.layout, nodeId) && !excluded.has(nodeId) && !view.unreachable.has(nodeId),
    );
    return [...targets, ...others.map(({ nodeId, advertise }) => ({ nodeId, advertise }))];
  }

  async #copy<Failure>(
    { stream, amplification = 1, isUrgent }: Transfer,
    writer: BodyWriter,
    download: Download,
    classify: (error: unknown) => Failure,
  ): Promise<'copied' | Failure> {
    const writes: Promise<void>[] = [];
    try {
      for (let chunk = await stream.next(); chunk !== null; chunk = await stream.next()) {
        const receivedBytes = chunk.length * amplification;
        const write = this.#write(chunk, receivedBytes, writer, download);
        // Awaited below; avoid an unhandled rejection until then.
        write.catch(() => undefined);
        writes.push(write);
        if (writes.length >= MAX_CONCURRENT_WRITES) await writes.shift();
        if (download.isBackground && isUrgent?.() !== true) await this.#deps.throttle(receivedBytes);
      }
      await Promise.all(writes);
      return 'copied';
    } catch (error) {
      stream.cancel();
      return classify(error);
    }
  }

  async #write(chunk: Buffer, receivedBytes: number, writer: BodyWriter, download: Download): Promise<void> {
    const { length } = chunk;
    await writer.append(chunk);
    freeBody(chunk);
    download.bytes += length;
    this.#deps.onBytes(receivedBytes);
  }

  #resolveTargets(key: ObjectKey, holders: readonly NodeId[]): readonly PeerTarget[] {
    const view = this.#deps.views.current();
    if (view === null) return [];
    const targets: PeerTarget[] = [];
    const { all } = findReplicasOf(view.layout, key);
    for (const nodeId of new Set([...holders, ...all])) {
      const member = findMember(view.layout, nodeId);
      // A removed member would never reply, so no download could end as `lost`. The first holder has just replied.
      if (isRemoved(view.layout, nodeId) && nodeId !== holders[0]) continue;
      if (member !== undefined && nodeId !== view.self) targets.push({ nodeId, advertise: member.advertise });
    }
    return targets;
  }
}

function rotate<T>(items: readonly T[], count: number): readonly T[] {
  const start = count % Math.max(1, items.length);
  return [...items.slice(start), ...items.slice(0, start)];
}

function getOrigin({ freesSpace }: BodyDownloadTask): WriteOrigin {
  return freesSpace === true ? 'frees-space' : 'replica';
}

function classifyRebuildFailure(error: unknown): DownloadFailure | 'mismatch' {
  return error instanceof DhtError && error.code === 'DHT_ERR_DATA_DAMAGED' ? 'mismatch' : classifyFailure(error);
}

function classifyFailure(error: unknown): DownloadFailure {
  const code = error instanceof DhtError ? error.code : null;
  if (code === 'DHT_ERR_BODY_GONE') return 'lost';
  return code === 'DHT_ERR_NO_QUORUM' || code === 'DHT_ERR_OVERLOADED' ? 'unavailable' : 'failed';
}
