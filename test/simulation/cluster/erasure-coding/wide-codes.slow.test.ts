/** A conversion and a rebuild with 12+4. */
import { expect, jest, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { IS_LONG_RUN } from '../../../support/long-run.ts';
import { HOST_FAULTS } from '../../harness/hosts/host-plan.ts';
import { runHostSimulation } from '../../harness/hosts/host-run.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { FAST_RECODER, SIM_BODIES } from '../../harness/sim-tuning.ts';

jest.setTimeout(300_000);

/** A full stripe of 12+4, and a padded one. */
const TEXT = generateText('wide', 13 * SIM_BODIES.chunkBytes + 7);

const at = (nodes: readonly SimNode[], index: number): SimNode => assertDefined(nodes.at(index), 'a node');

test('12+4: a converted object is rebuilt on a replaced disk, and is then readable without four others', async () => {
  const scenario = new CodedScenario('5+4', { nodeCount: 16, tuning: FAST_RECODER });
  const violations = await scenario.runOnCluster(async (nodes) => {
    const waitForShards = async (dataShards: number, width: number): Promise<void> => {
      const isConverted = (): boolean => {
        const replicas = scenario.listReplicas('a');
        const hasShard = (node: SimNode): boolean => scenario.findShard(node, 'a')?.dataShards === dataShards;
        return replicas.length === width && replicas.every(hasShard);
      };
      expect(await scenario.sim.waitUntil(isConverted, 60_000, 100)).toBe(true);
      await scenario.waitUntilQuiescent();
    };
    expect(await scenario.put(at(nodes, 0), 'a', TEXT)).toBe('stored');
    await scenario.getInstance(at(nodes, 0)).service.changeTopology({ code: '12+4' });
    await waitForShards(12, 16);

    const replaced = at(scenario.listReplicas('a'), 11);
    replaced.wipe(nodes.flatMap(({ name }) => (name === replaced.name ? [] : name)));
    replaced.start();
    await scenario.waitUntilQuiescent();
    await scenario.waitUntilComplete('a');

    const stopped = scenario.listReplicas('a').slice(0, 4);
    for (const node of stopped) node.crash();
    expect((await scenario.get(replaced, 'a')) === TEXT).toBe(true);
    if (!IS_LONG_RUN) return;
    for (const node of stopped) node.start();
    await scenario.waitUntilQuiescent();
    await scenario.waitUntilHealthy(replaced);
    await scenario.getInstance(replaced).service.changeTopology({ code: '5+4' });
    await waitForShards(5, 9);
  });
  expect(violations).toEqual([]);
});

// The short form of these is the host swarm, which runs the same faults with narrower codes.
if (IS_LONG_RUN)
  test.each(HOST_FAULTS.map((fault, seed) => [fault, seed] as const))(
    '12+4 on four hosts: %s, seed %i',
    async (fault, seed) => {
      // A drive is removed only if another can take its place.
      const drivesPerHost = fault === 'stale drive' || fault === 'dead drive in a full cluster' ? 5 : 4;
      const plan = {
        driveCounts: Array.from({ length: 4 }, () => drivesPerHost),
        zones: ['', '', '', ''],
        code: { dataShards: 12, parityShards: 4 },
        isDefaultCode: false,
        targetCodes: [{ dataShards: 8, parityShards: 4 }],
      };
      expect((await runHostSimulation(seed, { plan })).violation).toBeNull();
    },
  );
