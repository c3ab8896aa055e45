/** Many records of one kind make work queue, never fail. */
import pMap from 'p-map';
import { expect, test } from '@jest/globals';
import { createAdminUser } from '../../../src/iam/access/principal.ts';
import { newBucket } from '../../../src/model/buckets/bucket.ts';
import { Documents } from '../../../src/documents/documents.ts';
import { BUCKET_PREFIX, KEY_PREFIX, USER_PREFIX } from '../../../src/documents/reserved-names.ts';
import { Identities } from '../../../src/iam/identity/identities.ts';
import { DEFAULT_HTTP_CONNECTIONS } from '../../../src/config/settings.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../src/platform/runtime/secrets/node-random.ts';
import { MemoryObjects } from '../../support/memory-objects.ts';
import { createTestObjectStore } from '../../support/object-model-factory.ts';
import { silentLog } from '../../support/silent-log.ts';
import { createTestEncryption } from '../../support/test-encryption.ts';

/** More than any cache holds. */
const COUNT = 12_000;
const NAMES = Array.from({ length: COUNT }, (_, i) => `name-${String(i).padStart(5, '0')}`);
/** Each connection has at most one request in flight. */
const ALL_CONNECTIONS = { concurrency: DEFAULT_HTTP_CONNECTIONS };

test('access keys and their users resolve with a lookup in flight on every connection', async () => {
  const registers = new MemoryObjects();
  const documents = new Documents(registers);
  const { keyring } = createTestEncryption(registers);
  for (const id of NAMES) {
    const secret = await keyring.encrypt('a-secret', `\0key/${id}`);
    const key = { id, user: id, secret, createdMs: 1, expiresMs: null, lastUsedMs: Number.MAX_SAFE_INTEGER };
    await documents.write(USER_PREFIX + id, { name: id, grants: [], roles: [] }, { kind: 'none' });
    await documents.write(KEY_PREFIX + id, key, { kind: 'none' });
  }
  const ports = { clock: new NodeClock(), random: new NodeRandom(), log: silentLog };
  const identities = new Identities({ ...ports, documents, keyring, rootKey: () => null });
  expect(await pMap(NAMES, async (id) => (await identities.findKey(id))?.user.name, ALL_CONNECTIONS)).toEqual(NAMES);
});

test('a page of buckets reads only the buckets up to its end', async () => {
  const registers = new MemoryObjects();
  const { buckets, documents } = createTestObjectStore(registers);
  for (const name of NAMES.slice(0, 500))
    await documents.write(BUCKET_PREFIX + name, { ...newBucket('anna'), name }, { kind: 'none' });
  registers.takeCosts();
  const page = { prefix: 'name-00', after: 'name-00250', limit: 10 };
  const isClientWaiting = (): boolean => true;
  expect(await buckets.listFor(createAdminUser('root'), ({ name }) => name, isClientWaiting, page)).toEqual(
    NAMES.slice(251, 261),
  );
  expect(registers.takeCosts().reads).toBeLessThan(40);
});
