import { describe, expect, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { ANONYMOUS } from '../../../../src/iam/access/principal.ts';
import type { BucketSettings, LeadingSlash } from '../../../../src/model/buckets/bucket.ts';
import { AWS_DEFAULTS } from '../../../../src/model/buckets/s3-defaults.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, forEachInterleaving, PLAIN_OBJECT, StoreFixture } from '../../../support/store-fixture.ts';

/** The fixture's nodes run `dht node`, and `server` runs `dht server`. */
class Cluster {
  readonly fixture: StoreFixture;
  readonly server: ObjectModel;

  constructor(fixture: StoreFixture) {
    this.fixture = fixture;
    this.server = createTestObjectStore(fixture.registers, 'server', fixture.clock, {
      getS3Defaults: () => ({ ...AWS_DEFAULTS, newBucket: { leadingSlash: 'dropped' } }),
      migratesLeadingSlash: true,
    });
  }

  /** Returns a cluster with a bucket of release 0.4.0, in which `fill` has run. */
  static async upgrade(
    settings: Partial<BucketSettings> = {},
    fill?: (fixture: StoreFixture) => Promise<unknown>,
  ): Promise<Cluster> {
    const cluster = new Cluster(await StoreFixture.create(settings));
    await fill?.(cluster.fixture);
    await cluster.#store(undefined);
    return cluster;
  }

  async readSetting(name = BUCKET): Promise<LeadingSlash | undefined> {
    return ((await this.server.documents.read(BUCKET_PREFIX + name))?.value as BucketSettings).leadingSlash;
  }

  async normalize(key: string, store = this.server): Promise<string> {
    return await store.keyNames.normalize(await store.buckets.get(BUCKET), key);
  }

  async migrate(): Promise<void> {
    this.server.keyNames.startMigration();
    await this.fixture.advance(6_000);
  }

  async #store(leadingSlash: LeadingSlash | undefined): Promise<void> {
    await this.fixture.configure({ leadingSlash } as Partial<BucketSettings>);
  }
}

const VERSIONED = { versioning: 'enabled' } as const;

describe('a new bucket', () => {
  test('of dht server drops the slash on every node', async () => {
    const { fixture, server } = await Cluster.upgrade();
    await server.buckets.create('new', { owner: 'anna' }, true);
    expect(await fixture.node.keyNames.normalizeName('new//a//b')).toBe('new/a/b');
  });

  test('of dht node keeps the slash on every node, and is not migrated', async () => {
    const cluster = new Cluster(await StoreFixture.create());
    await cluster.migrate();
    expect(await cluster.normalize('/a')).toBe('/a');
  });

  test('keeps the slash if it adopts a key with one', async () => {
    const cluster = await Cluster.upgrade();
    await cluster.fixture.peer.objects.put(await cluster.fixture.authorizeName('new//a'), buildPut('old'));
    await cluster.server.buckets.create('new', { owner: 'anna' }, true);
    expect(await cluster.readSetting('new')).toBe('retained');
  });
});

describe('a bucket of release 0.4.0', () => {
  test('stays literal without dht server', async () => {
    const cluster = await Cluster.upgrade();
    cluster.fixture.node.keyNames.startMigration();
    await cluster.fixture.advance(6_000);
    expect(await cluster.normalize('/a', cluster.fixture.node)).toBe('/a');
  });

  test.each<[string, (fixture: StoreFixture) => Promise<unknown>]>([
    ['a key with inner slashes', (fixture) => fixture.put('x', {}, 'a//b')],
    ['a deleted key', (fixture) => fixture.put('x', {}, '/a').then(() => fixture.delete('/a'))],
    ['an aborted upload', async (fixture) => fixture.peer.uploads.abort(await fixture.startUpload('x', '/a'))],
  ])('drops the slash despite %s', async (_, fill) => {
    const cluster = await Cluster.upgrade({}, fill);
    await cluster.migrate();
    expect(await cluster.readSetting()).toBe('dropped');
  });

  test.each<[string, (fixture: StoreFixture) => Promise<unknown>]>([
    ['an object', (fixture) => fixture.put('x', {}, '/a')],
    ['a key of only a slash', (fixture) => fixture.put('x', {}, '/')],
    ['a noncurrent version', (fixture) => fixture.put('x', {}, '/a').then(() => fixture.delete('/a'))],
    ['a delete marker', (fixture) => fixture.delete('/a')],
    ['a multipart upload', (fixture) => fixture.startUpload('x', '/a')],
  ])('stays literal with %s, and is listed for the status', async (_, fill) => {
    const cluster = await Cluster.upgrade(VERSIONED, fill);
    await cluster.migrate();
    expect(await cluster.normalize('/a')).toBe('/a');
    expect(await cluster.fixture.node.jobs.listSlashRetainingBuckets()).toEqual([BUCKET]);
  });

  test('stays literal after its last such key is deleted, so that a retried delete spares the other key', async () => {
    const cluster = await Cluster.upgrade({}, (fixture) => fixture.put('x', {}, '/a'));
    await cluster.fixture.delete(await cluster.normalize('/a'));
    await cluster.migrate();
    expect(await cluster.normalize('/a')).toBe('/a');
  });

  test('is not migrated while its keys cannot be listed', async () => {
    const cluster = await Cluster.upgrade();
    const endOutage = cluster.fixture.failReads((name) => name === `${BUCKET}//`);
    await cluster.migrate();
    expect(await cluster.readSetting()).toBeUndefined();
    endOutage();
    await cluster.fixture.advance(6_000);
    expect(await cluster.readSetting()).toBe('dropped');
  });

  test.each([
    ['dht server, before the migration', 'server', false, false],
    ['dht node, once the migration has left it literal', 'node', true, false],
    ['dht node alone', 'node', false, true],
  ])('applies a Deny with the slash to the key without it, except under AWS rules: %s', async (...row) => {
    const [, node, isMigrated, isAllowed] = row;
    const statement = { Principal: '*', Action: 's3:GetObject' };
    const Statement = [
      { ...statement, Effect: 'Allow', Resource: `arn:aws:s3:::${BUCKET}/*` },
      { ...statement, Effect: 'Deny', Resource: `arn:aws:s3:::${BUCKET}//secret/*` },
    ];
    const policy = JSON.stringify({ Statement });
    const cluster = await Cluster.upgrade({ policy }, (fixture) => fixture.put('x', {}, '/a'));
    if (isMigrated) await cluster.migrate();
    const { authorizer } = node === 'server' ? cluster.server : cluster.fixture.node;
    const query = { principal: ANONYMOUS, action: 's3:GetObject', conditionValues: () => [] } as const;
    expect((await authorizer.authorizeName(query, `${BUCKET}/secret/a`)) !== null).toBe(isAllowed);
  });
});

test.each([
  ['a', 'dropped'],
  ['/a', 'retained'],
])('any node finishes the migration of a pending bucket with the key %s', async (key, setting) => {
  const cluster = await Cluster.upgrade({}, (fixture) => fixture.put('x', {}, key));
  await cluster.fixture.configure({ leadingSlash: 'pending' });
  expect(await cluster.normalize('/a', cluster.fixture.node)).toBe(key);
  expect(await cluster.readSetting()).toBe(setting);
});

describe('a write of a key with a slash, by a node with a stale cache', () => {
  const authz = authorizeOwner(BUCKET, '/a');
  const WRITES: [string, (store: ObjectModel) => Promise<unknown>][] = [
    ['an object', ({ objects }) => objects.put(authz, buildPut('x'))],
    ['a delete marker', ({ objects }) => objects.delete(authz, {})],
    ['an upload', ({ uploads }) => uploads.create(authz, { ...PLAIN_OBJECT, owner: 'anna', checksum: null })],
  ];

  describe.each(['write', 'migration'])('at every step of the %s', (interrupted) => {
    test.each(WRITES)('either prevents the drop or fails retryably: %s', async (_, write) => {
      await forEachInterleaving(async () => {
        const cluster = await Cluster.upgrade(VERSIONED);
        const { fixture } = cluster;
        await fixture.node.buckets.get(BUCKET);
        let outcome: unknown = 'stored';
        const tryWrite = (): Promise<unknown> =>
          write(fixture.node).catch((error: unknown) => (outcome = error instanceof DhtError ? error.code : error));
        const migrate = (): Promise<unknown> => cluster.normalize('/a');
        const check = async (): Promise<void> =>
          expect(await cluster.readSetting()).toBe(
            { stored: 'retained', DHT_ERR_OVERLOADED: 'dropped' }[String(outcome)],
          );
        const [work, concurrent] = interrupted === 'write' ? [tryWrite, migrate] : [migrate, tryWrite];
        return { fixture, work, concurrent, check };
      });
    });
  });

  test('is found by the scan if it completes an upload', async () => {
    await forEachInterleaving(async () => {
      let complete: () => Promise<unknown> = () => Promise.resolve();
      const cluster = await Cluster.upgrade({}, async (fixture) => {
        const upload = await fixture.startUpload('x', '/a');
        complete = () => fixture.complete(upload);
      });
      const check = async (): Promise<void> => expect(await cluster.readSetting()).toBe('retained');
      return { fixture: cluster.fixture, work: () => cluster.normalize('/a'), concurrent: complete, check };
    });
  });
});
