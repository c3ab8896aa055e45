/**
 * The identity file, `node.json`: one line of JSON followed by its CRC. It binds the data directory to a node name and
 * a key space size (`keyBits`), and stores the node ID, the boot count and the log checksum salt.
 *
 * The file is replaced atomically: write a temporary file, fsync, rename, fsync the directory. The temporary file is
 * preallocated after each write, so that startup needs no free space.
 *
 * A missing identity file is valid only if there is no log either. A missing log is valid only if `hasLog` is false.
 * Any other missing or unreadable state is corruption.
 *
 * Source: protocol#identities, protocol#log-recovery.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { isValidId, type NodeId } from '../../common/domain/ids.ts';
import { RESTORE_POINTS, type RestorePoint } from '../../common/domain/cluster/backup.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { getMinVersion } from '../../common/domain/cluster/protocol-versions.ts';
import { RESTORE_STAGES, type RestoreProgress } from '../../common/domain/cluster/restore.ts';
import { crc32 } from '../../common/encoding/crc32.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { openIfExists } from '../io/disk-errors.ts';
import { readWithRetry } from '../io/unreadable.ts';
import { isOlderCheckpoint } from '../maintenance/checkpoint-format.ts';
import { parseSegmentName } from '../log/log-format.ts';

/** The newest format version. It prevents a rollback, so a directory gets it only once a layout requires it. */
export const FORMAT_VERSION = 14;
/** The format version of any other directory. Nodes below protocol version 13 refuse it. */
export const UNGATED_FORMAT_VERSION = 13;
/** The first format version whose index is in tables. */
const INDEX_TABLES_FORMAT_VERSION = 12;
/** Written instead of those while `hasOlderObjects` is set. Every earlier release refuses it. */
const OLDER_OBJECTS_FORMAT_VERSION = 10;
/** The lowest `layoutFormat`, which is the format version that the layouts in the log need. */
const BASE_FORMAT_VERSION = 3;
/** Adds coded layouts, shard files and their pins. */
const CODED_FORMAT_VERSION = 4;
/** From here on, the format version is the layout's minimum protocol version, so an older release refuses to start. */
const FIRST_GATED_FORMAT_VERSION = 11;
/** Initial name of the log directory. It changes if the node gets a new ID after data loss (identity-renewal.ts). */
export const INITIAL_LOG_NAME = 'log';
const LOG_NAME_PATTERN = /^log(-[0-9a-f]{32})?$/;
const FILE_NAME = 'node.json';
const TEMP_FILE_NAME = 'node.json.tmp';
/** One file system block. The identity file exceeds this only if its address lists are very long. */
const TEMP_FILE_BYTES = 4096;
/** Read limit, far above any valid file size. */
const MAX_FILE_BYTES = 64 * 1024;

export interface Identity {
  /** The node name, `host:port`. */
  readonly name: string;
  readonly keyBits: number;
  readonly nodeId: NodeId;
  readonly bootCount: number;
  /** 8 bytes, hex encoded. */
  readonly logSalt: string;
  /** Name of the log subdirectory: `log`, or `log-<nodeId>` after the node has taken a new ID. */
  readonly logName: string;
  /** Whether the log has ever held durable data. If so, a log with no segments is corrupt. */
  readonly hasLog: boolean;
  /** Addresses of the members to contact after the node has taken a new ID. Otherwise empty. */
  readonly rejoinSeeds: readonly string[];
  /** Addresses of the members, because a damaged log may have lost the layouts. An old file may lack them. */
  readonly members?: readonly string[] | undefined;
  /** Set once the node has been the only member left of a larger cluster. */
  readonly hasShrunk?: true | undefined;
  /** Set before the log first holds a coded layout, which an older release would mistake for corruption. */
  readonly isCoded?: true;
  /** Likewise, set before the log first holds a layout with this minimum version. */
  readonly minVersion?: number;
  /**
   * The format version of a directory with checkpoint files, until its index has been converted. The old release
   * can still open the directory, and any tables in it are ignored.
   */
  readonly olderFormat?: number | undefined;
  /** Set while the registers may hold the legacy object model (formats 1 and 2). */
  readonly hasOlderObjects?: true | undefined;
  /** Set from a torn write until the inventory has set aside the files that the write may refer to. */
  readonly hasTornWrite?: true | undefined;
  /** The log position at the last clean shutdown. A shorter log is corrupt. */
  readonly logEnd?: number | undefined;
  /** Set while a restore from snapshots is unfinished. */
  readonly restore?: RestoreProgress | undefined;
  /** Set once the log is known to be rolled back (R16), to the value that --restore had then, or ''. */
  readonly rolledBackAfter?: string | undefined;
  /**
   * Set during a backup, with the file ID of its label, by which a start tells the original from a copy. In a copy that
   * is being restored, it stays until the other members cannot need this one's `restorePoint`.
   */
  readonly backup?:
    | { readonly id: string; readonly labelFileId?: string; readonly restorePoint?: RestorePoint }
    | undefined;
  /** Set while a node runs, to the file ID of `origin`, by which a start recognizes a plain copy (copy-check.ts). */
  readonly originId?: string | undefined;
  /** Set by the salvage of a plain copy of all members. It stands in for --restore. */
  readonly restoreId?: string | undefined;
  /** When the last good backup began, in Unix milliseconds. */
  readonly lastBackupMs?: number | undefined;
}

export type IdentityOutcome =
  | { readonly kind: 'identity'; readonly identity: Identity; readonly format: number }
  | { readonly kind: 'missing' }
  | { readonly kind: 'unsupported-version'; readonly version: number }
  | { readonly kind: 'corrupt'; readonly file: string; readonly detail: string };

export type DirectoryFormat = Pick<Identity, 'isCoded' | 'minVersion'>;
export type OlderFormat = Pick<Identity, 'olderFormat' | 'hasOlderObjects'>;

/** Returns the format that a directory of format `current` needs in order to hold `layout`. It never decreases. */
export function raiseFormat(current: DirectoryFormat, layout?: Layout | null): DirectoryFormat {
  const minVersion = Math.max(getMinVersion(current), getMinVersion(layout));
  return {
    ...((current.isCoded ?? layout?.code) && { isCoded: true }),
    ...(minVersion >= FIRST_GATED_FORMAT_VERSION && { minVersion }),
  };
}

export async function hasIdentityFile(disk: Disk, directory: string): Promise<boolean> {
  return (await disk.list(directory)).includes(FILE_NAME);
}

/** Like `hasIdentityFile`, but avoids a listing, which would update the directory's access time and wake the drive. */
export function isIdentityPresent(disk: Disk, directory: string): Promise<boolean> {
  return disk.getFileId(getIdentityPath(directory)).then(
    () => true,
    () => hasIdentityFile(disk, directory),
  );
}

/** Returns the names of the log directories that hold any part of a log, whether or not the identity names them. */
export async function listLogs(disk: Disk, directory: string): Promise<readonly string[]> {
  const logs: string[] = [];
  for (const name of await disk.list(directory)) {
    const files = LOG_NAME_PATTERN.test(name) ? await disk.list(`${directory}/${name}`) : [];
    if (files.some((file) => parseSegmentName(file) !== null || isOlderCheckpoint(file))) logs.push(name);
  }
  return logs;
}

export async function readIdentity(disk: Disk, directory: string): Promise<IdentityOutcome> {
  if (!(await hasIdentityFile(disk, directory))) return { kind: 'missing' };
  return await readExistingIdentity(disk, directory);
}

/** Updates no access time, so it can be polled. Disk errors propagate, including ENOENT. */
export async function readExistingIdentity(disk: Disk, directory: string): Promise<IdentityOutcome> {
  const outcome = parseIdentity((await readIdentityBytes(disk, directory)).toString('utf8'));
  return outcome.kind === 'corrupt' ? { ...outcome, file: getIdentityPath(directory) } : outcome;
}

/**
 * Tells a file that is missing from a drive that is. Only the former is evidence of lost data.
 *
 * @throws DhtError DHT_ERR_DISK_FAILED if the directory of a running node has neither its identity file nor a log.
 */
export async function assertDirectoryPresent(disk: Disk, directory: string): Promise<void> {
  if ((await disk.list(directory)).some((name) => name === FILE_NAME || LOG_NAME_PATTERN.test(name))) return;
  throw new DhtError('DHT_ERR_DISK_FAILED', 'it has disappeared. If its drive was unmounted or renamed, put it back');
}

export function getIdentityPath(directory: string): string {
  return `${directory}/${FILE_NAME}`;
}

export function getIdentityTempPath(directory: string): string {
  return `${directory}/${TEMP_FILE_NAME}`;
}

/** Returns no bytes if the file's sector is unreadable. */
export async function readIdentityBytes(disk: Disk, directory: string): Promise<Buffer> {
  const file = await disk.open(getIdentityPath(directory), 'read', { keepsAccessTime: true });
  return (await readWithRetry(() => file.read(0, MAX_FILE_BYTES)).finally(() => file.close())) ?? Buffer.alloc(0);
}

export async function writeIdentity(disk: Disk, directory: string, identity: Identity): Promise<void> {
  const tempPath = getIdentityTempPath(directory);
  await overwrite(disk, tempPath, Buffer.from(formatIdentity(identity)));
  await disk.rename(tempPath, `${directory}/${FILE_NAME}`);
  await disk.syncDirectory(directory);
  await preallocateTempFile(disk, directory).catch(() => undefined);
}

/** Preallocates the temporary file, using the space freed by the replaced identity file. */
async function preallocateTempFile(disk: Disk, directory: string): Promise<void> {
  await overwrite(disk, getIdentityTempPath(directory), Buffer.alloc(TEMP_FILE_BYTES, ' '));
  await disk.syncDirectory(directory);
}

async function overwrite(disk: Disk, path: string, bytes: Buffer): Promise<void> {
  const file = (await openIfExists(disk, path, 'update')) ?? (await disk.open(path, 'create'));
  try {
    await file.write(0, [bytes]);
    await file.truncate(bytes.length);
    await file.sync();
  } finally {
    await file.close();
  }
}

export function formatIdentity(identity: Identity): string {
  const { name, keyBits, nodeId, bootCount, logSalt, logName, hasLog, rejoinSeeds } = identity;
  const line = JSON.stringify({
    ...encodeFormat(identity),
    hasTornWrite: identity.hasTornWrite,
    ...(identity.minVersion !== undefined && { isCoded: identity.isCoded }),
    name,
    keyBits,
    nodeId,
    boot: bootCount,
    logSalt,
    ...(hasLog && { hasLog }),
    members: identity.members,
    hasShrunk: identity.hasShrunk,
    logEnd: identity.logEnd,
    restore: identity.restore,
    rolledBackAfter: identity.rolledBackAfter,
    backup: identity.backup,
    lastBackupMs: identity.lastBackupMs,
    originId: identity.originId,
    restoreId: identity.restoreId,
    ...(logName === INITIAL_LOG_NAME ? {} : { logName, rejoin: rejoinSeeds }),
  });
  return `${line}\ncrc32 ${computeChecksum(line)}\n`;
}

function encodeFormat({ olderFormat, hasOlderObjects, minVersion, isCoded }: Identity): object {
  // In these formats, `legacyFormat` is 1 or 2 until the objects are migrated. Both values mean the same.
  if (olderFormat !== undefined) return { format: olderFormat, ...(hasOlderObjects && { legacyFormat: 2 }) };
  return {
    format: hasOlderObjects ? OLDER_OBJECTS_FORMAT_VERSION : Math.max(UNGATED_FORMAT_VERSION, minVersion ?? 0),
    layoutFormat: minVersion ?? (isCoded ? CODED_FORMAT_VERSION : BASE_FORMAT_VERSION),
  };
}

function computeChecksum(line: string): string {
  return crc32(Buffer.from(line)).toString(16).padStart(8, '0');
}

export function parseIdentity(text: string): IdentityOutcome {
  const toCorruption = (detail: string): IdentityOutcome => ({ kind: 'corrupt', file: FILE_NAME, detail });
  const [line = '', crcLine] = text.split('\n');
  let value: unknown;
  try {
    value = JSON.parse(line);
  } catch {
    return toCorruption('invalid JSON');
  }
  if (typeof value !== 'object' || value === null) return toCorruption('not a JSON object');
  const {
    format,
    name,
    keyBits,
    nodeId,
    boot: bootCount,
    logSalt,
    logName = INITIAL_LOG_NAME,
    hasLog = false,
    rejoin: rejoinSeeds = [],
    members,
    hasShrunk,
    hasTornWrite,
    logEnd,
    restore,
    rolledBackAfter,
    backup,
    lastBackupMs,
    originId,
    restoreId,
  } = value as Record<string, unknown>;
  // Check the version first, because a newer format may use a different checksum.
  if (typeof format === 'number' && !isKnownFormat(format)) return { kind: 'unsupported-version', version: format };
  if (crcLine !== `crc32 ${computeChecksum(line)}`) return toCorruption('checksum mismatch');
  if (typeof format !== 'number') return toCorruption('missing or invalid field');
  if (
    typeof name !== 'string' ||
    typeof keyBits !== 'number' ||
    typeof nodeId !== 'string' ||
    !isValidId(nodeId) ||
    typeof bootCount !== 'number' ||
    !Number.isSafeInteger(bootCount) ||
    typeof logSalt !== 'string' ||
    !/^[0-9a-f]{16}$/.test(logSalt) ||
    typeof logName !== 'string' ||
    !LOG_NAME_PATTERN.test(logName) ||
    typeof hasLog !== 'boolean' ||
    (logEnd !== undefined && typeof logEnd !== 'number') ||
    (restore !== undefined && !isRestoreProgress(restore)) ||
    (rolledBackAfter !== undefined && typeof rolledBackAfter !== 'string') ||
    (members !== undefined && !isAddressList(members)) ||
    !isAddressList(rejoinSeeds)
  ) {
    return toCorruption('missing or invalid field');
  }
  return {
    kind: 'identity',
    format,
    identity: {
      name,
      keyBits,
      nodeId: nodeId as NodeId,
      bootCount,
      logSalt,
      logName,
      hasLog,
      rejoinSeeds,
      ...parseFormat(format, value as Record<string, unknown>),
      ...(members !== undefined && { members }),
      ...(hasTornWrite === true && { hasTornWrite }),
      ...(hasShrunk === true && { hasShrunk }),
      ...(logEnd !== undefined && { logEnd }),
      ...(restore !== undefined && { restore }),
      ...(rolledBackAfter !== undefined && { rolledBackAfter }),
      ...(isBackup(backup) && { backup }),
      ...(typeof lastBackupMs === 'number' && { lastBackupMs }),
      ...(typeof originId === 'string' && { originId }),
      ...(typeof restoreId === 'string' && { restoreId }),
    },
  };
}

function isKnownFormat(format: number): boolean {
  return format <= CODED_FORMAT_VERSION || (format >= OLDER_OBJECTS_FORMAT_VERSION && format <= FORMAT_VERSION);
}

function parseFormat(
  format: number,
  { isCoded, layoutFormat: stored, legacyFormat }: Record<string, unknown>,
): DirectoryFormat & OlderFormat {
  const layoutFormat = typeof stored === 'number' ? stored : format;
  const isMigrating = format === OLDER_OBJECTS_FORMAT_VERSION;
  return {
    ...((layoutFormat === CODED_FORMAT_VERSION || isCoded === true) && { isCoded: true }),
    ...(layoutFormat >= FIRST_GATED_FORMAT_VERSION && { minVersion: layoutFormat }),
    ...(format < INDEX_TABLES_FORMAT_VERSION && !isMigrating && { olderFormat: format }),
    ...((format < BASE_FORMAT_VERSION || legacyFormat !== undefined || isMigrating) && { hasOlderObjects: true }),
  };
}

function isAddressList(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((address) => typeof address === 'string');
}

function isBackup(value: unknown): value is NonNullable<Identity['backup']> {
  const { id, restorePoint } = (value ?? {}) as Record<string, unknown>;
  return typeof id === 'string' && [undefined, ...RESTORE_POINTS].some((known) => known === restorePoint);
}

function isRestoreProgress(value: unknown): value is RestoreProgress {
  const { id, stage, lastWriteMs } = (value ?? {}) as Record<string, unknown>;
  return typeof id === 'string' && typeof lastWriteMs === 'number' && RESTORE_STAGES.some((known) => known === stage);
}
