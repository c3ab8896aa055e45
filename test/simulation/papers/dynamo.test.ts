/**
 * Checks replica placement against the "Replication" and "Partitioning Algorithm" sections of [Dynamo].
 * `findReplicaSets` returns the replicas before (`old`) and after a rebalance. These tests run no rebalance, so they
 * read `old`.
 */
import { describe, expect, test } from '@jest/globals';
import { findRangesReplicatedBy } from '../../../src/cluster/ring/replicated-ranges.ts';
import { findReplicaSets } from '../../../src/cluster/ring/placement.ts';
import { buildStableLayout, buildMember, toSortableNodeId, position } from '../../unit/cluster/ring/ring-fixture.ts';

/** The ring in the paper's figure: nodes A to G, N = 3. */
const labels = ['A', 'B', 'C', 'D', 'E', 'F', 'G'];
const ring = buildStableLayout(
  labels.map((label, i) => buildMember(label, [10 + 30 * i])),
  { replicas: 3 },
);
const toLabels = (list: readonly string[]): string =>
  list.map((id) => labels.find((label) => toSortableNodeId(label) === id)).join('');

describe('[Dynamo] "Replication"', () => {
  test('node B replicates the key k, in (A, B], at nodes C and D in addition to storing it locally', () => {
    expect(toLabels(findReplicaSets(ring, position(25)).old)).toBe('BCD');
  });

  test('node D stores the keys that fall in the ranges (A, B], (B, C] and (C, D]', () => {
    const systemRange = { from: 255, to: 0 }; // Not in the paper: position 0 has five replicas.
    expect(findRangesReplicatedBy(ring, toSortableNodeId('D'))).toEqual([systemRange, { from: 10, to: 100 }]);
  });

  test('the preference list skips positions in the ring so that it contains only distinct physical nodes', () => {
    const vnodeRing = buildStableLayout(
      [buildMember('A', [10, 40]), buildMember('B', [20, 60]), buildMember('C', [80])],
      { replicas: 3 },
    );
    expect(toLabels(findReplicaSets(vnodeRing, position(5)).old)).toBe('ABC');
    expect(toLabels(findReplicaSets(vnodeRing, position(30)).old)).toBe('ABC');
    expect(toLabels(findReplicaSets(vnodeRing, position(50)).old)).toBe('BCA');
  });
});

describe('[Dynamo] "Partitioning Algorithm"', () => {
  test('departure or arrival of a node only affects its immediate neighbors (the N preceding ranges)', () => {
    const ringWithoutE = buildStableLayout(
      labels.filter((label) => label !== 'E').map((label) => buildMember(label, [10 + 30 * labels.indexOf(label)])),
      { replicas: 3 },
    );
    // Position 0 holds the system records, which have five replicas.
    for (let token = 1; token < 256; token++) {
      const isChanged =
        toLabels(findReplicaSets(ring, position(token)).old) !==
        toLabels(findReplicaSets(ringWithoutE, position(token)).old);
      expect(isChanged).toBe(token > 40 && token <= 130);
    }
  });

  test('a node is assigned to multiple points in the ring, so its load goes to several others when it fails', () => {
    const vnodeRing = buildStableLayout(
      [buildMember('A', [10, 110]), buildMember('B', [40]), buildMember('C', [140])],
      {
        replicas: 2,
      },
    );
    const fallbacks = new Set(
      [5, 100].map((token) => toLabels(findReplicaSets(vnodeRing, position(token)).old.slice(1))),
    );
    expect(fallbacks).toEqual(new Set(['B', 'C']));
  });
});
