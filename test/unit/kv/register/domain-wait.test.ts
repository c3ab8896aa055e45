import { expect, test } from '@jest/globals';
import type { FailureDomain } from '../../../../src/common/domain/cluster/domain-survival.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { decideDomainWait, type DomainWaitInput } from '../../../../src/kv/register/domain-wait.ts';

const HOST_A = ['a1', 'a2', 'a3'] as NodeId[];
const B1 = 'b1' as NodeId;
const B2 = 'b2' as NodeId;
const HOST_B = [B1, B2];
const HOSTS: readonly FailureDomain[] = [
  { kind: 'machine', name: 'a', members: HOST_A, inside: HOST_A, outside: HOST_B },
  { kind: 'machine', name: 'b', members: HOST_B, inside: HOST_B, outside: HOST_A },
];
const CHOSEN_ON_HOST_A: DomainWaitInput = {
  domains: HOSTS,
  skipsDomains: false,
  accepted: HOST_A,
  failed: [],
  rejected: [],
  suspected: new Set(),
  stalled: [],
  isBacklogged: false,
  hasWaitExpired: false,
};
const REJECTION = { failed: [B1], rejected: [B1] };
const EXPIRED = { isBacklogged: true, hasWaitExpired: true };

test.each<[string, Partial<DomainWaitInput>, string, string]>([
  ['no reply from the other host', {}, 'wait', 'replica-pending'],
  ['a copy on the other host', { accepted: [...HOST_A, B1] }, 'finish', 'protected'],
  ['no domains to protect', { domains: [] }, 'finish', 'protected'],
  ['a delete on full disks', { skipsDomains: true }, 'finish', 'out-of-space'],
  ['a delete on full disks and a rejection', { ...REJECTION, skipsDomains: true }, 'finish', 'out-of-space'],
  ['one failed replica', { failed: [B1] }, 'wait', 'replica-pending'],
  ['one suspected replica', { suspected: new Set([B1]) }, 'wait', 'replica-pending'],
  ['one stalled replica', { stalled: [B1] }, 'wait', 'replica-pending'],
  ['only failed replicas', { failed: HOST_B }, 'finish', 'replicas-unavailable'],
  ['only suspected replicas', { suspected: new Set(HOST_B) }, 'finish', 'replicas-unavailable'],
  ['only stalled replicas', { stalled: HOST_B }, 'finish', 'replicas-stalled'],
  ['a failed and a stalled replica', { failed: [B1], stalled: [B2] }, 'finish', 'replicas-stalled'],
  ['a backlog', { isBacklogged: true }, 'wait-briefly', 'backlogged'],
  ['a backlog and only stalled replicas', { isBacklogged: true, stalled: HOST_B }, 'finish', 'replicas-stalled'],
  ['an expired wait', EXPIRED, 'finish', 'wait-expired'],
  ['a rejection and a pending replica', REJECTION, 'wait', 'replica-pending'],
  ['a rejection and a stalled replica', { ...REJECTION, stalled: [B2] }, 'retry', 'ballot-rejected'],
  ['a rejection and an expired wait', { ...REJECTION, ...EXPIRED }, 'retry', 'ballot-rejected'],
  ['a rejection and a copy on the other host', { ...REJECTION, accepted: [...HOST_A, B2] }, 'finish', 'protected'],
])('a write that is chosen on one host, with %s', (_title, overrides, kind, reason) => {
  expect(decideDomainWait({ ...CHOSEN_ON_HOST_A, ...overrides })).toEqual({ kind, reason });
});
