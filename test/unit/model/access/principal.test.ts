import { expect, test } from '@jest/globals';
import { retainsPermissions, type User } from '../../../../src/model/access/principal.ts';

const ANNA: User = {
  kind: 'user',
  name: 'anna',
  id: 'first',
  grants: [{ resource: 'photos/2026/', rights: ['read', 'write'] }],
  mayCreateBuckets: true,
  roles: ['see'],
};

test.each<[boolean, Partial<User>]>([
  [true, {}],
  [true, { grants: [{ resource: 'photos/', rights: ['read', 'write'] }] }],
  [true, { grants: [], roles: ['own'] }],
  [false, { id: 'second' }],
  [false, { grants: [{ resource: 'photos/2026/may/', rights: ['read', 'write'] }] }],
  [false, { grants: [{ resource: 'photos/2026/', rights: ['read'] }] }],
  [false, { mayCreateBuckets: false }],
  [false, { roles: [] }],
])('retainsPermissions is %s after the change %j', (isRetained, change) => {
  expect(retainsPermissions(ANNA, { ...ANNA, ...change })).toBe(isRetained);
});
