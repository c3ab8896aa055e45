/** Versions that keep the ID, ETag and timestamp that they had in another store. */
import { expect, test } from '@jest/globals';
import { parseRowName } from '../../../../src/model/records/row-names.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, StoreFixture } from '../../../support/store-fixture.ts';

const AUTHZ = authorizeOwner(BUCKET, 'a');
const OPAQUE_ID = '3/L4kqtJl+rmSpXd3dIbrHY é';
const MODIFIED_MS = Date.UTC(2015, 0, 1);

function importVersion({ node }: StoreFixture, versionId: string, body = 'imported'): Promise<unknown> {
  return node.objects.put(AUTHZ, {
    ...buildPut(body),
    imported: { versionId, modifiedMs: MODIFIED_MS, etag: 'abc-7' },
  });
}

test.each([OPAQUE_ID, '0'.repeat(21) + '1', 'null'])(
  'version %j keeps its identity wherever it is stored',
  async (id) => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const find = async () => fixture.peer.reader.find(await fixture.authorize(), id);
    const expected = { version: { id, modifiedMs: MODIFIED_MS, content: { etag: 'abc-7' } } };
    await importVersion(fixture, id);
    expect(await find()).toMatchObject(expected);
    const newer = await fixture.put('newer');
    expect(await find()).toMatchObject(expected);
    expect(await fixture.listVersionBodies()).toEqual(['newer', 'imported']);
    await fixture.deleteVersion(newer);
    expect(await find()).toMatchObject(expected);
  },
);

test('deleting a version by its imported ID removes its alias, and the ID can be imported again', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  await importVersion(fixture, OPAQUE_ID);
  await fixture.put('newer');
  await expect(importVersion(fixture, OPAQUE_ID)).rejects.toMatchObject({ code: 'OperationAborted' });
  await fixture.deleteVersion(OPAQUE_ID);
  expect(await fixture.read(OPAQUE_ID)).toBeNull();
  expect(fixture.registers.listLiveKeys().filter((name) => parseRowName(name) !== null)).toEqual([]);
  await importVersion(fixture, OPAQUE_ID, 'again');
  await fixture.put('newest');
  expect(await fixture.read(OPAQUE_ID)).toBe('again');
});

test('a delete marker can be imported', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  const imported = { versionId: OPAQUE_ID, modifiedMs: MODIFIED_MS };
  const { marker } = await fixture.node.objects.delete(AUTHZ, { imported });
  expect(marker).toMatchObject({ id: OPAQUE_ID, modifiedMs: MODIFIED_MS });
  await fixture.put('data');
  await fixture.deleteVersion(OPAQUE_ID);
  expect(await fixture.listVersionBodies()).toEqual(['data']);
});

test('an unversioned bucket rejects an imported version or delete marker, and keeps its object', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('data');
  const imported = { versionId: OPAQUE_ID, modifiedMs: MODIFIED_MS };
  await expect(importVersion(fixture, OPAQUE_ID)).rejects.toMatchObject({ code: 'InvalidRequest' });
  await expect(fixture.node.objects.delete(AUTHZ, { imported })).rejects.toMatchObject({ code: 'InvalidRequest' });
  expect(await fixture.read()).toBe('data');
});
