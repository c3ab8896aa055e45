/** When the shard sweeper releases a pin, on a real store whose two peers and coordinator are scripted. */
import { describe, expect, jest, test } from '@jest/globals';
import { NO_OVERLOAD } from '../../../../src/cluster/ring/cluster-view.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { describeUnreadableRecord } from '../../../../src/common/domain/registers/lost-record.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { ObjectRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import type { Settled } from '../../../../src/kv/replication/coordinator.ts';
import { ShardSweeper } from '../../../../src/kv/replication/shard-sweeper.ts';
import type { Version } from '../../../../src/model/records/object-version.ts';
import { encodeVersionRow } from '../../../../src/model/records/record-codec.ts';
import { formatRowName } from '../../../../src/model/records/row-names.ts';
import { NULL_VERSION_ID } from '../../../../src/model/records/seq.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { assignSlot, buildCodedRecord, putShard, SHARD_OPTIONS, stageShard } from '../../storage/shard-fixture.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  node,
  openStoreOrThrow,
  tombstone,
} from '../../storage/store-fixture.ts';
import { createTestClock, createTestDisk, tick } from '../../storage/test-disk.ts';
import { peek } from '../../../support/peek.ts';

const OPTIONS = { intervalMs: 1_000, ageMinMs: 2_000, retentionMs: 20_000, retryMaxMs: 8_000 };
const [KEY, OTHER_KEY] = [buildKeyAt(1), buildKeyAt(2)];
const ID = bodyId(1);
const choose = (record: ObjectRecord): Settled => ({ epoch: 1, chosen: { ballot: ballot(50), record } });
const OLD_VALUE = tombstone(ballot(2));

class Fixture {
  readonly clock = createTestClock();
  readonly disk = createTestDisk('sweeper');
  readonly unreachable = new Set<NodeId>();
  readonly writeBacks: [name: string, minBallot: Ballot][] = [];
  store!: LocalStore;
  replicas: NodeId[] = [];
  isRestoring = false;
  isMember = true;
  barrier: Promise<void> | null = null;
  layoutChanges: Partial<Layout> = {};
  sleepCount = 0;
  /** The ballot that the peers have accepted. */
  peerBallot = ballot(2);
  onWriteBack: (name: string) => Promise<Settled | null> = () => Promise.resolve(choose(OLD_VALUE));

  async start(stagedBodiesMax = 100): Promise<this> {
    const { clock, unreachable } = this;
    const store = await openStoreOrThrow(this.disk.boot(), { ...SHARD_OPTIONS, stagedBodiesMax }, { clock });
    this.store = store;
    await assignSlot(store);
    const [self, layout] = [store.node.nodeId, assertDefined(store.node.layout(), 'a layout')];
    this.replicas = [self, node(2), node(3)];
    const current = () => {
      const ranges = layout.ranges.map((range) => ({ ...range, old: this.replicas, new: this.replicas }));
      const members = this.isMember ? layout.members : [];
      return {
        self,
        layout: { ...layout, ranges, members, ...this.layoutChanges },
        unreachable,
        overload: NO_OVERLOAD,
      };
    };
    const after: typeof clock.after = (...args) => {
      this.sleepCount++;
      return clock.after(...args);
    };
    new ShardSweeper(
      {
        store,
        coordinator: {
          settle: (name, minBallot) => {
            this.writeBacks.push([name, minBallot]);
            return this.onWriteBack(name);
          },
          acceptedBallots: {
            query: ({ nodeId }, _epoch, key, done) =>
              queueMicrotask(() =>
                done(nodeId === self ? (peek(store).getSummary(key)?.accepted ?? null) : this.peerBallot),
              ),
          },
        },
        views: { current, layoutBarrier: () => this.barrier, adopt: () => Promise.resolve() },
        scope: new TaskScope({ ...clock, after }, silentLog),
        rules: ALL_RULES,
        isRestoring: () => this.isRestoring,
      },
      OPTIONS,
    ).start();
    return this;
  }

  /** Stores a shard at ballot 1, and replaces its record at ballot 2. */
  async replace(key = KEY, id = ID, record: ObjectRecord = tombstone(ballot(2))): Promise<void> {
    await putShard(this.store, key, id, 1);
    await this.store.registers.accept(key, key, ballot(2), record);
  }

  async prepare(key: ObjectKey, hlc: number, id = ID): Promise<void> {
    if (!peek(this.store).hasBody(key, id)) await stageShard(this.store, key, id);
    await Promise.all([
      this.store.registers.promise(key, key, ballot(hlc), null),
      this.store.pins.pinShard(key, key, id),
    ]);
  }

  /** Lets time pass, and returns the state of a shard. */
  async wait(seconds: number, key = KEY, id = ID): Promise<'pinned' | 'stored' | 'deleted'> {
    for (let i = 0; i < seconds; i++) {
      this.clock.advance(1_000);
      await tick();
    }
    if (this.store.pins.getPin(id) !== null) return 'pinned';
    return peek(this.store).hasBody(key, id) ? 'stored' : 'deleted';
  }
}

describe('the shard sweeper', () => {
  test('deletes a replaced shard after its retention, with a replica down and without a write-back', async () => {
    const f = await new Fixture().start();
    f.unreachable.add(node(3));
    await f.replace();
    expect([await f.wait(19), await f.wait(1), f.writeBacks]).toEqual(['pinned', 'deleted', []]);
  });

  test.each([
    [NULL_VERSION_ID, 'pinned'],
    ['an-id', 'deleted'],
  ])('leaves the deleted row of version %s %s until the retention ends', async (id, state) => {
    const f = await new Fixture().start();
    const name = formatRowName('b/k', { table: 'version', id: '1' });
    const version = { kind: 'delete-marker', seq: '1', id, prev: null, modifiedMs: 0 } as Version;
    const { value } = encodeVersionRow({ stamp: '1', version }, 'none');
    await f.store.bodies.stage(KEY, ID, Buffer.alloc(5));
    await f.store.registers.accept(KEY, name, ballot(1), { ...buildLiveRecord(ballot(1), ID, 5), value });
    await f.store.registers.accept(KEY, name, ballot(2), tombstone(ballot(2)));
    expect([await f.wait(3), await f.wait(16), await f.wait(1), f.writeBacks]).toEqual([state, state, 'deleted', []]);
  });

  test('releases the pin of a lost version row that was deleted', async () => {
    const f = await new Fixture().start();
    const name = formatRowName('b/k', { table: 'version', id: '1' });
    await f.store.registers.accept(KEY, name, ballot(1), describeUnreadableRecord(ballot(1)));
    await f.store.registers.accept(KEY, name, ballot(2), tombstone(ballot(2)));
    expect(f.store.totals().pinnedShards).toBe(1);
    await f.wait(20);
    expect(f.store.totals().pinnedShards).toBe(0);
  });

  test('releases the oldest replaced heads when pins run short, and reads none of the others', async () => {
    const f = await new Fixture().start(10);
    const load = jest.spyOn(f.store.pins, 'loadPinnedRecord');
    for (let i = 1; i <= 7; i++)
      await f.store.registers.accept(KEY, 'b/k', ballot(i), buildLiveRecord(ballot(i), bodyId(i), 0));
    await f.wait(3);
    expect(Array.from(f.store.pins.listPins(), (pin) => pin.ballot.hlc)).toEqual([3, 4, 5, 6]);
    expect(load).not.toHaveBeenCalled();
  });

  test('has no timer while there are no pins', async () => {
    const f = await new Fixture().start();
    await f.wait(5);
    expect(f.sleepCount).toBe(0);
    await f.replace();
    await f.wait(40);
    expect(f.sleepCount).toBe(20);
  });

  test.each(['disk space', 'pins'])('does not wait for the retention when %s run short', async (resource) => {
    const f = await new Fixture().start(resource === 'pins' ? 2 : 100);
    await f.replace();
    if (resource === 'disk space') f.disk.setUsedFraction(0.99);
    expect(await f.wait(3)).toBe('deleted');
  });

  test('writes back unless a quorum has the local ballot, and keeps a shard that turns out to be live', async () => {
    const f = await new Fixture().start();
    await f.replace();
    f.peerBallot = ballot(1);
    f.onWriteBack = () => Promise.resolve(choose(buildCodedRecord(1, ID)));
    expect([await f.wait(21), f.writeBacks]).toEqual(['pinned', [[KEY, ballot(2)]]]);
  });

  test('only unpins a shard that was never accepted, after a write-back above its promise', async () => {
    const f = await new Fixture().start();
    await f.store.registers.accept(KEY, KEY, ballot(2), tombstone(ballot(2)));
    await f.prepare(KEY, 7);
    expect([await f.wait(1), await f.wait(1), f.writeBacks]).toEqual(['pinned', 'stored', [[KEY, ballot(7)]]]);
  });

  test.each(['accepted', 'chosen'])('retains the shard of a missed write if a later one is %s', async (state) => {
    const f = await new Fixture().start();
    await f.prepare(KEY, 7);
    if (state === 'accepted') await f.store.registers.accept(KEY, KEY, ballot(8), tombstone(ballot(8)));
    f.onWriteBack = () => Promise.resolve(choose(tombstone(ballot(50))));
    expect([await f.wait(19), await f.wait(10)]).toEqual(['pinned', 'stored']);
  });

  test.each([
    ['keeps a shard that a later round pins during the write-back', ID, 'pinned'],
    ['is not starved by later rounds for other bodies', bodyId(2), 'stored'],
  ])('%s', async (_title, laterId, expected) => {
    const f = await new Fixture().start();
    await f.prepare(KEY, 7);
    f.onWriteBack = () => f.prepare(KEY, 60, laterId).then(() => choose(OLD_VALUE));
    expect([await f.wait(3), f.writeBacks.length]).toEqual([expected, 1]);
  });

  test('releases other keys while a write-back hangs, and backs off after failures', async () => {
    const f = await new Fixture().start();
    const hang = Promise.withResolvers<null>();
    f.onWriteBack = (name) => (name === KEY ? hang.promise : Promise.resolve(choose(OLD_VALUE)));
    await f.prepare(KEY, 7);
    await f.wait(3);
    await f.prepare(OTHER_KEY, 7, bodyId(2));
    expect(await f.wait(2, OTHER_KEY, bodyId(2))).toBe('stored');
    hang.resolve(null);
    await tick();
    expect([await f.wait(14), f.writeBacks.length]).toEqual(['pinned', 5]);
  });

  test('waits for a restore, and for a quorum', async () => {
    const f = await new Fixture().start();
    await f.replace();
    f.isRestoring = true;
    expect(await f.wait(25)).toBe('pinned');
    f.isRestoring = false;
    f.unreachable.add(node(2)).add(node(3));
    expect(await f.wait(5)).toBe('pinned');
    f.unreachable.clear();
    expect([await f.wait(1), f.writeBacks]).toEqual(['deleted', []]);
  });

  test('waits until its log is confirmed, and then exceeds the promises that a restart may have lost', async () => {
    const f = await new Fixture().start();
    await f.replace();
    jest.spyOn(f.store.registers, 'recoveredPromiseCeiling', 'get').mockReturnValue(ballot(9));
    f.barrier = Promise.resolve();
    expect(await f.wait(25)).toBe('pinned');
    f.barrier = null;
    expect([await f.wait(1), f.writeBacks]).toEqual(['deleted', [[KEY, ballot(9)]]]);
  });

  test('checks again if the layout changes during the write-back', async () => {
    const f = await new Fixture().start();
    await f.prepare(KEY, 7);
    f.onWriteBack = () => {
      f.layoutChanges = { epoch: 9 };
      return Promise.resolve(choose(OLD_VALUE));
    };
    expect([await f.wait(2), await f.wait(1)]).toEqual(['pinned', 'stored']);
  });

  test('keeps what a lost record might reference, be it the local or the chosen one', async () => {
    const f = await new Fixture().start();
    await f.replace(KEY, ID, describeUnreadableRecord(ballot(2)));
    await f.prepare(OTHER_KEY, 7, bodyId(2));
    f.onWriteBack = () => Promise.resolve(choose(describeUnreadableRecord(ballot(2))));
    expect([await f.wait(40), await f.wait(0, OTHER_KEY, bodyId(2))]).toEqual(['pinned', 'pinned']);
  });

  test('unpins the shards of a previous replica only on a member, even during a rebalance', async () => {
    const f = await new Fixture().start();
    await f.replace();
    f.replicas = [node(2), node(3), node(4)];
    f.isMember = false;
    expect(await f.wait(25)).toBe('pinned');
    f.isMember = true;
    f.layoutChanges = { phase: 'moving' };
    expect([await f.wait(1), f.writeBacks]).toEqual(['stored', []]);
  });
});
