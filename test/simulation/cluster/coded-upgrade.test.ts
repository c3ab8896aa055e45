/** A coded cluster keeps out the nodes and releases that cannot read its layout, and keeps enough members. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/assert.ts';
import { CodedScenario } from '../../support/coded-scenario.ts';
import { runOnNodes } from './run-scenario.ts';

test('a member with --protocol-max 8 refuses to start, and names the flag', async () => {
  const scenario = new CodedScenario('2+1');
  const violations = await scenario.runOnCluster(async (nodes) => {
    scenario.protocolMax.set('node:1', 8);
    await scenario.restartAll(nodes.slice(0, 1));
  });
  expect(violations[0]).toContain('erasure coding needs peer protocol version 9; remove --protocol-max 8');
});

test('an older node cannot join, and reports why', async () => {
  const scenario = new CodedScenario('2+1');
  scenario.protocolMax.set('node:4', 8);
  const violations = await scenario.runOnCluster(async () => {
    const node = scenario.join('node:4');
    await scenario.sleep(3_000);
    expect(JSON.stringify(scenario.getInstance(node).service.readiness())).toContain(
      'because the cluster uses erasure coding',
    );
    expect(scenario.cluster.newestLayout()?.epoch).toBe(1);
  });
  expect(violations).toEqual([]);
});

test('forced leaves end when as many members remain as the code has shards', async () => {
  await runOnNodes(
    4,
    async (scenario, nodes) => {
      const services = nodes.map((node) => scenario.getInstance(node).service);
      const [first, second, observer] = [0, 1, 2].map((i) => assertDefined(services[i], 'a node'));
      expect([await first?.leave(), await second?.leave()]).toEqual([{ kind: 'leaving' }, { kind: 'leaving' }]);
      await scenario.sleep(10_000);
      expect(observer?.ring().members).toHaveLength(3);
      const remaining = services.filter((service) => service.readiness().isOk);
      expect(remaining).toHaveLength(3);
      for (const service of remaining)
        expect(await service.leave()).toMatchObject({ kind: 'failed', detail: expect.stringContaining('3 members') });
    },
    new CodedScenario('2+1'),
  );
});
