import { describe, expect, test } from '@jest/globals';
import { toUpperBoundBallot, ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import type { ObjectKey, Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import {
  RangeSync,
  type RangeSyncOptions,
  type RangeSyncTask,
  type SyncOutcome,
} from '../../../../src/kv/repair/range-sync.ts';
import { ballot, createTombstone } from '../../../support/register-replica.ts';
import type { ReplicaCluster, ReplicaNode } from '../../../support/replica-cluster.ts';
import { bodyId, buildLiveRecord } from '../../storage/store-fixture.ts';
import { buildSyncDeps, createRebalancingRing, createSyncSource } from './repair-fixture.ts';
import { peek } from '../../../support/peek.ts';

const KEY = 'ab'.repeat(20) as ObjectKey;

interface SyncResult {
  readonly cluster: ReplicaCluster;
  readonly outcome: SyncOutcome;
  /** Kinds of the requests sent to the sources, in order. */
  readonly requests: readonly string[];
  /** The records that the sync re-proposed through Paxos (write-backs), each with the ballot to exceed. */
  readonly writeBacks: readonly { readonly name: string; readonly above: Ballot }[];
}

type SyncOptions = Partial<RangeSyncOptions> & Pick<RangeSyncTask, 'onlyKey'>;
type PopulateStores = (cluster: ReplicaCluster, requests: readonly string[]) => Promise<void>;

/** Sets up a rebalance in which node d replaces node b. After `populateStores` has run, d syncs from a and b. */
const syncNewReplica = (populateStores: PopulateStores, options?: SyncOptions): Promise<SyncResult> =>
  syncTo(3, [0, 1], populateStores, options);

/** Syncs the node at `localIndex` from the nodes at `sourceIndexes`. */
async function syncTo(
  localIndex: number,
  sourceIndexes: readonly number[],
  populateStores: PopulateStores,
  { pageEntriesMax = 10, recordKeysMax = 4, ...task }: SyncOptions = {},
): Promise<SyncResult> {
  const cluster = createRebalancingRing();
  const requests: string[] = [];
  await populateStores(cluster, requests);
  const localNode = cluster.node(localIndex);
  const others = sourceIndexes.map((index) => cluster.node(index));
  const sources = new Map(others.map((source) => [source.id, createSyncSource(source, pageEntriesMax)]));
  const writeBacks: { readonly name: string; readonly above: Ballot }[] = [];
  const call = async (target: { readonly nodeId: never }, request: { readonly kind: string }): Promise<unknown> => {
    const source = sources.get(target.nodeId);
    requests.push(request.kind);
    const reply =
      request.kind === 'page'
        ? await source?.servePage(request as never)
        : await source?.serveRecords(request as never);
    return { kind: 'reply', from: target.nodeId, reply };
  };
  const sync = new RangeSync(
    {
      ...buildSyncDeps(localNode, call),
      writeBack: (name, above) => {
        writeBacks.push({ name, above });
        return Promise.resolve(true);
      },
    },
    { pageEntriesMax, recordKeysMax, callTimeoutMs: 500 },
    {
      epoch: 2,
      isRebalancing: true,
      range: { from: 0 as Position, to: 0 as Position },
      sources: others.map(({ id }) => ({ nodeId: id, advertise: '' })),
      requiredReplies: others.length,
      ...task,
    },
  );
  return { cluster, outcome: await sync.run(), writeBacks, requests };
}

test('copies a record if no source promised a higher ballot', async () => {
  const { cluster, outcome, writeBacks } = await syncNewReplica(async ({ nodes: [a, b] }) => {
    for (const node of [a, b]) await node?.store.accept(KEY, 'n', ballot(5), createTombstone(ballot(5)));
  });
  expect([outcome, writeBacks]).toEqual(['done', []]);
  expect(peek(cluster.node(3).store).getSummary(KEY)?.accepted).toEqual(ballot(5));
});

test('continues past a key whose body is unavailable', async () => {
  const keys = Array.from({ length: 25 }, (_, i) => (KEY.slice(0, -3) + String(100 + i)) as ObjectKey);
  const { cluster, outcome } = await syncNewReplica(async ({ nodes: [a, b, , d] }) => {
    // Every download fails at once.
    d?.sleeper.stop();
    for (const node of [a, b])
      for (const [i, key] of keys.entries()) {
        const record = i === 0 ? buildLiveRecord(ballot(5), bodyId(1), 3) : createTombstone(ballot(5));
        if (i === 0) await node?.store.stage(key, bodyId(1), Buffer.from('bad'));
        await node?.store.accept(key, key, ballot(5), record);
      }
  });
  expect(outcome).toBe('partial');
  expect(keys.filter((key) => peek(cluster.node(3).store).getSummary(key) === null)).toEqual([keys[0]]);
});

test('syncs one key without paging through the other keys at its position', async () => {
  const keys = Array.from({ length: 100 }, (_, i) => (KEY.slice(0, -3) + String(100 + i)) as ObjectKey);
  const onlyKey = keys[50] ?? KEY;
  const populateStores: PopulateStores = async ({ nodes: [a, b] }) => {
    for (const node of [a, b])
      for (const key of keys) await node?.store.accept(key, key, ballot(5), createTombstone(ballot(5)));
  };
  const { cluster, outcome, requests } = await syncNewReplica(populateStores, { onlyKey });
  expect([outcome, requests]).toEqual(['done', ['page', 'page', 'records']]);
  expect(keys.filter((key) => peek(cluster.node(3).store).getSummary(key) !== null)).toEqual([onlyKey]);
});

test('re-proposes a record instead of copying it if another source promised a higher ballot', async () => {
  const { cluster, outcome, writeBacks } = await syncNewReplica(async ({ nodes: [a, b] }) => {
    await a?.store.accept(KEY, 'n', ballot(5), createTombstone(ballot(5)));
    await b?.store.accept(KEY, 'n', ballot(3), createTombstone(ballot(3)));
    await b?.store.promise(KEY, 'n', ballot(6), null);
  });
  expect([outcome, writeBacks]).toEqual(['done', [{ name: 'n', above: ballot(6) }]]);
  expect(peek(cluster.node(3).store).getSummary(KEY)).toBe(null);
});

test('copies a promise if no source has a record', async () => {
  const { cluster, outcome, writeBacks } = await syncNewReplica(async ({ nodes: [a] }) => {
    await a?.store.promise(KEY, 'n', ballot(6), null);
  });
  expect([outcome, writeBacks]).toEqual(['done', []]);
  expect(peek(cluster.node(3).store).getSummary(KEY)).toMatchObject({ promised: ballot(6), accepted: ZERO_BALLOT });
});

test('batches small records and reads them concurrently on the source', async () => {
  const keys = Array.from({ length: 100 }, (_, i) => i.toString(16).padStart(40, '0') as ObjectKey);
  let activeReads = 0;
  let peakReads = 0;
  const { cluster, outcome, requests } = await syncNewReplica(
    async ({ nodes: [a, b] }) => {
      for (const node of [a, b]) {
        if (node === undefined) continue;
        for (const key of keys) await node.store.accept(key, 'n', ballot(5), createTombstone(ballot(5)));
        const load = node.store.load.bind(node.store);
        node.store.load = async (key, summary) => {
          peakReads = Math.max(peakReads, ++activeReads);
          await Promise.resolve();
          activeReads--;
          return load(key, summary);
        };
      }
    },
    { pageEntriesMax: 100, recordKeysMax: 50 },
  );
  expect(outcome).toBe('done');
  expect(keys.every((key) => peek(cluster.node(3).store).getSummary(key) !== null)).toBe(true);
  expect(requests).toEqual(['page', 'page', 'records', 'records']);
  expect(peakReads).toBeGreaterThan(10);
});

test('fetches the next batch while the previous one is being written', async () => {
  const keys = Array.from({ length: 8 }, (_, i) => i.toString(16).padStart(40, '0') as ObjectKey);
  const requestsAtWrite: number[] = [];
  await syncNewReplica(async ({ nodes: [a, b, , d] }, requests) => {
    for (const node of [a, b])
      for (const key of keys) await node?.store.accept(key, 'n', ballot(5), createTombstone(ballot(5)));
    if (d === undefined) return;
    const accept = d.store.accept.bind(d.store);
    d.store.accept = async (...record) => {
      for (let ticks = 0; ticks < 100; ticks++) await Promise.resolve();
      requestsAtWrite.push(requests.filter((kind) => kind === 'records').length);
      return accept(...record);
    };
  });
  expect(requestsAtWrite[0]).toBe(2);
});

describe('with a source that may have lost promises in a crash', () => {
  const PROMISE_UPPER_BOUND = toUpperBoundBallot(ballot(8));
  const accept = (node: ReplicaNode | undefined, hlc: number): Promise<void> | undefined =>
    node?.store.accept(KEY, 'n', ballot(hlc), createTombstone(ballot(hlc)));
  const simulateCrash = (node: ReplicaNode | undefined): void => {
    if (node !== undefined) node.store.recoveredPromiseCeiling = PROMISE_UPPER_BOUND;
  };

  test.each([['nothing', null] as const, ['an older record', 3] as const])(
    're-proposes above any ballot the source may have promised, if the source stores %s',
    async (_title, olderHlc) => {
      const { writeBacks } = await syncNewReplica(async ({ nodes: [a, b] }) => {
        simulateCrash(b);
        await accept(a, 5);
        if (olderHlc !== null) await accept(b, olderHlc);
      });
      expect(writeBacks).toEqual([{ name: 'n', above: PROMISE_UPPER_BOUND }]);
    },
  );

  test('copies a record that is stored on a majority that includes the crashed source', async () => {
    const { cluster, writeBacks } = await syncNewReplica(async ({ nodes: [a, b] }) => {
      simulateCrash(b);
      for (const node of [a, b]) await accept(node, 5);
    });
    expect(writeBacks).toEqual([]);
    expect(peek(cluster.node(3).store).getSummary(KEY)?.accepted).toEqual(ballot(5));
  });

  test('re-proposes a record that only the local replica stores', async () => {
    const { writeBacks } = await syncTo(0, [1], async ({ nodes: [a, b] }) => {
      simulateCrash(b);
      await accept(a, 5);
    });
    expect(writeBacks).toEqual([{ name: 'n', above: PROMISE_UPPER_BOUND }]);
  });

  test('makes the new replica reject every ballot that the crashed source may have promised', async () => {
    const { cluster } = await syncNewReplica(({ nodes: [a] }) => {
      simulateCrash(a);
      return Promise.resolve();
    });
    expect(cluster.node(3).store.watermark(KEY)).toEqual(PROMISE_UPPER_BOUND);
  });
});

test('re-proposes a local record if a source promised a higher ballot', async () => {
  const { writeBacks } = await syncTo(0, [1], async ({ nodes: [a, b] }) => {
    await a?.store.accept(KEY, 'n', ballot(5), createTombstone(ballot(5)));
    await b?.store.promise(KEY, 'n', ballot(6), null);
  });
  expect(writeBacks).toEqual([{ name: 'n', above: ballot(6) }]);
});
