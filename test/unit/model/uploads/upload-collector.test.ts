import { describe, expect, jest, test } from '@jest/globals';
import { DAY_MS } from '../../../../src/model/buckets/lifecycle-rules.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { encodeRow } from '../../../../src/model/records/record-codec.ts';
import { getTablePrefix } from '../../../../src/model/records/row-names.ts';
import { GARBAGE_RETENTION_MS } from '../../../../src/model/uploads/download-leases.ts';
import { findRowUpload, formatUploadName, type Upload } from '../../../../src/model/uploads/upload-records.ts';
import { BUCKET, forEachInterleaving, PLAIN_OBJECT, StoreFixture } from '../../../support/store-fixture.ts';
import {
  AUTHZ,
  collectAll,
  collectOnce,
  completeParts,
  crashAt,
  createCollector,
  createUpload,
  listRows,
  listWork,
  putPart,
  range,
} from './upload-fixture.ts';

const countParts = (fixture: StoreFixture): number => listRows(fixture, 'part').length;

/** Leaves an upload open with a manifest, as a crash just before the commit does. */
async function interruptCompletion(fixture: StoreFixture, upload: Upload): Promise<Upload> {
  const crash = (): Promise<never> => Promise.reject(new Error('crash'));
  fixture.runBefore((operation, name) => operation === 'update' && name === upload.name, crash);
  await expect(fixture.complete(upload)).rejects.toThrow('crash');
  return upload;
}

describe('after a salvage', () => {
  /** Returns a function that rolls the upload's row back to its present state. */
  function saveRow({ registers }: StoreFixture, upload: Upload): () => void {
    const entry = structuredClone(registers.entries.get(formatUploadName(upload)));
    return () => entry && registers.entries.set(formatUploadName(upload), entry);
  }

  async function createRecovered(): Promise<StoreFixture> {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    jest.spyOn(fixture.node.buckets, 'getRecoveryEpoch').mockReturnValue(101);
    return fixture;
  }

  test('aborting an upload whose row missed its completion keeps the parts until the version is deleted', async () => {
    const fixture = await createRecovered();
    const upload = await fixture.startUpload('data');
    const rollBack = saveRow(fixture, upload);
    const { id } = await fixture.complete(upload);
    await fixture.put('newer');
    rollBack();
    await fixture.peer.uploads.abort(upload);
    await collectAll(fixture);
    expect(await fixture.read(id)).toBe('data');
    await fixture.deleteVersion(id);
    await collectAll(fixture);
    expect(countParts(fixture)).toBe(0);
  });

  test('the parts of a version whose upload has no row are kept', async () => {
    const fixture = await createRecovered();
    const upload = await fixture.startUpload('data');
    await fixture.complete(upload);
    fixture.registers.entries.delete(formatUploadName(upload));
    await collectAll(fixture);
    expect(await fixture.read()).toBe('data');
  });

  test.each(['part', 'manifest'] as const)('a version without its %s is lost, not absent', async (table) => {
    const fixture = await createRecovered();
    await fixture.complete(await fixture.startUpload('data'));
    for (const name of listRows(fixture, table)) fixture.registers.entries.delete(name);
    await expect(fixture.read()).rejects.toMatchObject({ code: 'DHT_ERR_DATA_LOST' });
  });
});

describe('referenced parts are kept', () => {
  /** Each creates a reference, and returns a function that reads the data through it. */
  const references: Record<string, (fixture: StoreFixture) => Promise<() => Promise<string | null>>> = {
    'the current version': async (fixture) => {
      await fixture.complete(await fixture.startUpload('data'));
      return () => fixture.read();
    },
    'a noncurrent version': async (fixture) => {
      const { id } = await fixture.complete(await fixture.startUpload('data'));
      for (const body of ['newer', 'newest']) await fixture.put(body);
      return () => fixture.read(id);
    },
    'an open upload': async (fixture) => {
      const upload = await fixture.startUpload('data');
      return () => fixture.complete(upload).then(() => fixture.read());
    },
    'an upload whose completion was interrupted before the commit': async (fixture) => {
      const upload = await interruptCompletion(fixture, await fixture.startUpload('data'));
      return () => fixture.complete(upload).then(() => fixture.read());
    },
    'an upload whose completion was interrupted after the commit': async (fixture) => {
      const upload = await fixture.startUpload('data');
      crashAt(fixture, 'update', 'upload');
      await expect(fixture.complete(upload)).rejects.toThrow('crash');
      return () => fixture.read();
    },
  };
  const outages = [`${BUCKET}/`, BUCKET_PREFIX, ...(['version', 'upload', 'manifest'] as const).map(getTablePrefix)];
  const conditions: Record<string, (fixture: StoreFixture) => (() => void) | void> = {
    'all reads succeed': () => undefined,
    'listings return an empty first page': (fixture) => fixture.timeOutFirstPages(),
    ...Object.fromEntries(
      outages.map((prefix) => [
        `${JSON.stringify(prefix)} is unavailable`,
        (fixture: StoreFixture) => fixture.failReads((name) => name.startsWith(prefix)),
      ]),
    ),
  };

  describe.each(Object.entries(references))('of %s', (_reference, create) => {
    test.each(Object.entries(conditions))('when %s', async (_condition, inject) => {
      const fixture = await StoreFixture.create({ versioning: 'enabled' });
      const read = await create(fixture);
      await fixture.advance(2 * DAY_MS);
      const recover = inject(fixture);
      await collectAll(fixture);
      recover?.();
      expect(await read()).toBe('data');
    });
  });

  test('of a completed upload whose manifest is lost', async () => {
    const fixture = await StoreFixture.create();
    await fixture.complete(await fixture.startUpload('data'));
    for (const name of listRows(fixture, 'manifest')) fixture.registers.entries.delete(name);
    expect(await collectOnce(fixture)).toMatchObject([
      { code: 'DHT_ERR_DATA_DAMAGED' },
      { code: 'DHT_ERR_DATA_DAMAGED' },
    ]);
    expect(countParts(fixture)).toBe(1);
  });

  test('of an upload that is completed during a collection', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create();
      const upload = await fixture.startUpload('data');
      return {
        fixture,
        work: () => collectAll(fixture),
        concurrent: () => fixture.complete(upload),
        check: async () => expect(await fixture.read()).toBe('data'),
      };
    }));

  test('of a completion that is paused for a day at any step', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create();
      const upload = await fixture.startUpload('data');
      return {
        fixture,
        work: () => fixture.complete(upload),
        concurrent: () => fixture.advance(DAY_MS).then(() => collectAll(fixture)),
        check: async () => expect(await fixture.read()).toBe('data'),
      };
    }));

  test('of a version that is restored during a collection', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create({ versioning: 'enabled' });
      await fixture.complete(await fixture.startUpload('data'));
      const marker = await fixture.delete();
      return {
        fixture,
        work: () => collectAll(fixture),
        concurrent: () => fixture.deleteVersion(marker),
        check: async () => expect(await fixture.read()).toBe('data'),
      };
    }));

  test('until the last version that shares them is deleted', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const data = 'x'.repeat(200_000);
    const original = await fixture.complete(await fixture.startUpload(data));
    const authz = await fixture.authorize('a', fixture.peer);
    const options = { wantBody: true, versionId: null, customerKey: null } as const;
    const source = await fixture.peer.reader.get(authz, options);
    if (source.kind !== 'found') throw new Error('The object is missing.');
    const copy = await fixture.peer.objects.copy(authz, source, { ...PLAIN_OBJECT, checksumAlgorithm: null });
    expect(copy.version.content.data).toEqual(original.content.data);
    await fixture.deleteVersion(original.id);
    await collectAll(fixture);
    expect(await fixture.read()).toBe(data);
    await fixture.deleteVersion(copy.version.id);
    await collectAll(fixture);
    expect(listRows(fixture)).toEqual([]);
  });
});

describe('unreferenced rows are deleted', () => {
  test('eight minutes after the object is overwritten, however old it is', async () => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    await fixture.complete(upload);
    await collectOnce(fixture);
    await fixture.advance(DAY_MS);
    await fixture.put('new');
    await fixture.advance(GARBAGE_RETENTION_MS - 1000);
    const { dueInMs } = await createCollector(fixture).collect(formatUploadName(upload));
    expect([Math.round((dueInMs ?? 0) / 100), countParts(fixture)]).toEqual([10, 1]);
    await fixture.advance(dueInMs ?? 0);
    const { freedBytes } = await createCollector(fixture).collect(formatUploadName(upload));
    expect([freedBytes > 'data'.length, listRows(fixture)]).toEqual([true, []]);
  });

  test('eight minutes after an overwrite by a node whose clock was far ahead', async () => {
    const fixture = await StoreFixture.create();
    await fixture.complete(await fixture.startUpload('data'));
    fixture.registers.nowMs += 365 * DAY_MS;
    await fixture.put('new');
    await collectOnce(fixture);
    expect(countParts(fixture)).toBe(1);
    await collectAll(fixture);
    expect(listRows(fixture)).toEqual([]);
  });

  test('at once after an abort, even on a full disk', async () => {
    const fixture = await StoreFixture.create();
    const upload = await interruptCompletion(fixture, await fixture.startUpload('data'));
    await putPart(fixture, upload, 100, 'spread');
    fixture.registers.isFull = true;
    expect(await collectOnce(fixture)).toEqual([]);
    await fixture.node.uploads.abort(upload);
    expect(await collectOnce(fixture)).toEqual([]);
    expect(fixture.registers.listLiveKeys()).toEqual([BUCKET_PREFIX + BUCKET]);
  });

  test('at once if a completion omits or supersedes them, and not before', async () => {
    const fixture = await StoreFixture.create();
    const upload = await interruptCompletion(fixture, await fixture.startUpload('old'));
    for (const number of [1, 2, 17, 17, 18]) await putPart(fixture, upload, number, `${number},`);
    await collectAll(fixture);
    expect([countParts(fixture), listWork(fixture)]).toEqual([6, []]);
    await completeParts(fixture, upload, [1, 17]);
    await collectOnce(fixture);
    expect([countParts(fixture), listRows(fixture, 'manifest').length, listWork(fixture)]).toEqual([2, 1, []]);
    expect(await fixture.read()).toBe('1,17,');
  });

  test.each(['deleted', 're-created'])('when an upload is aborted after its bucket was %s', async (action) => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    await (action === 'deleted' ? fixture.peer.buckets.delete(BUCKET) : fixture.recreateBucket());
    if (action === 're-created') await fixture.put('new');
    await fixture.peer.uploads.abort(upload);
    await collectOnce(fixture);
    expect(listRows(fixture)).toEqual([]);
    if (action === 're-created') expect(await fixture.read()).toBe('new');
  });

  test('without affecting other uploads of the key', async () => {
    const fixture = await StoreFixture.create();
    const [aborted, other] = [await fixture.startUpload('aborted'), await fixture.startUpload('data')];
    await interruptCompletion(fixture, other);
    await fixture.node.uploads.abort(aborted);
    await collectAll(fixture);
    expect([countParts(fixture), listRows(fixture, 'manifest').length]).toEqual([1, 1]);
    await fixture.complete(other);
    expect(await fixture.read()).toBe('data');
  });

  const closings = {
    aborted: [0, (fixture: StoreFixture, upload: Upload) => fixture.node.uploads.abort(upload)],
    completed: [1, (fixture: StoreFixture, upload: Upload) => fixture.complete(upload, fixture.node)],
  } as const;

  describe.each(Object.entries(closings))('when an upload is %s', (_name, [partsLeft, close]) => {
    test.each([1, 2, 20])('and swept while part %i is being written', (number) =>
      forEachInterleaving(async () => {
        const fixture = await StoreFixture.create();
        const upload = await fixture.startUpload('data');
        return {
          fixture,
          work: () => putPart(fixture, upload, number, 'late').catch(String),
          concurrent: () => close(fixture, upload).then(() => collectOnce(fixture)),
          check: async () => {
            await collectOnce(fixture);
            expect([countParts(fixture), listWork(fixture)]).toEqual([partsLeft, []]);
          },
        };
      }),
    );

    test('and swept while its rows are being confirmed', () =>
      forEachInterleaving(async () => {
        const fixture = await StoreFixture.create();
        const upload = await fixture.startUpload('data');
        await putPart(fixture, upload, 20, 'unused');
        return {
          fixture,
          work: () => collectOnce(fixture),
          concurrent: async () => {
            await close(fixture, upload);
            await collectOnce(fixture);
            fixture.registers.purgeTombstones();
          },
          check: async () => {
            await collectOnce(fixture);
            expect([countParts(fixture), listRows(fixture, 'upload-entry'), listWork(fixture)]).toEqual([
              partsLeft,
              [],
              [],
            ]);
          },
        };
      }));
  });

  test('when the object is overwritten while its unused parts are being deleted', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create();
      await fixture.complete(await fixture.startUpload('data'));
      return {
        fixture,
        work: () => collectOnce(fixture),
        concurrent: () => fixture.put('new'),
        check: () => collectAll(fixture).then(() => expect(listRows(fixture)).toEqual([])),
      };
    }));

  test('when the collector crashes at any step', async () => {
    for (let step = 0, errors = 1; errors > 0; step++) {
      const fixture = await StoreFixture.create();
      const upload = await fixture.startUpload('data');
      await putPart(fixture, upload, 20, 'more');
      await completeParts(fixture, upload, [1, 20]);
      await collectOnce(fixture);
      await fixture.delete();
      await fixture.advance(DAY_MS);
      let steps = 0;
      fixture.runBefore(
        () => steps++ === step,
        () => Promise.reject(new Error('crash')),
      );
      errors = (await collectOnce(fixture)).length;
      await collectOnce(fixture);
      expect(listRows(fixture)).toEqual([]);
    }
  });
});

test('a part that is not yet chosen is not confirmed, because a sweep could miss it', async () => {
  const fixture = await StoreFixture.create();
  const upload = await fixture.startUpload('data');
  const [name = ''] = listRows(fixture, 'part');
  const entry = fixture.registers.entries.get(name);
  fixture.registers.entries.delete(name);
  const arriveAfterSweep = async (): Promise<void> => {
    await fixture.peer.uploads.abort(upload);
    await collectOnce(fixture);
    if (entry) fixture.registers.entries.set(name, entry);
  };
  fixture.runBefore((operation, actual) => operation === 'update' && actual === name, arriveAfterSweep);
  await createCollector(fixture).collect(name);
  expect(listRows(fixture, 'part').filter((part) => !listWork(fixture).includes(part))).toEqual([]);
});

test('an upload whose creation was interrupted becomes listed, so that it can be aborted', async () => {
  const fixture = await StoreFixture.create();
  crashAt(fixture, 'update', 'upload-entry');
  await expect(createUpload(fixture)).rejects.toThrow('crash');
  await collectAll(fixture);
  expect([listRows(fixture, 'upload-entry').length, listWork(fixture)]).toEqual([1, []]);
});

test('an entry that a paused creator writes after its tombstone was purged is deleted', async () => {
  const fixture = await StoreFixture.create();
  const abort = async (): Promise<void> => {
    const id = findRowUpload(listRows(fixture, 'upload')[0] ?? '')?.id ?? '';
    await fixture.node.uploads.abort(await fixture.node.uploads.get(AUTHZ, id));
    fixture.registers.purgeTombstones();
  };
  fixture.runBefore((_operation, name) => name.startsWith(getTablePrefix('upload-entry')), abort);
  await createUpload(fixture);
  expect(listRows(fixture, 'upload-entry')).toHaveLength(1);
  await collectOnce(fixture);
  expect(listRows(fixture)).toEqual([]);
});

test('a register of another table is never deleted', async () => {
  const fixture = await StoreFixture.create();
  const name = `${getTablePrefix('events')}${AUTHZ.name}\0id`;
  await fixture.registers.update({ name, opId: null, change: () => encodeRow({}, { hasWork: true }) });
  await collectOnce(fixture, [name]);
  expect(fixture.registers.listLiveKeys()).toContain(name);
});

test.each([
  [10, 2],
  [100, 18],
])(
  'deleting %i parts takes %i range reads and one round per row, however many versions the key has',
  async (count, listings) => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const upload = await createUpload(fixture);
    for (const number of range(count)) await putPart(fixture, upload, number, 'x');
    await completeParts(fixture, upload, range(count));
    for (const number of range(50)) await fixture.put(String(number));
    await collectOnce(fixture);
    await fixture.deleteVersion('null');
    await fixture.advance(DAY_MS);
    fixture.registers.takeCosts();
    await collectOnce(fixture);
    expect(fixture.registers.takeCosts()).toMatchObject({ listings, reads: 2, rounds: count + 2 });
    expect(listRows(fixture)).toEqual([]);
  },
);
