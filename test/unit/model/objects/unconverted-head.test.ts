/** A head of release 0.2 has no value. One can surface in a migrated cluster (protocol#data-of-release-02). */
import { expect, test } from '@jest/globals';
import { Documents } from '../../../../src/documents/documents.ts';
import { BUCKET, StoreFixture } from '../../../support/store-fixture.ts';

test.each(['off', 'enabled'] as const)(
  'it is unlisted and unreadable, but can be replaced or deleted (versioning %s)',
  async (versioning) => {
    const fixture = await StoreFixture.create({ versioning });
    // A document is also a record with a body and no value.
    for (const key of ['a', 'b'])
      await new Documents(fixture.registers).write(`${BUCKET}/${key}`, {}, { kind: 'none' });
    expect(await fixture.listVersionBodies()).toEqual([]);
    for (const versionId of [null, 'null'])
      await expect(fixture.read(versionId)).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DAMAGED' });
    await fixture.put('new');
    await fixture.delete('b');
    expect(await fixture.listVersionBodies()).toEqual(versioning === 'off' ? ['new'] : ['new', 'marker']);
    expect(await fixture.read(null, 'b')).toBeNull();
  },
);
