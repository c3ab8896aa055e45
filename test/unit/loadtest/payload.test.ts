import { expect, test } from '@jest/globals';
import { createHash } from 'node:crypto';
import { generatePayload } from '../../../loadtest/lib/payload.ts';

const digest = (bytes: ArrayBuffer): string => createHash('sha256').update(new Uint8Array(bytes)).digest('hex');

test('payloads are deterministic', () => {
  expect(digest(generatePayload('load/steady/1/k7', 3, 10_000))).toBe(
    digest(generatePayload('load/steady/1/k7', 3, 10_000)),
  );
  // Golden value: a run may verify data written by an earlier run, possibly from an older checkout.
  expect(digest(generatePayload('load/steady/1/k7', 3, 10_000))).toBe(
    '54a56b472e88bcca2797f79ed9b8c86df1f843fc0371e99bc8e8af33693e3d27',
  );
});

test('the payload depends on the key, the write number and the size', () => {
  const digests = [
    generatePayload('a', 1, 5000),
    generatePayload('b', 1, 5000),
    generatePayload('a', 2, 5000),
    generatePayload('a', 1, 5001),
    generatePayload('a', 1, 16),
  ].map(digest);
  expect(new Set(digests).size).toBe(digests.length);
});

test('a truncated or reordered body does not match a valid payload', () => {
  const original = new Uint8Array(generatePayload('a', 1, 3 * 4096));
  const truncated = original.slice(0, 2 * 4096);
  expect(digest(truncated.buffer)).not.toBe(digest(generatePayload('a', 1, truncated.length)));
  const swapped = original.slice();
  swapped.set(original.subarray(4096, 8192), 0);
  swapped.set(original.subarray(0, 4096), 4096);
  expect(digest(swapped.buffer)).not.toBe(digest(original.buffer));
});
