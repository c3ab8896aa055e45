import { describe, expect, test } from '@jest/globals';
import { ProcessGate } from '../harness/process-gate.ts';
import { ProcessClock } from '../harness/process-clock.ts';
import type { SimulationResult } from '../harness/simulation.ts';
import { Simulation } from '../harness/simulation.ts';

const OPTIONS = { seed: 1, durationMsMax: 60_000, eventsMax: 100_000, linesMax: 1000 };

function run(seed: number, main: (sim: Simulation) => Promise<void>): Promise<SimulationResult> {
  const sim = new Simulation({ ...OPTIONS, seed });
  return sim.run(() => main(sim));
}

/** Stub workload: two routines that sleep randomly and write transcript lines. */
async function runStubWorkload(sim: Simulation): Promise<void> {
  const runRoutine = async (source: string): Promise<void> => {
    const random = sim.random.fork(source);
    for (let i = 0; i < 50; i++) {
      await sim.clock.sleep(random.intBelow(20));
      await Promise.resolve();
      sim.note(source, `drew ${random.intBelow(100)}`);
    }
  };
  await Promise.all([runRoutine('a'), runRoutine('b')]);
}

describe('Simulation', () => {
  test('produces the same digest and transcript for the same seed', async () => {
    const first = await run(5, runStubWorkload);
    const second = await run(5, runStubWorkload);
    expect(first.violations).toEqual([]);
    expect(second).toEqual(first);
    expect((await run(6, runStubWorkload)).digest).not.toBe(first.digest);
  });

  test('runs simultaneous events in scheduling order', async () => {
    const order: number[] = [];
    await run(1, async (sim) => {
      for (let i = 0; i < 100; i++) sim.clock.after(10, () => order.push(i));
      await sim.clock.sleep(11);
    });
    expect(order).toEqual(Array.from({ length: 100 }, (_, i) => i));
  });

  test('drains all microtasks of an event before the next one', async () => {
    const order: string[] = [];
    await run(1, async (sim) => {
      sim.clock.after(5, () => {
        void (async () => {
          for (let i = 0; i < 1000; i++) await Promise.resolve();
          order.push('end of the first chain');
        })();
      });
      sim.clock.after(5, () => order.push('second event'));
      await sim.clock.sleep(6);
    });
    expect(order).toEqual(['end of the first chain', 'second event']);
  });

  test('fails a run that deadlocks', async () => {
    const result = await run(1, () => new Promise(() => {}));
    expect(result.violations).toEqual([expect.stringContaining('no event is left')]);
  });

  test('fails a run that throws in an event, exceeds its time limit, or livelocks', async () => {
    const thrown = await run(1, async (sim) => {
      sim.clock.after(1, () => {
        throw new Error('boom');
      });
      await sim.clock.sleep(10);
    });
    expect(thrown.violations).toEqual([expect.stringContaining('boom')]);
    const long = await run(1, (sim) => sim.clock.sleep(60_001));
    expect(long.violations).toEqual([expect.stringContaining('60 virtual seconds')]);
    const livelock = await run(1, async (sim) => {
      for (;;) await sim.clock.sleep(0);
    });
    expect(livelock.violations).toEqual([expect.stringContaining('100000 events')]);
  });

  test('waitUntil polls in virtual time and times out at the deadline', async () => {
    await run(1, async (sim) => {
      let isReady = false;
      sim.clock.after(300, () => {
        isReady = true;
      });
      expect(await sim.waitUntil(() => isReady, 1000, 50)).toBe(true);
      expect(sim.clock.nowMs()).toBe(300);
      expect(await sim.waitUntil(() => false, 1000, 50)).toBe(false);
    });
  });
});

describe('ProcessGate', () => {
  test('timers of a dead process never fire', async () => {
    const fired: string[] = [];
    await run(1, async (sim) => {
      const gate = new ProcessGate(sim.clock);
      const clock = new ProcessClock(sim.clock, gate, { skewMs: 0 });
      clock.after(10, () => fired.push('alive'));
      clock.after(30, () => fired.push('dead'));
      await sim.clock.sleep(20);
      gate.kill();
      clock.after(1, () => fired.push('set when dead'));
      await sim.clock.sleep(100);
    });
    expect(fired).toEqual(['alive']);
  });

  test('a paused process receives its events in order after resuming', async () => {
    const fired: [string, number][] = [];
    await run(1, async (sim) => {
      const gate = new ProcessGate(sim.clock);
      const clock = new ProcessClock(sim.clock, gate, { skewMs: 0 });
      clock.after(10, () => fired.push(['first', clock.monotonicNow()]));
      clock.after(20, () => fired.push(['second', clock.monotonicNow()]));
      gate.pause();
      await sim.clock.sleep(500);
      expect(fired).toEqual([]);
      gate.resume();
      await sim.clock.sleep(1);
    });
    expect(fired).toEqual([
      ['first', 500],
      ['second', 500],
    ]);
  });

  test('a result that arrives after the process dies is never delivered', async () => {
    const events: string[] = [];
    await run(1, async (sim) => {
      const gate = new ProcessGate(sim.clock);
      void gate.guard('disk operation', () => sim.clock.sleep(10)).then(() => events.push('delivered'));
      await sim.clock.sleep(5);
      expect(gate.listOpenResources()).toEqual(['1 x disk operation']);
      gate.kill();
      await sim.clock.sleep(100);
    });
    expect(events).toEqual([]);
  });

  test('counts a timer as open until it fires or is canceled', async () => {
    await run(1, async (sim) => {
      const gate = new ProcessGate(sim.clock);
      const clock = new ProcessClock(sim.clock, gate, { skewMs: 0 });
      const timer = clock.after(10, () => {});
      clock.after(5, () => {});
      expect(gate.listOpenResources()).toEqual(['2 x timer']);
      await sim.clock.sleep(6);
      timer.cancel();
      timer.cancel();
      expect(gate.listOpenResources()).toEqual([]);
    });
  });
});
