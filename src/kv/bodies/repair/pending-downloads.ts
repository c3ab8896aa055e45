/**
 * Handles a Paxos ACCEPT whose large body (the object data) is not yet stored locally. The replica downloads the body
 * in the background, or waits for an upload in progress, and reports progress to the proposer. Once the body is
 * durable, the replica evaluates the ACCEPT again, so even a slow replica stores the record. If the download fails, the
 * object is queued for repair.
 *
 * There is one task per body. Each task keeps only the ACCEPT with the highest ballot. Source: protocol#large-bodies,
 * R6.
 */
import { compareBallots } from '../../../common/domain/registers/ballot.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { BodyId, NodeId } from '../../../common/domain/ids.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { RecordBody } from '../../../common/domain/registers/stored-object.ts';
import type { AcceptRequest } from '../../../rpc/protocol/message.ts';
import type { Store } from '../../../storage/io/store.ts';
import type { AwaitedBody, BodyDownloads } from './download.ts';
import type { LostBodies } from './lost-bodies.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import type { UploadSessions } from '../write/upload-sessions.ts';

export interface PendingDownloadsDeps {
  readonly store: Pick<Store, 'registers' | 'bodies'>;
  readonly uploadSessions: UploadSessions;
  readonly downloads: BodyDownloads;
  readonly lostBodies: LostBodies;
  readonly sleeper: Sleeper;
  /** Re-evaluates the ACCEPT. The reply is discarded. */
  readonly retryAccept: (request: AcceptRequest) => Promise<unknown>;
  readonly onMissingBody: (key: ObjectKey) => void;
}

export interface PendingDownloadsOptions {
  readonly tasksMax: number;
  /** Maximum time to wait for the download before replying to the proposer. */
  readonly waitMs: number;
}

interface Task {
  readonly awaited: AwaitedBody;
  request: AcceptRequest;
  readonly completion: Promise<boolean>;
}

export class PendingDownloads {
  readonly #deps: PendingDownloadsDeps;
  readonly #options: PendingDownloadsOptions;
  readonly #tasks = new Map<BodyId, Task>();

  constructor(deps: PendingDownloadsDeps, options: PendingDownloadsOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  listAwaited(): readonly AwaitedBody[] {
    return Array.from(this.#tasks.values(), ({ awaited }) => awaited);
  }

  /**
   * Starts or joins the download and waits for it briefly, at most half of `remainingMs`.
   *
   * @returns The bytes received so far, or null if the download has completed or failed.
   */
  async waitForBody(
    key: ObjectKey,
    request: AcceptRequest,
    body: RecordBody,
    sourceNodes: readonly NodeId[],
    remainingMs: number,
  ): Promise<number | null> {
    const { bodyId } = body;
    const { store, uploadSessions, downloads, sleeper } = this.#deps;
    let task = this.#tasks.get(bodyId);
    if (task === undefined) {
      if (this.#tasks.size >= this.#options.tasksMax) return null;
      const awaited = { key, body, since: sleeper.clock.monotonicNow() };
      // The download outlives the hold of the ACCEPT.
      const completion = store.registers.hold(key, () => this.#download(key, request, body, sourceNodes));
      task = { awaited, request, completion };
      this.#tasks.set(bodyId, task);
      void this.#finish(bodyId, task);
    } else if (compareBallots(request.ballot, task.request.ballot) > 0) {
      task.request = request;
    }
    const result = await sleeper.withTimeout(task.completion, Math.min(this.#options.waitMs, remainingMs / 2));
    return result === null ? (uploadSessions.progress(bodyId) ?? downloads.progress(bodyId) ?? 0) : null;
  }

  async #download(
    key: ObjectKey,
    { name, freesSpace }: AcceptRequest,
    body: RecordBody,
    sourceNodes: readonly NodeId[],
  ): Promise<boolean> {
    const { store, uploadSessions, lostBodies } = this.#deps;
    for (
      let upload = uploadSessions.waitForClose(body.bodyId);
      upload !== null;
      upload = uploadSessions.waitForClose(body.bodyId)
    )
      await upload;
    if (store.bodies.hasBody(key, body.bodyId)) return true;
    const task = { key, name, body, holders: sourceNodes, isBackground: false, freesSpace };
    return (await lostBodies.download(task)) !== 'failed';
  }

  async #finish(bodyId: BodyId, task: Task): Promise<void> {
    try {
      const canAccept = await task.completion;
      this.#tasks.delete(bodyId);
      if (canAccept) await this.#deps.retryAccept(task.request);
      else if (!this.#deps.sleeper.isStopped) this.#deps.onMissingBody(task.awaited.key);
    } catch (error) {
      // A store failure terminates the node, so there is nothing more to do here.
      this.#tasks.delete(bodyId);
      if (!(error instanceof DhtError)) throw error;
    }
  }
}
