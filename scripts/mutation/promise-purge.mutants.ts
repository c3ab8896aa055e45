import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/kv/repair/tombstone-gc.ts',
    ['test/simulation/cluster/replication/tombstone-gc.slow.test.ts'],
    [
      ['a recent promise is purged', 'getBallotWallMs(ballot) <= latestMs', 'true'],
      ['a value on another replica is ignored', 'purgeTombstones(emptyEverywhere)', 'purgeTombstones(due)'],
    ],
  ),
  ...createMutants(
    'src/storage/index/store-state.ts',
    ['test/unit/storage/bodies/shard-files.test.ts'],
    [
      ['a pin is ignored', 'this.staged.getPinnedName(key) === null', 'true'],
      ['a later promise is purged', ' || !equalBallots(entry.promised, ballot)', ''],
    ],
  ),
  ...createMutants(
    'src/kv/register/acceptor.ts',
    ['test/unit/kv/register/rules.test.ts'],
    [['a purged promise is given again', 'rules.watermarkStopsAccept ? getBallotToExceed(state) : ', '']],
  ),
];
