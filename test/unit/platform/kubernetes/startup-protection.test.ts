import { expect, test } from '@jest/globals';
import type { EvictionLabel, Pod } from '../../../../src/platform/kubernetes/pod-control.ts';
import { protectStartup, type StartupProtectionDeps } from '../../../../src/platform/kubernetes/startup-protection.ts';
import { Simulation } from '../../../simulation/harness/simulation.ts';
import { createTestScope } from '../../../support/test-scope.ts';

type Outcome = 'member' | 'no cluster' | 'failure';

/** Returns the label of the first pod during and after its startup. The first attempt to change it conflicts. */
async function traceLabels(outcome: Outcome, initial: readonly Partial<Pod>[]): Promise<readonly unknown[]> {
  const sim = new Simulation({ seed: 1, durationMsMax: 600_000, eventsMax: 10_000, linesMax: 10 });
  const pods = initial.map((pod, i) => ({ name: `dht-${i}`, isReady: false, eviction: null, ...pod }) as Pod);
  let attempts = 0;
  const control: StartupProtectionDeps['pods'] = {
    listPods: () => Promise.resolve({ kind: 'ok', value: [...pods] }),
    markPod: (pod, marks) => {
      if (attempts++ === 0) return Promise.resolve({ kind: 'unknown', detail: 'conflict' });
      pods[pods.indexOf(pod)] = { ...pod, ...marks };
      return Promise.resolve({ kind: 'ok', value: null });
    },
  };
  const labels: unknown[] = [];
  const recordLabel = (): Promise<number> => sim.clock.sleep(5_000).then(() => labels.push(pods[0]?.eviction));
  const start = async (): Promise<void> => {
    await recordLabel();
    if (outcome === 'failure') throw new Error('unreadable volume');
  };
  await sim.run(async () => {
    const deps = { pods: control, podName: 'dht-0', scope: createTestScope(sim.clock) };
    await protectStartup(deps, start, () => outcome === 'member').then(recordLabel, recordLabel);
  });
  return labels;
}

test.each<[string, Outcome, Partial<Pod>[], EvictionLabel[]]>([
  ['a member cannot be evicted after a restart of all pods', 'member', [{}, {}], ['blocked', 'blocked']],
  ['a node that awaits its bootstrap does not block a drain', 'no cluster', [{}, {}], ['blocked', null]],
  ['a node that fails to start does not block a drain', 'failure', [{}, {}], ['blocked', null]],
  ['a single pod does not block a drain', 'member', [{}], [null, null]],
  ['a ready peer decides instead', 'member', [{}, { isReady: true }], [null, null]],
  ['a failure keeps the decision of a guard', 'failure', [{ eviction: 'blocked' }, {}], ['blocked', 'blocked']],
])('%s', async (_, outcome, pods, expected) => {
  expect(await traceLabels(outcome, pods)).toEqual(expected);
});
