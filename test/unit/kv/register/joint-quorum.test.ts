import { describe, expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import {
  JointQuorum,
  majoritySize,
  listAllReplicas,
  getVotingSets,
  type ReplicaSets,
} from '../../../../src/kv/register/joint-quorum.ts';
import { nodeId } from '../../../support/register-replica.ts';

const ids = (text: string): ReturnType<typeof nodeId>[] => [...text].map(nodeId);
const sets = (old: string, next = old): ReplicaSets => ({ old: ids(old), new: ids(next), isMoving: old !== next });

function isQuorum(replicaSets: ReplicaSets, voters: string): boolean {
  const quorum = new JointQuorum(replicaSets);
  for (const id of ids(voters)) quorum.add(id);
  return quorum.isMet;
}

test.each([
  [1, 1],
  [2, 2],
  [3, 2],
  [4, 3],
  [5, 3],
])('a majority of %d is %d', (count, majority) => {
  expect(majoritySize(count)).toBe(majority);
});

describe('JointQuorum', () => {
  test.each([
    ['a', false],
    ['ab', true],
    ['aa', false],
    ['ad', false],
    ['abc', true],
  ])('with replicas a, b and c, votes from %s form a quorum: %p', (voters, isMet) => {
    expect(isQuorum(sets('abc'), voters)).toBe(isMet);
  });
  test.each([
    ['ab', false],
    ['de', false],
    ['abde', true],
    ['ac', false],
    ['ace', true],
    ['bcd', true],
  ])('while replicas a, b, c are replaced by c, d, e, votes from %s form a quorum: %p', (voters, isMet) => {
    expect(isQuorum(sets('abc', 'cde'), voters)).toBe(isMet);
  });
  test('intersects every quorum of the old set and every quorum of the new set', () => {
    const all = 'abcde';
    const subsets = Array.from({ length: 32 }, (_, mask) => [...all].filter((_c, i) => (mask >> i) % 2 === 1).join(''));
    for (const joint of subsets.filter((s) => isQuorum(sets('abc', 'cde'), s))) {
      for (const stable of subsets.filter((s) => isQuorum(sets('abc'), s) || isQuorum(sets('cde'), s))) {
        expect([...joint].some((c) => stable.includes(c))).toBe(true);
      }
    }
  });
  test('is impossible once too many nodes of either set have failed', () => {
    const quorum = new JointQuorum(sets('abc', 'cde'));
    quorum.fail(nodeId('d'));
    expect(quorum.isImpossible()).toBe(false);
    quorum.fail(nodeId('e'));
    expect(quorum.isImpossible()).toBe(true);
  });
  test('counts a suspected node only if it has voted', () => {
    const quorum = new JointQuorum(sets('abc'));
    quorum.fail(nodeId('a'));
    expect(quorum.isImpossible(new Set(ids('c')))).toBe(true);
    quorum.add(nodeId('c'));
    expect(quorum.isImpossible(new Set(ids('c')))).toBe(false);
  });
});

test('lists the old replicas first and without duplicates', () => {
  expect(listAllReplicas(sets('abc', 'cda'))).toEqual(ids('abcd'));
});

test('only the new set votes if joint quorums are disabled', () => {
  const votingReplicas = getVotingSets(sets('abc', 'cde'), { ...ALL_RULES, jointQuorum: false });
  expect(isQuorum(votingReplicas, 'de')).toBe(true);
  expect(getVotingSets(sets('abc', 'cde'), ALL_RULES)).toEqual(sets('abc', 'cde'));
});
