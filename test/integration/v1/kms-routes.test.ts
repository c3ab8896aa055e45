import { afterAll, expect, test } from '@jest/globals';
import { S3Gateway } from '../../support/s3-gateway.ts';
import { listOperations, toPath } from '../../support/operations.ts';

const gateway = await S3Gateway.start();
afterAll(() => gateway.stop());

test('every KMS key route requires the admin role', async () => {
  const { id, secret } = await gateway.addUser('anna');
  await gateway.identities.saveUser(
    { name: 'anna', grants: [], mayCreateBuckets: true, roles: ['viewer', 'operator'] },
    'any',
  );
  const operations = listOperations('gateway').filter(({ path }) => path.includes('/v1/kms/'));
  expect(operations.length).toBeGreaterThan(4);
  for (const operation of operations) {
    const { method, route } = operation;
    for (const init of [{}, { key: `${id}:${secret}` }]) {
      const { status } = await gateway.sendWithToken(method, toPath(operation, 'payroll'), init);
      expect([route, status]).toEqual([route, 401]);
    }
  }
});
