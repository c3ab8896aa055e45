import { expect, jest, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/error-catalog.ts';
import type { Position } from '../../../../src/common/domain/ring-position.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { PeerCaller } from '../../../../src/rpc/peer/peer-caller.ts';
import { CatchUp } from '../../../../src/kv/repair/catch-up.ts';
import { SyncSource } from '../../../../src/kv/repair/sync-source.ts';
import type { NodeStateStore } from '../../../../src/storage/register-store.ts';
import { flushMicrotasks, createSingleRangeLayout, ReplicaRing } from '../../../support/replica-ring.ts';
import { silentLog } from '../../../support/silent-log.ts';

test('catch-up starts streaming as soon as the new layout takes effect', async () => {
  const { catchUp, joiningNode, transfers } = createFixture();
  const layoutGate = Promise.withResolvers<undefined>();
  joiningNode.views.closed = layoutGate.promise;
  catchUp.onLayout(joiningNode.views.view.layout);
  await flushMicrotasks();
  expect(transfers).toEqual([]);
  joiningNode.views.closed = null;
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

test('catch-up logs the number of pending token ranges (the log field is named arcsLeft)', async () => {
  const { catchUp, joiningNode, call, debug } = createFixture();
  call.mockResolvedValue({ kind: 'not-sent', detail: 'unreachable' });
  catchUp.onLayout(joiningNode.views.view.layout);
  await flushMicrotasks();
  expect(debug).toHaveBeenCalledWith('Catch-up incomplete; retry scheduled', { epoch: 2, arcsLeft: 1 });
});

/** Sets up a rebalance in which the fourth node replaces the second and must stream its data (catch up). */
function createFixture() {
  const cluster = new ReplicaRing(4, (ids) =>
    createSingleRangeLayout(
      2,
      ids,
      ids.slice(0, 3),
      ids.filter((_, i) => i !== 1),
    ),
  );
  const joiningNode = cluster.node(3);
  const sources = new Map(
    cluster.nodes.map(({ id, store, views }) => [
      id,
      new SyncSource(
        { store, views, rules: ALL_RULES, throttle: () => Promise.resolve(), onSent: () => undefined },
        { pageEntriesMax: 10 },
      ),
    ]),
  );
  const call = jest.fn(
    async (target: { readonly nodeId: never }, request: { readonly kind: string }): Promise<unknown> => ({
      kind: 'reply',
      from: target.nodeId,
      reply: await sources.get(target.nodeId)?.page(request as never),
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
      caller: { call: call as unknown as PeerCaller['call'] },
      store: joiningNode.store,
      views: joiningNode.views,
      rules: ALL_RULES,
      downloads: joiningNode.downloads,
      clock: cluster.clock,
      log: { ...silentLog, debug },
      state,
      writeBack: () => Promise.resolve(true),
      throttle: () => Promise.resolve(),
      onRecordsStreamed: () => undefined,
      onBytes: () => undefined,
      onCaughtUp: () => undefined,
      onTransfer: (result) => {
        transfers.push(result);
      },
    },
    { pageEntriesMax: 10, recordKeysMax: 4, callTimeoutMs: 500, rangeConcurrency: 2, retryMs: 1_000 },
  );
  return { catchUp, joiningNode, transfers, cluster, disk, call, debug };
}
