import { hash } from 'node:crypto';
import { beforeAll, expect, jest, test } from '@jest/globals';
import { countAllocatedChunks } from '../../../../src/common/domain/bodies/body-memory.ts';
import { CHUNK_BYTES } from '../../../../src/common/domain/limits.ts';
import { SealedSource } from '../../../../src/common/seal/sealed-source.ts';
import { reclaimLeakedChunks } from '../../../support/chunk-pool.ts';
import { generateData } from '../../../support/sealed-uploads.ts';
import { createReader, readAll } from '../../model/encryption/read-helpers.ts';

const DATA = generateData(3 * CHUNK_BYTES + 100);

beforeAll(reclaimLeakedChunks);

test('reads the source only as far as the next stripe needs, and frees each of its chunks once', async () => {
  const source = createReader(DATA, CHUNK_BYTES / 2);
  const [next, free] = [jest.fn(() => source.next()), jest.fn()];
  const sealed = new SealedSource({ next, free }, { algorithms: ['MD5'] });
  const first = Buffer.from((await sealed.next()) ?? '');
  expect([next.mock.calls.length, free.mock.calls.length]).toEqual([2, 2]);
  expect(Buffer.concat([first, await readAll(sealed)]).equals(DATA)).toBe(true);
  expect(free).toHaveBeenCalledTimes(7);
  expect((await sealed.plaintext).digests).toEqual({ MD5: hash('md5', DATA) });
});

test('seals one large chunk in steps, and frees everything if it is closed early', async () => {
  await reclaimLeakedChunks();
  const allocatedCount = countAllocatedChunks();
  const sealed = new SealedSource(createReader(DATA, DATA.length), { algorithms: ['MD5'] });
  sealed.open({ dataShards: 1, parityIndexes: [], cellBytes: CHUNK_BYTES / 2, needsChecksums: true });
  sealed.free((await sealed.nextStripe())?.[0] as Buffer);
  expect(countAllocatedChunks()).toBe(allocatedCount + 2);
  sealed.close();
  expect(countAllocatedChunks()).toBe(allocatedCount);
});

test('yields between small aws-chunked chunks, and reports only the decoded bytes', async () => {
  const input = Buffer.from(`${'1\r\nx\r\n'.repeat(1000)}0\r\n\r\n`);
  const pace = jest.fn(() => Promise.resolve());
  let reportedBytes = 0;
  const onPlaintext = (bytes: number): Promise<void> => Promise.resolve(void (reportedBytes += bytes));
  const reader = createReader(input, input.length);
  const pacing = { waitToParse: pace, waitForNextTurn: () => Promise.resolve() };
  const options = { awsChunked: { signing: null }, onPlaintext };
  expect((await readAll(new SealedSource({ ...reader, pacing }, options))).toString()).toBe('x'.repeat(1000));
  expect([pace.mock.calls.length, reportedBytes]).toEqual([7, 1000]);
});

test('withholds the bytes that the caller rejects', async () => {
  const error = new Error('over quota');
  const sealed = new SealedSource(createReader(DATA, CHUNK_BYTES), { onPlaintext: () => Promise.reject(error) });
  await expect(sealed.next()).rejects.toBe(error);
  expect(sealed.error).toBe(error);
  sealed.close();
});
