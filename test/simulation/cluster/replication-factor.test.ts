/**
 * The effective replication factor is min(replicas, members) as the cluster grows and shrinks. In the node state API,
 * `files` lists the objects of which a node is the primary, and `backUpFiles` lists its other replicas.
 */
import { expect, test } from '@jest/globals';
import { Simulation } from '../harness/simulation.ts';
import { SimulatedRing } from '../../e2e/chord-exercise/simulated-ring.ts';

const OBJECT_KEYS = Array.from({ length: 20 }, (_, i) => `dir/file ${i}`);
const makeBody = (file: string): Buffer => Buffer.from(`${file}:`.repeat(400));

test('the replica count tracks the member count (1, 2, 3, 2, 1) and every object stays readable', async () => {
  const sim = new Simulation({ seed: 5, linesMax: 2000, durationMsMax: 600_000, eventsMax: 3_000_000 });
  const stages: string[] = [];
  const outcome = await sim.run(async () => {
    const ring = new SimulatedRing(sim);
    const [a, b, c] = ring.names as [string, string, string];
    const expectReplicas = async (members: readonly string[], replicaCount: number): Promise<void> => {
      await ring.waitFor(10_000, async () => {
        const views = await Promise.all(members.map((name) => ring.getState(name)));
        for (const file of OBJECT_KEYS) {
          const owners = views.filter((node) => node.files.includes(file)).length;
          const holders = views.filter((node) => node.files.includes(file) || node.backUpFiles.includes(file)).length;
          if (owners !== 1 || holders !== replicaCount)
            return `${file} has ${owners} owners and ${holders} of ${replicaCount} replicas`;
        }
        return null;
      });
      for (const coordinator of members) {
        for (const file of OBJECT_KEYS) expect(await ring.get(coordinator, file)).toEqual(makeBody(file));
      }
      stages.push(`${members.length} members, ${replicaCount} replicas`);
    };
    await ring.start(a, null);
    await ring.waitFor(2000, async () =>
      (await ring.getState(a)).successors.length === 1 ? null : 'the single-node ring has not formed',
    );
    for (const file of OBJECT_KEYS) await ring.put(a, file, makeBody(file));
    await expectReplicas([a], 1);
    await ring.start(b, a);
    await expectReplicas([a, b], 2);
    await ring.start(c, b);
    await expectReplicas([a, b, c], 3);
    await ring.leave(a);
    await ring.waitFor(10_000, () => Promise.resolve(ring.hasExited(a) ? null : 'a has not left'));
    await expectReplicas([b, c], 2);
    await ring.leave(b);
    await ring.waitFor(10_000, () => Promise.resolve(ring.hasExited(b) ? null : 'b has not left'));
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
