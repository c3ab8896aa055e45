/** The object model on full nodes: which requests a node failure affects, and many writers on one key. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import { Identities } from '../../../../src/iam/identity/identities.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { BUCKET, buildPut, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';

const PART_NUMBERS = Array.from({ length: 10 }, (_, i) => i + 1);
const WRITERS = 64;
const FAILURE_DETECTION_MS = 10_000;

/** Builds the layers above a node's registers, with empty caches and without background jobs. */
function connect(scenario: Scenario, node: SimNode): { model: ObjectModel; identities: Identities } {
  const registers = scenario.getInstance(node).service.objects;
  const ports = { clock: scenario.sim.clock, random: scenario.sim.random.fork(`model of ${node.name}`) };
  const { ciphers, keyring } = createTestEncryption(registers, ports);
  const model = createTestObjectStore(new MemoryObjects(), node.name, ports.clock, { registers, ciphers });
  const { documents } = model;
  return { model, identities: new Identities({ ...ports, documents, keyring, log: silentLog, rootKey: () => null }) };
}

async function read({ reader, buckets }: ObjectModel, key: string): Promise<string | null> {
  const authz = Object.assign(authorizeOwner(BUCKET, key), { bucketId: (await buckets.get(BUCKET)).id });
  const options = { wantBody: true, versionId: null, customerKey: null } as const;
  const found = await reader.get(authz, options);
  if (found.kind === 'absent') return null;
  return String(await readAllBytes(found.open({ offset: 0, length: found.version.content.size })));
}

async function uploadTenParts({ uploads }: ObjectModel, key: string): Promise<void> {
  const authz = authorizeOwner(BUCKET, key);
  const upload = await uploads.create(authz, { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
  const { body } = buildPut('p');
  await Promise.all(PART_NUMBERS.map((number) => uploads.putPart(upload, number, { body, customerKey: null })));
  // An import has no minimum part size.
  const imported = { versionId: 'imported', modifiedMs: 0, etag: 'etag-10' };
  const parts = PART_NUMBERS.map((number) => ({ number, etag: null, checksum: null }));
  await uploads.complete(authz, upload.id, { parts, imported });
}

/** Returns the bodies that are read back after a PUT and after a multipart upload, or null if a request fails. */
async function writeAndRead(model: ObjectModel, key: string): Promise<(string | null)[] | null> {
  try {
    await model.objects.put(authorizeOwner(BUCKET, key), buildPut('put'));
    const first = await read(model, key);
    await uploadTenParts(model, key);
    return [first, await read(model, key)];
  } catch (error) {
    if (error instanceof DhtError) return null;
    throw error;
  }
}

test('with 2 of 6 nodes down, authentication works and only the keys without a quorum fail', async () => {
  await runOnNodes(6, async (scenario, nodes) => {
    const keys = Array.from({ length: 12 }, (_, i) => `key${i}`);
    const anyNode = assertDefined(nodes[0], 'a node');
    const replicas = keys.map((key) => scenario.findReplicas(`${BUCKET}/${key}`, anyNode));
    const down = replicas[0]?.slice(0, 2) ?? [];
    const before = connect(scenario, scenario.getNode(down[0]));
    await before.model.buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, true);
    await before.identities.saveUser({ name: 'anna', grants: [], mayCreateBuckets: false, roles: [] }, 'create');
    const credential = await before.identities.createKey('anna', { credential: null, expiresMs: null });
    for (const name of down) scenario.getNode(name).crash();
    await scenario.sleep(FAILURE_DETECTION_MS);

    const { model, identities } = connect(scenario, scenario.getNode(replicas[0]?.[2]));
    expect(await identities.findKey(credential.id)).toMatchObject(credential);
    const lost = replicas.map((names) => names.filter((name) => down.includes(name)).length);
    expect(lost).toEqual(expect.arrayContaining([1, 2]));
    // A token range has no quorum, so any cluster-wide listing would fail these requests.
    expect(await Promise.all(keys.map((key) => writeAndRead(model, key)))).toEqual(
      lost.map((count) => (count === 2 ? null : ['put', 'p'.repeat(10)])),
    );
  });
}, 120_000);

test.each([
  ['off', 1],
  ['enabled', WRITERS],
] as const)('64 PUTs of one key through three nodes all succeed with versioning %s', async (versioning, count) => {
  await runOnThreeNodes(async (scenario, nodes) => {
    const models = nodes.map((node) => connect(scenario, node).model);
    const getModel = (i: number): ObjectModel => assertDefined(models[i % models.length], 'a model');
    await getModel(0).buckets.create(BUCKET, { owner: 'anna', versioning }, true);
    const authz = authorizeOwner(BUCKET, 'a');
    await Promise.all(Array.from({ length: WRITERS }, (_, i) => getModel(i).objects.put(authz, buildPut(`${i}`))));
    const page = { prefix: '', delimiter: null, limit: 1000, after: null };
    const { versions } = await getModel(0).listings.listVersions(authorizeOwner(BUCKET, ''), page);
    expect(versions).toHaveLength(count);
  });
});
