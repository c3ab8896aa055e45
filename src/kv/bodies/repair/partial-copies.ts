/**
 * Copies what remains of a lost body to this node, so that it survives rebalancing like any other data.
 *
 * The result is a *partial copy*: a body file that is marked as corrupt. It has every chunk that is intact on some
 * source. For each other chunk it has the best damaged bytes, with a checksum that they do not match. The local copy is
 * replaced only if that gains something, and it is the first source of the new one.
 *
 * Of a coded body it is a partial copy of this node's shard. Its chunks come from files of the same shard, or are
 * decoded if their stripe still has k cells.
 *
 * Cost: one read of the local copy, and another if it is replaced. Source: protocol#lost-bodies.
 */
import { getShardSize, isSameShard, type ShardId } from '../../../common/domain/bodies/erasure-code.ts';
import { assertDefined } from '../../../common/domain/errors/assert.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import { getDigestHex } from '../../../common/encoding/body-digest.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import type { ViewSource } from '../../../cluster/ring/cluster-view.ts';
import { fetchChunks, type ChunkFetchReply, type ChunkFetchRequest } from '../../../rpc/peer/chunk-fetches.ts';
import { getReply, type PeerCaller, type PeerTarget } from '../../../rpc/peer/peer-caller.ts';
import { selectChunk } from '../../../storage/bodies/damaged-chunks.ts';
import type { BodyIdentity, BodyWriter, Store, BodyStore } from '../../../storage/io/store.ts';
import { readWithRetry } from '../../../storage/io/unreadable.ts';
import { freeCells, CellFetcher } from '../read/cell-fetcher.ts';
import { findOwnShard } from './shard-rebuild.ts';
import { computeCell } from '../../../common/encoding/reed-solomon.ts';
import { SerialQueue } from '../../../common/pacing/serial-queue.ts';

export interface PartialCopiesDeps {
  readonly caller: PeerCaller;
  readonly store: Pick<Store, 'registers' | 'bodies' | 'bodyRepair'>;
  readonly views: ViewSource;
  readonly sleeper: Sleeper;
  readonly throttle: (bytes: number) => Promise<void>;
}

export interface PartialCopiesOptions {
  readonly chunkBytes: number;
  readonly callTimeoutMs: number;
}

export interface MergeTask {
  readonly key: ObjectKey;
  readonly body: BodyIdentity;
  readonly sources: readonly PeerTarget[];
  readonly isBackground: boolean;
  /** The body is needed for a step of freeing space, so a nearly full volume accepts it. */
  readonly freesSpace?: boolean;
}

interface Merge extends MergeTask {
  /** Null for a full copy. */
  readonly shard: ShardId | null;
  readonly fileBytes: number;
  /** Null if chunks must not be decoded. */
  readonly fetcher: CellFetcher | null;
}

/** `empty`: no source has any bytes. `failed`: a source did not reply or the file cannot be written. Retry later. */
export type MergeResult = 'merged' | 'empty' | 'failed';

type ChunkRange = Pick<ChunkFetchRequest, 'key' | 'bodyId' | 'offset' | 'length'>;

interface Chunk extends Pick<ChunkFetchReply, 'state' | 'checksum' | 'recoveredChecksums' | 'isMisplaced' | 'body'> {
  readonly isDecoded?: boolean;
}

/** Links share a lane, so that the second finds the file of the first. */
const LANE_COUNT = 4;
const MAX_QUEUED_MERGES = 4_096;
const READ_RETRY_DELAY_MS = 100;

export class PartialCopies {
  readonly #deps: PartialCopiesDeps;
  readonly #options: PartialCopiesOptions;
  readonly #lanes = Array.from({ length: LANE_COUNT }, () => new SerialQueue());
  #queuedCount = 0;

  constructor(deps: PartialCopiesDeps, options: PartialCopiesOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Makes the local copy at least as complete as every source's. Resolves once that is durable. Never rejects. */
  async merge(task: MergeTask): Promise<MergeResult> {
    if (this.#queuedCount >= MAX_QUEUED_MERGES) return 'failed';
    const lane = Number.parseInt(getDigestHex(task.body.digest).slice(0, 2), 16) % LANE_COUNT;
    this.#queuedCount++;
    return await assertDefined(this.#lanes[lane], 'lane')
      .run(() =>
        this.#deps.store.registers.hold(task.key, () =>
          task.body.dataShards === undefined
            ? this.#merge({ ...task, shard: null, fileBytes: task.body.size, fetcher: null })
            : this.#mergeShard(task),
        ),
      )
      .catch(() => 'failed' as const)
      .finally(() => this.#queuedCount--);
  }

  /**
   * Returns a chunk of the local copy in whatever state it is. Rejects if a read fails but the data may be intact.
   *
   * Only a file that is known to hold the wanted shard has intact chunks. One of another shard counts as absent. If the
   * number is lost, the chunk counts as unverified, because the node may have had another slot.
   */
  async #readChunk(task: Merge, { key, bodyId, offset, length }: ChunkRange): Promise<Chunk> {
    const { store, sleeper } = this.#deps;
    const read = (): ReturnType<BodyStore['readBody']> =>
      store.bodies.readBody(key, bodyId, offset, length, task.fileBytes);
    const intact = await readWithRetry(read, () => sleeper.wait(READ_RETRY_DELAY_MS));
    const plain = { checksum: null, recoveredChecksums: [], isMisplaced: false } as const;
    const isExpected = (shard?: ShardId): boolean => task.shard === null || shard?.index === task.shard.index;
    const isReadable = intact?.bytes.length === length;
    if (isReadable && isExpected(intact.shard))
      return { ...plain, state: 'intact', body: intact.bytes, isMisplaced: intact.isMisplaced === true };
    // Unlike the read above, this one does not find a deleted file that is still open.
    const damaged = await store.bodyRepair.readDamagedChunk(key, bodyId, offset, length);
    if (damaged === null || (damaged.shard !== undefined && !isExpected(damaged.shard)))
      return { ...plain, state: 'absent', body: Buffer.alloc(0) };
    const { bytes, ...checksums } = damaged;
    // Its own checksums say nothing about the number, but those of another file of the shard can verify the chunk.
    const isUnverified = isReadable && damaged.shard === undefined;
    return { ...plain, state: 'damaged', ...(!isUnverified && checksums), body: bytes };
  }

  async #mergeShard(task: MergeTask): Promise<MergeResult> {
    const { views } = this.#deps;
    const { key, body } = task;
    const shard = findOwnShard(views.current(), key, body);
    if (shard === null) return 'failed';
    const isEligible = (nodeId: NodeId): boolean => views.current()?.unreachable.has(nodeId) === false;
    const fetcher = new CellFetcher(this.#deps, { key, body, isEligible });
    return await this.#merge({ ...task, shard, fileBytes: getShardSize(body.size, shard.dataShards), fetcher });
  }

  async #merge(task: Merge): Promise<MergeResult> {
    const { store } = this.#deps;
    const { key, body } = task;
    const origin = task.freesSpace === true ? 'frees-space' : 'replica';
    if (store.bodies.hasBody(key, body.bodyId)) return 'merged';
    await store.bodyRepair.linkPartialBody(key, body, origin);
    const sources = new Set(task.sources);
    if (!(await this.#canImprove(task, sources)))
      return store.bodyRepair.hasPartialBody(key, body.bodyId) ? 'merged' : 'empty';
    const writer = await store.bodies.openBody(key, body.bodyId, 'partial', origin);
    if (writer === 'busy') return 'failed';
    try {
      const { gaps, isDecoded } = await this.#copy(task, sources, writer);
      // Without a gap the file would pass for an intact shard, which only a rebuild can verify.
      if (isDecoded && gaps.length === 0) {
        await writer.abort('drop');
        return await this.#merge({ ...task, fetcher: null });
      }
      // An operator may have restored the file meanwhile.
      for (const offset of gaps)
        if ((await this.#readChunk(task, this.#describeChunk(task, offset))).state === 'intact') return 'failed';
      if (store.bodies.hasBody(key, body.bodyId)) return 'merged';
      return (await writer.finish({ ...body, shard: task.shard ?? undefined })) === 'stored' ? 'merged' : 'failed';
    } finally {
      await writer.abort('drop');
    }
  }

  async #canImprove(task: Merge, sources: Set<PeerTarget>): Promise<boolean> {
    // A file that the log does not name would not outlive a link to it.
    const isLogged = this.#deps.store.bodyRepair.hasPartialBody(task.key, task.body.bodyId);
    const isExhausted = (): boolean => sources.size === 0 && task.fetcher === null;
    for (let offset = 0; offset < task.fileBytes; offset += this.#options.chunkBytes) {
      if (isLogged && isExhausted()) break;
      const { local, best } = await this.#findBestChunk(task, sources, offset);
      const isIntact = best.state === 'intact';
      // The file of another link may be deleted at any time.
      const isKept = local.state === 'intact' && !local.isMisplaced;
      if (isLogged && (best.body !== local.body || (isIntact && !isKept))) return true;
      if (!isLogged && (isIntact || best.body.some((byte) => byte !== 0))) return true;
      if (local.state === 'absent' && isExhausted()) break;
    }
    return false;
  }

  /** Returns the offsets of the chunks that are intact nowhere, and whether any other was decoded. */
  async #copy(
    task: Merge,
    sources: Set<PeerTarget>,
    writer: BodyWriter,
  ): Promise<{ readonly gaps: readonly number[]; readonly isDecoded: boolean }> {
    let isDecoded = false;
    const gaps: number[] = [];
    while (writer.length < task.fileBytes) {
      const { offset, length } = this.#describeChunk(task, writer.length);
      const { best } = await this.#findBestChunk(task, sources, offset);
      const { state, checksum, body } = best;
      isDecoded ||= best.isDecoded === true;
      if (state !== 'intact') gaps.push(offset);
      await (state === 'intact' ? writer.append(body) : writer.append(Buffer.concat([body], length), { checksum }));
    }
    return { gaps, isDecoded };
  }

  /** Removes the sources that have no copy at all. */
  async #findBestChunk(
    task: Merge,
    sources: Set<PeerTarget>,
    offset: number,
  ): Promise<{ readonly local: Chunk; readonly best: Chunk }> {
    const { sleeper, throttle } = this.#deps;
    if (sleeper.isStopped) throw new DhtError('DHT_ERR_NOT_READY', 'the node is shutting down');
    const request = this.#describeChunk(task, offset);
    const local = await this.#readChunk(task, request);
    if (local.state === 'intact') return { local, best: local };
    const chunks: Chunk[] = [local];
    for (const source of sources) {
      const chunk = await this.#fetchChunk(task, source, request);
      if (chunk === null || (chunk.state === 'intact' && chunk.body.length !== request.length))
        throw new DhtError('DHT_ERR_NO_QUORUM', 'a source did not return the chunk');
      if (task.isBackground) await throttle(chunk.body.length);
      if (chunk.state === 'intact') return { local, best: chunk };
      if (chunk.state === 'absent') sources.delete(source);
      else chunks.push(chunk);
    }
    const decoded = task.fetcher && (await this.#decodeChunk(task, task.fetcher, request));
    if (decoded !== null) return { local, best: { ...local, state: 'intact', body: decoded, isDecoded: true } };
    const damaged = chunks.map((chunk) => ({ ...chunk, bytes: chunk.body }));
    const { index, state, checksum } = selectChunk(damaged, request.length);
    return { local, best: { ...(chunks[index] ?? local), state: state === 'intact' ? state : 'damaged', checksum } };
  }

  /** Returns null if the source does not reply. A file of another shard counts as absent. */
  async #fetchChunk({ shard, fileBytes }: Merge, source: PeerTarget, request: ChunkRange): Promise<Chunk | null> {
    const wanted = shard && { shardBytes: fileBytes, preferredIndex: shard.index };
    const fetch = { ...request, ...wanted, wantsDamaged: true } as const;
    const outcome = await fetchChunks(this.#deps.caller, source, fetch, this.#options.callTimeoutMs);
    const reply = getReply(outcome, 'chunk-fetch-reply');
    if (reply === null) return null;
    return isSameShard(reply.shard ?? undefined, shard ?? undefined) ? reply : { ...reply, state: 'absent' };
  }

  async #decodeChunk(
    { shard, isBackground }: Merge,
    fetcher: CellFetcher,
    { offset, length }: ChunkRange,
  ): Promise<Buffer | null> {
    const index = shard?.index ?? 0;
    const timeoutMs = this.#options.callTimeoutMs;
    const { cells, foundCount } = await fetcher.fetch({ wanted: [index], offset, length, timeoutMs });
    if (isBackground) await this.#deps.throttle(foundCount * length);
    if (cells === null) return null;
    const found = cells.find((cell) => cell.index === index);
    const bytes = found ? Buffer.from(found.bytes) : computeCell(cells, index, Buffer.alloc(length));
    freeCells(cells);
    return bytes;
  }

  #describeChunk({ key, body: { bodyId }, fileBytes }: Merge, offset: number): ChunkRange {
    return { key, bodyId, offset, length: Math.min(this.#options.chunkBytes, fileBytes - offset) };
  }
}
