import { describe, expect, test } from '@jest/globals';
import { allocateTokens } from '../../../support/blocking-layouts.ts';
import { buildStableLayout, toHashedNodeId, without } from './ring-fixture.ts';
import type { LayoutMember } from '../../../../src/common/domain/cluster/layout.ts';
import { parseAddress, type NodeAddress } from '../../../../src/common/domain/cluster/node-address.ts';
import { computeNodeKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { computeRingShares } from '../../../../src/cluster/ring/shares.ts';
import type { TokenAllocationOptions } from '../../../../src/cluster/ring/token-allocation.ts';

const DEFAULTS: TokenAllocationOptions = { keyBits: 48, replicas: 3, tokensPerNode: 16, candidatesPerToken: 8 };

interface NodeSpec {
  readonly name: string;
  readonly weight?: number;
  readonly zone?: string;
}

function addNodesInOrder(specs: readonly NodeSpec[], options = DEFAULTS): LayoutMember[] {
  const members: LayoutMember[] = [];
  for (const { name, weight = 1, zone = '' } of specs) {
    const joiningNode = { nodeId: toHashedNodeId(name), name, advertise: name, zone, machine: '', weight };
    members.push({ ...joiningNode, tokens: allocateTokens(joiningNode, members, options), state: 'member' });
  }
  return members;
}

/**
 * Returns the highest ratio of actual to ideal load among the members. Actual load (`heldShare`) counts all replicas,
 * and ideal load is proportional to weight.
 */
function computeMaxLoadRatio(members: readonly LayoutMember[]): number {
  const weightSum = members.reduce((sum, member) => sum + member.weight, 0);
  const replicaCount = Math.min(3, members.length);
  const shareByNode = computeRingShares(buildStableLayout(members, { keyBits: 48 }));
  return Math.max(
    ...members.map(
      (member) => ((shareByNode.get(member.nodeId)?.heldShare ?? 0) * weightSum) / (replicaCount * member.weight),
    ),
  );
}

const createNodeSpecs = (count: number, name: (i: number) => string): NodeSpec[] =>
  Array.from({ length: count }, (_, i) => ({ name: name(i) }));

const NAME_SETS: readonly (readonly [string, (i: number) => string])[] = [
  ['ports on one host', (i) => `localhost:${7400 + i}`],
  ['StatefulSet pods', (i) => `dht-${i}.dht.default.svc.cluster.local:7400`],
  ['addresses', (i) => `10.0.0.${i + 1}:7000`],
  ['host names', (i) => `host${(i * 7919) % 1000}:9000`],
];

describe('token allocation', () => {
  test.each(NAME_SETS)(
    'no member stores over 1.10 times the mean as the ring grows to 30 nodes: %s',
    (_label, name) => {
      const members = addNodesInOrder(createNodeSpecs(30, name));
      for (let count = 4; count <= 30; count++)
        expect(computeMaxLoadRatio(members.slice(0, count))).toBeLessThanOrEqual(1.1);
    },
  );

  test('respects node weights', () => {
    const members = addNodesInOrder([
      ...createNodeSpecs(8, (i) => `n${i}:1`),
      { name: 'big:1', weight: 2 },
      { name: 'small:1', weight: 0.5 },
    ]);
    expect(computeMaxLoadRatio(members)).toBeLessThanOrEqual(1.15);
  });

  test('balances zone-aware replica sets', () => {
    const members = addNodesInOrder(Array.from({ length: 9 }, (_, i) => ({ name: `n${i}:1`, zone: `z${i % 3}` })));
    expect(computeMaxLoadRatio(members)).toBeLessThanOrEqual(1.1);
  });

  test('the first token is the hash of the node address, and all tokens are distinct', () => {
    const members = addNodesInOrder(createNodeSpecs(10, (i) => `localhost:${7400 + i}`));
    for (const member of members)
      expect(member.tokens[0]).toBe(computeNodeKey(parseAddress(member.name) as NodeAddress, 48));
    const tokens = members.flatMap((member) => member.tokens);
    expect(tokens).toHaveLength(160);
    expect(new Set(tokens).size).toBe(160);
  });

  test('with one token per node, the token is the hash of the node address (its Chord key)', () => {
    const [a, b] = addNodesInOrder(
      createNodeSpecs(2, (i) => `localhost:${5000 + i}`),
      { keyBits: 16, replicas: 3, tokensPerNode: 1, candidatesPerToken: 1 },
    );
    expect(a?.tokens).toEqual([computeNodeKey({ host: 'localhost', port: 5000 }, 16)]);
    expect(b?.tokens).toEqual([computeNodeKey({ host: 'localhost', port: 5001 }, 16)]);
  });

  test('is independent of member order', () => {
    const members = addNodesInOrder(createNodeSpecs(6, (i) => `n${i}:1`));
    const joiningNode = { nodeId: toHashedNodeId('x:1'), name: 'x:1', zone: '', machine: '', weight: 1 };
    expect(allocateTokens(joiningNode, [...members].reverse(), DEFAULTS)).toEqual(
      allocateTokens(joiningNode, members, DEFAULTS),
    );
  });

  test('allocates fewer tokens, without collisions, if the ring has too few positions', () => {
    const members = addNodesInOrder(
      createNodeSpecs(30, (i) => `n${i}:1`),
      { ...DEFAULTS, keyBits: 8 },
    );
    const firstTokens = members.map((member) => member.tokens[0]);
    const extraTokens = members.flatMap((member) => member.tokens.slice(1));
    expect(new Set(extraTokens).size).toBe(extraTokens.length);
    expect(extraTokens.length).toBeLessThan(30 * 15);
    for (const member of members) {
      // Only a node's additional tokens avoid occupied positions. Its first token is a fixed hash and may collide.
      const earlierFirstTokens = firstTokens.slice(0, members.indexOf(member) + 1);
      expect(
        without([...member.tokens], firstTokens[members.indexOf(member)]).some((token) =>
          earlierFirstTokens.includes(token),
        ),
      ).toBe(false);
    }
  });
});
