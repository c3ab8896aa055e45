/**
 * Tests that the effective replication factor is min(replicas, members) as the cluster grows and shrinks. In the node
 * state API, `files` lists the objects for which a node is the primary replica, and `backUpFiles` lists those for which
 * it is a secondary replica.
 */
import { expect, test } from '@jest/globals';
import { Simulation } from '../../harness/simulation.ts';
import { SimulatedRing } from '../../../e2e/chord-exercise/simulated-ring.ts';

const OBJECT_KEYS = Array.from({ length: 20 }, (_, i) => `dir/file ${i}`);
const makeBody = (key: string): Buffer => Buffer.from(`${key}:`.repeat(400));

test('the replica count tracks the member count (1, 2, 3, 2, 1) and every object stays readable', async () => {
  const sim = new Simulation({ seed: 5, linesMax: 2000, durationMsMax: 600_000, eventsMax: 3_000_000 });
  const stages: string[] = [];
  const outcome = await sim.run(async () => {
    const cluster = new SimulatedRing(sim);
    const [a, b, c] = cluster.names as [string, string, string];
    const expectReplicas = async (members: readonly string[], replicaCount: number): Promise<void> => {
      await cluster.waitFor(10_000, async () => {
        const views = await Promise.all(members.map((name) => cluster.getState(name)));
        for (const key of OBJECT_KEYS) {
          const owners = views.filter((node) => node.files.includes(key)).length;
          const actualCount = views.filter((node) => node.files.includes(key) || node.backUpFiles.includes(key)).length;
          if (owners !== 1 || actualCount !== replicaCount)
            return `${key} has ${owners} owners and ${actualCount} of ${replicaCount} replicas`;
        }
        return null;
      });
      for (const coordinator of members) {
        for (const key of OBJECT_KEYS) expect(await cluster.get(coordinator, key)).toEqual(makeBody(key));
      }
      stages.push(`${members.length} members, ${replicaCount} replicas`);
    };
    await cluster.start(a, null);
    await cluster.waitFor(2000, async () => await cluster.get(a, 'absent').then(() => null, String));
    for (const key of OBJECT_KEYS) await cluster.put(a, key, makeBody(key));
    await expectReplicas([a], 1);
    await cluster.start(b, a);
    await expectReplicas([a, b], 2);
    await cluster.start(c, b);
    await expectReplicas([a, b, c], 3);
    await cluster.leave(a);
    await cluster.waitFor(10_000, () => Promise.resolve(cluster.hasExited(a) ? null : 'a has not left'));
    await expectReplicas([b, c], 2);
    await cluster.leave(b);
    await cluster.waitFor(10_000, () => Promise.resolve(cluster.hasExited(b) ? null : 'b has not left'));
    await expectReplicas([c], 1);
  });
  expect(outcome.violations).toEqual([]);
  expect(stages).toEqual([
    '1 members, 1 replicas',
    '2 members, 2 replicas',
    '3 members, 3 replicas',
    '2 members, 2 replicas',
    '1 members, 1 replicas',
  ]);
});
