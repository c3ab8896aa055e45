import { describe, expect, test } from '@jest/globals';
import { ceilingOf, ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/ballot.ts';
import type { ObjectKey, Position } from '../../../../src/common/domain/ring-position.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { PeerCaller } from '../../../../src/rpc/peer/peer-caller.ts';
import { ArcCopy, type ArcCopyOptions, type CopyOutcome } from '../../../../src/kv/repair/arc-copy.ts';
import { CopySource } from '../../../../src/kv/repair/copy-source.ts';
import { ballot, tombstone } from '../../../support/register-replica.ts';
import { layoutOf, ReplicaRing, type RingNode } from '../../../support/replica-ring.ts';

const KEY = 'ab'.repeat(20) as ObjectKey;

interface Copied {
  readonly ring: ReplicaRing;
  readonly outcome: CopyOutcome;
  /** Kinds of the requests to the sources, in their order. */
  readonly requests: readonly string[];
  /** What re-accept rounds were asked for. */
  readonly rounds: readonly { readonly name: string; readonly above: Ballot }[];
}

type Prepare = (ring: ReplicaRing, requests: readonly string[]) => Promise<void>;

/** The set abc becomes acd; d downloads from a and b, a majority of the old set, what `prepare` put there. */
const copyToD = (prepare: Prepare, options?: Partial<ArcCopyOptions>): Promise<Copied> =>
  copyTo(3, [0, 1], prepare, options);

/** By the number of the node that downloads, and of those from which it does. */
async function copyTo(
  self: number,
  from: readonly number[],
  prepare: Prepare,
  { pageEntriesMax = 10, recordKeysMax = 4 }: Partial<ArcCopyOptions> = {},
): Promise<Copied> {
  const ring = new ReplicaRing(4, (ids) =>
    layoutOf(
      2,
      ids,
      ids.slice(0, 3),
      ids.filter((_, i) => i !== 1),
    ),
  );
  const requests: string[] = [];
  await prepare(ring, requests);
  const here = ring.node(self);
  const others = from.map((index) => ring.node(index));
  const sources = new Map(
    others.map(({ id, store, views }) => [
      id,
      new CopySource(
        { store, views, rules: ALL_RULES, pace: () => Promise.resolve(), onSent: () => undefined },
        { pageEntriesMax },
      ),
    ]),
  );
  const rounds: { readonly name: string; readonly above: Ballot }[] = [];
  const call = async (target: { readonly nodeId: never }, request: { readonly kind: string }): Promise<unknown> => {
    const source = sources.get(target.nodeId);
    requests.push(request.kind);
    const reply =
      request.kind === 'page' ? await source?.page(request as never) : await source?.records(request as never);
    return { kind: 'reply', from: target.nodeId, reply };
  };
  const copy = new ArcCopy(
    {
      caller: { call: call as unknown as PeerCaller['call'] },
      store: here.store,
      views: here.views,
      rules: ALL_RULES,
      downloads: here.downloads,
      reaccept: (name, above) => {
        rounds.push({ name, above });
        return Promise.resolve(true);
      },
      pace: () => Promise.resolve(),
      onCopied: () => undefined,
      onBytes: () => undefined,
    },
    { pageEntriesMax, recordKeysMax, callTimeoutMs: 500 },
    {
      epoch: 2,
      isMoving: true,
      arc: { from: 0 as Position, to: 0 as Position },
      sources: others.map(({ id }) => ({ nodeId: id, advertise: '' })),
      needed: others.length,
    },
  );
  return { ring, outcome: await copy.run(), rounds, requests };
}

test('a record at the highest promise is taken', async () => {
  const { ring, outcome, rounds } = await copyToD(async ({ nodes: [a, b] }) => {
    for (const node of [a, b]) await node?.store.accept(KEY, 'n', ballot(5), tombstone(ballot(5)));
  });
  expect([outcome, rounds]).toEqual(['done', []]);
  expect(ring.node(3).store.head(KEY)?.accepted).toEqual(ballot(5));
});

test("a record below a promise of another source isn't taken: a round above the promise decides", async () => {
  const { ring, outcome, rounds } = await copyToD(async ({ nodes: [a, b] }) => {
    await a?.store.accept(KEY, 'n', ballot(5), tombstone(ballot(5)));
    await b?.store.accept(KEY, 'n', ballot(3), tombstone(ballot(3)));
    await b?.store.promise(KEY, 'n', ballot(6), null);
  });
  expect([outcome, rounds]).toEqual(['done', [{ name: 'n', above: ballot(6) }]]);
  expect(ring.node(3).store.head(KEY)).toBe(null);
});

test('a promise comes over where no source has a record', async () => {
  const { ring, outcome, rounds } = await copyToD(async ({ nodes: [a] }) => {
    await a?.store.promise(KEY, 'n', ballot(6), null);
  });
  expect([outcome, rounds]).toEqual(['done', []]);
  expect(ring.node(3).store.head(KEY)).toMatchObject({ promised: ballot(6), accepted: ZERO_BALLOT });
});

test('without memory for new names what is here is brought up to date, and the copy is to be repeated', async () => {
  const known = 'ff'.repeat(20) as ObjectKey;
  const { ring, outcome } = await copyToD(async ({ nodes: [a, b, , d] }) => {
    for (const node of [a, b])
      for (const key of [KEY, known]) await node?.store.accept(key, 'n', ballot(5), tombstone(ballot(5)));
    await d?.store.accept(known, 'n', ballot(3), tombstone(ballot(3)));
    if (d !== undefined) d.store.isIndexFull = true;
  });
  expect(outcome).toBe('short');
  expect(ring.node(3).store.head(KEY)).toBe(null);
  expect(ring.node(3).store.head(known)?.accepted).toEqual(ballot(5));
});

test('many small records cost few round trips, and none waits alone for the disk of its source', async () => {
  const keys = Array.from({ length: 100 }, (_, i) => i.toString(16).padStart(40, '0') as ObjectKey);
  let reading = 0;
  let readingMost = 0;
  const { ring, outcome, requests } = await copyToD(
    async ({ nodes: [a, b] }) => {
      for (const node of [a, b]) {
        if (node === undefined) continue;
        for (const key of keys) await node.store.accept(key, 'n', ballot(5), tombstone(ballot(5)));
        const load = node.store.load.bind(node.store);
        node.store.load = async (key, head) => {
          readingMost = Math.max(readingMost, ++reading);
          await Promise.resolve();
          reading--;
          return load(key, head);
        };
      }
    },
    { pageEntriesMax: 100, recordKeysMax: 50 },
  );
  expect(outcome).toBe('done');
  expect(keys.every((key) => ring.node(3).store.head(key) !== null)).toBe(true);
  expect(requests).toEqual(['page', 'page', 'records', 'records']);
  expect(readingMost).toBeGreaterThan(10);
});

test('the next records are on their way while the last ones are written', async () => {
  const keys = Array.from({ length: 8 }, (_, i) => i.toString(16).padStart(40, '0') as ObjectKey);
  const requestsAtWrite: number[] = [];
  await copyToD(async ({ nodes: [a, b, , d] }, requests) => {
    for (const node of [a, b])
      for (const key of keys) await node?.store.accept(key, 'n', ballot(5), tombstone(ballot(5)));
    if (d === undefined) return;
    const accept = d.store.accept.bind(d.store);
    d.store.accept = async (...record) => {
      for (let turns = 0; turns < 100; turns++) await Promise.resolve();
      requestsAtWrite.push(requests.filter((kind) => kind === 'records').length);
      return accept(...record);
    };
  });
  expect(requestsAtWrite[0]).toBe(2);
});

describe('of a source that may have forgotten promises', () => {
  const FLOOR = ceilingOf(ballot(8));
  const accept = (node: RingNode | undefined, hlc: number): Promise<void> | undefined =>
    node?.store.accept(KEY, 'n', ballot(hlc), tombstone(ballot(hlc)));
  const forget = (node: RingNode | undefined): void => {
    if (node !== undefined) node.store.promiseFloor = FLOOR;
  };

  test.each([['nothing', null] as const, ['an older record', 3] as const])(
    'with %s, a record is chosen again above them',
    async (_title, older) => {
      const { rounds } = await copyToD(async ({ nodes: [a, b] }) => {
        forget(b);
        await accept(a, 5);
        if (older !== null) await accept(b, older);
      });
      expect(rounds).toEqual([{ name: 'n', above: FLOOR }]);
    },
  );

  test('what it has too is copied: it promised nothing higher before it had that', async () => {
    const { ring, rounds } = await copyToD(async ({ nodes: [a, b] }) => {
      forget(b);
      for (const node of [a, b]) await accept(node, 5);
    });
    expect(rounds).toEqual([]);
    expect(ring.node(3).store.head(KEY)?.accepted).toEqual(ballot(5));
  });

  test('what only this replica of the old set has is chosen again', async () => {
    const { rounds } = await copyTo(0, [1], async ({ nodes: [a, b] }) => {
      forget(b);
      await accept(a, 5);
    });
    expect(rounds).toEqual([{ name: 'n', above: FLOOR }]);
  });

  test('the new replica learns of them', async () => {
    const { ring } = await copyToD(({ nodes: [a] }) => {
      forget(a);
      return Promise.resolve();
    });
    expect(ring.node(3).store.watermarkOfAll).toEqual(FLOOR);
  });
});

test('a record that only this replica has, below a bare promise of a source, is chosen again', async () => {
  const { rounds } = await copyTo(0, [1], async ({ nodes: [a, b] }) => {
    await a?.store.accept(KEY, 'n', ballot(5), tombstone(ballot(5)));
    await b?.store.promise(KEY, 'n', ballot(6), null);
  });
  expect(rounds).toEqual([{ name: 'n', above: ballot(6) }]);
});
