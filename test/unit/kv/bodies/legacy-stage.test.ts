import { expect, test } from '@jest/globals';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import { callStage } from '../../../../src/kv/bodies/legacy-stage.ts';
import type { PeerCaller, PeerTarget } from '../../../../src/rpc/peer/peer-caller.ts';
import type { PeerRequest } from '../../../../src/rpc/protocol/message.ts';
import { nodeId } from '../../../support/register-replica.ts';

/** Sends two chunks and the end to a replica of release 0.5.0. Messages that match `isLost` get no reply. */
function stageOnOldReplica(isLost: (request: PeerRequest) => boolean): ReturnType<typeof callStage> {
  const reply = (request: PeerRequest): unknown => {
    if (request.kind === 'stage') return { kind: 'not-sent', detail: '', isUnsupported: true };
    if (isLost(request)) return { kind: 'no-reply', detail: '' };
    if (request.kind !== 'stage-chunk') return { kind: 'reply', reply: { kind: 'stage-end-reply', state: 'stored' } };
    return { kind: 'reply', reply: { kind: 'stage-reply', state: 'ok', length: request.offset + request.body.length } };
  };
  const call = (_: PeerTarget, request: PeerRequest): Promise<unknown> => Promise.resolve(reply(request));
  const upload = { name: 'a', bodyId: '0'.repeat(32) as BodyId, freesSpace: false, offset: 0 };
  const content = { chunks: [Buffer.alloc(8), Buffer.alloc(3)], end: { size: 11, digest: '', shard: null } };
  const target = { nodeId: nodeId('a'), advertise: 'a:1' };
  return callStage({ call } as PeerCaller, target, { kind: 'stage', ...upload, ...content }, 1_000);
}

test('reports the chunks that a replica of release 0.5.0 wrote before the connection broke', async () => {
  expect(await stageOnOldReplica(({ kind }) => kind === 'stage-end')).toEqual({
    kind: 'reply',
    reply: { kind: 'stage-reply', state: 'out-of-order', length: 11 },
  });
});

test('reports a failed chunk even if the later messages succeed', async () => {
  const outcome = await stageOnOldReplica((request) => request.kind === 'stage-chunk' && request.offset === 0);
  expect(outcome).toMatchObject({ kind: 'no-reply' });
});
