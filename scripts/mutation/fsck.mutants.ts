/** Mutants for `dht fsck`, which must neither expose object names nor pass an incomplete check. */
import { createMutants, createPermissionMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createPermissionMutants('cluster', [['an operator runs a check', 'CheckObjects', 'operator']]),
  ...createMutants(
    'src/kv/replication/list-run.ts',
    ['test/unit/kv/replication/listing.test.ts'],
    [['every listing skips unavailable ranges', 'from, skipsUnavailable);', 'from, true);']],
  ),
  ...createMutants(
    'src/cli/commands/fsck-command.ts',
    ['test/unit/cli/commands/fsck.test.ts'],
    [
      ['a check with skipped ranges passes', 'this.#skippedRanges.size > 0', 'false'],
      ['a check with skipped ranges clears known damage', '!report.hasSkippedRanges', 'true'],
    ],
  ),
];
