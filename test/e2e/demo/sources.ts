/**
 * Test data: local files of up to 100 MiB, and one very large body that is generated from a seed while it is streamed.
 */
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import path from 'node:path';
import { Readable } from 'node:stream';

/** The server stores bodies up to this size inline in its log, and larger ones in separate files. */
const MAX_INLINE_BYTES = 131_072;
const MAX_LARGE_BYTES = 100 * 2 ** 20;
const MAX_LARGE_FILES = 400;
const MAX_SCANNED_FILES = 50_000;
export const BUCKET = 'files';
const BLOCK_BYTES = 2 ** 20;

export interface Source {
  readonly name: string;
  readonly size: number;
  /** Opens a new stream from the start of the body. */
  readonly open: () => Readable;
}

/** Selects up to `count` files totaling at most `maxBytes`. At most a fifth of `count` exceed MAX_INLINE_BYTES. */
export async function selectLocalFiles(
  directories: readonly string[],
  count: number,
  maxBytes: number,
): Promise<Source[]> {
  const files = (await Promise.all(directories.map((root) => walk(root)))).flat();
  const small = files.filter(({ size }) => size <= MAX_INLINE_BYTES);
  const large = files
    .filter(({ size }) => size > MAX_INLINE_BYTES && size <= MAX_LARGE_BYTES)
    .sort((a, b) => a.size - b.size);
  const largeCount = Math.min(large.length, MAX_LARGE_FILES, Math.floor(count / 5));
  const selectedFiles: Source[] = [];
  let bytes = 0;
  const addIfWithinLimit = (source: Source | undefined, limit: number): void => {
    if (source === undefined || bytes + source.size > limit) return;
    selectedFiles.push(source);
    bytes += source.size;
  };
  // Sample evenly across the sizes, largest first, so that the largest files still fit the budget.
  for (let i = 0; i < largeCount; i++)
    addIfWithinLimit(large[large.length - 1 - Math.floor((i * large.length) / largeCount)], 0.9 * maxBytes);
  for (let i = 0; i < small.length && selectedFiles.length < count; i++) addIfWithinLimit(small[i], maxBytes);
  return selectedFiles.sort((a, b) => (hashText(a.name) < hashText(b.name) ? -1 : 1));
}

async function walk(root: string): Promise<Source[]> {
  const files: Source[] = [];
  const pending = [root];
  for (
    let directory = pending.shift();
    directory !== undefined && files.length < MAX_SCANNED_FILES;
    directory = pending.shift()
  ) {
    const entries = await readdir(directory, { withFileTypes: true }).catch(() => []);
    for (const entry of entries.sort((a, b) => (a.name < b.name ? -1 : 1))) {
      const file = path.join(directory, entry.name);
      if (entry.isDirectory()) pending.push(file);
      if (!entry.isFile()) continue;
      const size = (await stat(file)).size;
      files.push({ name: BUCKET + file, size, open: () => createReadStream(file, { highWaterMark: BLOCK_BYTES }) });
    }
  }
  return files;
}

/** Returns a generated body of `mib` MiB in which every block is unique. */
export function generateHugeBody(mib: number, seed: number): Source {
  const baseBlock = Buffer.alloc(BLOCK_BYTES);
  for (let offset = 0; offset < BLOCK_BYTES; offset += 32)
    createHash('sha256').update(`${seed} ${offset}`).digest().copy(baseBlock, offset);
  const generateBlocks = function* (): Generator<Buffer> {
    for (let i = 0; i < mib; i++) {
      const block = Buffer.from(baseBlock);
      for (let offset = 0; offset < BLOCK_BYTES; offset += 4096) block.writeDoubleLE(i * BLOCK_BYTES + offset, offset);
      yield block;
    }
  };
  return {
    name: `${BUCKET}/${mib} MiB`,
    size: mib * BLOCK_BYTES,
    open: () => Readable.from(generateBlocks(), { objectMode: true, highWaterMark: 2 }),
  };
}

export async function hashStream(body: Readable): Promise<string> {
  const digest = createHash('sha256');
  for await (const chunk of body) digest.update(chunk as Buffer);
  return digest.digest('hex');
}

const hashText = (text: string): string => createHash('sha256').update(text).digest('hex');
