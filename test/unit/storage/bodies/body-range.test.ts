/** Range reads of body files whose chunks are divided into checksum blocks. */
import { hash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import type { DiskFile } from '../../../../src/common/ports/disk.ts';
import { BODY_FOOTER_BYTES, encodeBodyTrailer, readBodyMetadata } from '../../../../src/storage/bodies/body-format.ts';
import { BlockChecksumCache, readVerified } from '../../../../src/storage/bodies/body-range.ts';
import { generateBytes } from '../../../support/large-bodies.ts';
import { bodyId, buildKeyAt, openStoreOrThrow } from '../store-fixture.ts';
import { createTestDisk } from '../test-disk.ts';

const BLOCK = 16 * 1024;
const CHUNK = 3 * BLOCK;
const BODY = generateBytes(2 * CHUNK + BLOCK + 5).map((byte, i) => byte ^ (i >> 13)) as Buffer;
const BLOCK_TABLE_BYTES = 8 * 4;
const ID = bodyId(1);
const EXPECTED = { size: BODY.length, digest: hash('sha256', BODY, 'hex') };

/** Returns the file that a store writes for a body, in a transfer that is interrupted and resumed. */
async function writeFile(body = BODY): Promise<Buffer> {
  const disk = createTestDisk('range');
  const store = await openStoreOrThrow(disk.boot(), { bodies: { ...BODY_LIMITS, chunkBytes: CHUNK } });
  for (const end of [CHUNK, body.length]) {
    const writer = await store.bodies.openBody(buildKeyAt(1), ID, 'SHA256');
    if (typeof writer === 'string') throw new Error(writer);
    while (writer.length < end) await writer.append(body.subarray(writer.length, writer.length + CHUNK));
    await (end === CHUNK
      ? writer.abort('keep')
      : writer.finish({ size: body.length, digest: hash('sha256', body, 'hex') }));
  }
  await store.close();
  return assertDefined([...disk.snapshot()].find(([path]) => path.endsWith(ID))?.[1], 'the body file');
}

const FILE = await writeFile();

function encodeVersion1(chunkBytes: number): Buffer {
  const table = Buffer.alloc(4 * Math.ceil(BODY.length / chunkBytes));
  for (let i = 0; 4 * i < table.length; i++)
    table.writeUInt32BE(crc32(BODY.subarray(i * chunkBytes, (i + 1) * chunkBytes)), 4 * i);
  return Buffer.concat([BODY, encodeBodyTrailer({ ...EXPECTED, bodyId: ID, chunkBytes, blockBytes: 0, table })]);
}

function flipBit(offset: number): Buffer {
  const content = Buffer.from(FILE);
  content.writeUInt8(content.readUInt8(offset) ^ 1, offset);
  return content;
}

/** Returns whether the range was served, and how many bytes that took once the file was open. Wrong data fails. */
async function readRange(
  content: Buffer,
  start: number,
  end: number,
  contentAtOpen = content,
): Promise<[isServed: boolean, bytes: number]> {
  let diskBytes = 0;
  let current = contentAtOpen;
  const read = (position: number, length: number): Promise<Buffer> => {
    diskBytes += length;
    return Promise.resolve(current.subarray(position, position + length));
  };
  const file = { read, size: () => Promise.resolve(content.length) } as DiskFile;
  const metadata = await readBodyMetadata(file, ID);
  diskBytes = 0;
  current = content;
  const bytes = metadata && (await readVerified(file, metadata, { start, end }));
  expect(bytes?.equals(BODY.subarray(start, end))).not.toBe(false);
  return [bytes !== null, diskBytes];
}

describe('body file format version 2', () => {
  const EDGES = [0, 1, BLOCK - 1, BLOCK, BLOCK + 1, CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK, 7 * BLOCK, BODY.length];

  test('has a stable encoding', () => {
    expect(
      FILE.subarray(BODY.length)
        .toString('hex')
        .match(/.{1,96}/g),
    ).toEqual([
      '22f85e71d3a4b0238c4a737dda9915aab1d1f8dc8102a95c094bcf868575e7628c4a737d8102a95c8575e76264687462',
      '6f64790a9266e32300000002000000000001c0050000c0000000400000000000000000000000000000000001c742b39a',
      '634d396306a068e5c71277ff818f568a58dc18913a847c63c97b5f23',
    ]);
  });

  test('serves every range from the blocks that overlap it', async () => {
    for (const start of EDGES) {
      for (const end of EDGES.filter((edge) => edge > start)) {
        const [isServed, diskBytes] = await readRange(FILE, start, end);
        expect(isServed).toBe(true);
        const blockCount = Math.ceil(end / BLOCK) - Math.floor(start / BLOCK);
        expect(diskBytes).toBeLessThanOrEqual(blockCount * BLOCK + BLOCK_TABLE_BYTES);
      }
    }
  });

  test('reads no block checksums for whole chunks', async () => {
    expect(await readRange(FILE, 0, BODY.length)).toEqual([true, BODY.length]);
  });

  test.each(EDGES.slice(1, -1))('detects a flipped bit at offset %i in any range that includes it', async (offset) => {
    const content = flipBit(offset);
    for (const start of EDGES.filter((edge) => edge <= offset))
      for (const end of EDGES.filter((edge) => edge > offset))
        expect((await readRange(content, start, end))[0]).toBe(false);
  });

  test('falls back to the chunk if a block checksum is damaged', async () => {
    for (let block = 0; block < 8; block++) {
      const content = flipBit(BODY.length + 4 * block);
      for (let start = 0; start < BODY.length; start += BLOCK)
        expect((await readRange(content, start, start + 1))[0]).toBe(true);
    }
  });

  test.each([0, 1, 2])('rejects an open file that is overwritten with one whose chunk %i differs', async (chunk) => {
    const offset = chunk * CHUNK + 1;
    const other = await writeFile(flipBit(offset).subarray(0, BODY.length));
    for (const start of EDGES.filter((edge) => edge <= offset))
      for (const end of EDGES.filter((edge) => edge > offset))
        expect((await readRange(other, start, end, FILE))[0]).toBe(false);
  });

  test('rejects a damaged chunk table or footer', async () => {
    for (let offset = BODY.length + BLOCK_TABLE_BYTES; offset < FILE.length; offset++)
      expect((await readRange(flipBit(offset), 0, 1))[0]).toBe(false);
    expect((await readRange(FILE.subarray(0, BODY_FOOTER_BYTES), 0, 1))[0]).toBe(false);
  });
});

describe('the cache of block checksums', () => {
  /** The file's checksums start at offset 1000 and take 100 bytes, of which 40 are read at a time. */
  const LAYOUT = { size: 1000, chunkBytes: 80, blockBytes: 40, table: Buffer.alloc(0) };

  function createFile(content: Buffer, badOffset = -1): DiskFile & { readonly reads: number[][] } {
    const reads: number[][] = [];
    const read = (position: number, length: number): Promise<Buffer> => {
      reads.push([position, length]);
      return position <= badOffset && badOffset < position + length
        ? Promise.reject(Object.assign(new Error('EIO'), { code: 'EIO' }))
        : Promise.resolve(content.subarray(position, position + length));
    };
    return { read, size: () => Promise.resolve(content.length), reads } as ReturnType<typeof createFile>;
  }

  test('reads a block of them at a time', async () => {
    const [cache, file] = [new BlockChecksumCache(), createFile(BODY)];
    for (const start of [1008, 1000, 1032, 1036, 1044, 1092, 1080])
      expect(await cache.read(file, LAYOUT, { start, end: start + 8 })).toEqual(BODY.subarray(start, start + 8));
    expect(file.reads.join(' ')).toBe('1000,40 1000,44 1040,40 1080,20');
  });

  test('avoids a bad sector that the range does not need', async () => {
    const [cache, file] = [new BlockChecksumCache(), createFile(BODY, 1020)];
    expect(await cache.read(file, LAYOUT, { start: 1000, end: 1008 })).toEqual(BODY.subarray(1000, 1008));
    await expect(cache.read(file, LAYOUT, { start: 1016, end: 1024 })).rejects.toThrow('EIO');
  });

  test('saves a read, detects damaged data, and forgets checksums that do not match', async () => {
    const cache = new BlockChecksumCache();
    const metadata = assertDefined(await readBodyMetadata(createFile(FILE), ID), 'the metadata');
    const read = async (content: Buffer): Promise<unknown> => {
      const file = createFile(content);
      const bytes = await readVerified(file, metadata, { start: 5, end: 9 }, cache);
      return [bytes?.equals(BODY.subarray(5, 9)), ...file.reads.map(([, length]) => length)];
    };
    expect(await read(flipBit(BODY.length))).toEqual([true, BLOCK_TABLE_BYTES, BLOCK, CHUNK]);
    expect(await read(FILE)).toEqual([true, BLOCK_TABLE_BYTES, BLOCK]);
    expect(await read(FILE)).toEqual([true, BLOCK]);
    expect(await read(flipBit(6))).toEqual([undefined, BLOCK, CHUNK]);
  });
});

test.each([CHUNK, 256])('a version 1 file is read by whole chunks of %i bytes', async (chunkBytes) => {
  expect(await readRange(encodeVersion1(chunkBytes), BLOCK + 1, BLOCK + 2)).toEqual([true, chunkBytes]);
});
