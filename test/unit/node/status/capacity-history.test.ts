/** What a node remembers of how full it was. */
import { beforeEach, describe, expect, test } from '@jest/globals';
import type { WallMs } from '../../../../src/common/domain/instant.ts';
import type { Disk } from '../../../../src/common/ports/disk.ts';
import { CapacityHistory, thinned } from '../../../../src/node/status/capacity-history.ts';
import { ManualClock } from '../../../support/replica-ring.ts';
import { testSimDisk } from '../../storage/test-disk.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const BEGIN_MS = 20_000 * DAY_MS;

class WallClock extends ManualClock {
  wallMs = BEGIN_MS;

  override wallNow(): WallMs {
    return this.wallMs as WallMs;
  }
}

test('fewer samples are kept the older they are, and none for ever', () => {
  let samples: readonly { atMs: number; usedBytes: number; bodyBytes: number }[] = [];
  const end = BEGIN_MS + 400 * DAY_MS;
  // A sample of each hour but for the last day, which has all.
  for (let atMs = BEGIN_MS; atMs <= end; atMs += atMs < end - DAY_MS ? HOUR_MS : 5 * MINUTE_MS)
    samples = thinned([...samples, { atMs, usedBytes: 0, bodyBytes: 0 }], atMs);
  const agesMs = samples.map(({ atMs }) => end - atMs);
  const countBelow = (ageMs: number): number => agesMs.filter((age) => age < ageMs).length;
  expect([countBelow(3 * HOUR_MS), countBelow(4 * DAY_MS)]).toEqual([36, 36 + 93]);
  expect(samples.length).toBeLessThan(500);
  expect(Math.max(...agesMs) / DAY_MS).toBeCloseTo(365, -1);
});

describe('the history of a node', () => {
  let clock: WallClock;
  let disk: Disk;
  let usedBytes = 0;

  const started = (): CapacityHistory =>
    new CapacityHistory({ clock, disk, directory: '/data', measure: () => ({ usedBytes: ++usedBytes, bodyBytes: 7 }) });
  /** Looks once a minute. */
  const run = async (history: CapacityHistory, durationMs: number): Promise<void> => {
    for (const end = clock.wallMs + durationMs; clock.wallMs < end; clock.wallMs += MINUTE_MS) history.look();
    await history.close();
  };

  beforeEach(async () => {
    clock = new WallClock();
    disk = testSimDisk('capacity').boot();
    await disk.makeDirectory('/data');
  });

  test('has a sample at once, and one every five minutes', async () => {
    const history = started();
    await run(history, 21 * MINUTE_MS);
    expect((await history.samples()).map(({ atMs }) => (atMs - BEGIN_MS) / MINUTE_MS)).toEqual([0, 5, 10, 15, 20]);
  });

  test('goes on after a clock that was ahead has been set right', async () => {
    clock.wallMs += 100 * DAY_MS;
    await run(started(), 2 * HOUR_MS);
    clock.wallMs = BEGIN_MS;
    const history = started();
    await history.samples();
    await run(history, 11 * MINUTE_MS);
    expect((await history.samples()).map(({ atMs }) => (atMs - BEGIN_MS) / MINUTE_MS)).toEqual([0, 5, 10]);
  });

  test('outlives a restart but for the last hour, and costs nothing before the first hour', async () => {
    const first = started();
    await run(first, 59 * MINUTE_MS);
    expect(await disk.list('/data')).toEqual([]);
    await run(first, 2 * MINUTE_MS);
    expect(await disk.list('/data')).toEqual(['capacity.json']);
    await run(first, 29 * MINUTE_MS);
    const second = started();
    await run(second, MINUTE_MS);
    const samples = await second.samples();
    expect(samples[0]).toEqual({ atMs: BEGIN_MS, usedBytes: expect.any(Number), bodyBytes: 7 });
    expect((samples.at(-1)?.atMs ?? 0) - BEGIN_MS).toBe(90 * MINUTE_MS);
    expect(samples).toHaveLength(14);
  });

  test.each(['no list', '[[1, 2]]', '{}'])('begins anew when its file is %j', async (text) => {
    const file = await disk.open('/data/capacity.json', 'create');
    await file.write(0, [Buffer.from(text)]);
    const history = started();
    await run(history, MINUTE_MS);
    expect(await history.samples()).toHaveLength(1);
  });
});
