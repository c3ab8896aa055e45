/** What a bucket with a quota takes, what it refuses, and how its content is counted. */
import { beforeEach, describe, expect, test } from '@jest/globals';
import type { Permit } from '../../../../src/model/access/decision.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { BodySource, PutOutcome } from '../../../../src/common/domain/object-operation.ts';
import type { BucketSettings, QuotaLimits } from '../../../../src/model/objects/bucket.ts';
import type { Upload } from '../../../../src/model/objects/uploads.ts';
import type { ObjectStore } from '../../../../src/model/objects/object-store.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { memoryStore, ownersPermit } from '../../../support/memory-store.ts';

const ANY = { condition: { kind: 'none' }, opId: null } as const;
const HEAD = { ...ANY, contentType: '', meta: [] } as const;

let registers: MemoryObjects;
let store: ObjectStore;

async function bucket(limits: QuotaLimits, settings: Partial<BucketSettings> = {}): Promise<void> {
  await store.buckets.create('photos', { owner: 'anna', quota: { ...limits, used: null }, ...settings }, false);
}

const put = (key: string, size: number, of = store): Promise<PutOutcome> =>
  of.objects.put(ownersPermit('photos', key), { ...HEAD, body: Buffer.alloc(size) });
const remove = (key: string): Promise<{ readonly kind: string }> =>
  store.objects.delete(ownersPermit('photos', key), ANY);

/** Pieces of ten bytes; how many were taken. */
function source(count: number, size: number | null = null): BodySource & { taken: number } {
  const body = {
    taken: 0,
    size,
    next: () => Promise.resolve(body.taken === count ? null : Buffer.alloc(10, ++body.taken)),
  };
  return body;
}
const putStream = (key: string, body: BodySource): Promise<PutOutcome> =>
  store.objects.putStream(ownersPermit('photos', key), {
    ...HEAD,
    source: body,
    expectedSize: null,
    verify: () => null,
  });

/** An upload in parts. */
async function begin(): Promise<{ permit: Permit; upload: Upload; part: (body: BodySource) => Promise<PutOutcome> }> {
  const permit = ownersPermit('photos', 'film');
  const upload = await store.uploads.begin({
    bucket: 'photos',
    key: 'film',
    owner: null,
    contentType: '',
    meta: [],
    storageClass: null,
    checksum: null,
  });
  const part = (body: BodySource): Promise<PutOutcome> =>
    store.uploads.putPart(upload, 1, { ...HEAD, source: body, expectedSize: null, verify: () => null });
  return { permit, upload, part };
}

const FULL = { kind: 'not-applied', code: 'DHT_ERR_QUOTA_EXCEEDED' };
const STORED = { kind: 'stored' };

beforeEach(() => {
  registers = new MemoryObjects();
  store = memoryStore(registers, ALL_RULES);
});

describe('a quota of bytes', () => {
  test('refuses what does not fit any more, and lets in what does', async () => {
    await bucket({ bytes: 100, objects: null });
    expect(await put('a', 60)).toMatchObject(STORED);
    expect(await put('b', 41)).toMatchObject(FULL);
    expect(await put('b', 40)).toMatchObject(STORED);
    expect(await put('c', 0)).toMatchObject(STORED);
  });

  test('knows what was replaced and deleted here', async () => {
    await bucket({ bytes: 100, objects: null });
    for (let i = 0; i < 10; i++) expect(await put('a', 50)).toMatchObject(STORED);
    expect(await put('b', 50)).toMatchObject(STORED);
    expect(await put('c', 50)).toMatchObject(FULL);
    expect(await remove('a')).toMatchObject({ kind: 'deleted' });
    expect(await put('c', 50)).toMatchObject(STORED);
  });

  test('holds for writes at the same time, and gives back what a failed one took', async () => {
    await bucket({ bytes: 100, objects: null });
    const outcomes = await Promise.all(['a', 'b', 'c'].map((key) => put(key, 50)));
    expect(outcomes.filter(({ kind }) => kind === 'stored')).toHaveLength(2);
    await remove('a');
    const write = { ...HEAD, condition: { kind: 'absent' }, body: Buffer.alloc(50) } as const;
    expect(await store.objects.put(ownersPermit('photos', 'b'), write)).toMatchObject({ kind: 'precondition-failed' });
    expect(await put('d', 50)).toMatchObject(STORED);
  });

  test('refuses a body of known length before it is read, and ends others where the room does', async () => {
    await bucket({ bytes: 45, objects: null });
    const [known, unknown, small] = [source(5, 50), source(1000), source(4)];
    expect(await putStream('a', known)).toMatchObject(FULL);
    expect(known.taken).toBe(0);
    expect(await putStream('a', unknown)).toMatchObject(FULL);
    expect(unknown.taken).toBe(5);
    expect(registers.names()).not.toContain('photos/a');
    expect(await putStream('a', small)).toMatchObject(STORED);
  });

  test('counts the parts of uploads, and gives back those of one that is given up', async () => {
    await bucket({ bytes: 45, objects: null });
    const { upload, part } = await begin();
    expect(await part(source(4))).toMatchObject(STORED);
    expect(await part(source(4))).toMatchObject(FULL);
    expect(await put('a', 10)).toMatchObject(FULL);
    await store.uploads.discard(upload);
    expect(await put('a', 45)).toMatchObject(STORED);
  });

  test('an upload that is given up many times at once makes room once', async () => {
    await bucket({ bytes: 100, objects: null });
    const { upload, part } = await begin();
    expect(await part(source(4))).toMatchObject(STORED);
    registers.before = async (operation) => {
      if (operation === 'delete') await new Promise(setImmediate);
    };
    await Promise.all([1, 2, 3, 4].map(() => store.uploads.discard(upload)));
    expect(await put('a', 101)).toMatchObject(FULL);
  });

  test('completing an upload needs no room, and its parts count for the object from then on', async () => {
    await bucket({ bytes: 45, objects: null });
    const { permit, upload, part } = await begin();
    expect(await part(source(2))).toMatchObject(STORED);
    expect(await part(source(2))).toMatchObject(STORED);
    expect(await put('a', 10)).toMatchObject(FULL);
    await store.usage.count('photos');
    expect((await store.buckets.get('photos')).quota?.used).toMatchObject({ bytes: 40, objects: 0 });
    const wanted = [{ number: 1, etag: null, checksum: null }];
    const write = { condition: { kind: 'none' }, isMatchWanted: false, checksum: null } as const;
    await store.uploads.complete(permit, upload.id, wanted, write);
    await store.usage.count('photos');
    expect((await store.buckets.get('photos')).quota?.used).toMatchObject({ bytes: 20, objects: 1 });
    expect(await put('a', 25)).toMatchObject(STORED);
  });
});

test('a quota of objects counts names, and deletes are always allowed', async () => {
  await bucket({ bytes: null, objects: 2 }, { versioning: 'enabled' });
  for (const key of ['a', 'a']) expect(await put(key, 5)).toMatchObject(STORED);
  expect(await put('b', 5)).toMatchObject(FULL);
  expect(await remove('a')).toMatchObject({ kind: 'deleted' });
  await store.usage.count('photos');
  // Both versions are still there; the mark that hides them is none.
  expect((await store.buckets.get('photos')).quota?.used).toMatchObject({ bytes: 10, objects: 2 });
});

test('a count brings in what other nodes wrote', async () => {
  await bucket({ bytes: 100, objects: null });
  const other = memoryStore(registers, ALL_RULES, 'other');
  expect(await put('a', 60)).toMatchObject(STORED);
  expect(await put('b', 60, other)).toMatchObject(STORED);
  await store.usage.walk();
  expect(await put('c', 1)).toMatchObject(FULL);
  expect(await remove('b')).toMatchObject({ kind: 'deleted' });
  expect(await put('c', 40)).toMatchObject(STORED);
});

test('a count counts although the clock of whoever counted before was ahead', async () => {
  const used = { bytes: 0, objects: 0, countedMs: 1e15 };
  await store.buckets.create('photos', { owner: 'anna', quota: { bytes: 100, objects: null, used } }, false);
  expect(await put('a', 60)).toMatchObject(STORED);
  await store.usage.count('photos');
  expect(await put('b', 40)).toMatchObject(STORED);
});

test('a bucket without a quota is neither counted nor limited', async () => {
  await store.buckets.create('photos', { owner: 'anna' }, false);
  expect(await put('a', 1000)).toMatchObject(STORED);
  await store.usage.walk();
  expect((await store.buckets.get('photos')).quota).toBeNull();
});
