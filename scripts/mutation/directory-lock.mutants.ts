/** Mutants for the directory lock. Each entry is [injected bug, original code, replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/simulation/cluster/environment/shared-volume.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/storage/directory/directory-guard.ts', TESTS, [
    ['a late write is acknowledged', 'await (lease?.renew() ?? this.#verify());', ''],
    ['a file is deleted without the lock', 'this.#modify(() => disk.remove(path), path)', 'disk.remove(path)'],
  ]),
  ...createMutants('src/storage/directory/lease.ts', TESTS, [
    ['a holder in standby is taken for dead', 'await challenge(disk, directory);', ''],
    [
      'a client is served on the strength of a cached poll',
      'return this.#isStandby && this.#isValid',
      'return this.#isValid',
    ],
    ['a lease outlasts a suspension', 'clock.wallNow() - wall', '0'],
    ["a waiting successor deletes the holder's ballast", 'if (rivals.size === 0) throw error;', 'throw error;'],
  ]),
  ...createMutants(
    'src/storage/directory/ownership-monitor.ts',
    ['test/unit/storage/directory/ownership-monitor.test.ts'],
    [['a takeover goes unnoticed during standby', 'id === this.#pinned?.id', 'this.#pinned !== null']],
  ),
  ...createMutants('src/storage/directory/takeover.ts', TESTS, [
    ['a late write reaches the log', 'if (isDirty || hasForeignSocket)', 'if (false)'],
    ['a process without a lease keeps writing', 'if (hasForeignSocket) await evict(deps, directory);', ''],
  ]),
  ...createMutants(
    'src/platform/runtime/disk/directory-lock.ts',
    ['test/integration/storage/node-disk-lock.test.ts'],
    [
      ['a revoked file lock is still trusted', 'opened.size === size', 'true'],
      [
        'the lease of another machine is ignored',
        'names.every((name) => isHolderInScope',
        'names.some((name) => isHolderInScope',
      ],
    ],
  ),
  ...createMutants(
    'src/host/drives/supervisor.ts',
    ['test/unit/host/startup.test.ts'],
    [
      ['two supervisors split the drives', '!this.#drives.some(({ isOpening }) => isOpening)', 'true'],
      ['a successor takes the drive of a restarting node', 'nodes.length / 2', 'nodes.length'],
      ['one stuck node keeps a successor from starting', 'nodes.length / 2', '1'],
    ],
  ),
  ...createMutants('src/node/lifecycle/node-assembly.ts', TESTS, [
    ['a replaced node serves stale reads', 'guard.getBarrier()', 'null'],
  ]),
];
