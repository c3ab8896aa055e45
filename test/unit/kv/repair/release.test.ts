/** A former owner lets go of a copy only when every owner of today has it, in the layout in which they said so. */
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

type Kind = 'object' | 'tombstone';

/** Nodes a, b and c own everything since this epoch; d still has a copy of one record, and lets go of it. */
class Stage {
  readonly ring = new ReplicaRing(4, (ids) => layoutOf(EPOCH, ids, ids.slice(0, 3)));
  readonly formerOwner = this.ring.node(3);
  readonly owners = this.ring.nodes.slice(0, 3);
  readonly ballot: Ballot = { epoch: EPOCH - 1, hlc: 7, nodeId: this.formerOwner.id };
  readonly release: Release;
  /** Called when all confirmations are there and none has arrived. */
  beforeConfirmations: () => void = () => undefined;
  replyEpoch = EPOCH;
  silent: RingNode | null = null;
  settled: 'chosen' | 'absent' | 'failed' = 'failed';
  doneCount = 0;

  constructor(kind: Kind = 'object') {
    const { formerOwner, ring } = this;
    const call = async (target: { readonly nodeId: never }, request: never): Promise<unknown> => {
      const owner = ring.nodes.find(({ id }) => id === target.nodeId);
      if (owner === undefined || owner === this.silent) return { kind: 'not-sent', detail: 'nobody there' };
      const { store, views } = owner;
      const deps = { store, views, rules: ALL_RULES, pace: () => Promise.resolve(), onSent: () => undefined };
      const source = new CopySource(deps, { pageEntriesMax: 9 });
      const reply = (await source.confirm(request)) as ReceiptsReply;
      if (owner === this.owners.at(-1)) this.beforeConfirmations();
      return { kind: 'reply', from: owner.id, reply: { ...reply, epoch: this.replyEpoch } };
    };
    this.release = new Release(
      {
        caller: { call: call as unknown as PeerCaller['call'] },
        clock: ring.clock,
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
    for (const node of ring.nodes) this.give(node, kind);
  }

  give({ store }: RingNode, kind: Kind): void {
    const { ballot } = this;
    if (kind === 'object') void store.stage(KEY, bodyId(1), BODY);
    const record = kind === 'object' ? liveRecord(ballot, bodyId(1), BODY.length) : tombstone(ballot);
    void store.accept(KEY, NAME, ballot, record);
  }

  /** The owner has no value, and a watermark as high as that of an erased tombstone. */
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

describe('a copy of a former owner', () => {
  test('goes when every owner has it', async () => {
    const stage = new Stage();
    expect(await stage.pass()).toBe('released');
    expect([stage.release.isDone, stage.doneCount]).toEqual([true, 1]);
  });

  test('stays when a newer layout came after the confirmations: the node may own it again', async () => {
    const stage = new Stage();
    const { ring, formerOwner, release } = stage;
    const ids = ring.nodes.map(({ id }) => id);
    const next = layoutOf(EPOCH + 1, ids, ids.slice(0, 3), ids.slice(1));
    stage.beforeConfirmations = () => {
      void formerOwner.views.adopt(next);
      release.onLayout(next);
    };
    expect(await stage.pass()).toBe('kept');
    expect(release.isDone).toBe(false);
  });

  test('stays while an owner lacks the record, and goes once it has it', async () => {
    const stage = new Stage();
    const [owner] = stage.owners;
    if (owner === undefined) throw new Error('no owner');
    await owner.store.release([{ key: KEY }]);
    expect(await stage.pass()).toBe('kept');
    expect(stage.release.isDone).toBe(false);
    expect(stage.release.progress()).not.toBeNull();
    stage.give(owner, 'object');
    stage.ring.clock.step();
    await drained();
    expect(stage.formerOwner.store.head(KEY)).toBeNull();
  });

  test('stays while an owner has an older record', async () => {
    const stage = new Stage();
    const older = { ...stage.ballot, hlc: stage.ballot.hlc - 1 };
    await stage.owners[1]?.store.accept(KEY, NAME, older, liveRecord(older, bodyId(1), BODY.length));
    expect(await stage.pass()).toBe('kept');
  });

  test('stays while an owner has lost the body of the record', async () => {
    const stage = new Stage();
    stage.owners[1]?.store.spoil(bodyId(1), null);
    expect(await stage.pass()).toBe('kept');
  });

  test('stays when the owners answer in another layout', async () => {
    const stage = new Stage();
    stage.replyEpoch = EPOCH + 1;
    expect(await stage.pass()).toBe('kept');
  });

  test('stays while an owner does not answer', async () => {
    const stage = new Stage();
    stage.silent = stage.owners[1] ?? null;
    expect(await stage.pass()).toBe('kept');
  });

  test('stays while the layout moves', async () => {
    const stage = new Stage();
    const ids = stage.ring.nodes.map(({ id }) => id);
    expect(await stage.pass(layoutOf(EPOCH, ids, ids.slice(0, 3), [...ids.slice(0, 3)]))).toBe('kept');
  });

  test.each<readonly [string, Kind, number, 'kept' | 'released']>([
    ['a tombstone that some owners have erased goes', 'tombstone', 2, 'released'],
    ['an object that all owners have erased goes', 'object', 3, 'released'],
    ['an object below the watermark of some owners alone stays', 'object', 1, 'kept'],
  ])('%s', async (_, kind, erased, end) => {
    const stage = new Stage(kind);
    for (const owner of stage.owners.slice(0, erased)) await stage.erase(owner);
    expect(await stage.pass()).toBe(end);
  });

  test('that is a bare promise needs no confirmation', async () => {
    const stage = new Stage();
    await stage.formerOwner.store.release([{ key: KEY }]);
    await stage.formerOwner.store.promise(KEY, NAME, stage.ballot, null);
    for (const { store } of stage.owners) await store.release([{ key: KEY }]);
    expect(stage.formerOwner.store.head(KEY)?.accepted).toEqual(ZERO_BALLOT);
    expect(await stage.pass()).toBe('released');
  });
});

describe('a record that a former owner alone has', () => {
  const alone = async (settled: Stage['settled'], lacking = 3): Promise<Stage> => {
    const stage = new Stage();
    stage.settled = settled;
    for (const { store } of stage.owners.slice(0, lacking)) await store.release([{ key: KEY }]);
    return stage;
  };

  test.each([
    ['absent', 'released'],
    ['chosen', 'kept'],
    ['failed', 'kept'],
  ] as const)('when a quorum of the owners says %s is %s', async (settled, end) => {
    expect(await (await alone(settled)).pass()).toBe(end);
  });

  test('is kept where an operator gave up members for lost, and holds up no leave', async () => {
    const stage = await alone('absent');
    const { views } = stage.formerOwner;
    const recovery = { epoch: EPOCH, lost: [] } as never;
    views.view = { ...views.view, layout: { ...views.view.layout, recoveries: [recovery] } };
    expect(await stage.pass()).toBe('kept');
    expect(stage.release.isDone).toBe(true);
  });

  test('is not settled while a majority of the owners has it: the others are on their way to it', async () => {
    expect(await (await alone('absent', 1)).pass()).toBe('kept');
  });
});
