/** Tests how often an S3 object request resolves its bucket. The titles give the reason for each lookup. */
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import { Buckets } from '../../../src/model/buckets/buckets.ts';
import { S3Gateway } from '../../support/s3-gateway.ts';

let gateway: S3Gateway;

beforeAll(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/bucket');
  await gateway.send('PUT', '/bucket/a', { body: 'a' });
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => gateway.stop());

async function countLookups(method: string, body = ''): Promise<{ cached: number; confirmations: number }> {
  const find = jest.spyOn(Buckets.prototype, 'find');
  const confirmExists = jest.spyOn(Buckets.prototype, 'confirmExists');
  expect((await gateway.send(method, '/bucket/a', { body })).status).toBe(200);
  return { cached: find.mock.calls.length, confirmations: confirmExists.mock.calls.length };
}

test.each(['GET', 'HEAD'])('%s looks up its bucket only to authorize', async (method) => {
  expect(await countLookups(method)).toEqual({ cached: 1, confirmations: 0 });
});

test('a small PUT looks it up again once the body has arrived, and confirms it after the commit', async () => {
  expect(await countLookups('PUT', 'x'.repeat(4096))).toEqual({ cached: 2, confirmations: 1 });
});

test('a streamed PUT looks it up both before and after the body', async () => {
  expect(await countLookups('PUT', 'x'.repeat(MAX_INLINE_BODY_BYTES + 1))).toEqual({ cached: 3, confirmations: 1 });
});
