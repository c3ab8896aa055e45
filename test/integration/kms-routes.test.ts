import { afterAll, expect, test } from '@jest/globals';
import { S3Gateway } from '../support/s3-gateway.ts';

const gateway = await S3Gateway.start();
afterAll(() => gateway.stop());

test('every KMS key route requires the admin role', async () => {
  const { id, secret } = await gateway.addUser('anna');
  await gateway.identities.saveUser(
    { name: 'anna', grants: [], mayCreateBuckets: true, roles: ['viewer', 'operator'] },
    'any',
  );
  const routes = gateway.routes.filter((route) => route.includes('/v1/kms/'));
  expect(routes.length).toBeGreaterThan(4);
  for (const route of routes) {
    const [method = '', path = ''] = route.split(' ');
    for (const init of [{}, { key: `${id}:${secret}` }]) {
      const { status } = await gateway.sendWithToken(method, path.replace(':name', 'payroll'), init);
      expect([route, status]).toEqual([route, 401]);
    }
  }
});
