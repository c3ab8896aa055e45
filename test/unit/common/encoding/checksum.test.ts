import { randomFillSync } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { expect, test } from '@jest/globals';
import { checksum, joinedChecksum } from '../../../../src/common/encoding/checksum.ts';

test.each([0, 1, 100, 32_767, 32_768, 32_769, 100_003, 262_144, 1_048_576])(
  'a head and a body of %i bytes have the checksum of both in a row',
  (length) => {
    for (const headBytes of [0, 1, 97]) {
      const [head, body] = [Buffer.alloc(headBytes, 7), randomFillSync(Buffer.alloc(length))];
      expect(joinedChecksum(head, body)).toBe(crc32(Buffer.concat([head, body])));
      expect(checksum(body)).toBe(crc32(body));
    }
  },
);
