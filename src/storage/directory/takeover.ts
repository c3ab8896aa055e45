/**
 * Makes sure that the previous user of a shared volume can no longer change the log. Runs under the lease, before
 * recovery.
 *
 * Source: protocol#directory-lock.
 */
import { LOCK_FILES } from '../../common/domain/drives/lock-files.ts';
import { crc32 } from '../../common/encoding/crc32.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk, SharedVolume } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import { formatDiskError, isOutOfSpace, removeIfExists } from '../io/disk-errors.ts';
import { formatSegmentName, parseSegmentName } from '../log/log-format.ts';
import { catchUnreadable, isUnreadable } from '../io/unreadable.ts';
import { formatIdentity, getIdentityPath, getIdentityTempPath, readIdentity, writeIdentity } from './identity-file.ts';
import { getLogEndPath } from './log-end-file.ts';

/** Covers two of the predecessor's ownership checks (ownership-monitor.ts). */
const QUIET_MS = 12_000;
const CHUNK_BYTES = 1024 * 1024;

export interface TakeoverDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Pick<Log, 'warn'>;
  readonly volume: SharedVolume;
  readonly onWait: () => void;
}

/** Waits only if a process without a lease may be running. If it is interrupted, the next call repeats it. */
export async function takeOver(deps: TakeoverDeps, directory: string): Promise<void> {
  const { disk, volume } = deps;
  await volume.revokeFileLock().catch(rethrowUnlessOutOfSpace);
  const names = await disk.list(directory);
  const isDirty = names.includes(LOCK_FILES.dirty);
  // A process on the file server itself has a socket but no lease, and deletes the socket when it stops.
  const hasForeignSocket = names.includes(LOCK_FILES.socket) && !(isDirty && names.includes(LOCK_FILES.pin));
  await volume.pinSocket().catch(rethrowUnlessOutOfSpace);
  if (hasForeignSocket) await evict(deps, directory);
  const paths = await revalidateActiveFiles(deps, directory);
  if (isDirty || hasForeignSocket) for (const path of paths) await detachWriters(deps, path);
  // Creating it in place would fail while this machine has a deleted one in its cache.
  if (!isDirty) await replaceFile(deps, `${directory}/${LOCK_FILES.dirty}`, []);
  await volume.replaceSocket();
}

/** A full volume must not prevent the start, because only a running node can free space. */
function rethrowUnlessOutOfSpace(error: unknown): void {
  if (!isOutOfSpace(error)) throw error;
}

/** A node exits when its boot count changes. What it acknowledges until then is in the log, which is read later. */
async function evict(deps: TakeoverDeps, directory: string): Promise<void> {
  const { disk, clock } = deps;
  deps.onWait();
  let checksum: number;
  do {
    const stored = await readIdentity(disk, directory);
    if (stored.kind === 'identity') {
      const identity = { ...stored.identity, bootCount: stored.identity.bootCount + 1 };
      // `writeIdentity` needs no space, but shares its temporary file with the running node.
      await replaceFile(deps, getIdentityPath(directory), [Buffer.from(formatIdentity(identity))]).catch(
        (error: unknown) => {
          rethrowUnlessOutOfSpace(error);
          return writeIdentity(disk, directory, identity);
        },
      );
    }
    checksum = await checksumActiveFiles(deps, directory);
    await new Sleeper(clock).wait(QUIET_MS);
  } while (checksum !== (await checksumActiveFiles(deps, directory)));
}

/** Sizes would not show a write, because the log is preallocated. */
async function checksumActiveFiles(deps: TakeoverDeps, directory: string): Promise<number> {
  let checksum = 0;
  const add = async (path: string): Promise<void> => {
    for await (const chunk of readChunks(deps.disk, path)) checksum = crc32(chunk, checksum);
  };
  for (const path of await revalidateActiveFiles(deps, directory)) await catchUnreadable(add(path));
  return checksum;
}

/** Returns the identity file and the files that a node overwrites in place. A cached size would hide their ends. */
async function revalidateActiveFiles({ disk, volume }: TakeoverDeps, directory: string): Promise<readonly string[]> {
  const existing = (await disk.list(directory)).map((name) => `${directory}/${name}`);
  const candidates = [getIdentityPath, getIdentityTempPath, getLogEndPath].map((getPath) => getPath(directory));
  const paths = candidates.filter((path) => existing.includes(path));
  for (const path of existing) await volume.revalidate(path);
  const stored = await readIdentity(disk, directory);
  if (stored.kind !== 'identity') return paths;
  const logDirectory = `${directory}/${stored.identity.logName}`;
  await volume.revalidate(logDirectory);
  const last = (await disk.list(logDirectory)).reduce((max, name) => Math.max(max, parseSegmentName(name) ?? 0), 0);
  if (last === 0) return paths;
  const segment = `${logDirectory}/${formatSegmentName(last)}`;
  await volume.revalidate(segment);
  return [...paths, segment];
}

/** Replaces a file with a copy, so that a write that the predecessor still has in flight goes to the deleted one. */
async function detachWriters(deps: TakeoverDeps, path: string): Promise<void> {
  const { disk, log } = deps;
  try {
    await replaceFile(deps, path, readChunks(disk, path));
  } catch (error) {
    // Recovery reports an unreadable file, and a salvage needs the lock to repair it.
    if (!isUnreadable(error)) rethrowUnlessOutOfSpace(error);
    log.warn('Cannot protect a file from late writes; make sure that the previous process has exited', {
      file: path,
      detail: formatDiskError(error),
    });
  }
}

async function* readChunks(disk: Disk, path: string): AsyncGenerator<Buffer> {
  const file = await disk.open(path, 'read');
  try {
    for (let position = 0; ; position += CHUNK_BYTES) {
      const chunk = await file.read(position, CHUNK_BYTES);
      if (chunk.length > 0) yield chunk;
      if (chunk.length < CHUNK_BYTES) return;
    }
  } finally {
    await file.close();
  }
}

async function replaceFile(
  { disk, volume }: TakeoverDeps,
  path: string,
  chunks: AsyncIterable<Buffer> | Iterable<Buffer>,
): Promise<void> {
  const copyPath = `${path}.copy`;
  await removeIfExists(disk, copyPath);
  const copy = await disk.open(copyPath, 'create');
  await volume.copyOwner(path, copyPath);
  const write = async (): Promise<void> => {
    let position = 0;
    for await (const chunk of chunks) {
      await copy.write(position, [chunk]);
      position += chunk.length;
    }
    await copy.sync();
  };
  try {
    await write().finally(() => copy.close());
  } catch (error) {
    await removeIfExists(disk, copyPath);
    throw error;
  }
  await disk.rename(copyPath, path);
  await disk.syncDirectory(path.slice(0, path.lastIndexOf('/')));
}
