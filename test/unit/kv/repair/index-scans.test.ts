/** The index is on disk, so a scan takes time, can fail, and must not be repeated needlessly. */
import { describe, expect, jest, test } from '@jest/globals';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { Sleeper } from '../../../../src/common/pacing/sleeper.ts';
import { DigestSource } from '../../../../src/kv/repair/digest-source.ts';
import { TombstoneGc } from '../../../../src/kv/repair/tombstone-gc.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { createSingleRangeLayout, ReplicaCluster } from '../../../support/replica-cluster.ts';
import { ballot, tokenRange } from '../../storage/store-fixture.ts';
import { buildSyncDeps, createSyncSource, sleep } from './repair-fixture.ts';
import { trustLocalClock } from '../../../simulation/harness/trust-local-clock.ts';

const HOUR_MS = 3_600_000;
const PAGE = { kind: 'page', epoch: 1, ...tokenRange(0, 0), after: null, limit: 10 } as const;

const createCluster = (): ReplicaCluster => new ReplicaCluster(3, (ids) => createSingleRangeLayout(1, ids, ids));

describe('a source', () => {
  test.each(['scan', 'digests', 'hasDamagedVersion'] as const)('notices a layout change during %s', async (method) => {
    const node = createCluster().node(0);
    const source = createSyncSource(node, 10);
    const results = { scan: { entries: [], isLast: true }, digests: new Uint32Array(2), hasDamagedVersion: false };
    Object.assign(node.store, {
      [method]: async () => {
        await node.views.adopt({ ...node.views.view.layout, epoch: 2 });
        return results[method];
      },
    });
    const entries = [{ key: objectKey('n', 48), accepted: ballot(1) }];
    const digestSource = new DigestSource({ ...node, rules: ALL_RULES });
    const handlers = {
      scan: () => source.servePage(PAGE),
      digests: () => digestSource.serveDigests(node.id, { kind: 'digests', epoch: 1, root: '', pages: null }),
      hasDamagedVersion: () => source.serveAcknowledgments({ kind: 'receipts', epoch: 1, entries }),
    };
    expect((await handlers[method]()).kind).toBe('stale-epoch');
  });

  test('reports a watermark that covers a purge during the scan', async () => {
    const node = createCluster().node(0);
    node.store.scan = async (range) => {
      await node.store.raiseWatermark(range, ballot(7));
      return { entries: [], isLast: true };
    };
    expect(await createSyncSource(node, 10).servePage(PAGE)).toMatchObject({ watermark: ballot(7) });
  });
});

test.each([
  ['pauses for hours if few keys are deleted', 1, false, false],
  ['continues if most keys are deleted', 50e6, false, true],
  ['continues after a read error', 50e6, true, true],
])('tombstone GC of a large store %s', async (_, tombstones, isFailing, scansAgain) => {
  const cluster = createCluster();
  const { store } = cluster.node(0);
  const totals = { ...store.totals(), registers: 50e6, tombstones };
  store.totals = () => totals;
  const scan = jest.spyOn(store, 'scanTombstones');
  if (isFailing) scan.mockRejectedValue(new DhtError('DHT_ERR_DATA_DAMAGED', 'bad block'));
  const deps = {
    ...buildSyncDeps(cluster.node(0), null),
    sleeper: new Sleeper(cluster.clock),
    clusterTime: trustLocalClock(cluster.clock),
    writeBack: () => Promise.resolve(true),
    isRestoring: () => false,
  };
  new TombstoneGc(deps, { ...NODE_TUNING.tombstoneGc, callTimeoutMs: 500 }).start();
  const scansWithin = async (hours: number): Promise<boolean> => {
    scan.mockClear();
    await sleep(cluster, hours * HOUR_MS);
    return scan.mock.calls.length > 0;
  };
  expect([await scansWithin(1), await scansWithin(10), await scansWithin(4)]).toEqual([true, scansAgain, true]);
});
