/** Sequential writes of new files. */
import type { DiskFile } from '../../common/ports/disk.ts';
import { awaitAll, type TableDirectory } from './table-directory.ts';

/** Bounds the dirty pages, behind which an fsync of the log could wait. */
const SYNC_INTERVAL_BYTES = 8 * 1024 * 1024;

export type AppendBytes = (bytes: Buffer) => Promise<void>;

/**
 * Writes what `produce` appends to each of the named files, which the first append creates. On success their contents
 * are durable, but not yet their names. On failure the caller removes them.
 */
export async function writeCopies<T>(
  directory: TableDirectory,
  names: readonly string[],
  produce: (append: AppendBytes) => Promise<T>,
): Promise<T> {
  const files: DiskFile[] = [];
  let position = 0;
  let syncedBytes = 0;
  // One after the other, so that the second inode can be placed apart from the first.
  const create = async (): Promise<void> => {
    for (const name of names) files.push(await directory.modify(() => directory.folders.create(name)));
  };
  const sync = async (): Promise<void> => {
    await awaitAll(files.map((file) => directory.modify(() => file.sync())));
    syncedBytes = position;
  };
  try {
    const result = await produce(async (bytes) => {
      if (files.length === 0) await create();
      if (position - syncedBytes >= SYNC_INTERVAL_BYTES) await sync();
      await awaitAll(files.map((file) => directory.modify(() => file.write(position, [bytes]))));
      position += bytes.length;
      directory.counters.writtenBytes += files.length * bytes.length;
    });
    await sync();
    return result;
  } finally {
    await Promise.allSettled(files.map((file) => file.close()));
  }
}
