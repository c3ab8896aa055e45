import { expect, test } from '@jest/globals';
import { retainsPermissions, type User } from '../../../../src/iam/access/principal.ts';

const ANNA: User = {
  kind: 'user',
  name: 'anna',
  id: 'first',
  grants: [{ resource: 'photos/2026/', permissions: ['read', 'write'] }],
  mayCreateBuckets: true,
  roles: ['viewer'],
};

test.each<[boolean, Partial<User>]>([
  [true, {}],
  [true, { grants: [{ resource: 'photos/', permissions: ['read', 'write'] }] }],
  [true, { grants: [], roles: ['admin'] }],
  [false, { id: 'second' }],
  [false, { grants: [{ resource: 'photos/2026/may/', permissions: ['read', 'write'] }] }],
  [false, { grants: [{ resource: 'photos/2026/', permissions: ['read'] }] }],
  [false, { mayCreateBuckets: false }],
  [false, { roles: [] }],
])('retainsPermissions is %s after the change %j', (isRetained, change) => {
  expect(retainsPermissions(ANNA, { ...ANNA, ...change })).toBe(isRetained);
});
