import { expect, test } from '@jest/globals';
import { NO_OVERLOAD, type ClusterView } from '../../../../../src/cluster/ring/cluster-view.ts';
import { BODY_LIMITS } from '../../../../../src/common/domain/bodies/body-limits.ts';
import { LOGGED_STRIPES_VERSION } from '../../../../../src/common/domain/cluster/protocol-versions.ts';
import type { NodeId } from '../../../../../src/common/domain/ids.ts';
import { CHUNK_BYTES, MAX_INLINE_BODY_BYTES, MIN_CODED_BODY_BYTES } from '../../../../../src/common/domain/limits.ts';
import { SYSTEM_PREFIX } from '../../../../../src/common/domain/registers/partition.ts';
import { ALL_RULES } from '../../../../../src/common/domain/rules.ts';
import { planWrite, type WriteInputs } from '../../../../../src/kv/bodies/write/write-plan.ts';
import { bootstrap } from '../../../cluster/ring/weights-fixture.ts';
import { buildJoiningNode } from '../../../cluster/ring/ring-fixture.ts';

const NODES = ['a', 'b', 'c', 'd'].map((name) => buildJoiningNode(`${name}:1`));
const FIRST = new Set([NODES[0]?.nodeId as NodeId]);
const LARGE = MAX_INLINE_BODY_BYTES + 1;

interface State extends Partial<Pick<WriteInputs, 'isKeyBusy' | 'stalledReplicas'>>, Partial<ClusterView> {
  readonly name?: string;
  readonly minVersion?: number;
}

/** Returns the k of a logged body. */
function plan(dataShards: number, size: number, state: State = {}): number | 'stream' {
  const { name = 'x', minVersion = LOGGED_STRIPES_VERSION, isKeyBusy = false, stalledReplicas = new Set() } = state;
  const code = dataShards === 1 ? {} : { code: { dataShards, parityShards: NODES.length - dataShards } };
  const layout = { ...bootstrap(NODES, NODES.length), ...code, minVersion };
  const view = { self: NODES[1]?.nodeId as NodeId, layout, unreachable: new Set<NodeId>(), overload: NO_OVERLOAD };
  const inputs = { view: { ...view, ...state }, limits: BODY_LIMITS, rules: ALL_RULES, isKeyBusy, stalledReplicas };
  const result = planWrite(name, size, inputs);
  return result.kind === 'log' ? result.dataShards : result.kind;
}

test.each([1, 2, 3])('with k = %d, a body is logged if each fragment is at most one chunk', (k) => {
  const sizes = [0, MIN_CODED_BODY_BYTES - 1, MIN_CODED_BODY_BYTES, LARGE, k * CHUNK_BYTES, k * CHUNK_BYTES + 1];
  expect([...sizes, Infinity].map((size) => plan(k, size))).toEqual([1, 1, k, k, k, 'stream', 'stream']);
});

test.each<readonly [string, State]>([
  ['a replica is down', { unreachable: FIRST }],
  ['a replica is full', { overload: { ...NO_OVERLOAD, full: FIRST } }],
  ['a replica is slow', { overload: { ...NO_OVERLOAD, slow: FIRST } }],
  ['a replica has stalled', { stalledReplicas: FIRST }],
  ['the key is busy', { isKeyBusy: true }],
])('only a small copy is logged if %s', (_, state) => {
  expect([MAX_INLINE_BODY_BYTES, LARGE].map((size) => plan(1, size, state))).toEqual([1, 'stream']);
  expect([100, MIN_CODED_BODY_BYTES, LARGE].map((size) => plan(3, size, state))).toEqual([1, 'stream', 'stream']);
});

test('a large copy is streamed while a member might reject its PREPARE, but a shard is not', () => {
  const state = { minVersion: LOGGED_STRIPES_VERSION - 1 };
  expect([plan(1, MAX_INLINE_BODY_BYTES, state), plan(1, LARGE, state), plan(2, LARGE, state)]).toEqual([
    1,
    'stream',
    2,
  ]);
});

test('a system record is not coded', () => {
  expect(plan(2, MAX_INLINE_BODY_BYTES, { name: `${SYSTEM_PREFIX}example` })).toBe(1);
});
