/** A coded cluster keeps enough members. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { CodedScenario } from '../../../support/coded-scenario.ts';
import { runOnNodes } from '../run-scenario.ts';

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
