import { createHash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import {
  CHECKSUM_ALGORITHMS,
  isChecksum,
  combineChecksums,
  combineEtags,
  startChecksum,
  type ChecksumAlgorithm,
} from '../../../../src/model/records/checksums.ts';

const computeChecksum = (algorithm: ChecksumAlgorithm, text: string): string => {
  const hasher = startChecksum(algorithm);
  hasher.update(Buffer.from(text));
  return hasher.digest().toString('base64');
};
const createParts = (algorithm: ChecksumAlgorithm, ...texts: readonly string[]) =>
  texts.map((text) => ({ checksum: computeChecksum(algorithm, text), size: text.length }));

test.each(CHECKSUM_ALGORITHMS)('validates a %s checksum', (algorithm) => {
  const sum = computeChecksum(algorithm, 'hello');
  expect(isChecksum(algorithm, sum)).toBe(true);
  for (const invalid of ['', 'AAAA', sum.slice(0, -1), `${sum} `, `${sum}AAAA`])
    expect(isChecksum(algorithm, invalid)).toBe(false);
});

test('combines part checksums into FULL_OBJECT and COMPOSITE checksums', () => {
  for (const algorithm of ['CRC32', 'CRC32C', 'CRC64NVME'] as const)
    expect(combineChecksums(algorithm, 'FULL_OBJECT', createParts(algorithm, 'hel', 'lo'))).toEqual({
      algorithm,
      type: 'FULL_OBJECT',
      value: computeChecksum(algorithm, 'hello'),
    });
  const sha256 = (bytes: string | Buffer): Buffer => createHash('sha256').update(bytes).digest();
  expect(combineChecksums('SHA256', 'COMPOSITE', createParts('SHA256', 'hel', 'lo'))).toEqual({
    algorithm: 'SHA256',
    type: 'COMPOSITE',
    value: `${sha256(Buffer.concat([sha256('hel'), sha256('lo')])).toString('base64')}-2`,
  });
});

test('a multipart ETag is the MD5 of the part MD5s', () => {
  const md5 = (bytes: string | Buffer): Buffer => createHash('md5').update(bytes).digest();
  const etags = ['hel', 'lo'].map((text) => md5(text).toString('hex'));
  expect(combineEtags(etags)).toBe(`${md5(Buffer.concat([md5('hel'), md5('lo')])).toString('hex')}-2`);
});
