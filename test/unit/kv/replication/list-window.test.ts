/** Listings over many deleted keys, on four nodes. */
import { describe, expect, test } from '@jest/globals';
import { findReplicasOfName } from '../../../../src/cluster/ring/placement.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { ListRequest } from '../../../../src/common/domain/registers/object-operation.ts';
import { TIME_SLICE_MS } from '../../../../src/common/pacing/time-slice.ts';
import { ListingCluster, toFoundOutcome, type ListingNode } from '../../../support/listing-cluster.ts';
import { ballot } from '../../../support/register-replica.ts';
import { buildMember, buildStableLayout } from '../../cluster/ring/ring-fixture.ts';

const NAMES = Array.from({ length: 2000 }, (_, i) => `${100 + Math.floor(i / 50)}/${1000 + i}`);
const LIVE = NAMES.filter((_, i) => i % 170 === 169);
const DELETED = NAMES.filter((name) => !LIVE.includes(name));

function purge({ names, views }: ListingNode): void {
  const { index } = names.state;
  for (const name of DELETED) index.runOnMemtables(() => index.remove(objectKey(name, views.view.layout.keyBits)));
}

async function list(cluster: ListingCluster, request: Partial<ListRequest> = {}): Promise<string[]> {
  const page = await cluster.list(cluster.nodes[1] as ListingNode, request);
  if (page.kind === 'failed') throw new Error(page.detail);
  return [...page.objects.map(({ name }) => name), ...page.commonPrefixes];
}

describe.each([3, 4])('with %i replicas, a listing', (replicas) => {
  const layout = buildStableLayout(
    Array.from('abcd', (name, i) => buildMember(name, [64 * i + 1])),
    { replicas },
  );

  function createCluster(): [ListingCluster, ListingNode] {
    const cluster = new ListingCluster(layout, { entriesMax: 64, scanLimit: 4096 });
    for (const [i, name] of NAMES.entries()) {
      const kind = LIVE.includes(name) ? 'object' : i % 2 === 0 ? 'tombstone' : 'hidden';
      for (const id of findReplicasOfName(layout, name).all) cluster.write(id, name, ballot(9), kind);
    }
    return [cluster, cluster.nodes[0] as ListingNode];
  }

  test.each<[string, (cluster: ListingCluster, node: ListingNode) => unknown]>([
    ['agrees with the others', () => null],
    ['is down', (cluster, { id }) => (cluster.injectFault = (to) => (to === id ? 'lose' : undefined))],
    ['hangs', (cluster, { id }) => (cluster.injectFault = (to) => (to === id ? 'hang' : undefined))],
    [
      'has missed the deletes',
      (cluster, { id }) => DELETED.map((name) => cluster.write(id, name, ballot(5), 'object')),
    ],
    ['has purged them', (_, node) => purge(node)],
  ])('neither transfers nor reads the deleted keys if one node %s', async (_, prepare) => {
    const [cluster, node] = createCluster();
    prepare(cluster, node);
    expect(await list(cluster)).toEqual(LIVE);
    expect(await list(cluster, { delimiter: '/' })).toEqual(LIVE.map((name) => name.slice(0, 4)));
    expect(cluster.reads).toEqual([]);
    expect(cluster.listCalls.length).toBeLessThanOrEqual(2 * 3 * 4);
  });

  test('reads a key whose tombstones have different ballots', async () => {
    const [cluster] = createCluster();
    const name = DELETED[1500] as string;
    for (const [i, { id }] of cluster.nodes.entries()) cluster.write(id, name, ballot(10 + i), 'tombstone');
    cluster.stubRead = () => toFoundOutcome(ballot(20));
    expect(await list(cluster)).toEqual([...LIVE, name].sort());
    expect(cluster.reads).toEqual([name]);
  });

  test('reads key by key if the nodes do not support windows', async () => {
    const [cluster] = createCluster();
    cluster.injectFault = (_, { kind }) => (kind === 'list-window' ? 'lose' : undefined);
    expect(await list(cluster)).toEqual(LIVE);
    expect(cluster.listCalls.filter(({ kind }) => kind === 'list-window')).toHaveLength(4);
  });

  test('yields to the event loop, although every call resolves as a microtask', async () => {
    const [cluster, { names }] = createCluster();
    let hasYielded = false;
    const seen: boolean[] = [];
    names.flushed = () => {
      seen.push(hasYielded);
      cluster.clock.nowMs += TIME_SLICE_MS;
      cluster.clock.after(0, () => (hasYielded = true));
      return Promise.resolve();
    };
    await list(cluster);
    expect(seen.at(-1)).toBe(true);
  });
});
