/** Updates the identity file of a running store, one change at a time. */
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import { isResourceExhausted } from '../io/disk-errors.ts';
import { writeIdentity, type Identity } from './identity-file.ts';
import type { OwnershipMonitor } from './ownership-monitor.ts';

export interface IdentityWriterDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly operatorLog: Log;
  readonly ownership: OwnershipMonitor;
  /** The node's data directory. */
  readonly directory: string;
  /** See `SpaceTuning`. */
  readonly retryMs: number;
}

export class IdentityWriter {
  readonly #deps: IdentityWriterDeps;
  #identity: Identity;
  readonly #updates = new SerialQueue();
  readonly #retrySleeper: Sleeper;

  constructor(deps: IdentityWriterDeps, identity: Identity) {
    this.#deps = deps;
    this.#identity = identity;
    this.#retrySleeper = new Sleeper(deps.clock);
  }

  /** As last written. */
  get current(): Identity {
    return this.#identity;
  }

  /** Rewrites the identity file after any earlier update. */
  update(changes: Partial<Identity>): Promise<void> {
    return this.#updates.run(async () => {
      const identity = { ...this.#identity, ...changes };
      await this.retryWhileExhausted(async () => {
        await this.#deps.ownership.verifyOwnership();
        await writeIdentity(this.#deps.disk, this.#deps.directory, identity);
      });
      this.#identity = identity;
    });
  }

  updateInBackground(changes: Partial<Identity>): void {
    this.update(changes).catch((error: unknown) => {
      this.#deps.operatorLog.warn('Failed to update the identity file; will retry at the next startup', {
        detail: String(error),
      });
    });
  }

  /** Repeats an idempotent write of a state file while file descriptors or memory are exhausted, as the log does. */
  async retryWhileExhausted(write: () => Promise<void>): Promise<void> {
    for (let isFirst = true; ; isFirst = false) {
      try {
        return await write();
      } catch (error) {
        if (!isResourceExhausted(error) || this.#retrySleeper.isStopped) throw error;
        if (isFirst) this.#deps.operatorLog.warn('Failed to write a state file; retrying', { detail: String(error) });
      }
      await this.#retrySleeper.wait(this.#deps.retryMs);
    }
  }

  /** From now on, a write that lacks file descriptors or memory fails. */
  stopRetrying(): void {
    this.#retrySleeper.stop();
  }

  /** Waits for the updates started so far. Never rejects. */
  flush(): Promise<void> {
    return this.#updates.drain();
  }
}
