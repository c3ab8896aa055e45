/**
 * Tests cleanup after a rebalance. A node that is no longer a replica may delete a record only after all current
 * replicas have acknowledged the record in the same layout epoch.
 */
import { beforeEach, describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { PeerCaller } from '../../../../src/rpc/peer/peer-caller.ts';
import type { AcknowledgmentsReply } from '../../../../src/rpc/protocol/message.ts';
import { ReplicaCleanup } from '../../../../src/kv/repair/replica-cleanup.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { bodyId, buildLiveRecord, tombstone } from '../../storage/store-fixture.ts';
import { silentLog } from '../../../support/silent-log.ts';
import {
  flushMicrotasks,
  createSingleRangeLayout,
  ReplicaCluster,
  type ReplicaNode,
} from '../../../support/replica-cluster.ts';
import { createSyncSource } from './repair-fixture.ts';
import { peek } from '../../../support/peek.ts';

const NAME = 'n';
const KEY = objectKey(NAME, 48);
const EPOCH = 5;
const RETRY_MS = 1_000;
const BODY = Buffer.from('the body');

type RecordKind = 'object' | 'tombstone';

/** Nodes a, b and c are the current replicas. Node d is a previous replica that still holds one record. */
class Fixture {
  readonly cluster = new ReplicaCluster(4, (ids) => createSingleRangeLayout(EPOCH, ids, ids.slice(0, 3)));
  readonly previousReplica = this.cluster.node(3);
  readonly replicas = this.cluster.nodes.slice(0, 3);
  readonly ballot: Ballot = { epoch: EPOCH - 1, hlc: 7, nodeId: this.previousReplica.id };
  readonly cleanup: ReplicaCleanup;
  /** Called after all acknowledgments have been produced but before they are delivered. */
  beforeAcks: () => void = () => undefined;
  replyEpoch = EPOCH;
  unreachableNode: ReplicaNode | null = null;
  writeBackResult: 'chosen' | 'absent' | 'failed' = 'failed';
  doneCount = 0;

  constructor(kind: RecordKind = 'object') {
    const { previousReplica, cluster } = this;
    const call = async (target: { readonly nodeId: never }, request: never): Promise<unknown> => {
      const replica = cluster.nodes.find(({ id }) => id === target.nodeId);
      if (replica === undefined || replica === this.unreachableNode) return { kind: 'not-sent', detail: 'unreachable' };
      const source = createSyncSource(replica, 9);
      const reply = (await source.serveAcknowledgments(request)) as AcknowledgmentsReply;
      if (replica === this.replicas.at(-1)) this.beforeAcks();
      return { kind: 'reply', from: replica.id, reply: { ...reply, epoch: this.replyEpoch } };
    };
    this.cleanup = new ReplicaCleanup(
      {
        caller: { call: call as unknown as PeerCaller['call'] },
        clock: cluster.clock,
        log: silentLog,
        store: previousReplica.store,
        views: previousReplica.views,
        rules: ALL_RULES,
        lostBodies: previousReplica.lostBodies,
        writeBackKey: () => Promise.resolve(this.writeBackResult),
        offerLostRecords: () => Promise.resolve(),
        onDone: () => {
          this.doneCount++;
        },
      },
      { pageEntriesMax: 10, callTimeoutMs: 500, maxWriteBacksPerPass: 5, retryMs: RETRY_MS },
    );
    for (const node of cluster.nodes) this.storeRecord(node, kind);
  }

  storeRecord({ store }: ReplicaNode, kind: RecordKind): void {
    const { ballot } = this;
    if (kind === 'object') void store.stage(KEY, bodyId(1), BODY);
    const record = kind === 'object' ? buildLiveRecord(ballot, bodyId(1), BODY.length) : tombstone(ballot);
    void store.accept(KEY, NAME, ballot, record);
  }

  /**
   * Simulates a tombstone purge: deletes the key and raises the watermark, the ballot up to which keys may be purged.
   */
  async purge({ store }: ReplicaNode): Promise<void> {
    await store.dropRegisters([{ key: KEY }]);
    await store.raiseWatermark({ from: 0 as never, to: 0 as never }, this.ballot);
  }

  async runPass(layout: Layout = this.previousReplica.views.view.layout): Promise<'kept' | 'deleted'> {
    this.cleanup.onLayout(layout);
    await flushMicrotasks();
    return peek(this.previousReplica.store).getSummary(KEY) === null ? 'deleted' : 'kept';
  }
}

let fixture: Fixture;

beforeEach(() => {
  fixture = new Fixture();
});

describe('cleanup on a previous replica', () => {
  test('deletes a record that every current replica holds', async () => {
    expect(await fixture.runPass()).toBe('deleted');
    expect([fixture.cleanup.isDone, fixture.doneCount]).toEqual([true, 1]);
  });

  test('keeps a record if the pass is superseded while its entry is loaded', async () => {
    const { store } = fixture.previousReplica;
    const hold = store.hold.bind(store);
    store.hold = (keys, run) => {
      fixture.cleanup.stop();
      return hold(keys, run);
    };
    expect(await fixture.runPass()).toBe('kept');
  });

  test('keeps a corrupt record that it cannot set aside', async () => {
    fixture.previousReplica.store.setAsideIfCorrupt = () => Promise.resolve(false);
    expect([await fixture.runPass(), fixture.cleanup.isDone]).toEqual(['kept', false]);
  });

  test('keeps a record if the layout changes after the acknowledgments', async () => {
    const { cluster, previousReplica, cleanup } = fixture;
    const ids = cluster.nodes.map(({ id }) => id);
    const next = createSingleRangeLayout(EPOCH + 1, ids, ids.slice(0, 3), ids.slice(1));
    fixture.beforeAcks = () => {
      void previousReplica.views.adopt(next);
      cleanup.onLayout(next);
    };
    expect(await fixture.runPass()).toBe('kept');
    expect(cleanup.isDone).toBe(false);
  });

  test.each([
    [true, 'kept'],
    [false, 'deleted'],
  ])('during a rebalance, if the range is moving (%s), its record is %s', async (isMoving, expected) => {
    const { cleanup, previousReplica } = fixture;
    const { layout } = previousReplica.views.view;
    const ranges = layout.ranges.map((range) => ({ ...range, old: isMoving ? [previousReplica.id] : range.old }));
    expect(await fixture.runPass({ ...layout, phase: 'moving', ranges })).toBe(expected);
    expect(cleanup.isDone).toBe(false);
  });

  test('keeps a record until the last current replica has received it', async () => {
    const [replica] = fixture.replicas;
    if (replica === undefined) throw new Error('no replica');
    await replica.store.dropRegisters([{ key: KEY }]);
    expect(await fixture.runPass()).toBe('kept');
    expect(fixture.cleanup.isDone).toBe(false);
    expect(fixture.cleanup.progress()).not.toBeNull();
    fixture.storeRecord(replica, 'object');
    fixture.cluster.clock.step();
    await flushMicrotasks();
    expect(peek(fixture.previousReplica.store).getSummary(KEY)).toBeNull();
  });

  test('keeps a tombstone that every current replica lacks', async () => {
    fixture = new Fixture('tombstone');
    for (const { store } of fixture.replicas) await store.dropRegisters([{ key: KEY }]);
    expect(await fixture.runPass()).toBe('kept');
  });

  test('keeps a record while a replica has an older version', async () => {
    const older = { ...fixture.ballot, hlc: fixture.ballot.hlc - 1 };
    await fixture.replicas[1]?.store.accept(KEY, NAME, older, buildLiveRecord(older, bodyId(1), BODY.length));
    expect(await fixture.runPass()).toBe('kept');
  });

  test('keeps a record while a replica has the metadata but not the body', async () => {
    fixture.replicas[1]?.store.corruptBody(bodyId(1), null);
    expect(await fixture.runPass()).toBe('kept');
  });

  test('keeps a record if the replicas reply from another epoch', async () => {
    fixture.replyEpoch = EPOCH + 1;
    expect(await fixture.runPass()).toBe('kept');
  });

  test('keeps a record while a replica does not reply', async () => {
    fixture.unreachableNode = fixture.replicas[1] ?? null;
    expect(await fixture.runPass()).toBe('kept');
  });

  test('keeps a record during a forced recovery', async () => {
    const recoveries = [{ epoch: EPOCH, fromEpoch: 0, atMs: 0, by: 'node:0', lost: [] }];
    const { layout } = fixture.previousReplica.views.view;
    expect(await fixture.runPass({ ...layout, phase: 'moving', recoveries })).toBe('kept');
  });

  test.each<readonly [string, RecordKind, number, 'kept' | 'deleted']>([
    ['deletes a tombstone that some replicas have purged', 'tombstone', 2, 'deleted'],
    ['deletes an object that all replicas have purged', 'object', 3, 'deleted'],
    ['keeps an object that only some replicas report as purged', 'object', 1, 'kept'],
  ])('%s', async (_, kind, purgedCount, expected) => {
    const fixture = new Fixture(kind);
    for (const replica of fixture.replicas.slice(0, purgedCount)) await fixture.purge(replica);
    expect(await fixture.runPass()).toBe(expected);
  });

  test('deletes a key that has a Paxos promise but no value, without requesting acknowledgments', async () => {
    await fixture.previousReplica.store.dropRegisters([{ key: KEY }]);
    await fixture.previousReplica.store.promise(KEY, NAME, fixture.ballot, null);
    for (const { store } of fixture.replicas) await store.dropRegisters([{ key: KEY }]);
    expect(peek(fixture.previousReplica.store).getSummary(KEY)?.accepted).toEqual(ZERO_BALLOT);
    expect(await fixture.runPass()).toBe('deleted');
  });
});

describe('a record that only a previous replica holds', () => {
  const createMinorityFixture = async (
    writeBackResult: Fixture['writeBackResult'],
    missingCount = 3,
  ): Promise<Fixture> => {
    const fixture = new Fixture();
    fixture.writeBackResult = writeBackResult;
    for (const { store } of fixture.replicas.slice(0, missingCount)) await store.dropRegisters([{ key: KEY }]);
    return fixture;
  };

  test.each([
    ['absent', 'deleted'],
    ['chosen', 'kept'],
    ['failed', 'kept'],
  ] as const)('if the Paxos write-back returns %s, the record is %s', async (writeBackResult, expected) => {
    expect(await (await createMinorityFixture(writeBackResult)).runPass()).toBe(expected);
  });

  test('is kept after a forced recovery but does not block cleanup', async () => {
    const fixture = await createMinorityFixture('absent');
    const { views } = fixture.previousReplica;
    const recovery = { epoch: EPOCH, lost: [] } as never;
    views.view = { ...views.view, layout: { ...views.view.layout, recoveries: [recovery] } };
    expect(await fixture.runPass()).toBe('kept');
    expect(fixture.cleanup.isDone).toBe(true);
  });

  test('is not written back if a majority of the current replicas holds it', async () => {
    expect(await (await createMinorityFixture('absent', 1)).runPass()).toBe('kept');
  });
});
