/** The register operations and the space that each change takes. */
import { describe, expect, test } from '@jest/globals';
import { assert, assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { CHUNK_BYTES } from '../../../../src/common/domain/limits.ts';
import { formatRowName, parseRowName } from '../../../../src/model/records/row-names.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, PLAIN_OBJECT, StoreFixture } from '../../../support/store-fixture.ts';

const AUTHZ = authorizeOwner(BUCKET, 'a');
const LARGE = 'x'.repeat(CHUNK_BYTES + 1);

async function measure({ registers }: StoreFixture, work: () => Promise<unknown>) {
  registers.takeCosts();
  await work();
  return registers.takeCosts();
}

async function copyOntoItself(fixture: StoreFixture, versionId: string | null = null): Promise<void> {
  const authz = await fixture.authorize();
  const options = { wantBody: true, versionId, customerKey: null } as const;
  const source = await fixture.peer.reader.get(authz, options);
  assert(source.kind === 'found', 'the source exists');
  await fixture.peer.objects.copy(authz, source, { ...PLAIN_OBJECT, checksumAlgorithm: null });
}

test.each([
  // One read confirms the bucket. A versioned PUT also reads the head.
  ['off', { rounds: 1, writes: 1, reads: 1, listings: 0 }],
  ['enabled', { rounds: 2, writes: 2, reads: 2, listings: 0 }],
] as const)('an overwrite with versioning %s costs %j', async (versioning, costs) => {
  const fixture = await StoreFixture.create({ versioning });
  await fixture.put('first');
  expect(await measure(fixture, () => fixture.put('second'))).toMatchObject(costs);
});

test('a suspended PUT costs the same with 100 and with 100,000 versions', async () => {
  const measureWith = async (count: number) => {
    const fixture = await StoreFixture.create();
    await fixture.put('null');
    await fixture.configure({ versioning: 'enabled' });
    for (const body of ['first', 'second']) await fixture.put(body);
    // Writing every version would be slow, so one row is repeated under older sequence numbers.
    const { entries } = fixture.registers;
    const row = assertDefined([...entries].findLast(([name]) => parseRowName(name) !== null)?.[1], 'row');
    const prefix = formatRowName(AUTHZ.name, { table: 'version', id: 'ffffffff' });
    for (let i = 3; i < count; i++) entries.set(prefix + i.toString(16).padStart(14, '0'), row);
    await fixture.configure({ versioning: 'suspended' });
    return [await measure(fixture, () => fixture.put('new')), await measure(fixture, () => fixture.put('newer'))];
  };
  const costs = await measureWith(100);
  expect(costs).toMatchObject([{ listings: 0 }, { listings: 0, writes: 1 }]);
  expect(await measureWith(100_000)).toEqual(costs);
});

describe('a large body is not rewritten', () => {
  test('when its version becomes noncurrent or is promoted', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await fixture.put(LARGE);
    let marker = '';
    expect(await measure(fixture, async () => (marker = await fixture.delete()))).toMatchObject({
      bytesStaged: 0,
      links: 1,
    });
    expect(await measure(fixture, () => fixture.deleteVersion(marker))).toMatchObject({ bytesStaged: 0, links: 1 });
    expect((await fixture.read()) === LARGE).toBe(true);
    expect(fixture.registers.stagedBodies.size).toBe(0);
  });

  test.each(['off', 'enabled', 'suspended'] as const)('by a self-copy with versioning %s', async (versioning) => {
    const fixture = await StoreFixture.create({ versioning });
    await fixture.put(LARGE);
    expect(await measure(fixture, () => copyOntoItself(fixture))).toMatchObject({ bytesStaged: 0 });
    const bodies = await fixture.listVersionBodies();
    expect(bodies.map((body) => body === LARGE)).toEqual(versioning === 'enabled' ? [true, true] : [true]);
  });

  test('when a noncurrent version is restored by a copy', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const id = await fixture.put(LARGE);
    await fixture.delete();
    expect(await measure(fixture, () => copyOntoItself(fixture, id))).toMatchObject({ bytesStaged: 0, links: 1 });
    await fixture.deleteVersion(id);
    expect((await fixture.read()) === LARGE).toBe(true);
  });
});

test('a promotion that is not applied drops its link', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  await fixture.put(LARGE);
  const marker = await fixture.delete();
  fixture.registers.interceptUpdate = () => ({ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: '' });
  await expect(fixture.deleteVersion(marker)).rejects.toMatchObject({ code: 'DHT_ERR_NO_QUORUM' });
  expect(fixture.registers.stagedBodies.size).toBe(0);
});

test('an unversioned self-copy neither needs nor frees quota', async () => {
  const fixture = await StoreFixture.create({ quota: { bytes: LARGE.length + 100_000, objects: null } });
  await fixture.put(LARGE);
  await copyOntoItself(fixture);
  await expect(fixture.put(LARGE, {}, 'b')).rejects.toMatchObject({ code: 'QuotaExceeded' });
});

describe('full disks', () => {
  test.each(['off', 'enabled', 'suspended'] as const)(
    'accept emptying a bucket with versioning %s',
    async (versioning) => {
      const fixture = await StoreFixture.create({ versioning });
      const ids = [await fixture.put(LARGE), (await fixture.complete(await fixture.startUpload('part'))).id];
      ids.push(await fixture.put('small'), await fixture.put(LARGE));
      const upload = await fixture.startUpload('part', 'b');
      fixture.registers.isFull = true;
      await expect(fixture.node.objects.put(AUTHZ, buildPut('new'))).rejects.toMatchObject({
        code: 'DHT_ERR_DISK_FULL',
      });
      await fixture.peer.uploads.abort(upload);
      if (versioning !== 'enabled') await fixture.delete();
      for (const id of ids.toReversed()) await fixture.deleteVersion(id);
      await fixture.peer.buckets.delete(BUCKET);
      for (let pass = 0; pass < 2; pass++) {
        await fixture.advance(10 * 60_000);
        await fixture.run(fixture.peer.jobs.runDueWork());
      }
      expect(fixture.registers.listLiveKeys().filter((name) => name.includes(`${BUCKET}/`))).toEqual([]);
    },
  );

  test('reject a delete marker that replaces no null version, with versioning suspended', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await fixture.put('versioned');
    await fixture.configure({ versioning: 'suspended' });
    fixture.registers.isFull = true;
    for (const key of ['a', 'missing'])
      await expect(fixture.delete(key)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    expect(await fixture.listVersionBodies()).toEqual(['versioned']);
  });

  test('reject a delete marker whose null version is already gone, with versioning suspended', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await fixture.put('versioned');
    await fixture.configure({ versioning: 'suspended' });
    await fixture.deleteVersion(await fixture.put('null'));
    fixture.registers.isFull = true;
    await expect(fixture.delete()).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
  });

  test('accept revoking access to versions and buckets', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const acl = [{ grantee: { user: 'bob' }, permission: 'READ' }] as const;
    const ids = [await fixture.put(LARGE, { acl }), await fixture.put(LARGE, { acl })];
    const authz = await fixture.authorize();
    const { objects, reader, buckets } = fixture.peer;
    fixture.registers.isFull = true;
    for (const id of ids) {
      await objects.updateProtection(authz, id, {
        event: 'ObjectAcl:Put',
        change: () => ({ acl: [] }),
        freesSpace: true,
      });
      expect(await reader.find(authz, id)).toMatchObject({ version: { protection: { acl: null } } });
    }
    await fixture.configure({ policy: null });
    await fixture.run(buckets.transferOwnership(BUCKET, 'carl'));
    expect(await buckets.get(BUCKET)).toMatchObject({ owner: 'carl' });
  });
});
