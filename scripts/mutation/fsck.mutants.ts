/** Mutants for `dht fsck`, which must neither expose object names nor pass an incomplete check. */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/api/admin/admin-app.ts',
    ['test/integration/gateway-authentication.test.ts'],
    [['an operator runs a check', "'/v1/fsck').all(requireRole('admin'", "'/v1/fsck').all(requireRole('operator'"]],
  ),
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
