import { hash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { BODY_LIMITS } from '../../../../../src/common/domain/bodies/body-limits.ts';
import type { BodyId } from '../../../../../src/common/domain/ids.ts';
import { UploadSessions } from '../../../../../src/kv/bodies/write/upload-sessions.ts';
import { createSingleRangeLayout, flushMicrotasks, ReplicaCluster } from '../../../../support/replica-cluster.ts';

const BODY = Buffer.from('thumbnail');
const END = { size: BODY.length, digest: hash('sha256', BODY, 'hex'), shard: null };
const UPLOAD_COUNT = 100;

function createSessions(): { cluster: ReplicaCluster; sessions: UploadSessions } {
  const cluster = new ReplicaCluster(1, (ids) => createSingleRangeLayout(1, ids, ids));
  const { store, views, sleeper, lostBodies } = cluster.node(0);
  const sessions = new UploadSessions(
    { store, views, sleeper, lostBodies },
    { ...BODY_LIMITS, sessionsMax: UPLOAD_COUNT, contendedIdleTimeoutMs: 2_000 },
  );
  return { cluster, sessions };
}

test('a burst of small uploads waits for a slow disk instead of queuing an fsync each', async () => {
  const { cluster, sessions } = createSessions();
  const { store } = cluster.node(0);
  store.pauseSyncs();
  const replies = Array.from({ length: UPLOAD_COUNT }, (_, i) => {
    const upload = { name: `${i}`, bodyId: `${i}`.padStart(32, '0') as BodyId };
    return sessions.stage({ kind: 'stage', ...upload, freesSpace: false, offset: 0, chunks: [BODY], end: END });
  });
  await flushMicrotasks();
  const commitsInFlight = UPLOAD_COUNT - store.writerCount;
  expect(commitsInFlight).toBe(32);

  store.resumeSyncs();
  for (const reply of await cluster.clock.runUntilSettled(Promise.all(replies)))
    expect(reply).toEqual({ kind: 'stage-end-reply', state: 'stored' });
});

test('a last message that is resent during the commit returns its result', async () => {
  const { cluster, sessions } = createSessions();
  const { store } = cluster.node(0);
  const upload = { name: 'a', bodyId: '0'.repeat(32) as BodyId, freesSpace: false };
  const request = { kind: 'stage', ...upload, offset: 0, chunks: [BODY], end: END } as const;
  store.pauseSyncs();
  const first = sessions.stage(request);
  await flushMicrotasks();
  const resent = sessions.stage(request);
  store.resumeSyncs();
  for (const reply of await cluster.clock.runUntilSettled(Promise.all([first, resent])))
    expect(reply).toEqual({ kind: 'stage-end-reply', state: 'stored' });
});

test('writes nothing of a message that leaves a gap, or whose end has another size', async () => {
  const { cluster, sessions } = createSessions();
  const upload = { name: 'a', bodyId: '0'.repeat(32) as BodyId, freesSpace: false };
  const stage = (offset: number, end: typeof END | null): Promise<unknown> =>
    cluster.clock.runUntilSettled(sessions.stage({ kind: 'stage', ...upload, offset, chunks: [BODY], end }));
  expect(await stage(BODY_LIMITS.chunkBytes, null)).toEqual({ kind: 'stage-reply', state: 'out-of-order', length: 0 });
  expect(await stage(0, { ...END, size: BODY.length + 1 })).toMatchObject({ state: 'rejected' });
  expect(await stage(0, END)).toEqual({ kind: 'stage-end-reply', state: 'stored' });
});
