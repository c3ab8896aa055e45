/** Mutants for the reads that count a full replica (R19). */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/simulation/cluster/environment/full-replica.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/kv/register/chosen-mark.ts', TESTS, [['two stalled logs agree', 'self.slice(0, 12)', "''"]]),
  ...createMutants('src/kv/register/write-operation.ts', TESTS, [
    ['a failed write-back erases the mark', 'this.hasFoundMark || ', ''],
  ]),
  ...createMutants('src/kv/replication/quorum-write.ts', TESTS, [
    ['a refused update stays on the replicas with space', 'sets.all.filter(isReady)', '[]'],
    ['a silent replica counts as ready', '(id === view.self || promisedBy.includes(id))', 'true'],
    ['a replica without the body counts as ready', 'write.hasFoundMark &&', 'false &&'],
    ['the coordinator accepts before its peer', 'NO_REPLICAS : [view.self]', 'NO_REPLICAS : []'],
    ['a write is not marked if a low replica is down', 'low.has(id) ? 1', 'false ? 1'],
    ['a huge write is not marked if a replica is down', 'HUGE_BODY_CHUNKS * options.bodies.chunkBytes', 'Infinity'],
  ]),
  ...createMutants('src/cluster/membership/peer-overload.ts', TESTS, [
    ['a replica stays low permanently', 'this.#low.delete(nodeId);', ';'],
  ]),
  ...createMutants('src/kv/replication/replica.ts', TESTS, [
    ['a read counts a ballot that is not durable', 'isUnsynced && accepted ?', 'false ?'],
    ['a sole replica reads from its stalled log', ' && findReplicasOf(layout, key).old.length > 1', ''],
  ]),
  ...createMutants('src/kv/replication/list-source.ts', TESTS, [
    ['a listing counts a ballot that is not durable', 'toUnsyncedBallot(entry.accepted, self)', 'entry.accepted'],
    ['a sole replica lists from its stalled log', 'findReplicasOf(layout, key).old.length === 1', 'false'],
  ]),
  ...createMutants('src/kv/repair/repair.ts', TESTS, [
    ['a lost mark is not replaced', 'this.antiEntropy.startEarly();', ';'],
    [
      'a body that does not fit is not marked',
      'isShortOfSpace(store.space.view())',
      "store.space.view().level !== 'ample'",
    ],
  ]),
];
