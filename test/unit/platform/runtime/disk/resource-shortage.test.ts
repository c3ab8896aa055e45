import { describe, expect, test } from '@jest/globals';
import { retryOnResourceShortage } from '../../../../../src/platform/runtime/disk/resource-shortage.ts';

const createFailingOperation = (
  code: string,
  times: number,
): { readonly run: () => Promise<string>; readonly calls: () => number } => {
  let calls = 0;
  return {
    run: () => (calls++ < times ? Promise.reject(Object.assign(new Error(code), { code })) : Promise.resolve('done')),
    calls: () => calls,
  };
};

describe('a file operation', () => {
  test.each(['EMFILE', 'ENFILE', 'ENOMEM', 'ENOBUFS', 'EAGAIN', 'EINTR'])('is retried after %s', async (code) => {
    const { run, calls } = createFailingOperation(code, 2);
    expect(await retryOnResourceShortage(run)).toBe('done');
    expect(calls()).toBe(3);
  });

  test('fails with DHT_ERR_OVERLOADED if file descriptors stay exhausted', async () => {
    await expect(retryOnResourceShortage(createFailingOperation('EMFILE', Infinity).run)).rejects.toMatchObject({
      code: 'DHT_ERR_OVERLOADED',
      cause: { code: 'EMFILE' },
    });
  });

  test.each(['EIO', 'ENOSPC', 'ENOENT', 'EROFS'])('is not retried after the disk error %s', async (code) => {
    const { run, calls } = createFailingOperation(code, 1);
    await expect(retryOnResourceShortage(run)).rejects.toMatchObject({ code });
    expect(calls()).toBe(1);
  });
});
