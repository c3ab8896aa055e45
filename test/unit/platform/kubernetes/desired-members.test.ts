import { expect, test } from '@jest/globals';
import { Installation } from '../../../../src/platform/kubernetes/installation.ts';
import type { ClusterInfo, DesiredNodes } from '../../../../src/common/ports/cluster-info.ts';
import { Simulation } from '../../../simulation/harness/simulation.ts';
import { RecordingLog } from '../../../support/recording-log.ts';
import { createTestScope } from '../../../support/test-scope.ts';

const THREE_REPLICAS: DesiredNodes = { kind: 'known', uid: 'u', replicas: 3, firstOrdinal: 0, isDeleting: false };

test('the desired member count follows the latest StatefulSet read, and is null if that read failed', async () => {
  const sim = new Simulation({ seed: 1, durationMsMax: 600_000, eventsMax: 10_000, linesMax: 10 });
  let desired: DesiredNodes = THREE_REPLICAS;
  const info: ClusterInfo = {
    getDesiredNodes: () => Promise.resolve(desired),
    getHostZone: () => Promise.resolve({ kind: 'unknown', detail: 'unused' }),
    listRetainedClaims: () => Promise.resolve({ kind: 'unknown', detail: 'unused' }),
    readRecord: () => Promise.resolve({ kind: 'unknown', detail: 'unused' }),
    updateRecord: () => Promise.resolve({ kind: 'unknown', detail: 'unused' }),
  };
  const scope = createTestScope(sim.clock);
  const installation = new Installation(
    { info, scope, random: sim.random, log: new RecordingLog() },
    { podName: 'dht-0', statefulSet: 'dht', leavePolicy: 'auto', orphanRemovalDelayMs: 600_000 },
  );
  const { violations } = await sim.run(async () => {
    expect(installation.desiredMembers).toBeNull();
    await installation.readBootstrapCount();
    expect(installation.desiredMembers).toBe(3);
    installation.watchOrphans(
      () => [],
      () => undefined,
    );
    for (const [next, expected] of [
      [{ ...THREE_REPLICAS, replicas: 5 }, 5],
      [{ kind: 'unknown', detail: 'no response' }, null],
      [THREE_REPLICAS, 3],
      [{ kind: 'gone' }, null],
    ] as const) {
      desired = next;
      await sim.clock.sleep(60_000);
      expect([next.kind, installation.desiredMembers]).toEqual([next.kind, expected]);
    }
    scope.stop();
  });
  expect(violations).toEqual([]);
});
