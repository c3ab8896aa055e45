/**
 * Ends the process if its data directory disappears, or if the boot count in `node.json` changes. That is how a
 * successor stops a node that holds no lease (takeover.ts), such as one on the file server's own disk. The check runs
 * every few seconds and before creating a log segment or checkpoint.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { alignDelay, type Clock, type Timer } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { assertDirectoryPresent, readExistingIdentity, readIdentity, type Identity } from './identity-file.ts';

const CHECK_INTERVAL_MS = 5_000;

export interface OwnershipMonitorDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  /** Called when another process has taken over the directory. This process must exit. */
  readonly onFailure: (error: unknown) => void;
}

export class OwnershipMonitor {
  readonly #deps: OwnershipMonitorDeps;
  readonly #directory: string;
  readonly #identity: Identity;
  #timer: Timer;
  #pendingCheck: Promise<void> | null = null;
  #isStopped = false;

  constructor(deps: OwnershipMonitorDeps, directory: string, identity: Identity) {
    this.#deps = deps;
    this.#directory = directory;
    this.#identity = identity;
    this.#timer = this.#scheduleCheck();
  }

  /**
   * Verifies that this process still owns the data directory.
   *
   * @throws DHT_ERR_DATA_DIR_IN_USE if another process has opened the directory.
   * @throws DHT_ERR_DISK_FAILED if the directory has disappeared.
   */
  async verifyOwnership(): Promise<void> {
    // A read error is not evidence of a takeover.
    const stored = await readExistingIdentity(this.#deps.disk, this.#directory)
      .catch(() => readIdentity(this.#deps.disk, this.#directory))
      .catch(() => null);
    if (stored?.kind === 'missing') await assertDirectoryPresent(this.#deps.disk, this.#directory);
    if (stored?.kind !== 'identity') return;
    const { nodeId, bootCount } = stored.identity;
    if (nodeId !== this.#identity.nodeId || bootCount !== this.#identity.bootCount)
      throw new DhtError(
        'DHT_ERR_DATA_DIR_IN_USE',
        'another process, possibly on another machine, has opened the data directory',
      );
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer.cancel();
    await this.#pendingCheck;
  }

  #scheduleCheck(): Timer {
    return this.#deps.clock.after(alignDelay(this.#deps.clock, CHECK_INTERVAL_MS), () => {
      this.#pendingCheck = this.verifyOwnership().then(
        () => {
          if (!this.#isStopped) this.#timer = this.#scheduleCheck();
        },
        (error: unknown) => {
          if (!this.#isStopped) this.#deps.onFailure(error);
        },
      );
    });
  }
}
