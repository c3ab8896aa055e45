/**
 * Opens a data directory: locks it, reads the identity, replays the log, truncates a torn tail, and increments the boot
 * count. Existing files are not modified until recovery has succeeded, and the boot count is durable before the store
 * is used.
 *
 *   node.json        identity (see identity-file.ts)
 *   log/000001.seg   log segments (see log-format.ts)
 *   log/index/       the index tables and the checkpoint (see table-set.ts)
 *   log/index-b/     their twins (see twin-directories.ts)
 *   log/retention    what is kept for plain copies (see retention-file.ts)
 *   origin           tells the directory from its copies (see copy-check.ts)
 *   durable-position how far the log of a single node has reached (see log-end-file.ts)
 *   system-copy      non-voting copy of the system records (see system-copy-file.ts)
 *   auth-state       revoked root keys (see iam/identity/auth-requirement.ts)
 *   auth-mode        unused; may exist in an upgraded directory
 *   cluster-conflicts the bootstrap time, any fence and the removed members (see conflict-state.ts)
 *   cluster-conflicts-copy   the same, read if the first is damaged
 *   lost-keys        the registers that were last known to be lost (see lost-keys.ts)
 *   trusted-time     the last trusted time (see time-keeper.ts), also in trusted-time-copy
 *   backup-ID        the state at the start of a running backup (see backup-label.ts)
 *   token-state      the legacy gateway tokens; only read
 *   salvaged/        damaged bytes that were set aside (see salvage-writer.ts); never deleted
 *   lock, lock.*     the directory lock (see common/domain/drives/lock-files.ts)
 *
 * Unrecoverable data fails startup. The store never starts empty in a directory that had data.
 *
 * Source: protocol#identities, protocol#log-recovery.
 */
import { hash } from 'node:crypto';
import type { NodeId } from '../../common/domain/ids.ts';
import { isInUseError } from '../../common/domain/drives/lock-files.ts';
import type { Disk, DiskLock } from '../../common/ports/disk.ts';
import type { Random } from '../../common/ports/random.ts';
import { isOutOfSpace, removeIfExists } from '../io/disk-errors.ts';
import {
  raiseFormat,
  INITIAL_LOG_NAME,
  listLogs,
  readIdentity,
  writeIdentity,
  type Identity,
} from './identity-file.ts';
import { findIncompleteFile, isPlainCopy, markOrigin } from './copy-check.ts';
import { restoreLinks } from './earlier-names.ts';
import { readMinLogEnd } from './log-end-file.ts';
import { keepTornWrite } from './salvage/salvage-writer.ts';
import { SALT_BYTES } from '../log/log-format.ts';
import { BALLAST_NAME, getBallastPath, retryWithBallast } from '../space/ballast.ts';
import { getIndexDirectory, type IndexTuning } from '../index/index-tables.ts';
import { catchDamaged } from '../io/unreadable.ts';
import { isOlderCheckpoint } from '../maintenance/checkpoint-format.ts';
import {
  closeRecovered,
  recoverStore,
  type RecoveredStore,
  type StoreRecoveryDeps,
  type StoreRecoveryOptions,
  type StoreRecoveryOutcome,
} from './store-recovery.ts';

export interface StoreDirectoryDeps extends StoreRecoveryDeps {
  /** Generates the node ID and log salt of a new node. */
  readonly random: Random;
  /** Runs under the lock before the recovery, if the directory has had a backup running. Returns its new identity. */
  readonly resolveBackup?: (identity: Identity, options: StoreRecoveryOptions) => Promise<Identity>;
}

export interface StoreDirectoryOptions extends IndexTuning {
  /** Absolute path of the node's exclusive data directory. */
  readonly directory: string;
  /** The node name, `host:port`. */
  readonly name: string;
  /** Whether `name` replaces another one in the identity file. Otherwise, that directory is `foreign`. */
  readonly mayRename?: boolean;
  readonly keyBits: number;
  /** If set, the directory is marked so that its plain copies are recognized. */
  readonly retentionMs?: number;
  /**
   * Test only: reuses the node ID after a disk wipe, which is unsafe because the node has lost its Paxos state (R16).
   */
  readonly reuseIdAfterWipe: boolean;
  readonly space: { readonly reserveMib?: number | null };
}

export interface StoreDirectory {
  readonly identity: Identity;
  readonly logDirectory: string;
  readonly recovered: RecoveredStore;
  readonly lock: DiskLock;
  /** See `isPlainCopy`. */
  readonly isCopy: boolean;
  /** The ID of this directory's own file `origin`. */
  readonly originId: string | undefined;
}

export type OpenFailure =
  /** The directory belongs to another node, whose `name` or `keyBits` differs from this node's. */
  | { readonly kind: 'foreign'; readonly name: string; readonly keyBits: number }
  | { readonly kind: 'unsupported-version'; readonly version: number }
  | { readonly kind: 'in-use' }
  | {
      readonly kind: 'corrupt';
      readonly file: string;
      readonly offset: number;
      readonly detail: string;
      readonly nodeId: NodeId | null;
      /** Member addresses through which the node can rejoin, from the identity file. */
      readonly rejoinSeeds: readonly string[];
      /** @see Identity.members */
      readonly members?: readonly string[] | undefined;
      /** See `isPlainCopy`. */
      readonly isCopy?: boolean;
    };

export type DirectoryOutcome = { readonly kind: 'opened'; readonly opened: StoreDirectory } | OpenFailure;

/** Opens the directory and, on success, keeps it locked. Rejects only on a disk error. */
export async function openStoreDirectory(
  deps: StoreDirectoryDeps,
  options: StoreDirectoryOptions,
): Promise<DirectoryOutcome> {
  await deps.disk.makeDirectory(options.directory);
  let lock: DiskLock;
  try {
    lock = await retryWithBallast(deps, options.directory, () => deps.disk.lock(options.directory));
  } catch (error) {
    if (isInUseError(error)) return { kind: 'in-use' };
    throw error;
  }
  let outcome: DirectoryOutcome | null = null;
  try {
    outcome = await openLocked(deps, options, lock);
    return outcome;
  } finally {
    if (outcome?.kind !== 'opened') await lock.release();
  }
}

async function openLocked(
  deps: StoreDirectoryDeps,
  options: StoreDirectoryOptions,
  lock: DiskLock,
): Promise<DirectoryOutcome> {
  const { disk, random } = deps;
  const { directory, name, keyBits, mayRename = false } = options;
  const identityResult = await readIdentity(disk, directory);
  if (identityResult.kind === 'unsupported-version') return identityResult;
  if (identityResult.kind === 'corrupt') return { ...identityResult, offset: 0, nodeId: null, rejoinSeeds: [] };
  if (identityResult.kind === 'identity') {
    const stored = { name: mayRename ? name : identityResult.identity.name, keyBits: identityResult.identity.keyBits };
    if (stored.name !== name || stored.keyBits !== keyBits) return { kind: 'foreign', ...stored };
  }
  if (identityResult.kind === 'missing' && (await listLogs(disk, directory)).length > 0) {
    return {
      kind: 'corrupt',
      file: `${directory}/node.json`,
      offset: 0,
      detail: 'the identity file is missing, but a log exists',
      nodeId: null,
      rejoinSeeds: [],
    };
  }
  let previousIdentity: Identity =
    identityResult.kind === 'identity'
      ? { ...identityResult.identity, name }
      : {
          name,
          keyBits,
          nodeId: (options.reuseIdAfterWipe ? hash('md5', name) : random.hex(16)) as NodeId,
          bootCount: 0,
          logSalt: random.hex(SALT_BYTES),
          logName: INITIAL_LOG_NAME,
          hasLog: false,
          rejoinSeeds: [],
        };
  const logDirectory = `${directory}/${previousIdentity.logName}`;
  const isCopy = previousIdentity.backup === undefined && (await isPlainCopy(disk, directory, previousIdentity));
  if (previousIdentity.backup !== undefined && deps.resolveBackup !== undefined)
    previousIdentity = await deps.resolveBackup(
      previousIdentity,
      await buildRecoveryOptions(disk, options, previousIdentity),
    );
  const { olderFormat } = previousIdentity;
  if (olderFormat !== undefined) await announceConversion(deps, options, olderFormat);
  await disk.makeDirectory(logDirectory);
  const recoveryOptions = await buildRecoveryOptions(disk, options, previousIdentity);
  const recovered = await (isCopy ? recoverCopy : recoverStore)(deps, recoveryOptions);
  const { nodeId, rejoinSeeds, members } = previousIdentity;
  if (recovered.kind === 'corrupt') return { ...recovered, nodeId, rejoinSeeds, members, isCopy };
  if (recovered.kind !== 'recovered') return recovered;
  if (previousIdentity.hasLog && recovered.segments.last() === null)
    return {
      kind: 'corrupt',
      file: logDirectory,
      offset: 0,
      detail: 'the log is missing',
      nodeId,
      rejoinSeeds,
      members,
    };
  // On a network volume, a process on another machine may have started concurrently. Boot numbers must be unique.
  const current = await readIdentity(disk, directory);
  if (current.kind === 'identity' && current.identity.bootCount !== previousIdentity.bootCount) {
    await closeRecovered(recovered);
    return { kind: 'in-use' };
  }
  // An empty segment does not count as a log, because its file may exist only in the page cache and vanish in a crash.
  const hasLog = previousIdentity.hasLog || recovered.checkpoint !== null || recovered.lastBatch !== null;
  // A salvage may have reconstructed the identity file without its format.
  const format = raiseFormat(previousIdentity, recovered.state.node.layout);
  const bootCount = previousIdentity.bootCount + 1;
  let identity: Identity = { ...previousIdentity, ...format, bootCount, hasLog, olderFormat: undefined };
  let opened = recovered;
  try {
    if (isCopy) await restoreLinks(disk, directory, recovered);
    const originId = options.retentionMs === undefined ? undefined : await markOrigin(disk, directory);
    // A copy counts as one until its restore begins or it shuts down cleanly, because its peers may yet reject it.
    if (!isCopy) identity = { ...identity, originId };
    if (recovered.truncateTo !== null && recovered.state.node.layout?.members.length === 1)
      identity = { ...identity, ...(await keepTornTail(deps, options, previousIdentity, recovered)) };
    await writeReclaimingBallast(deps, directory, () => repairTail(deps, logDirectory, recovered));
    opened = await commitBuild(deps, recoveryOptions, recovered, nodeId);
    await writeReclaimingBallast(deps, directory, () => writeIdentity(disk, directory, identity));
    if (opened !== recovered)
      deps.log.info('Built the index', {
        directory,
        keys: opened.state.index.totals.registers,
      });
    if (olderFormat !== undefined) await finishConversion(deps, directory, logDirectory);
    return { kind: 'opened', opened: { identity, logDirectory, recovered: opened, lock, isCopy, originId } };
  } catch (error) {
    await closeRecovered(opened);
    throw error;
  }
}

/** Refuses an incomplete copy, because a node would delete the files from which a salvage can complete it. */
async function recoverCopy(deps: StoreDirectoryDeps, options: StoreRecoveryOptions): Promise<StoreRecoveryOutcome> {
  const corruption = { kind: 'corrupt', offset: 0, detail: 'missing or incomplete' } as const;
  const recovered = await catchDamaged(recoverStore(deps, options));
  if (recovered === null) return { ...corruption, file: getIndexDirectory(options.directory) };
  const file = recovered.kind === 'recovered' ? await findIncompleteFile(deps.disk, options, recovered) : null;
  if (file === null || recovered.kind !== 'recovered') return recovered;
  await closeRecovered(recovered);
  return { ...corruption, file };
}

/** @throws DhtError DHT_ERR_DISK_FULL */
async function announceConversion(
  deps: StoreDirectoryDeps,
  { directory, space }: StoreDirectoryOptions,
  format: number,
): Promise<void> {
  deps.log.info('Converting the data directory of an earlier release', { directory, format });
  deps.onIndexBuild?.();
  await deps.olderIndex?.checkSpace(deps.disk, directory, space.reserveMib ?? null);
}

async function finishConversion(
  { disk, log }: StoreDirectoryDeps,
  directory: string,
  logDirectory: string,
): Promise<void> {
  log.info('Converted the data directory; the release that wrote it can no longer open it', { directory });
  for (const name of (await disk.list(logDirectory)).filter(isOlderCheckpoint))
    await disk.remove(`${logDirectory}/${name}`);
}

async function buildRecoveryOptions(
  disk: Disk,
  { directory, keyBits, indexBytesMax, openFilesMax, tables }: StoreDirectoryOptions,
  identity: Identity,
): Promise<StoreRecoveryOptions> {
  return {
    directory: `${directory}/${identity.logName}`,
    keyBits,
    salt: Buffer.from(identity.logSalt, 'hex'),
    minEnd: await readMinLogEnd(disk, directory, identity),
    hasOlderIndex: identity.olderFormat !== undefined,
    indexBytesMax,
    openFilesMax,
    tables,
  };
}

/**
 * Commits the tables if they must be, and reopens them. It leaves the ballast alone, which the node needs in order to
 * delete objects from a full volume.
 */
async function commitBuild(
  deps: StoreDirectoryDeps,
  options: StoreRecoveryOptions,
  built: RecoveredStore,
  nodeId: NodeId,
): Promise<RecoveredStore> {
  const { directory } = options;
  const { state, builder, segments, end, corruptBodies } = built;
  if (builder?.needsCommit !== true || end.position === 0) return built;
  try {
    await builder.commit(segments, end, { ...options, nodeId });
  } catch (error) {
    await builder.fail(error);
  }
  await closeRecovered(built);
  const reopened = await recoverStore(deps, { ...options, hasOlderIndex: false });
  if (reopened.kind !== 'recovered' || reopened.builder !== null)
    throw new Error(`failed to read the new index in ${directory}`);
  reopened.state.node.lastBatchMs = state.node.lastBatchMs;
  return { ...reopened, corruptBodies };
}

/**
 * Runs the startup writes. If the volume is full, frees space by releasing ballast (space reservation) files one at a
 * time: first this node's, then those of stopped nodes in sibling directories.
 */
async function writeReclaimingBallast(
  { disk, log }: StoreDirectoryDeps,
  directory: string,
  write: () => Promise<void>,
): Promise<void> {
  const parent = directory.slice(0, directory.lastIndexOf('/'));
  const siblings = (await disk.list(parent)).map((name) => `${parent}/${name}`).filter((path) => path !== directory);
  for (const ballastDirectory of siblings) {
    try {
      return await retryWithBallast({ disk, log }, directory, write);
    } catch (error) {
      if (!isOutOfSpace(error)) throw error;
    }
    if (await removeUnusedBallast(disk, ballastDirectory))
      log.warn('Volume is full; released the space reserved for deletes in order to start', {
        directory: ballastDirectory,
      });
  }
  await retryWithBallast({ disk, log }, directory, write);
}

/** Returns false if there was no ballast file. */
export async function removeBallast(disk: Disk, directory: string): Promise<boolean> {
  if (!(await disk.list(directory)).includes(BALLAST_NAME)) return false;
  await disk.remove(getBallastPath(directory));
  return true;
}

/** Removes another node's ballast file, unless that node is running. */
async function removeUnusedBallast(disk: Disk, directory: string): Promise<boolean> {
  if (!(await disk.list(directory).catch((): string[] => [])).includes(BALLAST_NAME)) return false;
  const lock = await disk.lock(directory).catch(() => null);
  if (lock === null) return false;
  try {
    return await removeBallast(disk, directory);
  } finally {
    await lock.release();
  }
}

/**
 * What looks torn may be an acknowledged batch that was damaged afterwards, and a single node has no other copy. A full
 * volume must not prevent the start, because only a running node can free space.
 *
 * @returns What it has changed in the identity file. That must be durable before the truncation removes the evidence.
 */
async function keepTornTail(
  deps: StoreDirectoryDeps,
  { directory }: StoreDirectoryOptions,
  identity: Identity,
  recovered: RecoveredStore,
): Promise<Pick<Identity, 'hasTornWrite'>> {
  const { disk, log } = deps;
  try {
    const kept = await keepTornWrite(disk, directory, recovered);
    log.warn('Set aside an incomplete write at the end of the log, and the body files that it may refer to', kept);
  } catch (error) {
    if (!isOutOfSpace(error)) throw error;
    log.warn('No space to set aside an incomplete write at the end of the log', { directory });
  }
  const change = { hasTornWrite: true } as const;
  await writeReclaimingBallast(deps, directory, () => writeIdentity(disk, directory, { ...identity, ...change }));
  return change;
}

/** Removes leftover files and a torn tail, and makes the recovered tail durable. */
async function repairTail(
  { disk, log }: StoreDirectoryDeps,
  logDirectory: string,
  recovered: RecoveredStore,
): Promise<void> {
  const { segments, truncateTo, lastBatch, leftovers } = recovered;
  for (const path of leftovers) await removeIfExists(disk, path);
  const lastSegment = segments.last();
  if (lastSegment !== null && truncateTo !== null) {
    log.warn('Truncating a torn write at the end of the log', { segment: lastSegment.number, bytes: truncateTo });
    await lastSegment.file.truncate(truncateTo);
    await lastSegment.file.sync();
  }
  if (lastSegment !== null && lastBatch !== null)
    await lastSegment.file.writeDurably(lastBatch.offset, [lastBatch.bytes]);
  // The directory entry of the last segment may not be durable either.
  if (lastSegment !== null || leftovers.length > 0) await disk.syncDirectory(logDirectory);
}
