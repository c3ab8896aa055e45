import { execFileSync } from 'node:child_process';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { SlotMap } from '../../../../src/common/domain/slot-map.ts';

interface Item {
  readonly name: string;
}
const item = (name: string): Item => ({ name });

test('finds items under rising numbers until they are deleted', () => {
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

test('never takes one item for another, whatever stays and however many there are', () => {
  const map = new SlotMap<Item>();
  const present = new Map<number, Item>();
  for (let i = 1; i <= 5_000; i++) {
    const added = item(`${i}`);
    const number = map.add(added);
    expect(present.has(number)).toBe(false);
    present.set(number, added);
    // Every hundredth stays for good; of the others some hundred are there at a time.
    for (const old of i % 100 === 0 ? [...present.keys()].slice(0, 80) : []) {
      if (old % 7 === 0) continue;
      expect(map.delete(old)).toBe(true);
      present.delete(old);
      expect(map.get(old)).toBeUndefined();
    }
  }
  expect(map.size).toBe(present.size);
  expect(map.values()).toEqual([...present.values()]);
  for (const [number, added] of present) expect(map.get(number)).toBe(added);
});

test('leaves nothing for the full garbage collection, as a Set does', () => {
  const collections = (what: string): number =>
    Number(execFileSync(process.execPath, [path.join(import.meta.dirname, 'coming-and-going.ts'), what]).toString());
  expect(collections('slot-map')).toBeLessThanOrEqual(1);
  // If this fails, V8 has mended it, and SlotMap can go.
  expect(collections('set')).toBeGreaterThan(3);
});
