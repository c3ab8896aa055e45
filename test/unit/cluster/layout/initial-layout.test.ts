import { describe, expect, test } from '@jest/globals';
import { computeNodeKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { buildInitialLayout, buildJoiningNode } from '../ring/ring-fixture.ts';

const bootstrapLayout = (names: readonly string[], tokensPerNode = 16) =>
  buildInitialLayout(
    names.map((name) => buildJoiningNode(name)),
    { tokensPerNode, candidatesPerToken: 8 },
  );

describe('initial layout', () => {
  test('a single node gets one token range in a stable layout at epoch 1', () => {
    const layout = bootstrapLayout(['localhost:7400']);
    expect(layout).toMatchObject({ epoch: 1, phase: 'stable', replicas: 3 });
    expect(layout.ranges).toHaveLength(1);
    expect(layout.ranges[0]).toMatchObject({ old: [layout.members[0]?.nodeId], new: [layout.members[0]?.nodeId] });
    expect(layout.voters).toEqual([layout.members[0]?.nodeId]);
  });

  test('includes all initial nodes, so the first write is fully replicated', () => {
    const layout = bootstrapLayout(['a:1', 'b:1', 'c:1', 'd:1']);
    expect(layout.members.map((m) => m.state)).toEqual(['member', 'member', 'member', 'member']);
    expect(layout.voters).toHaveLength(3);
    for (const range of layout.ranges) {
      expect(range.old).toHaveLength(3);
      expect(range.new).toEqual(range.old);
    }
    expect(layout.members.map((m) => m.nodeId)).toEqual(layout.members.map((m) => m.nodeId).sort());
  });

  test('with one token per node, each range ends at the hash of a node address (its Chord key)', () => {
    const layout = bootstrapLayout(['localhost:1', 'localhost:2', 'localhost:3', 'localhost:4'], 1);
    const keys = [1, 2, 3, 4].map((port) => computeNodeKey({ host: 'localhost', port }, 16)).sort((a, b) => a - b);
    expect(layout.ranges.map((range) => range.end)).toEqual(keys);
  });
});
