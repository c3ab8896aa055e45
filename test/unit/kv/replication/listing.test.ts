import { describe, expect, test } from '@jest/globals';
import { findReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { getNamePosition } from '../../../../src/common/domain/cluster/hasher.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { MAX_NAME_BYTES } from '../../../../src/common/domain/limits.ts';
import type { ListOutcome } from '../../../../src/common/domain/registers/object-operation.ts';
import { getResumeBound, encodeCursor, parseCursor } from '../../../../src/common/domain/registers/list-cursor.ts';
import { toFoundOutcome, ListingCluster, type ListingNode } from '../../../support/listing-cluster.ts';
import { buildRecord, MeasuredCluster } from '../../../support/measured-cluster.ts';
import { ballot, nodeId } from '../../../support/register-replica.ts';
import { createSingleRangeLayout, OPTIONS } from '../../../support/replica-cluster.ts';
import { buildStableLayout, buildMember } from '../../cluster/ring/ring-fixture.ts';

const LIST_LIMITS = { entriesMax: 100, scanLimit: 200 };
const LIST_MESSAGE = {
  kind: 'list',
  epoch: 1,
  prefix: '',
  from: null,
  limit: 5,
  includesHidden: false,
  delimiter: null,
} as const;

/** Creates three nodes that each hold all of the given keys. */
function createCluster(
  names: readonly string[],
  options = LIST_LIMITS,
): { cluster: ListingCluster; firstNode: ListingNode } {
  const cluster = new ListingCluster(
    buildStableLayout([buildMember('a', [1]), buildMember('b', [90]), buildMember('c', [170])]),
    options,
  );
  for (const name of names)
    for (const { id } of cluster.nodes) cluster.write(id, name, ballot(1024_000_000), 'object', 7);
  const [firstNode] = cluster.nodes;
  if (firstNode === undefined) throw new Error('no node');
  return { cluster, firstNode };
}

function expectPage(outcome: ListOutcome): Extract<ListOutcome, { kind: 'page' }> {
  if (outcome.kind === 'failed') throw new Error(outcome.detail);
  return outcome;
}

describe('a listing page', () => {
  test('has the size and version of each object, and no cursor at the end', async () => {
    const { cluster, firstNode } = createCluster(['b', 'a']);
    expect(await cluster.list(firstNode, {})).toEqual({
      kind: 'page',
      objects: ['a', 'b'].map((name) => ({
        name,
        size: 7,
        version: ballot(1024_000_000),
      })),
      commonPrefixes: [],
      cursor: null,
    });
  });

  test('has a cursor when it is full, even if it ends with a common prefix', async () => {
    const { cluster, firstNode } = createCluster(['a/1', 'a/2', 'b', 'c/1', 'd']);
    const firstPage = expectPage(await cluster.list(firstNode, { delimiter: '/', limit: 1 }));
    expect(firstPage).toMatchObject({ objects: [], commonPrefixes: ['a/'] });
    const secondPage = expectPage(
      await cluster.list(firstNode, { delimiter: '/', limit: 2, cursor: firstPage.cursor }),
    );
    expect(secondPage).toMatchObject({ objects: [{ name: 'b' }], commonPrefixes: ['c/'] });
    const thirdPage = expectPage(
      await cluster.list(firstNode, { delimiter: '/', limit: 2, cursor: secondPage.cursor }),
    );
    expect(thirdPage).toMatchObject({ objects: [{ name: 'd' }], commonPrefixes: [], cursor: null });
  });

  test('needs one request per node if the replicas agree', async () => {
    const { cluster, firstNode } = createCluster(Array.from({ length: 60 }, (_, i) => `n${i}`));
    expect(expectPage(await cluster.list(firstNode, { limit: 50 })).objects).toHaveLength(50);
    expect(cluster.listCalls).toHaveLength(3);
    expect(cluster.reads).toEqual([]);
  });

  test('samples only a few keys of each common prefix', async () => {
    const names = Array.from({ length: 40 }, (_, group) =>
      Array.from({ length: 50 }, (__, i) => `g${String(group).padStart(2, '0')}/${i}`),
    ).flat();
    const { cluster, firstNode } = createCluster(names, { entriesMax: 1000, scanLimit: 10_000 });
    expect(expectPage(await cluster.list(firstNode, { delimiter: '/', limit: 30 })).commonPrefixes).toHaveLength(30);
    expect(cluster.listCalls).toHaveLength(3);
  });

  test('includes a common prefix whose only live key follows many tombstones', async () => {
    const { cluster, firstNode } = createCluster(['g/z']);
    for (let i = 0; i < 500; i++)
      for (const { id } of cluster.nodes) cluster.write(id, `g/${i}`, ballot(9), 'tombstone');
    expect(expectPage(await cluster.list(firstNode, { delimiter: '/' }))).toMatchObject({
      commonPrefixes: ['g/'],
      cursor: null,
    });
    expect(cluster.listCalls.length).toBeLessThan(50);
  });

  test('starts at the prefix if the cursor sorts before the prefix, and is empty if it sorts after', async () => {
    const { cluster, firstNode } = createCluster(['a', 'm1', 'm2', 'z']);
    expect(
      expectPage(
        await cluster.list(firstNode, { prefix: 'm', cursor: encodeCursor({ kind: 'name', text: 'a' }) }),
      ).objects.map(({ name }) => name),
    ).toEqual(['m1', 'm2']);
    expect(
      expectPage(await cluster.list(firstNode, { prefix: 'm', cursor: encodeCursor({ kind: 'name', text: 'z' }) })),
    ).toMatchObject({ objects: [], cursor: null });
  });
});

describe('a key on which the replicas disagree', () => {
  /** One replica has accepted a delete of `b`, and the third replica does not reply. */
  function createPartialDelete(): { cluster: ListingCluster; firstNode: ListingNode } {
    const { cluster, firstNode } = createCluster(['a', 'b', 'c', 'd']);
    cluster.write(firstNode.id, 'b', ballot(2048_000_000), 'tombstone');
    cluster.injectFault = (to) => (to === cluster.nodes[2]?.id ? 'lose' : undefined);
    return { cluster, firstNode };
  }
  const names = (outcome: ListOutcome): readonly string[] => expectPage(outcome).objects.map(({ name }) => name);

  test('is resolved by a quorum read, and listed if it exists', async () => {
    const { cluster, firstNode } = createPartialDelete();
    cluster.stubRead = () => toFoundOutcome(ballot(3072_000_000));
    expect(expectPage(await cluster.list(firstNode, {})).objects[1]).toEqual({
      name: 'b',
      size: 1,
      version: ballot(3072_000_000),
    });
    expect(cluster.reads).toEqual(['b']);
  });

  test('is skipped if the read finds nothing, and later keys fill the page', async () => {
    const { cluster, firstNode } = createPartialDelete();
    expect(names(await cluster.list(firstNode, { limit: 3 }))).toEqual(['a', 'c', 'd']);
  });

  test('is listed on the next page if it is the first key that does not fit', async () => {
    const { cluster, firstNode } = createPartialDelete();
    cluster.stubRead = () => toFoundOutcome(ballot(3));
    const firstPage = await cluster.list(firstNode, { limit: 1 });
    expect(names(firstPage)).toEqual(['a']);
    expect(names(await cluster.list(firstNode, { limit: 1, cursor: expectPage(firstPage).cursor }))).toEqual(['b']);
  });

  test('determines whether its common prefix is listed', async () => {
    const { cluster, firstNode } = createCluster(['x/1', 'y/1', 'z']);
    for (const name of ['x/1', 'y/1']) cluster.write(firstNode.id, name, ballot(2048_000_000), 'tombstone');
    cluster.injectFault = (to) => (to === cluster.nodes[2]?.id ? 'lose' : undefined);
    cluster.stubRead = (name) => (name === 'y/1' ? toFoundOutcome(ballot(3)) : { kind: 'absent' });
    expect(expectPage(await cluster.list(firstNode, { delimiter: '/' }))).toMatchObject({
      objects: [{ name: 'z' }],
      commonPrefixes: ['y/'],
    });
  });

  test('ends the page early if its quorum read fails', async () => {
    const { cluster, firstNode } = createPartialDelete();
    cluster.stubRead = () => ({
      kind: 'unavailable',
      code: 'DHT_ERR_NO_QUORUM',
      detail: 'two of three replicas are down',
    });
    const partialPage = await cluster.list(firstNode, {});
    expect(names(partialPage)).toEqual(['a']);
    expect(await cluster.list(firstNode, { cursor: expectPage(partialPage).cursor })).toEqual({
      kind: 'failed',
      code: 'DHT_ERR_NO_QUORUM',
      detail: 'cannot read "b": two of three replicas are down',
    });
  });

  test('is resolved in batches with other such keys', async () => {
    const allNames = Array.from({ length: 100 }, (_, i) => `n${String(i).padStart(3, '0')}`);
    const { cluster, firstNode } = createCluster([], { entriesMax: 1000, scanLimit: 1000 });
    for (const name of allNames) cluster.write(firstNode.id, name, ballot(9), 'object');
    cluster.injectFault = (to) => (to === cluster.nodes[2]?.id ? 'lose' : undefined);
    cluster.stubRead = () => toFoundOutcome(ballot(9));
    expect(names(await cluster.list(firstNode, {}))).toEqual(allNames);
    expect(cluster.reads).toEqual(allNames);
  });

  test('needs a quorum read during a rebalance only if it was written after the rebalance began', async () => {
    const [a, b, c, d] = ['a', 'b', 'c', 'd'].map(nodeId) as [NodeId, NodeId, NodeId, NodeId];
    const cluster = new ListingCluster(createSingleRangeLayout(4, [a, b, c, d], [a, b, c], [b, c, d]), LIST_LIMITS);
    for (const id of [a, b, c]) cluster.write(id, 'before', ballot(9, 3), 'object');
    for (const id of [a, b]) cluster.write(id, 'since', ballot(9, 4), 'object');
    cluster.injectFault = (to) => (to === c ? 'lose' : undefined);
    cluster.stubRead = () => toFoundOutcome(ballot(9, 4));
    expect(names(await cluster.list(cluster.node(a), {}))).toEqual(['before', 'since']);
    expect(cluster.reads).toEqual(['since']);
  });
});

describe('a listing', () => {
  test('does not wait for a node outside the quorum', async () => {
    const { cluster, firstNode } = createCluster(['a']);
    cluster.injectFault = (to) => (to === cluster.nodes[2]?.id ? 'hang' : undefined);
    expect(expectPage(await cluster.list(firstNode, {})).objects).toHaveLength(1);
    expect(cluster.clock.nowMs).toBe(0);
  });

  test('reports the token ranges without a quorum and the unresponsive nodes', async () => {
    const { cluster, firstNode } = createCluster(['a']);
    cluster.injectFault = (to) => (to === firstNode.id ? undefined : 'lose');
    expect(await cluster.list(firstNode, {})).toEqual({
      kind: 'failed',
      code: 'DHT_ERR_NO_QUORUM',
      detail: '3 of 3 token ranges have no quorum; no reply from b:7000, c:7000',
    });
    expect(cluster.clock.nowMs).toBeLessThan(OPTIONS.unreachableTimeoutMs + OPTIONS.backOffMaxMs);
  });

  test('skips and reports the token ranges without a quorum, but only on request', async () => {
    const layout = buildStableLayout(Array.from('abcde', (name, i) => buildMember(name, [50 * i + 1])));
    const cluster = new ListingCluster(layout, LIST_LIMITS);
    const names = Array.from({ length: 40 }, (_, i) => `n${i}`).sort();
    for (const name of names) for (const { id } of cluster.nodes) cluster.write(id, name, ballot(1), 'object', 7);
    const unreachable = new Set(cluster.nodes.slice(3).map(({ id }) => id));
    const node = cluster.nodes[0] as ListingNode;
    node.views.view = { ...node.views.view, unreachable };
    cluster.injectFault = (to) => (unreachable.has(to) ? 'lose' : undefined);
    const hasQuorum = (name: string): boolean =>
      findReplicaSets(layout, getNamePosition(name, layout.keyBits)).all.filter((id) => unreachable.has(id)).length < 2;
    expect(names.every(hasQuorum)).toBe(false);
    const { objects, skippedRanges } = expectPage(await cluster.list(node, { limit: 50, skipsUnavailable: true }));
    expect(objects.map(({ name }) => name)).toEqual(names.filter(hasQuorum));
    expect(skippedRanges).toContainEqual({ from: 101, to: 151, share: 50 / 256, unreachable: ['d:7000', 'e:7000'] });
    expect(await cluster.list(node, {})).toMatchObject({ code: 'DHT_ERR_NO_QUORUM' });
  });

  test('succeeds if nodes recover before the deadline', async () => {
    const { cluster, firstNode } = createCluster(['a', 'b']);
    cluster.injectFault = (to) => (to === firstNode.id || cluster.clock.nowMs > 100 ? undefined : 'lose');
    expect(expectPage(await cluster.list(firstNode, {})).objects).toHaveLength(2);
  });

  test('returns a partial page and a cursor if the quorum is lost midway', async () => {
    const { cluster, firstNode } = createCluster(['a', 'b', 'c', 'd'], { entriesMax: 2, scanLimit: 9 });
    cluster.injectFault = (to) => (to === firstNode.id || cluster.listCalls.length < 3 ? undefined : 'lose');
    const partialPage = expectPage(await cluster.list(firstNode, {}));
    expect(partialPage.objects.map(({ name }) => name)).toEqual(['a', 'b']);
    cluster.injectFault = () => undefined;
    expect(
      expectPage(await cluster.list(firstNode, { cursor: partialPage.cursor })).objects.map(({ name }) => name),
    ).toEqual(['c', 'd']);
  });

  test('drops a node whose reply is out of order or makes no progress', async () => {
    const { cluster, firstNode } = createCluster(['a', 'b']);
    const entry = { accepted: ballot(5), version: ballot(5), recordKind: 'object' as const, size: 0 };
    const faultyNode = cluster.nodes[1]?.id;
    for (const entries of [
      [
        { ...entry, name: 'b' },
        { ...entry, name: 'a' },
      ],
      [
        { ...entry, name: 'a' },
        { ...entry, name: 'a' },
      ],
      [],
    ]) {
      cluster.injectFault = (to) =>
        to === faultyNode ? { kind: 'list-reply', epoch: 1, entries, isLast: false } : undefined;
      expect(expectPage(await cluster.list(firstNode, {})).objects.map(({ name }) => name)).toEqual(['a', 'b']);
    }
  });

  test.each([
    'x',
    '',
    'AgBh',
    'AQJh',
    'AQD_',
    encodeCursor({ kind: 'name', text: 'a'.repeat(2000) }),
    `${encodeCursor({ kind: 'name', text: 'a' })}=`,
  ])('rejects the cursor "%s"', async (cursor) => {
    const { cluster, firstNode } = createCluster([]);
    expect(await cluster.list(firstNode, { cursor })).toMatchObject({
      kind: 'failed',
      code: 'DHT_ERR_REQUEST_INVALID',
    });
    expect(cluster.listCalls).toEqual([]);
  });

  test('rejects an empty, malformed or oversized delimiter and a malformed or oversized prefix', async () => {
    const { cluster, firstNode } = createCluster([]);
    for (const invalidOptions of [
      { delimiter: '' },
      { delimiter: '\udfff' },
      { delimiter: 'x'.repeat(MAX_NAME_BYTES + 1) },
      { prefix: 'x'.repeat(MAX_NAME_BYTES + 1) },
      { prefix: '\ud800' },
    ]) {
      expect(await cluster.list(firstNode, invalidOptions)).toMatchObject({
        kind: 'failed',
        code: 'DHT_ERR_REQUEST_INVALID',
      });
    }
  });

  test('accepts a lower bound that is longer than any name', async () => {
    const { cluster, firstNode } = createCluster(['a', 'ä', 'ö']);
    const page = expectPage(await cluster.list(firstNode, { from: { name: 'ä'.repeat(5000), isInclusive: true } }));
    expect(page.objects.map(({ name }) => name)).toEqual(['ö']);
    expect(cluster.listCalls[0]?.from).toEqual({ name: 'ä'.repeat(MAX_NAME_BYTES / 2), isInclusive: false });
  });
});

describe('a hidden record', () => {
  test('is listed, and forms a common prefix, only on request', async () => {
    const { cluster, firstNode } = createCluster(['b', 'y/2']);
    for (const name of ['a', 'x/1', 'y/1'])
      for (const { id } of cluster.nodes) cluster.write(id, name, ballot(9), 'hidden');
    expect(await cluster.list(firstNode, { delimiter: '/' })).toMatchObject({
      objects: [{ name: 'b' }],
      commonPrefixes: ['y/'],
    });
    expect(await cluster.list(firstNode, { delimiter: '/', includesHidden: true })).toMatchObject({
      objects: [{ name: 'a' }, { name: 'b' }],
      commonPrefixes: ['x/', 'y/'],
    });
  });

  test.each([
    [true, []],
    [false, [{ name: 'a' }]],
  ])('on one replica hides the object only if it is chosen (%s)', async (isHidden, objects) => {
    const { cluster, firstNode } = createCluster(['a']);
    cluster.write(firstNode.id, 'a', ballot(2048_000_000), 'hidden');
    cluster.injectFault = (to) => (to === cluster.nodes[2]?.id ? 'lose' : undefined);
    cluster.stubRead = () => toFoundOutcome(ballot(3), isHidden);
    expect(await cluster.list(firstNode, {})).toMatchObject({ objects });
    expect(cluster.reads).toEqual(['a']);
  });

  test('counts against the limit of a reply only if it is listed', async () => {
    const { cluster, firstNode } = createCluster(['c', 'd']);
    cluster.write(firstNode.id, 'a', ballot(9), 'tombstone');
    cluster.write(firstNode.id, 'b', ballot(9), 'hidden');
    expect(await firstNode.source.list({ ...LIST_MESSAGE, limit: 1 })).toMatchObject({
      entries: [{ recordKind: 'tombstone' }, { recordKind: 'hidden' }, { name: 'c' }],
    });
    expect(await firstNode.source.list({ ...LIST_MESSAGE, limit: 1, includesHidden: true })).toMatchObject({
      entries: [{ name: 'a' }, { name: 'b' }],
    });
  });
});

describe('ListSource', () => {
  test('describes only the requested versions, however far apart their names are', async () => {
    const cluster = new MeasuredCluster(1);
    for (let i = 100; i < 400; i += 2) cluster.seed(`k${i}`, buildRecord({ value: `k${i}` }));
    const names = ['k099', 'k100', 'k101', 'k102', 'k104', 'k301', 'k390', 'k999'];
    const entries = names.map((name) => ({ name, version: ballot(name === 'k102' ? 2 : 1) }));
    const { result } = await cluster.measure(() => cluster.node(0).listSource.describe({ kind: 'describe', entries }));
    const values = result.records.map((record) => (record?.kind === 'object' ? record.value : null));
    expect(values).toEqual([null, 'k100', null, null, 'k104', null, 'k390', null]);
  });

  test('replies only if the epochs match, and only after the layout and the log are durable', async () => {
    const { cluster, firstNode } = createCluster(['a']);
    const request = { ...LIST_MESSAGE, epoch: 2 };
    expect(await firstNode.source.list(request)).toEqual({ kind: 'stale-epoch', epoch: 1, layout: null });
    expect(await firstNode.source.list({ ...request, epoch: 0 })).toMatchObject({
      kind: 'stale-epoch',
      epoch: 1,
      layout: { epoch: 1 },
    });
    const events: string[] = [];
    firstNode.names.flushed = () => {
      events.push('flush');
      return Promise.resolve();
    };
    firstNode.views.pendingBarrier = Promise.resolve().then(() => {
      events.push('open');
      firstNode.views.pendingBarrier = null;
    });
    expect(await firstNode.source.list({ ...request, epoch: 1 })).toMatchObject({ kind: 'list-reply', isLast: true });
    expect(events).toEqual(['open', 'flush']);
    expect(cluster.nodes).toHaveLength(3);
  });

  test.each(['pending', 'adopted'])('discards a scan at whose end another layout is %s', async (phase) => {
    const { views, source } = createCluster(['a']).firstNode;
    const view = views.current();
    const adopt = (): void => {
      views.pendingBarrier = null;
      views.current = () => view && { ...view, layout: { ...view.layout, epoch: 2 } };
    };
    const reply = source.list(LIST_MESSAGE);
    if (phase === 'adopted') adopt();
    else views.pendingBarrier = new Promise((resolve) => setImmediate(resolve)).then(adopt);
    expect(await reply).toMatchObject({ kind: 'stale-epoch', epoch: 2 });
  });

  test('limits a reply to one frame', async () => {
    const { firstNode } = createCluster(
      Array.from({ length: 1000 }, (_, i) => `${i}`.padStart(1024, '0')),
      { entriesMax: 5000, scanLimit: 5000 },
    );
    const reply = await firstNode.source.list({ ...LIST_MESSAGE, limit: 5000 });
    if (reply.kind !== 'list-reply') throw new Error(reply.kind);
    expect(reply.isLast).toBe(false);
    expect(reply.entries.length).toBeGreaterThan(900);
    expect(reply.entries.length).toBeLessThan(1000);
  });
});

describe('cursors', () => {
  test('survive an encode and decode round trip', () => {
    for (const point of [
      { kind: 'name', text: 'ä/\u{1f600}' },
      { kind: 'prefix', text: '' },
      { kind: 'name', text: '\ufeffa' },
    ] as const)
      expect(parseCursor(encodeCursor(point))).toEqual(point);
  });

  test('end after the highest possible prefix, and resume exclusively after a maximum-length prefix', () => {
    expect(getResumeBound({ kind: 'prefix', text: '\u{10ffff}' })).toBeNull();
    const longest = '\x7f'.repeat(MAX_NAME_BYTES);
    expect(getResumeBound({ kind: 'prefix', text: longest })).toEqual({ name: longest, isInclusive: false });
  });
});
