/** Exports, imports and restores between three in-memory gateways, each with its own keyring. */
import { hash, randomBytes } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { createReplicationStatus } from '../../../src/api/admin/replication-status.ts';
import type { ConfigFileJson, ConfigImportJson } from '../../../src/common/domain/http/configuration-types.ts';
import type {
  ReplicationPageJson,
  RestorePageJson,
  RestoreStepJson,
} from '../../../src/common/domain/http/replication-types.ts';
import type { WallMs } from '../../../src/common/domain/instant.ts';
import type { HttpClientRequest, HttpClientResponse } from '../../../src/common/ports/http-client.ts';
import { ReplicationMetrics } from '../../../src/services/bucket-replication/replication-metrics.ts';
import { MAX_RANGE_BYTES } from '../../../src/services/bucket-replication/target-client.ts';
import { exportedConfigSchema, type PortableSettings } from '../../../src/maintenance/config-backup/exported-config.ts';
import { Documents } from '../../../src/documents/documents.ts';
import { KEYRING_NAME, RESYNC_PREFIX, REVOKED_TOKEN_PREFIX } from '../../../src/documents/reserved-names.ts';
import { AuthRequirement } from '../../../src/iam/identity/auth-requirement.ts';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import { deriveKey, wrap } from '../../../src/iam/identity/key-wrapping.ts';
import { Keyring } from '../../../src/iam/identity/keyring.ts';
import type { MasterKeys } from '../../../src/iam/identity/stored-keyring.ts';
import { deriveWrappingKey } from '../../../src/platform/runtime/secrets/cluster-secret.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import { NodeRandom } from '../../../src/platform/runtime/secrets/node-random.ts';
import { MemoryReplica } from '../../support/memory-replica.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { silentLog } from '../../support/silent-log.ts';

const [OLD_SECRET, NEW_SECRET] = ['the old cluster secret', 'the new cluster secret'];
const SSE = 'x-amz-server-side-encryption';
const REPLICATION =
  '<ReplicationConfiguration><Rule><Status>Enabled</Status>' +
  '<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>' +
  '<Destination><Bucket>arn:aws:s3:::offsite/copy</Bucket></Destination></Rule></ReplicationConfiguration>';
const EXPIRE_ALL = {
  id: 'all',
  isEnabled: true,
  prefix: '',
  tags: [],
  sizeAbove: null,
  sizeBelow: null,
  form: 'filter',
  hasPrefixElement: true,
  expiration: { atMs: 0 },
  noncurrent: null,
  abortUploadsDays: null,
} as const;
const http = new NodeHttpClient({ bytesMax: MAX_RANGE_BYTES });
const random = new NodeRandom();

let old: S3Gateway;
let fresh: S3Gateway;
let target: S3Gateway;
let auditLines: string[];
let intercept: (request: HttpClientRequest) => Promise<HttpClientResponse>;

function post(gateway: S3Gateway, path: string, body: object = {}, { id, secret } = ROOT_KEY): Promise<Response> {
  return gateway.sendWithToken('POST', `/v1/${path}`, { key: `${id}:${secret}`, body: JSON.stringify(body) });
}

async function call<T>(gateway: S3Gateway, path: string, body: object = {}): Promise<T> {
  const response = await post(gateway, path, body);
  if (!response.ok) throw new Error(await response.text());
  return (await response.json()) as T;
}

const exportFile = (gateway = old): Promise<ConfigFileJson> => call(gateway, 'config/export');
const restoreStep = (key: string): Promise<RestoreStepJson> => call(fresh, 'buckets/data/replication/restore', { key });

/** Returns "OUTCOME KIND NAME" for each entry except the markers. */
async function importFile(file: ConfigFileJson, dryRun = false): Promise<string[]> {
  const lines: string[] = [];
  for (let offset: number | null = 0; offset !== null;) {
    const page: ConfigImportJson = await call(fresh, 'config/import', { file, secrets: [OLD_SECRET], dryRun, offset });
    lines.push(...page.entries.filter(({ kind }) => kind !== 'marker').map((e) => `${e.outcome} ${e.kind} ${e.name}`));
    offset = page.offset;
  }
  return lines;
}

async function put(gateway: S3Gateway, path: string, body: string | Buffer = '', headers = {}): Promise<void> {
  expect(await gateway.send('PUT', path, { body, headers })).toMatchObject({ status: 200 });
}

function recover(epoch: number): void {
  jest.spyOn(old.store.buckets, 'getRecoveryEpoch').mockReturnValue(epoch);
}

async function replicate(gateway: S3Gateway): Promise<void> {
  await gateway.replication.resync.runIfDue('data');
  expect(await gateway.store.jobs.runDueWork()).toBe(0);
}

async function verifyDeep(gateway: S3Gateway): Promise<string[]> {
  const differences: string[] = [];
  let cursor: string | null = null;
  do {
    const page: ReplicationPageJson = await call(gateway, 'buckets/data/replication/verify', { cursor, deep: true });
    differences.push(...page.differences.map(({ kind, key }) => `${kind} ${key}`));
    cursor = page.cursor;
  } while (cursor !== null);
  return differences;
}

async function restoreAll(): Promise<void> {
  const { missing } = await call<RestorePageJson>(fresh, 'buckets/data/replication/missing');
  for (const { key } of missing) while ((await restoreStep(key)).outcome === 'partial');
}

async function replicateAndImport(): Promise<void> {
  await replicate(old);
  await importFile(await exportFile());
}

/** Writes the key "new", and tries to deliver it until it counts as a gap. */
async function deliverToFullTarget(isRejected: (request: HttpClientRequest) => boolean): Promise<void> {
  const forward = intercept;
  const rejection = { status: 507, headers: new Map(), body: Buffer.alloc(0) };
  intercept = (request) =>
    request.method === 'PUT' && isRejected(request) ? Promise.resolve(rejection) : forward(request);
  await put(old, '/data/new', 'new');
  for (let attempt = 0; attempt < 3; attempt++) expect(await old.store.jobs.runDueWork()).toBe(1);
  intercept = forward;
}

async function readBytes(gateway: S3Gateway, path: string): Promise<Buffer> {
  const key = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
  return Buffer.from(await (await gateway.sendWithToken('GET', `/v1/objects${path}`, { key })).arrayBuffer());
}

beforeEach(async () => {
  intercept = (request) => http.send(request);
  const client = { send: (request: HttpClientRequest) => intercept(request) };
  auditLines = [];
  [old, fresh, target] = await Promise.all([
    S3Gateway.start(client, OLD_SECRET, (line) => auditLines.push(line)),
    S3Gateway.start(client, NEW_SECRET, (line) => auditLines.push(line)),
    S3Gateway.start(),
  ]);
  await fresh.keyring.derive('encrypt');
  await put(old, '/data');
  await put(target, '/copy');
  await old.replication.targets.add(
    'offsite',
    { endpoint: `http://${target.host}`, region: 'a', key: ROOT_KEY },
    false,
  );
  await put(old, '/data?replication', REPLICATION);
});
afterEach(() => Promise.all([old.stop(), fresh.stop(), target.stop()]));

describe('configuration export and import', () => {
  test('carries every bucket setting, users and keys to a cluster with another keyring, once', async () => {
    const credential = await old.addUser('anna', [{ resource: 'data/', permissions: ['read'] }]);
    const owner = (await old.identities.readUser('anna'))?.id ?? '';
    await old.kmsKeys.create('vault');
    await old.kmsKeys.rotate('vault');
    const block = {
      blockPublicAcls: true,
      ignorePublicAcls: false,
      blockPublicPolicy: true,
      restrictPublicBuckets: false,
    };
    const settings: Required<PortableSettings> = {
      owner,
      acl: [{ grantee: { user: owner }, permission: 'READ' }],
      ownership: 'BucketOwnerPreferred',
      location: 'eu-west-1',
      versioning: 'enabled',
      policy:
        '{"Statement":[{"Effect":"Allow","Principal":{"AWS":"anna"},"Action":"s3:*","Resource":"arn:aws:s3:::full"}]}',
      writtenPolicy: { text: '{}', digest: 'digest' },
      policyPrincipalIds: [['anna', owner]],
      leadingSlash: 'dropped',
      hasDroppedSlash: true,
      publicAccessBlock: block,
      cors: [{ id: null, origins: ['*'], methods: ['GET'], headers: [], exposedHeaders: [], maxAgeSeconds: 1 }],
      sandboxExemptHosts: ['s3.example.com'],
      website: { indexSuffix: 'index.html', errorKey: null, rules: [] },
      lifecycle: [EXPIRE_ALL],
      transitionMinimumSize: 'varies_by_storage_class',
      tags: [['a', 'b']],
      objectLock: { default: { mode: 'GOVERNANCE', unit: 'Days', count: 1 } },
      encryption: { kind: 'sse-kms', keyId: 'vault', isBucketKeyEnabled: true },
      quota: { bytes: 100, objects: null },
      notifications: [],
      replication: null,
      declared: { settings: ['quota'], createdIn: 3 },
    };
    await old.store.buckets.create('full', settings, false);
    await put(fresh, '/own');
    await put(fresh, '/own/a', 'kept', { [SSE]: 'AES256' });
    const file = await exportFile();
    const readable = JSON.stringify(file) + Buffer.from(file.payload, 'base64').toString();
    for (const text of [credential.secret, ROOT_KEY.secret, 'anna']) expect(readable).not.toContain(text);

    const before = new Map(fresh.registers.entries);
    const preview = await importFile(file, true);
    expect(fresh.registers.entries).toEqual(before);
    expect(await importFile(file)).toEqual(preview);
    expect(preview.filter((line) => !line.startsWith('created'))).toEqual([]);
    expect(await importFile(file)).toEqual(preview.map((line) => line.replace('created', 'unchanged')));
    expect(await fresh.store.buckets.find('full')).toMatchObject(settings);
    expect((await fresh.send('GET', '/full', { credential })).status).toBe(200);
    expect(await fresh.kmsKeys.getMaterial('vault', 1)).toEqual(await old.kmsKeys.getMaterial('vault', 1));
    expect((await fresh.send('GET', '/own/a')).text).toBe('kept');
    expect(await restartKeyring(fresh, NEW_SECRET).derive('decrypt')).toEqual(await fresh.keyring.derive('decrypt'));
  });

  test('a bucket of release 0.4.0 is exported as literal', async () => {
    await put(old, '/plain');
    await old.store.buckets.update('plain', () => ({ leadingSlash: undefined }) as object);
    await importFile(await exportFile());
    expect(await fresh.store.buckets.find('plain')).toMatchObject({ leadingSlash: 'literal' });
  });

  test('a wrong secret, an edited file and an unknown setting are rejected before anything changes', async () => {
    const file = await exportFile();
    const masterKey = old.keyring.unwrapExported(file.keyring, [])?.[0].key ?? Buffer.alloc(0);
    const users = [{ name: 'bob', grants: [], mayCreateBuckets: false, roles: [] }];
    const empty = { formerMasterKeys: [], markers: [], accessKeys: [], kmsKeys: [], targets: [], buckets: [] };
    const forge = (change: object): ConfigFileJson => {
      const plaintext = gzipSync(JSON.stringify({ ...empty, users, revokedRootKeys: null, ...change }));
      return { ...file, payload: wrap(deriveKey(masterKey, 'configuration file'), plaintext, file.exported, random) };
    };
    const before = new Map(fresh.registers.entries);
    await expect(call(fresh, 'config/import', { file, secrets: ['other'] })).rejects.toThrow('Wrong secret');
    await expect(importFile({ ...file, payload: file.payload.slice(8) })).rejects.toThrow('corrupt');
    await expect(call(fresh, 'config/import', { file: { ...file, version: 2 } })).rejects.toThrow('file.version');
    await expect(importFile(forge({ buckets: [{ name: 'abc', settings: { a: 1 } }] }))).rejects.toThrow('buckets[0]');
    await expect(importFile(forge({ markers: [{ name: KEYRING_NAME, value: {} }] }))).rejects.toThrow('markers[0]');
    await expect(importFile(forge({ users: [{ ...users[0], name: 'a/b' }] }))).rejects.toThrow('users[0].name');
    const accessKeys = [{ id: 'a/b', user: 'bob', secret: 'a-long-secret', createdMs: 0, expiresMs: null }];
    await expect(importFile(forge({ accessKeys }))).rejects.toThrow('accessKeys[0].id');
    const valid = { name: 'a', endpoint: 'http://a', region: 'a', accessKey: 'a', secret: 'a' };
    for (const field of Object.keys(valid).filter((name) => name !== 'secret'))
      await expect(importFile(forge({ targets: [{ ...valid, [field]: 'http://a:b@c/d' }] }))).rejects.toThrow(
        `targets[0].${field}`,
      );
    expect(fresh.registers.entries).toEqual(before);
  });

  test('imports more entries than fit a page, and parses the file once', async () => {
    for (let i = 0; i < 260; i++)
      await old.identities.saveUser({ name: `u${i}`, grants: [], mayCreateBuckets: false, roles: [] }, 'create');
    const file = await exportFile();
    const parse = jest.spyOn(exportedConfigSchema, 'safeParse');
    await call(fresh, 'config/import', { file, secrets: [OLD_SECRET], dryRun: true });
    await expect(call(fresh, 'config/import', { file, offset: 500 })).rejects.toThrow('Wrong secret');
    await expect(importFile({ ...file, payload: file.payload.slice(8) })).rejects.toThrow('corrupt');
    const lines = await importFile(file);
    expect(parse).toHaveBeenCalledTimes(1);
    parse.mockRestore();
    expect(lines.filter((line) => line.startsWith('created user'))).toHaveLength(260);
    expect(lines).toHaveLength(263);
  });

  test('reports conflicts, and gives no keys to another user of the same name', async () => {
    await old.addUser('anna');
    await fresh.identities.saveUser({ name: 'anna', grants: [], mayCreateBuckets: false, roles: ['admin'] }, 'create');
    await Promise.all([old.kmsKeys.create('vault'), fresh.kmsKeys.create('vault'), put(fresh, '/data')]);
    const material = await fresh.kmsKeys.getMaterial('vault', null);
    expect((await importFile(await exportFile())).filter((line) => line.startsWith('conflict'))).toEqual(
      ['user anna', 'kms-key vault', 'bucket data', 'access-key anna-key'].map((entry) => `conflict ${entry}`),
    );
    expect(await fresh.identities.readKey('anna-key')).toBeNull();
    expect(await fresh.kmsKeys.getMaterial('vault', null)).toEqual(material);
  });

  test.each(['importing', 'exporting'])('what the %s cluster has deleted stays deleted', async (side) => {
    for (const name of ['anna', 'bob']) await old.addUser(name);
    const file = await exportFile();
    if (side === 'importing') await importFile(file);
    const { identities } = side === 'importing' ? fresh : old;
    await identities.deleteKey('anna-key');
    await identities.deleteUser('bob');
    if (side === 'exporting') await importFile(await exportFile());
    const revoked = (await importFile(file)).filter((line) => line.startsWith('revoked'));
    expect(revoked).toEqual(['revoked user bob', 'revoked access-key anna-key', 'revoked access-key bob-key']);
    expect((await fresh.identities.listKeys()).items).toEqual([]);
  });

  test('a key whose ID was used again after a deletion is imported', async () => {
    const credential = await old.addUser('anna');
    await old.identities.deleteKey(credential.id);
    await old.identities.createKey('anna', { credential, expiresMs: null });
    expect(await importFile(await exportFile())).toContain('created access-key anna-key');
  });

  test('a revoked root key cannot return, but an import does not revoke the current one', async () => {
    const [first, second, third] = ['1', '2', '3'].map((n) => ({ id: 'root', secret: `secret-${n}` })) as [
      Credential,
      Credential,
      Credential,
    ];
    const start = async ({ registers }: S3Gateway, rootKey: Credential): Promise<boolean> => {
      const deps = { documents: new Documents(registers), localReplica: new MemoryReplica(registers), rootKey };
      const requirement = new AuthRequirement({ ...deps, clock: new NodeClock(), random, log: silentLog });
      await requirement.enable(null);
      return !(await requirement.isRevoked(rootKey, 'current'));
    };
    for (const key of [first, second, third]) await start(old, key);
    await start(fresh, second);
    await importFile(await exportFile());
    expect([await start(fresh, first), await start(fresh, second)]).toEqual([false, true]);
  });

  test('a missing keyring is replaced only by the master key of the stored secrets', async () => {
    await old.addUser('anna');
    const [own, foreign] = (await Promise.all(
      [old, fresh].map(async (gateway) => gateway.keyring.unwrapExported((await exportFile(gateway)).keyring, [])),
    )) as [MasterKeys, MasterKeys];
    await old.store.documents.remove(KEYRING_NAME, { kind: 'none' });
    const sample = await old.identities.sampleSecret();
    await expect(restartKeyring(old, OLD_SECRET).importMasterKeys(foreign, sample)).rejects.toThrow(
      'keyring is missing',
    );
    await restartKeyring(old, OLD_SECRET).importMasterKeys(own, sample);
    expect(await restartKeyring(old, OLD_SECRET).derive('decrypt')).toEqual(await old.keyring.derive('decrypt'));
  });

  test('every route needs the admin role', async () => {
    const credential = await old.addUser('anna', [{ resource: '', permissions: ['read', 'write'] }], true);
    const actions = ['missing', 'restore', 'resume'].map((action) => `buckets/data/replication/${action}`);
    for (const path of ['config/export', 'config/import', ...actions])
      expect((await post(old, path, {}, credential)).status).toBe(401);
  });
});

describe('restore', () => {
  test('brings back bytes, headers, tags and encryption, and replication resumes', async () => {
    await old.kmsKeys.create('vault');
    const objects = {
      'a%20b/%C3%A4%2B%25': {
        'content-type': 'text/x',
        'cache-control': 'no-store',
        'x-amz-meta-a': '=?UTF-8?B?YQ==?=',
      },
      tagged: { 'x-amz-tagging': 'a%20b=c%2Bd', 'x-amz-website-redirect-location': '/a' },
      s3: { [SSE]: 'AES256' },
      kms: { [SSE]: 'aws:kms', [`${SSE}-aws-kms-key-id`]: 'vault' },
    };
    for (const [key, headers] of Object.entries(objects)) await put(old, `/data/${key}`, key, headers);
    await put(old, '/data/empty');
    const init = { key: `${ROOT_KEY.id}:${ROOT_KEY.secret}`, body: 'a', headers: { 'x-dht-meta-name': 'caf\xe9' } };
    await old.sendWithToken('PUT', '/v1/objects/data/latin1', init);
    const utf8 = Buffer.from('Büro 写真').toString('latin1');
    const text = {
      'x-amz-meta-a': utf8,
      'content-disposition': `inline; filename="${utf8}"`,
      'x-amz-tagging': `a=${utf8}`,
    };
    await old.sendWithToken('PUT', '/data/utf8', { ...init, headers: text });
    await put(old, '/data/spoofed', '', { 'x-amz-meta-dht-kms-key': 'missing' });
    await replicateAndImport();
    await restoreAll();
    const describeObject = async (gateway: S3Gateway, key: string): Promise<unknown> => {
      const { text, headers } = await gateway.send('GET', `/data/${key}`);
      const kept = Object.entries(headers).filter(
        ([name]) => !/date|modified|etag|request-id|id-2|checksum|replication-status/.test(name),
      );
      return [text, Object.fromEntries(kept), (await gateway.send('GET', `/data/${key}?tagging`)).text];
    };
    for (const key of [...Object.keys(objects), 'empty', 'latin1', 'utf8'])
      expect(await describeObject(fresh, key)).toEqual(await describeObject(old, key));
    expect((await post(fresh, 'buckets/data/replication/resume')).status).toBe(204);
    await replicate(fresh);
    await fresh.send('DELETE', '/data/s3');
    await replicate(fresh);
    expect(await verifyDeep(fresh)).toEqual([]);
  });

  test('imported replication and lifecycle rules have no effect until they are resumed', async () => {
    await put(old, '/data/a', 'backup');
    await old.store.buckets.update('data', () => ({ lifecycle: [EXPIRE_ALL] }));
    await replicateAndImport();
    await put(fresh, '/data/a', 'early write');
    // A deployment tool may apply the configuration again at any time.
    await put(fresh, '/data?replication', REPLICATION);
    await fresh.replication.resync.runIfDue('data');
    await fresh.store.jobs.runScan();
    expect(await fresh.store.jobs.runDueWork()).toBe(1);
    expect((await target.send('GET', '/copy/a')).text).toBe('backup');
    expect((await fresh.send('GET', '/data/a')).text).toBe('early write');
    await post(fresh, 'buckets/data/replication/resume');
    await replicate(fresh);
    expect((await target.send('GET', '/copy/a')).text).toBe('early write');
    await fresh.store.jobs.runScan();
    expect((await fresh.send('GET', '/data/a')).status).toBe(404);
  });

  test('an imported hold counts as a failure, and stays if the destination is unusable', async () => {
    await replicateAndImport();
    const recordProblem = jest.spyOn(ReplicationMetrics.prototype, 'recordProblem');
    await fresh.replication.resync.runIfDue('data');
    expect(recordProblem).toHaveBeenCalledWith('failed', 'data', expect.stringContaining('is held'));
    recordProblem.mockRestore();
    await target.send('DELETE', '/copy');
    await expect(fresh.replication.resume('data')).rejects.toThrow('cannot be used');
    expect(await fresh.store.buckets.findUncached('data')).toMatchObject({ replicationHold: 'held' });
  });

  test('a verification during the hold writes no report', async () => {
    await replicateAndImport();
    await put(fresh, '/data/a');
    const forbidden = { status: 403, headers: new Map(), body: Buffer.alloc(0) };
    intercept = (request) => (request.url.endsWith('/copy/a') ? Promise.resolve(forbidden) : http.send(request));
    expect(await verifyDeep(fresh)).toEqual(['unreadable a']);
    expect((await target.send('GET', '/copy?list-type=2')).text).not.toContain('.dht-gaps-');
  });

  test('a resume keeps a copy that the old cluster wrote after the key was restored', async () => {
    await put(old, '/data/a', 'restored');
    await replicateAndImport();
    await restoreAll();
    old.registers.nowMs += 1000;
    await put(old, '/data/a', 'newer');
    await replicate(old);
    await fresh.replication.resume('data');
    await replicate(fresh);
    expect((await target.send('GET', '/copy/a')).text).toBe('newer');
    expect(await verifyDeep(fresh)).toEqual(['outdated a']);
  });

  test("a node with a slow clock keeps the old cluster's newer copy", async () => {
    await put(old, '/data/a', 'restored');
    await replicateAndImport();
    await restoreAll();
    old.registers.nowMs = Date.now() + 3_600_000;
    await put(old, '/data/a', 'newer');
    await replicate(old);
    fresh.store.clusterTime.getTimestamp = () => old.registers.nowMs as WallMs;
    await fresh.replication.resume('data');
    await replicate(fresh);
    expect((await target.send('GET', '/copy/a')).text).toBe('newer');
  });

  test('an old cluster that comes back keeps the copies that its replacement wrote', async () => {
    await put(old, '/data/a', 'stale');
    await replicateAndImport();
    fresh.registers.nowMs += 1000;
    await put(fresh, '/data/a', 'newer');
    await fresh.replication.resume('data');
    await replicate(fresh);
    await old.replication.resync.register('data');
    await replicate(old);
    expect((await target.send('GET', '/copy/a')).text).toBe('newer');
  });

  test('a key that is deleted during the hold is not restored again', async () => {
    await put(old, '/data/a');
    await replicateAndImport();
    await restoreAll();
    await fresh.send('DELETE', '/data/a');
    await fresh.store.jobs.runDueWork();
    expect(await restoreStep('a')).toMatchObject({ outcome: 'kept' });
  });

  test.each([1, 2 ** 23 + 1])(
    'a write during the download of %d bytes wins, and so does a delete marker',
    async (size) => {
      await old.store.buckets.update('data', () => ({ versioning: 'enabled' }));
      await put(old, '/data/a', Buffer.alloc(size));
      await put(old, '/data/deleted');
      await replicateAndImport();
      await fresh.send('DELETE', '/data/deleted');
      expect(await call(fresh, 'buckets/data/replication/missing')).toMatchObject({ missing: [{ key: 'a' }], kept: 1 });
      intercept = async (request) => {
        if (request.headers['range']?.endsWith(`-${size - 1}`) === true) await put(fresh, '/data/a', 'newer');
        return await http.send(request);
      };
      await restoreAll();
      expect((await fresh.send('GET', '/data/a')).text).toBe('newer');
      expect((await fresh.send('GET', '/data?uploads')).text).not.toContain('<Upload>');
    },
  );

  test('a large object continues at its next part, but starts over if the copy has changed', async () => {
    await put(old, '/data/large', Buffer.alloc(2 ** 23 + 5), { [SSE]: 'AES256' });
    await replicateAndImport();
    expect(await restoreStep('large')).toEqual({ outcome: 'partial', bytes: 2 ** 23 });
    const bytes = randomBytes(2 ** 23 + 5);
    await put(old, '/data/large', bytes, { [SSE]: 'AES256' });
    await replicate(old);
    expect(await restoreStep('large')).toEqual({ outcome: 'partial', bytes: 2 ** 23 });
    expect(await restoreStep('large')).toEqual({ outcome: 'restored', bytes: 5 });
    expect((await readBytes(fresh, '/data/large')).equals(bytes)).toBe(true);
    expect((await fresh.send('HEAD', '/data/large')).headers[SSE]).toBe('AES256');
  });

  test.each([
    ['changes', (response: HttpClientResponse) => ({ ...response, headers: new Map([['etag', '"other"']]) })],
    ['is truncated', (response: HttpClientResponse) => ({ ...response, body: response.body.subarray(1) })],
  ])('nothing is stored if the copy %s during the download', async (_case, change) => {
    await put(old, '/data/a', 'text');
    await replicateAndImport();
    intercept = (request) =>
      http.send(request).then((response) => (request.method === 'GET' ? change(response) : response));
    await expect(restoreStep('a')).rejects.toThrow('The target cannot be read');
    expect((await fresh.send('GET', '/data/a')).status).toBe(404);
  });
});

test('a deep verification finds a changed byte, also beyond the first page of a large object', async () => {
  const size = 2 ** 25 + 3;
  for (const key of ['a', 'intact']) await put(old, `/data/${key}`, 'text');
  await put(old, '/data/b', Buffer.alloc(size));
  await replicate(old);
  intercept = async (request) => {
    const response = await http.send(request);
    const isDamaged = request.url.endsWith('/a') || request.headers['range']?.endsWith(`-${size - 1}`) === true;
    if (isDamaged) response.body.fill(1, Math.max(response.body.length - 1, 0));
    return response;
  };
  expect(await verifyDeep(old)).toEqual(['corrupt a', 'corrupt b']);
});

describe('a target that hides the keys below an object, as MinIO does', () => {
  const readStatus = (showsNames: boolean): Promise<unknown> =>
    createReplicationStatus(old.store, new NodeClock())({ showsNames, showsKeys: showsNames });
  const listMissing = (): Promise<RestorePageJson> => call(fresh, 'buckets/data/replication/missing');
  let isHiding: boolean;
  /** What a restore would have reported if the source had died at each write of an object. */
  let reportsAtWrites: (string | null)[];

  beforeEach(() => {
    isHiding = false;
    reportsAtWrites = [];
    let report: string | null = null;
    intercept = async (request) => {
      const { method, url, body } = request;
      if (url.includes('%2F%2F')) return { status: 400, headers: new Map(), body: Buffer.alloc(0) };
      const response = await http.send(request);
      if (method === 'PUT' && url.includes('.dht-gaps-')) report = Buffer.from(body ?? []).toString();
      else if (method === 'PUT') reportsAtWrites.push(report);
      isHiding ||= method === 'PUT' && url.endsWith('/copy/a');
      // Only a prefix that is longer than the hiding object's own reveals the keys below it.
      if (!isHiding || !url.includes('list-type') || url.includes('prefix=a%2Fc')) return response;
      // The folder marker "a/" stays visible.
      const text = String(response.body).replace(/<Contents><Key>a(?:\/|%2F)[^<].*?<\/Contents>/g, '');
      return { ...response, body: Buffer.from(text) };
    };
  });

  test('a verification reports each copy that is not listed', async () => {
    for (const key of ['a', 'a/', 'a/b', 'a/c/d', 'e/f', 'e/g/']) await put(old, `/data/${key}`);
    await replicate(old);
    expect(await verifyDeep(old)).toEqual(['unlisted a/b', 'unlisted a/c/d']);
  });

  test('a delete marker at the target hides keys too', async () => {
    const versioning = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
    await put(target, '/copy?versioning', versioning);
    await put(old, '/data/a');
    await replicate(old);
    await old.send('DELETE', '/data/a');
    await replicate(old);
    await put(old, '/data/a/b');
    await replicate(old);
    expect(reportsAtWrites.at(-1)).toContain('a/b');
  });

  test('a copy counts as verified only with a report, and only while no other writer adds objects', async () => {
    await put(old, '/data/b');
    await replicateAndImport();
    expect(await listMissing()).toMatchObject({ isUnverified: false, reports: [] });
    await put(target, '/copy/foreign');
    expect(await listMissing()).toMatchObject({ isUnverified: true });
    await target.send('DELETE', '/copy/foreign');
    await target.send('DELETE', `/copy/.dht-gaps-${(await old.store.buckets.get('data')).id}.json`);
    expect(await listMissing()).toMatchObject({ isUnverified: true });
  });

  test('a target that rejects every write no longer counts as verified', async () => {
    await put(target, '/copy/.dht-gaps-01.json', JSON.stringify({ count: 0, named: [] }));
    await replicateAndImport();
    await deliverToFullTarget(() => true);
    expect(await listMissing()).toMatchObject({ isUnverified: true });
    await replicate(old);
    await verifyDeep(old);
    expect(await listMissing()).toMatchObject({ missing: [{ key: 'new' }], isUnverified: false, reports: [] });
  });

  test('a target that rejects every write keeps the reports that have gaps', async () => {
    await put(target, '/copy/.dht-gaps-01.json', JSON.stringify({ count: 10, named: [] }));
    await replicateAndImport();
    await deliverToFullTarget(() => true);
    expect(await listMissing()).toMatchObject({ reports: [{ unnamed: 10 }] });
  });

  test.each([
    ['a', 'a/b'],
    ['a/b', 'a'],
  ])('is reported by the status and by a restore after %s and then %s', async (...keys) => {
    await replicate(old);
    expect(await readStatus(true)).toMatchObject({
      offsiteCopies: [{ verifiedAt: expect.any(String), gaps: 0 }],
      warnings: [],
    });
    for (const key of keys) {
      await put(old, `/data/${key}`, key);
      await replicate(old);
    }
    const gaps = [{ key: 'a/b', kind: 'unlisted' }];
    expect(JSON.parse(reportsAtWrites.at(-1) ?? '')).toEqual({ count: 1, named: gaps });
    expect(await readStatus(true)).toMatchObject({
      offsiteCopies: [{ bucket: 'data', gaps: 1, examples: gaps }],
      warnings: [expect.stringContaining('is incomplete')],
    });
    expect(JSON.stringify(await readStatus(false))).not.toMatch(/data|a\/b/);
    await importFile(await exportFile());
    expect(await call(fresh, 'buckets/data/replication/missing')).toMatchObject({
      missing: [{ key: 'a' }, { key: 'a/b' }],
      reports: [{ gaps, unnamed: 0 }],
    });
    await restoreAll();
    expect((await fresh.send('GET', '/data/a/b')).text).toBe('a/b');
    isHiding = false;
    expect(await call(fresh, 'buckets/data/replication/missing')).toMatchObject({ missing: [], reports: [] });
  });
});

test('a target that has no space for a report gets an empty file, which fails a restore', async () => {
  await replicateAndImport();
  await deliverToFullTarget(({ body }) => (body?.length ?? 0) > 0);
  expect(await call(fresh, 'buckets/data/replication/missing')).toMatchObject({ reports: [{ unnamed: 1 }] });
  await replicate(old);
  await verifyDeep(old);
  expect(await call(fresh, 'buckets/data/replication/missing')).toMatchObject({ reports: [] });
});

test.each(['scheduled', "operator's"])('the status warns while the last %s verification has failed', async (kind) => {
  const readStatus = (): Promise<unknown> => createReplicationStatus(old.store, new NodeClock())({ showsNames: true });
  await replicate(old);
  intercept = () => Promise.resolve({ status: 404, headers: new Map(), body: Buffer.alloc(0) });
  if (kind === 'scheduled') {
    await old.store.documents.update(`${RESYNC_PREFIX}data`, ({ value }) => ({ ...(value as object), savedMs: 0 }));
    await replicate(old);
  } else await expect(verifyDeep(old)).rejects.toThrow('The target cannot be read');
  expect(await readStatus()).toMatchObject({ warnings: [expect.stringContaining('failed its last verification')] });
  intercept = (request) => http.send(request);
  await (kind === 'scheduled' ? replicate(old) : verifyDeep(old));
  expect(await readStatus()).toMatchObject({ warnings: [] });
});

test('a restore fails for an object whose data is lost, and keeps one that it cannot decrypt', async () => {
  for (const key of ['intact', 'lost', 'sse-c']) await put(old, `/data/${key}`, key);
  await replicateAndImport();
  await restoreAll();
  const customerKey = randomBytes(32);
  await put(fresh, '/data/sse-c', 'new', {
    [`${SSE}-customer-algorithm`]: 'AES256',
    [`${SSE}-customer-key`]: customerKey.toString('base64'),
    [`${SSE}-customer-key-md5`]: hash('md5', customerKey, 'base64'),
  });
  const get = fresh.registers.get.bind(fresh.registers);
  const lost = { kind: 'unavailable', code: 'DHT_ERR_DATA_LOST', detail: 'no intact copy' } as const;
  jest
    .spyOn(fresh.registers, 'get')
    .mockImplementation((request) =>
      request.name === 'data/lost' && request.wantBody ? Promise.resolve(lost) : get(request),
    );
  expect(await call(fresh, 'buckets/data/replication/missing')).toMatchObject({ missing: [{ key: 'lost' }], kept: 2 });
  await expect(restoreStep('lost')).rejects.toThrow('dht lost adopt');
});

test('a restore takes a malformed report for a gap', async () => {
  await replicateAndImport();
  await put(target, '/copy/.dht-gaps-01.json', '{');
  expect(await call(fresh, 'buckets/data/replication/missing')).toMatchObject({
    missing: [],
    reports: [{ unnamed: 1 }],
  });
});

test('a recovery or snapshot restore holds replication, reports the hold, and loses no change', async () => {
  for (const key of ['deleted', 'overwritten']) await put(old, `/data/${key}`, 'backup');
  await replicate(old);
  recover(2);
  expect((await createReplicationStatus(old.store, new NodeClock())({ showsNames: true })).warnings).toHaveLength(1);
  const recordProblem = jest.spyOn(ReplicationMetrics.prototype, 'recordProblem');
  await old.replication.resync.runIfDue('data');
  expect(recordProblem).toHaveBeenCalledWith('failed', 'data', expect.stringContaining('is held'));
  recordProblem.mockRestore();
  await old.send('DELETE', '/data/deleted');
  await put(old, '/data/overwritten', 'changed');
  await put(old, '/data?replication', REPLICATION);
  await old.replication.resync.runIfDue('data');
  expect(await old.store.jobs.runDueWork()).toBe(2);
  for (const key of ['deleted', 'overwritten']) expect((await target.send('GET', `/copy/${key}`)).text).toBe('backup');
  expect((await verifyDeep(old)).sort()).toEqual(['not-deleted deleted', 'outdated overwritten']);
  expect(await call(old, 'buckets/data/replication/verify')).toMatchObject({ isHeld: true });

  await post(old, 'buckets/data/replication/resume');
  await replicate(old);
  expect(await verifyDeep(old)).toEqual([]);
  expect((await target.send('GET', '/copy/deleted')).status).toBe(404);
  recover(3);
  expect(await call(old, 'buckets/data/replication/verify')).toMatchObject({ isHeld: true });
});

test('a delivery whose read waited for a recovery leaves the copy alone', async () => {
  await put(old, '/data/a', 'backup');
  await replicate(old);
  await old.send('DELETE', '/data/a');
  const find = old.store.reader.find.bind(old.store.reader);
  jest.spyOn(old.store.reader, 'find').mockImplementation((...args) => find(...args).finally(() => recover(2)));
  expect(await old.store.jobs.runDueWork()).toBe(1);
  expect((await target.send('GET', '/copy/a')).text).toBe('backup');
});

test('replication that is first configured after a recovery is not held', async () => {
  await old.send('DELETE', '/data?replication');
  recover(2);
  await put(old, '/data?replication', REPLICATION);
  expect(await call(old, 'buckets/data/replication/verify')).toMatchObject({ isHeld: false });
});

test('the status warns about a hold until the resume, also without a quorum or a configuration', async () => {
  await replicateAndImport();
  const readStatus = createReplicationStatus(fresh.store, new NodeClock());
  const check = async (options: { showsNames: boolean }): Promise<readonly string[]> =>
    (await readStatus(options)).warnings;
  const checkHolds = (): Promise<readonly string[]> => check({ showsNames: true });
  expect(await check({ showsNames: false })).toEqual([expect.stringContaining('1 bucket is held: ')]);
  const warning = [expect.stringMatching(/1 bucket is held \(data\).*--dry-run.*dht replication resume/)];
  expect(await checkHolds()).toEqual(warning);
  jest.spyOn(fresh.store.documents, 'listNames').mockRejectedValueOnce(new Error('no quorum'));
  expect(await checkHolds()).toEqual(warning);
  await fresh.send('DELETE', '/data?replication');
  await fresh.store.documents.update(`${RESYNC_PREFIX}data`, ({ value }) => ({ ...(value as object), savedMs: 0 }));
  await fresh.replication.resync.runIfDue('data');
  expect(await checkHolds()).toEqual(warning);
  await fresh.replication.resume('data');
  expect(await checkHolds()).toEqual([]);
});

test('a hold outlasts the replication configuration, and can be ended without one', async () => {
  await put(old, '/data?replication', REPLICATION);
  recover(2);
  await old.send('DELETE', '/data?replication');
  expect(await old.store.buckets.findUncached('data')).toMatchObject({ replication: null, replicationHold: 'held' });
  await old.replication.resume('data');
  expect(await old.store.buckets.findUncached('data')).toMatchObject({ replicationHold: 'resumed' });
});

test.each([
  ['repeats its keys', '<Contents><Key>a</Key></Contents>'],
  ['has only empty pages', ''],
])('a listing with alternating tokens that %s fails', async (_case, contents) => {
  const client = await old.replication.targets.connect({ target: 'offsite', bucket: 'copy' });
  intercept = ({ url }) => {
    const token = `<NextContinuationToken>${url.includes('token=x') ? 'y' : 'x'}</NextContinuationToken>`;
    const body = Buffer.from(`<ListBucketResult><IsTruncated>true</IsTruncated>${contents}${token}</ListBucketResult>`);
    return Promise.resolve({ status: 200, headers: new Map(), body });
  };
  // The cursor says that 9,995 empty pages have preceded it.
  const list = async (cursor: string | null = '9995:0:x'): Promise<void> => {
    for (let page = 0; page < 10; page++) cursor = (await client.listObjects(cursor, 1)).next;
  };
  await expect(list()).rejects.toThrow('does not advance');
});

test('a listing continues after any key', async () => {
  const keys = ['1:2:', 'a\uffee', 'a\u{1f600}', 'b'];
  for (const key of keys) await put(target, `/copy/${encodeURIComponent(key)}`);
  const client = await old.replication.targets.connect({ target: 'offsite', bucket: 'copy' });
  let cursor: string | null = null;
  for (const key of keys) {
    const page = await client.listObjects(cursor, 1);
    expect(page.objects).toEqual([{ key, size: 0 }]);
    cursor = page.next;
  }
});

test('a target cannot be removed until the held rules that refer to it are deleted', async () => {
  await old.store.buckets.update('data', () => ({ lifecycle: [EXPIRE_ALL] }));
  await replicateAndImport();
  await expect(fresh.replication.targets.delete('offsite')).rejects.toThrow('configuration of: data');
  await fresh.send('DELETE', '/data?replication');
  await fresh.replication.targets.delete('offsite');
  await fresh.replication.resume('data');
  expect(await fresh.store.buckets.get('data')).toMatchObject({ lifecycle: [EXPIRE_ALL], replication: null });
});

test('a dry run lists the tokens that an import would revoke', async () => {
  await old.store.documents.write(`${REVOKED_TOKEN_PREFIX}0123`, {}, { kind: 'absent' });
  expect(await importFile(await exportFile(), true)).toContain('created token-revocation 0123');
});

test('a restore reads the copy that "from" names', async () => {
  await replicateAndImport();
  await put(target, '/other');
  await put(target, '/other/a', 'other');
  await put(target, '/copy/b');
  const from = 'offsite/other';
  expect(await call(fresh, 'buckets/data/replication/missing', { from })).toMatchObject({ missing: [{ key: 'a' }] });
  await call(fresh, 'buckets/data/replication/restore', { from, key: 'a' });
  expect((await fresh.send('GET', '/data/a')).text).toBe('other');
  await expect(call(fresh, 'buckets/data/replication/missing', { from: 'none/other' })).rejects.toThrow('registered');
});

test('export, import, restore and resume are audited, without secrets', async () => {
  await put(old, '/data/a');
  auditLines = [];
  await replicateAndImport();
  await restoreStep('a');
  await post(fresh, 'buckets/data/replication/resume');
  const common = { accessKeyId: ROOT_KEY.id, decision: 'allow', outcome: 'success' };
  expect(auditLines.map((line) => JSON.parse(line) as unknown)).toMatchObject([
    { ...common, operation: 'ExportConfig' },
    { ...common, operation: 'ImportConfig' },
    { ...common, operation: 'RestoreReplicatedObject', bucket: 'data', key: 'a' },
    { ...common, operation: 'ResumeBucketReplication', bucket: 'data' },
  ]);
  expect(auditLines.join()).not.toContain(OLD_SECRET);
});

function restartKeyring({ store: { documents } }: S3Gateway, secret: string): Keyring {
  return new Keyring({ documents, random, wrappingKeys: () => [deriveWrappingKey(Buffer.from(secret))] });
}
