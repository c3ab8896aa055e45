import { expect, jest, test } from '@jest/globals';
import { NO_OVERLOAD } from '../../../../src/cluster/ring/cluster-view.ts';
import { Sleeper } from '../../../../src/common/pacing/sleeper.ts';
import { Recoder, type RecoderDeps } from '../../../../src/kv/repair/recoder.ts';
import { createFakeStore } from '../../../support/fake-store.ts';
import { StoreFixture } from '../../../support/store-fixture.ts';
import { buildKeyAt, makeSingleNodeLayout, node } from '../../storage/store-fixture.ts';

test('a pass reads each version of a key once, however many pages they fill', async () => {
  const fixture = new StoreFixture();
  const layout = { ...makeSingleNodeLayout(1), code: { dataShards: 1, parityShards: 0 } };
  const view = { self: node(1), layout, unreachable: new Set(), overload: NO_OVERLOAD };
  // Every other version is already recoded.
  const versions = Array.from({ length: 2000 }, (_, i) => ({
    key: buildKeyAt(50, i),
    kind: 'object',
    size: 1,
    dataShards: 1 + (i % 2),
  }));
  const store = createFakeStore({
    scan: (_range: unknown, after: string | null, limit: number) => {
      const rest = versions.filter(({ key }) => key > (after ?? ''));
      return { entries: rest.slice(0, limit), isLast: rest.length <= limit };
    },
    load: jest.fn(() => Promise.resolve(null)),
    totals: () => ({ fileBodies: [{ count: 0 }, { count: 1000 }, { count: 1000 }] }),
    view: () => ({ level: 'ample' }),
  });
  const deps = {
    store,
    views: { current: () => view },
    lostItems: { get: () => null },
    sleeper: new Sleeper(fixture.clock),
    isRestoring: () => false,
  };
  const options = { intervalMs: 1, intervalMaxMs: 1, concurrency: 1, codedBytesMin: 1 };
  new Recoder(deps as unknown as RecoderDeps, options).runIfDue();
  await fixture.advance(1_000);
  expect(store.load).toHaveBeenCalledTimes(versions.length);
});
