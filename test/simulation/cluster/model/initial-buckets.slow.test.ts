import { expect, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../../src/config/settings.ts';
import { startBackgroundWork } from '../../../../src/app/program/serve.ts';
import { SimLog } from '../../harness/sim-log.ts';
import { runAtScale } from '../../scale/scale-cluster.ts';

test.each([1, 3])('%i full nodes become ready, and create a configured bucket once space is free', async (count) => {
  const log: string[] = [];
  const [whileFull, afterward] = await runAtScale(count, async (cluster) => {
    const { node, services } = cluster.getNode(0);
    const { buckets, documents, scope } = services.store;
    await buckets.create('old', { owner: 'root' }, true);
    // The last percents of a nearly empty volume would not hold the node's own state files.
    for (let i = 0; i < 20; i++) await documents.write(`padding-${i}`, 'x'.repeat(100_000), { kind: 'none' });
    cluster.fillVolumes(0.96);
    await cluster.sim.clock.sleep(10_000);
    const provisioning = { hasSecret: true, whenRestored: Promise.resolve(), dropSecondSecret() {}, refuse() {} };
    startBackgroundWork(
      { ...DEFAULT_SETTINGS, buckets: ['new', 'old'] },
      node,
      { ...provisioning, services, onProvisioned: () => log.push('provisioned') },
      { scope, log: new SimLog((level, text) => log.push(`${level}: ${text}`), {}) },
    );
    await cluster.sim.clock.sleep(20_000);
    const names = await buckets.listNames();
    cluster.fillVolumes(null);
    await cluster.sim.clock.sleep(20_000);
    return [names, await buckets.listNames()];
  });
  expect(log).toEqual([expect.stringMatching(/^warn: Cannot create/), 'provisioned']);
  expect([whileFull, afterward]).toEqual([['old'], ['new', 'old']]);
});
