import { expect, test } from '@jest/globals';
import { computeObjectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { NOTHING_ACCEPTED } from '../../../../src/storage/index/entry-format.ts';
import { computeRegisterDigest } from '../../../../src/storage/index/hash-tree.ts';
import { KeyIndex } from '../../../../src/storage/index/key-index.ts';
import { NameIndex } from '../../../../src/storage/index/name-index.ts';
import { walkNames } from '../../../../src/storage/index/name-walk.ts';
import { ballot } from '../../../support/register-replica.ts';

const NAMES = Array.from({ length: 4000 }, (_, i) => String(1000 + i));
const hashName = (name: string): ObjectKey => computeObjectKey(name, 48);

/** All names are deleted. Without `storesKeys`, they are stored as by 0.5.0. */
function createIndexes(storesKeys: boolean) {
  const index = new KeyIndex();
  const names = new NameIndex({ hashName, isLive: (key) => index.isAccepted(key) });
  const accept = (name: string, kind: 'object' | 'tombstone', time: number): unknown =>
    index.setAccepted(hashName(name), { ...NOTHING_ACCEPTED, kind, accepted: ballot(time), version: ballot(time) });
  for (const name of NAMES) {
    names.add(name, hashName(name));
    accept(name, 'tombstone', 1);
    if (storesKeys) names.add(name, hashName(name), null);
  }
  names.finishLoading();
  const walk = (budget = Infinity) => {
    const seen: string[] = [];
    const result = walkNames(names, index, {
      ...{ prefix: '', from: null, until: null, budget, includesHidden: false },
      onSkip: (_, digest) => void seen.push(digest.join()),
      visit: ({ name }) => {
        seen.push(name);
        return 'continue';
      },
    });
    return { ...result, seen };
  };
  return { index, accept, walk };
}

test('deleted names are not decoded after a replay, and only once after an upgrade', () => {
  const replayed = createIndexes(true).walk();
  expect(replayed.cost).toBe(NAMES.length / 8);
  const { walk } = createIndexes(false);
  expect(walk().seen).toEqual(replayed.seen);
  expect(walk()).toEqual(replayed);
});

test('a walk reflects every later write and purge', () => {
  const { index, accept, walk } = createIndexes(true);
  const expected = NAMES.flatMap((name, i) => {
    if (i % 3 === 0) index.remove(hashName(name));
    else accept(name, i % 3 === 1 ? 'object' : 'tombstone', 2);
    return [[], name, computeRegisterDigest(hashName(name), ballot(2)).join()][i % 3];
  });
  expect(walk().seen).toEqual(expected);
});

test('purged names count against the budget, and are passed only once', () => {
  const { index, walk } = createIndexes(true);
  for (const name of NAMES.slice(0, -1)) index.remove(hashName(name));
  expect(walk(10)).toMatchObject({ stoppedAt: expect.any(String), seen: [] });
  const first = walk();
  expect(walk().cost).toBeLessThan(first.cost / 10);
  expect(walk().seen).toHaveLength(1);
});
