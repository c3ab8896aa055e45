/** Mutants for `dht fsck`, which must neither expose object names nor pass an incomplete check. */
import { createMutants, createPermissionMutants, type Mutant } from './mutant.ts';

const LOST_TESTS = ['test/unit/maintenance/fsck/lost-versions.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createPermissionMutants('cluster', [['an operator runs a check', 'CheckObjects', 'operator']]),
  ...createPermissionMutants('cluster', [
    ['an operator lists lost items', 'ListLostItems', 'operator'],
    ['an operator adopts a copy', 'AdoptLostObject', 'operator'],
    ['an operator discards a version', 'DiscardLostObject', 'operator'],
  ]),
  ...createMutants(
    'src/api/admin/status-handlers.ts',
    ['test/integration/auth/admin-effects.test.ts'],
    [['the status names lost objects to anyone', ' && maySeeObjectNames(context)', '']],
  ),
  ...createMutants(
    'src/maintenance/fsck/discard-system-record.ts',
    ['test/unit/maintenance/fsck/lost-system-records.test.ts'],
    [
      ['a rebuilt bucket has no Deny', "Effect: 'Deny'", "Effect: 'Allow'"],
      ['a rebuilt bucket obeys ACLs', "ownership: 'BucketOwnerEnforced',", ''],
      ['a discarded policy is deleted', 'value: { name: id, document: PLACEHOLDER_POLICIES.lost },', ''],
      ['a rebuilt bucket is unversioned', "versioning: 'enabled'", "versioning: 'off'"],
      ['a rebuilt bucket loses its objects', 'newestId || toSeq', 'toSeq'],
    ],
  ),
  ...createMutants('src/maintenance/fsck/discard-rows.ts', LOST_TESTS, [
    ['a discard deletes a part that a version uses', 'upload.id)) !== 0', 'upload.id)) === null'],
  ]),
  ...createMutants('src/model/transaction/plans.ts', LOST_TESTS, [
    ['a discard ignores a pending lock', 'isLocked(known,', 'isLocked(victim,'],
  ]),
  ...createMutants('src/maintenance/fsck/discard.ts', LOST_TESTS, [
    ['a discard bypasses GOVERNANCE retention', "guard, 'lost')", "guard, 'governance')"],
    ['an intact version is discarded', "return kind === 'body-lost';", 'return true;'],
    [
      'a discard is replicated',
      'plan, event: null',
      "plan, event: { type: 'ObjectRemoved:Delete', principal: null } as const",
    ],
    ['a dry run discards a version', 'isDryRun ? null : change', 'change'],
    ['a dry run discards a record', 'if (!this.#request.isDryRun) await replaceLost', 'await replaceLost'],
    ['discarding a head drops the older versions', 'if (prev === null) return { kind', 'return { kind'],
  ]),
  ...createMutants('src/maintenance/fsck/lost-version.ts', LOST_TESTS, [
    ['unavailable data counts as lost', '(assumesLost && failure.code', '(failure.code'],
  ]),
  ...createMutants('src/maintenance/fsck/adopt.ts', LOST_TESTS, [
    ['a wrong encrypted chunk is staged', 'this.#checkedDigests !== null &&', 'false &&'],
    ['any small copy is adopted', '!matchesDigest(bytes, digest)', 'false'],
    ['any large copy is adopted', 'digest !== this.#body.digest', 'false'],
  ]),
  ...createMutants(
    'src/node/status/objects/shard-check.ts',
    ['test/simulation/cluster/erasure-coding/coded-fsck.slow.test.ts'],
    [['a shard that is still needed is rejected', 'countShards(others) < this.#dataShards', 'false']],
  ),
  ...createMutants(
    'src/kv/replication/list-run.ts',
    ['test/unit/kv/replication/listing.test.ts'],
    [['every listing skips unavailable ranges', 'from, skipsUnavailable);', 'from, true);']],
  ),
  ...createMutants(
    'src/cli/commands/recovery/fsck-command.ts',
    ['test/unit/cli/commands/recovery/fsck.test.ts'],
    [
      ['a check with skipped ranges passes', 'this.#skippedRanges.size > 0', 'false'],
      ['a check with skipped ranges clears known damage', '!report.hasSkippedRanges', 'true'],
    ],
  ),
];
