import { randomFillSync } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import * as path from 'node:path';
import { beforeAll, expect, test } from '@jest/globals';
import { allocateChunk, freeBody } from '../../../src/common/domain/bodies/body-memory.ts';
import { CHUNK_BYTES } from '../../../src/common/domain/limits.ts';
import { NodeDisk } from '../../../src/platform/runtime/disk/node-disk.ts';
import { reclaimLeakedChunks } from '../../support/chunk-pool.ts';

beforeAll(reclaimLeakedChunks);

/** Some kernels do not support O_DIRECT on /dev/shm, which exercises the fallback to buffered writes. */
test.each([tmpdir(), '/dev/shm'])('aligned chunks and an unaligned tail read back intact in %s', async (parent) => {
  const directory = await mkdtemp(path.join(parent, 'direct-'));
  try {
    const disk = new NodeDisk();
    const file = await disk.open(path.join(directory, 'body'), 'create');
    const chunks = Array.from({ length: 8 }, () => randomFillSync(allocateChunk(CHUNK_BYTES)));
    const tail = randomFillSync(Buffer.alloc(1001));
    const expected = Buffer.concat([...chunks, tail]);
    await Promise.all([
      file.write(0, chunks.slice(0, 1)),
      file.write(CHUNK_BYTES, chunks.slice(1, 5)),
      file.write(5 * CHUNK_BYTES, [...chunks.slice(5), tail]),
    ]);
    await file.sync();
    chunks.forEach(freeBody);
    expect(await file.size()).toBe(expected.length);
    expect((await file.read(0, expected.length)).equals(expected)).toBe(true);
    await file.close();
  } finally {
    await rm(directory, { recursive: true });
  }
});
