/**
 * Replays seeds that once failed. A seed reproduces its scenario only while fault and workload generation are
 * unchanged, so important scenarios also have a directed test where possible.
 */
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { createSwarmRun } from '../harness/swarm-run.ts';

const REGRESSION_SEEDS: readonly (readonly [seed: number, description: string])[] = [
  [183, 'replicas of the newest version were counted by ballot'],
  [52181, 'a staged body expired on every replica before its ACCEPT, and the write retried forever'],
  [85536, 'a staged body expired while streaming from a node that no longer replicated the range'],
  [12215, 'a leaving node exited as the last member while the joining node was partitioned'],
  [301019, 'a previous replica never cleaned up its data after a restart'],
  [210105, 'clients of the healthy majority kept retrying through a node that had not been admitted'],
  [511066, 'writes always returned unknown for a key whose watermark came from a fast clock'],
  [515674, 'the fault plan wiped the only voter of a two-node cluster after a leave'],
  [7018248, 'a tombstone had expired on a coordinator with a fast clock, but not on the replica that missed the purge'],
  [7015083, 'a corrupt record found by compaction was not repaired until the next scrub'],
  [7004405, 'a record was corrupted at the end of the run and first read by the checker'],
  [501479, 'a partitioned sender restarted streaming an overwritten body, which was slow to time out'],
];

test.each(REGRESSION_SEEDS)('seed %i: %s', async (seed) => {
  expect((await createSwarmRun({ seed, linesMax: 0, rules: ALL_RULES }).run()).violations).toEqual([]);
});
