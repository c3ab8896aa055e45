/**
 * A lease on a directory, for volumes whose file locks may not reach other machines. It consists of two empty files.
 *
 * - The holder renews the lease by renaming its *token* to the next sequence number. A successor revokes it by deleting
 *   the token under a name that it saw long ago. The file server orders the two and fails the later one, whatever the
 *   clients have cached and whatever their clocks say.
 * - The *claim* keeps its name, because a listing can miss a file that is being renamed.
 * - A holder in standby renews only when a successor creates the *challenge* file, which it polls. That poll may be
 *   served from a cache, so it covers only background reads: writes and clients still need a renewal.
 *
 * Source: protocol#directory-lock.
 */
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs, type WallMs } from '../../common/domain/instant.ts';
import {
  createInUseError,
  formatLeaseName,
  isHolderInScope,
  LEASE_RENEWAL_MS,
  LOCK_FILES,
  parseLeaseName,
} from '../../common/domain/drives/lock-files.ts';
import { Coalescer } from '../../common/pacing/coalescer.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Random } from '../../common/ports/random.ts';
import { formatDiskError, isOutOfSpace, removeIfExists } from '../io/disk-errors.ts';

/** How long after the start of a renewal the holder may begin to modify the directory. */
const VALIDITY_MS = 10_000;
/** Polls are counted instead of time, so that an outage of the file server does not expire a lease. */
const EXPIRY_POLLS = 15;
const POLL_MS = 1_000;
/** Separates processes that start together. */
const POLL_JITTER_MS = 100;
const HOLDER_ID_BYTES = 8;

export interface LeaseDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  /** Called, possibly many times, while another process may still be using the directory. */
  readonly onWait: () => void;
  /** Called once, when the lock is lost. The process must exit. */
  readonly onLost: (error: unknown) => void;
  /** Called every second while the volume is too full for a renewal, as a copy-on-write file system can be. */
  readonly onOutOfSpace?: () => void;
}

interface Timestamp {
  readonly monotonic: MonotonicMs;
  readonly wall: WallMs;
}

export class Lease {
  readonly #deps: LeaseDeps;
  readonly #directory: string;
  readonly #holder: string;
  readonly #sleeper: Sleeper;
  readonly #renewals = new Coalescer(() => this.#renewNow());
  #sequence = 0;
  #renewedAt: Timestamp | null = null;
  #isStandby = false;
  /** When a poll last found the token and no challenge. */
  #unchallengedAt: Timestamp | null = null;
  #loss: DhtError | null = null;
  #renewalError: string | null = null;

  /**
   * Acquires the lease, after waiting about 15 s for an abandoned one to expire.
   *
   * @param scope - See `SharedVolume.scope`.
   * @throws DhtError DHT_ERR_DATA_DIR_IN_USE as soon as another holder renews its lease.
   */
  static async acquire(deps: LeaseDeps, directory: string, scope: string | null): Promise<Lease> {
    const { disk, clock, random } = deps;
    const firstSeen = new Map<string, { readonly names: string; readonly poll: number }>();
    for (let poll = 0; ;) {
      const lease = new Lease(deps, directory, `${scope ?? 'any'}-${random.hex(HOLDER_ID_BYTES)}`);
      const rivals = await lease.#claim();
      if (rivals.size === 0) return lease;
      for (const [holder, names] of rivals) {
        const seen = firstSeen.get(holder) ?? { names: names.join(), poll };
        firstSeen.set(holder, seen);
        if (seen.names !== names.join()) throw createInUseError(directory);
        const hasExited = isHolderInScope(holder, scope);
        if (!hasExited && poll - seen.poll < EXPIRY_POLLS) continue;
        await revoke(disk, directory, names);
        rivals.delete(holder);
      }
      if (rivals.size === 0) continue;
      deps.onWait();
      await challenge(disk, directory);
      await new Sleeper(clock).wait(POLL_MS + random.intBelow(POLL_JITTER_MS));
      poll++;
    }
  }

  private constructor(deps: LeaseDeps, directory: string, holder: string) {
    this.#deps = deps;
    this.#directory = directory;
    this.#holder = holder;
    this.#sleeper = new Sleeper(deps.clock);
  }

  /** The error that has made the lease overdue, or null. */
  get failure(): string | null {
    return this.#isValid() ? null : this.#renewalError;
  }

  /** Returns null while no successor can have taken over. Otherwise renews the lease, and rejects if that fails. */
  verify(): Promise<void> | null {
    return this.#isValid() ? null : this.renew().then(() => this.verify() ?? undefined);
  }

  /** Like `verify`, but needs no renewal during standby. */
  verifyForRead(): Promise<void> | null {
    return this.#isStandby && this.#isValid(this.#unchallengedAt) ? null : this.verify();
  }

  setStandby(isStandby: boolean): void {
    this.#isStandby = isStandby;
  }

  /**
   * Proves that no successor had taken over when this was called. Concurrent callers share a rename.
   *
   * @throws DhtError DHT_ERR_DATA_DIR_IN_USE if the lease is lost. Disk errors propagate, and leave that open.
   */
  renew(): Promise<void> {
    return this.#renewals.run();
  }

  /** Never rejects, because files that stay behind only delay the successor. */
  async release(): Promise<void> {
    this.#sleeper.stop();
    this.#loss ??= createInUseError(this.#directory);
    // Waits for a renewal in flight, and then fails without a rename.
    await this.renew().catch(() => undefined);
    const challenges = this.#renewedAt === null ? [] : [getChallengePath(this.#directory)];
    for (const path of [this.#getPath(this.#sequence), this.#getPath(), ...challenges])
      await removeIfExists(this.#deps.disk, path).catch(() => undefined);
  }

  /**
   * Creates the files before it looks for others, so that of two processes at least one sees the other. That also
   * invalidates a cached listing. Returns the other holders' files, and withdraws if there are any.
   */
  async #claim(): Promise<Map<string, string[]>> {
    const { disk } = this.#deps;
    try {
      for (const path of [this.#getPath(0), this.#getPath()]) await (await disk.open(path, 'create')).close();
      const rivals = await this.#listRivals();
      if (rivals.size > 0) await this.release();
      else await this.renew().then(() => void this.#keepRenewing());
      return rivals;
    } catch (error) {
      await this.release();
      // Waiting needs no space, and the ballast is not ours to release while another holder may be running.
      const rivals = await this.#listRivals();
      if (rivals.size === 0) throw error;
      return rivals;
    }
  }

  async #listRivals(): Promise<Map<string, string[]>> {
    const names = await this.#deps.disk.list(this.#directory);
    const rivals = Map.groupBy(names, (name) => parseLeaseName(name) ?? this.#holder);
    rivals.delete(this.#holder);
    return rivals;
  }

  async #keepRenewing(): Promise<void> {
    while (this.#loss === null) {
      await this.#sleeper.wait(LEASE_RENEWAL_MS);
      if (this.#isStandby && (await this.#pollUnchallenged().catch(() => false))) continue;
      await this.renew().catch((error: unknown) => {
        this.#renewalError = formatDiskError(error);
        if (isOutOfSpace(error)) this.#deps.onOutOfSpace?.();
      });
    }
  }

  /** Returns false if the lease must be renewed. */
  async #pollUnchallenged(): Promise<boolean> {
    const { disk, clock } = this.#deps;
    if (this.#loss !== null || this.#renewalError !== null) return false;
    const startedAt = { monotonic: clock.monotonicNow(), wall: clock.wallNow() };
    const path = getChallengePath(this.#directory);
    if (await isFound(disk.getFileId(path))) return await disk.remove(path).then(() => false);
    await disk.getFileId(this.#getPath(this.#sequence));
    this.#unchallengedAt = startedAt;
    return true;
  }

  #isValid(since = this.#renewedAt): boolean {
    if (this.#loss !== null || since === null) return false;
    const { clock } = this.#deps;
    const { monotonic, wall } = since;
    // The monotonic clock stops while the machine is suspended.
    return Math.max(elapsedMs(monotonic, clock.monotonicNow()), clock.wallNow() - wall) < VALIDITY_MS;
  }

  async #renewNow(): Promise<void> {
    if (this.#loss !== null) throw this.#loss;
    const { clock, onLost } = this.#deps;
    const startedAt = { monotonic: clock.monotonicNow(), wall: clock.wallNow() };
    // A rename whose reply was lost has already produced the next name.
    for (let attempt = 0; attempt < 2; attempt++) {
      if (!(await this.#advanceToken())) continue;
      this.#renewedAt = startedAt;
      this.#renewalError = null;
      return;
    }
    this.#loss = new DhtError(
      'DHT_ERR_DATA_DIR_IN_USE',
      'another process has taken over, or the lease has disappeared',
    );
    if (this.#renewedAt !== null) onLost(this.#loss);
    throw this.#loss;
  }

  async #advanceToken(): Promise<boolean> {
    const renaming = this.#deps.disk.rename(this.#getPath(this.#sequence), this.#getPath(this.#sequence + 1));
    const isRenamed = await isFound(renaming);
    this.#sequence++;
    return isRenamed;
  }

  #getPath(sequence?: number): string {
    return `${this.#directory}/${formatLeaseName(this.#holder, sequence)}`;
  }
}

function getChallengePath(directory: string): string {
  return `${directory}/${LOCK_FILES.challenge}`;
}

/** If this fails, a holder in standby is replaced like one that is paused. */
async function challenge(disk: Disk, directory: string): Promise<void> {
  await disk
    .open(getChallengePath(directory), 'create')
    .then((file) => file.close())
    .catch(() => undefined);
}

/** Deletes the token first, so that the claim stays if the holder has renewed after all. */
async function revoke(disk: Disk, directory: string, sortedNames: readonly string[]): Promise<void> {
  for (const name of sortedNames.toReversed())
    if (!(await isFound(disk.remove(`${directory}/${name}`)))) throw createInUseError(directory);
}

async function isFound(operation: Promise<unknown>): Promise<boolean> {
  try {
    await operation;
    return true;
  } catch (error) {
    if (getErrnoCode(error) === 'ENOENT' || getErrnoCode(error) === 'ESTALE') return false;
    throw error;
  }
}
