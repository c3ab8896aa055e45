/** Reads both manifests and selects the newest. */
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import { withFile } from '../io/disk-errors.ts';
import { readWithRetry } from '../io/unreadable.ts';
import { NO_BYTES } from './key-buffer.ts';
import { decodeTableManifest, type TableManifest } from './manifest-format.ts';
import { MANIFEST_NAMES } from './table-directory.ts';
import type { OpenFailure, TableSetOptions } from './table-types.ts';

const SECTOR_BYTES = 4096;

export interface FoundManifest {
  readonly kind: 'found';
  readonly manifest: TableManifest;
  readonly areCopiesEqual: boolean;
  /** Excludes a missing or older copy, which a crash during a commit can leave. */
  readonly hasDamagedCopy: boolean;
}

/** Returns zeros for unreadable sectors. */
async function readSectors(file: DiskFile): Promise<Buffer> {
  const size = await file.size();
  const whole = await readWithRetry(() => file.read(0, size));
  if (whole !== null) return whole;
  const bytes = Buffer.alloc(size);
  for (let at = 0; at < size; at += SECTOR_BYTES)
    (await readWithRetry(() => file.read(at, SECTOR_BYTES)))?.copy(bytes, at);
  return bytes;
}

/** Returns null for a missing copy. */
export async function readManifestCopies(disk: Disk, directory: string): Promise<(Buffer | null)[]> {
  const copies = [];
  for (const name of MANIFEST_NAMES) {
    const read = await readWithRetry(async () => ({
      bytes: await withFile(disk, `${directory}/${name}`, readSectors),
    }));
    copies.push(read === null ? NO_BYTES : read.bytes);
  }
  return copies;
}

export async function findTableManifest(
  disk: Disk,
  { directory, salt, tables }: TableSetOptions,
): Promise<FoundManifest | OpenFailure> {
  const copies = await readManifestCopies(disk, directory);
  if (copies.every((copy) => copy === null)) return { kind: 'missing' };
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
  return { kind: 'found', manifest, areCopiesEqual, hasDamagedCopy: !areCopiesEqual && copies.some(isDamaged) };
}
