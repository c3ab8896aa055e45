/**
 * Downloads large object bodies from other replicas into staging files. Used when a Paxos ACCEPT arrives before its
 * body (R6) and when repair copies a record (R10). An interrupted download keeps its partial file so that the next
 * attempt can resume. Length and SHA-256 are verified before the body counts as stored.
 *
 * Concurrent requests for the same body share one download and may add source nodes to it. At most `downloadsMax`
 * downloads run at a time, each buffering `readAheadWindowBytes` plus the chunks being written. Source:
 * protocol#catch-up, R6, R10.
 */
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { RecordBody } from '../../common/domain/stored-object.ts';
import type { PeerCaller, PeerTarget } from '../../rpc/peer/peer-caller.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findMember } from '../../cluster/ring/placement.ts';
import type { BodyWriter, RegisterStore } from '../../storage/register-store.ts';
import { ReadAheadBudget, RemoteBodyReader, type RemoteBodyReaderOptions } from './body-reader.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';

export interface BodyDownloadDeps {
  readonly caller: PeerCaller;
  readonly store: RegisterStore;
  readonly views: ViewSource;
  readonly sleeper: Sleeper;
  /** Charges transferred bytes to the background rate limit. Resolves when the transfer may continue. */
  readonly throttle: (bytes: number) => Promise<void>;
  readonly onBytes: (bytes: number) => void;
}

export interface BodyDownloadOptions extends RemoteBodyReaderOptions {
  /** Maximum concurrent downloads. Higher values finish sooner but compete with client requests. */
  readonly downloadsMax: number;
  /** Maximum queued downloads. Further downloads fail immediately. */
  readonly maxQueuedDownloads: number;
}

export interface BodyDownloadTask {
  readonly key: ObjectKey;
  readonly name: string;
  readonly body: Pick<RecordBody, 'bodyId' | 'size' | 'sha256'>;
  /** Nodes known or likely to hold the body, in preference order. */
  readonly holders: readonly NodeId[];
  /** Background downloads are throttled in favor of client traffic. */
  readonly isBackground: boolean;
  /** The body is needed for a step of freeing space, so a nearly full volume accepts it. */
  readonly freesSpace?: boolean;
}

/** A download fails if no replica supplies the body, the disk is full or another writer has it open. Retry later. */
export type BodyDownloadResult = 'stored' | 'failed';

interface Download {
  holders: readonly NodeId[];
  bytes: number;
  isBackground: boolean;
  readonly completion: Promise<BodyDownloadResult>;
}

/** Maximum disk writes in flight per download. */
const MAX_CONCURRENT_WRITES = 4;

export class BodyDownloads {
  readonly #deps: BodyDownloadDeps;
  readonly #options: BodyDownloadOptions;
  readonly #downloads = new Map<BodyId, Download>();
  readonly #slotWaiters: (() => void)[] = [];
  readonly #readAheadBudget: ReadAheadBudget;
  #activeCount = 0;

  constructor(deps: BodyDownloadDeps, options: BodyDownloadOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#readAheadBudget = new ReadAheadBudget(options.downloadsMax * options.readAheadWindowBytes);
  }

  /** Returns the bytes downloaded so far, or null if the body is not being downloaded. */
  progress(bodyId: BodyId): number | null {
    return this.#downloads.get(bodyId)?.bytes ?? null;
  }

  /** Downloads the body, or joins a download in progress. Never rejects. */
  download(task: BodyDownloadTask): Promise<BodyDownloadResult> {
    const { bodyId } = task.body;
    if (this.#deps.store.hasBody(task.key, bodyId)) return Promise.resolve('stored');
    const existing = this.#downloads.get(bodyId);
    if (existing !== undefined) {
      existing.holders = [...new Set([...task.holders, ...existing.holders])];
      existing.isBackground &&= task.isBackground;
      return existing.completion;
    }
    if (this.#deps.sleeper.isStopped || this.#slotWaiters.length >= this.#options.maxQueuedDownloads)
      return Promise.resolve('failed');
    const slot = this.#acquireSlot();
    const download: Download = {
      holders: task.holders,
      bytes: 0,
      isBackground: task.isBackground,
      completion: slot
        .then(() => this.#run(task, download))
        .finally(() => {
          this.#downloads.delete(bodyId);
          this.#activeCount--;
          this.#slotWaiters.shift()?.();
        }),
    };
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

  async #run({ key, name, body, freesSpace }: BodyDownloadTask, download: Download): Promise<BodyDownloadResult> {
    const { store, caller, sleeper } = this.#deps;
    if (sleeper.isStopped) return 'failed';
    const origin = freesSpace === true ? 'frees-space' : 'replica';
    // An I/O error fails only this attempt. The store decides whether the disk itself has failed.
    const writer = await store.openBody(key, body.bodyId, 'sha256', origin).catch(() => 'busy' as const);
    if (writer === 'busy') return 'failed';
    download.bytes = writer.length;
    const range = { offset: writer.length, length: Math.max(0, body.size - writer.length) };
    const stream = new RemoteBodyReader({ caller, sleeper, readAheadBudget: this.#readAheadBudget }, this.#options, {
      name,
      bodyId: body.bodyId,
      size: body.size,
      range,
      isInFile: true,
      getReplicas: () => this.#resolveTargets(download.holders),
    });
    const isComplete = await this.#copy(stream, writer, download);
    if (!isComplete) {
      await writer.abort('keep');
      return 'failed';
    }
    const result = await writer.finish({ size: body.size, sha256: body.sha256 }).catch(() => 'failed' as const);
    return result === 'stored' ? 'stored' : 'failed';
  }

  /** Returns false if a chunk cannot be fetched or written. */
  async #copy(stream: RemoteBodyReader, writer: BodyWriter, download: Download): Promise<boolean> {
    const writes: Promise<void>[] = [];
    try {
      for (let chunk = await stream.next(); chunk !== null; chunk = await stream.next()) {
        const { length } = chunk;
        const write = this.#write(chunk, stream, writer, download);
        // Awaited below; avoid an unhandled rejection until then.
        write.catch(() => undefined);
        writes.push(write);
        if (writes.length >= MAX_CONCURRENT_WRITES) await writes.shift();
        if (download.isBackground) await this.#deps.throttle(length);
      }
      await Promise.all(writes);
      return true;
    } catch {
      stream.cancel();
      return false;
    }
  }

  async #write(chunk: Buffer, stream: RemoteBodyReader, writer: BodyWriter, download: Download): Promise<void> {
    const { length } = chunk;
    await writer.append(chunk);
    stream.free(chunk);
    download.bytes += length;
    this.#deps.onBytes(length);
  }

  #resolveTargets(holders: readonly NodeId[]): readonly PeerTarget[] {
    const view = this.#deps.views.current();
    if (view === null) return [];
    const targets: PeerTarget[] = [];
    for (const nodeId of holders) {
      const member = findMember(view.layout, nodeId);
      if (member !== undefined && nodeId !== view.self) targets.push({ nodeId, advertise: member.advertise });
    }
    return targets;
  }
}
