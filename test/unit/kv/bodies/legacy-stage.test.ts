import { expect, test } from '@jest/globals';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import { callStage } from '../../../../src/kv/bodies/legacy-stage.ts';
import type { PeerCaller, PeerTarget } from '../../../../src/rpc/peer/peer-caller.ts';
import type { PeerRequest } from '../../../../src/rpc/protocol/message.ts';
import { nodeId } from '../../../support/register-replica.ts';

test('reports the chunks that a replica of release 0.5.0 wrote before the connection broke', async () => {
  const reply = (request: PeerRequest): unknown => {
    if (request.kind === 'stage') return { kind: 'not-sent', detail: '', isUnsupported: true };
    if (request.kind !== 'stage-chunk') return { kind: 'no-reply', detail: '' };
    return { kind: 'reply', reply: { kind: 'stage-reply', state: 'ok', length: request.offset + request.body.length } };
  };
  const call = (_: PeerTarget, request: PeerRequest): Promise<unknown> => Promise.resolve(reply(request));
  const upload = { name: 'a', bodyId: '0'.repeat(32) as BodyId, freesSpace: false, offset: 0 };
  const content = { chunks: [Buffer.alloc(8), Buffer.alloc(3)], end: { size: 11, digest: '', shard: null } };
  const target = { nodeId: nodeId('a'), advertise: 'a:1' };
  expect(await callStage({ call } as PeerCaller, target, { kind: 'stage', ...upload, ...content }, 1_000)).toEqual({
    kind: 'reply',
    reply: { kind: 'stage-reply', state: 'out-of-order', length: 11 },
  });
});
