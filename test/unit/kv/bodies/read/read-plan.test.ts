import { expect, test } from '@jest/globals';
import type { ByteRange } from '../../../../../src/common/domain/registers/object-operation.ts';
import {
  isReadDirectly,
  planRead,
  planShardReads,
  selectShards,
  type PlannedBody,
  type ReadInputs,
  type ReadPlan,
} from '../../../../../src/kv/bodies/read/read-plan.ts';

const INPUTS: ReadInputs = {
  inlineBytesMax: 50,
  chunkBytes: 100,
  fetchBytes: 400,
  availableBytes: 1_000,
  hasSiblings: false,
};
const WITH_SIBLINGS = { ...INPUTS, hasSiblings: true };

const logged = (size: number): PlannedBody => ({ size, where: 'inline' });
const file = (size: number): PlannedBody => ({ size, where: 'file' });
const coded = (size: number, dataShards = 2): PlannedBody => ({ size, dataShards, where: 'file' });
const span = (length: number, offset = 0): ByteRange => ({ offset, length });
const fetch = (range: ByteRange, budgetBytes = 0): ReadPlan => ({ kind: 'fetch', range, budgetBytes });
const stream = (range: ByteRange | null, skipsProbes = false): ReadPlan => ({ kind: 'stream', range, skipsProbes });

test.each<readonly [string, PlannedBody, ByteRange | null, ReadPlan]>([
  ['a range of a small logged copy', logged(50), span(5), fetch(span(50))],
  ['a range of a larger logged copy', logged(51), span(5, 7), fetch(span(5, 7))],
  ['an unknown range of a larger logged copy', logged(100), null, fetch(span(100))],
  ['a range of a small coded body', coded(50), span(5), fetch(span(50))],
  ['a coded body of one chunk', coded(100), span(100), fetch(span(100))],
  ['a whole stripe', coded(200), span(200), fetch(span(200), 200)],
  ['a whole stripe of a wide code', coded(1_000, 12), span(1_000), fetch(span(1_000), 1_000)],
  ['a whole stripe beyond the budget', coded(1_001, 12), span(1_001), stream(span(1_001))],
  ['a short range of one stripe', coded(200), span(25), stream(span(25), true)],
  ['a longer range of one stripe', coded(200), span(26), stream(span(26))],
  ['an unknown range of one stripe', coded(51), null, stream(null)],
  ['two stripes', coded(201), span(201), stream(span(201))],
  ['a file of one fetch', file(400), span(400), stream(span(400), true)],
  ['a file of two fetches', file(401), span(401), stream(span(401))],
  ['a short range of a file', file(401), span(25), stream(span(25), true)],
  ['an empty file', file(0), span(0), stream(span(0))],
])('plans %s', (_name, body, range, expected) => {
  expect(planRead(body, range, INPUTS)).toEqual(expected);
});

test('a body of one chunk needs no budget', () => {
  expect(planRead(coded(100), span(100), { ...INPUTS, availableBytes: 0 })).toEqual(fetch(span(100)));
});

test.each<readonly [string, PlannedBody, ByteRange, ReadInputs, ReturnType<typeof planShardReads>]>([
  ['whole shards, including the local one', coded(199), span(199), WITH_SIBLINGS, { shards: [0, 3], range: span(100) }],
  ['the one cell of a short range', coded(160), span(10, 85), INPUTS, { shards: [1], range: span(10, 5) }],
  ['nothing for a range across cells', coded(160), span(10, 75), INPUTS, null],
  ['nothing for a stream', coded(500), span(500), INPUTS, null],
  ['the probes for direct reads', coded(500), span(500), WITH_SIBLINGS, { shards: [0, 1], range: span(0) }],
])('the quorum read requests %s', (_name, body, range, inputs, expected) => {
  expect(planShardReads(body, planRead(body, range, inputs), 3, inputs)).toEqual(expected);
});

test('a wide code uses the local parity only for a body of one chunk', () => {
  expect(selectShards(coded(100, 5), 6, INPUTS)).toEqual([0, 1, 2, 3, 6]);
  expect(selectShards(coded(101, 5), 6, INPUTS)).toEqual([0, 1, 2, 3, 4]);
});

test('shards that may be in the log are not read directly', () => {
  expect([200, 201].map((size) => isReadDirectly(coded(size), WITH_SIBLINGS))).toEqual([false, true]);
});
