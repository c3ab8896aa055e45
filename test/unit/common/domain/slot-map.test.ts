import { execFileSync } from 'node:child_process';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { SlotMap } from '../../../../src/common/domain/slot-map.ts';

interface Item {
  readonly name: string;
}
const item = (name: string): Item => ({ name });

test('stores items under increasing IDs until they are deleted', () => {
  const map = new SlotMap<Item>();
  expect(map.last).toBe(0);
  expect(map.get(0)).toBeUndefined();
  const a = map.add(item('a'));
  const b = map.add(item('b'));
  expect(b).toBeGreaterThan(a);
  expect(map.last).toBe(b);
  expect(map.get(a)?.name).toBe('a');
  expect(map.delete(a)).toBe(true);
  expect(map.delete(a)).toBe(false);
  expect(map.get(a)).toBeUndefined();
  expect(map.size).toBe(1);
});

test('matches a Map when short-lived and long-lived entries are mixed', () => {
  const map = new SlotMap<Item>();
  const expected = new Map<number, Item>();
  for (let i = 1; i <= 5_000; i++) {
    const added = item(`${i}`);
    const id = map.add(added);
    expect(expected.has(id)).toBe(false);
    expected.set(id, added);
    // IDs divisible by 7 are never deleted, so long-lived entries accumulate among short-lived ones.
    for (const old of i % 100 === 0 ? [...expected.keys()].slice(0, 80) : []) {
      if (old % 7 === 0) continue;
      expect(map.delete(old)).toBe(true);
      expected.delete(old);
      expect(map.get(old)).toBeUndefined();
    }
  }
  expect(map.size).toBe(expected.size);
  expect(map.values()).toEqual([...expected.values()]);
  for (const [id, added] of expected) expect(map.get(id)).toBe(added);
});

test('avoids the major GCs that a Set causes under churn', () => {
  const countMajorGcs = (collectionType: string): number =>
    Number(
      execFileSync(process.execPath, [path.join(import.meta.dirname, 'slot-map-churn.ts'), collectionType]).toString(),
    );
  expect(countMajorGcs('slot-map')).toBeLessThanOrEqual(1);
  // If this fails, V8 has fixed the problem and SlotMap can be removed.
  expect(countMajorGcs('set')).toBeGreaterThan(3);
});
