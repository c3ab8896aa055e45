import { describe, expect, test } from '@jest/globals';
import { fc } from '../../support/property-testing.ts';
import { LogCache } from '../../../src/storage/log/log-cache.ts';

const BYTES = 1000;

function bodyOf(position: number, length: number): Buffer {
  return Buffer.alloc(length, position);
}

function heldOf(cache: LogCache, positions: number): number[] {
  return Array.from({ length: positions }, (_, position) => position).filter(
    (position) => cache.read(position, 0, BYTES) !== null,
  );
}

describe('the cache of what is in the log', () => {
  test('gives a body as it was put, or nothing, whatever came since', () => {
    const change = fc.record({ position: fc.nat(40), length: fc.nat(400), isDeleted: fc.boolean() });
    fc.assert(
      fc.property(fc.array(change, { maxLength: 200 }), (changes) => {
        const cache = new LogCache(BYTES);
        const lengths = new Map<number, number>();
        for (const { position, length, isDeleted } of changes) {
          if (isDeleted) {
            cache.delete(position);
            lengths.delete(position);
          } else if (cache.read(position, 0, BYTES) === null) {
            cache.put(position, bodyOf(position, length));
            lengths.set(position, length);
          }
          for (const [held, heldLength] of lengths) {
            const read = cache.read(held, 0, BYTES);
            if (read !== null) expect(read).toEqual(bodyOf(held, heldLength));
          }
        }
      }),
    );
  });

  test('keeps the last bodies that fit', () => {
    const cache = new LogCache(BYTES);
    for (let position = 0; position < 57; position++) cache.put(position, bodyOf(position, 100));
    expect(heldOf(cache, 57)).toEqual([47, 48, 49, 50, 51, 52, 53, 54, 55, 56]);
  });

  test.each([300, 4096, 2 ** 20])('keeps nearly all of what fits when positions lie %d apart', (distance) => {
    const count = 2000;
    const cache = new LogCache(count * 400);
    const positions = Array.from({ length: count }, (_, i) => 2 ** 40 + i * distance);
    for (const position of positions) cache.put(position, bodyOf(1, 400));
    expect(positions.filter((position) => cache.view(position) !== null).length).toBeGreaterThan(0.9 * count);
  });

  test('gives a part of a body, in bytes that nothing changes any more', () => {
    const cache = new LogCache(BYTES);
    cache.put(1, Buffer.from('hello world'));
    const part = cache.read(1, 6, 100);
    for (let position = 2; position < 50; position++) cache.put(position, bodyOf(position, 100));
    expect(part?.toString()).toBe('world');
  });

  test('takes no body that would push out most others', () => {
    const cache = new LogCache(BYTES);
    cache.put(1, bodyOf(1, 100));
    cache.put(2, bodyOf(2, BYTES / 2));
    expect(heldOf(cache, 3)).toEqual([1]);
  });

  test('holds nothing where it has no room', () => {
    const cache = new LogCache(0);
    cache.put(1, bodyOf(1, 1));
    expect(cache.read(1, 0, 1)).toBeNull();
  });
});
