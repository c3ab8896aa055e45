/**
 * Ends the process if its data directory disappears, or if the boot count in `node.json` changes. That is how a
 * successor stops a node that holds no lease (takeover.ts), such as one on the file server's own disk. The check runs
 * every few seconds and before creating a log segment or checkpoint.
 *
 * The kernel may evict the file's contents, but not the inode of an open file. During standby, the periodic check
 * therefore keeps the file open, and reads it only once it has been replaced.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { alignDelay, type Clock, type Timer } from '../../common/ports/clock.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import {
  assertDirectoryPresent,
  getIdentityPath,
  readExistingIdentity,
  readIdentity,
  type Identity,
} from './identity-file.ts';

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
  #isStandby = false;
  #pinned: { readonly id: string; readonly file: DiskFile } | null = null;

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

  setStandby(isStandby: boolean): void {
    this.#isStandby = isStandby;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer.cancel();
    await this.#pendingCheck;
    await this.#unpin();
  }

  async #check(): Promise<void> {
    const { disk } = this.#deps;
    const path = getIdentityPath(this.#directory);
    const id = this.#isStandby ? await disk.getFileId(path).catch(() => null) : null;
    if (id === this.#pinned?.id) return;
    if (this.#pinned !== null) await this.#unpin();
    await this.verifyOwnership();
    if (id === null) return;
    const file = await disk.open(path, 'read').catch(() => null);
    this.#pinned = file && { id, file };
  }

  async #unpin(): Promise<void> {
    const file = this.#pinned?.file;
    this.#pinned = null;
    await file?.close().catch(() => undefined);
  }

  #scheduleCheck(): Timer {
    return this.#deps.clock.after(alignDelay(this.#deps.clock, CHECK_INTERVAL_MS), () => {
      this.#pendingCheck = this.#check().then(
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
