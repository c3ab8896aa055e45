import { hash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import type { BodyId, NodeId } from '../../../../../src/common/domain/ids.ts';
import type { BodyDownloadTask } from '../../../../../src/kv/bodies/repair/download.ts';
import { flushMicrotasks, type ReplicaCluster } from '../../../../support/replica-cluster.ts';
import { generateBytes, KEY, createLargeBodyCluster, SMALL_BODY_LIMITS } from '../../../../support/large-bodies.ts';
import { peek } from '../../../../support/peek.ts';

const BYTES = generateBytes(500);

/** Creates a cluster in which nodes 0 and 1 store `count` object bodies for node 3 to download. */
async function createCluster(
  count: number,
): Promise<{ cluster: ReplicaCluster; task: (i: number) => BodyDownloadTask }> {
  const cluster = createLargeBodyCluster();
  const toBodyId = (i: number): BodyId => String(i).repeat(32) as BodyId;
  for (let i = 1; i <= count; i++)
    for (const { store } of cluster.nodes.slice(0, 2)) await store.stage(KEY, toBodyId(i), BYTES);
  const holders = cluster.nodes.slice(0, 2).map(({ id }) => id);
  return {
    cluster,
    task: (i) => ({
      key: KEY,
      name: 'n',
      body: { bodyId: toBodyId(i), size: 500, digest: hash('sha256', BYTES, 'hex') },
      holders,
      isBackground: false,
    }),
  };
}

describe('a body download', () => {
  test('is shared by concurrent callers', async () => {
    const { cluster, task } = await createCluster(1);
    const { downloads, store } = cluster.node(3);
    const results = [downloads.download(task(1)), downloads.download(task(1)), downloads.download(task(1))];
    expect(await cluster.clock.runUntilSettled(Promise.all(results))).toEqual(['stored', 'stored', 'stored']);
    expect([cluster.downloadedBytes, store.writerCount, downloads.progress(task(1).body.bodyId)]).toEqual([
      500,
      0,
      null,
    ]);
    expect((await store.readBody(KEY, task(1).body.bodyId, 0, 500))?.bytes.equals(BYTES)).toBe(true);
    expect(await downloads.download(task(1))).toBe('stored');
    expect(cluster.downloadedBytes).toBe(500);
  });

  test.each(
    Array.from({ length: Math.ceil(500 / SMALL_BODY_LIMITS.chunkBytes) }, (_, i) => i * SMALL_BODY_LIMITS.chunkBytes),
  )('fails over to another replica at byte %i', async (offset) => {
    const { cluster, task } = await createCluster(1);
    cluster.injectFault = (_from, to, request) =>
      to === cluster.node(0).id && request.kind === 'chunk-fetch' && request.offset >= offset ? 'hang' : undefined;
    expect(await cluster.clock.runUntilSettled(cluster.node(3).downloads.download(task(1)))).toBe('stored');
    expect(cluster.downloadedBytes).toBe(500);
  });

  test('resumes from its partial file after an interruption', async () => {
    const { cluster, task } = await createCluster(1);
    cluster.injectFault = (_from, _to, request) =>
      request.kind === 'chunk-fetch' && request.offset >= 256 ? 'lose-request' : undefined;
    expect(await cluster.clock.runUntilSettled(cluster.node(3).downloads.download(task(1)))).toBe('unavailable');
    cluster.injectFault = () => undefined;
    expect(cluster.downloadedBytes).toBe(256);
    expect(await cluster.clock.runUntilSettled(cluster.node(3).downloads.download(task(1)))).toBe('stored');
    expect(cluster.downloadedBytes).toBe(500);
  });

  test('fails on a checksum mismatch and succeeds on retry', async () => {
    const { cluster, task } = await createCluster(1);
    const corruptBytes = Buffer.from(BYTES).fill(0, 7, 9);
    for (const i of [0, 1]) cluster.node(i).store.corruptBody(task(1).body.bodyId, corruptBytes);
    expect(await cluster.clock.runUntilSettled(cluster.node(3).downloads.download(task(1)))).toBe('mismatch');
    expect(peek(cluster.node(3).store).hasBody(KEY, task(1).body.bodyId)).toBe(false);
    for (const i of [0, 1]) cluster.node(i).store.corruptBody(task(1).body.bodyId, BYTES);
    expect(await cluster.clock.runUntilSettled(cluster.node(3).downloads.download(task(1)))).toBe('stored');
  });

  test('prefers another replica after a copy whose bytes were wrong', async () => {
    const { cluster, task } = await createCluster(1);
    cluster.node(0).store.corruptBody(task(1).body.bodyId, Buffer.from(BYTES).fill(0, 7, 9));
    expect(await cluster.clock.runUntilSettled(cluster.node(3).downloads.download(task(1)))).toBe('mismatch');
    expect(await cluster.clock.runUntilSettled(cluster.node(3).downloads.download(task(1)))).toBe('stored');
  });

  test('closes its writer after a write error and succeeds on retry', async () => {
    const { cluster, task } = await createCluster(1);
    const { downloads, store } = cluster.node(3);
    store.beforeAppend = () => Promise.reject(new Error('EIO'));
    expect(await cluster.clock.runUntilSettled(downloads.download(task(1)))).toBe('failed');
    expect(store.writerCount).toBe(0);
    store.beforeAppend = () => Promise.resolve();
    expect(await cluster.clock.runUntilSettled(downloads.download(task(1)))).toBe('stored');
  });

  test('reports the body as lost immediately if no replica has it', async () => {
    const { cluster, task } = await createCluster(0);
    expect(await cluster.clock.runUntilSettled(cluster.node(3).downloads.download(task(1)))).toBe('lost');
    expect(cluster.clock.nowMs).toBe(0);
  });

  test('does not report the body as lost while a replica does not reply', async () => {
    const { cluster, task } = await createCluster(0);
    cluster.injectFault = (_from, to) => (to === cluster.node(1).id ? 'lose-request' : undefined);
    expect(await cluster.clock.runUntilSettled(cluster.node(3).downloads.download(task(1)))).toBe('unavailable');
  });

  test('uses a source that is added while it is running', async () => {
    const { cluster, task } = await createCluster(1);
    const singleSourceTask = { ...task(1), holders: [cluster.node(0).id] };
    cluster.injectFault = (_from, to, request) =>
      to === cluster.node(0).id && request.kind === 'chunk-fetch' && request.offset >= 64 ? 'lose-request' : undefined;
    const first = cluster.node(3).downloads.download(singleSourceTask);
    await flushMicrotasks();
    void cluster.node(3).downloads.download({ ...task(1), holders: [cluster.node(1).id] as NodeId[] });
    expect(await cluster.clock.runUntilSettled(first)).toBe('stored');
  });

  test('fails if the disk is full or another writer is open', async () => {
    const { cluster, task } = await createCluster(1);
    const { downloads, store } = cluster.node(3);
    store.isFull = true;
    expect(await downloads.download(task(1))).toBe('failed');
    store.isFull = false;
    await store.openBody(KEY, task(1).body.bodyId, 'SHA256');
    expect(await downloads.download(task(1))).toBe('failed');
  });
});

describe('concurrent downloads', () => {
  test('all complete within the concurrency limit', async () => {
    const { cluster, task } = await createCluster(9);
    const { downloads, store } = cluster.node(3);
    let peakWriters = 0;
    cluster.injectFault = () => {
      peakWriters = Math.max(peakWriters, store.writerCount);
      return undefined;
    };
    const results = await cluster.clock.runUntilSettled(
      Promise.all([1, 2, 3, 4, 5, 6, 7, 8, 9].map((i) => downloads.download(task(i)))),
    );
    expect(results).toEqual(Array.from({ length: 9 }, () => 'stored'));
    expect(peakWriters).toBe(2);
  });

  test('fail on shutdown and leave no timers', async () => {
    const { cluster, task } = await createCluster(5);
    cluster.injectFault = () => 'lose-request';
    const results = Promise.all([1, 2, 3, 4, 5].map((i) => cluster.node(3).downloads.download(task(i))));
    await flushMicrotasks();
    cluster.node(3).sleeper.stop();
    expect(await results).toEqual(['unavailable', 'unavailable', 'failed', 'failed', 'failed']);
    expect(cluster.clock.timerCount).toBe(0);
  });
});
