/**
 * The file `backup-<ID>`, which exists while a backup is running. It describes the store at the start of the backup:
 * the index manifest of that time, and the log up to its durable end. It counts only if the identity file names it,
 * because a copy may keep the files of earlier backups.
 *
 *   fields | crc 4
 *
 * Source: protocol#backup.
 */
import { isDeepStrictEqual } from 'node:util';
import { MAX_BACKUP_ID_LENGTH } from '../../common/domain/cluster/backup.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import * as codec from '../../common/encoding/field-codecs.ts';
import { readLayout, writeLayout } from '../../common/encoding/layout-encoding.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Identity } from '../directory/identity-file.ts';
import { getIndexDirectory } from '../index/index-tables.ts';
import { readCheckedFile, writeCheckedFile } from '../io/checked-file.ts';
import { measureFile, removeIfExists } from '../io/disk-errors.ts';
import { formatSegmentName, SEGMENT_HEADER_BYTES } from '../log/log-format.ts';
import type { LogRecord } from '../log/log-record.ts';
import { listIncompleteFiles } from '../tables/manifest-copies.ts';

const LABEL_PREFIX = 'backup-';
const UNLIMITED = 0xffffffff;

const labelCodec = codec.struct({
  id: codec.text(MAX_BACKUP_ID_LENGTH),
  beganAtMs: codec.u64,
  position: codec.u64,
  sequence: codec.u64,
  segments: codec.list(codec.struct({ number: codec.u32, position: codec.u64, end: codec.u64 }), UNLIMITED, 1),
  /** Null before the first checkpoint. */
  manifest: codec.optional(codec.blob),
  /** What `listMissingFiles` returned for the original. */
  damagedFiles: codec.list(codec.text(), UNLIMITED, 1),
  layout: { write: writeLayout, read: readLayout },
});
export type BackupLabel = codec.ValueOf<typeof labelCodec>;

/**
 * Logged once the label is gone. A labeled directory that has it is a copy that was restored over its original, whose
 * later segments can continue the copied ones. No layout has this epoch.
 */
export const END_OF_BACKUP = { kind: 'caught-up', epoch: 0, rangeEnds: [] } as const satisfies LogRecord;

/** Whether two layouts have the same members and replicas. Other changes, as of the voters, do not affect a backup. */
export function hasSamePlacement(a: Layout, b: Layout | null): boolean {
  const describe = ({ members, ranges, code }: Layout): unknown[] => [
    members.map(({ nodeId }) => nodeId),
    ranges,
    code,
  ];
  return b !== null && isDeepStrictEqual(describe(a), describe(b));
}

export function getLabelPath(directory: string, id: string): string {
  return `${directory}/${LABEL_PREFIX}${id}`;
}

/** Resolves with the label's file ID once it is durable. Disk errors propagate. */
export async function writeLabel(disk: Disk, directory: string, label: BackupLabel): Promise<string> {
  const path = getLabelPath(directory, label.id);
  const writer = new BinaryWriter();
  labelCodec.write(writer, label);
  await writeCheckedFile(disk, path, writer);
  await disk.syncDirectory(directory);
  return await disk.getFileId(path, 'image');
}

/** Returns null if the label is missing, unreadable or corrupt. */
export async function readLabel(disk: Disk, directory: string, id: string): Promise<BackupLabel | null> {
  const reader = await readCheckedFile(disk, getLabelPath(directory, id));
  return reader && labelCodec.read(reader);
}

/** Disk errors propagate. */
export async function removeLabels(disk: Disk, directory: string): Promise<void> {
  const names = (await disk.list(directory)).filter((name) => name.startsWith(LABEL_PREFIX));
  for (const name of names) await removeIfExists(disk, `${directory}/${name}`);
  if (names.length > 0) await disk.syncDirectory(directory);
}

/** Returns the segments and index files that are missing or too short, relative to the data directory. */
export async function listMissingFiles(
  disk: Disk,
  directory: string,
  { logName, logSalt }: Identity,
  { segments, manifest }: Pick<BackupLabel, 'segments' | 'manifest'>,
): Promise<string[]> {
  const logDirectory = `${directory}/${logName}`;
  const paths = await listIncompleteFiles(disk, getIndexDirectory(logDirectory), manifest, Buffer.from(logSalt, 'hex'));
  for (const { number, position, end } of segments) {
    const path = `${logDirectory}/${formatSegmentName(number)}`;
    if ((await measureFile(disk, path)) < SEGMENT_HEADER_BYTES + end - position) paths.push(path);
  }
  return paths.map((path) => path.slice(directory.length + 1));
}
