import { expect, test } from '@jest/globals';
import { isLossProven } from '../../../../src/kv/bodies/lost-bodies.ts';

type States = Parameters<typeof isLossProven>[0];

test.each<[string, States, boolean]>([
  ['damage on one replica, which the others never received', ['damaged', 'absent', 'absent'], true],
  ['a link to a damaged source on every replica', ['linked-to-damaged', 'linked', 'linked'], true],
  ['a loss that another replica has established', ['absent', 'lost', null], true],
  ['an overwritten body or an aborted upload', ['absent', 'absent', 'absent'], false],
  ['a link whose source is not damaged', ['linked', 'linked', 'linked'], false],
  ['a link that one replica missed', ['linked-to-damaged', 'linked-to-damaged', 'absent'], false],
  ['a replica that did not reply', ['damaged', 'damaged', null], false],
  ['a copy that has returned', ['lost', 'lost', 'intact'], false],
])('%s', (_, states, isProven) => {
  expect(isLossProven(states, 'lost')).toBe(isProven);
});

test('damage on every replica is no loss while each chunk may be intact somewhere', () => {
  expect(isLossProven(['damaged', 'damaged', 'damaged'], 'unavailable')).toBe(false);
});

test("a peer's conclusion is adopted only if a chunk is still missing", () => {
  expect(isLossProven(['absent', 'lost', null], 'unavailable')).toBe(true);
  expect(isLossProven(['absent', 'lost', 'damaged'], 'failed')).toBe(false);
  expect(isLossProven(['lost', 'lost', 'damaged'], 'failed')).toBe(true);
});
