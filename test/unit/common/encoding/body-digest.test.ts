import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { blake3 } from '@napi-rs/blake-hash';
import { expect, test } from '@jest/globals';
import { UNKNOWN_DIGEST } from '../../../../src/common/domain/registers/stored-object.ts';
import { BinaryReader } from '../../../../src/common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../../../src/common/encoding/binary-writer.ts';
import { isBlake3Accelerated } from '../../../../src/common/encoding/blake3.ts';
import {
  areComparable,
  bodyDigest,
  BodyHasher,
  computeBodyDigest,
  matchesDigest,
} from '../../../../src/common/encoding/body-digest.ts';
import { generateBytes } from '../../../support/large-bodies.ts';

const EMPTY = Buffer.alloc(0);
/** From the test vectors of the specification. */
const EMPTY_BLAKE3 = 'af1349b9f5f9a1a6a0404dea36dcc9499bcb25c9adc112b7cc9a93cae41f3262';
const EMPTY_SHA256 = hash('sha256', EMPTY);

test('the native module loads', () => {
  expect(isBlake3Accelerated()).toBe(true);
  expect(computeBodyDigest('BLAKE3', EMPTY)).toBe(`blake3:${EMPTY_BLAKE3}`);
});

test('loading it does not look up the names of open sockets', () => {
  const script = `
    const getReport = process.report.getReport;
    process.report.getReport = () => (process.report.excludeNetwork || console.log('DNS'), getReport());
    console.log(require('./src/common/encoding/blake3.ts').isBlake3Accelerated() ? 'loaded' : 'missing');`;
  expect(execFileSync(process.execPath, ['-e', script], { encoding: 'utf8' })).toBe('loaded\n');
});

test.each([1, 63, 64, 65, 1024, 1025, 7000])(
  'the portable BLAKE3 equals the native one after each %d bytes',
  (step) => {
    const bytes = generateBytes(Math.max(2100, 33 * step));
    let hasher = BodyHasher.copyableLike(`blake3:${EMPTY_BLAKE3}`);
    for (let offset = 0; offset < bytes.length; offset += step) {
      const copy = hasher.copy();
      hasher.update(bytes.subarray(0, 3000));
      expect(copy.digest()).toBe(`blake3:${blake3(bytes.subarray(0, offset)).toString('hex')}`);
      hasher = copy.update(bytes.subarray(offset, offset + step));
    }
  },
);

test('bytes are verified with the algorithm of the digest, and only digests of one algorithm are compared', () => {
  const digests = [EMPTY_SHA256, `blake3:${EMPTY_BLAKE3}`, EMPTY_BLAKE3, `blake3:${EMPTY_SHA256}`, UNKNOWN_DIGEST];
  expect(digests.map((digest) => matchesDigest(EMPTY, digest))).toEqual([true, true, false, false, false]);
  expect(digests.map((digest) => areComparable(EMPTY_SHA256, digest))).toEqual([true, false, true, false, false]);
});

test.each([
  [EMPTY_SHA256, EMPTY_SHA256],
  [`blake3:${EMPTY_BLAKE3}`, `6468742d626c616b65332d686173680a${EMPTY_BLAKE3}`],
])('the stored form of %s is stable', (digest, hex) => {
  const writer = new BinaryWriter(64);
  bodyDigest.write(writer, digest);
  expect(writer.finish().toString('hex')).toBe(hex);
  expect(bodyDigest.read(new BinaryReader(Buffer.from(hex, 'hex')))).toBe(digest);
});
