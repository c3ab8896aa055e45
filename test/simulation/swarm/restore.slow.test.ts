/** `npm run test:release -- swarm` runs many more seeds. */
import { test } from '@jest/globals';
import { runRestoreSimulation } from '../harness/s3/restore-run.ts';
import { expectSituation } from '../must-fail/component-case.ts';
import { CASE_TIMEOUT_MS } from '../must-fail/stored-case.ts';

test(
  'a restore from snapshots keeps what was acknowledged before the first one (I31)',
  async () => {
    const events = ['restore-all', 'crash', 'partial-partition', 'no-space'];
    await expectSituation('restore/replicated', events, runRestoreSimulation);
  },
  CASE_TIMEOUT_MS,
);

test(
  'the same holds with the code 2+1, if a snapshot is missing and writes are rolled back',
  async () => {
    await expectSituation('restore/missing-snapshot', ['missingSnapshots', 'rollbacks', 'droppedVersions'], (source) =>
      runRestoreSimulation(source, { dataShards: 2, parityShards: 1 }),
    );
  },
  CASE_TIMEOUT_MS,
);
