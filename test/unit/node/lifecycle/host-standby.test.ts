import { expect, test } from '@jest/globals';
import { SlotPool, Ticket } from '../../../../src/api/http/admission/ticket.ts';
import type { ClusterView } from '../../../../src/cluster/ring/cluster-view.ts';
import { HostStandby } from '../../../../src/node/lifecycle/host-standby.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import type { PeerCaller } from '../../../../src/rpc/peer/peer-caller.ts';
import { Scrub, type ScrubTarget } from '../../../../src/storage/maintenance/scrub.ts';
import { Simulation } from '../../../simulation/harness/simulation.ts';
import { buildKeyAt } from '../../storage/store-fixture.ts';
import { createTestDisk } from '../../storage/test-disk.ts';

const HOUR_MS = 3_600_000;
const PASS_HOURS = 14 * 24;
const VIEW = {
  self: 'a',
  layout: { phase: 'stable', members: [{ nodeId: 'a', machine: '' }] },
} as unknown as ClusterView;

async function simulate(script: (standby: HostStandby, clock: Simulation['clock']) => Promise<void>): Promise<void> {
  const sim = new Simulation({ seed: 1, linesMax: 100, durationMsMax: 400 * HOUR_MS, eventsMax: 1_000_000 });
  const deps = { caller: {} as PeerCaller, getView: () => VIEW, isLocalVolume: true, onChange: () => undefined };
  const standby = new HostStandby({ ...deps, clock: sim.clock });
  standby.wake();
  expect((await sim.run(() => script(standby, sim.clock))).violations).toEqual([]);
}

test('only an authorized request ends the standby, both when it begins and when it ends', () =>
  simulate(async (standby, clock) => {
    const pool = new SlotPool(clock, 8, () => standby.recordRequest());
    const request = {
      client: { key: 'anna', groups: [] },
      transferredBytes: () => 0,
      isBlockedOnClient: () => false,
    } as unknown as ConstructorParameters<typeof Ticket>[1];
    const [denied, authorized] = [new Ticket(pool, request), new Ticket(pool, request)];
    const states: boolean[] = [];
    for (const step of [() => denied.release(), () => authorized.admit(), () => authorized.release()]) {
      await clock.sleep(HOUR_MS / 6);
      step();
      states.push(standby.isActive());
    }
    expect(states).toEqual([true, false, false]);
  }));

test('the idle time never includes a request', () =>
  simulate(async (standby, clock) => {
    await clock.sleep(29_000);
    standby.recordRequest();
    expect(standby.getIdleMs()).toBe(0);
    await clock.sleep(HOUR_MS);
    expect(standby.getIdleMs()).toBe(HOUR_MS - 1_000);
  }));

test.each([
  ['a few keys', 5, 10, false],
  ['a drive that takes 33 hours to read', 2_000, 60_000, false],
  ['a host whose hourly requests preempt every regular window', 2_000, 60_000, true],
  ['a small store with hourly requests', 800, 10, true],
])(
  'the scrub of %s ends in time, and mostly leaves it in standby',
  (_, registers, readMs, hasRequests) =>
    simulate(async (standby, clock) => {
      let verified = 0;
      let readsInStandby = 0;
      const store: ScrubTarget = {
        scanner: {
          findNextKey: (after) => Promise.resolve(after !== null && verified === registers ? null : buildKeyAt(1)),
        },
        totals: () => ({ registers, bodyBytes: 0 }),
        registers: {
          verify: async () => {
            verified++;
            if (standby.isActive()) readsInStandby++;
            await clock.sleep(readMs);
            return { bytes: 0, isIntact: true };
          },
        },
        maintenance: { verify: () => Promise.resolve(true) },
      };
      const deps = { disk: createTestDisk('1').boot(), onVerified: () => undefined, onCorrupt: () => undefined };
      const scrub = new Scrub({ ...deps, clock, standby, store }, { ...NODE_TUNING.scrub, directory: '/data' });
      scrub.start();
      let standbyHours = 0;
      for (let step = 0; step < 10 * (PASS_HOURS + (hasRequests ? 2 : 0)); step++) {
        if (hasRequests && step % 10 === 0) standby.recordRequest();
        await clock.sleep(HOUR_MS / 10);
        if (standby.isActive()) standbyHours += 0.1;
      }
      expect(scrub.view().lastPassAtMs).toBeGreaterThan(clock.wallNow() - 12 * HOUR_MS);
      expect([readsInStandby, scrub.view().projectedSeconds]).toEqual([0, PASS_HOURS * 3600]);
      expect(standbyHours / PASS_HOURS).toBeGreaterThan(0.65);
    }),
  60_000,
);
