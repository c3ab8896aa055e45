import { describe, expect, jest, test } from '@jest/globals';
import { ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import type { Standby } from '../../../../src/common/ports/standby.ts';
import { KeyRepair } from '../../../../src/kv/repair/key-repair.ts';
import { SimRandom } from '../../../simulation/harness/sim-random.ts';
import { flushMicrotasks, type ReplicaCluster } from '../../../support/replica-cluster.ts';
import {
  getBodyId,
  generateBytes,
  KEY,
  createLargeBodyCluster,
  putBytes,
  advanceUntil,
} from '../../../support/large-bodies.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { buildSyncDeps, createSyncSource, sleep } from './repair-fixture.ts';
import { peek } from '../../../support/peek.ts';

const BYTES = generateBytes(330);

/**
 * Creates a KeyRepair on the third node. Its sync requests bypass the simulated network and call SyncSource directly.
 */
function createKeyRepair(cluster: ReplicaCluster, delayMaxMs = 8_000, standby?: Standby): KeyRepair {
  const node = cluster.node(2);
  const sources = new Map(cluster.nodes.map((source) => [source.id, createSyncSource(source, 10)]));
  const call = async (target: { readonly nodeId: never }, request: { readonly kind: string }): Promise<unknown> => {
    const source = sources.get(target.nodeId);
    if (source === undefined || isPartitioned) return { kind: 'not-sent', detail: 'partitioned' };
    const reply =
      request.kind === 'page' ? await source.servePage(request as never) : await source.serveRecords(request as never);
    return { kind: 'reply', from: target.nodeId, reply };
  };
  let isPartitioned = false;
  cluster.injectFault = () => (isPartitioned ? 'lose-request' : undefined);
  setPartitioned = (value) => {
    isPartitioned = value;
  };
  scope = new TaskScope(cluster.clock, silentLog);
  return new KeyRepair(
    {
      ...buildSyncDeps(node, call),
      writeBack: (name, above) => node.coordinator.writeBack(name, above),
      hasSpaceForRepair: () => hasSpace,
      random: new SimRandom('repair'),
      scope,
      standby,
      onAttempt: () => undefined,
    },
    {
      pageEntriesMax: 10,
      recordKeysMax: 4,
      callTimeoutMs: 500,
      pendingMax: 2,
      workersMax: 2,
      delayMinMs: 1_000,
      delayMaxMs,
      scanEntries: 10,
    },
  );
}
let scope: TaskScope;
let hasSpace = true;
let setPartitioned: (isPartitioned: boolean) => void = () => undefined;

async function createClusterWithStaleReplica(): Promise<ReplicaCluster> {
  const cluster = createLargeBodyCluster();
  cluster.injectFault = (_from, to, request) =>
    to === cluster.node(2).id && request.kind !== 'read' ? 'lose-request' : undefined;
  expect((await putBytes(cluster, cluster.node(0), BYTES)).kind).toBe('stored');
  await flushMicrotasks();
  expect(peek(cluster.node(2).store).getSummary(KEY)).toBe(null);
  return cluster;
}

describe('key repair', () => {
  test('restores a missing record and its body', async () => {
    const cluster = await createClusterWithStaleReplica();
    const repair = createKeyRepair(cluster);
    repair.add(KEY, 'body');
    await advanceUntil(cluster, () => repair.queue.size === 0);
    expect(peek(cluster.node(2).store).getSummary(KEY)?.accepted).toEqual(
      peek(cluster.node(0).store).getSummary(KEY)?.accepted,
    );
    expect((await cluster.node(2).store.readBody(KEY, getBodyId(cluster.node(0)), 0, 400))?.bytes.equals(BYTES)).toBe(
      true,
    );
  });

  test.each([false, true])('scans the index only if a body may be missing: %s', async (mayLackBodies) => {
    const cluster = createLargeBodyCluster();
    jest.spyOn(cluster.node(2).store, 'mayLackBodies').mockReturnValue(mayLackBodies);
    const scan = jest.spyOn(cluster.node(2).store, 'scanSuspectBodies');
    await createKeyRepair(cluster).scanBodies();
    expect(scan).toHaveBeenCalledTimes(Number(mayLackBodies));
  });

  test.each([false, true])(
    'rescans a large coded store after hours, and only if it is damaged: %s',
    async (isDamaged) => {
      const cluster = createLargeBodyCluster();
      const { store } = cluster.node(2);
      const totals = { ...store.totals(), registers: 50e6 };
      store.totals = () => totals;
      store.mayLackBodies = (areSlotsChecked = false) => isDamaged || !areSlotsChecked;
      const scan = jest.spyOn(store, 'scanSuspectBodies');
      const repair = createKeyRepair(cluster);
      for (let hour = 0; hour < 24; hour++) {
        await repair.scanBodiesIfDue();
        await sleep(cluster, 3_600_000);
      }
      expect(scan).toHaveBeenCalledTimes(isDamaged ? 2 : 1);
    },
  );

  test.each([false, true])('pauses a scan during standby, unless damage is known: %s', async (isDamaged) => {
    const cluster = createLargeBodyCluster();
    const { store } = cluster.node(2);
    store.mayLackBodies = (areSlotsChecked = false) => isDamaged || !areSlotsChecked;
    const scan = jest.spyOn(store, 'scanSuspectBodies').mockResolvedValueOnce({ keys: [], next: KEY });
    const awake = Promise.withResolvers<void>();
    const standby = { isActive: () => true, getIdleMs: () => 0, waitUntilAwake: () => awake.promise };
    const scanning = createKeyRepair(cluster, 8_000, standby).scanBodies();
    await flushMicrotasks();
    await sleep(cluster, 1_000);
    expect(scan).toHaveBeenCalledTimes(isDamaged ? 2 : 1);
    awake.resolve();
    await scanning;
    expect(scan).toHaveBeenCalledTimes(2);
  });

  test('retries with backoff until the other replicas are reachable', async () => {
    const cluster = await createClusterWithStaleReplica();
    const repair = createKeyRepair(cluster);
    setPartitioned(true);
    repair.add(KEY, 'body');
    await advanceUntil(cluster, () => cluster.clock.nowMs > 20_000);
    expect(repair.queue.size).toBe(1);
    setPartitioned(false);
    await advanceUntil(cluster, () => repair.queue.size === 0);
    expect(peek(cluster.node(2).store).getSummary(KEY)?.kind).toBe('object');
  });

  test('empties a short queue soon after a long outage', async () => {
    const cluster = await createClusterWithStaleReplica();
    const repair = createKeyRepair(cluster, 600_000);
    setPartitioned(true);
    repair.add(KEY, 'body');
    await advanceUntil(cluster, () => cluster.clock.nowMs > 450_000, 2_000);
    setPartitioned(false);
    await advanceUntil(cluster, () => repair.queue.size === 0 || cluster.clock.nowMs > 490_000);
    expect(repair.queue.size).toBe(0);
  });

  test('waits while the disk is nearly full', async () => {
    const cluster = await createClusterWithStaleReplica();
    const repair = createKeyRepair(cluster);
    hasSpace = false;
    repair.add(KEY, 'body');
    await advanceUntil(cluster, () => cluster.clock.nowMs > 20_000);
    expect(peek(cluster.node(2).store).getSummary(KEY)).toBe(null);
    hasSpace = true;
    await advanceUntil(cluster, () => repair.queue.size === 0);
    expect(peek(cluster.node(2).store).getSummary(KEY)?.kind).toBe('object');
  });

  test('re-proposes the value (write-back) if a higher Paxos promise prevents copying the record', async () => {
    const cluster = await createClusterWithStaleReplica();
    const repair = createKeyRepair(cluster);
    const accepted = peek(cluster.node(0).store).getSummary(KEY)?.accepted;
    if (accepted === undefined) throw new Error('nothing accepted');
    await cluster.node(2).store.promise(KEY, 'n', { ...accepted, hlc: accepted.hlc + 1 }, null);
    repair.add(KEY, 'body');
    await advanceUntil(cluster, () => repair.queue.size === 0);
    await advanceUntil(cluster, () => peek(cluster.node(2).store).getSummary(KEY)?.kind === 'object');
    expect(peek(cluster.node(2).store).hasBody(KEY, getBodyId(cluster.node(0)))).toBe(true);
  });

  test('retries a key that the store cannot read', async () => {
    const cluster = await createClusterWithStaleReplica();
    const node = cluster.node(2);
    const { load } = node.store;
    let failures = 0;
    const repair = createKeyRepair(cluster);
    repair.add(KEY, 'body');
    await advanceUntil(cluster, () => peek(node.store).getSummary(KEY)?.kind === 'object' && repair.queue.size === 0);
    node.store.load = () => Promise.reject(new DhtError('DHT_ERR_DATA_DAMAGED', `failure ${++failures}`));
    const originalHasBody = node.store.hasBody;
    node.store.hasBody = () => false;
    repair.add(KEY, 'body');
    await advanceUntil(cluster, () => failures >= 5);
    expect(repair.queue.size).toBe(1);
    node.store.load = load;
    node.store.hasBody = originalHasBody;
    await advanceUntil(cluster, () => repair.queue.size === 0);
  });

  test('repairs a write that is hinted while the repair of its key is finishing', async () => {
    const cluster = await createClusterWithStaleReplica();
    const { injectFault } = cluster;
    const [source, target] = [cluster.node(0), cluster.node(2)];
    const repair = createKeyRepair(cluster);
    const getBallot = ({ store }: typeof source): Ballot => peek(store).getSummary(KEY)?.accepted ?? ZERO_BALLOT;
    const hint = (): unknown =>
      repair.handleHints({ kind: 'missed', cause: 'write', entries: [{ key: KEY, accepted: getBallot(source) }] });
    const flushed = Promise.withResolvers<undefined>();
    target.store.waitForFlush = () =>
      peek(target.store).getSummary(KEY) === null ? Promise.resolve() : flushed.promise;
    hint();
    await advanceUntil(cluster, () => peek(target.store).getSummary(KEY) !== null);
    cluster.injectFault = injectFault;
    expect((await putBytes(cluster, source, BYTES)).kind).toBe('stored');
    await flushMicrotasks();
    cluster.injectFault = () => undefined;
    hint();
    flushed.resolve(undefined);
    await advanceUntil(cluster, () => repair.queue.size === 0);
    expect(getBallot(target)).toEqual(getBallot(source));
  });

  test('bounds its queue and clears it on shutdown', async () => {
    const cluster = await createClusterWithStaleReplica();
    const repair = createKeyRepair(cluster);
    expect(repair.overflowedAt).toBe(null);
    for (const name of ['x', 'y', 'z', 'x']) repair.add(objectKey(name, 48), 'body');
    expect(repair.overflowedAt).not.toBe(null);
    expect(repair.queue.size).toBe(2);
    scope.stop();
    expect(repair.queue.size).toBe(0);
  });
});
