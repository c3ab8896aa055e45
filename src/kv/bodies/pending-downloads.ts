/**
 * Pending downloads: what a replica does with an ACCEPT whose large body isn't here. It downloads the body in the
 * background (or waits for a sender that is still at it), tells the proposer how far it is, and evaluates the ACCEPT
 * again once the body is durable, as if the message had only now arrived: so a slow replica ends up with the record
 * even when its quorum was met without it. If the body can't be had, the register is left to the repair queue.
 *
 * Invariants: one task a body, the highest ballot's ACCEPT counts; at most `tasksMax` tasks.
 * Source: protocol#large-bodies, R6.
 */
import { compareBallots } from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { RecordBody } from '../../common/domain/stored-object.ts';
import type { AcceptRequest } from '../../rpc/protocol/message.ts';
import type { RegisterStore } from '../../storage/register-store.ts';
import type { BodyDownloads } from './download.ts';
import type { Pauses } from '../../common/pacing/pauses.ts';
import type { UploadSessions } from './upload-sessions.ts';

export interface PendingDownloadsDeps {
  readonly store: RegisterStore;
  readonly staging: UploadSessions;
  readonly downloads: BodyDownloads;
  readonly pauses: Pauses;
  /** Evaluates the ACCEPT; its reply goes nowhere. */
  readonly acceptAgain: (request: AcceptRequest) => Promise<unknown>;
  /** The body of this name couldn't be had: to be repaired later. */
  readonly onLacking: (name: string) => void;
}

export interface PendingDownloadsOptions {
  readonly tasksMax: number;
  /** Milliseconds that a proposer waits for one answer, at most. */
  readonly waitMs: number;
}

interface Task {
  request: AcceptRequest;
  readonly arrived: Promise<boolean>;
}

export class PendingDownloads {
  readonly #deps: PendingDownloadsDeps;
  readonly #options: PendingDownloadsOptions;
  readonly #tasks = new Map<BodyId, Task>();

  constructor(deps: PendingDownloadsDeps, options: PendingDownloadsOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /**
   * Begins to download the body, or goes on, and waits for it a moment, at most half of `deadlineMs`. Gives the bytes
   * that are here while it is on its way; null: it is here, or can't be had.
   */
  async await(
    key: ObjectKey,
    request: AcceptRequest,
    body: RecordBody,
    holders: readonly NodeId[],
    deadlineMs: number,
  ): Promise<number | null> {
    const { bodyId } = body;
    const { staging, downloads, pauses } = this.#deps;
    let task = this.#tasks.get(bodyId);
    if (task === undefined) {
      if (this.#tasks.size >= this.#options.tasksMax) return null;
      task = { request, arrived: this.#download(key, request.name, body, holders) };
      this.#tasks.set(bodyId, task);
      void this.#finish(bodyId, task);
    } else if (compareBallots(request.ballot, task.request.ballot) > 0) {
      task.request = request;
    }
    const isOver = await pauses.within(task.arrived, Math.min(this.#options.waitMs, deadlineMs / 2));
    return isOver === null ? (staging.progress(bodyId) ?? downloads.progress(bodyId) ?? 0) : null;
  }

  async #download(key: ObjectKey, name: string, body: RecordBody, holders: readonly NodeId[]): Promise<boolean> {
    const { store, staging, downloads } = this.#deps;
    for (let sent = staging.ended(body.bodyId); sent !== null; sent = staging.ended(body.bodyId)) await sent;
    if (store.holdsBody(key, body.bodyId)) return true;
    return (await downloads.download({ key, name, body, holders, isBackground: false })) === 'held';
  }

  async #finish(bodyId: BodyId, task: Task): Promise<void> {
    try {
      const isHere = await task.arrived;
      this.#tasks.delete(bodyId);
      if (isHere) await this.#deps.acceptAgain(task.request);
      else if (!this.#deps.pauses.isStopped) this.#deps.onLacking(task.request.name);
    } catch (error) {
      // The store failed: the node ends.
      this.#tasks.delete(bodyId);
      if (!(error instanceof DhtError)) throw error;
    }
  }
}
