/**
 * Runs each of the simulator's invariant checkers on a valid state and on an invalid one. Codes such as I8 refer to the
 * invariants in docs/internals/protocol.
 */
import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT, type Ballot } from '../../../src/common/domain/registers/ballot.ts';
import { formatBallot } from '../../../src/common/domain/registers/ballot.ts';
import type { BodyId, ClusterId, NodeId } from '../../../src/common/domain/ids.ts';
import type { Layout } from '../../../src/common/domain/cluster/layout.ts';
import type { ObjectKey, Position } from '../../../src/common/domain/cluster/ring-position.ts';
import { objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import { checkAcknowledged } from '../harness/checkers/acknowledged.ts';
import { checkOrphanedFiles } from '../harness/checkers/orphaned-files.ts';
import type { StoreView } from '../../support/peek.ts';
import { RegisterChecker, type CheckedStore } from '../harness/checkers/registers.ts';
import { checkReplicaSets } from '../harness/checkers/replica-sets.ts';
import { LayoutChecker } from '../harness/checkers/layouts.ts';
import type { RegisterSummary } from '../../../src/storage/io/store.ts';
import { buildLayout, buildMember } from '../../support/builders.ts';
import { createFakeStore } from '../../support/fake-store.ts';

const KEY_BITS = 48;
const node = (n: number): NodeId => String(n).padStart(32, '0') as NodeId;
const ballot = (hlc: number, epoch = 1): Ballot => ({ epoch, hlc, nodeId: node(1) });
const BODY_ID = 'b'.repeat(32) as BodyId;
const KEY: ObjectKey = objectKey('file', KEY_BITS);

function createLayout(change: Partial<Layout> = {}): Layout {
  const members = [1, 2, 3].map((n) => buildMember(node(n), `node:${n}`, [n], { advertise: '' }));
  const ids = members.map(({ nodeId }) => nodeId);
  return buildLayout(members, ids, [{ end: 0 as Position, old: ids, new: ids, replicaStartEpochs: new Map() }], {
    clusterId: 'c'.repeat(32) as ClusterId,
    keyBits: KEY_BITS,
    ...change,
  });
}

const createSummary = (promised: Ballot, accepted: Ballot, bodyId: BodyId | null = BODY_ID): RegisterSummary => ({
  promised,
  accepted,
  version: accepted,
  kind: accepted === ZERO_BALLOT ? 'none' : 'object',
  bodyId,
  size: 1,
  dataShards: 1,
  recordLocation: null,
  hasWork: false,
  isHidden: false,
});

function createStore(
  summary: RegisterSummary | null,
  watermark = ZERO_BALLOT,
): CheckedStore & Pick<StoreView, 'listRegisters'> {
  return createFakeStore({
    listRegisters: () => (summary === null ? [] : [{ key: KEY, ...summary }]),
    hasBody: () => true,
    hasPartialBody: () => false,
    getSummary: () => summary,
    watermark: () => watermark,
    waitForFlush: () => Promise.resolve(),
  });
}

async function checkSamples(
  ...samples: readonly (readonly [layout: Layout, nodeNumber: number, store: CheckedStore])[]
): Promise<string> {
  const violations: string[] = [];
  const checker = new RegisterChecker((violation) => violations.push(violation));
  for (const [layout, n, store] of samples) {
    checker.observe(`node:${n}`, node(n), layout, store);
    await Promise.resolve();
  }
  return violations.join('; ');
}

describe('RegisterChecker', () => {
  const stableLayout = createLayout();
  const initialSample = [stableLayout, 1, createStore(createSummary(ballot(5), ballot(5)))] as const;

  test('accepts increasing ballots, purged tombstones and data discarded after a layout change', async () => {
    expect(
      await checkSamples(
        initialSample,
        [stableLayout, 1, createStore(createSummary(ballot(9), ballot(5)))],
        [stableLayout, 1, createStore(createSummary(ballot(9), ballot(9)))],
      ),
    ).toBe('');
    expect(await checkSamples(initialSample, [stableLayout, 1, createStore(null, ballot(5))])).toBe('');
    expect(await checkSamples(initialSample, [createLayout({ epoch: 2 }), 1, createStore(null)])).toBe('');
  });

  test('detects regressed promised and accepted ballots (I8)', async () => {
    expect(
      await checkSamples(initialSample, [stableLayout, 1, createStore(createSummary(ballot(4), ballot(4)))]),
    ).toMatch(/regressed/);
    expect(
      await checkSamples(initialSample, [stableLayout, 1, createStore(createSummary(ballot(5), ballot(3)))]),
    ).toMatch(/regressed/);
    expect(await checkSamples(initialSample, [stableLayout, 1, createStore(null)])).toMatch(/regressed .* to nothing/);
  });

  test('ignores samples that never became durable', async () => {
    const unsyncedStore = createFakeStore({
      ...createStore(createSummary(ballot(5), ballot(5))),
      waitForFlush: () => new Promise<void>(() => {}),
    });
    expect(await checkSamples([stableLayout, 1, unsyncedStore], [stableLayout, 1, createStore(null)])).toBe('');
  });

  test('detects two values under one ballot (I9)', async () => {
    const other = createStore(createSummary(ballot(5), ballot(5), 'd'.repeat(32) as BodyId));
    expect(await checkSamples(initialSample, [stableLayout, 2, createStore(createSummary(ballot(5), ballot(5)))])).toBe(
      '',
    );
    expect(await checkSamples(initialSample, [stableLayout, 2, other])).toMatch(/under one ballot/);
  });

  test('detects a ballot from an epoch that the node has not reached (I11)', async () => {
    expect(await checkSamples([stableLayout, 1, createStore(createSummary(ballot(5, 2), ballot(5)))])).toMatch(
      /in epoch 1 holds the ballot 2-/,
    );
  });
});

describe('acknowledged write checker (I14)', () => {
  const version = formatBallot(ballot(5));
  const createReplica = (
    n: number,
    accepted: Ballot,
    hasBody = true,
  ): Parameters<typeof checkAcknowledged>[3][number] => ({
    nodeId: node(n),
    store: {
      getSummary: () => createSummary(accepted, accepted),
      hasBody: () => hasBody,
      watermark: () => ZERO_BALLOT,
    },
  });
  const check = (...nodes: Parameters<typeof checkAcknowledged>[3][number][]): string | null =>
    checkAcknowledged('file', version, createLayout(), nodes);

  test('accepts a write that is on a majority, counting replicas that have a newer value or are down', () => {
    expect(check(createReplica(1, ballot(5)), createReplica(2, ballot(9)), createReplica(3, ballot(1)))).toBeNull();
    expect(check(createReplica(1, ballot(5)), createReplica(3, ballot(1)))).toBeNull();
  });

  test('detects a write on too few replicas or without its body', () => {
    expect(check(createReplica(1, ballot(5)), createReplica(2, ballot(1)), createReplica(3, ballot(1)))).toMatch(
      /2 of its 3 replicas don't hold/,
    );
    expect(
      check(createReplica(1, ballot(5)), createReplica(2, ballot(5), false), createReplica(3, ballot(5), false)),
    ).toMatch(/2 of its 3/);
  });
});

describe('orphaned file checker (I20)', () => {
  const store = createStore(createSummary(ballot(5), ballot(5)));

  test('reports only staged files and unreferenced bodies', () => {
    expect(
      checkOrphanedFiles('node:1', [`/data/node_1/bodies/bb/bb/${BODY_ID}`, '/data/node_1/log/000001.seg'], store),
    ).toEqual([]);
    expect(checkOrphanedFiles('node:1', [`/data/node_1/staging/${BODY_ID}`], store)).toEqual([
      expect.stringContaining('still has staged file'),
    ]);
    expect(checkOrphanedFiles('node:1', [`/data/node_1/bodies/ee/ee/${'e'.repeat(32)}`], store)).toEqual([
      expect.stringContaining('unreferenced body'),
    ]);
  });
});

describe('layout checkers', () => {
  const [range] = createLayout().ranges;

  test('detect duplicate, non-member and missing replicas (I3)', () => {
    const withReplicas = (ids: readonly NodeId[]): Layout =>
      createLayout({ ranges: range === undefined ? [] : [{ ...range, old: ids, new: ids }] });
    expect(checkReplicaSets(createLayout())).toEqual([]);
    expect(checkReplicaSets(withReplicas([node(1), node(1), node(2)]))).toEqual([
      expect.stringContaining('duplicate replica'),
    ]);
    expect(checkReplicaSets(withReplicas([node(1), node(2), node(9)]))).toEqual([
      expect.stringContaining('non-member replica'),
    ]);
    expect(checkReplicaSets(withReplicas([node(1), node(2)]))).toEqual([
      expect.stringContaining('2 replicas instead of 3'),
    ]);
  });

  test('detect two layouts in one epoch, a regressed epoch (I1), and two clusters (I2)', () => {
    const violations: string[] = [];
    const checker = new LayoutChecker((violation) => violations.push(violation));
    checker.observe('a', 'one', 2, () => 'x');
    checker.observe('b', 'one', 2, () => 'x');
    expect(violations).toEqual([]);
    checker.observe('c', 'one', 2, () => 'y');
    checker.observe('a', 'one', 1, () => 'w');
    checker.observe('d', 'two', 5, () => 'z');
    expect(violations.map((text) => text.replace(/ of epoch.*| from epoch.*|:.*/, ''))).toEqual([
      'two layouts',
      'node a regressed',
      'two clusters were bootstrapped',
    ]);
  });
});
