import { expect, test } from '@jest/globals';
import { SeededRandom } from '../../../loadtest/lib/keys.ts';
import { createIdempotencyKey } from '../../../loadtest/lib/idempotency-key.ts';

test('an idempotency key is a unique UUIDv7 that contains the start time of the write', () => {
  const random = new SeededRandom(1);
  const keys = [createIdempotencyKey(0x0123456789ab, random), createIdempotencyKey(0x0123456789ab, random)];
  for (const key of keys) expect(key).toMatch(/^01234567-89ab-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/);
  expect(new Set(keys).size).toBe(2);
});
