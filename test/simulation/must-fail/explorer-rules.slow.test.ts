/**
 * Disables one protocol rule at a time. The model checker must then find a violation in a small configuration (scope)
 * that otherwise has none. R and L numbers refer to protocol#rules.
 *
 * Each actor is one client operation. Its arguments are its precondition and the ballot timestamps of its attempts.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { IS_LONG_RUN } from '../../support/long-run.ts';
import { ALL_LAYOUT_PAXOS_RULES, type LayoutPaxosRules } from '../harness/explorer/layout-paxos-rules.ts';
import type { LayoutPaxosScope } from '../harness/explorer/layout-paxos-scope.ts';
import { SMALL_LAYOUT_PAXOS_SCOPES } from '../harness/explorer/layout-paxos-scopes.ts';
import { LayoutPaxosSpace } from '../harness/explorer/layout-paxos-space.ts';
import { toNodeId, type RegisterScope } from '../harness/explorer/register-scope.ts';
import { get, MARK_SCOPE, MOVEMENT_SCOPE, BASE_SCOPE, put, remove } from '../harness/explorer/register-scopes.ts';
import { RegisterSpace } from '../harness/explorer/register-space.ts';
import { replayTrace, startAfter, search } from '../harness/explorer/search.ts';
import { LayoutSkipSpace } from '../harness/explorer/layout-skip-space.ts';
import { LAYOUT_SKIP_SCOPE } from '../harness/explorer/targets.ts';
import { formatUpdateAdvice, loadCase } from './stored-case.ts';

const MAX_STATES = 100_000;

const PURGE_SCOPE: RegisterScope = {
  ...BASE_SCOPE,
  hasTombstoneGc: true,
  actors: [put('none', 10), remove('none', 11)],
};

const CRASH_SCOPE: RegisterScope = { ...BASE_SCOPE, hasCrashes: true };

const CASES: readonly (readonly [title: string, rule: keyof Rules, scope: RegisterScope])[] = [
  [
    'R1, a promise is lost in a crash',
    'enforcesPromiseCeiling',
    { ...CRASH_SCOPE, initial: 'absent', actors: [put('absent', 10), put('absent', 11), get()] },
  ],
  [
    'R5, the same ballot is promised twice',
    'promiseStrictlyAbove',
    { ...BASE_SCOPE, actors: [put('none', 10), put('none', 10), get()] },
  ],
  ['R6, a replica accepts a ballot below that of a purged tombstone', 'watermarkStopsAccept', PURGE_SCOPE],
  ['R8, a read without write-back', 'readWriteBack', { ...BASE_SCOPE, actors: [put('none', 10), get()] }],
  [
    'R8, a one-round read compares versions instead of ballots',
    'readEqualBallots',
    { ...BASE_SCOPE, actors: [put('none', 10), put('first', 11), get(12), get()] },
  ],
  [
    'R9, a retry is applied twice',
    'idempotentRetry',
    { ...BASE_SCOPE, actors: [put('none', 10, 12), put('none', 11), get()] },
  ],
  [
    'R9, a write is retried after tombstone GC purged the record of its first attempt',
    'retryChecksPurgedHistory',
    { ...BASE_SCOPE, initial: 'absent', hasTombstoneGc: true, actors: [put('none', 10, 12), remove('none', 11)] },
  ],
  [
    'R10, anti-entropy ignores a promise',
    'repairRespectsPromise',
    { ...BASE_SCOPE, maxRepairs: 1, actors: [put('none', 10), put('first', 11), get()] },
  ],
  [
    'R12, anti-entropy restores a value older than a purged tombstone',
    'watermarkStopsRepair',
    { ...PURGE_SCOPE, maxRepairs: 1 },
  ],
  ['R13, a tombstone is purged when only a majority holds it', 'purgeRequiresAllReplicas', PURGE_SCOPE],
  [
    'R13, a replica purges a key without rechecking that it is still a tombstone',
    'purgeRechecksTombstone',
    { ...BASE_SCOPE, hasTombstoneGc: true, actors: [remove('none', 11), put('none', 12)] },
  ],
  ['R13, a replica does not record the ballot of a purged tombstone', 'purgeRaisesWatermark', PURGE_SCOPE],
  [
    'R19, a write-back marks a record that is not chosen',
    'marksOnlyChosen',
    { ...MARK_SCOPE, actors: [put('none', 10), get(11), get()] },
  ],
  [
    'L7, a write during a rebalance needs only a quorum of the new replicas',
    'jointQuorum',
    { ...MOVEMENT_SCOPE, actors: [put('none', 10)] },
  ],
  ['L7, a replica serves requests from another epoch', 'epochFence', { ...MOVEMENT_SCOPE, actors: [put('none', 10)] }],
  [
    'L8, replicas that stay in the replica set do not catch up during a rebalance',
    'retainedCatchUp',
    { ...MOVEMENT_SCOPE, actors: [put('none', 10)] },
  ],
  [
    'L10, a node keeps stale data when it regains a token range',
    'discardsStaleRanges',
    { ...MOVEMENT_SCOPE, initial: 'purged', staleNodes: [toNodeId('d')] },
  ],
];

describe('the register model checker finds a violation with a rule disabled:', () => {
  test.each(CASES)(
    '%s',
    (_title, rule, scope) => {
      const baseline = search(new RegisterSpace(scope), MAX_STATES);
      expect([baseline.violation, baseline.isComplete]).toEqual([null, true]);
      const faultyRun = search(new RegisterSpace({ ...scope, rules: { ...ALL_RULES, [rule]: false } }), MAX_STATES);
      expect(faultyRun.violation).not.toBeNull();
      console.log(
        `${rule} disabled: caught after ${faultyRun.states} of ${baseline.states} states, in ` +
          `${faultyRun.violation?.trace.length} steps: ${faultyRun.violation?.message}`,
      );
    },
    60_000,
  );
});

/**
 * The full scope is too large to search, so the search starts after a fixed sequence of steps:
 *
 * - One replica accepts value v0, and the other two promise a higher ballot.
 * - The second replica loses its promise in a crash, and the third accepts value v1.
 * - The replica set changes.
 */
describe('the register model checker finds a violation during a rebalance if promises are not durable (R1)', () => {
  const scope: RegisterScope = {
    ...MOVEMENT_SCOPE,
    hasCrashes: true,
    actors: [put('none', 10), put('first', 11), get()],
  };
  test.each([
    ['when the replica holding the record leaves', 'A', 'B', 'C'],
    ['when the replica holding the record stays', 'B', 'A', 'C'],
  ])('%s', (_title, holder, crashed, other) => {
    const tracePrefix = [
      ...[holder, crashed].map((letter) => `^PREPARE 1.10c .* reaches ${letter}`),
      `^ACCEPT v0.* reaches ${holder}`,
      ...[crashed, other].map((letter) => `^PREPARE 1.11c .* reaches ${letter}`),
      `^${crashed} crashes`,
      `^ACCEPT v1.* reaches ${other}`,
      '^layout 2 is decided',
    ].map((text) => new RegExp(text));
    const baseline = search(startAfter(new RegisterSpace(scope), tracePrefix), MAX_STATES);
    expect([baseline.violation, baseline.isComplete]).toEqual([null, true]);
    const rules = { ...ALL_RULES, enforcesPromiseCeiling: false };
    const faultyRun = search(startAfter(new RegisterSpace({ ...scope, rules }), tracePrefix), MAX_STATES);
    expect(faultyRun.violation?.message).toMatch('would return v1');
  });
});

/** With R11 (a rebalance transfers promises to new replicas) enabled, this scope has no violation even without R2. */
test('the model checker finds a violation if ballots omit the epoch and rebalances drop promises', async () => {
  const rules = { ...ALL_RULES, catchUpKeepsPromises: false };
  const scope: RegisterScope = {
    ...MOVEMENT_SCOPE,
    rules,
    actors: [put('first', 20), put('none', 10)],
    isEpochInBallot: false,
  };
  const space = new RegisterSpace(scope);
  const findTrace = (): readonly string[] => assertDefined(search(space, 1_000_000).violation, 'a violation').trace;
  // This search takes as long as all the others together, so the short form replays its result.
  const trace = IS_LONG_RUN ? findTrace() : await loadCase('search/isEpochInBallot', findTrace);
  expect(replayTrace(space, trace) ?? `No violation. ${formatUpdateAdvice()}`).toMatch('would return');
}, 60_000);

const [CHANGE_SCOPE, , COMPLETION_SCOPE, , LEAVE_SCOPE] = SMALL_LAYOUT_PAXOS_SCOPES as readonly [
  LayoutPaxosScope,
  LayoutPaxosScope,
  LayoutPaxosScope,
  LayoutPaxosScope,
  LayoutPaxosScope,
];
const LAYOUT_PAXOS_CASES: readonly (readonly [
  title: string,
  change: Partial<LayoutPaxosRules>,
  scope: LayoutPaxosScope,
  violation: RegExp,
])[] = [
  [
    'L1, an acceptor reads its Paxos state before it adopts the layout in the request',
    { adoptBeforeSlot: false },
    COMPLETION_SCOPE,
    /next epoch/,
  ],
  ["L1, a vote isn't durable before its reply", { voteDurable: false }, CHANGE_SCOPE, /fork/],
  ['L2, an accepted value is treated as decided', { acceptedIsNotDecided: false }, CHANGE_SCOPE, /never chosen/],
  ['L2, a proposer ignores previously accepted values', { adoptHighest: false }, CHANGE_SCOPE, /fork/],
  [
    'L9, a leaving node exits before the new voters have the layout',
    { leavingNodeAwaitsQuorum: false },
    LEAVE_SCOPE,
    /stuck/,
  ],
];

describe('the layout Paxos model checker finds a violation with a rule disabled:', () => {
  test.each(LAYOUT_PAXOS_CASES)(
    '%s',
    (_title, overrides, scope, violation) => {
      const faultyRun = search(
        new LayoutPaxosSpace({ ...scope, rules: { ...ALL_LAYOUT_PAXOS_RULES, ...overrides } }),
        MAX_STATES,
      );
      console.log(
        `${JSON.stringify(overrides)}: caught after ${faultyRun.states} states: ` + `${faultyRun.violation?.message}`,
      );
      expect(faultyRun.violation?.message).toMatch(violation);
    },
    60_000,
  );
});

describe('the model checker finds a violation if the epoch at which a node gained a range is wrong:', () => {
  test.each([
    { startEpochVariant: 'ignored' },
    { startEpochVariant: 'rebalance-end' },
    { startEpochVariant: 'per-range' },
  ] as const)(
    '%p',
    (overrides) => {
      const faultyRun = search(new LayoutSkipSpace({ ...LAYOUT_SKIP_SCOPE, ...overrides }), MAX_STATES);
      console.log(
        `start epoch ${overrides.startEpochVariant}: caught after ${faultyRun.states} states: ` +
          `${faultyRun.violation?.message}`,
      );
      expect(faultyRun.violation?.message).toMatch(/discards valid data|keeps stale data/);
    },
    60_000,
  );
});
