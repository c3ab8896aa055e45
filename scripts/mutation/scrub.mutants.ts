/** Mutants of the scrub's pacing and its projected duration. Each entry is [the bug, original code, replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/storage/maintenance/scrub.ts',
    ['test/unit/storage/maintenance/scrub.test.ts'],
    [
      [
        'reading does not count toward the schedule',
        'allottedMs - this.#getBacklogMs()) - since(startedAt)',
        'allottedMs)',
      ],
      [
        'the scrub takes all of the time of a slow drive',
        'Math.max(1, since(wokeAt), delayMs)',
        'Math.max(1, delayMs)',
      ],
      [
        'the scrub catches up at any rate',
        'Math.max(this.#getShortestMs(allottedMs), allottedMs - this.#getBacklogMs())',
        '(allottedMs - this.#getBacklogMs())',
      ],
      ['the scrub makes up for any delay', 'passDurationMs * MAX_LAG_FRACTION', 'Infinity'],
      ['the projection ignores the speed of the drive', 'Math.max(1, neededMs / allottedMs)', '1'],
      ['the projection is below the schedule', 'Math.max(1, neededMs / allottedMs)', '(neededMs / allottedMs)'],
      ['a restart during a long sleep repeats the key', 'if (getLeftMs() > MAX_SLEEP_MS) await', 'if (false) await'],
      ['a long sleep outlasts the filling of the drive', 'allottedMs = Math.min(allottedMs, currentMs);', ''],
      ['the projection of an empty drive stays', 'currentMs < allottedMs / 2', 'false'],
    ],
  ),
  ...createMutants(
    'src/node/status/ring-report.ts',
    ['test/unit/node/status/inventory.test.ts'],
    [['a slow scrub causes no warning', 'getSeconds(member) > MAX_SCRUB_SECONDS', 'false']],
  ),
];
