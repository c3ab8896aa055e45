/** Checks replica placement against the "Replication" and "Partitioning Algorithm" sections of [Dynamo]. */
import { describe, expect, test } from '@jest/globals';
import { arcsHeldBy } from '../../../src/cluster/ring/held-arcs.ts';
import { replicaSets } from '../../../src/cluster/ring/placement.ts';
import { layoutOf, memberAt, nodeIdOf, position } from '../../unit/cluster/ring/ring-fixture.ts';

/** The ring in the paper's figure: nodes A to G, N = 3. */
const labels = ['A', 'B', 'C', 'D', 'E', 'F', 'G'];
const ring = layoutOf(
  labels.map((label, i) => memberAt(label, [10 + 30 * i])),
  { replicas: 3 },
);
const toLabels = (list: readonly string[]): string =>
  list.map((id) => labels.find((label) => nodeIdOf(label) === id)).join('');

describe('[Dynamo] "Replication"', () => {
  test('node B replicates the key k, in (A, B], at nodes C and D in addition to storing it locally', () => {
    expect(toLabels(replicaSets(ring, position(25)).old)).toBe('BCD');
  });

  test('node D stores the keys that fall in the ranges (A, B], (B, C] and (C, D]', () => {
    expect(arcsHeldBy(ring, nodeIdOf('D'))).toEqual([{ from: 10, to: 100 }]);
  });

  test('the preference list skips positions in the ring so that it contains only distinct physical nodes', () => {
    const virtual = layoutOf([memberAt('A', [10, 40]), memberAt('B', [20, 60]), memberAt('C', [80])], { replicas: 3 });
    expect(toLabels(replicaSets(virtual, position(5)).old)).toBe('ABC');
    expect(toLabels(replicaSets(virtual, position(30)).old)).toBe('ABC');
    expect(toLabels(replicaSets(virtual, position(50)).old)).toBe('BCA');
  });
});

describe('[Dynamo] "Partitioning Algorithm"', () => {
  test('departure or arrival of a node only affects its immediate neighbors (the N preceding ranges)', () => {
    const after = layoutOf(
      labels.filter((label) => label !== 'E').map((label) => memberAt(label, [10 + 30 * labels.indexOf(label)])),
      { replicas: 3 },
    );
    for (let token = 0; token < 256; token++) {
      const isChanged =
        toLabels(replicaSets(ring, position(token)).old) !== toLabels(replicaSets(after, position(token)).old);
      expect(isChanged).toBe(token > 40 && token <= 130);
    }
  });

  test('a node is assigned to multiple points in the ring, so its load goes to several others when it fails', () => {
    const virtual = layoutOf([memberAt('A', [10, 110]), memberAt('B', [40]), memberAt('C', [140])], { replicas: 2 });
    const fallbacks = new Set([5, 100].map((token) => toLabels(replicaSets(virtual, position(token)).old.slice(1))));
    expect(fallbacks).toEqual(new Set(['B', 'C']));
  });
});
