import { expect, test } from '@jest/globals';
import type { V1Requests } from '../../../../src/cli/canary/v1-requests.ts';
import { cleanUpV1Objects } from '../../../../src/cli/canary/cleanup.ts';

test('does not delete a listed key that contains a dot segment', async () => {
  const traversalKey = 'canary/../payroll/a';
  const removed: string[] = [];
  const requests = {
    listKeys: () => Promise.resolve(removed.includes(traversalKey) ? [] : [traversalKey]),
    remove: (name: string) => Promise.resolve({ kind: 'ok', count: removed.push(name) }),
  };
  expect(await cleanUpV1Objects(requests as unknown as V1Requests, 'canary/')).toMatchObject({ kind: 'incomplete' });
  expect(removed).not.toContain(traversalKey);
});

test('keeps objects under the prefix that do not belong to the canary', async () => {
  const foreign = ['canary/1.jpg', 'canary/other/0', 'canary/release.tar'];
  const stored = new Set([...foreign, 'canary/0', 'canary/7.2', 'canary/state']);
  const requests = {
    listKeys: () => Promise.resolve([...stored]),
    remove: (name: string) => Promise.resolve({ kind: 'ok', wasPresent: stored.delete(name) }),
  };
  expect(await cleanUpV1Objects(requests as unknown as V1Requests, 'canary/')).toMatchObject({ kind: 'incomplete' });
  expect([...stored]).toEqual(foreign);
});
