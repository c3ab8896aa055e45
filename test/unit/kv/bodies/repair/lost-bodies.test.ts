import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT } from '../../../../../src/common/domain/registers/ballot.ts';
import { isLossProven, isShardLossProven } from '../../../../../src/kv/bodies/repair/lost-bodies.ts';
import type { BodyReport } from '../../../../../src/rpc/protocol/lost-body-messages.ts';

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

describe('a coded body with a stripe of fewer than k cells', () => {
  /** Each report is a state and the order of its accepted ballot. */
  const decide = (reports: string, evidence: 'lost' | 'unavailable' = 'lost'): boolean =>
    isShardLossProven(
      reports.split(' ').map((report) => {
        const [state, order] = report.split(':') as [BodyReport['state'] | 'silent', string];
        return state === 'silent' ? null : { state, accepted: { ...ZERO_BALLOT, epoch: Number(order) } };
      }),
      evidence,
    );

  test.each([
    ['an intact shard remains', 'damaged:1 damaged:1 shard:1'],
    ['no shard is damaged', 'absent:0 absent:0 shard:1'],
    ['it is a link to a damaged source', 'linked-to-damaged:0 linked-to-damaged:0 intact:0'],
  ])('is lost although %s', (_, reports) => {
    expect(decide(reports)).toBe(true);
  });

  test.each([
    ['a replica is silent', 'damaged:1 damaged:1 silent'],
    ['it has been replaced and swept', 'absent:2 absent:2 shard:1'],
    ['it has been replaced, and a stale replica is damaged', 'damaged:1 intact:2 absent:2'],
    ['no record references it', 'absent:0 absent:0 intact:0'],
    ['a replica has missed the link', 'linked-to-damaged:0 linked-to-damaged:0 absent:0'],
  ])('is not lost if %s', (_, reports) => {
    expect(decide(reports)).toBe(false);
  });

  test("adopts a peer's conclusion while a replica is down, unless the body has been replaced", () => {
    expect(decide('absent:0 lost:1 shard:2 silent', 'unavailable')).toBe(true);
    expect(decide('absent:0 lost:1 absent:2 silent', 'unavailable')).toBe(false);
    expect(decide('absent:0 damaged:1 shard:1 silent', 'unavailable')).toBe(false);
  });
});
