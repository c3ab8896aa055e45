import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { S3Gateway } from '../../support/s3-gateway.ts';

let gateway: S3Gateway;
beforeEach(async () => void (gateway = await S3Gateway.start()));
afterEach(() => gateway.stop());

/** Creating that many buckets would take too long. */
function pretendBuckets(count: number): void {
  jest.spyOn(gateway.store.buckets, 'listFor').mockImplementation((_principal, _summarize, _isWaiting, page) => {
    const length = Math.min(count, page?.limit ?? count);
    return Promise.resolve(Array.from({ length }, (_, i) => ({ name: `bucket-${i}`, createdMs: 0 })));
  });
}

test.each([
  ['/', 10_001, false],
  ['/?prefix=bucket', 10_001, false],
  ['/?max-buckets=10000', 10_000, true],
])('ListBuckets %s returns %i of 10,001 buckets', async (target, count, hasToken) => {
  pretendBuckets(10_001);
  const { text } = await gateway.send('GET', target);
  expect(text.split('<Bucket>').length - 1).toBe(count);
  expect(text.includes('<ContinuationToken>')).toBe(hasToken);
});

test('ListBuckets without pagination fails if it cannot be complete', async () => {
  pretendBuckets(100_001);
  expect((await gateway.send('GET', '/')).code).toBe('InvalidRequest');
});
