import { describe, expect, test } from '@jest/globals';
import { despiteShortage } from '../../../../src/platform/runtime/resource-shortage.ts';

const failing = (
  code: string,
  times: number,
): { readonly run: () => Promise<string>; readonly calls: () => number } => {
  let calls = 0;
  return {
    run: () => (calls++ < times ? Promise.reject(Object.assign(new Error(code), { code })) : Promise.resolve('done')),
    calls: () => calls,
  };
};

describe('an operation on a file', () => {
  test.each(['EMFILE', 'ENFILE', 'ENOMEM', 'ENOBUFS', 'EAGAIN', 'EINTR'])('is tried again after %s', async (code) => {
    const { run, calls } = failing(code, 2);
    expect(await despiteShortage(run)).toBe('done');
    expect(calls()).toBe(3);
  });

  test('is refused as overload when the shortage lasts', async () => {
    await expect(despiteShortage(failing('EMFILE', Infinity).run)).rejects.toMatchObject({
      code: 'DHT_ERR_OVERLOADED',
      cause: { code: 'EMFILE' },
    });
  });

  test.each(['EIO', 'ENOSPC', 'ENOENT', 'EROFS'])('fails at once with %s, which is about the disk', async (code) => {
    const { run, calls } = failing(code, 1);
    await expect(despiteShortage(run)).rejects.toMatchObject({ code });
    expect(calls()).toBe(1);
  });
});
