import { describe, expect, test } from '@jest/globals';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { MAX_TOKENS_PER_MEMBER } from '../../../../src/cluster/ring/token-allocation.ts';
import { scaled } from '../../../support/long-run.ts';
import { buildJoiningNode, toHashedNodeId } from './ring-fixture.ts';
import { bootstrap, buildNodes, getMaxDeviation, join, update } from './weights-fixture.ts';

const SEEDS = Array.from({ length: scaled(1, 100) }, (_, seed) => seed);
const repeat = (count: number, weight: number): number[] => Array.from({ length: count }, () => weight);
const getKeys = ({ members }: Layout) => members.map(({ tokens }) => tokens[0]);

describe.each([
  ['light nodes first', [...repeat(6, 1), ...repeat(6, 4)]],
  ['heavy nodes first', [...repeat(6, 4), ...repeat(6, 1)]],
  ['one heavy node', [...repeat(11, 1), 4]],
  ['one light node', [1, ...repeat(11, 4)]],
])('weights 1:4 on twelve nodes, %s', (_, weights) => {
  test.each(SEEDS)('joins keep utilization within 10 percent of the mean (seed %d)', (seed) => {
    const nodes = buildNodes(seed, weights);
    const layout = nodes.slice(3).reduce((current, node) => join(current, node).layout, bootstrap(nodes.slice(0, 3)));
    expect(getMaxDeviation(layout)).toBeLessThan(0.1);
  });

  test.each(SEEDS)('an online change and its reversal do so too, and move little data (seed %d)', (seed) => {
    const equalNodes = buildNodes(seed, repeat(12, 1));
    const initial = bootstrap(equalNodes);
    const weighted = update(initial, { weights: buildNodes(seed, weights) });
    for (const { layout, movementRatio } of [weighted, update(weighted.layout, { weights: equalNodes })]) {
      expect(getMaxDeviation(layout)).toBeLessThan(0.1);
      expect(movementRatio).toBeLessThan(1.6);
      expect(getKeys(layout)).toEqual(getKeys(initial));
    }
  });
});

test('a bootstrap and a later change of the replication factor respect the weights', () => {
  const layout = bootstrap(buildNodes(0, [...repeat(6, 1), ...repeat(6, 4)]));
  expect(getMaxDeviation(layout)).toBeLessThan(0.1);
  expect(getMaxDeviation(update(layout, { replicas: 5 }).layout)).toBeLessThan(0.1);
});

test('equal weights of any size give the default placement', () => {
  expect(bootstrap(buildNodes(0, repeat(5, 2000))).ranges).toEqual(bootstrap(buildNodes(0, repeat(5, 1))).ranges);
});

test('extreme weights give a bounded number of tokens', () => {
  const { members } = bootstrap(buildNodes(0, [0.001, 1, 1, 1, 1_000_000]));
  expect(Math.max(...members.map(({ tokens }) => tokens.length))).toBeLessThanOrEqual(MAX_TOKENS_PER_MEMBER);
});

test('a node that returns with an empty disk inherits the weight and the tokens', () => {
  const layout = bootstrap([...buildNodes(0, repeat(4, 1)), { ...buildJoiningNode('big:1'), weight: 2 }]);
  const findBig = ({ members }: Layout) => members.find(({ name }) => name === 'big:1');
  const replaced = join(layout, { ...buildJoiningNode('big:1'), nodeId: toHashedNodeId('new') }).layout;
  expect(findBig(replaced)).toMatchObject({
    nodeId: toHashedNodeId('new'),
    weight: 2,
    tokens: findBig(layout)?.tokens,
  });
});
