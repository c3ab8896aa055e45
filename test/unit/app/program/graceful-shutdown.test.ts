import { expect, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../../src/app/config/settings.ts';
import { GracefulShutdown, type GracefulShutdownDeps } from '../../../../src/app/program/graceful-shutdown.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import { Simulation } from '../../../simulation/harness/simulation.ts';

test('a node keeps running while it leaves, and stops once its leave is canceled', async () => {
  const sim = new Simulation({ seed: 1, durationMsMax: 60_000, eventsMax: 1_000, linesMax: 10 });
  let state = 'leaving';
  const node = {
    hasLiveReplicas: () => true,
    ring: () => ({ members: ['a', 'b', 'c', 'd'] }),
    remove: () => Promise.resolve({ kind: 'leaving' }),
    summary: () => ({ state }),
    stop: () => (state = 'stopped'),
  };
  const gateway = { drain: () => undefined, close: () => Promise.resolve() };
  const deps = { scope: createTestScope(sim.clock), log: silentLog, node, gateway, installation: null };
  const settings = { ...DEFAULT_SETTINGS, leavePolicy: 'always' } as const;
  const { violations } = await sim.run(async () => {
    new GracefulShutdown(settings, deps as unknown as GracefulShutdownDeps).begin('SIGTERM');
    await sim.clock.sleep(30_000);
    expect(state).toBe('leaving');
    state = 'serving';
    await sim.clock.sleep(2_000);
  });
  expect([violations, state]).toEqual([[], 'stopped']);
});
