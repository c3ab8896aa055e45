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
  accepted: HOST_A,
  failed: [],
  rejected: [],
  suspected: new Set(),
  stalled: [],
};
const REJECTION = { failed: [B1], rejected: [B1] };

test.each<[string, Partial<DomainWaitInput>, string]>([
  ['no reply from the other host', {}, 'wait'],
  ['a copy on the other host', { accepted: [...HOST_A, B1] }, 'finish'],
  ['no domains to protect', { domains: [] }, 'finish'],
  ['one failed replica', { failed: [B1] }, 'wait'],
  ['one suspected replica', { suspected: new Set([B1]) }, 'wait'],
  ['one stalled replica', { stalled: [B1] }, 'wait'],
  ['only failed replicas', { failed: HOST_B }, 'finish'],
  ['only suspected replicas', { suspected: new Set(HOST_B) }, 'finish'],
  ['only stalled replicas', { stalled: HOST_B }, 'finish'],
  ['a failed and a stalled replica', { failed: [B1], stalled: [B2] }, 'finish'],
  ['a rejection and a pending replica', REJECTION, 'wait'],
  ['a rejection and a stalled replica', { ...REJECTION, stalled: [B2] }, 'retry'],
  ['a rejection and a copy on the other host', { ...REJECTION, accepted: [...HOST_A, B2] }, 'finish'],
])('a write that is chosen on one host, with %s', (_title, overrides, decision) => {
  expect(decideDomainWait({ ...CHOSEN_ON_HOST_A, ...overrides })).toBe(decision);
});
