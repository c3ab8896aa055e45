/**
 * Downloads large bodies from the nodes that hold them, piece by piece into a staging file. Used by an ACCEPT whose
 * body isn't here yet (rule R6) and by every copy of a record (rule R10). A download that breaks off leaves what it
 * has, and the next one goes on there. Length and SHA-256 are checked before the body counts as held.
 *
 *   waiting (at most downloadsMax run) --> open staging file --> pieces in order --> finish: held | mismatch: failed
 *                                                                 no holder left --> failed, kept for the next attempt
 *
 * Invariants: one download a body, whoever asks for it; more holders may be added while it runs.
 * Cost: `aheadBytes` and the pieces being written for each of at most `downloadsMax` downloads.
 * Source: protocol#catch-up, R6, R10.
 */
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { RecordBody } from '../../common/domain/stored-object.ts';
import type { PeerCaller, PeerTarget } from '../../rpc/peer/peer-caller.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { memberById } from '../../cluster/ring/placement.ts';
import type { BodyWriter, RegisterStore } from '../../storage/register-store.ts';
import { AheadBudget, RemoteBodyReader, type RemoteBodyReaderOptions } from './body-reader.ts';
import type { Pauses } from '../../common/pacing/pauses.ts';

export interface BodyDownloadDeps {
  readonly caller: PeerCaller;
  readonly store: RegisterStore;
  readonly views: ViewSource;
  readonly pauses: Pauses;
  /** Resolves when background work may move more than these bytes, which it has moved. */
  readonly pace: (bytes: number) => Promise<void>;
  /** Bytes that arrived, for metrics and progress. */
  readonly onBytes: (bytes: number) => void;
}

export interface BodyDownloadOptions extends RemoteBodyReaderOptions {
  /** Bodies downloaded side by side: more is faster and takes more from client requests. */
  readonly downloadsMax: number;
  /** Bodies that wait for their turn; more are refused. */
  readonly waitingMax: number;
}

export interface BodyDownloadTask {
  readonly key: ObjectKey;
  readonly name: string;
  readonly body: Pick<RecordBody, 'bodyId' | 'size' | 'sha256'>;
  /** Who is known or likely to hold it, best first. */
  readonly holders: readonly NodeId[];
  /** Nobody waits for it: it gives way to clients. */
  readonly isBackground: boolean;
}

/**
 * held: durable here. failed: no holder gave it, there is no room, or someone else writes it just now; ask again later.
 */
export type BodyDownloadEnd = 'held' | 'failed';

interface Download {
  holders: readonly NodeId[];
  bytes: number;
  isBackground: boolean;
  readonly end: Promise<BodyDownloadEnd>;
}

/** Pieces of one body that the disk writes while the next ones arrive. */
const WRITES_MAX = 4;

export class BodyDownloads {
  readonly #deps: BodyDownloadDeps;
  readonly #options: BodyDownloadOptions;
  readonly #downloads = new Map<BodyId, Download>();
  readonly #waiting: (() => void)[] = [];
  readonly #ahead: AheadBudget;
  #running = 0;

  constructor(deps: BodyDownloadDeps, options: BodyDownloadOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#ahead = new AheadBudget(options.downloadsMax * options.aheadBytes);
  }

  /** Bytes here of a body that is being downloaded; null: it isn't. */
  progress(bodyId: BodyId): number | null {
    return this.#downloads.get(bodyId)?.bytes ?? null;
  }

  /** Downloads the body, or joins the download that runs. Never rejects. */
  download(task: BodyDownloadTask): Promise<BodyDownloadEnd> {
    const { bodyId } = task.body;
    if (this.#deps.store.holdsBody(task.key, bodyId)) return Promise.resolve('held');
    const running = this.#downloads.get(bodyId);
    if (running !== undefined) {
      running.holders = [...new Set([...task.holders, ...running.holders])];
      running.isBackground &&= task.isBackground;
      return running.end;
    }
    if (this.#deps.pauses.isStopped || this.#waiting.length >= this.#options.waitingMax)
      return Promise.resolve('failed');
    const turn = this.#turn();
    const download: Download = {
      holders: task.holders,
      bytes: 0,
      isBackground: task.isBackground,
      end: turn
        .then(() => this.#run(task, download))
        .finally(() => {
          this.#downloads.delete(bodyId);
          this.#running--;
          this.#waiting.shift()?.();
        }),
    };
    this.#downloads.set(bodyId, download);
    return download.end;
  }

  #turn(): Promise<void> {
    const begin = (): void => {
      this.#running++;
    };
    if (this.#running < this.#options.downloadsMax) {
      begin();
      return Promise.resolve();
    }
    return new Promise((resolve) => {
      this.#waiting.push(() => {
        begin();
        resolve();
      });
    });
  }

  async #run({ key, name, body }: BodyDownloadTask, download: Download): Promise<BodyDownloadEnd> {
    const { store, caller, pauses } = this.#deps;
    if (pauses.isStopped) return 'failed';
    // A write that fails costs this attempt; whether the disk as a whole has failed is for the store to say.
    const writer = await store.openBody(key, body.bodyId, 'sha256').catch(() => 'busy' as const);
    if (writer === 'busy') return 'failed';
    download.bytes = writer.length;
    const range = { offset: writer.length, length: Math.max(0, body.size - writer.length) };
    const stream = new RemoteBodyReader({ caller, pauses, ahead: this.#ahead }, this.#options, {
      name,
      bodyId: body.bodyId,
      size: body.size,
      range,
      isInFile: true,
      holders: () => this.#targets(download.holders),
    });
    const isComplete = await this.#copy(stream, writer, download);
    if (!isComplete) {
      await writer.abort('keep');
      return 'failed';
    }
    const end = await writer.finish({ size: body.size, sha256: body.sha256 }).catch(() => 'failed' as const);
    return end === 'held' ? 'held' : 'failed';
  }

  /** False: no holder gives the next piece, or it can't be written. */
  async #copy(stream: RemoteBodyReader, writer: BodyWriter, download: Download): Promise<boolean> {
    /** The oldest first. */
    const writes: Promise<void>[] = [];
    try {
      for (let piece = await stream.next(); piece !== null; piece = await stream.next()) {
        const { length } = piece;
        const write = this.#write(piece, stream, writer, download);
        // It is waited for later.
        write.catch(() => undefined);
        writes.push(write);
        if (writes.length >= WRITES_MAX) await writes.shift();
        if (download.isBackground) await this.#deps.pace(length);
      }
      await Promise.all(writes);
      return true;
    } catch {
      stream.cancel();
      return false;
    }
  }

  async #write(piece: Buffer, stream: RemoteBodyReader, writer: BodyWriter, download: Download): Promise<void> {
    const { length } = piece;
    await writer.append(piece);
    stream.free(piece);
    download.bytes += length;
    this.#deps.onBytes(length);
  }

  #targets(holders: readonly NodeId[]): readonly PeerTarget[] {
    const view = this.#deps.views.current();
    if (view === null) return [];
    const targets: PeerTarget[] = [];
    for (const nodeId of holders) {
      const member = memberById(view.layout, nodeId);
      if (member !== undefined && nodeId !== view.self) targets.push({ nodeId, advertise: member.advertise });
    }
    return targets;
  }
}
