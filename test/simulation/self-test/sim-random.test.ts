import { describe, expect, test } from '@jest/globals';
import { SimRandom } from '../harness/sim-random.ts';

const drawWords = (random: SimRandom, count: number): number[] =>
  Array.from({ length: count }, () => random.nextUint32());

describe('SimRandom', () => {
  test('produces the same sequence for the same seed and a different one for another', () => {
    expect(drawWords(new SimRandom('seed 1'), 100)).toEqual(drawWords(new SimRandom('seed 1'), 100));
    expect(drawWords(new SimRandom('seed 1'), 4)).not.toEqual(drawWords(new SimRandom('seed 2'), 4));
  });

  test('a forked generator does not depend on how many values were drawn from its parent', () => {
    const unusedParent = new SimRandom('seed 7');
    const usedParent = new SimRandom('seed 7');
    drawWords(usedParent, 1000);
    expect(drawWords(usedParent.fork('disk'), 10)).toEqual(drawWords(unusedParent.fork('disk'), 10));
    expect(drawWords(unusedParent.fork('disk'), 10)).not.toEqual(drawWords(unusedParent.fork('network'), 10));
  });

  test('draws integers uniformly below a bound, including bounds above 32 bits', () => {
    const random = new SimRandom('seed 3');
    const counts = new Array<number>(8).fill(0);
    for (let i = 0; i < 80_000; i++) counts[random.intBelow(8)]! += 1;
    for (const count of counts) expect(Math.abs(count - 10_000)).toBeLessThan(500);
    const largeValues = Array.from({ length: 1000 }, () => random.intBelow(2 ** 48));
    expect(largeValues.every((value) => Number.isSafeInteger(value) && value >= 0 && value < 2 ** 48)).toBe(true);
    expect(Math.max(...largeValues)).toBeGreaterThan(2 ** 47);
  });

  test('returns the requested number of bytes as hex', () => {
    const random = new SimRandom('seed 4');
    for (const bytes of [1, 3, 4, 16, 33]) expect(random.hex(bytes)).toMatch(new RegExp(`^[0-9a-f]{${2 * bytes}}$`));
  });
});
