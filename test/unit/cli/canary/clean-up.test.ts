import { expect, test } from '@jest/globals';
import type { CanaryRequests } from '../../../../src/cli/canary/canary-requests.ts';
import { cleanUp } from '../../../../src/cli/canary/clean-up.ts';

test('sends no DELETE for a listed name that a proxy could resolve to another', async () => {
  const planted = 'canary/../payroll/a';
  const removed: string[] = [];
  const requests = {
    names: () => Promise.resolve(removed.includes(planted) ? [] : [planted]),
    remove: (name: string) => Promise.resolve({ kind: 'ok', count: removed.push(name) }),
  };
  expect(await cleanUp(requests as unknown as CanaryRequests, 'canary/')).toMatchObject({ kind: 'incomplete' });
  expect(removed).not.toContain(planted);
});

test('keeps objects below the prefix that a canary would not have written', async () => {
  const foreign = ['canary/1.jpg', 'canary/other/0', 'canary/release.tar'];
  const stored = new Set([...foreign, 'canary/0', 'canary/7.2', 'canary/state']);
  const requests = {
    names: () => Promise.resolve([...stored]),
    remove: (name: string) => Promise.resolve({ kind: 'ok', wasPresent: stored.delete(name) }),
  };
  expect(await cleanUp(requests as unknown as CanaryRequests, 'canary/')).toMatchObject({ kind: 'incomplete' });
  expect([...stored]).toEqual(foreign);
});
