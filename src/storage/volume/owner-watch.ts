/**
 * Whether the directory is still this process's own. The lock holds between processes of one machine; on a network
 * volume one of another machine may open the directory too. Each start counts the boot in `node.json`, so another one
 * there means that this process has to end. It is looked at every few seconds, and before a segment or a checkpoint is
 * begun. What was written meanwhile may be lost: the ring then treats the log as any other that lost something.
 */
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { readIdentity, type Identity } from './identity-file.ts';

const LOOK_MS = 5_000;

export interface OwnerWatchDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  /** Another process has the directory: this one must end. */
  readonly onFailure: (error: unknown) => void;
}

export class OwnerWatch {
  readonly #deps: OwnerWatchDeps;
  readonly #directory: string;
  readonly #own: Identity;
  #timer: Timer;
  #looking: Promise<void> | null = null;
  #isOver = false;

  constructor(deps: OwnerWatchDeps, directory: string, own: Identity) {
    this.#deps = deps;
    this.#directory = directory;
    this.#own = own;
    this.#timer = this.#lookLater();
  }

  /** Rejects with DHT_ERR_DATA_DIR_IN_USE when another process has opened the directory since. */
  async confirm(): Promise<void> {
    // A disk that doesn't read says nothing of the owner.
    const found = await readIdentity(this.#deps.disk, this.#directory).catch(() => null);
    if (found?.kind !== 'identity') return;
    const { nodeId, boot } = found.identity;
    if (nodeId !== this.#own.nodeId || boot !== this.#own.boot)
      throw new DhtError(
        'DHT_ERR_DATA_DIR_IN_USE',
        'another process has opened it, perhaps on another machine; only one may run',
      );
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    this.#timer.cancel();
    await this.#looking;
  }

  #lookLater(): Timer {
    return this.#deps.clock.after(LOOK_MS, () => {
      this.#looking = this.confirm().then(
        () => {
          if (!this.#isOver) this.#timer = this.#lookLater();
        },
        (error: unknown) => {
          if (!this.#isOver) this.#deps.onFailure(error);
        },
      );
    });
  }
}
