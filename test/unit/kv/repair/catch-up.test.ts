import { expect, jest, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import { CatchUp } from '../../../../src/kv/repair/catch-up.ts';
import type { NodeStateStore } from '../../../../src/storage/io/store.ts';
import { flushMicrotasks } from '../../../support/replica-cluster.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { buildSyncDeps, createRebalancingRing, createSyncSource } from './repair-fixture.ts';

test('catch-up starts streaming as soon as the new layout takes effect', async () => {
  const { catchUp, joiningNode, transfers } = createFixture();
  const layoutGate = Promise.withResolvers<undefined>();
  joiningNode.views.pendingBarrier = layoutGate.promise;
  catchUp.onLayout(joiningNode.views.view.layout);
  await flushMicrotasks();
  expect(transfers).toEqual([]);
  joiningNode.views.pendingBarrier = null;
  layoutGate.resolve(undefined);
  await flushMicrotasks();
  expect(transfers).toEqual(['ok']);
});

test('catch-up retries after a delay if the volume is full', async () => {
  const { catchUp, joiningNode, transfers, cluster, disk } = createFixture();
  disk.isFull = true;
  catchUp.onLayout(joiningNode.views.view.layout);
  await flushMicrotasks();
  expect(disk.caughtUpRanges.size).toBe(0);
  expect(transfers).toEqual(['failed']);
  disk.isFull = false;
  cluster.clock.step();
  await flushMicrotasks();
  expect(disk.caughtUpRanges.size).toBe(1);
  expect(transfers).toEqual(['failed', 'ok']);
  expect(catchUp.progress()).toBe(null);
});

test('catch-up logs the number of pending token ranges (the log field is named rangesLeft)', async () => {
  const { catchUp, joiningNode, call, debug } = createFixture();
  call.mockResolvedValue({ kind: 'not-sent', detail: 'unreachable' });
  catchUp.onLayout(joiningNode.views.view.layout);
  await flushMicrotasks();
  expect(debug).toHaveBeenCalledWith('Catch-up incomplete; retry scheduled', { epoch: 2, rangesLeft: 1 });
});

/** Sets up a rebalance in which the fourth node replaces the second and must stream its data (catch up). */
function createFixture() {
  const cluster = createRebalancingRing();
  const joiningNode = cluster.node(3);
  const sources = new Map(cluster.nodes.map((source) => [source.id, createSyncSource(source, 10)]));
  const call = jest.fn(
    async (target: { readonly nodeId: never }, request: { readonly kind: string }): Promise<unknown> => ({
      kind: 'reply',
      from: target.nodeId,
      reply: await sources.get(target.nodeId)?.servePage(request as never),
    }),
  );
  const disk = { isFull: false, caughtUpRanges: new Set<Position>() };
  const state = {
    layout: () => joiningNode.views.view.layout,
    caughtUpRanges: () => disk.caughtUpRanges,
    saveCaughtUpRanges: (_epoch: number, rangeEnds: Set<Position>) => {
      if (disk.isFull) return Promise.reject(new DhtError('DHT_ERR_DISK_FULL', 'no space'));
      disk.caughtUpRanges = rangeEnds;
      return Promise.resolve();
    },
  } as unknown as NodeStateStore;
  const transfers: string[] = [];
  const debug = jest.fn();
  const catchUp = new CatchUp(
    {
      ...buildSyncDeps(joiningNode, call),
      clock: cluster.clock,
      log: { ...silentLog, debug },
      state,
      writeBack: () => Promise.resolve(true),
      settle: () => Promise.resolve(null),
      onCaughtUp: () => undefined,
      isRestorePending: () => false,
      onTransfer: (result) => {
        transfers.push(result);
      },
    },
    {
      pageEntriesMax: 10,
      recordKeysMax: 4,
      callTimeoutMs: 500,
      rangeConcurrency: 2,
      retryMs: 1_000,
      batchRangesMax: 4,
      reportDelayMs: 0,
    },
  );
  return { catchUp, joiningNode, transfers, cluster, disk, call, debug };
}
