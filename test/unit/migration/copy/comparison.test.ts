import { describe, expect, test } from '@jest/globals';
import { MAX_COMPARED_VERSIONS, pairKeys } from '../../../../src/migration/copy/comparison.ts';
import type { DetailedVersion, KeyHistory } from '../../../../src/migration/copy/source.ts';

const toVersion = (key: string, index: number): DetailedVersion => ({
  bucket: 'photos',
  key,
  versionId: `v${index}`,
  isMarker: false,
  isLatest: false,
  modifiedMs: 0,
  size: 0,
  etag: '',
});

async function* listHistories(keys: readonly string[]): AsyncGenerator<KeyHistory> {
  for (const key of keys) yield { key, readOldestFirst: () => [] };
}

/** Returns "KEY:STORED_VERSIONS" for each pair, with a minus sign if the source does not list the key. */
async function pair(sourceKeys: readonly string[], storedKeys: readonly string[]): Promise<string[]> {
  const pairs = await Array.fromAsync(pairKeys(listHistories(sourceKeys), storedKeys.map(toVersion)));
  return pairs.map(({ key, history, stored }) => `${history === null ? '-' : ''}${key}:${stored.size}`);
}

describe('pairKeys', () => {
  test('yields every key of either side once', async () => {
    expect(await pair(['b', 'c', 'e'], ['a', 'b', 'b', 'd', 'f'])).toEqual([
      '-a:1',
      'b:2',
      'c:0',
      '-d:1',
      'e:0',
      '-f:1',
    ]);
  });

  test('orders keys by their UTF-8 bytes', async () => {
    expect(await pair(['😀'], ['\ufb01', '😀'])).toEqual(['-\ufb01:1', '😀:1']);
  });

  test('loses no key that the source lists out of order', async () => {
    expect(await pair(['b', 'a'], ['a', 'b'])).toEqual(['-a:1', 'b:1', 'a:0']);
  });

  test('holds a bounded number of versions of one key', async () => {
    const stored = Array<string>(MAX_COMPARED_VERSIONS + 1).fill('a');
    expect(await pair(['a'], stored)).toEqual([`a:${MAX_COMPARED_VERSIONS}`, '-a:1']);
  });
});
