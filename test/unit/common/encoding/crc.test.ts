import { crc32 } from 'node:zlib';
import { expect, test } from '@jest/globals';
import { createCrc, combineCrcs, type CrcAlgorithm } from '../../../../src/common/encoding/crc.ts';
import { fc } from '../../../support/property-testing.ts';

const ALGORITHMS: readonly CrcAlgorithm[] = ['CRC32', 'CRC32C', 'CRC64NVME'];

function computeCrc(algorithm: CrcAlgorithm, ...chunks: readonly Uint8Array[]): Buffer {
  const crc = createCrc(algorithm);
  for (const chunk of chunks) crc.update(chunk);
  return crc.digest();
}

/** A check value is the CRC of "123456789". Source: [CRC catalogue] "Check". */
test.each([
  ['CRC32', 'cbf43926', '00000000'],
  ['CRC32C', 'e3069283', '00000000'],
  ['CRC64NVME', 'ae8b14860a799888', '0000000000000000'],
] as const)('%s matches the published check value', (algorithm, check, emptyCrc) => {
  expect(computeCrc(algorithm, Buffer.from('123456789')).toString('hex')).toBe(check);
  expect(computeCrc(algorithm).toString('hex')).toBe(emptyCrc);
});

const partLists = fc.array(fc.uint8Array({ maxLength: 100 }), { maxLength: 6 });

test.each(ALGORITHMS)('incremental and combined %s values equal the CRC of the whole input', (algorithm) => {
  fc.assert(
    fc.property(partLists, (parts) => {
      const expectedCrc = computeCrc(algorithm, Buffer.concat(parts));
      expect(computeCrc(algorithm, ...parts)).toEqual(expectedCrc);
      const partCrcs = parts.map((part) => ({ sum: computeCrc(algorithm, part), length: part.length }));
      expect(combineCrcs(algorithm, partCrcs)).toEqual(expectedCrc);
    }),
  );
});

test('combines the CRCs of multipart-sized parts', () => {
  const [first, second] = [Buffer.alloc(5 * 2 ** 20 + 3, 1), Buffer.alloc(2 ** 20, 2)];
  const parts = [first, second].map((part) => ({ sum: computeCrc('CRC32', part), length: part.length }));
  expect(combineCrcs('CRC32', parts).readUInt32BE()).toBe(crc32(second, crc32(first)));
});
