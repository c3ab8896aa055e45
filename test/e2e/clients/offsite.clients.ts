/** The short form of `npm run test:release -- offsite`. */
import { expect, test } from '@jest/globals';
import { OffsiteScenario } from '../offsite/scenario.ts';

test('a bucket is replicated to MinIO over TLS, and restored into a new cluster', async () => {
  const scenario = new OffsiteScenario({ target: 'minio', hasFaults: false, report: () => undefined });
  await expect(scenario.run()).resolves.toBeUndefined();
});
