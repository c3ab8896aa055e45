import { constants } from 'node:fs';
import { expect, test } from '@jest/globals';
import { PROCESS_IO } from '../../../../../src/platform/runtime/disk/drive-io.ts';
import { FileDescriptor } from '../../../../../src/platform/runtime/disk/file-descriptor.ts';

const open = (): Promise<FileDescriptor> => FileDescriptor.open(PROCESS_IO, '/dev/zero', constants.O_RDONLY);

test('closes only after the calls in flight', async () => {
  const file = await open();
  const order: string[] = [];
  const reads = [1, 2].map(() => file.read(Buffer.alloc(2 ** 23), 0, 0).then(() => order.push('read')));
  await Promise.all([...reads, file.close().then(() => order.push('close'))]);
  expect(order).toEqual(['read', 'read', 'close']);
});

test('never reaches the next file with the same number', async () => {
  const first = await open();
  await first.close();
  const second = await open();
  await expect(first.stat()).rejects.toMatchObject({ code: 'EBADF' });
  await first.close();
  expect(await second.read(Buffer.alloc(1), 0, 0)).toBe(1);
  await second.close();
});

test('closes after a call with invalid arguments', async () => {
  const file = await open();
  await expect(file.read(Buffer.alloc(1), -1, 0)).rejects.toMatchObject({ code: 'ERR_OUT_OF_RANGE' });
  await file.close();
});
