import { describe, expect, test } from '@jest/globals';
import { must } from '../../../src/common/domain/assert.ts';
import { HLC_STEPS_PER_MS, ZERO_BALLOT, type Ballot } from '../../../src/common/domain/ballot.ts';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import type { ReplicaSets } from '../../../src/kv/register/joint-quorum.ts';
import { ReadTally, type ReadDecision } from '../../../src/kv/register/read-decision.ts';
import { decideCatchUp } from '../../../src/kv/register/copy-decision.ts';
import { checkLinearizability, type HistoryEntry } from '../harness/checkers/linearizability.ts';
import { OBJECT_MODEL, type ModelOp, type ModelResult } from '../harness/checkers/object-model.ts';
import { runRegisters } from '../harness/memory/register-run.ts';
import { firstViolation } from '../../support/seed-search.ts';
import { DurableReplica } from '../../support/durable-replica.ts';
import { ballot, live, nodeId, RegisterReplica } from '../../support/register-replica.ts';
import { layoutOf, ReplicaRing } from '../../support/replica-ring.ts';

const SEEDS_MAX = 1000;

describe('the simulation of registers notices when a rule is dropped:', () => {
  const dropped: readonly (readonly [string, keyof Rules])[] = [
    ['acknowledge before fsync', 'replyAfterFsync'],
    ['a retry whose history was erased', 'retryAsksErased'],
    ['an empty disk keeps its node id', 'emptyDiskIsNew'],
    ['read without write-back', 'readWriteBack'],
    ['non-idempotent retry', 'idempotentRetry'],
    ['only joiners catch up', 'retainedCatchUp'],
    ['since ignored', 'sinceDiscard'],
    ['registers discarded after the layout was adopted', 'discardWithLayout'],
    ['accept without a body', 'acceptNeedsBody'],
    ['no epoch fence', 'epochFence'],
    ['no joint quorum', 'jointQuorum'],
    ['quorums of the old set alone', 'newSetCounts'],
    ['tombstones erased by a quorum', 'eraseNeedsAll'],
    ['tombstones erased without another look', 'eraseChecksAgain'],
    ['no re-accept round on tombstones that differ', 'eraseReconciles'],
  ];
  test.each(dropped)(
    '%s',
    async (_title, rule) => {
      const found = await firstViolation(runRegisters, { ...ALL_RULES, [rule]: false }, SEEDS_MAX);
      expect(found).not.toBeNull();
      console.log(`${rule} dropped: caught by seed ${must(found, 'seed').seed}`);
    },
    300_000,
  );
});

/**
 * One-round reads by equal version: no random search finds this one. v is accepted by A alone (b1), then again by B
 * alone (b3): one version, two ballots, not chosen. In between (b2) x was built on w and accepted by C.
 */
function readOfTwoBallots(rules: Rules): {
  readonly decision: ReadDecision;
  readonly history: readonly HistoryEntry<ModelOp, ModelResult>[];
} {
  const [a, b, c] = [new RegisterReplica(), new RegisterReplica(), new RegisterReplica()];
  const sets: ReplicaSets = { old: [nodeId('a'), nodeId('b'), nodeId('c')], new: [], isMoving: false };
  const [b0, b1, b2, b3, b4] = [ballot(1), ballot(2), ballot(3), ballot(4), ballot(5)];
  const [w, v, x] = [live(b0), live(b1), live(b2)];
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
  // The next round sees A and C: x has the higher ballot and is chosen.
  a.prepare(b4);
  expect(c.prepare(b4).accepted?.record).toBe(x);
  expect([a.accept(b4, x), c.accept(b4, x)]).toEqual(['accepted', 'accepted']);
  const entry = (
    invokeAt: number,
    returnAt: number | null,
    op: ModelOp,
    result: ModelResult | null,
  ): HistoryEntry<ModelOp, ModelResult> => ({ client: 'c', key: 'k', op, invokeAt, returnAt, result });
  const history = [
    entry(0, 1, { kind: 'put', tag: 'w', condition: { kind: 'none' } }, { kind: 'stored', isCreated: true }),
    entry(2, null, { kind: 'put', tag: 'v', condition: { kind: 'none' } }, null),
    entry(3, 20, { kind: 'put', tag: 'x', condition: { kind: 'tag', tag: 'w' } }, { kind: 'stored', isCreated: false }),
    entry(30, 31, { kind: 'get' }, { kind: 'value', tag: 'x' }),
  ];
  if (decision === 'settled') history.push(entry(10, 11, { kind: 'get' }, { kind: 'value', tag: 'v' }));
  return { decision, history };
}

describe('a one-round read of one version under two ballots', () => {
  test('returns a value that is lost afterwards, when equal versions are enough', () => {
    const { decision, history } = readOfTwoBallots({ ...ALL_RULES, readEqualBallots: false });
    expect(decision).toBe('settled');
    expect(checkLinearizability(history, OBJECT_MODEL, 1000).kind).toBe('violation');
  });
  test('needs a re-accept round under the rule', () => {
    const { decision, history } = readOfTwoBallots(ALL_RULES);
    expect(decision).toBe('split');
    expect(checkLinearizability(history, OBJECT_MODEL, 1000).kind).toBe('linearizable');
  });
});

/**
 * Catch-up without promises: abc becomes acd. v is accepted by a alone (b1); b and c have promised b2, at which an
 * re-accept round for a read had c alone accept w again. d reads a and b. No random search finds this one either.
 */
function readAfterMove(rules: Rules): {
  readonly decision: string;
  readonly history: readonly HistoryEntry<ModelOp, ModelResult>[];
} {
  const [a, b, c, d] = [new RegisterReplica(), new RegisterReplica(), new RegisterReplica(), new RegisterReplica()];
  const [b0, b1, b2, b3] = [ballot(1), ballot(2), ballot(3), ballot(4, 3)];
  const [w, v] = [live(b0), live(b1)];
  for (const replica of [a, b, c]) replica.accept(b0, w);
  for (const replica of [a, b, c]) replica.prepare(b1);
  for (const replica of [b, c]) expect(replica.prepare(b2).accepted?.record).toBe(w);
  expect([a.accept(b1, v), b.accept(b1, v), c.accept(b1, v)]).toEqual(['accepted', 'refused', 'refused']);
  expect(c.accept(b2, w)).toBe('accepted');
  const shown = { promised: b.promised, accepted: b1 };
  const { kind } = decideCatchUp(
    { promised: ZERO_BALLOT, accepted: ZERO_BALLOT, watermark: ZERO_BALLOT },
    shown,
    2,
    rules,
  );
  if (kind === 'copy') d.accept(b1, v);
  const tally = new ReadTally({ old: [nodeId('a'), nodeId('c'), nodeId('d')], new: [], isMoving: false }, rules);
  tally.add(nodeId('a'), a.accepted);
  const decision = tally.add(nodeId('d'), d.accepted);
  // The next round sees a and c: w has the higher ballot and is chosen.
  a.prepare(b3);
  expect(c.prepare(b3).accepted?.record).toBe(w);
  const entry = (
    invokeAt: number,
    returnAt: number | null,
    op: ModelOp,
    result: ModelResult | null,
  ): HistoryEntry<ModelOp, ModelResult> => ({ client: 'c', key: 'k', op, invokeAt, returnAt, result });
  const history = [
    entry(0, 1, { kind: 'put', tag: 'w', condition: { kind: 'none' } }, { kind: 'stored', isCreated: true }),
    entry(2, null, { kind: 'put', tag: 'v', condition: { kind: 'none' } }, null),
    entry(30, 31, { kind: 'get' }, { kind: 'value', tag: 'w' }),
  ];
  if (decision === 'settled') history.push(entry(10, 11, { kind: 'get' }, { kind: 'value', tag: 'v' }));
  return { decision: kind === 'copy' ? decision : kind, history };
}

describe('a record that one replica accepted, below a promise of the others', () => {
  test('is read from the new set and lost afterwards, when catch-up copies it as it is', () => {
    const { decision, history } = readAfterMove({ ...ALL_RULES, catchUpKeepsPromises: false });
    expect(decision).toBe('settled');
    expect(checkLinearizability(history, OBJECT_MODEL, 1000).kind).toBe('violation');
  });
  test('is left to a re-accept round under the rule', () => {
    const { decision, history } = readAfterMove(ALL_RULES);
    expect(decision).toBe('write-back');
    expect(checkLinearizability(history, OBJECT_MODEL, 1000).kind).toBe('linearizable');
  });
});

/**
 * Two clients create one name, and b loses power in between. It answered the second PREPARE before that promise was
 * durable. If it then takes the ACCEPT of the first, a and b have created the name, and b and c have too.
 */
async function createTwice(rules: Rules): Promise<readonly HistoryEntry<ModelOp, ModelResult>[]> {
  const ring = new ReplicaRing(3, (ids) => layoutOf(1, ids, ids));
  const replicas = ring.nodes.map((node) => new DurableReplica(ring, node, { ...rules, acceptNeedsBody: false }));
  const [a, b, c] = [must(replicas[0], 'a'), must(replicas[1], 'b'), must(replicas[2], 'c')];
  for (const replica of replicas) await replica.write();
  const now = ring.clock.wallNow() * HLC_STEPS_PER_MS;
  const prepare = async (b1: Ballot, asked: readonly DurableReplica[]): Promise<void> => {
    const request = { kind: 'prepare', epoch: 1, name: 'n', ballot: b1, staged: null, body: null } as const;
    for (const { replica } of asked)
      expect(await replica.prepare(request, 1_000)).toMatchObject({ state: 'promised', accepted: null });
  };
  const accept = async (b1: Ballot, asked: readonly DurableReplica[]): Promise<boolean> => {
    const request = { kind: 'accept', epoch: 1, name: 'n', ballot: b1, record: live(b1), holders: [] } as const;
    const replies = await ring.clock.until(Promise.all(asked.map(({ replica }) => replica.accept(request, 1_000))));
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
    op: { kind: 'put', tag: `${i}`, condition: { kind: 'absent' } },
    invokeAt: 0,
    returnAt: isStored ? 1 : null,
    result: isStored ? { kind: 'stored', isCreated: true } : null,
  }));
}

describe('a promise that was answered before it was durable, and that a crash took,', () => {
  test('lets two clients create one name, when the replica forgets it', async () => {
    const history = await createTwice({ ...ALL_RULES, refusesToCeiling: false });
    expect(checkLinearizability(history, OBJECT_MODEL, 1000).kind).toBe('violation');
  });
  test('is kept under the rule', async () => {
    const history = await createTwice(ALL_RULES);
    expect(history.map(({ result }) => result)).toEqual([null, null]);
  });
});
