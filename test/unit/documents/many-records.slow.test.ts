/** Listings of system records queue their reads, however many records there are. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { createAdminUser } from '../../../src/iam/access/principal.ts';
import { BUCKET_PREFIX, KEY_PREFIX, KMS_KEY_PREFIX, USER_PREFIX } from '../../../src/documents/reserved-names.ts';
import { Identities } from '../../../src/iam/identity/identities.ts';
import { SimRandom } from '../../simulation/harness/sim-random.ts';
import { scaled } from '../../support/long-run.ts';
import { silentLog } from '../../support/silent-log.ts';
import { StoreFixture } from '../../support/store-fixture.ts';
import { createTestEncryption } from '../../support/test-encryption.ts';

const COUNT = scaled(2_500, 20_000);
const MAX_READS_IN_FLIGHT = 32;

test.each([
  ['buckets', BUCKET_PREFIX],
  ['users', USER_PREFIX],
  ['access keys', KEY_PREFIX],
  ['KMS keys', KMS_KEY_PREFIX],
] as const)('thousands of %s are listed with a bounded number of reads in flight', async (kind, prefix) => {
  const { registers, clock, node } = await StoreFixture.create();
  const { keyring, kmsKeys } = createTestEncryption(registers, { clock });
  const deps = { documents: node.documents, keyring, clock, random: new SimRandom('users'), log: silentLog };
  const identities = new Identities({ ...deps, rootKey: () => null });
  await identities.saveUser({ name: 'anna', grants: [], mayCreateBuckets: false, roles: [] }, 'create');
  await identities.createKey('anna', { credential: null, expiresMs: null });
  await kmsKeys.create('payroll');
  // Writing every record would be slow, so one is repeated under other names.
  const entry = assertDefined([...registers.entries].find(([name]) => name.startsWith(prefix))?.[1], 'record');
  for (let i = 1; i < COUNT; i++) registers.entries.set(`${prefix}name-${String(i).padStart(5, '0')}`, entry);
  const names = registers.listLiveKeys();
  registers.listLiveKeys = () => names;
  let [inFlight, peak] = [0, 0];
  registers.beforeOperation = async () => {
    peak = Math.max(peak, ++inFlight);
    await new Promise(setImmediate);
    inFlight--;
  };
  const listings = {
    buckets: () =>
      node.buckets.listFor(
        createAdminUser('anna'),
        ({ name }) => name,
        () => true,
      ),
    users: async () => (await identities.listUsers()).items,
    'access keys': async () => (await identities.listKeys()).items,
    'KMS keys': async () => (await kmsKeys.list()).items,
  };
  expect((await listings[kind]()).length).toBe(COUNT);
  expect(peak).toBeLessThanOrEqual(MAX_READS_IN_FLIGHT);
});
