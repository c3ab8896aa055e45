/**
 * Persists the canary's state as one object, using compare-and-swap. Once another canary instance saves or
 * deletes the state, this instance is superseded: all of its later saves fail.
 *
 * Saves requested while another save is in flight are coalesced. A save with an unknown outcome counts as failed. If
 * the next save then conflicts, the stored run ID shows whether the earlier save was applied.
 */
import { parseState, serializeState, type CanaryState } from './canary-state.ts';
import type { S3Requests } from './s3-requests.ts';

export type StateLoadResult =
  | { readonly kind: 'found'; readonly state: CanaryState }
  | { readonly kind: 'none' }
  /** The object exists but is not a valid state. */
  | { readonly kind: 'unreadable' }
  | { readonly kind: 'unavailable'; readonly reason: string };

export type StateSaveResult = 'ok' | 'failed' | 'superseded';

export class CanaryStateStore {
  readonly #requests: S3Requests;
  readonly #name: string;
  readonly #runId: string;
  readonly #getState: () => CanaryState;
  /** Of the stored state; null if there is none. */
  #etag: string | null = null;
  #saveCount = 0;
  #activeSave: Promise<StateSaveResult> | null = null;
  #queuedSave: Promise<StateSaveResult> | null = null;
  #isSuperseded = false;

  /** @param getState - Called at the start of each save. */
  constructor(requests: S3Requests, name: string, runId: string, getState: () => CanaryState) {
    this.#requests = requests;
    this.#name = name;
    this.#runId = runId;
    this.#getState = getState;
  }

  /** Reads the stored state. The next save takes ownership, unless another canary saves first. */
  load(): Promise<StateLoadResult> {
    this.#isSuperseded = false;
    return this.#read();
  }

  async #read(): Promise<StateLoadResult> {
    const response = await this.#requests.read(this.#name);
    if (response.kind !== 'ok') return { kind: 'unavailable', reason: response.reason };
    this.#etag = response.object?.etag ?? null;
    if (response.object === null) return { kind: 'none' };
    const state = parseState(response.object.body.toString('utf8'));
    return state === null ? { kind: 'unreadable' } : { kind: 'found', state };
  }

  /** Resolves after a save that started no earlier than this call. */
  save(): Promise<StateSaveResult> {
    if (this.#activeSave === null) return this.#startSave();
    const { promise, resolve } = Promise.withResolvers<StateSaveResult>();
    if (this.#queuedSave === null) {
      this.#queuedSave = promise;
      void this.#activeSave.then(() => {
        this.#queuedSave = null;
        void this.#startSave().then(resolve);
      });
    }
    return this.#queuedSave;
  }

  #startSave(): Promise<StateSaveResult> {
    this.#activeSave = this.#write().then((result) => {
      this.#activeSave = null;
      return result;
    });
    return this.#activeSave;
  }

  async #write(): Promise<StateSaveResult> {
    if (this.#isSuperseded) return 'superseded';
    const body = Buffer.from(serializeState(this.#getState(), ++this.#saveCount));
    const result = await this.#store(body);
    if (result !== 'conflict') return result;
    // The conflict is caused either by this process's own unacknowledged save or by another canary.
    const hadState = this.#etag !== null;
    const stored = await this.#read();
    if (stored.kind === 'unavailable') return 'failed';
    const isOwner = stored.kind === 'found' ? stored.state.run === this.#runId : stored.kind === 'none' && !hadState;
    this.#isSuperseded = !isOwner;
    if (this.#isSuperseded) return 'superseded';
    const retryResult = await this.#store(body);
    return retryResult === 'conflict' ? 'failed' : retryResult;
  }

  async #store(body: Buffer): Promise<'ok' | 'failed' | 'conflict'> {
    const response = await this.#requests.put(this.#name, body, this.#etag);
    if (response.kind === 'conflict') return 'conflict';
    // The state was deleted together with its bucket.
    if (response.kind !== 'ok') return response.code === 'NoSuchBucket' ? 'conflict' : 'failed';
    this.#etag = response.etag;
    return 'ok';
  }
}
