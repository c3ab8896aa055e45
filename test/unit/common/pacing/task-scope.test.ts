import { beforeEach, expect, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import { Simulation } from '../../../simulation/harness/simulation.ts';
import { RecordingLog } from '../../../support/recording-log.ts';

let sim: Simulation;
let log: RecordingLog;
let scope: TaskScope;

beforeEach(() => {
  sim = new Simulation({ seed: 1, linesMax: 0, durationMsMax: 60_000, eventsMax: 1000 });
  log = new RecordingLog();
  scope = new TaskScope(sim.clock, log);
});

/** Calls `start`, and stops the scope after 100 ms. Returns the times at which `record` was called. */
async function recordRuns(start: (record: () => void) => void): Promise<number[]> {
  const times: number[] = [];
  const { violations } = await sim.run(async () => {
    const startMs = sim.clock.nowMs();
    start(() => void times.push(sim.clock.nowMs() - startMs));
    await sim.clock.sleep(100);
    scope.stop();
    await sim.clock.sleep(1000);
  });
  expect(violations).toEqual([]);
  return times;
}

test('every pauses between runs, so that they never overlap', async () => {
  const times = await recordRuns((record) => scope.every(30, 'task', () => (record(), sim.clock.sleep(25))));
  expect(times).toEqual([30, 85]);
});

test('every can start at once, and a task can set its next pause', async () => {
  const pauses = [5, undefined, 50];
  const times = await recordRuns((record) =>
    scope.every(30, 'task', () => (record(), pauses.shift()), { startsNow: true }),
  );
  expect(times).toEqual([0, 5, 35, 85]);
});

test('after runs its task unless it is canceled or the scope stops', async () => {
  const times = await recordRuns((record) => {
    scope.after(10, 'due', record);
    scope.after(20, 'canceled', record).cancel();
    scope.after(200, 'late', record);
  });
  expect(times).toEqual([10]);
});

test('stopping ends waits and children, calls each handler once, and admits no more tasks', async () => {
  const times = await recordRuns((record) => {
    scope.createChild().onStop(record);
    scope.run('wait', async () => {
      if (await scope.waitUntil(() => false, 30)) return;
      record();
      scope.stop();
      scope.onStop(record);
      scope.run('late', record);
      scope.every(1, 'late', record, { startsNow: true });
    });
  });
  expect(times).toEqual([100, 100, 100]);
});

test('a failing task goes on, and each new unexpected failure is logged as an error', async () => {
  const bug = new TypeError('bug');
  const outcomes = [new DhtError('DHT_ERR_NO_QUORUM', 'outage'), bug, bug, null, bug];
  await recordRuns(() =>
    scope.every(10, 'task', () => {
      const error = outcomes.shift();
      if (error) throw error;
    }),
  );
  const error = { fields: { task: 'task', detail: expect.stringContaining('TypeError: bug') } };
  expect(log.lines.filter(({ level }) => level !== 'debug')).toMatchObject([error, error]);
});
