import { expect, test } from '@jest/globals';
import type { JoiningNode } from '../../../../src/cluster/layout/initial-layout.ts';
import {
  decideJoins,
  describeHeldJoins,
  hasFilled,
  type JoinCandidate,
} from '../../../../src/cluster/layout/join-plan.ts';
import type { MemberVolume } from '../../../../src/cluster/layout/rebalance-space.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { runToEnd } from '../../../../src/common/domain/steps.ts';
import { buildJoiningNode } from '../ring/ring-fixture.ts';
import { bootstrap, planStep } from '../ring/weights-fixture.ts';

const GIB = 2 ** 30;

/** The size of each drive in GiB. A name starts with its host. */
type Sizes = Record<string, number>;

function buildNodes(sizes: Sizes): JoiningNode[] {
  return Object.entries(sizes).map(([name, weight]) => ({
    ...buildJoiningNode(`${name}:1`),
    machine: name.charAt(0),
    weight,
  }));
}

function buildVolume(sizeGib: number, storedGib: number, compression = 1): MemberVolume {
  const [totalBytes, bodyBytes] = [sizeGib * GIB, storedGib * GIB];
  const freeBytes = totalBytes - bodyBytes / compression;
  return { totalBytes, freeBytes, reserveBytes: GIB, bodyBytes, rangesLeft: 0, bytesLeft: 0 };
}

/** The cluster stores 100 GiB. By default, the candidates list each other. */
function plan(members: Sizes, added: Sizes, overrides: Partial<JoinCandidate> = {}, keptGib = 0, compression = 1) {
  const layout = bootstrap(buildNodes(members));
  const nodes = buildNodes(added);
  const listed = nodes.map(({ name }) => name);
  const candidates = nodes.map((node) => ({
    node,
    listed,
    awaitsListed: true,
    volumeId: node.nodeId,
    directoryCount: 1,
    ...overrides,
  }));
  const storedGib = 100 * Math.min(1, 3 / layout.members.length);
  const volumes = new Map([
    ...layout.members.map(({ nodeId, weight }) => [nodeId, buildVolume(weight, storedGib, compression)] as const),
    ...nodes.map(({ nodeId, weight }) => [nodeId, buildVolume(weight, keptGib)] as const),
  ]);
  const decisions = runToEnd(decideJoins(layout, candidates, volumes));
  return {
    kinds: nodes.map(({ nodeId }) => decisions.get(nodeId)?.kind),
    explanation: describeHeldJoins(layout, candidates, decisions, 600_000),
  };
}

const FOUR = { a1: 100, a2: 100, a3: 100, a4: 100 };

test.each<[string, Sizes, Sizes]>([
  ['one drive to three hosts', { a1: 200 }, { a2: 90, b1: 60, b2: 60, c1: 60, c2: 60 }],
  ['one drive to unequal drives', { a1: 200 }, { a2: 20, b1: 95, b2: 25, c1: 40, c2: 80 }],
  ['one drive to four on one host', { a1: 200 }, { a2: 80, a3: 80, a4: 80 }],
  ['four drives to three hosts', FOUR, { b1: 60, b2: 60, c1: 60, c2: 60 }],
])('admits a growth from %s, although no new drive can hold all data', (_, members, added) => {
  expect(plan(members, added)).toEqual({ kinds: Object.keys(added).map(() => 'admitted'), explanation: null });
});

test('refuses all listed drives if one host cannot hold its copy', () => {
  const { kinds, explanation } = plan(FOUR, { b1: 200, c1: 80 });
  expect(kinds).toEqual(['listed-with-refused', 'too-small']);
  expect(explanation).toContain('2 nodes have not joined: c1:1 would store 100.0 GiB but has room for 79.0 GiB.');
});

test('expects a new drive to compress as well as the old ones', () => {
  const kinds = [1, 4].flatMap((compression) => plan({ a1: 200 }, { b1: 50 }, {}, 0, compression).kinds);
  expect(kinds).toEqual(['too-small', 'admitted']);
});

test('advises a lower weight only if that lowers the share', () => {
  expect(plan(FOUR, { b1: 200, c1: 80 }).explanation).not.toContain('weight');
  expect(plan(FOUR, { b1: 200, c1: 5, c2: 20 }).explanation).toContain('--weight');
});

test('a refused node is waited for no longer than a missing one, unless the others would have too few copies', () => {
  const overdue = { awaitsListed: false };
  expect(plan(FOUR, { b1: 200, c1: 80 }, overdue).kinds).toEqual(['admitted', 'too-small']);
  expect(plan({ a1: 200 }, { b1: 200, c1: 80 }, overdue).kinds).toEqual(['listed-with-refused', 'too-small']);
});

test('recognizes a listed node in another spelling', () => {
  expect(plan({ a1: 200 }, { b1: 200 }, { listed: ['A1.:1', 'b1:1'] }).kinds).toEqual(['admitted']);
});

test('a node that is too small does not hold back an unrelated one', () => {
  expect(plan({ a1: 200 }, { b1: 200, c1: 80 }, { listed: [] }).kinds).toEqual(['admitted', 'too-small']);
});

test('checks the others again without the share of a refused node', () => {
  const { kinds } = plan({ a1: 200 }, { b1: 95, c1: 95, d1: 15 }, { listed: [] });
  expect(kinds.includes('admitted')).toBe(false);
});

test('waits for a listed node even if the data would fit, but not forever', () => {
  const listed = ['a1:1', 'b1:1', 'c1:1'];
  expect(plan({ a1: 200 }, { b1: 200 }, { listed }).explanation).toContain('waiting for c1:1');
  expect(plan({ a1: 200 }, { b1: 200 }, { listed, awaitsListed: false }).kinds).toEqual(['admitted']);
  expect(plan({ a1: 200 }, { b1: 80 }, { listed, awaitsListed: false }).explanation).toContain('listed nodes: c1:1');
});

test('directories on one file system share its room', () => {
  expect(plan({ a1: 200 }, { a2: 150, a3: 150 }, { volumeId: 'shared', directoryCount: 2 }).kinds).toEqual([
    'too-small',
    'too-small',
  ]);
});

test('equal file systems of one host are not taken for one', () => {
  const shared = { volumeId: 'shared', directoryCount: 2 };
  expect(plan({ a1: 200 }, { a2: 150, a3: 150, a4: 150, a5: 150 }, shared).kinds).toEqual(Array(4).fill('admitted'));
});

test.each([
  [70, 1, true],
  [70, 0, false],
  [100, 1, false],
])('a small volume with %i MiB free and %i ranges to receive has filled: %s', (freeMib, rangesLeft, isFilled) => {
  const volume = { ...buildVolume(0.25, 0.1), reserveBytes: 0.02 * GIB, freeBytes: freeMib * 2 ** 20, rangesLeft };
  expect(hasFilled(volume)).toBe(isFilled);
});

test('data from an earlier membership counts as room', () => {
  expect(plan({ a1: 200 }, { b1: 120 }, {}, 80).kinds).toEqual(['admitted']);
});

test.each([
  [120, 0, 'unproven'],
  [150, 149.5, 'full'],
  [150, 0, 'admitted'],
])('a node that has filled with 110 GiB, and now has %i GiB with %d in use, is %s', (sizeGib, keptGib, kind) => {
  expect(plan({ a1: 200 }, { b1: sizeGib }, { failedRatio: 1.1 }, keptGib).kinds).toEqual([kind]);
});

test('the planner starts no layout that does not fit, and rolls back one whose newcomer stays full', () => {
  const [layout, joins] = [bootstrap(buildNodes({ a1: 1 })), buildNodes({ b1: 1, c1: 1 })];
  const live = new Set([...layout.members, ...joins].map(({ nodeId }) => nodeId));
  expect(planStep(layout, { joins, live, fits: () => false })).toBeNull();
  const moving = assertDefined(planStep(layout, { joins, live }), 'a rebalance');
  const planAfter = (newcomerFullMs: number) => planStep(moving, { layoutAgeMs: 60_000, newcomerFullMs });
  expect(planAfter(9_000)).toBeNull();
  expect(planAfter(10_000)).toMatchObject({ phase: 'stable', members: layout.members });
});
