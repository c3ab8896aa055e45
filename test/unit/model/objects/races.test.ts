/** Minimal reproductions of races that the simulator found (test/simulation/harness/s3). */
import { describe, expect, test } from '@jest/globals';
import { BUCKET_PREFIX } from '../../../../src/model/documents/reserved-names.ts';
import type { OpId } from '../../../../src/common/domain/ids.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { getAttribute, getTags } from '../../../../src/model/objects/attributes.ts';
import { listVersions } from '../../../../src/model/objects/listing.ts';
import { hasLegalHold } from '../../../../src/model/objects/object-lock.ts';
import type { ObjectModel } from '../../../../src/model/objects/object-model.ts';
import { bufferSource } from '../../../../src/model/objects/manifests.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { createTestObjectStore, authorizeOwner } from '../../../support/object-model-factory.ts';

const AUTHZ = authorizeOwner('photos', 'a');
const NO_CONDITION = { condition: { kind: 'none' }, opId: null } as const;
const READ = { consistency: 'linearizable', wantBody: true } as const;

async function createBucket(versioning: 'off' | 'enabled'): Promise<{ registers: MemoryObjects; store: ObjectModel }> {
  const registers = new MemoryObjects();
  const store = createTestObjectStore(registers, ALL_RULES);
  await store.buckets.create('photos', { owner: 'anna', versioning }, false);
  return { registers, store };
}

async function put(store: ObjectModel, text: string): Promise<string> {
  const write = { ...NO_CONDITION, body: Buffer.from(text), contentType: '', meta: [] };
  const outcome = await store.objects.put(AUTHZ, write);
  if (outcome.kind !== 'stored') throw new Error(outcome.kind);
  return outcome.versionId ?? '';
}

test('tags set on a promoted version survive when it becomes noncurrent again', async () => {
  const { store } = await createBucket('enabled');
  const prepare = await put(store, 'first');
  const second = await put(store, 'second');
  await store.objects.deleteVersion(AUTHZ, second, () => true);
  await store.objects.updateAttributes(AUTHZ, null, () => ({ tags: JSON.stringify([['album', 'summer']]) }));
  await put(store, 'third');
  const found = await store.objects.get(AUTHZ, READ, prepare);
  expect(found.kind === 'found' && getTags(found.record)).toEqual([['album', 'summer']]);
});

test('ExpiredObjectDeleteMarker keeps an object that concurrently replaced the marker', async () => {
  const { registers, store } = await createBucket('enabled');
  const rule = { id: 'markers', isEnabled: true, prefix: '', tags: [], sizeAbove: null, sizeBelow: null } as const;
  const actions = { form: 'filter', expiration: { markers: true }, noncurrent: null, abortUploadsDays: null } as const;
  await store.buckets.update('photos', () => ({ versioning: 'suspended', lifecycle: [{ ...rule, ...actions }] }));
  await store.objects.delete(AUTHZ, NO_CONDITION);
  let listings = 0;
  registers.beforeOperation = async (operation, prefix) => {
    // After the search for noncurrent versions, just before the marker is deleted.
    if (operation !== 'get' || prefix !== 'photos/a' || listings++ > 0) return;
    registers.beforeOperation = () => Promise.resolve();
    await put(store, 'new');
  };
  await store.lifecycle.scan();
  const found = await store.objects.get(AUTHZ, READ);
  expect(found.kind === 'found' && found.body?.toString()).toBe('new');
});

test('DeleteBucket fails if the bucket is reopened concurrently', async () => {
  const { registers, store } = await createBucket('off');
  const other = createTestObjectStore(registers, ALL_RULES, 'other');
  let writes = 0;
  registers.beforeOperation = async (operation) => {
    // After the bucket is marked as closing, before that state is read back.
    if (operation === 'put') writes++;
    if (operation !== 'get' || writes !== 1) return;
    registers.beforeOperation = () => Promise.resolve();
    await other.buckets.update('photos', () => ({ state: 'open' }));
  };
  await expect(store.buckets.delete('photos')).rejects.toMatchObject({ code: 'OperationAborted' });
  expect(await other.buckets.find('photos')).not.toBeNull();
});

test('a write fails if its bucket was deleted after authorization', async () => {
  const { registers, store } = await createBucket('off');
  await store.buckets.delete('photos');
  const write = { ...NO_CONDITION, body: Buffer.from('late'), contentType: '', meta: [] };
  expect(await store.objects.put(AUTHZ, write)).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NOT_FOUND' });
  expect(registers.listLiveKeys()).toEqual([]);
});

test('retried writes and deletes are idempotent in a versioned bucket', async () => {
  const { store, registers } = await createBucket('enabled');
  await put(store, 'earlier');
  const identity = { condition: { kind: 'none' }, contentType: '', meta: [] } as const;
  const writes: readonly ((opId: OpId) => Promise<{ readonly kind: string }>)[] = [
    (opId) => store.objects.put(AUTHZ, { ...identity, opId, body: Buffer.from('small') }),
    (opId) =>
      store.objects.putStream(AUTHZ, {
        ...identity,
        opId,
        source: bufferSource(Buffer.from('large')),
        expectedSize: null,
        verify: () => null,
      }),
    (opId) => store.objects.delete(AUTHZ, { ...identity, opId }),
  ];
  for (const [i, write] of writes.entries()) {
    const opId = String(i).repeat(32) as OpId;
    const prepare = await write(opId);
    expect(['stored', 'deleted']).toContain(prepare.kind);
    expect((await write(opId)).kind).toBe(prepare.kind);
  }
  const request = { bucket: 'photos', prefix: '', delimiter: null, limit: 10, after: null };
  expect((await listVersions(registers, request)).versions).toHaveLength(4);
  const other = { ...identity, opId: '0'.repeat(32) as OpId, body: Buffer.from('other') };
  expect(await store.objects.put(AUTHZ, other)).toMatchObject({ code: 'DHT_ERR_KEY_REUSED' });
});

test('two writes of one key that race with DeleteBucket are both rolled back', async () => {
  const registers = new MemoryObjects();
  const clock = new NodeClock();
  const [item, two] = ['one', 'two'].map((name) => createTestObjectStore(registers, ALL_RULES, name, clock));
  await item?.buckets.create('photos', { owner: 'anna', versioning: 'enabled' }, false);
  for (const store of [item, two]) await store?.buckets.find('photos');
  const writes: Promise<unknown>[] = [];
  registers.beforeOperation = async (operation, name) => {
    // The bucket was found empty and is about to be deleted.
    if (operation !== 'delete' || name !== `${BUCKET_PREFIX}photos`) return;
    registers.beforeOperation = () => Promise.resolve();
    for (const store of [item, two]) {
      const write = { ...NO_CONDITION, body: Buffer.from('late'), contentType: '', meta: [] };
      writes.push(store?.objects.put(AUTHZ, write) ?? Promise.resolve());
      await new Promise((resolve) => void clock.after(5, () => resolve(null)));
    }
    // The second write has made the first noncurrent.
    expect(registers.listLiveKeys().filter((found) => found.includes('photos/a'))).toHaveLength(2);
  };
  await createTestObjectStore(registers, ALL_RULES, 'three', clock).buckets.delete('photos');
  const rejection = { kind: 'not-applied', code: 'DHT_ERR_NOT_FOUND' };
  expect(await Promise.all(writes)).toMatchObject([rejection, rejection]);
  expect(registers.listLiveKeys()).toEqual([]);
});

test('CompleteMultipartUpload can be retried after a crash before unused parts are deleted', async () => {
  const { registers, store } = await createBucket('off');
  const { uploads } = store;
  const upload = await uploads.create({
    ...{ bucket: 'photos', key: 'a', owner: null, contentType: '', meta: [] },
    ...{ storageClass: null, checksum: null },
  });
  for (const number of [1, 2]) {
    const chunks = [Buffer.from(`part ${number}`)];
    const source = { next: () => Promise.resolve(chunks.shift() ?? null) };
    await uploads.putPart(upload, number, {
      source,
      expectedSize: null,
      verify: () => null,
      contentType: '',
      meta: [],
    });
  }
  const complete = (): Promise<unknown> =>
    uploads.complete(AUTHZ, upload.id, [{ number: 1, etag: null, checksum: null }], {
      condition: { kind: 'none' },
      isIfMatch: false,
      checksum: null,
    });
  registers.beforeOperation = (operation) =>
    operation === 'delete' ? Promise.reject(new Error('crash')) : Promise.resolve();
  await expect(complete()).rejects.toThrow('crash');
  registers.beforeOperation = () => Promise.resolve();
  await complete();
  const found = await store.objects.get(AUTHZ, READ);
  expect(found.kind === 'found' && getAttribute(found.record, 'parts')).toBe(upload.id);
  // The bucket, the object, its manifest and its part.
  expect(registers.listLiveKeys()).toHaveLength(4);
});

/**
 * Runs `concurrent` just before register operation number `step` of `work`. Returns false if `work` has fewer steps.
 */
async function interleave(
  registers: MemoryObjects,
  step: number,
  work: () => Promise<unknown>,
  other: () => Promise<void>,
) {
  let steps = 0;
  registers.beforeOperation = async () => {
    if (steps++ !== step) return;
    const before = registers.beforeOperation;
    registers.beforeOperation = () => Promise.resolve();
    await other();
    registers.beforeOperation = before;
  };
  await work();
  registers.beforeOperation = () => Promise.resolve();
  return steps > step;
}

describe('a legal hold that races with deletion either protects the version or finds it deleted', () => {
  const HELD = { 'legal-hold': 'ON' } as const;

  test.each([
    ['alone', async () => undefined],
    ['after a newer version is written', async (store: ObjectModel) => void (await put(store, 'between'))],
  ])('%s', async (_name, prepare) => {
    for (let step = 0, isDone = false; !isDone; step++) {
      const { registers, store } = await createBucket('enabled');
      const other = createTestObjectStore(registers, ALL_RULES, 'other');
      await put(store, 'earlier');
      const version = await put(store, 'held');
      let hasBody = false;
      let deleted: unknown = null;
      const remove = async (): Promise<void> => {
        deleted = await store.objects.deleteVersion(AUTHZ, version, (record) => !hasLegalHold(record));
      };
      isDone = !(await interleave(registers, step, remove, async () => {
        await prepare(other);
        hasBody = (await other.objects.updateAttributes(AUTHZ, version, () => HELD)) !== null;
      }));
      await put(store, 'next');
      const found = await other.objects.get(AUTHZ, READ, version);
      const observed = { step, hasBody, deleted, isThere: found.kind === 'found' };
      const kind = hasBody ? 'locked' : 'deleted';
      expect(observed).toMatchObject({ step, isThere: hasBody, deleted: { kind } });
    }
  });
});
