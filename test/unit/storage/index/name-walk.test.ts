import { expect, test } from '@jest/globals';
import { fc } from '../../../support/property-testing.ts';
import { computeObjectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import type { Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import { runToEnd } from '../../../../src/common/domain/steps.ts';
import { BUCKET_COUNT } from '../../../../src/storage/index/bucket-table.ts';
import { computeRegisterDigest } from '../../../../src/storage/index/hash-tree.ts';
import { estimateIndexBytes } from '../../../../src/storage/index/index-budget.ts';
import { StoreState } from '../../../../src/storage/store-state.ts';
import { ballot, bodyId, buildLiveRecord, storeOptions, tombstone } from '../store-fixture.ts';

type Kind = 'visible' | 'tombstone' | 'hidden';

const NAMES = Array.from({ length: 900 }, (_, i) => String(1000 + i));
/** The cost of a walk that neither decodes a name nor looks up a key. */
const MIN_COST = NAMES.length / 16;
const hashName = (name: string): ObjectKey => computeObjectKey(name, 48);
const toBallot = (minute: number): Ballot => ballot(minute * 60_000 * 1024);

function accept(state: StoreState, name: string, kind: Kind, minute: number): void {
  const version = toBallot(minute);
  const live = { ...buildLiveRecord(version, bodyId(1), 0), isHidden: kind === 'hidden' };
  const record = kind === 'tombstone' ? tombstone(version) : live;
  const at = { recordAt: 100, recordBytes: 1, bodyAt: 0 };
  state.apply(
    { kind: 'accept', key: hashName(name), name, ballot: version, record, bodyAt: 0 },
    at,
    0,
    0 as MonotonicMs,
  );
}

/** Without memory for trailers, the names are stored as by 0.5.0. */
function createDeleted(names: readonly string[], indexBytesMax = Infinity): StoreState {
  const state = new StoreState({ ...storeOptions, indexBytesMax });
  state.finishLoading();
  for (const [i, name] of names.entries()) {
    accept(state, name, 'visible', 1);
    accept(state, name, i % 2 === 0 ? 'tombstone' : 'hidden', 2);
  }
  return state;
}

/** Copies the indexes as a checkpoint does. */
function restart({ index, names }: StoreState, indexBytesMax = Infinity): StoreState {
  const state = new StoreState({ ...storeOptions, indexBytesMax });
  state.index.loadNodeIds(index.nodeIds());
  for (let bucket = index.nextBucket(0); bucket < BUCKET_COUNT; bucket = index.nextBucket(bucket + 1))
    state.index.loadBucket(bucket, index.readBucket(bucket));
  names.exportBlocks(null, Infinity, (block) => state.names.loadBlock(block));
  state.finishLoading();
  runToEnd(state.loadTrailers());
  return state;
}

function walk(state: StoreState, budget = Infinity, includesHidden = false) {
  const seen: string[] = [];
  const result = state.walkNames({
    ...{ prefix: '', from: null, until: null, budget, includesHidden },
    onSkip: (_, high, low) => void seen.push(Uint32Array.of(high, low).join()),
    visit: ({ name }) => {
      seen.push(name);
      return 'continue';
    },
  });
  return { ...result, seen };
}

test.each([
  ['the deletes', () => createDeleted(NAMES)],
  ['a restart', () => restart(createDeleted(NAMES))],
  ['an upgrade', () => restart(createDeleted(NAMES, 0))],
])('the first walk after %s reads only trailers', (_, create) => {
  expect(walk(create())).toMatchObject({ cost: MIN_COST, seen: walk(createDeleted(NAMES, 0)).seen });
});

test('purging an old tombstone leaves the other trailers valid', () => {
  const state = createDeleted(NAMES);
  accept(state, 'old', 'tombstone', 1);
  state.index.remove(hashName('old'), 'purge');
  expect(walk(state).cost).toBeLessThan(MIN_COST + 1);
});

test('dropping a recent tombstone, as a rebalance does, slows only one walk', () => {
  const state = createDeleted(NAMES);
  state.index.remove(hashName('1000'), 'drop');
  walk(state);
  expect(walk(state).cost).toBe(MIN_COST);
});

test('trailers do not fill an index that has room without them', () => {
  const old = createDeleted(NAMES, 0);
  const fullBytes = 1.15 * estimateIndexBytes(old);
  expect(estimateIndexBytes(restart(old))).toBeGreaterThan(fullBytes);
  expect(estimateIndexBytes(restart(old, fullBytes / 0.8))).toBeLessThan(fullBytes);
});

test('trailers make room for new keys', () => {
  const deleted = Array.from({ length: 5000 }, (_, i) => `a${i}`);
  const addKeys = (state: StoreState): StoreState => {
    for (const name of deleted) accept(state, `b${name}`, 'visible', 3);
    return state;
  };
  const old = addKeys(createDeleted(deleted, 0));
  const fullBytes = 1.01 * estimateIndexBytes(old);
  const state = addKeys(createDeleted(deleted, fullBytes / 0.8));
  expect(estimateIndexBytes(state)).toBeLessThan(fullBytes);
  expect(walk(state).seen).toEqual(walk(old).seen);
});

test('a restart with a lower budget evicts trailers, but no key that differs from the hash of its name', () => {
  const state = createDeleted(['a']);
  state.names.addDeleted('b', hashName('c'));
  const blocks: string[] = [];
  restart(state, 0).names.exportBlocks(null, Infinity, (block) => void blocks.push(block.toString('hex')));
  expect(blocks).toEqual([`000261000362${hashName('c')}`]);
});

test('a checkpoint has only the key of a trailer, and nothing once the name is visible again', () => {
  const state = createDeleted(['a', 'b']);
  accept(state, 'b', 'visible', 3);
  const blocks: string[] = [];
  state.names.exportBlocks(null, Infinity, (block) => void blocks.push(block.toString('hex')));
  expect(blocks).toEqual([`000361${hashName('a')}000262`]);
});

test('a walk reflects every write and removal', () => {
  const names = Array.from('abcdef', (letter) => letter.repeat(900));
  const action = fc.constantFrom('visible', 'tombstone', 'hidden', 'remove', 'restart');
  const step = fc.tuple(fc.constantFrom(...names), action, fc.integer({ min: 1, max: 4 }), fc.boolean());
  const property = fc.property(fc.array(step, { minLength: 30 }), (steps) => {
    let state = createDeleted([]);
    const model = new Map<string, { kind: Kind; digest: string }>();
    for (const [name, kind, minute, flag] of steps) {
      if (kind === 'restart') state = restart(state, flag ? 0 : Infinity);
      else if (kind === 'remove') {
        state.index.remove(hashName(name), flag ? 'purge' : 'drop');
        model.delete(name);
      } else {
        accept(state, name, kind, minute);
        model.set(name, { kind, digest: computeRegisterDigest(hashName(name), toBallot(minute)).join() });
      }
      const expected = names.flatMap((each) => {
        const entry = model.get(each);
        return entry?.kind === 'visible' || (entry?.kind === 'hidden' && flag) ? each : (entry?.digest ?? []);
      });
      expect(walk(state, Infinity, flag).seen).toEqual(expected);
    }
  });
  fc.assert(property, { numRuns: 50 });
});

test('purged names count against the budget, and are passed only once', () => {
  const state = createDeleted(NAMES);
  for (const name of NAMES.slice(0, -1)) state.index.remove(hashName(name));
  expect(walk(state, 10)).toMatchObject({ stoppedAt: expect.any(String), seen: [] });
  walk(state);
  expect(walk(state).cost).toBeLessThan(MIN_COST / 4);
  expect(walk(state).seen).toHaveLength(1);
});
