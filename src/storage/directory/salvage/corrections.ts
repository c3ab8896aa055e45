/** Finds the damaged bytes of a data directory whose original values the checksums determine (protocol#salvage). */
import type { Disk, DiskFile } from '../../../common/ports/disk.ts';
import { correctBit, findBodyDigest, type Correction } from '../../log/damaged-batch.ts';
import type { Segment } from '../../log/log-segments.ts';
import { getIdentityPath, parseIdentity, readIdentityBytes } from '../identity-file.ts';
import { openSegments, type LogLocation } from './segment-scan.ts';

/** By file path. */
export type Corrections = Map<string, Correction[]>;

export async function findIdentityCorrection(disk: Disk, directory: string, corrections: Corrections): Promise<void> {
  const bytes = Buffer.from(await readIdentityBytes(disk, directory));
  const isValid = (candidate: Buffer): boolean => parseIdentity(candidate.toString('utf8')).kind === 'identity';
  const correction = isValid(bytes) ? null : correctBit(bytes, isValid);
  if (correction !== null) corrections.set(getIdentityPath(directory), [correction]);
}

/**
 * Reads the whole log. `onSegment` is called with the path of each segment.
 *
 * @returns The runs of adjacent batches in each segment. A file's size says less, because it is preallocated, and a
 *   copy of an active segment can have those zeros even in the middle.
 */
export async function findLogCorrections(
  disk: Disk,
  log: LogLocation,
  corrections: Corrections,
  onSegment: (path: string) => void,
): Promise<Segment[]> {
  const written: Segment[] = [];
  const add = (path: string, { offset, byte }: Correction, base: number): void => {
    corrections.set(path, [...(corrections.get(path) ?? []), { offset: base + offset, byte }]);
  };
  const unconfirmed: { path: string; correction: Correction & { digests: readonly string[] }; base: number }[] = [];
  for await (const segment of openSegments(disk, log)) {
    const { path, number } = segment;
    let { position } = segment;
    let end = position;
    onSegment(path);
    try {
      for await (const batch of segment.readBatches(0)) {
        if (position !== null && batch.position !== end) {
          written.push({ number, position, end });
          position = batch.position;
        }
        end = batch.end;
        for (const correction of batch.corrections) add(path, correction, batch.payloadAt);
        for (const correction of batch.bodyCorrections) unconfirmed.push({ path, correction, base: batch.payloadAt });
        for (const { record } of batch.records) {
          const index = unconfirmed.findIndex(({ correction }) =>
            correction.digests.includes(findBodyDigest(record) ?? ''),
          );
          for (const body of index < 0 ? [] : unconfirmed.splice(index, 1)) add(body.path, body.correction, body.base);
        }
      }
      for (const correction of segment.headerCorrections) add(path, correction, 0);
    } finally {
      await segment.file.close();
    }
    if (position !== null) written.push({ number, position, end });
  }
  return written;
}

/** Returns a view of the disk that rejects every write, and whose reads include the corrections. */
export function toReadOnlyDisk(disk: Disk, corrections: Corrections): Disk {
  const reject = (): Promise<never> => Promise.reject(new Error('the data directory is opened read-only'));
  const wrap = (path: string, file: DiskFile): DiskFile => ({
    read: async (position, length) => {
      const stored = await file.read(position, length);
      const bytes = corrections.has(path) ? Buffer.from(stored) : stored;
      for (const { offset, byte } of corrections.get(path) ?? [])
        if (offset >= position && offset < position + bytes.length) bytes[offset - position] = byte;
      return bytes;
    },
    size: () => file.size(),
    close: () => file.close(),
    write: reject,
    writeDurably: reject,
    sync: reject,
    truncate: reject,
  });
  return {
    list: (path) => disk.list(path),
    // Recovery opens log segments for update, because a node later appends to them.
    open: async (path, mode) => (mode === 'create' ? reject() : wrap(path, await disk.open(path, 'read'))),
    readFile: reject,
    getFileId: (path, scope) => disk.getFileId(path, scope),
    getSpace: (path) => disk.getSpace(path),
    makeDirectory: reject,
    rename: reject,
    link: reject,
    remove: reject,
    removeDirectory: reject,
    syncDirectory: reject,
    lock: reject,
  };
}
