/** Every member follows the S3 profile in the layout. */
import { describe, expect, test } from '@jest/globals';
import { EMPTY_UPDATE } from '../../../../src/cluster/layout/layout-update.ts';
import { S3_PROFILE_VERSION } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import { S3_PROFILES, type S3Profile } from '../../../../src/common/domain/cluster/s3-profile.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { applyUpdate } from '../../../support/blocking-layouts.ts';
import { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { UNGATED_TUNING } from '../../harness/sim-tuning.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';

const OLD = S3_PROFILE_VERSION - 1;

const createScenario = (s3Profile: S3Profile): Scenario => new Scenario(ALL_RULES, UNGATED_TUNING, { s3Profile });
const listProfiles = (scenario: Scenario, nodes: readonly SimNode[]): readonly (S3Profile | null)[] =>
  nodes.map((node) => scenario.getInstance(node).service.ring().s3Profile);

test.each(S3_PROFILES)('a new cluster keeps the profile %s through a join and a restart', async (profile) => {
  const steps = async (scenario: Scenario, nodes: readonly SimNode[]): Promise<void> => {
    expect(scenario.cluster.newestLayout()).toMatchObject({ epoch: 1, minVersion: S3_PROFILE_VERSION });
    const all = [...nodes, scenario.addNode('node:3', ['node:1'], 1)];
    await scenario.waitUntilQuiescent();
    await scenario.restartAll(all);
    expect(listProfiles(scenario, all)).toEqual([profile, profile, profile]);
  };
  await runOnNodes(2, steps, createScenario(profile));
});

test('any node can change the profile, and a member that was down follows', async () => {
  const steps = async (scenario: Scenario, nodes: readonly SimNode[]): Promise<void> => {
    const voters: readonly string[] = scenario.cluster.newestLayout()?.voters ?? [];
    const isVoter = (node: SimNode): boolean => voters.includes(scenario.getInstance(node).service.view().nodeId);
    const [voter, other] = [nodes.find(isVoter), nodes.find((node) => !isVoter(node))];
    voter?.crash();
    await scenario.getInstance(assertDefined(other, 'a node without a vote')).service.setS3Profile('aws');
    voter?.start();
    await scenario.waitUntilQuiescent();
    expect(new Set(listProfiles(scenario, nodes))).toEqual(new Set(['aws']));
  };
  await runOnNodes(4, steps, createScenario('minio'));
});

describe('a cluster whose minimum version precedes profiles', () => {
  const createOlder = (): Scenario => Object.assign(new Scenario(ALL_RULES, UNGATED_TUNING), { protocolMin: OLD });

  test('accepts a profile only while all members are up', async () => {
    await runOnThreeNodes(async (scenario, nodes) => {
      const select = (): Promise<void> => scenario.getInstance(nodes[1]).service.setS3Profile('aws');
      nodes[2].crash();
      await expect(select()).rejects.toThrow('Check node:3');
      await scenario.restartAll(nodes);
      await select();
      await scenario.waitUntilQuiescent();
      expect(listProfiles(scenario, nodes)).toEqual(['aws', 'aws', 'aws']);
    }, createOlder());
  });

  test('ignores a profile that is requested ahead of the version', async () => {
    await runOnThreeNodes((scenario) => {
      const layout = assertDefined(scenario.cluster.newestLayout(), 'a layout');
      expect(applyUpdate(layout, { ...EMPTY_UPDATE, s3Profile: 'aws' })).toBeNull();
      return Promise.resolve();
    }, createOlder());
  });
});
