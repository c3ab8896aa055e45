import { expect, test } from '@jest/globals';
import { runAtScale } from '../../scale/scale-cluster.ts';

const NO_EVENTS = { events: [], prefix: '', suffix: '' };

test.each([0, 10, 65_000])('a node that stops after %i ms leaves no timer of its services behind', async (uptimeMs) => {
  const [running, stopped, later] = await runAtScale(1, async (cluster) => {
    const { node, services, gate } = cluster.getNode(0);
    const { clock } = cluster.sim;
    await services.store.buckets.create('photos', { owner: 'root' }, true);
    const bucket = await services.store.buckets.get('photos');
    cluster.startBackgroundWork();
    services.declarations.watch('/etc/d.yaml', { read: () => Promise.reject(new Error('missing')) });
    const listening = Array.fromAsync(services.notifications.listeners.listen(bucket, NO_EVENTS, 'client'));
    await clock.sleep(uptimeMs);
    const before = gate.listOpenResources();
    await node.stop();
    await listening.catch(() => undefined);
    await clock.sleep(1);
    const after = gate.listOpenResources();
    await clock.sleep(60_000);
    return [before, after, gate.listOpenResources()];
  });
  expect(running).toEqual([expect.stringMatching(/^\d+ x timer$/)]);
  expect([stopped, later]).toEqual([[], []]);
});
