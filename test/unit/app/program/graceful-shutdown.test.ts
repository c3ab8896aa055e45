import { expect, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../../src/config/settings.ts';
import { GracefulShutdown, type GracefulShutdownDeps } from '../../../../src/app/program/graceful-shutdown.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import { Simulation } from '../../../simulation/harness/simulation.ts';

interface State {
  node: 'serving' | 'leaving' | 'stopped';
  decision: 'leave' | 'restart';
  hasQuorum: boolean;
  /** The host of a member that is down. */
  drainedHost?: string;
}

/** Sends SIGTERM, and applies each change five seconds after the previous one. Returns the node's final state. */
async function shutDown(
  decision: State['decision'],
  changes: readonly Partial<State>[],
  members = [{ nodeId: 'self' }],
): Promise<State['node']> {
  const sim = new Simulation({ seed: 1, durationMsMax: 60_000, eventsMax: 1_000, linesMax: 10 });
  const state: State = { node: 'serving', decision, hasQuorum: true };
  const node = {
    hasLiveReplicas: () => state.hasQuorum,
    ring: () => ({ members }),
    listMemberDowntimes: () => [],
    fetchStopSafety: () =>
      Promise.resolve({
        members: [{ machine: state.drainedHost, condition: 'down' }],
        canSpare: () => state.hasQuorum,
      }),
    leave: () => Promise.resolve({ kind: (state.node = 'leaving') }),
    summary: () => ({ nodeId: 'self', state: state.node }),
    withdrawJoin: () => undefined,
    stop: () => (state.node = 'stopped'),
  };
  const installation = {
    decideShutdownAction: () => Promise.resolve({ kind: state.decision }),
  };
  const gateway = { drain: () => undefined, close: () => Promise.resolve() };
  const deps = { scope: createTestScope(sim.clock), log: silentLog, node, gateway, installation };
  const settings = { ...DEFAULT_SETTINGS, leavePolicy: 'auto', drainDelay: 8, machine: 'own' } as const;
  const { violations } = await sim.run(async () => {
    new GracefulShutdown(settings, deps as unknown as GracefulShutdownDeps).begin('SIGTERM');
    for (const change of changes) await sim.clock.sleep(5_000).then(() => Object.assign(state, change));
    await sim.clock.sleep(30_000);
    deps.scope.stop();
  });
  expect(violations).toEqual([]);
  return state.node;
}

test.each<[string, State['decision'], Partial<State>[], State['node']]>([
  ['keeps running while it leaves', 'leave', [], 'leaving'],
  ['stops once its leave is canceled', 'leave', [{}, { node: 'serving' }], 'stopped'],
  ['continues its handoff through an outage', 'leave', [{}, { hasQuorum: false }], 'leaving'],
  ['does not wait for a drained neighbor', 'leave', [{ drainedHost: 'own' }], 'stopped'],
  ['waits for a neighbor that the rest cannot spare', 'leave', [{ drainedHost: 'own', hasQuorum: false }], 'leaving'],
  ['waits for a member on another host', 'leave', [{ drainedHost: 'other' }], 'leaving'],
  ['hands off if a scale-down follows its restart', 'restart', [{ decision: 'leave' }], 'leaving'],
])('a node %s', async (_, decision, changes, expected) => {
  expect(await shutDown(decision, changes)).toBe(expected);
});

test('a pod that is admitted just after its stop signal hands off', async () => {
  expect(await shutDown('restart', [{ decision: 'leave' }], [])).toBe('leaving');
});
