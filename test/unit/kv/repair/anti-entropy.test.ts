import { describe, expect, jest, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { AntiEntropy } from '../../../../src/kv/repair/anti-entropy.ts';
import { DigestSource } from '../../../../src/kv/repair/digest-source.ts';
import type { PeerRequest } from '../../../../src/rpc/protocol/message.ts';
import { SimRandom } from '../../../simulation/harness/sim-random.ts';
import { flushMicrotasks, createSingleRangeLayout, ReplicaCluster } from '../../../support/replica-cluster.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { buildPut } from '../../../support/builders.ts';
import { buildSyncDeps, createSyncSource, sleep } from './repair-fixture.ts';
import { peek } from '../../../support/peek.ts';

interface Fixture {
  readonly cluster: ReplicaCluster;
  readonly antiEntropy: AntiEntropy;
  readonly requestKinds: PeerRequest['kind'][];
  readonly results: string[];
  isPartitioned: boolean;
  passes: number;
}

/** Runs anti-entropy on the last of three nodes. Its requests call the other two nodes' handlers directly. */
function createFixture(awake = Promise.resolve()): Fixture {
  const cluster = new ReplicaCluster(3, (ids) => createSingleRangeLayout(1, ids, ids));
  const node = cluster.node(2);
  const call = async (target: { readonly nodeId: never }, request: PeerRequest): Promise<unknown> => {
    const peer = cluster.nodes.find(({ id }) => id === target.nodeId);
    fixture.requestKinds.push(request.kind);
    if (peer === undefined || fixture.isPartitioned) return { kind: 'not-sent', detail: 'partitioned' };
    const syncSource = createSyncSource(peer, 100);
    const reply =
      request.kind === 'digests'
        ? await new DigestSource({ ...peer, rules: ALL_RULES }).serveDigests(node.id, request)
        : request.kind === 'page'
          ? await syncSource.servePage(request)
          : await syncSource.serveRecords(request as never);
    return { kind: 'reply', from: target.nodeId, reply };
  };
  const antiEntropy = new AntiEntropy(
    {
      ...buildSyncDeps(node, call),
      clock: cluster.clock,
      writeBack: (name, minBallot) => node.coordinator.writeBack(name, minBallot),
      random: new SimRandom('anti-entropy'),
      log: silentLog,
      standby: { isActive: () => false, getIdleMs: () => 0, waitUntilAwake: () => awake },
      onRun: (result) => {
        fixture.results.push(result);
      },
      onPass: () => {
        fixture.passes += 1;
      },
    },
    {
      pageEntriesMax: 100,
      recordKeysMax: 10,
      callTimeoutMs: 500,
      intervalMs: 600_000,
      retryMs: 500,
      retryMaxMs: 4_000,
      rangeConcurrency: 4,
    },
  );
  const fixture: Fixture = {
    cluster,
    antiEntropy,
    requestKinds: [],
    results: [],
    isPartitioned: false,
    passes: 0,
  };
  return fixture;
}

async function put(cluster: ReplicaCluster, name: string): Promise<void> {
  const outcome = cluster.node(0).objects.put(buildPut(name, name, { contentType: 'text/plain' }));
  expect((await cluster.clock.runUntilSettled(outcome)).kind).toBe('stored');
  await flushMicrotasks();
}

async function runToCompletion(fixture: Fixture): Promise<void> {
  for (let i = 0; i < 100 && fixture.antiEntropy.progress() !== null; i++) {
    await flushMicrotasks();
    if (fixture.antiEntropy.progress() !== null && fixture.cluster.clock.timerCount > 0) fixture.cluster.clock.step();
  }
  await flushMicrotasks();
}

test('a periodic pass waits until the standby ends', async () => {
  const awake = Promise.withResolvers<undefined>();
  const { antiEntropy, cluster, requestKinds } = createFixture(awake.promise);
  antiEntropy.onLayout(cluster.node(2).views.view.layout);
  await sleep(cluster, 3_600_000);
  expect(requestKinds).toEqual([]);
  awake.resolve(undefined);
  await flushMicrotasks();
  expect(requestKinds).toEqual(['digests', 'digests']);
});

describe('anti-entropy after an outage', () => {
  test('sends one request per peer if the replicas are identical', async () => {
    const fixture = createFixture();
    for (const name of ['one', 'two', 'three']) await put(fixture.cluster, name);
    fixture.antiEntropy.startAfterOutage();
    await runToCompletion(fixture);
    expect([fixture.requestKinds, fixture.results, fixture.passes]).toEqual([['digests', 'digests'], ['ok', 'ok'], 1]);
    fixture.antiEntropy.stop();
  });

  test.each(['digests', 'hold'] as const)('retries if %s cannot read the index', async (method) => {
    const fixture = createFixture();
    const { store, id } = fixture.cluster.node(2);
    fixture.cluster.injectFault = (_from, to) => (to === id ? 'lose-request' : undefined);
    await put(fixture.cluster, 'one');
    jest.spyOn(store, method).mockRejectedValueOnce(new DhtError('DHT_ERR_DATA_DAMAGED', 'bad block'));
    fixture.antiEntropy.startAfterOutage();
    await runToCompletion(fixture);
    expect([fixture.results, store.totals().objects]).toEqual([['failed', 'ok', 'ok'], 1]);
  });

  test('copies nothing if the layout changes while an entry is loaded', async () => {
    const { cluster, antiEntropy, requestKinds } = createFixture();
    const { store, id, views } = cluster.node(2);
    cluster.injectFault = (_from, to) => (to === id ? 'lose-request' : undefined);
    await put(cluster, 'one');
    const hold = store.hold.bind(store);
    store.hold = (keys, run) => {
      if (requestKinds.includes('records')) void views.adopt({ ...views.view.layout, epoch: 2 });
      return hold(keys, run);
    };
    antiEntropy.startAfterOutage();
    await flushMicrotasks();
    expect([views.view.layout.epoch, store.totals().objects]).toEqual([2, 0]);
  });

  test('pulls only the missing record', async () => {
    const fixture = createFixture();
    await put(fixture.cluster, 'one');
    fixture.cluster.injectFault = (_from, to) => (to === fixture.cluster.node(2).id ? 'lose-request' : undefined);
    await put(fixture.cluster, 'two');
    fixture.antiEntropy.startAfterOutage();
    await runToCompletion(fixture);
    expect(fixture.requestKinds.slice(0, 4)).toEqual(['digests', 'digests', 'page', 'records']);
    expect(fixture.requestKinds.slice(4)).toEqual(['digests']);
    expect(await fixture.cluster.node(2).store.digests([], null)).toEqual(
      await fixture.cluster.node(0).store.digests([], null),
    );
    fixture.antiEntropy.stop();
  });

  test('does not accept a record whose body does not fit on disk, and repairs it once there is space', async () => {
    const fixture = createFixture();
    const { store } = fixture.cluster.node(2);
    fixture.cluster.injectFault = (_from, to) => (to === fixture.cluster.node(2).id ? 'lose-request' : undefined);
    await put(fixture.cluster, 'one');
    const stageSpy = jest
      .spyOn(store, 'stage')
      .mockImplementation(() => Promise.reject(new DhtError('DHT_ERR_DISK_FULL', 'out of space')));
    fixture.antiEntropy.startAfterOutage();
    await flushMicrotasks();
    expect(stageSpy).toHaveBeenCalled();
    const { entries } = await store.scan({ from: 0 as Position, to: 0 as Position }, null, 10);
    expect(entries.filter(({ kind }) => kind === 'object')).toEqual([]);
    stageSpy.mockRestore();
    await runToCompletion(fixture);
    expect(await store.digests([], null)).toEqual(await fixture.cluster.node(0).store.digests([], null));
    const repairedEntries = (await store.scan({ from: 0 as Position, to: 0 as Position }, null, 10)).entries;
    expect(repairedEntries.map(({ key, bodyId }) => bodyId !== null && peek(store).hasBody(key, bodyId))).toEqual([
      true,
    ]);
    fixture.antiEntropy.stop();
  });

  test('does not complete while peers are unreachable', async () => {
    const fixture = createFixture();
    fixture.isPartitioned = true;
    await put(fixture.cluster, 'one');
    fixture.antiEntropy.startAfterOutage();
    await flushMicrotasks();
    expect([fixture.antiEntropy.progress(), fixture.passes]).toEqual([{ peersLeft: 2 }, 0]);
    fixture.antiEntropy.stop();
    expect(fixture.cluster.clock.timerCount).toBe(0);
  });
});
