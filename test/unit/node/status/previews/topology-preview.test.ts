import { expect, test } from '@jest/globals';
import { runToEnd } from '../../../../../src/common/domain/steps.ts';
import type { TopologyRequest } from '../../../../../src/node/status/node-service.ts';
import {
  planUpdate,
  previewUpdate,
  type TopologyPreview,
} from '../../../../../src/node/status/previews/topology-preview.ts';
import { applyUpdate } from '../../../../support/blocking-layouts.ts';
import { buildInitialLayout, buildJoiningNode, toHashedNodeId } from '../../../cluster/ring/ring-fixture.ts';

/** Previews a change to four nodes with three replicas, of which `d:1` was stopped gracefully. */
function preview(request: TopologyRequest): TopologyPreview {
  const input = {
    layout: buildInitialLayout(['a:1', 'b:1', 'c:1', 'd:1'].map((name) => buildJoiningNode(name))),
    isUp: () => true,
    isRestarting: (nodeId: string) => nodeId === toHashedNodeId('d:1'),
    capacity: new Map(),
  };
  const update = planUpdate(request, input);
  return runToEnd(previewUpdate(update, applyUpdate(input.layout, update), input));
}

test.each([{ replicationFactor: 1 }, { weights: { 'a:1': 2 } }])('rejects %j while a node is stopped', (request) => {
  expect(preview(request).refusal).toContain('d:1 is down');
});

test('says so if a new factor tolerates no more failures', () => {
  expect(preview({ replicationFactor: 4 }).risks).toContain('The number of nodes that can be down stays at 1.');
});
