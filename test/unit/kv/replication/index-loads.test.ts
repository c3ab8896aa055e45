import { beforeEach, expect, jest, test } from '@jest/globals';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { LOAD_OVERDUE_MS, MAX_OVERDUE_LOADS } from '../../../../src/kv/replication/index-loads.ts';
import type { PeerReply } from '../../../../src/rpc/protocol/message.ts';
import { ballot, createLiveRecord } from '../../../support/register-replica.ts';
import { createSingleRangeLayout, ReplicaCluster, type ReplicaNode } from '../../../support/replica-cluster.ts';

const KEY = objectKey('n', 48);
const ROUND = { epoch: 1, name: 'n', ballot: ballot(5) };
const RECORD = createLiveRecord(ROUND.ballot);
const OVERLOADED = { kind: 'fault', code: 'DHT_ERR_OVERLOADED' };

let cluster: ReplicaCluster;
let node: ReplicaNode;

beforeEach(() => {
  cluster = new ReplicaCluster(3, (ids) => createSingleRangeLayout(1, ids, ids));
  node = cluster.node(0);
});

const read = (name = 'n'): Promise<PeerReply> =>
  node.replica.read({ kind: 'read', epoch: 1, name, wantBody: false }, 100);

const HANDLERS = Object.entries<() => Promise<PeerReply>>({
  PREPARE: () => node.replica.prepare({ kind: 'prepare', ...ROUND, origin: 'client', staged: null, body: null }, 100),
  ACCEPT: () => node.replica.accept({ kind: 'accept', ...ROUND, record: RECORD, holders: [], freesSpace: false }, 100),
  READ: read,
  'a ballot query': () => node.replica.readBallots({ kind: 'ballots', epoch: 1, keys: [KEY] }, 100),
});

function failLoads(): void {
  jest.spyOn(node.store, 'hold').mockRejectedValue(new DhtError('DHT_ERR_DATA_DAMAGED', 'unreadable index block'));
}

/** Starts reads whose loads are overdue on return. */
async function stallReads(names: readonly string[]): Promise<Promise<PeerReply>[]> {
  node.store.loadMs = 2 * LOAD_OVERDUE_MS;
  const replies = names.map((name) => read(name));
  node.store.loadMs = 0;
  await cluster.clock.runUntilSettled(node.sleeper.wait(LOAD_OVERDUE_MS));
  return replies;
}

test.each(HANDLERS)('%s is fenced by a layout that is adopted during its load', async (_name, handle) => {
  node.store.loadMs = 10;
  const reply = handle();
  await node.views.adopt({ ...node.views.view.layout, epoch: 2 });
  expect(await cluster.clock.runUntilSettled(reply)).toMatchObject({ kind: 'stale-epoch', epoch: 2 });
});

test.each(HANDLERS)('%s does not vote if the entry is unreadable', async (_name, handle) => {
  failLoads();
  await expect(handle()).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DAMAGED' });
});

test('an unreadable entry fails a download, and proves no loss', async () => {
  if (RECORD.kind !== 'object') throw new Error(RECORD.kind);
  failLoads();
  const task = { key: KEY, name: 'n', body: RECORD.body, holders: [], isBackground: true };
  expect(await node.downloads.download(task)).toBe('failed');
  expect(await node.lostBodies.download(task)).toBe('failed');
  expect(await node.lostBodies.keepRemains(task, 'lost')).toBe(false);
});

test('a failed load does not become overdue', async () => {
  jest.spyOn(node.store, 'hold').mockRejectedValueOnce(new DhtError('DHT_ERR_DISK_FAILED', 'too many open files'));
  await expect(read()).rejects.toThrow();
  void (await stallReads([]));
  expect(await read()).toMatchObject({ kind: 'read-reply' });
});

test('one overdue load sheds only the requests for its key', async () => {
  void (await stallReads(['n']));
  expect(await read()).toMatchObject(OVERLOADED);
  expect(await read('other')).toMatchObject({ kind: 'read-reply' });
});

test('many overdue loads shed all requests until the disk has caught up', async () => {
  const replies = await stallReads(Array.from({ length: MAX_OVERDUE_LOADS }, (_, i) => `cold ${i}`));
  expect(await read()).toMatchObject(OVERLOADED);
  await cluster.clock.runUntilSettled(Promise.all(replies));
  expect(await read()).toMatchObject({ kind: 'read-reply' });
});
