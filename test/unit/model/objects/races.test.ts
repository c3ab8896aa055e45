/** Faults that random runs found (test/simulation/harness/s3), each as the few steps that it takes. */
import { describe, expect, test } from '@jest/globals';
import { BUCKET_PREFIX } from '../../../../src/model/documents/reserved-names.ts';
import type { OpId } from '../../../../src/common/domain/ids.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { attributeOf, tagsOf } from '../../../../src/model/objects/attributes.ts';
import { listVersions } from '../../../../src/model/objects/listing.ts';
import { hasLegalHold } from '../../../../src/model/objects/object-lock.ts';
import type { ObjectStore } from '../../../../src/model/objects/object-store.ts';
import { sourceOf } from '../../../../src/model/objects/parts.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { memoryStore, ownersPermit } from '../../../support/memory-store.ts';

const PERMIT = ownersPermit('photos', 'a');
const NO_CONDITION = { condition: { kind: 'none' }, opId: null } as const;
const WANTED = { consistency: 'linearizable', wantBody: true } as const;

async function bucket(versioning: 'off' | 'enabled'): Promise<{ registers: MemoryObjects; store: ObjectStore }> {
  const registers = new MemoryObjects();
  const store = memoryStore(registers, ALL_RULES);
  await store.buckets.create('photos', { owner: 'somebody', versioning }, false);
  return { registers, store };
}

async function put(store: ObjectStore, text: string): Promise<string> {
  const write = { ...NO_CONDITION, body: Buffer.from(text), contentType: '', meta: [] };
  const outcome = await store.objects.put(PERMIT, write);
  if (outcome.kind !== 'stored') throw new Error(outcome.kind);
  return outcome.versionId ?? '';
}

test('tags of a version that became the latest again stay with it', async () => {
  const { store } = await bucket('enabled');
  const first = await put(store, 'first');
  const second = await put(store, 'second');
  await store.objects.deleteVersion(PERMIT, second, () => true);
  await store.objects.amend(PERMIT, null, () => ({ tags: JSON.stringify([['album', 'summer']]) }));
  await put(store, 'third');
  const found = await store.objects.get(PERMIT, WANTED, first);
  expect(found.kind === 'found' && tagsOf(found.record)).toEqual([['album', 'summer']]);
});

test('a rule that ends old marks leaves the object that was written in the place of one', async () => {
  const { registers, store } = await bucket('enabled');
  const rule = { id: 'marks', isEnabled: true, prefix: '', tags: [], sizeAbove: null, sizeBelow: null } as const;
  const actions = { form: 'filter', expiration: { markers: true }, noncurrent: null, abortUploadsDays: null } as const;
  await store.buckets.update('photos', () => ({ versioning: 'suspended', lifecycle: [{ ...rule, ...actions }] }));
  await store.objects.delete(PERMIT, NO_CONDITION);
  let listings = 0;
  registers.before = async (operation, prefix) => {
    // Behind the look for earlier versions: the mark is about to go.
    if (operation !== 'get' || prefix !== 'photos/a' || listings++ > 0) return;
    registers.before = () => Promise.resolve();
    await put(store, 'new');
  };
  await store.lifecycle.walk();
  const found = await store.objects.get(PERMIT, WANTED);
  expect(found.kind === 'found' && found.body?.toString()).toBe('new');
});

test('a bucket that somebody opened again while it was deleted stays', async () => {
  const { registers, store } = await bucket('off');
  const other = memoryStore(registers, ALL_RULES, 'other');
  let writes = 0;
  registers.before = async (operation) => {
    // After it was marked as closing, before that is read back.
    if (operation === 'put') writes++;
    if (operation !== 'get' || writes !== 1) return;
    registers.before = () => Promise.resolve();
    await other.buckets.update('photos', () => ({ state: 'open' }));
  };
  await expect(store.buckets.delete('photos')).rejects.toMatchObject({ code: 'OperationAborted' });
  expect(await other.buckets.find('photos')).not.toBeNull();
});

test('nothing is written into a bucket that was deleted after the permit was given', async () => {
  const { registers, store } = await bucket('off');
  await store.buckets.delete('photos');
  const write = { ...NO_CONDITION, body: Buffer.from('late'), contentType: '', meta: [] };
  expect(await store.objects.put(PERMIT, write)).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NOT_FOUND' });
  expect(registers.names()).toEqual([]);
});

test('a write that is sent again is known where versions are kept, and so is a delete', async () => {
  const { store, registers } = await bucket('enabled');
  await put(store, 'earlier');
  const identity = { condition: { kind: 'none' }, contentType: '', meta: [] } as const;
  const writes: readonly ((opId: OpId) => Promise<{ readonly kind: string }>)[] = [
    (opId) => store.objects.put(PERMIT, { ...identity, opId, body: Buffer.from('small') }),
    (opId) =>
      store.objects.putStream(PERMIT, {
        ...identity,
        opId,
        source: sourceOf(Buffer.from('large')),
        expectedSize: null,
        verify: () => null,
      }),
    (opId) => store.objects.delete(PERMIT, { ...identity, opId }),
  ];
  for (const [i, write] of writes.entries()) {
    const opId = String(i).repeat(32) as OpId;
    const first = await write(opId);
    expect(['stored', 'deleted']).toContain(first.kind);
    expect((await write(opId)).kind).toBe(first.kind);
  }
  const request = { bucket: 'photos', prefix: '', delimiter: null, limit: 10, after: null };
  expect((await listVersions(registers, request)).versions).toHaveLength(4);
  const other = { ...identity, opId: '0'.repeat(32) as OpId, body: Buffer.from('other') };
  expect(await store.objects.put(PERMIT, other)).toMatchObject({ code: 'DHT_ERR_KEY_REUSED' });
});

test('two writes of one object into a bucket that is deleted leave nothing behind', async () => {
  const registers = new MemoryObjects();
  const clock = new NodeClock();
  const [one, two] = ['one', 'two'].map((name) => memoryStore(registers, ALL_RULES, name, clock));
  await one?.buckets.create('photos', { owner: 'somebody', versioning: 'enabled' }, false);
  for (const store of [one, two]) await store?.buckets.find('photos');
  const writes: Promise<unknown>[] = [];
  registers.before = async (operation, name) => {
    // The bucket was found empty, and is about to go.
    if (operation !== 'delete' || name !== `${BUCKET_PREFIX}photos`) return;
    registers.before = () => Promise.resolve();
    for (const store of [one, two]) {
      const write = { ...NO_CONDITION, body: Buffer.from('late'), contentType: '', meta: [] };
      writes.push(store?.objects.put(PERMIT, write) ?? Promise.resolve());
      await new Promise((resolve) => void clock.after(5, () => resolve(null)));
    }
    // The second one has filed the first.
    expect(registers.names().filter((found) => found.includes('photos/a'))).toHaveLength(2);
  };
  await memoryStore(registers, ALL_RULES, 'three', clock).buckets.delete('photos');
  const refused = { kind: 'not-applied', code: 'DHT_ERR_NOT_FOUND' };
  expect(await Promise.all(writes)).toMatchObject([refused, refused]);
  expect(registers.names()).toEqual([]);
});

test('an upload whose Complete broke off before unused parts were deleted can be completed again', async () => {
  const { registers, store } = await bucket('off');
  const { uploads } = store;
  const upload = await uploads.begin({
    ...{ bucket: 'photos', key: 'a', owner: null, contentType: '', meta: [] },
    ...{ storageClass: null, checksum: null },
  });
  for (const number of [1, 2]) {
    const pieces = [Buffer.from(`part ${number}`)];
    const source = { next: () => Promise.resolve(pieces.shift() ?? null) };
    await uploads.putPart(upload, number, {
      source,
      expectedSize: null,
      verify: () => null,
      contentType: '',
      meta: [],
    });
  }
  const complete = (): Promise<unknown> =>
    uploads.complete(PERMIT, upload.id, [{ number: 1, etag: null, checksum: null }], {
      condition: { kind: 'none' },
      isMatchWanted: false,
      checksum: null,
    });
  registers.before = (operation) =>
    operation === 'delete' ? Promise.reject(new Error('the node stops')) : Promise.resolve();
  await expect(complete()).rejects.toThrow('the node stops');
  registers.before = () => Promise.resolve();
  await complete();
  const found = await store.objects.get(PERMIT, WANTED);
  expect(found.kind === 'found' && attributeOf(found.record, 'parts')).toBe(upload.id);
  // The bucket, the object, its list and its part.
  expect(registers.names()).toHaveLength(4);
});

/** Runs `other` before the step of `work` with this number; false: there are fewer. */
async function during(
  registers: MemoryObjects,
  step: number,
  work: () => Promise<unknown>,
  other: () => Promise<void>,
) {
  let steps = 0;
  registers.before = async () => {
    if (steps++ !== step) return;
    const before = registers.before;
    registers.before = () => Promise.resolve();
    await other();
    registers.before = before;
  };
  await work();
  registers.before = () => Promise.resolve();
  return steps > step;
}

describe('a legal hold that is set while its version is deleted keeps it, or finds none', () => {
  const HELD = { 'legal-hold': 'ON' } as const;

  test.each([
    ['alone', async () => undefined],
    ['behind a new version', async (store: ObjectStore) => void (await put(store, 'between'))],
  ])('%s', async (_what, first) => {
    for (let step = 0, isOver = false; !isOver; step++) {
      const { registers, store } = await bucket('enabled');
      const other = memoryStore(registers, ALL_RULES, 'other');
      await put(store, 'earlier');
      const version = await put(store, 'held');
      let isHeld = false;
      let deleted: unknown = null;
      const remove = async (): Promise<void> => {
        deleted = await store.objects.deleteVersion(PERMIT, version, (record) => !hasLegalHold(record));
      };
      isOver = !(await during(registers, step, remove, async () => {
        await first(other);
        isHeld = (await other.objects.amend(PERMIT, version, () => HELD)) !== null;
      }));
      await put(store, 'next');
      const found = await other.objects.get(PERMIT, WANTED, version);
      const seen = { step, isHeld, deleted, isThere: found.kind === 'found' };
      const kind = isHeld ? 'locked' : 'deleted';
      expect(seen).toMatchObject({ step, isThere: isHeld, deleted: { kind } });
    }
  });
});
