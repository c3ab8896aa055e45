/** A previous replica deletes a record only after all current replicas acknowledge it within the same layout. */
import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/ballot.ts';
import type { Layout } from '../../../../src/common/domain/layout.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { PeerCaller } from '../../../../src/rpc/peer/peer-caller.ts';
import type { ReceiptsReply } from '../../../../src/rpc/protocol/message.ts';
import { CopySource } from '../../../../src/kv/repair/copy-source.ts';
import { Release } from '../../../../src/kv/repair/release.ts';
import { objectKey } from '../../../../src/common/domain/hasher.ts';
import { bodyId, liveRecord, tombstone } from '../../storage/store-fixture.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { drained, layoutOf, ReplicaRing, type RingNode } from '../../../support/replica-ring.ts';

const NAME = 'n';
const KEY = objectKey(NAME, 48);
const EPOCH = 5;
const RETRY_MS = 1_000;
const BODY = Buffer.from('the body');

type RecordKind = 'object' | 'tombstone';

/** Nodes a, b and c are the current replicas. Node d is a previous replica that still holds one record. */
class Fixture {
  readonly ring = new ReplicaRing(4, (ids) => layoutOf(EPOCH, ids, ids.slice(0, 3)));
  readonly formerOwner = this.ring.node(3);
  readonly owners = this.ring.nodes.slice(0, 3);
  readonly ballot: Ballot = { epoch: EPOCH - 1, hlc: 7, nodeId: this.formerOwner.id };
  readonly release: Release;
  /** Called after all acknowledgments have been produced but before they are delivered. */
  beforeConfirmations: () => void = () => undefined;
  replyEpoch = EPOCH;
  silent: RingNode | null = null;
  settled: 'chosen' | 'absent' | 'failed' = 'failed';
  doneCount = 0;

  constructor(kind: RecordKind = 'object') {
    const { formerOwner, ring: cluster } = this;
    const call = async (target: { readonly nodeId: never }, request: never): Promise<unknown> => {
      const replica = cluster.nodes.find(({ id }) => id === target.nodeId);
      if (replica === undefined || replica === this.silent) return { kind: 'not-sent', detail: 'unreachable' };
      const { store, views } = replica;
      const deps = { store, views, rules: ALL_RULES, pace: () => Promise.resolve(), onSent: () => undefined };
      const source = new CopySource(deps, { pageEntriesMax: 9 });
      const reply = (await source.confirm(request)) as ReceiptsReply;
      if (replica === this.owners.at(-1)) this.beforeConfirmations();
      return { kind: 'reply', from: replica.id, reply: { ...reply, epoch: this.replyEpoch } };
    };
    this.release = new Release(
      {
        caller: { call: call as unknown as PeerCaller['call'] },
        clock: cluster.clock,
        log: silentLog,
        store: formerOwner.store,
        views: formerOwner.views,
        rules: ALL_RULES,
        settle: () => Promise.resolve(this.settled),
        onDone: () => {
          this.doneCount++;
        },
      },
      { pageEntriesMax: 10, callTimeoutMs: 500, minorityRecordsMax: 5, retryMs: RETRY_MS },
    );
    for (const node of cluster.nodes) this.give(node, kind);
  }

  give({ store }: RingNode, kind: RecordKind): void {
    const { ballot } = this;
    if (kind === 'object') void store.stage(KEY, bodyId(1), BODY);
    const record = kind === 'object' ? liveRecord(ballot, bodyId(1), BODY.length) : tombstone(ballot);
    void store.accept(KEY, NAME, ballot, record);
  }

  /** Leaves the replica with no value and a raised watermark, as after a tombstone purge. */
  async erase({ store }: RingNode): Promise<void> {
    await store.release([{ key: KEY }]);
    await store.raiseWatermark({ from: 0 as never, to: 0 as never }, this.ballot);
  }

  async pass(layout: Layout = this.formerOwner.views.view.layout): Promise<'kept' | 'released'> {
    this.release.onLayout(layout);
    await drained();
    return this.formerOwner.store.head(KEY) === null ? 'released' : 'kept';
  }
}

describe('cleanup on a previous replica', () => {
  test('deletes a record that every current replica holds', async () => {
    const fixture = new Fixture();
    expect(await fixture.pass()).toBe('released');
    expect([fixture.release.isDone, fixture.doneCount]).toEqual([true, 1]);
  });

  test('keeps a record if the layout changes after the acknowledgments', async () => {
    const fixture = new Fixture();
    const { ring: cluster, formerOwner, release } = fixture;
    const ids = cluster.nodes.map(({ id }) => id);
    const next = layoutOf(EPOCH + 1, ids, ids.slice(0, 3), ids.slice(1));
    fixture.beforeConfirmations = () => {
      void formerOwner.views.adopt(next);
      release.onLayout(next);
    };
    expect(await fixture.pass()).toBe('kept');
    expect(release.isDone).toBe(false);
  });

  test('keeps a record until a replica that lacks it has received it', async () => {
    const fixture = new Fixture();
    const [replica] = fixture.owners;
    if (replica === undefined) throw new Error('no replica');
    await replica.store.release([{ key: KEY }]);
    expect(await fixture.pass()).toBe('kept');
    expect(fixture.release.isDone).toBe(false);
    expect(fixture.release.progress()).not.toBeNull();
    fixture.give(replica, 'object');
    fixture.ring.clock.step();
    await drained();
    expect(fixture.formerOwner.store.head(KEY)).toBeNull();
  });

  test('keeps a record while a replica has an older version', async () => {
    const fixture = new Fixture();
    const older = { ...fixture.ballot, hlc: fixture.ballot.hlc - 1 };
    await fixture.owners[1]?.store.accept(KEY, NAME, older, liveRecord(older, bodyId(1), BODY.length));
    expect(await fixture.pass()).toBe('kept');
  });

  test('keeps a record while a replica is missing its body', async () => {
    const fixture = new Fixture();
    fixture.owners[1]?.store.spoil(bodyId(1), null);
    expect(await fixture.pass()).toBe('kept');
  });

  test('keeps a record if the replicas reply from another epoch', async () => {
    const fixture = new Fixture();
    fixture.replyEpoch = EPOCH + 1;
    expect(await fixture.pass()).toBe('kept');
  });

  test('keeps a record while a replica does not reply', async () => {
    const fixture = new Fixture();
    fixture.silent = fixture.owners[1] ?? null;
    expect(await fixture.pass()).toBe('kept');
  });

  test('keeps a record during a rebalance', async () => {
    const fixture = new Fixture();
    const ids = fixture.ring.nodes.map(({ id }) => id);
    expect(await fixture.pass(layoutOf(EPOCH, ids, ids.slice(0, 3), [...ids.slice(0, 3)]))).toBe('kept');
  });

  test.each<readonly [string, RecordKind, number, 'kept' | 'released']>([
    ['deletes a tombstone that some replicas have purged', 'tombstone', 2, 'released'],
    ['deletes an object that all replicas have purged', 'object', 3, 'released'],
    ['keeps an object that is below the watermark on only some replicas', 'object', 1, 'kept'],
  ])('%s', async (_, kind, purgedCount, expected) => {
    const fixture = new Fixture(kind);
    for (const replica of fixture.owners.slice(0, purgedCount)) await fixture.erase(replica);
    expect(await fixture.pass()).toBe(expected);
  });

  test('deletes a promise without a record and needs no acknowledgment', async () => {
    const fixture = new Fixture();
    await fixture.formerOwner.store.release([{ key: KEY }]);
    await fixture.formerOwner.store.promise(KEY, NAME, fixture.ballot, null);
    for (const { store } of fixture.owners) await store.release([{ key: KEY }]);
    expect(fixture.formerOwner.store.head(KEY)?.accepted).toEqual(ZERO_BALLOT);
    expect(await fixture.pass()).toBe('released');
  });
});

describe('a record that only a previous replica holds', () => {
  const createMinorityFixture = async (settleResult: Fixture['settled'], missingCount = 3): Promise<Fixture> => {
    const fixture = new Fixture();
    fixture.settled = settleResult;
    for (const { store } of fixture.owners.slice(0, missingCount)) await store.release([{ key: KEY }]);
    return fixture;
  };

  test.each([
    ['absent', 'released'],
    ['chosen', 'kept'],
    ['failed', 'kept'],
  ] as const)('after a write-back with result %s is %s', async (settleResult, expected) => {
    expect(await (await createMinorityFixture(settleResult)).pass()).toBe(expected);
  });

  test('is kept after a forced recovery but does not block cleanup', async () => {
    const fixture = await createMinorityFixture('absent');
    const { views } = fixture.formerOwner;
    const recovery = { epoch: EPOCH, lost: [] } as never;
    views.view = { ...views.view, layout: { ...views.view.layout, recoveries: [recovery] } };
    expect(await fixture.pass()).toBe('kept');
    expect(fixture.release.isDone).toBe(true);
  });

  test('is not written back if a majority of the current replicas holds it', async () => {
    expect(await (await createMinorityFixture('absent', 1)).pass()).toBe('kept');
  });
});
