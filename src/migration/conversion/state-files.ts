/** Reads and writes the state of a conversion on the drives of this host. */
import { posix } from 'node:path';
import { coalesce } from '../../api/admin/coalesce.ts';
import type { RingJson } from '../../common/domain/http/cluster-types.ts';
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { isInUseError } from '../../common/domain/drives/lock-files.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import { sleep, type Clock } from '../../common/ports/clock.ts';
import type { DiskLock } from '../../common/ports/disk.ts';
import { CONVERSION_FILE, DATA_DIRECTORY, MINIO_DIRECTORY } from '../../compat/minio/server/server-volume.ts';
import { createGuardedDisk } from '../../host/guarded-disk.ts';
import { replaceFile } from '../../platform/runtime/conversion/conversion-files.ts';
import { listNodeDirectories } from '../../platform/runtime/disk/drive-files.ts';
import { NodeDisk } from '../../platform/runtime/disk/node-disk.ts';
import { cacheDuringStandby } from '../../platform/runtime/disk/polled-directory.ts';
import { NodeLocalFiles } from '../../platform/runtime/cli-files/node-local-files.ts';
import { withFileTimeout } from '../../platform/runtime/settings/read-timeout.ts';
import type { DriveFinding } from './conversion-rules.ts';
import { decodeState, encodeState, type ConversionState } from './conversion-state.ts';

/** Once MinIO's files are being deleted, the state cannot be recreated, so even a single drive has two copies. */
const BACKUP_FILE = `${CONVERSION_FILE}.backup`;
const NODE_STATE = /^(?:node\.json|log)/;
const LOCK_RETRY_MS = 1_000;
const STALL_POLL_MS = 1_000;
export const DELETE_COMMAND = 'dht minio-files delete';
/** Enough for 200,000 buckets. */
const MAX_STATE_BYTES = 64 * 2 ** 20;
const DRIVE_TIMEOUT_MS = 15_000;
const STATUS_TIMEOUT_MS = 1_000;

export class StateFiles {
  /** The volumes that the operator has named. */
  readonly directories: readonly string[];
  readonly #clock: Clock;
  readonly #onStall: () => void;
  readonly #stalled = new Set<string>();
  #generation = 0;

  constructor(directories: readonly string[], clock: Clock, onStall: () => void = () => undefined) {
    this.#onStall = onStall;
    this.directories = directories;
    this.#clock = clock;
  }

  get dataDirectories(): readonly string[] {
    return this.directories.map(getDataDirectory);
  }

  get responsiveDataDirectories(): readonly string[] {
    return this.directories.filter((directory) => !this.isStalled(directory)).map(getDataDirectory);
  }

  /** Changes nothing, and never rejects. */
  inspect(): Promise<readonly DriveFinding[]> {
    const inspect = async (directory: string): Promise<DriveFinding> => {
      const disk = new NodeDisk();
      const hasMinioFiles = (await disk.list(directory)).includes(MINIO_DIRECTORY);
      const hasNode = await hasUsedNode(disk, getDataDirectory(directory));
      const state = await readState(new NodeLocalFiles(), getDataDirectory(directory));
      if (state !== null && state !== 'corrupt') this.#generation = Math.max(this.#generation, state.generation);
      return { directory, failure: null, hasMinioFiles, hasNode, state };
    };
    const unknown = { hasMinioFiles: false, hasNode: false, state: null };
    return this.readAll(inspect, (directory, error) => ({ directory, failure: String(error), ...unknown }));
  }

  /** Reads every drive. While none is readable and one is stalled, nothing is known about the volume, so this waits. */
  async readAll<T>(
    read: (directory: string) => Promise<T>,
    onError: (directory: string, error: unknown) => T,
  ): Promise<readonly T[]> {
    for (let polls = 0; ; polls++) {
      const errorCodes: unknown[] = [];
      const readDrive = (directory: string): Promise<T> =>
        this.access(directory, () => read(directory)).catch((error: unknown) => {
          errorCodes.push(getErrnoCode(error));
          return onError(directory, error);
        });
      const results = await Promise.all(this.directories.map(readDrive));
      if (errorCodes.length < results.length || !errorCodes.includes('ETIMEDOUT')) return results;
      if (polls === 0) this.#onStall();
      await sleep(this.#clock, STALL_POLL_MS);
    }
  }

  /**
   * Writes the state with the next generation, and returns it. Call `inspect` first.
   *
   * @param required - The drives on which a failure rejects. Others may be dead, full or not set up yet.
   */
  async write(fields: ConversionState, required = this.directories): Promise<ConversionState> {
    const state = { ...fields, generation: ++this.#generation };
    const text = encodeState(state);
    const write = async (directory: string): Promise<void> => {
      const replace = async (): Promise<void> => {
        for (const name of state.deletion === null ? [CONVERSION_FILE] : [BACKUP_FILE, CONVERSION_FILE])
          await replaceFile(posix.join(getDataDirectory(directory), name), text);
      };
      // A busy drive may take long to sync, and a required one has no alternative.
      if (required.includes(directory)) await replace();
      else await this.access(directory, replace).catch(() => undefined);
    };
    await Promise.all(this.directories.map(write));
    return state;
  }

  /** Excludes other writers of the state. Returns null if one has the lock. Skips a drive that cannot be locked. */
  async lock(attempts = 1): Promise<DiskLock | null> {
    const locks: DiskLock[] = [];
    const release = async (): Promise<void> => void (await Promise.all(locks.map((lock) => lock.release())));
    for (const directory of this.directories) {
      try {
        locks.push(await this.#lockDrive(directory));
      } catch (error) {
        if (!isInUseError(error)) continue;
        await release();
        return attempts > 1 ? await sleep(this.#clock, LOCK_RETRY_MS).then(() => this.lock(attempts - 1)) : null;
      }
    }
    return { release };
  }

  /** The wait for an abandoned lease does not count toward the drive's timeout. */
  async #lockDrive(directory: string): Promise<DiskLock> {
    const path = getDataDirectory(directory);
    const waiting = Promise.withResolvers<null>();
    let locking: Promise<DiskLock> | undefined;
    const lock = (): Promise<DiskLock> => (locking ??= createGuardedDisk(path, () => waiting.resolve(null)).lock(path));
    await this.access(directory, () => Promise.race([lock(), waiting.promise])).catch((error: unknown) => {
      // A stalled drive grants the lock when it resumes.
      void locking?.then((late) => late.release()).catch(() => undefined);
      throw error;
    });
    return await lock();
  }

  isStalled(directory: string): boolean {
    return this.#stalled.has(directory);
  }

  /** Gives up on a hung drive, and leaves it alone until it responds, because each call occupies a thread. */
  async access<T>(directory: string, operation: () => Promise<T>): Promise<T> {
    if (this.#stalled.has(directory))
      throw Object.assign(new Error('I/O on the drive is stalled'), { code: 'ETIMEDOUT' });
    let isPending = true;
    const result = operation().finally(() => {
      isPending = false;
      this.#stalled.delete(directory);
    });
    return await withFileTimeout(result, this.#clock, DRIVE_TIMEOUT_MS, `Cannot access ${directory}`).finally(() => {
      if (isPending) this.#stalled.add(directory);
    });
  }
}

export function getDataDirectory(directory: string): string {
  return posix.join(directory, DATA_DIRECTORY);
}

/** Returns a function that tells the status what MinIO's files take, from the state on a node's own drive. */
export function createMinioFilesReader(
  dataDirectory: string,
  clock: Clock,
  isStandby = (): boolean => false,
): () => Promise<RingJson['minioFiles']> {
  const read = cacheDuringStandby(dataDirectory, isStandby, async () => {
    const state = await readState(new NodeLocalFiles(), dataDirectory);
    if (state === null || state === 'corrupt') return undefined;
    const { minioBytes: bytes, keptBytes, deletion } = state;
    if (deletion !== null && (deletion.isRemovingSystem || (bytes > 0 && deletion.journal.length > 0)))
      return { bytes, command: DELETE_COMMAND, isDeletionIncomplete: true };
    return bytes === 0 ? undefined : { bytes, ...(bytes > keptBytes && { command: DELETE_COMMAND }) };
  });
  // Each read of a hung drive would occupy a thread.
  const readOnce = coalesce(clock, read);
  return async () => (await new Sleeper(clock).withTimeout(readOnce(), STATUS_TIMEOUT_MS)) ?? undefined;
}

/**
 * In an emptied node directory, a new cluster would start and pass for the converted one. A damaged or unreadable one
 * counts, because its node says what to do.
 */
async function hasUsedNode(disk: NodeDisk, dataDirectory: string): Promise<boolean> {
  for (const name of listNodeDirectories(await disk.list(dataDirectory))) {
    const entries = await disk.list(posix.join(dataDirectory, name)).catch(() => null);
    if (entries?.some((entry) => NODE_STATE.test(entry)) ?? true) return true;
  }
  return false;
}

export async function readState(
  files: Pick<NodeLocalFiles, 'read'>,
  dataDirectory: string,
): Promise<DriveFinding['state']> {
  const read = async (name: string): Promise<DriveFinding['state']> => {
    try {
      return decodeState((await files.read(posix.join(dataDirectory, name), MAX_STATE_BYTES)).toString());
    } catch (error) {
      return getErrnoCode(error) === 'ENOENT' ? null : 'corrupt';
    }
  };
  const state = await read(CONVERSION_FILE);
  return state === null || state === 'corrupt' ? ((await read(BACKUP_FILE)) ?? state) : state;
}
