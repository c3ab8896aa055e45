import { createHash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import { getKeyPosition } from '../../../../../src/common/domain/cluster/ring-position.ts';
import {
  hasher,
  computeNodeKey,
  findPartitionPosition,
  getNamePosition,
  objectKey,
} from '../../../../../src/common/domain/cluster/hasher.ts';
import { ROW_PREFIX, SYSTEM_POSITION, SYSTEM_PREFIX } from '../../../../../src/common/domain/registers/partition.ts';

/** Reference implementation: SHA-256 as a big-endian integer, mod 2^keyBits. */
function referenceHash(text: string, keyBits: number): number {
  return Number(BigInt(`0x${createHash('sha256').update(text, 'utf8').digest('hex')}`) % 2n ** BigInt(keyBits));
}

const TEXTS = ['', 'a', 'localhost7400', 'holiday.jpg', 'Grüße/😀.txt', 'x'.repeat(1024)];

describe('hasher', () => {
  test('matches sha256sum', () => {
    // printf abc | sha256sum ends in ...ff61f20015ad
    expect(hasher('abc', 48)).toBe(0xff61f20015ad);
    expect(hasher('abc', 16)).toBe(0x15ad);
    expect(hasher('abc', 8)).toBe(0xad);
  });

  test.each([8, 9, 16, 31, 33, 47, 48])('is SHA-256 mod 2^%i', (keyBits) => {
    for (const text of TEXTS) expect(hasher(text, keyBits)).toBe(referenceHash(text, keyBits));
  });

  test("a node's ring position is the hash of its concatenated host and port", () => {
    expect(computeNodeKey({ host: 'localhost', port: 7400 }, 16)).toBe(referenceHash('localhost7400', 16));
    expect(computeNodeKey({ host: '::1', port: 80 }, 48)).toBe(referenceHash('::180', 48));
  });
});

describe('objectKey', () => {
  test.each([8, 16, 45, 48])('contains the ring position and 14 more bytes of the hash (%i key bits)', (keyBits) => {
    for (const text of TEXTS) {
      const key = objectKey(text, keyBits);
      expect(key).toMatch(/^[0-9a-f]{40}$/);
      expect(getKeyPosition(key, keyBits)).toBe(hasher(text, keyBits));
      expect(key.slice(12)).toBe(createHash('sha256').update(text).digest('hex').slice(0, 28));
    }
  });

  test('sorts in position order', () => {
    const names = Array.from({ length: 200 }, (_, i) => `file-${i}`);
    const byKey = [...names].sort((a, b) => (objectKey(a, 20) < objectKey(b, 20) ? -1 : 1));
    const byPosition = [...names].sort((a, b) => hasher(a, 20) - hasher(b, 20));
    expect(byKey.map((n) => hasher(n, 20))).toEqual(byPosition.map((n) => hasher(n, 20)));
  });
});

describe.each([8, 16, 48])('partitions (%i key bits)', (keyBits) => {
  const rows = [`${ROW_PREFIX}vphotos/a\0`, `${ROW_PREFIX}vphotos/a\0ff`, `${ROW_PREFIX}pphotos/a\0upload\0part`];
  const systemNames = [`${SYSTEM_PREFIX}keyring`, `${SYSTEM_PREFIX}bucket/photos`];

  test('a row has the position of its partition key', () => {
    for (const name of rows) expect(getNamePosition(name, keyBits)).toBe(hasher('photos/a', keyBits));
  });

  test('a system record has the system position', () => {
    for (const name of systemNames) expect(getNamePosition(name, keyBits)).toBe(SYSTEM_POSITION);
  });

  test('the reserved names of release 0.2 keep their positions', () => {
    for (const name of ['\0vault', '\0version/photos/a\0ff'])
      expect(getNamePosition(name, keyBits)).toBe(hasher(name, keyBits));
  });

  test('the full name identifies a register within its partition', () => {
    for (const name of [...rows, ...systemNames])
      expect(objectKey(name, keyBits).slice(12)).toBe(createHash('sha256').update(name).digest('hex').slice(0, 28));
  });

  test('a prefix has a position only if it contains the whole partition key', () => {
    expect(findPartitionPosition(`${ROW_PREFIX}vphotos/a\0`, keyBits)).toBe(hasher('photos/a', keyBits));
    expect(findPartitionPosition(SYSTEM_PREFIX, keyBits)).toBe(SYSTEM_POSITION);
    for (const prefix of ['', '\0', ROW_PREFIX, `${ROW_PREFIX}vphotos/a`, 'photos/a'])
      expect(findPartitionPosition(prefix, keyBits)).toBeNull();
  });
});
