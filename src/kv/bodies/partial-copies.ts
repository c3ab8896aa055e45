/**
 * Copies what remains of a lost body to this node, so that it survives rebalancing like any other data.
 *
 * The result is a *partial copy*: a body file that is marked as corrupt. It has every chunk that is intact on some
 * source. For each other chunk it has the best damaged bytes, with a checksum that they do not match. The local copy is
 * replaced only if that gains something, and it is the first source of the new one.
 *
 * Cost: one read of the local copy, and another if it is replaced. Source: protocol#lost-bodies.
 */
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import type { PeerCaller, PeerTarget } from '../../rpc/peer/peer-caller.ts';
import type { ReplyOf, RequestOf } from '../../rpc/protocol/message.ts';
import { selectChunk } from '../../storage/bodies/damaged-chunks.ts';
import type { BodyIdentity, BodyWriter, RegisterStore } from '../../storage/register-store.ts';
import { readWithRetry } from '../../storage/unreadable.ts';

export interface PartialCopiesDeps {
  readonly caller: PeerCaller;
  readonly store: RegisterStore;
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

/** `empty`: no source has any bytes. `failed`: a source did not reply or the file cannot be written. Retry later. */
export type MergeResult = 'merged' | 'empty' | 'failed';

type Chunk = ReplyOf<'body-chunk'> & { readonly kind: 'body-chunk-reply' };

/** Links share a lane, so that the second finds the file of the first. */
const LANE_COUNT = 4;
const MAX_QUEUED_MERGES = 4_096;
const READ_RETRY_DELAY_MS = 100;

export class PartialCopies {
  readonly #deps: PartialCopiesDeps;
  readonly #options: PartialCopiesOptions;
  readonly #lanes = new Map<number, Promise<unknown>>();
  #queuedCount = 0;

  constructor(deps: PartialCopiesDeps, options: PartialCopiesOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Makes the local copy at least as complete as every source's. Resolves once that is durable. Never rejects. */
  async merge(task: MergeTask): Promise<MergeResult> {
    if (this.#queuedCount >= MAX_QUEUED_MERGES) return 'failed';
    const lane = Number.parseInt(task.body.sha256.slice(0, 2), 16) % LANE_COUNT;
    this.#queuedCount++;
    const result = (this.#lanes.get(lane) ?? Promise.resolve())
      .then(() => this.#merge(task))
      .catch(() => 'failed' as const)
      .finally(() => this.#queuedCount--);
    this.#lanes.set(lane, result);
    return await result;
  }

  /** Returns a chunk of the local copy in whatever state it is. Rejects if a read fails but the data may be intact. */
  async readChunk(
    { key, bodyId, offset, length }: Omit<RequestOf<'body-chunk'>, 'kind'>,
    size?: number,
  ): Promise<Chunk> {
    const { store, sleeper } = this.#deps;
    const kind = 'body-chunk-reply';
    const boundedLength = Math.min(length, this.#options.chunkBytes);
    const read = (): ReturnType<RegisterStore['readBody']> => store.readBody(key, bodyId, offset, boundedLength, size);
    const intact = await readWithRetry(read, () => sleeper.wait(READ_RETRY_DELAY_MS));
    const plain = { kind, checksum: null, recoveredChecksums: [] } as const;
    if (intact?.bytes.length === length) return { ...plain, state: 'intact', body: intact.bytes };
    const damaged = await store.readDamagedChunk(key, bodyId, offset, boundedLength);
    if (damaged === null) return { ...plain, state: 'absent', body: Buffer.alloc(0) };
    const { bytes, ...checksums } = damaged;
    return { kind, state: 'damaged', ...checksums, body: bytes };
  }

  async #merge(task: MergeTask): Promise<MergeResult> {
    const { store } = this.#deps;
    const { key, body } = task;
    const origin = task.freesSpace === true ? 'frees-space' : 'replica';
    if (store.hasBody(key, body.bodyId)) return 'merged';
    await store.linkPartialBody(key, body, origin);
    const sources = new Set(task.sources);
    if (!(await this.#canImprove(task, sources))) return store.hasPartialBody(key, body.bodyId) ? 'merged' : 'empty';
    const writer = await store.openBody(key, body.bodyId, 'partial', origin);
    if (writer === 'busy') return 'failed';
    try {
      const gaps = await this.#copy(task, sources, writer);
      // An operator may have restored the file meanwhile.
      for (const offset of gaps)
        if ((await this.readChunk(this.#describeChunk(task, offset), body.size)).state === 'intact') return 'failed';
      if (store.hasBody(key, body.bodyId)) return 'merged';
      return (await writer.finish(body)) === 'stored' ? 'merged' : 'failed';
    } finally {
      await writer.abort('drop');
    }
  }

  async #canImprove(task: MergeTask, sources: Set<PeerTarget>): Promise<boolean> {
    // A file that the log does not name would not outlive a link to it.
    const isLogged = this.#deps.store.hasPartialBody(task.key, task.body.bodyId);
    for (let offset = 0; offset < task.body.size; offset += this.#options.chunkBytes) {
      if (isLogged && sources.size === 0) break;
      const { local, best } = await this.#findBestChunk(task, sources, offset);
      const isIntact = best.state === 'intact';
      if (isLogged && (best.body !== local.body || (isIntact && local.state !== 'intact'))) return true;
      if (!isLogged && (isIntact || best.body.some((byte) => byte !== 0))) return true;
      if (local.state === 'absent' && sources.size === 0) break;
    }
    return false;
  }

  /** Returns the offsets of the chunks that are intact nowhere. */
  async #copy(task: MergeTask, sources: Set<PeerTarget>, writer: BodyWriter): Promise<readonly number[]> {
    const gaps: number[] = [];
    while (writer.length < task.body.size) {
      const { offset, length } = this.#describeChunk(task, writer.length);
      const { state, checksum, body } = (await this.#findBestChunk(task, sources, offset)).best;
      if (state !== 'intact') gaps.push(offset);
      await (state === 'intact' ? writer.append(body) : writer.append(Buffer.concat([body], length), { checksum }));
    }
    return gaps;
  }

  /** Removes the sources that have no copy at all. */
  async #findBestChunk(
    task: MergeTask,
    sources: Set<PeerTarget>,
    offset: number,
  ): Promise<{ readonly local: Chunk; readonly best: Chunk }> {
    const { caller, sleeper, throttle } = this.#deps;
    if (sleeper.isStopped) throw new DhtError('DHT_ERR_NOT_READY', 'the node is shutting down');
    const request = { kind: 'body-chunk', ...this.#describeChunk(task, offset) } as const;
    const local = await this.readChunk(request, task.body.size);
    if (local.state === 'intact') return { local, best: local };
    const chunks = [local];
    for (const source of sources) {
      const outcome = await caller.call<'body-chunk'>(source, request, this.#options.callTimeoutMs);
      const chunk = outcome.kind === 'reply' && outcome.reply.kind === 'body-chunk-reply' ? outcome.reply : null;
      if (chunk === null || (chunk.state === 'intact' && chunk.body.length !== request.length))
        throw new DhtError('DHT_ERR_NO_QUORUM', 'a source did not return the chunk');
      if (task.isBackground) await throttle(chunk.body.length);
      if (chunk.state === 'intact') return { local, best: chunk };
      if (chunk.state === 'absent') sources.delete(source);
      else chunks.push(chunk);
    }
    const damaged = chunks.map((chunk) => ({ ...chunk, bytes: chunk.body }));
    const { index, state, checksum } = selectChunk(damaged, request.length);
    return { local, best: { ...(chunks[index] ?? local), state: state === 'intact' ? state : 'damaged', checksum } };
  }

  #describeChunk(
    { key, body: { bodyId, size } }: MergeTask,
    offset: number,
  ): { readonly key: ObjectKey; readonly bodyId: BodyId; readonly offset: number; readonly length: number } {
    return { key, bodyId, offset, length: Math.min(this.#options.chunkBytes, size - offset) };
  }
}
