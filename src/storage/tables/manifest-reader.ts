/** Reads both manifests and selects the newest. */
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import { readWithRetry } from '../io/unreadable.ts';
import { NO_BYTES } from './key-buffer.ts';
import { decodeTableManifest, type TableManifest } from './manifest-format.ts';
import { MANIFEST_NAMES, readCopy } from './table-directory.ts';
import type { OpenFailure, TableSetOptions } from './table-types.ts';
import { isDenied, type TwinDirectories } from './twin-directories.ts';

const SECTOR_BYTES = 4096;
/** Far above the manifest of any real index. A larger file is damaged, and may not fit in a buffer. */
const MAX_MANIFEST_BYTES = 256 * 1024 * 1024;

export interface FoundManifest {
  readonly kind: 'found';
  readonly manifest: TableManifest;
  readonly areCopiesEqual: boolean;
  /** File names. Excludes a missing or older copy, which a crash during a commit can leave. */
  readonly damagedCopies: readonly string[];
}

/** Returns zeros for unreadable sectors. */
async function readSectors(file: DiskFile): Promise<Buffer> {
  const size = await file.size();
  if (size > MAX_MANIFEST_BYTES) return NO_BYTES;
  const whole = await readWithRetry(() => file.read(0, size));
  if (whole !== null) return whole;
  const bytes = Buffer.alloc(size);
  for (let at = 0; at < size; at += SECTOR_BYTES)
    (await readWithRetry(() => file.read(at, SECTOR_BYTES)))?.copy(bytes, at);
  return bytes;
}

/** Returns null for a missing copy. */
export async function readManifestCopies(disk: Disk, folders: TwinDirectories): Promise<(Buffer | null)[]> {
  const copies = [];
  for (const name of MANIFEST_NAMES) {
    const bytes = await readCopy(folders, name, async (path) => {
      const file = await disk.open(path, 'read');
      return await readSectors(file).finally(() => file.close());
    });
    copies.push(bytes === 'absent' ? null : (bytes ?? NO_BYTES));
  }
  return copies;
}

/** Scans the directories first. */
export async function findTableManifest(
  disk: Disk,
  folders: TwinDirectories,
  { directory, salt, tables }: TableSetOptions,
): Promise<FoundManifest | OpenFailure> {
  await folders.scan();
  const copies = await readManifestCopies(disk, folders);
  if (copies.every((copy) => copy === null)) {
    if (folders.scanErrors.length === 0) return { kind: 'missing' };
    for (const error of folders.scanErrors) if (isDenied(error)) throw error;
  }
  const [a, b] = copies.map((copy) => copy ?? NO_BYTES) as [Buffer, Buffer];
  const areCopiesEqual = a.equals(b);
  let manifest: TableManifest | null = null;
  for (const decoded of [decodeTableManifest(a, b, salt), areCopiesEqual ? null : decodeTableManifest(b, a, salt)]) {
    if (decoded?.kind === 'unsupported-version') return decoded;
    if (decoded !== null && decoded.manifest.generation > (manifest?.generation ?? 0)) manifest = decoded.manifest;
  }
  if (manifest?.tables.length !== tables.length) {
    const detail = 'neither copy of the index manifest is valid';
    return { kind: 'corrupt', file: `${directory}/${MANIFEST_NAMES[0]}`, offset: 0, detail };
  }
  const isDamaged = (copy: Buffer | null): boolean =>
    copy !== null && decodeTableManifest(copy, NO_BYTES, salt) === null;
  const damagedCopies = MANIFEST_NAMES.filter((_, i) => !areCopiesEqual && isDamaged(copies[i] ?? null));
  return { kind: 'found', manifest, areCopiesEqual, damagedCopies };
}
