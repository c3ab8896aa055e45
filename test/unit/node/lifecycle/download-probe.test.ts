import { expect, test } from '@jest/globals';
import { NO_OVERLOAD } from '../../../../src/cluster/ring/cluster-view.ts';
import type { Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import { confirmNoDownloads } from '../../../../src/node/lifecycle/download-probe.ts';
import type { PeerCaller, PeerTarget } from '../../../../src/rpc/peer/peer-caller.ts';
import { buildLayout, buildMember } from '../../../support/builders.ts';
import { ballot, node } from '../../storage/store-fixture.ts';

const MEMBERS = [1, 2, 3].map((n) => buildMember(node(n), `node:${n}`, [n]));

function probe({
  last = 'idle',
  replicas = 3,
  isSpread = true,
  isOverwritten = false,
  isFull = false,
  isLow = false,
}): Promise<boolean> {
  const call = ({ nodeId }: PeerTarget, { kind }: { kind: string }): Promise<unknown> => {
    const state = nodeId === node(3) ? last : 'idle';
    const accepted = [ballot(state === 'behind' ? 1 : 2)];
    const reply = { kind: `${kind}-reply`, isLeased: state === 'downloading', accepted };
    return Promise.resolve(state === 'silent' ? { kind: 'no-reply' } : { kind: 'reply', from: nodeId, reply });
  };
  const ids = MEMBERS.map(({ nodeId }) => nodeId);
  const layout = buildLayout(
    MEMBERS,
    [node(1)],
    [{ end: 1 as Position, old: ids, new: ids, replicaStartEpochs: new Map() }],
    { replicas },
  );
  const overload = { ...NO_OVERLOAD, full: new Set(isFull ? [node(2)] : []), low: new Set([node(isLow ? 2 : 9)]) };
  const view = { self: node(1), layout, unreachable: new Set([]), overload };
  return confirmNoDownloads({ call } as unknown as PeerCaller, view, { name: 'b/k', id: 'u', isSpread, isOverwritten });
}

test.each([
  [{}, true],
  [{ last: 'downloading', isFull: true }, false],
  [{ last: 'silent', isFull: true }, false],
  [{ last: 'behind' }, false],
  [{ isOverwritten: true }, false],
  [{ isOverwritten: true, isFull: true }, true],
  [{ isOverwritten: true, isLow: true }, true],
  [{ replicas: 2 }, false],
  [{ replicas: 2, isSpread: false }, true],
  [{ replicas: 2, isFull: true }, true],
])('given %j, the parts of a deleted object may be deleted early: %s', async (conditions, expected) => {
  expect(await probe(conditions)).toBe(expected);
});
