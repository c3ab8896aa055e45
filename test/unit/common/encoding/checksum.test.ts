import { randomFillSync } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { expect, test } from '@jest/globals';
import { checksum, checksumParts, combineChecksum } from '../../../../src/common/encoding/checksum.ts';

test.each([0, 1, 100, 32_767, 32_768, 32_769, 100_003, 262_144, 1_048_576])(
  'combineChecksum of a header and a %i-byte body equals the CRC32 of their concatenation',
  (length) => {
    for (const headerBytes of [0, 1, 97]) {
      const [header, body] = [Buffer.alloc(headerBytes, 7), randomFillSync(Buffer.alloc(length))];
      expect(combineChecksum(header, [body, header, body])).toBe(crc32(Buffer.concat([header, body, header, body])));
      expect(checksum(body)).toBe(crc32(body));
    }
  },
);

test.each([0, 100, 20_000, 40_000, 100_003])(
  'checksumParts of %i bytes also yields the CRC32 of the whole',
  (length) => {
    const bytes = randomFillSync(Buffer.alloc(length));
    const starts = Array.from({ length: Math.ceil(length / 20_000) || 1 }, (_, i) => i * 20_000);
    expect(checksumParts(bytes, 20_000)).toEqual(starts.map((start) => crc32(bytes.subarray(start, start + 20_000))));
    expect(checksum(bytes)).toBe(crc32(bytes));
  },
);
