/** An exhausted volume admits the first write of a deletion only if it frees far more than it writes. */
import { expect, jest, test } from '@jest/globals';
import { MAX_INLINE_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import { BUCKET, StoreFixture } from '../../../support/store-fixture.ts';

const LARGE_BODY = 'x'.repeat(MAX_INLINE_BODY_BYTES + 1);

function exhaustVolume({ registers }: StoreFixture): void {
  const update = registers.update.bind(registers);
  jest
    .spyOn(registers, 'update')
    .mockImplementation((request) =>
      request.name === `${BUCKET}/a` && request.hasPriority !== true
        ? Promise.resolve({ kind: 'not-applied', code: 'DHT_ERR_DISK_FULL', detail: 'exhausted' })
        : update(request),
    );
}

test('a small object is not deleted', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('small');
  exhaustVolume(fixture);
  await expect(fixture.delete()).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
  expect(await fixture.read()).toBe('small');
});

test('an object that is stored in the log is deleted, if it is far larger than its name', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('x'.repeat(4096));
  exhaustVolume(fixture);
  await fixture.delete();
  expect(await fixture.read()).toBeNull();
});

test('a multipart object is deleted', async () => {
  const fixture = await StoreFixture.create();
  await fixture.complete(await fixture.startUpload('part'));
  exhaustVolume(fixture);
  await fixture.delete();
  expect(await fixture.read()).toBeNull();
});

test('a large version behind a delete marker is deleted', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  const versionId = await fixture.put(LARGE_BODY);
  await fixture.delete();
  exhaustVolume(fixture);
  await fixture.deleteVersion(versionId);
  expect(await fixture.listVersionBodies()).toEqual(['marker']);
});

test('a deletion that has been admitted writes its rows with priority', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  const versionId = await fixture.put('older');
  await fixture.put('newer');
  const update = jest.spyOn(fixture.registers, 'update');
  await fixture.deleteVersion(versionId);
  const rowWrites = update.mock.calls.flatMap(([request]) => (request.name === `${BUCKET}/a` ? [] : request));
  expect(new Set(rowWrites.map(({ hasPriority }) => hasPriority))).toEqual(new Set([true]));
});
