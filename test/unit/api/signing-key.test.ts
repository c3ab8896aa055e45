import { createHmac } from 'node:crypto';
import { expect, test } from '@jest/globals';
import fc from 'fast-check';
import { SigningKey } from '../../../src/api/http/signing-key.ts';

test('a key signs any sequence of texts as node:crypto does', () => {
  const texts = fc.array(fc.string({ unit: 'binary', maxLength: 200, size: 'max' }));
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 64, size: 'max' }), texts, (bytes, sequence) => {
      const key = new SigningKey(Buffer.from(bytes));
      for (const text of [...sequence, 'ab', 'cd'])
        expect(key.sign(text)).toBe(createHmac('sha256', bytes).update(text).digest('hex'));
    }),
  );
});
