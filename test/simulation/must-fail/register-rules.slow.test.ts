/** Each test disables one safety rule of the per-key Paxos register and expects a consistency violation. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { HLC_STEPS_PER_MS, ZERO_BALLOT, type Ballot } from '../../../src/common/domain/registers/ballot.ts';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import type { VotingSets } from '../../../src/kv/register/joint-quorum.ts';
import { ReadTally, type ReadDecision } from '../../../src/kv/register/read-decision.ts';
import { decideCatchUp } from '../../../src/kv/register/copy-decision.ts';
import { checkLinearizability, type HistoryEntry } from '../harness/checkers/linearizability.ts';
import { OBJECT_MODEL, type ModelOp, type ModelResult } from '../harness/checkers/object-model.ts';
import { runRegisters } from '../harness/memory/register-run.ts';
import { peek } from '../../support/peek.ts';
import { DurableReplica } from '../../support/durable-replica.ts';
import { ballot, createLiveRecord, nodeId, RegisterReplica } from '../../support/register-replica.ts';
import { createSingleRangeLayout, ReplicaCluster } from '../../support/replica-cluster.ts';
import { expectComponentViolation } from './component-case.ts';
import { CASE_TIMEOUT_MS } from './stored-case.ts';

const historyEntry = (
  invokeAt: number,
  returnAt: number | null,
  op: ModelOp,
  result: ModelResult | null,
): HistoryEntry<ModelOp, ModelResult> => ({ client: 'c', key: 'k', op, invokeAt, returnAt, result });

describe('the register simulation finds a violation with a rule disabled:', () => {
  const cases: readonly (readonly [string, keyof Rules])[] = [
    ['a replica acknowledges before fsync', 'replyAfterFsync'],
    ['a write is retried after tombstone GC purged the record of its first attempt', 'retryChecksPurgedHistory'],
    ['a wiped node keeps its node ID', 'emptyDiskGetsNewId'],
    ['a read does not write back the value that it returns', 'readWriteBack'],
    ['a retry is applied twice', 'idempotentRetry'],
    ['only joining nodes catch up during a rebalance', 'retainedCatchUp'],
    ['a node keeps stale keys when it becomes a replica of a token range again', 'discardsStaleRanges'],
    ['a node does not discard stale data atomically with adopting a layout', 'discardWithLayout'],
    ['a replica accepts a record without its body', 'acceptNeedsBody'],
    ['a replica serves requests from another layout epoch', 'epochFence'],
    ['a write during a rebalance needs only a quorum of the new replicas', 'jointQuorum'],
    ['a write during a rebalance needs only a quorum of the previous replicas', 'requiresNewSetQuorum'],
    ['a tombstone is purged when only a majority holds it', 'purgeRequiresAllReplicas'],
    ['a replica purges a key without rechecking that it is still a tombstone', 'purgeRechecksTombstone'],
    ['tombstone GC does not repair replicas whose tombstones differ', 'purgeReconcilesReplicas'],
  ];
  const otherViolations: Partial<Record<keyof Rules, RegExp>> = {
    acceptNeedsBody: /without holding its body/,
    discardWithLayout: /not linearizable|never purged/,
    purgeReconcilesReplicas: /never purged/,
  };
  test.each(cases)(
    '%s',
    async (_title, rule) => {
      const rules = { ...ALL_RULES, [rule]: false };
      const expected = otherViolations[rule] ?? /not linearizable/;
      const runCase = await expectComponentViolation(`registers/${rule}`, expected, (source) =>
        runRegisters(source, rules),
      );
      expect((await runRegisters(runCase, ALL_RULES)).violation).toBeNull();
    },
    CASE_TIMEOUT_MS,
  );
});

/**
 * Shows why a one-round read must compare ballots instead of versions. Random search does not find this trace. Replicas
 * are a, b and c, ballots are b0 to b4, and values are w (initial), v and x.
 *
 * Replica a accepts v at b1 and replica b accepts v at b3, so two replicas hold v although it is not chosen. Meanwhile,
 * replica c accepts x, a conditional write over w, at b2. The read decision `agreed` means "return the value without a
 * write-back"; `split` means that the replicas disagree.
 */
function readAtTwoBallots(rules: Rules): {
  readonly decision: ReadDecision;
  readonly history: readonly HistoryEntry<ModelOp, ModelResult>[];
} {
  const [a, b, c] = [new RegisterReplica(), new RegisterReplica(), new RegisterReplica()];
  const sets: VotingSets = { old: [nodeId('a'), nodeId('b'), nodeId('c')], new: [], isMoving: false };
  const [b0, b1, b2, b3, b4] = [ballot(1), ballot(2), ballot(3), ballot(4), ballot(5)];
  const [w, v, x] = [createLiveRecord(b0), createLiveRecord(b1), createLiveRecord(b2)];
  for (const replica of [a, b, c]) replica.accept(b0, w);
  a.prepare(b1);
  expect(b.prepare(b1).accepted?.record).toBe(w);
  expect(a.accept(b1, v)).toBe('accepted');
  b.prepare(b2);
  expect(c.prepare(b2).accepted?.record).toBe(w);
  expect(a.prepare(b3).accepted?.record).toBe(v);
  b.prepare(b3);
  expect(b.accept(b3, v)).toBe('accepted');
  expect(c.accept(b2, x)).toBe('accepted');
  const tally = new ReadTally(sets, rules);
  tally.add(nodeId('a'), a.accepted);
  const decision = tally.add(nodeId('b'), b.accepted);
  // The next round reads replicas a and c. Value x has the higher ballot and is chosen.
  a.prepare(b4);
  expect(c.prepare(b4).accepted?.record).toBe(x);
  expect([a.accept(b4, x), c.accept(b4, x)]).toEqual(['accepted', 'accepted']);
  const history = [
    historyEntry(0, 1, { kind: 'put', writeId: 'w', condition: { kind: 'none' } }, { kind: 'stored', isCreated: true }),
    historyEntry(2, null, { kind: 'put', writeId: 'v', condition: { kind: 'none' } }, null),
    historyEntry(
      3,
      20,
      { kind: 'put', writeId: 'x', condition: { kind: 'tag', tag: 'w' } },
      { kind: 'stored', isCreated: false },
    ),
    historyEntry(30, 31, { kind: 'get' }, { kind: 'value', writeId: 'x' }),
  ];
  if (decision === 'agreed') history.push(historyEntry(10, 11, { kind: 'get' }, { kind: 'value', writeId: 'v' }));
  return { decision, history };
}

describe('a one-round read of one version accepted at two ballots', () => {
  test('returns a value that is later lost if only versions are compared', () => {
    const { decision, history } = readAtTwoBallots({ ...ALL_RULES, readEqualBallots: false });
    expect(decision).toBe('agreed');
    expect(checkLinearizability(history, OBJECT_MODEL, 1000).kind).toBe('violation');
  });
  test('requires a write-back with the rule enabled', () => {
    const { decision, history } = readAtTwoBallots(ALL_RULES);
    expect(decision).toBe('split');
    expect(checkLinearizability(history, OBJECT_MODEL, 1000).kind).toBe('linearizable');
  });
});

/**
 * Shows why catch-up must transfer promises. Random search does not find this trace. The replica set changes from {a,
 * b, c} to {a, c, d}. Only replica a accepts v, at ballot b1. Replicas b and c have promised b2, and only c accepts the
 * initial value w again at b2. Replica d then catches up from a and b.
 */
function readAfterRebalance(rules: Rules): {
  readonly decision: string;
  readonly history: readonly HistoryEntry<ModelOp, ModelResult>[];
} {
  const [a, b, c, d] = [new RegisterReplica(), new RegisterReplica(), new RegisterReplica(), new RegisterReplica()];
  const [b0, b1, b2, b3] = [ballot(1), ballot(2), ballot(3), ballot(4, 3)];
  const [w, v] = [createLiveRecord(b0), createLiveRecord(b1)];
  for (const replica of [a, b, c]) replica.accept(b0, w);
  for (const replica of [a, b, c]) replica.prepare(b1);
  for (const replica of [b, c]) expect(replica.prepare(b2).accepted?.record).toBe(w);
  expect([a.accept(b1, v), b.accept(b1, v), c.accept(b1, v)]).toEqual(['accepted', 'rejected', 'rejected']);
  expect(c.accept(b2, w)).toBe('accepted');
  const sourceState = { promised: b.promised, accepted: b1 };
  const { kind } = decideCatchUp(
    { promised: ZERO_BALLOT, accepted: ZERO_BALLOT, watermark: ZERO_BALLOT },
    sourceState,
    2,
    rules,
  );
  if (kind === 'copy') d.accept(b1, v);
  const tally = new ReadTally({ old: [nodeId('a'), nodeId('c'), nodeId('d')], new: [], isMoving: false }, rules);
  tally.add(nodeId('a'), a.accepted);
  const decision = tally.add(nodeId('d'), d.accepted);
  // The next round reads replicas a and c. Value w has the higher ballot and is chosen.
  a.prepare(b3);
  expect(c.prepare(b3).accepted?.record).toBe(w);
  const history = [
    historyEntry(0, 1, { kind: 'put', writeId: 'w', condition: { kind: 'none' } }, { kind: 'stored', isCreated: true }),
    historyEntry(2, null, { kind: 'put', writeId: 'v', condition: { kind: 'none' } }, null),
    historyEntry(30, 31, { kind: 'get' }, { kind: 'value', writeId: 'w' }),
  ];
  if (decision === 'agreed') history.push(historyEntry(10, 11, { kind: 'get' }, { kind: 'value', writeId: 'v' }));
  return { decision: kind === 'copy' ? decision : kind, history };
}

describe("a record accepted by one replica at a ballot below the other replicas' promise", () => {
  test('is read from the new replica set and later lost if catch-up ignores promises', () => {
    const { decision, history } = readAfterRebalance({ ...ALL_RULES, catchUpKeepsPromises: false });
    expect(decision).toBe('agreed');
    expect(checkLinearizability(history, OBJECT_MODEL, 1000).kind).toBe('violation');
  });
  test('requires a write-back with the rule enabled', () => {
    const { decision, history } = readAfterRebalance(ALL_RULES);
    expect(decision).toBe('write-back');
    expect(checkLinearizability(history, OBJECT_MODEL, 1000).kind).toBe('linearizable');
  });
});

/**
 * Two clients create the same key. Replica b replies to the second PREPARE and loses power before that promise is
 * durable. If b then accepts the first client's ACCEPT, both creates reach a quorum: {a, b} and {b, c}.
 */
async function createTwice(rules: Rules): Promise<readonly HistoryEntry<ModelOp, ModelResult>[]> {
  const cluster = new ReplicaCluster(3, (ids) => createSingleRangeLayout(1, ids, ids));
  const replicas = cluster.nodes.map((node) => new DurableReplica(cluster, node, { ...rules, acceptNeedsBody: false }));
  const [a, b, c] = [assertDefined(replicas[0], 'a'), assertDefined(replicas[1], 'b'), assertDefined(replicas[2], 'c')];
  for (const replica of replicas) await replica.performUnrelatedWrite();
  const now = cluster.clock.wallNow() * HLC_STEPS_PER_MS;
  const prepare = async (b1: Ballot, targets: readonly DurableReplica[]): Promise<void> => {
    const request = {
      kind: 'prepare',
      epoch: 1,
      name: 'n',
      ballot: b1,
      origin: 'client',
      staged: null,
      body: null,
    } as const;
    for (const { replica } of targets)
      expect(await replica.prepare(request, 1_000)).toMatchObject({ state: 'promised', accepted: null });
  };
  const accept = async (b1: Ballot, targets: readonly DurableReplica[]): Promise<boolean> => {
    const request = {
      kind: 'accept',
      epoch: 1,
      name: 'n',
      ballot: b1,
      record: createLiveRecord(b1),
      holders: [],
      freesSpace: false,
    } as const;
    const replies = await cluster.clock.runUntilSettled(
      Promise.all(targets.map(({ replica }) => replica.accept(request, 1_000))),
    );
    return replies.every((reply) => reply.kind === 'accept-reply' && reply.state === 'accepted');
  };
  const [first, second] = [ballot(now, 1, 'a'), ballot(now + 1, 1, 'c')];
  await prepare(first, [a, b]);
  await prepare(second, [b, c]);
  b.restart();
  const isChosen = [await accept(first, [a, b]), await accept(second, [b, c])];
  return isChosen.map((isStored, i) => ({
    client: `${i}`,
    key: 'n',
    op: { kind: 'put', writeId: `${i}`, condition: { kind: 'absent' } },
    invokeAt: 0,
    returnAt: isStored ? 1 : null,
    result: isStored ? { kind: 'stored', isCreated: true } : null,
  }));
}

describe('a promise lost in a crash before it was durable', () => {
  test('lets two clients create the same key if the restarted replica accepts lower ballots', async () => {
    const history = await createTwice({ ...ALL_RULES, enforcesPromiseCeiling: false });
    expect(checkLinearizability(history, OBJECT_MODEL, 1000).kind).toBe('violation');
  });
  test('does not allow a duplicate create when the rule is enabled', async () => {
    const history = await createTwice(ALL_RULES);
    expect(history.map(({ result }) => result)).toEqual([null, null]);
  });
});

/**
 * A range moves from a, b and c to b, c and d. The ACCEPT of epoch 1 reaches a, and waits for a load on b. Meanwhile,
 * b and c adopt epoch 2, and catch-up finds nothing on them. After the move, a client reads from c and d.
 */
async function writeDuringMove(rules: Rules): Promise<readonly HistoryEntry<ModelOp, ModelResult>[]> {
  const cluster = new ReplicaCluster(4, (ids) => createSingleRangeLayout(1, ids, ids.slice(0, 3)), {
    ...rules,
    acceptNeedsBody: false,
  });
  const ids = cluster.nodes.map(({ id }) => id);
  const [a, b, c, d] = [cluster.node(0), cluster.node(1), cluster.node(2), cluster.node(3)];
  const round = { epoch: 1, name: 'n', ballot: ballot(1) };
  const request = {
    kind: 'accept',
    ...round,
    record: createLiveRecord(round.ballot),
    holders: [],
    freesSpace: false,
  } as const;
  b.store.loadMs = 10;
  const accepting = Promise.all([a, b].map(({ replica }) => replica.accept(request, 1_000)));
  for (const { views, store } of [b, c, d]) {
    await views.adopt(createSingleRangeLayout(2, ids, ids.slice(0, 3), ids.slice(1)));
    expect(peek(store).listRegisters()).toEqual([]);
  }
  const replies = await cluster.clock.runUntilSettled(accepting);
  const isStored = replies.every((reply) => reply.kind === 'accept-reply' && reply.state === 'accepted');
  for (const { views } of cluster.nodes) await views.adopt(createSingleRangeLayout(3, ids, ids.slice(1)));
  cluster.injectFault = (_from, to) => (to === b.id ? 'lose-request' : undefined);
  const outcome = await cluster.clock.runUntilSettled(d.coordinator.get({ name: 'n', wantBody: false }));
  expect(outcome.kind).toBe('absent');
  const put = { kind: 'put', writeId: 'v', condition: { kind: 'absent' } } as const;
  return [
    isStored ? historyEntry(0, 1, put, { kind: 'stored', isCreated: true }) : historyEntry(0, null, put, null),
    historyEntry(2, 3, { kind: 'get' }, { kind: 'value', writeId: null }),
  ];
}

describe('a layout that is adopted while an index entry loads', () => {
  test('loses an acknowledged write if the epoch is checked before the load', async () => {
    const history = await writeDuringMove({ ...ALL_RULES, fenceAfterLoad: false });
    expect(checkLinearizability(history, OBJECT_MODEL, 1000).kind).toBe('violation');
  });
  test('leaves the write unacknowledged when the rule is enabled', async () => {
    expect(checkLinearizability(await writeDuringMove(ALL_RULES), OBJECT_MODEL, 1000).kind).toBe('linearizable');
  });
});
