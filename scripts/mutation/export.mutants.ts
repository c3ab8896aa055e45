/** Mutants for `dht export`: what it may read, trust and write. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/integration/recovery/offline-export.slow.test.ts'];
const CODED_TESTS = ['test/simulation/cluster/erasure-coding/coded-export.slow.test.ts'];
const SALVAGE_TESTS = ['test/unit/storage/directory/salvage/salvage.slow.test.ts'];
const GAP_TESTS = ['test/simulation/cluster/damage/index-gaps.slow.test.ts'];
const PIN_TESTS = ['test/unit/storage/pinned-records.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/kv/offline/stopped-nodes.ts', TESTS, [
    ['a running node is read', 'await isLocked(directory)', 'false'],
    ['a restart is ignored', 'await store.hasRestarted()', 'false'],
    ['a copy of a node counts twice', 'checkDistinct(stores);', ''],
    ['a replica that missed its return counts', '>= (startEpochs?.get(nodeId) ?? 0)', '>= 0'],
    ['a majority suffices during a recovery', 'if (!isRecoveryLayout(layout)) return false;', 'return false;'],
    ['a majority suffices before the merge', "identity.restore?.stage ?? 'running'", "'running'"],
    ['new replicas count toward the quorum', 'old.includes(store.identity.nodeId));', 'true);'],
  ]),
  ...createMutants('src/kv/offline/offline-registers.ts', TESTS, [
    ['a previous replica resurrects a key', 'if (hasQuorum) return candidates;', ''],
  ]),
  ...createMutants('src/kv/offline/stopped-nodes.ts', CODED_TESTS, [
    ['an acknowledged coded write is skipped', 'behind.length >= majoritySize(old.length)', 'behind.length > 0'],
  ]),
  ...createMutants('src/storage/directory/store-recovery.ts', SALVAGE_TESTS, [
    ['index gap: a failed rebuild deletes the old files', 'await checkBeforeRebuild(deps, options)', 'null'],
  ]),
  ...createMutants('src/node/lifecycle/monitoring/index-gap-monitor.ts', GAP_TESTS, [
    ['index gap: a rebuild relies on a damaged peer', ' && corruptCount === 0 && gaps.length === 0', ''],
  ]),
  ...createMutants('src/kv/offline/salvage.ts', PIN_TESTS, [
    ['salvage drops the pins', 'of state.snapshotPins()', 'of []'],
  ]),
  ...createMutants('src/kv/offline/salvage.ts', CODED_TESTS, [
    [
      'salvage drops the shard numbers',
      'storedAt === BODY_IN_FILE || bytes !== null ? indexed : footer?.shard',
      'undefined',
    ],
  ]),
  ...createMutants('src/platform/runtime/cli-files/export-directory.ts', TESTS, [
    ['the output may have files', '!names.every(isWellKnownSystemEntry)', 'false'],
    [
      'the output may be in a data directory',
      'isWithinDirectory(realPath, await resolveLinks(dataDirectory))',
      'false',
    ],
    ['a file is overwritten', 'lstatSync(target, { throwIfNoEntry: false }) !== undefined', 'false'],
  ]),
  ...createMutants('src/cli/commands/recovery/export-files.ts', TESTS, [
    ['a key may leave the output', 'toPathSegments(name);', "name.split('/');"],
    ['a key may use the reserved directory', 'segments?.[0]?.toLowerCase() === EXPORT_RESERVED_NAME', 'false'],
  ]),
];
