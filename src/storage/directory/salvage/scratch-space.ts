/** The temporary directory in which a read-only store builds an index that does not fit in its memtables. */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { Disk } from '../../../common/ports/disk.ts';

export interface ScratchSpace {
  readonly disk: Disk;
  /** Must exist. */
  readonly parent: string;
  /** Exclusive to one store. Created on demand. */
  readonly directory: string;
}

export class ScratchFullError extends DhtError {
  constructor({ parent }: ScratchSpace) {
    super(
      'DHT_ERR_DISK_FULL',
      `${parent} has too little free space for a temporary index, which takes about 600 bytes per key. Free some ` +
        'space or, for an export or a dry run, set TMPDIR to a larger volume',
    );
  }
}

/** Never rejects, because the directory may not exist, and a leftover is harmless. */
export async function removeScratch({ disk, directory }: Pick<ScratchSpace, 'disk' | 'directory'>): Promise<void> {
  for (const path of (await disk.list(directory).catch(() => [])).map((name) => `${directory}/${name}`))
    await disk.remove(path).catch(() => removeScratch({ disk, directory: path }));
  await disk.removeDirectory(directory).catch(() => undefined);
}
