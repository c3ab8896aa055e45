/**
 * Mutants for the conditions of C1 to C8 that have no rule flag. Each entry is [the injected bug, the original code,
 * its replacement]. Source: docs/internals/erasure-coding.md.
 */
import { createMutants, type Mutant } from './mutant.ts';

const ROUNDS = ['test/unit/kv/register/shard-count.test.ts'];
const WRITES = ['test/simulation/cluster/erasure-coding/coded-writes.slow.test.ts'];
const STORE = ['test/unit/storage/bodies/shard-files.test.ts'];
const PINS = ['test/unit/storage/pinned-records.test.ts'];
const SHARD_SWEEPER = ['test/unit/kv/replication/shard-sweeper.test.ts'];
const SWEEPING = ['test/simulation/cluster/erasure-coding/shard-sweeping.slow.test.ts'];
const LAYOUTS = ['test/unit/cluster/layout/coded-layouts.test.ts'];
const CATCH_UP = ['test/unit/kv/repair/shard-catch-up.test.ts'];
const REBALANCES = ['test/simulation/must-fail/shard-catch-up-rules.slow.test.ts'];
const RECODING = ['test/simulation/must-fail/recoding-rules.slow.test.ts'];
const BODY_SWEEPER = ['test/unit/kv/bodies/repair/body-sweeper.test.ts'];
const SIMULATION = ['test/simulation/swarm/coded.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/kv/register/write-operation.ts', ROUNDS, [
    ['C1 a rejected PREPARE counts a shard', "report.state === 'promised' && report.isStaged", 'report.isStaged'],
  ]),
  ...createMutants('src/kv/register/joint-quorum.ts', ROUNDS, [
    [
      'C1 k + 1 shards count without a majority',
      'Math.max(majoritySize(set.length), this.#minVotes)',
      'this.#minVotes || majoritySize(set.length)',
    ],
  ]),
  ...createMutants('src/kv/bodies/write/pending-body.ts', WRITES, [
    ['C1 any unreadable link is exempt', "states.includes('damaged') && !states.includes(null)", 'true'],
    ['C1 a damaged link is exempt while a replica is down', ' && !states.includes(null)', ''],
  ]),
  ...createMutants('src/storage/store/local-pins.ts', STORE, [
    ['C1 a damaged shard counts', 'if (!this.#deps.bodies.has(key, bodyId)) return null;', ''],
    ['C3 a deferred discard is forgotten', 'this.#discardedPins.add(pin);', ';'],
  ]),
  ...createMutants('src/storage/index/store-state.ts', STORE, [
    ['C3 a checkpoint drops the pins', 'Array.from(this.staged.listPins(), toPinRecord)', '[]'],
    ['C3 an accepted shard is pinned', 'if (this.bodies.hasAcceptedBody(pin.key, pin.bodyId)) return;', ''],
    ['C3 pins have no limit', 'pin === null ? !hasRoom :', 'pin === null ? false :'],
    ['C8 the pin of a previous replica is not retained', "release === 'retain' && this.#rules.keepPrevious", 'false'],
    ['C8 a checkpoint ends the retention', 'location, now, this.#rules.keepPrevious', 'location, now'],
  ]),
  ...createMutants('src/storage/index/staged-bodies.ts', PINS, [
    ['C3 a pin goes with its register', 'if (pin.shard === undefined) this.drop', 'if (true) this.drop'],
    ['C3 storing a body again ends its pin', 'if (pin !== null && (shard', 'if (false && (shard'],
  ]),
  ...createMutants('src/kv/replication/shard-sweeper.ts', SHARD_SWEEPER, [
    ['C4 the shard of the chosen record is released', 'pin.bodyId !== getBodyId(record)', 'true'],
    ['C4 the pin of a later round is released', 'current === pin', 'current !== null'],
    ['C4 promises from before a restart are ignored', 'store.registers.recoveredPromiseCeiling', 'ZERO_BALLOT'],
    ['C4 a node with an unconfirmed log sweeps', ' || views.layoutBarrier() !== null', ''],
    ['C4 a check outlasts its layout', 'if (this.#getUsableView()?.layout.epoch !== view.layout.epoch) return;', ''],
    ['C4 a removed node sweeps', 'findMember(view.layout, view.self) === undefined', 'false'],
    ['C4 a damaged local record releases pins', 'await this.#isDamaged(candidate)', 'false'],
    ['C4 a damaged chosen record releases pins', ' || isLostRecord(record)', ''],
    ['C4 a shard that may be proposed again is deleted', "wasAccepted ? 'delete' : 'unpin'", "'delete'"],
    ['C4 a previous replica deletes its shards', "candidate.pins, 'retain'", 'candidate.pins'],
  ]),
  ...createMutants('src/kv/replication/shard-sweeper.ts', SWEEPING, [
    ['C4 a write-back below the promise releases pins', ' || isTooLow', ''],
  ]),
  ...createMutants('src/cluster/layout/slots.ts', LAYOUTS, [
    ['C5 a retained replica changes its slot', 'current.get(nodeId) ?? free++', 'free++'],
  ]),
  ...createMutants('src/cluster/layout/next-layout.ts', LAYOUTS, [
    ['C5 a departing replica needs no successor', '(isHandedOver ?', '(true ?'],
    ['C5 more than m replicas may be behind', '? layout.code.parityShards : 0', '? Infinity : 0'],
    [
      'C5 a forced leave goes below n members',
      'input.leaves.has(nodeId) && layout.code === undefined',
      'input.leaves.has(nodeId)',
    ],
    [
      'C5 two down members are given up at once',
      'limitLosses(layout, { joins, leaves, removals }, live)',
      '{ joins, leaves, removals }',
    ],
  ]),
  ...createMutants('src/cluster/layout/automatic-removal.ts', LAYOUTS, [
    ['C5 automatic removal ignores the shards', 'if (hasTooFewShards(layout, unavailableMembers))', 'if (false)'],
  ]),
  ...createMutants('src/kv/register/copy-decision.ts', CATCH_UP, [
    ['C6 the record of a minority is final', '2 * holderCount > oldReplicaCount && ', ''],
    ['C6 a higher promise is ignored', 'accepted.epoch === epoch || compareBallots(promised, accepted) <= 0', 'true'],
  ]),
  ...createMutants('src/kv/repair/shard-catch-up.ts', CATCH_UP, [
    ['C6 only a new replica needs its shards', 'isShardRecipient(sets, self)', '!sets.old.includes(self)'],
    ['C6 a removal relies on the successor', 'sets.old.some((id) => isRemoved(layout, id))', 'false'],
    ['C6 any local ballot suffices', ' || !equalBallots(summary.accepted, accepted)', ''],
    ['C6 a record without its shard suffices', "hasShard ? 'caught-up' : 'unsettled'", "'caught-up'"],
    ['C6 a write-back of another epoch suffices', 'chosen?.ballot.epoch !== epoch', 'chosen === null'],
    ['C6 a write-back needs no pin', 'return pinWrite !== null;', 'return true;'],
    ['C6 a pin needs no promise', 'isPromised ? null :', 'true ? null :'],
    ['C6 a silent source has no pins', 'if (replies.length < sources.length) return null;', ''],
    ['C6 a set shrinks to k replicas', 'summary.dataShards > 1 && this.#isTooWide(sets, summary.dataShards)', 'false'],
    ['C6 a write-back lets a set shrink to k replicas', 'this.#isTooWide(sets, body.dataShards ?? 1)', 'false'],
    [
      'C6 write-backs preempt the recode of a shrinking set',
      "return 'too-wide';",
      "return this.#mayBeOutvoted(sets, entry, sources) ? 'unsettled' : 'too-wide';",
    ],
  ]),
  ...createMutants('src/kv/replication/quorum-write.ts', SIMULATION, [
    ['C6 colliding write-backs do not back off longer', 'isCrowded ?', 'false ?'],
  ]),
  ...createMutants('src/kv/repair/shard-catch-up.ts', REBALANCES, [
    ['C6 a member that a body needs is removed', ' || this.#needsRemovedMember(sets, dataShards)', ''],
  ]),
  ...createMutants('src/kv/repair/recoder.ts', RECODING, [
    [
      'C7 a recode drops the metadata',
      "meta, hasWork, isHidden, body: 'staged'",
      "meta: [], hasWork, isHidden, body: 'staged'",
    ],
  ]),
  ...createMutants('src/storage/bodies/body-files.ts', STORE, [
    [
      'C8 a new link replaces a shard',
      'if (shard !== undefined) await this.#deps.beforeReplace',
      'if (false) await this.#deps.beforeReplace',
    ],
    ['C8 a link to identical data replaces a shard', 'if (request.shard !== undefined) await', 'if (false) await'],
    ['C8 a shard that the log does not name expires', '&& this.#deps.mayHaveShards();', '&& false;'],
  ]),
  ...createMutants('src/storage/bodies/displaced-shards.ts', STORE, [
    [
      'C8 a displaced shard is not durable',
      'await syncDirectory(repairDirectory); await syncDirectory(this.#directory);',
      '',
    ],
    [
      'C8 a shard without a footer is not kept',
      'chunkBytes: this.#chunkBytes, shard: logged',
      'chunkBytes: this.#chunkBytes',
    ],
    ['C8 a damaged displaced shard makes another redundant', "(await readWithRetry(check)) === 'intact'", 'true'],
  ]),
  ...createMutants('src/storage/bodies/local-bodies.ts', STORE, [
    ['C8 a wrong shard is kept', "this.marks.get(key, bodyId)?.kind === 'mismatch' || !options", '!options'],
  ]),
  ...createMutants('src/kv/bodies/repair/body-sweeper.ts', BODY_SWEEPER, [
    ['C8 any k shards make a displaced one spare', 'Number(owned.has(i))', '1'],
    ['C8 a shard of another slot counts', ' && outcome.reply.shard?.index === slot', ''],
    ['C8 a damaged shard counts', "outcome.reply.state === 'intact' && ", ''],
    ['C8 displaced shards are deleted during a restore', 'if (sleeper.isStopped || isRestoring()) return;', ''],
  ]),
];
