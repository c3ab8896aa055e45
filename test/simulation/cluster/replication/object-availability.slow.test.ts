/** With two of six nodes down, a request needs only the quorum of its own key. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { createAdminUser } from '../../../../src/iam/access/principal.ts';
import { DEFAULT_KMS_KEY_ID } from '../../../../src/model/encryption/kms-keys.ts';
import { Identities } from '../../../../src/iam/identity/identities.ts';
import { createJobsOptions } from '../../../../src/model/jobs/jobs.ts';
import { ObjectModel } from '../../../../src/model/object-model.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { BUCKET, buildPut, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import { SIM_METER } from '../../harness/sim-meter.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes } from '../run-scenario.ts';
import { trustLocalClock } from '../../harness/trust-local-clock.ts';

const CREDENTIAL = { id: 'anna-key', secret: 'secret-of-anna' };
const PART_NUMBERS = Array.from({ length: 10 }, (_, i) => i + 1);
/** An import has no minimum part size. */
const IMPORTED = { versionId: 'null', modifiedMs: 1_000_000, etag: 'imported-10' } as const;

/** Returns the services of a gateway whose caches are empty, as after a restart. */
function createGateway(scenario: Scenario, node: SimNode): { model: ObjectModel; identities: Identities } {
  const { objects: registers, localReplica } = scenario.getInstance(node).service as DhtNode;
  const { clock, random } = scenario.sim;
  const { ciphers, keyring } = createTestEncryption(registers, { clock, random });
  const deps = { clock, random, registers, localReplica, ciphers, log: silentLog, meter: SIM_METER };
  const model = new ObjectModel(
    { ...deps, clusterTime: trustLocalClock(deps.clock), scope: createTestScope(deps.clock) },
    createJobsOptions(),
  );
  return { model, identities: new Identities({ ...deps, documents: model.documents, keyring, rootKey: () => null }) };
}

async function get({ reader, authorizer, buckets }: ObjectModel, key: string): Promise<string | null> {
  const request = { principal: createAdminUser('anna'), action: 's3:GetObject', conditionValues: () => [] } as const;
  const authz = assertDefined(await authorizer.authorize(request, await buckets.get(BUCKET), key), 'authorization');
  const options = { wantBody: true, versionId: null, customerKey: null } as const;
  const found = await reader.get(authz, options);
  if (found.kind === 'absent') return null;
  return String(await readAllBytes(found.open({ offset: 0, length: found.version.content.size })));
}

async function putAndGet(model: ObjectModel, key: string): Promise<string | null> {
  await model.objects.put(authorizeOwner(BUCKET, key), buildPut('single'));
  return await get(model, key);
}

async function uploadAndGet(model: ObjectModel, key: string): Promise<string | null> {
  const authz = authorizeOwner(BUCKET, key);
  const upload = await model.uploads.create(authz, { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
  for (const number of PART_NUMBERS) {
    const body = { data: Buffer.from(String(number)), checksumAlgorithm: null };
    await model.uploads.putPart(upload, number, { body, customerKey: null });
  }
  const parts = PART_NUMBERS.map((number) => ({ number, etag: null, checksum: null }));
  await model.uploads.complete(authz, upload.id, { parts, imported: IMPORTED });
  return await get(model, key);
}

/** Returns one key for each replica set. Each node has one token, so there are six. */
function findKeys(scenario: Scenario, node: SimNode): { key: string; replicas: readonly string[] }[] {
  const keys = new Map<string, { key: string; replicas: readonly string[] }>();
  for (let i = 0; keys.size < 6; i++) {
    const replicas = scenario.findReplicas(`${BUCKET}/key${i}`, node);
    keys.set(replicas.toSorted().join(), { key: `key${i}`, replicas });
  }
  return [...keys.values()];
}

test('over all pairs of six nodes, every key with a quorum is served, which is four in five', async () => {
  let servedCount = 0;
  await runOnNodes(6, async (scenario, nodes) => {
    const firstNode = assertDefined(nodes[0], 'a node');
    const admin = createGateway(scenario, firstNode);
    await admin.identities.saveUser({ name: 'anna', grants: [], mayCreateBuckets: true, roles: [] }, 'create');
    await admin.identities.createKey('anna', { credential: CREDENTIAL, expiresMs: null });
    const encryption = { kind: 'sse-kms', keyId: DEFAULT_KMS_KEY_ID } as const;
    await admin.model.buckets.create(BUCKET, { owner: 'anna', encryption }, false);
    const keys = findKeys(scenario, firstNode);
    for (const down of nodes.flatMap((first, i) => nodes.slice(i + 1).map((second) => [first, second]))) {
      for (const node of down) node.crash();
      const up = nodes.find((node) => !down.includes(node));
      const { model, identities } = createGateway(scenario, assertDefined(up, 'a live node'));
      expect((await identities.findKey(CREDENTIAL.id))?.user.name).toBe('anna');
      const available = keys.filter(({ replicas }) => !down.every(({ name }) => replicas.includes(name)));
      const check = async ({ key }: { key: string }): Promise<void> => {
        expect(await putAndGet(model, key)).toBe('single');
        expect(await uploadAndGet(model, key)).toBe(PART_NUMBERS.join(''));
        servedCount++;
      };
      await Promise.all(available.map(check));
      for (const node of down) node.start();
      await scenario.waitUntilQuiescent();
    }
  });
  expect(servedCount / (15 * 6)).toBe(4 / 5);
}, 120_000);
