import { randomBytes } from 'node:crypto';
import { crc32 as zlibCrc32 } from 'node:zlib';
import { expect, test } from '@jest/globals';
import { crc32, IS_CRC32_ACCELERATED } from '../../../../src/common/encoding/crc32.ts';
import { fc } from '../../../support/property-testing.ts';

test('the binary for this platform is installed', () => {
  expect(IS_CRC32_ACCELERATED).toBe(true);
});

test.each([ArrayBuffer, SharedArrayBuffer])('CRC32 equals that of zlib for every part of a %p', (Memory) => {
  const bytes = Buffer.from(new Memory(20_000)).fill(randomBytes(20_000));
  fc.assert(
    fc.property(fc.nat(100), fc.nat(19_900), fc.nat(2 ** 32 - 1), (from, length, before) => {
      const part = bytes.subarray(from, from + length);
      expect(crc32(part, before)).toBe(zlibCrc32(part, before));
    }),
  );
});
