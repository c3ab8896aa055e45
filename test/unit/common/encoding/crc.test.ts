import { crc32 } from 'node:zlib';
import { expect, test } from '@jest/globals';
import { createCrc, joinCrcs, type CrcAlgorithm } from '../../../../src/common/encoding/crc.ts';
import { fc } from '../../../support/property-testing.ts';

const ALGORITHMS: readonly CrcAlgorithm[] = ['CRC32', 'CRC32C', 'CRC64NVME'];

function crcOf(algorithm: CrcAlgorithm, ...pieces: readonly Uint8Array[]): Buffer {
  const crc = createCrc(algorithm);
  for (const piece of pieces) crc.update(piece);
  return crc.digest();
}

/** Source: [CRC catalogue] "Check". */
test.each([
  ['CRC32', 'cbf43926', '00000000'],
  ['CRC32C', 'e3069283', '00000000'],
  ['CRC64NVME', 'ae8b14860a799888', '0000000000000000'],
] as const)('%s has the check value of the catalogue', (algorithm, check, ofNothing) => {
  expect(crcOf(algorithm, Buffer.from('123456789')).toString('hex')).toBe(check);
  expect(crcOf(algorithm).toString('hex')).toBe(ofNothing);
});

const pieces = fc.array(fc.uint8Array({ maxLength: 100 }), { maxLength: 6 });

test.each(ALGORITHMS)('%s of parts, joined, is that of the whole, in whatever pieces it comes', (algorithm) => {
  fc.assert(
    fc.property(pieces, (parts) => {
      const whole = crcOf(algorithm, Buffer.concat(parts));
      expect(crcOf(algorithm, ...parts)).toEqual(whole);
      const sums = parts.map((part) => ({ sum: crcOf(algorithm, part), length: part.length }));
      expect(joinCrcs(algorithm, sums)).toEqual(whole);
    }),
  );
});

test('parts as long as S3 has them are joined as well', () => {
  const [first, second] = [Buffer.alloc(5 * 2 ** 20 + 3, 1), Buffer.alloc(2 ** 20, 2)];
  const parts = [first, second].map((part) => ({ sum: crcOf('CRC32', part), length: part.length }));
  expect(joinCrcs('CRC32', parts).readUInt32BE()).toBe(crc32(second, crc32(first)));
});
