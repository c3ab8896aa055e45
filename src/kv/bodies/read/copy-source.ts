/**
 * Supplies `RemoteBodyReader` with the bytes of a body of which each replica has a full copy. A body ID always
 * identifies the same bytes, so chunks from different replicas never mix versions.
 *
 * Source: protocol#reads, R8.
 */
import { freeBody } from '../../../common/domain/bodies/body-memory.ts';
import type { BodyId, NodeId } from '../../../common/domain/ids.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import { fetchChunks } from '../../../rpc/peer/chunk-fetches.ts';
import { getReply, type CallOutcome, type PeerCaller, type PeerTarget } from '../../../rpc/peer/peer-caller.ts';
import type { ChunkSource, FetchMiss, RemoteBodyReaderOptions } from './body-reader.ts';
import { isOverloaded } from '../rejection.ts';

export interface CopyTask {
  readonly key: ObjectKey;
  readonly bodyId: BodyId;
  readonly size: number;
  /** See `RemoteBodyReaderTask`. */
  readonly isInFile: boolean;
  /** Returns the replicas to fetch from, in preference order. Called for every chunk. */
  readonly getReplicas: () => readonly PeerTarget[];
  /** Tried before the replicas. Resolves to null if this node lacks the bytes, and rejects if that is unknown. */
  readonly readLocal?: ((offset: number, length: number) => Promise<Buffer | null>) | undefined;
  /** Like `readLocal`, but tried when no replica has supplied the bytes. The caller must verify the whole body. */
  readonly readUnverified?: (offset: number, length: number, isMissingEverywhere: boolean) => Promise<Buffer | null>;
  /** Whether to wait for a replica that has not replied. The default is to wait for all of them. */
  readonly shouldWaitFor?: (replica: PeerTarget) => boolean;
}

type CopySourceOptions = Pick<RemoteBodyReaderOptions, 'chunkBytes' | 'callTimeoutMs'>;

export class CopySource implements ChunkSource {
  readonly #caller: PeerCaller;
  readonly #options: CopySourceOptions;
  readonly #task: CopyTask;
  /** Replicas whose last fetch failed. They are tried last. */
  readonly #failedReplicas = new Set<NodeId | null>();
  /** The replica that served the latest fetch. */
  #latest: PeerTarget | null = null;
  #hasSeenOverload = false;

  constructor(caller: PeerCaller, options: CopySourceOptions, task: CopyTask) {
    this.#caller = caller;
    this.#options = options;
    this.#task = task;
  }

  /** Plans one fetch, up to the last chunk boundary within `maxBytes`, so that the next one starts at a boundary. */
  plan(offset: number, end: number, maxBytes: number): readonly [number] {
    const { chunkBytes } = this.#options;
    return [Math.min(Math.floor((offset + maxBytes) / chunkBytes) * chunkBytes, end) - offset];
  }

  /** Asks each replica once. */
  async fetch(
    offset: number,
    [length = 0]: readonly number[],
    isCanceled: () => boolean,
  ): Promise<Buffer[] | FetchMiss> {
    const { chunkBytes } = this.#options;
    const { size, readLocal, readUnverified, shouldWaitFor } = this.#task;
    const local = readLocal === undefined ? null : await readLocal(offset, length).catch(() => undefined);
    if (local?.length === length) return [local];
    let isMissingEverywhere = local !== undefined;
    let isMissingSomewhere = false;
    let shouldWait = local === undefined;
    for (const target of this.#rankReplicas()) {
      const outcome = await this.#call(target, offset, length);
      const reply = getReply(outcome, 'chunk-fetch-reply');
      if (reply?.state === 'intact' && reply.size === size && reply.body.length === length) {
        this.#failedReplicas.delete(target.nodeId);
        this.#latest = target;
        return [reply.body];
      }
      if (isCanceled()) return { isMissingEverywhere: false, shouldWait: false };
      this.#hasSeenOverload ||= isOverloaded(outcome);
      if (reply?.state === 'absent') isMissingSomewhere = true;
      else {
        isMissingEverywhere = false;
        shouldWait ||= shouldWaitFor?.(target) ?? true;
      }
      this.#failedReplicas.add(target.nodeId);
    }
    if (isMissingSomewhere && (offset % chunkBytes) + length > chunkBytes)
      return this.#fetchEachChunk(offset, length, isCanceled);
    const unverified =
      readUnverified === undefined
        ? null
        : await readUnverified(offset, length, isMissingEverywhere).catch(() => undefined);
    if (unverified?.length === length) return [unverified];
    const miss =
      unverified === undefined ? { isMissingEverywhere: false, shouldWait: true } : { isMissingEverywhere, shouldWait };
    return { ...miss, isOverloaded: this.#hasSeenOverload };
  }

  async keepAlive(): Promise<void> {
    if (this.#latest !== null) await this.#call(this.#latest, 0, 0);
  }

  /** The replicas may be corrupt in different chunks of the range. */
  async #fetchEachChunk(offset: number, length: number, isCanceled: () => boolean): Promise<Buffer[] | FetchMiss> {
    const bytes = Buffer.alloc(length);
    for (let start = offset; start < offset + length;) {
      if (isCanceled()) return { isMissingEverywhere: false, shouldWait: false };
      const lengths = this.plan(start, offset + length, this.#options.chunkBytes);
      const result = await this.fetch(start, lengths, isCanceled);
      if (!Array.isArray(result)) return result;
      for (const chunk of result) {
        start += chunk.copy(bytes, start - offset);
        if (this.#task.isInFile) freeBody(chunk);
      }
    }
    return [bytes];
  }

  #call(target: PeerTarget, offset: number, length: number): Promise<CallOutcome<'chunk-fetch'>> {
    const { key, bodyId } = this.#task;
    return fetchChunks(this.#caller, target, { key, bodyId, offset, length }, this.#options.callTimeoutMs);
  }

  #rankReplicas(): readonly PeerTarget[] {
    const replicas = this.#task.getReplicas();
    const getRank = ({ nodeId }: PeerTarget): number => Number(this.#failedReplicas.has(nodeId));
    return this.#failedReplicas.size === 0 ? replicas : replicas.toSorted((a, b) => getRank(a) - getRank(b));
  }
}
