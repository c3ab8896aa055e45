/** Mutants for `dht salvage` and the detection of log damage. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/unit/storage/directory/salvage/salvage.slow.test.ts'];
const SIMULATION = ['test/simulation/cluster/damage/salvage.slow.test.ts'];
const ISOLATION = ['test/simulation/cluster/damage/damage-isolation.slow.test.ts'];
const EVIDENCE = ['test/unit/storage/directory/salvage/index-evidence.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/storage/directory/log-recovery.ts',
    ['test/unit/storage/crash.slow.test.ts'],
    [['a corrupt last batch is truncated', '!(await isTornWrite(source, offset, salt))', 'false']],
  ),
  ...createMutants('src/storage/directory/store-recovery.ts', TESTS, [
    ['a shortened log is accepted', 'end.position < minEnd', 'false'],
  ]),
  ...createMutants('src/storage/directory/log-end-file.ts', TESTS, [
    ['a log that was shortened after a crash is accepted', 'isValid ? getU64(bytes, 0) : 0', '0'],
  ]),
  ...createMutants('src/storage/directory/store-directory.ts', TESTS, [
    [
      'the body of a torn write is collected',
      'identity = { ...identity, ...(await keepTornTail(deps, options, previousIdentity, recovered)) };',
      ';',
    ],
  ]),
  ...createMutants(
    'src/storage/log/log-segments.ts',
    ['test/unit/storage/log/log-segments.test.ts'],
    [
      ['a foreign segment is read', '!isForeign(headers, segment, salt)', 'true'],
      ['a segment is unlinked while a read opens it', 'await Promise.allSettled(this.#pendingOpens);', ''],
    ],
  ),
  ...createMutants('src/storage/log/damaged-batch.ts', TESTS, [
    ['the length of a damaged body is trusted', 'return fallback ?? ', 'return '],
  ]),
  ...createMutants('src/storage/directory/salvage/segment-scan.ts', TESTS, [
    ['a copy of a batch is replayed', ' && header.position === this.#toPosition(offset)', ''],
  ]),
  ...createMutants('src/storage/directory/salvage/index-evidence.ts', EVIDENCE, [
    ['lost index: a key that is newer than the runs is removed', '&& recordAt < position', ''],
    ['lost index: a key in a gap is removed', 'found?.value === null', '(found?.value ?? null) === null'],
    ['lost index: absence from the runs is ignored', 'if (found?.value === null) return true;', ''],
    ['lost index: removal markers are ignored', 'row.valueBytes === REMOVED', 'false'],
    ['lost index: newer rows are ignored', 'isNewer && log.isSkipped(row.recordAt)', 'false'],
    ['lost index: an unsolved bucket counts as proven', 'return dead !== null;', 'return true;'],
    ['lost index: the checkpoint is not used for the layout', '...checkpoint.state.node.toLogRecords(), ', ''],
  ]),
  ...createMutants('src/storage/directory/salvage/salvage-writer.ts', EVIDENCE, [
    ['killed salvage: a log that was in use is removed', 'if (marker !== null) await', 'await'],
  ]),
  ...createMutants('src/storage/directory/salvage/dead-registers.ts', EVIDENCE, [
    ['lost index: a wrong solution is used', 'if (rest !== 0n) return null;', ''],
  ]),
  ...createMutants('src/storage/directory/salvage/lossy-replay.ts', EVIDENCE, [
    ['lost index: a promise before a compacted segment loses its key', 'replay.forgetPromises();', ';'],
    ['lost index: the move of a staged body is ignored', 'record.key === null &&', 'false &&'],
    ['mixed ages: an index that references missing records is used', 'return written === null ||', 'return true ||'],
    [
      'mixed ages: runs beyond the end of the log are ignored',
      'replay.position < minEnd',
      'replay.position < options.minEnd',
    ],
    ['mixed ages: the original of a moved body is ignored', 'isBetter && this.isSkipped(record.bodyAt)', 'false'],
    ['lost index: a proof outlasts a later gap', 'this.unprovenBuckets = null;', ''],
  ]),
  ...createMutants('src/storage/directory/salvage/lossy-replay.ts', TESTS, [
    ['an older value passes for the current one', 'if (!isCopy) this.#markLost(key, name);', ''],
  ]),
  ...createMutants('src/kv/offline/salvage.ts', TESTS, [
    ['authentication falls open', 'isAuthUnknown && store.gapEnd > 0', 'false'],
    ['a lost revocation stays lost', 'if (order !== 0) return order > 0;', 'if (order !== 0) return false;'],
  ]),
  ...createMutants('src/kv/offline/salvage.ts', ISOLATION, [
    ['unexplained body files are left to be collected', 'await setBodiesAside(disk, directory, bodyIds);', ''],
  ]),
  ...createMutants('src/kv/offline/stopped-nodes.ts', ISOLATION, [
    [
      'an export omits a damaged directory',
      'if (store !== null) stores.push',
      'if (store?.isLossy === false) stores.push',
    ],
  ]),
  ...createMutants('src/kv/offline/salvage.ts', TESTS, [
    ['a salvaged node votes', "rolledBackAfter: store.identity.rolledBackAfter ?? '', ", ''],
  ]),
  ...createMutants('src/storage/read-only-store.ts', SIMULATION, [
    [
      'one flipped bit loses data',
      "recovered === null || recovered.kind === 'corrupt') {",
      'recovered === null) recovered = await recoverStore(recoveryDeps, log); else if (false) {',
    ],
  ]),
];
