/**
 * A data directory that the engine of release 0.5.0 wrote, and what that engine read from it. It has inline bodies,
 * files, shards, pins, staged bodies, promises, tombstones, purges, work, long names and compacted segments. Both
 * checkpoints were written during changes. Between them, the last bodies of segment 1 were replaced, deleted and
 * dropped. The log after them discards a token range.
 */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { brotliDecompressSync } from 'node:zlib';
import { expect } from '@jest/globals';
import type { LocalStore, LocalStoreOptions } from '../../../src/storage/local-store.ts';
import type { SimDisk } from '../../simulation/harness/sim-disk.ts';
import { SHARD_OPTIONS } from './shard-fixture.ts';
import { dumpStore, type StagedBody } from './store-dump.ts';
import { createSmallLogOptions, DIRECTORY, tokenRange } from './store-fixture.ts';

/** Maps relative file paths to hex contents. */
export type HexFiles = Readonly<Record<string, string>>;

interface LegacyDirectory {
  readonly files: HexFiles;
  readonly contents: Record<string, unknown>;
}

const FIXTURE = path.join(import.meta.dirname, '../golden/directory-0.5.0.json.br');

/** `resumed` is `killed` after a restart of release 0.5.0 and further changes. */
export const LEGACY = JSON.parse(brotliDecompressSync(readFileSync(FIXTURE)).toString()) as {
  readonly staged: readonly StagedBody[];
  readonly killed: LegacyDirectory;
  readonly resumed: LegacyDirectory;
};

/** Makes the conversion flush and merge. */
export const LEGACY_OPTIONS: Partial<LocalStoreOptions> = {
  ...createSmallLogOptions(Infinity),
  ...SHARD_OPTIONS,
  indexBytesMax: 48 * 1024,
  tables: { blockBytes: 1024, fileBytes: 64 * 1024, mergeWidth: 2 },
};

export function restoreFiles(disk: SimDisk, files: HexFiles, directories = [DIRECTORY]): SimDisk {
  const entries = directories.flatMap((directory) =>
    Object.entries(files).map(([name, hex]) => [`${directory}/${name}`, Buffer.from(hex, 'hex')] as const),
  );
  disk.restore({ directories: [], files: entries });
  for (const [file] of entries) disk.makeDirectory(path.dirname(file));
  return disk;
}

export function readFiles(disk: SimDisk, pattern: RegExp): HexFiles {
  const files = [...disk.snapshot()].filter(([file]) => pattern.test(file));
  return Object.fromEntries(files.map(([file, bytes]) => [file.slice(DIRECTORY.length + 1), bytes.toString('hex')]));
}

export async function expectLegacyContents(store: LocalStore, { contents } = LEGACY.killed): Promise<void> {
  const dump = await dumpStore(store, LEGACY.staged);
  const digests = [...(await store.digests([tokenRange(0, 0)], null))];
  const pins = Array.from(store.listPins(), ({ bodyId }) => bodyId).sort();
  expect(JSON.parse(JSON.stringify({ dump, digests, pins }))).toMatchObject(contents);
}
