/** The location of the index tables, and the division of their memory. */
import type { Disk } from '../../common/ports/disk.ts';
import { TABLE_TUNING, type TableSetOptions, type TableTuning } from '../tables/table-set.ts';

export interface IndexTuning {
  /** Memory for the block cache and the memtables. It does not limit the number of keys. */
  readonly indexBytesMax: number;
  /** The files that the index, and the log, may each keep open between reads. */
  readonly openFilesMax?: number | undefined;
  /** Test only: makes a small store flush and merge. */
  readonly tables?: TableTuning | undefined;
}

const INDEX_NAME = 'index';
/** Bounds the records that a start replays: about 150,000 new keys. */
const MAX_MEMTABLE_BYTES = 32 * 1024 * 1024;
const MEMTABLE_FRACTION = 1 / 8;

/** Returns the size at which the memtables are flushed. The next ones fill meanwhile. */
export function getMemtableLimit({ indexBytesMax }: IndexTuning): number {
  return Math.min(MAX_MEMTABLE_BYTES, indexBytesMax * MEMTABLE_FRACTION);
}

/** Returns the base path of the tables' directories. */
export function getIndexDirectory(parent: string): string {
  return `${parent}/${INDEX_NAME}`;
}

/** Returns the paths of the directories that hold copies of the tables. */
export async function listIndexDirectories(disk: Disk, parent: string): Promise<string[]> {
  return (await disk.list(parent)).filter((name) => name.startsWith(INDEX_NAME)).map((name) => `${parent}/${name}`);
}

/** @param parent - The log directory, or scratch space. */
export function buildTableOptions(parent: string, salt: Buffer, tuning: IndexTuning): TableSetOptions {
  return {
    ...(tuning.tables ?? TABLE_TUNING),
    directory: getIndexDirectory(parent),
    salt,
    openFilesMax: tuning.openFilesMax,
    cacheBytes: tuning.indexBytesMax - 2 * getMemtableLimit(tuning),
    // By key, and by name.
    tables: [{ hasFilter: true }, { hasFilter: false }],
  };
}
