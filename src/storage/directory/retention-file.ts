/**
 * The file `retention`, which says what the store keeps for plain copies (copy-retention.ts). Its name is fixed, so
 * every copy has some version of it.
 *
 * Source: protocol#plain-copies.
 */
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import * as codec from '../../common/encoding/field-codecs.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { getIndexDirectory } from '../index/index-tables.ts';
import { readCheckedFile, writeCheckedFile } from '../io/checked-file.ts';
import { removeIfExists } from '../io/disk-errors.ts';
import { listIncompleteFiles } from '../tables/manifest-copies.ts';

/** The log directory and its salt. */
export interface LogFiles {
  readonly directory: string;
  readonly salt: Buffer;
}

const UNLIMITED = 0xffffffff;

/** A checkpoint whose index files are kept. Times are in Unix milliseconds. */
const anchorCodec = codec.struct({
  atMs: codec.u64,
  position: codec.u64,
  /** The segment in which the checkpoint lies. */
  segment: codec.u32,
  /** Null before the first checkpoint. */
  manifest: codec.optional(codec.blob),
});
export type Anchor = codec.ValueOf<typeof anchorCodec>;

const retentionCodec = codec.struct({
  /** Oldest first. */
  anchors: codec.list(anchorCodec, UNLIMITED, 1),
  /** When compaction last moved an object out of each segment. */
  moves: codec.list(codec.struct({ segment: codec.u32, atMs: codec.u64 }), UNLIMITED, 1),
  /** When a file was last released early, or 0. */
  releasedAtMs: codec.u64,
});
export type Retention = codec.ValueOf<typeof retentionCodec>;

/** Omits the anchors that lack a file. A missing or corrupt file counts as empty. */
export async function readRetention(disk: Disk, { directory, salt }: LogFiles): Promise<Retention> {
  const reader = await readCheckedFile(disk, `${directory}/retention`, salt);
  if (reader === null) return { anchors: [], moves: [], releasedAtMs: 0 };
  const stored = retentionCodec.read(reader);
  const anchors = [];
  for (const anchor of stored.anchors) {
    const missing = await listIncompleteFiles(disk, getIndexDirectory(directory), anchor.manifest, salt);
    if (missing.length === 0) anchors.push(anchor);
  }
  return { ...stored, anchors };
}

/** Disk errors propagate. */
export async function writeRetention(disk: Disk, log: LogFiles, retention: Retention): Promise<void> {
  const writer = new BinaryWriter();
  retentionCodec.write(writer, retention);
  await disk.rename(await writeReplacement(disk, log, writer), `${log.directory}/retention`);
  await disk.syncDirectory(log.directory);
}

/** Returns the path of a temporary file, for the caller to rename. Calls must not overlap. */
export async function writeReplacement(disk: Disk, log: LogFiles, fields: BinaryWriter): Promise<string> {
  const path = `${log.directory}/retention.tmp`;
  await removeIfExists(disk, path);
  await writeCheckedFile(disk, path, fields, log.salt);
  return path;
}
