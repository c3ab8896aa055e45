import { createHash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import {
  CHECKSUM_ALGORITHMS,
  checksumText,
  isChecksum,
  joinedChecksum,
  joinedEtag,
  parseChecksum,
  startChecksum,
  type ChecksumAlgorithm,
} from '../../../../src/model/objects/checksums.ts';

const sumOf = (algorithm: ChecksumAlgorithm, text: string): string => {
  const running = startChecksum(algorithm);
  running.update(Buffer.from(text));
  return running.digest().toString('base64');
};
const partsOf = (algorithm: ChecksumAlgorithm, ...texts: readonly string[]) =>
  texts.map((text) => ({ checksum: sumOf(algorithm, text), size: text.length }));

test.each(CHECKSUM_ALGORITHMS)('%s is known by its length and its spelling', (algorithm) => {
  const sum = sumOf(algorithm, 'hello');
  expect(isChecksum(algorithm, sum)).toBe(true);
  for (const wrong of ['', 'AAAA', sum.slice(0, -1), `${sum} `, `${sum}AAAA`])
    expect(isChecksum(algorithm, wrong)).toBe(false);
  const checksum = { algorithm, type: 'FULL_OBJECT', value: sum } as const;
  expect(parseChecksum(checksumText(checksum))).toEqual(checksum);
});

test('of an object in parts it is that of the whole, or of the sums of its parts', () => {
  for (const algorithm of ['CRC32', 'CRC32C', 'CRC64NVME'] as const)
    expect(joinedChecksum(algorithm, 'FULL_OBJECT', partsOf(algorithm, 'hel', 'lo'))).toEqual({
      algorithm,
      type: 'FULL_OBJECT',
      value: sumOf(algorithm, 'hello'),
    });
  const sha256 = (bytes: string | Buffer): Buffer => createHash('sha256').update(bytes).digest();
  expect(joinedChecksum('SHA256', 'COMPOSITE', partsOf('SHA256', 'hel', 'lo'))).toEqual({
    algorithm: 'SHA256',
    type: 'COMPOSITE',
    value: `${sha256(Buffer.concat([sha256('hel'), sha256('lo')])).toString('base64')}-2`,
  });
});

test('an ETag of parts is the MD5 of their MD5s', () => {
  const md5 = (bytes: string | Buffer): Buffer => createHash('md5').update(bytes).digest();
  const etags = ['hel', 'lo'].map((text) => md5(text).toString('hex'));
  expect(joinedEtag(etags)).toBe(`${md5(Buffer.concat([md5('hel'), md5('lo')])).toString('hex')}-2`);
});
