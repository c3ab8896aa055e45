/** Mutants that leak space, or that reclaim it too early. */
import { createMutants, type Mutant } from './mutant.ts';

const SIMULATION = 'test/simulation/cluster/replication/body-sweeper.slow.test.ts';
const FULL_VOLUME = ['test/unit/storage/space/full-volume.slow.test.ts'];
const LEDGER = ['test/unit/storage/space/space-ledger.test.ts'];
const SHRINK = 'test/unit/storage/maintenance/shrink.test.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/node/lifecycle/node-assembly.ts',
    [SIMULATION],
    [['unreferenced bodies are never swept', 'void sweeper.run();', '']],
  ),
  ...createMutants(
    'src/kv/bodies/repair/body-sweeper.ts',
    ['test/unit/kv/bodies/repair/body-sweeper.test.ts', SIMULATION],
    [
      ['one pass suffices', '&& previous.get(bodyId)?.isGarbage === true', ''],
      ['a silent member has no claims', "!== 'claims-reply') return null;", "!== 'claims-reply') continue;"],
      ['holds are not claims', '[...held, ...referenced]', 'referenced'],
      ['references are not claims', '[...held, ...referenced]', 'held'],
      ['a spare copy of a damaged body is swept', 'nodeId === self || !isStored', 'nodeId === self'],
      ["this node's own record is ignored", 'nodeId === self || !isStored', '!isStored'],
      ['one replica makes a copy redundant', 'replicas.every(', 'replicas.some('],
      ['sweeps during a recovery', '&& isRecoveryLayout(view.layout)', '&& false'],
      ['a rebalance needs no claims on intact links', "&& layout.phase === 'stable'", ''],
      ['an outage needs no claims on intact links', 'members.length === layout.members.length &&', ''],
      ['a minority of a range suffices', 'isMajority(old, isUp)', 'old.some(isUp)'],
      ['sweeps during an outage with ample space', "hasOutage && store.space.view().level === 'ample'", 'false'],
      ['an intact link on one replica suffices', '.all.every(isStoredOn)', '.all.some(isStoredOn)'],
      ['the new replicas need no link', '.all.every(isStoredOn)', '.old.every(isStoredOn)'],
      ['sweeps with an unconfirmed log', '|| views.layoutBarrier() !== null', ''],
      ['sweeps during a restore', 'isRestoring() || sleeper.isStopped', 'sleeper.isStopped'],
      ['a removed node sweeps', '!members.some(({ nodeId }) => nodeId === self)', 'false'],
      ['claims ignore the epoch', 'layout?.epoch !== epoch)', 'layout === undefined)'],
    ],
  ),
  ...createMutants(
    'src/storage/bodies/body-references.ts',
    ['test/unit/storage/index/large-index.test.ts'],
    [['one link hides the others', "if (links !== 'all') prefixes", 'prefixes']],
  ),
  ...createMutants(
    'src/cluster/layout/next-layout.ts',
    ['test/unit/cluster/layout/coded-layouts.test.ts'],
    [
      [
        'L15 a range is handed over before it has caught up',
        '(nodeId) => input.caughtUp.get(nodeId)?.has(sets.end) === true',
        '() => true',
      ],
      ['L15 new weights hand over the system records early', '!canHandOver(layout, system, input, rules)', 'false'],
      [
        'L15 a node that has taken over a range is still joining',
        'const members = admitJoining(layout);',
        'const members = [...layout.members];',
      ],
    ],
  ),
  ...createMutants(
    'src/kv/repair/replica-cleanup.ts',
    ['test/unit/kv/repair/replica-cleanup.test.ts'],
    [
      ['R15 a moving range is cleaned up', ' || range.isMoving', ''],
      ['R15 a recovery cleans up', ' && !isRecoveryLayout(layout)', ''],
    ],
  ),
  ...createMutants(
    'src/kv/replication/coordinator.ts',
    [SIMULATION],
    [
      ['the body of a lost race stays held', "isIdempotent === true || kind === 'written'", "kind === 'written'"],
      ['a conflict ends the hold', 'update, isFinal)', 'update, () => true)'],
    ],
  ),
  ...createMutants(
    'src/storage/bodies/body-references.ts',
    [SIMULATION],
    [['a body without a key has no references', 'search.positions.add(position);', 'void position;']],
  ),
  ...createMutants(
    'src/storage/index/entry-format.ts',
    ['test/unit/storage/index/large-index.test.ts'],
    [['a search for a body misses its links', 'BODY_TAG_OFFSET = 4', 'BODY_TAG_OFFSET = 8']],
  ),
  ...createMutants(
    'src/storage/maintenance/compaction-policy.ts',
    ['test/simulation/cluster/environment/full-volume.slow.test.ts'],
    [['pressure compacts only sparse segments', 'MAX_LIVE_FRACTION = 0.97', 'MAX_LIVE_FRACTION = 0.5']],
  ),
  ...createMutants('src/storage/space/space-ledger.ts', FULL_VOLUME, [
    ['deletes outpace compaction and merges', 'stepEndBytes - this.#usage.usedBytes', 'stepEndBytes + Infinity'],
    ['no space is kept for checkpoints', '(headroomBytes + backlogBytes)', 'backlogBytes'],
  ]),
  ...createMutants('src/storage/maintenance/compaction-policy.ts', FULL_VOLUME, [
    ['compaction takes the room for merges', 'lostBytes <= 0 ||', 'true ||'],
  ]),
  ...createMutants('src/storage/maintenance/store-usage.ts', FULL_VOLUME, [
    ['no space is kept for tombstones', 'TOMBSTONE_GROWTH_FACTOR = 3 / 2', 'TOMBSTONE_GROWTH_FACTOR = 0'],
  ]),
  ...createMutants('src/storage/space/floors.ts', LEDGER, [
    ['deletes with priority take the whole ballast', "PRIORITY_FRACTION * computeFloor('delete', inputs)", '0'],
  ]),
  ...createMutants('src/storage/space/floors.ts', FULL_VOLUME, [
    ['a merge takes the space of a checkpoint', ' + inputs.checkpointBytes', ''],
  ]),
  ...createMutants('src/storage/bodies/body-files.ts', FULL_VOLUME, [
    ['a file does not wait for compaction', 'MAX_SPACE_WAITS = 3', 'MAX_SPACE_WAITS = 0'],
  ]),
  ...createMutants(
    'src/storage/space/space-ledger.ts',
    ['test/unit/storage/space/space-ledger.test.ts'],
    [
      ['files take large steps near the floors', 'leftBytes >= 2 * floorBytes', 'true'],
      [
        'a step of files outlasts its sample',
        'this.#sample = sample; this.#fileStepEnd = -Infinity;',
        'this.#sample = sample;',
      ],
    ],
  ),
  ...createMutants('src/storage/space/ballast.ts', FULL_VOLUME, [
    ['the whole ballast is released at once', 'RELEASE_FRACTION = 1 / 16', 'RELEASE_FRACTION = 1'],
  ]),
  ...createMutants(
    'src/storage/tables/merge-policy.ts',
    ['test/unit/storage/tables/merge-policy.test.ts'],
    [['runs pile up on a full disk', '  return best;', '  return null;']],
  ),
  ...createMutants(
    'src/storage/maintenance/compaction-policy.ts',
    [SHRINK],
    [['a few deletes compact dense segments', 'missingBytes > 0 ?', 'true ?']],
  ),
  ...createMutants(
    'src/storage/maintenance/checkpoint-reader.ts',
    [SHRINK],
    [['a restart forgets the deleted bytes', 'target.state.debt.bytes = debtBytes', '']],
  ),
  ...createMutants('src/storage/space/space-guard.ts', FULL_VOLUME, [
    [
      'a refused file copy drains the ballast',
      "this.ledger.getSpareBytes('file-copy', this.ballastBytes) >= 0",
      'true',
    ],
    ['a past shortage compacts dense segments', ' - this.#freeBytes);', ');'],
    ['uploads do not wait for compaction', 'trigger: 9 / 8', 'trigger: -Infinity'],
    ['tiny objects get no ballast', 'BALLAST_PER_INDEX_BYTE = 16', 'BALLAST_PER_INDEX_BYTE = 0'],
    ['garbage gives uploads no credit', " + this.ledger.getCredit('upload')", ''],
    ['an empty store gets the whole ballast', 'BALLAST_STEP_BYTES = 4', 'BALLAST_STEP_BYTES = 256'],
    ['an upload may use up the reserve', "'file-copy' : 'transfer'", "'file-copy' : 'file-copy'"],
  ]),
  ...createMutants('src/storage/local-store.ts', FULL_VOLUME, [
    [
      'segments do not fit the volume',
      "space.fitSize('segment', this.#options.segmentBytes)",
      'this.#options.segmentBytes',
    ],
  ]),
  ...createMutants('src/storage/maintenance/segment-usage.ts', FULL_VOLUME, [
    ['compaction counts its own overhead as a gain', 'MOVE_RECORD_BYTES = 64', 'MOVE_RECORD_BYTES = 0'],
  ]),
  ...createMutants(
    'src/platform/runtime/conversion/conversion-files.ts',
    ['test/unit/app/program/system-entries.test.ts'],
    [['a discarded copy takes system entries with it', '!isSystemEntry(name)', 'true']],
  ),
  ...createMutants(
    'src/migration/conversion/deletion/system-removal.ts',
    ['test/unit/app/program/system-entries.test.ts'],
    [['.minio.sys takes system entries with it', 'if (isWellKnownSystemEntry(name)) continue;', '']],
  ),
  ...createMutants(
    'src/platform/runtime/disk/file-system-space.ts',
    ['test/unit/platform/runtime/disk/file-system-space.test.ts'],
    [
      ['blocks are counted in transfer sizes', 'stats.frsize || stats.bsize', 'stats.bsize'],
      ['reserved blocks count as used', 'toBytes(used + available)', 'toBytes(blocks)'],
    ],
  ),
  ...createMutants(
    'src/common/domain/drives/space-level.ts',
    ['test/unit/node/status/capacity/usable-capacity.test.ts'],
    [['unidentified file systems are merged', '!a.fileSystemId || ', '']],
  ),
];
