/** The round trips of listings, the nodes that they contact, and how they queue, on real coordinators and replicas. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { ListOutcome, ListRequest } from '../../../../src/common/domain/registers/object-operation.ts';
import { ROW_PREFIX, SYSTEM_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import { buildRecord, MeasuredCluster } from '../../../support/measured-cluster.ts';
import { ballot, createTombstone } from '../../../support/register-replica.ts';
import { OPTIONS } from '../../../support/replica-cluster.ts';

const PARTITION = `${ROW_PREFIX}vphotos/a\0`;

const pad = (i: number): string => String(i).padStart(5, '0');

function list(cluster: MeasuredCluster, request: Partial<ListRequest>): Promise<ListOutcome> {
  return cluster.node(0).coordinator.list({ prefix: '', delimiter: null, limit: 1000, cursor: null, ...request });
}

function getNames(outcome: ListOutcome): readonly string[] {
  if (outcome.kind === 'failed') throw new Error(outcome.detail);
  return [...outcome.objects.map(({ name }) => name), ...outcome.commonPrefixes];
}

describe.each([
  ['a partition', PARTITION],
  ['the system records', `${SYSTEM_PREFIX}bucket/`],
])('a listing of %s', (_, prefix) => {
  test('contacts only its replicas, and needs only a quorum of them', async () => {
    const cluster = new MeasuredCluster(6);
    for (const id of ['1', '2']) cluster.seed(prefix + id, buildRecord());
    const replicas = cluster.findReplicas(prefix).map(({ id }) => id);
    cluster.injectFault = (_from, to) => (replicas.indexOf(to) > 0 ? undefined : 'hang');
    const { result, rounds } = await cluster.measure(() => list(cluster, { prefix, records: 'all' }));
    expect(getNames(result)).toEqual([`${prefix}1`, `${prefix}2`]);
    expect(rounds).toBe(2);
    expect(new Set(cluster.calls.map(({ to }) => to))).toEqual(new Set(replicas));
  });

  test('fails without that quorum', async () => {
    const cluster = new MeasuredCluster(6);
    const replicas = cluster.findReplicas(prefix).map(({ id }) => id);
    cluster.injectFault = (_from, to) => (replicas.indexOf(to) > 0 ? 'lose-request' : undefined);
    const { result } = await cluster.measure(() => list(cluster, { prefix }));
    expect(result).toMatchObject({ code: 'DHT_ERR_NO_QUORUM', detail: expect.stringMatching(/^1 of 1 token ranges/) });
  });
});

describe('a short page', () => {
  test.each([
    ['delete markers', buildRecord({ isHidden: true })],
    ['tombstones', createTombstone(ballot(1))],
  ])('takes no more rounds than a full one behind 10,000 %s', async (_, record) => {
    const cluster = new MeasuredCluster(3);
    for (let i = 0; i < 10_000; i++) cluster.seed(`logs/${pad(i).slice(0, 3)}/${i}`, record);
    cluster.seed('logs/live', buildRecord());
    for (const request of [{}, { delimiter: '/' }, { prefix: 'logs/', delimiter: '/' }]) {
      const short = await cluster.measure(() => list(cluster, { ...request, limit: 1 }));
      const full = await cluster.measure(() => list(cluster, request));
      expect(getNames(short.result)).toHaveLength(1);
      expect(getNames(short.result)).toEqual(getNames(full.result));
      expect([short.rounds, full.rounds]).toEqual([2, 2]);
    }
  });

  test('takes at most one more round than a full one if a replica has missed the deletes', async () => {
    const cluster = new MeasuredCluster(3);
    for (let i = 0; i < 500; i++) {
      cluster.seed(pad(i), buildRecord());
      cluster.seed(pad(i), createTombstone(ballot(2)), cluster.nodes.slice(1));
    }
    cluster.seed('live', buildRecord());
    const stale = cluster.node(0).id;
    cluster.injectFault = (_from, to, { kind }) =>
      (kind.startsWith('list') ? to === cluster.node(2).id : to === stale) ? 'lose-request' : undefined;
    const { result } = await cluster.measure(() => list(cluster, { limit: 1 }));
    expect(getNames(result)).toEqual(['live']);
    expect(cluster.calls.filter(({ to, request }) => to === stale && request.kind === 'list')).toHaveLength(2);
  });

  test('does not read the tombstones that follow the first object of a common prefix', async () => {
    const cluster = new MeasuredCluster(3);
    for (const name of ['a/', 'a/z', 'b']) cluster.seed(name, buildRecord());
    const before = await cluster.measure(() => list(cluster, { delimiter: '/' }));
    for (let i = 0; i < 100; i++) cluster.seed(`a/${i}`, createTombstone(ballot(1)));
    expect(await cluster.measure(() => list(cluster, { delimiter: '/' }))).toEqual(before);
  });
});

describe('loading the records', () => {
  test.each([3, 6])('of a full page adds one round on %i nodes', async (nodeCount) => {
    const cluster = new MeasuredCluster(nodeCount);
    for (let i = 0; i < 1000; i++) cluster.seed(pad(i), buildRecord({ value: 'x'.repeat(4000) }));
    const names = await cluster.measure(() => list(cluster, {}));
    const { result, rounds } = await cluster.measure(() => list(cluster, { records: 'all' }));
    expect(result.kind === 'page' && result.objects.filter(({ record }) => record !== undefined)).toHaveLength(1000);
    expect(rounds).toBe(names.rounds + 1);
    expect(cluster.countSent('read')).toBe(0);
  });

  test('does not depend on a replica that the scan did not use', async () => {
    const cluster = new MeasuredCluster(3);
    cluster.seed('a', buildRecord(), cluster.nodes.slice(1));
    cluster.injectFault = (from, to, { kind }) => (from === to && kind === 'list' ? 'hang' : undefined);
    const { result } = await cluster.measure(() => list(cluster, { records: 'all' }));
    expect(getNames(result)).toEqual(['a']);
    expect(cluster.countSent('read')).toBe(0);
  });

  test('omits an object that a peer has hidden after the scan', async () => {
    const cluster = new MeasuredCluster(3);
    for (const name of ['a', 'b']) cluster.seed(name, buildRecord());
    cluster.injectFault = (from, to, { kind }) => {
      if (kind === 'describe') cluster.seed('a', buildRecord({ isHidden: true }, ballot(2)));
      return from === to && kind === 'list' ? 'hang' : undefined;
    };
    expect(getNames((await cluster.measure(() => list(cluster, { records: 'all' }))).result)).toEqual(['b']);
  });
});

describe('concurrent listings', () => {
  test('all succeed, and only a few run at a time', async () => {
    const cluster = new MeasuredCluster(3);
    cluster.seed('a', buildRecord());
    const { result } = await cluster.measure(() => {
      const listings = Array.from({ length: 256 }, () => list(cluster, { records: 'all' }));
      expect(cluster.countSent('list')).toBeLessThanOrEqual(3 * OPTIONS.listingsMax);
      return Promise.all(listings);
    });
    expect(result.flatMap(getNames)).toHaveLength(256);
  });

  test.each([
    ['a range read', PARTITION, (i: number) => pad(i)],
    ['a listing of another prefix', 'b', () => 'a'],
  ])('do not delay %s', async (_, prefix, getBusyPrefix) => {
    const cluster = new MeasuredCluster(3);
    const { rounds } = await cluster.measure(() => {
      for (let i = 0; i < 100; i++) void list(cluster, { prefix: getBusyPrefix(i) });
      return list(cluster, { prefix });
    });
    expect(rounds).toBe(1);
  });

  test('of unreachable partitions do not delay the reads of others', async () => {
    const cluster = new MeasuredCluster(6);
    const unreachable = new Set(cluster.nodes.slice(1, 3).map(({ id }) => id));
    const { views } = cluster.node(0);
    views.view = { ...views.view, unreachable };
    cluster.injectFault = (_from, to) => (unreachable.has(to) ? 'hang' : undefined);
    const partitions = Array.from({ length: 100 }, (_, i) => `${ROW_PREFIX}v${i}\0`);
    const isLost = (prefix: string): boolean =>
      cluster.findReplicas(prefix).filter(({ id }) => unreachable.has(id)).length === 2;
    expect(partitions.filter(isLost).length).toBeGreaterThan(OPTIONS.listingsMax);
    const { rounds } = await cluster.measure(() => {
      for (const prefix of partitions.filter(isLost)) void list(cluster, { prefix });
      return list(cluster, {
        prefix: assertDefined(
          partitions.find((prefix) => !isLost(prefix)),
          'partition',
        ),
      });
    });
    expect(rounds).toBe(1);
  });

  test('fail at their deadline if they are still queued, and leave the queue usable', async () => {
    const cluster = new MeasuredCluster(1);
    cluster.injectFault = () => 'hang';
    const { result, rounds } = await cluster.measure(() =>
      Promise.all(Array.from({ length: 100 }, () => list(cluster, {}))),
    );
    expect(result.at(-1)).toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
    expect(rounds).toBe(OPTIONS.operationTimeoutMs);
    cluster.injectFault = () => undefined;
    expect((await cluster.measure(() => list(cluster, {}))).result.kind).toBe('page');
  });

  test('finish when the coordinator stops', async () => {
    const cluster = new MeasuredCluster(1);
    cluster.injectFault = () => 'hang';
    const listings = Promise.all(Array.from({ length: 100 }, () => list(cluster, {})));
    cluster.node(0).coordinator.stop();
    await cluster.clock.runUntilSettled(listings);
    expect(cluster.clock.nowMs).toBeLessThanOrEqual(OPTIONS.callTimeoutMs);
    expect(await cluster.clock.runUntilSettled(list(cluster, {}))).toMatchObject({ kind: 'failed' });
  });
});
