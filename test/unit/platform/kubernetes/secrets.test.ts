import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { ClusterAgreement, type SuppliedEntries } from '../../../../src/platform/kubernetes/cluster-agreement.ts';
import { KubernetesApi } from '../../../../src/platform/kubernetes/kubernetes-api.ts';
import { KubernetesClusterInfo } from '../../../../src/platform/kubernetes/kubernetes-cluster-info.ts';
import { KubernetesDeclarationSource } from '../../../../src/platform/kubernetes/kubernetes-declaration-source.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { MockApi } from '../../../support/mock-kubernetes-api.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestScope } from '../../../support/test-scope.ts';

const NAMES = { namespace: 'store', statefulSet: 'dht', secret: 'dht-cluster' };

let api: MockApi;
let client: KubernetesApi;

const readEntry = (name: string): string => Buffer.from(api.secret.data?.[name] ?? '', 'base64').toString();

function createAgreement(supplied: SuppliedEntries = {}): ClusterAgreement {
  const deps = { scope: createTestScope(new NodeClock()), random: new NodeRandom(), log: silentLog };
  const info = new KubernetesClusterInfo(client, NAMES);
  return new ClusterAgreement({ ...deps, info, readSupplied: () => Promise.resolve(supplied) });
}

beforeEach(async () => {
  api = await MockApi.start();
  client = await KubernetesApi.load({ clock: new NodeClock(), meter: new RecordingMeter() }, 30_000, (config) => {
    config.loadFromClusterAndUser({ name: 'mock', server: api.url, skipTLSVerify: true }, { name: 'node' });
  });
});
afterEach(() => api.stop());

test('the two parts of the root key are added to an existing Secret, and follow a rotation', async () => {
  api.updateSecret({ rootKey: 'admin:with:colon', clusterId: 'c', statefulSetUid: 'u1' });
  await createAgreement().recordMember('c', 'u1');
  expect([readEntry('rootAccessKey'), readEntry('rootSecretKey')]).toEqual(['admin', 'with:colon']);
  api.updateSecret({ rootKey: '' });
  expect(await createAgreement().ensureRootKey()).toBe(`root:${readEntry('rootSecretKey')}`);
  expect(readEntry('rootAccessKey')).toBe('root');
});

test("MinIO's root key replaces the stored one only until a cluster runs with it", async () => {
  api.updateSecret({ rootKey: 'root:generated' });
  expect(await createAgreement().adoptRootKey('admin:first')).toBe('admin:first');
  await createAgreement().recordMember('c', 'u1');
  expect(await createAgreement().adoptRootKey('admin:regenerated')).toBe('admin:first');
  expect([readEntry('rootAccessKey'), readEntry('rootSecretKey')]).toEqual(['admin', 'first']);
});

describe('a supplied Secret that release 0.5.0 has filled', () => {
  const SUPPLIED = { clusterId: 'first', statefulSetUid: 'u1', rootKey: 'root:supplied-secret' };

  test.each([null, 403])('still prevents a split brain (API error: %s)', async (fault) => {
    api.fault = fault;
    expect(await createAgreement(SUPPLIED).claimBootstrap('second', 'u1')).toMatchObject({ kind: 'denied' });
    expect(await createAgreement(SUPPLIED).recordMember('second', 'u1')).toBe('first');
  });

  test('can lose its entries once a node has started', async () => {
    api.updateSecret({ rootKey: 'root:left-by-an-earlier-release' });
    await createAgreement(SUPPLIED).recordMember('first', 'u1');
    expect(await createAgreement().ensureRootKey()).toBe(SUPPLIED.rootKey);
    expect(await createAgreement().recordMember('second', 'u1')).toBe('first');
  });

  test('does not undo a rotation of the root key when a running node records its new owner', async () => {
    api.updateSecret({ ...SUPPLIED, rootKey: 'root:rotated' });
    await createAgreement(SUPPLIED).recordOwner('first', 'u2');
    expect([readEntry('statefulSetUid'), readEntry('rootKey')]).toEqual(['u2', 'root:rotated']);
  });

  test('does not prevent a reinstall on new volumes', async () => {
    api.statefulSet = { metadata: { uid: 'u2', creationTimestamp: '2026-01-01T00:00:00Z' }, spec: { replicas: 3 } };
    expect(await createAgreement(SUPPLIED).claimBootstrap('second', 'u2')).toEqual({ kind: 'authorized' });
    expect(await createAgreement(SUPPLIED).recordMember('second', 'u2')).toBe('second');
  });

  test('is checked for unmigrated tokens', async () => {
    await expect(createAgreement({ tokens: 'a:b' }).ensureRootKey()).rejects.toThrow('gateway tokens');
  });
});

describe('the source of declarations', () => {
  const createSource = () => new KubernetesDeclarationSource(client, new NodeRandom(), NAMES);

  test('tells a missing checksum from an unreadable one', async () => {
    expect(await createSource().readChecksum()).toBeNull();
    api.statefulSet = { metadata: { annotations: { 'dht/declaration-checksum': 'abc' } } };
    expect(await createSource().readChecksum()).toBe('abc');
    api.statefulSet = null;
    await expect(createSource().readChecksum()).rejects.toThrow('404');
  });

  test('gives concurrent nodes the same secret key', async () => {
    api.updateSecret({ AWS_ACCESS_KEY_ID: 'app' });
    const keys = await Promise.all([1, 2, 3].map(() => createSource().ensureSecretKey(NAMES.secret, 'app')));
    expect([...new Set(keys)]).toEqual([readEntry('AWS_SECRET_ACCESS_KEY')]);
    expect(keys[0]).toMatch(/^[0-9a-f]{40}$/);
  });

  test('does not pass a secret key on to another access key', async () => {
    const keys = new Set<string>();
    for (const accessKey of ['leaked', 'fresh', 'fresh']) {
      api.updateSecret({ AWS_ACCESS_KEY_ID: accessKey });
      keys.add(await createSource().ensureSecretKey(NAMES.secret, accessKey));
    }
    expect(keys.size).toBe(2);
  });

  test('keeps a secret key that it did not generate', async () => {
    api.updateSecret({ AWS_ACCESS_KEY_ID: 'app', AWS_SECRET_ACCESS_KEY: 'supplied-secret' });
    expect(await createSource().ensureSecretKey(NAMES.secret, 'app')).toBe('supplied-secret');
  });

  test('leaves a Secret alone that was not created for the key', async () => {
    await expect(createSource().ensureSecretKey(NAMES.secret, 'app')).rejects.toThrow('is not app');
    expect(api.secret.data).toBeUndefined();
  });
});
