import { execFileSync } from 'node:child_process';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { SlotMap } from '../../../../src/common/domain/slot-map.ts';
import { IS_LONG_RUN } from '../../../support/long-run.ts';

interface Item {
  readonly name: string;
}
const createItem = (name: string): Item => ({ name });

test('stores items under increasing IDs until they are deleted', () => {
  const map = new SlotMap<Item>();
  expect(map.lastId).toBe(0);
  expect(map.get(0)).toBeUndefined();
  const a = map.add(createItem('a'));
  const b = map.add(createItem('b'));
  expect(b).toBeGreaterThan(a);
  expect(map.lastId).toBe(b);
  expect(map.get(a)?.name).toBe('a');
  expect(map.delete(a)).toBe(true);
  expect(map.delete(a)).toBe(false);
  expect(map.get(a)).toBeUndefined();
  expect(map.size).toBe(1);
});

test('behaves like a Map when short-lived and long-lived entries are mixed', () => {
  const map = new SlotMap<Item>();
  const expected = new Map<number, Item>();
  for (let i = 1; i <= 5_000; i++) {
    const item = createItem(`${i}`);
    const id = map.add(item);
    expect(expected.has(id)).toBe(false);
    expected.set(id, item);
    // IDs divisible by 7 are never deleted, so long-lived entries accumulate among short-lived ones.
    for (const oldId of i % 100 === 0 ? [...expected.keys()].slice(0, 80) : []) {
      if (oldId % 7 === 0) continue;
      expect(map.delete(oldId)).toBe(true);
      expected.delete(oldId);
      expect(map.get(oldId)).toBeUndefined();
    }
  }
  expect(map.size).toBe(expected.size);
  expect(map.values()).toEqual([...expected.values()]);
  for (const [id, item] of expected) expect(map.get(id)).toBe(item);
});

if (IS_LONG_RUN)
  test('avoids the major GCs that a Set causes under churn', () => {
    const countMajorGcs = (collectionType: string): number =>
      Number(
        execFileSync(process.execPath, [
          path.join(import.meta.dirname, 'slot-map-churn.ts'),
          collectionType,
        ]).toString(),
      );
    expect(countMajorGcs('slot-map')).toBeLessThanOrEqual(1);
    // If this assertion fails, V8 no longer has the GC problem that SlotMap works around, and SlotMap can be removed.
    expect(countMajorGcs('set')).toBeGreaterThan(3);
  });
