import { describe, expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { majoritySize } from '../../../../src/common/domain/cluster/quorum.ts';
import {
  JointQuorum,
  listAllReplicas,
  getVotingSets,
  type VotingSets,
} from '../../../../src/kv/register/joint-quorum.ts';
import { nodeId } from '../../../support/register-replica.ts';

const toNodeIds = (text: string): ReturnType<typeof nodeId>[] => [...text].map(nodeId);
const toReplicaSets = (old: string, next = old): VotingSets => ({
  old: toNodeIds(old),
  new: toNodeIds(next),
  isMoving: old !== next,
});

function isQuorum(replicaSets: VotingSets, voters: string): boolean {
  const quorum = new JointQuorum(replicaSets);
  for (const id of toNodeIds(voters)) quorum.recordVote(id);
  return quorum.isReached;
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
    expect(isQuorum(toReplicaSets('abc'), voters)).toBe(isMet);
  });
  test.each([
    ['ab', false],
    ['de', false],
    ['abde', true],
    ['ac', false],
    ['ace', true],
    ['bcd', true],
  ])('while replicas a, b, c are replaced by c, d, e, votes from %s form a quorum: %p', (voters, isMet) => {
    expect(isQuorum(toReplicaSets('abc', 'cde'), voters)).toBe(isMet);
  });
  test('a joint quorum intersects every quorum of the old replica set and of the new replica set', () => {
    const all = 'abcde';
    const subsets = Array.from({ length: 32 }, (_, mask) => [...all].filter((_c, i) => (mask >> i) % 2 === 1).join(''));
    for (const joint of subsets.filter((s) => isQuorum(toReplicaSets('abc', 'cde'), s))) {
      for (const stable of subsets.filter(
        (s) => isQuorum(toReplicaSets('abc'), s) || isQuorum(toReplicaSets('cde'), s),
      )) {
        expect([...joint].some((c) => stable.includes(c))).toBe(true);
      }
    }
  });
  test('a quorum is unreachable once too many nodes of either replica set have failed', () => {
    const quorum = new JointQuorum(toReplicaSets('abc', 'cde'));
    quorum.recordFailure(nodeId('d'));
    expect(quorum.isImpossible()).toBe(false);
    quorum.recordFailure(nodeId('e'));
    expect(quorum.isImpossible()).toBe(true);
  });
  test('a node suspected to be down counts toward a possible quorum only if it has already voted', () => {
    const quorum = new JointQuorum(toReplicaSets('abc'));
    quorum.recordFailure(nodeId('a'));
    expect(quorum.isImpossible(new Set(toNodeIds('c')))).toBe(true);
    quorum.recordVote(nodeId('c'));
    expect(quorum.isImpossible(new Set(toNodeIds('c')))).toBe(false);
  });
});

test('lists the old replicas first and without duplicates', () => {
  expect(listAllReplicas(toReplicaSets('abc', 'cda'))).toEqual(toNodeIds('abcd'));
});

test('only the new replica set votes if joint quorums are disabled', () => {
  const votingReplicas = getVotingSets(toReplicaSets('abc', 'cde'), { ...ALL_RULES, jointQuorum: false });
  expect(isQuorum(votingReplicas, 'de')).toBe(true);
  expect(getVotingSets(toReplicaSets('abc', 'cde'), ALL_RULES)).toEqual(toReplicaSets('abc', 'cde'));
});
