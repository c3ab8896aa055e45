import { expect, test } from '@jest/globals';
import { scaled } from '../../support/long-run.ts';
import { createTestRandom } from '../../unit/storage/test-disk.ts';
import { IndexRun, type Fault } from './index-run.ts';

const FAULTS: readonly Fault[] = ['crash', 'kill', 'ENOSPC'];
const STEPS = 80;
const TIMEOUT_MS = 600_000;

test.each(FAULTS)(
  'the index matches the model after a fault at any write (%s)',
  async (fault) => {
    const baseline = new IndexRun(fault);
    await baseline.runLifetime(STEPS);
    expect(baseline.store?.state.index.tables.stats().merges).toBeGreaterThan(0);
    expect(baseline.store?.maintenance.report().compactedSegments).toBeGreaterThan(0);
    for (let faultAt = 1; faultAt <= baseline.writes; faultAt += scaled(29, 1)) {
      const run = new IndexRun(fault);
      await run.runLifetime(STEPS, fault, faultAt);
      await run.runLifetime(10, 'crash', 1 + (faultAt % 40));
      await run.runLifetime(0);
    }
  },
  TIMEOUT_MS,
);

// Only about two in three seeds detect a compaction move without a base entry, and storage changes shift which.
test.each(Array.from({ length: scaled(4, 20) }, (_, seed) => seed))(
  'the index matches the model after repeated faults (seed %i)',
  async (seed) => {
    const run = new IndexRun(`repeated ${seed}`);
    const random = createTestRandom(`faults ${seed}`);
    for (let i = 0; i < 30; i++)
      await run.runLifetime(50, FAULTS[random.intBelow(FAULTS.length)], random.intBelow(200));
    await run.runLifetime(2 * STEPS);
    expect(run.store?.maintenance.report().removedSegments).toBeGreaterThan(0);
  },
  TIMEOUT_MS,
);
