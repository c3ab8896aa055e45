import { hash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import { findPartitionKey } from '../../../../src/common/domain/registers/partition.ts';
import { DAY_MS } from '../../../../src/model/buckets/lifecycle-rules.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { combineEtags } from '../../../../src/model/records/checksums.ts';
import { getTablePrefix } from '../../../../src/model/records/row-names.ts';
import type { UploadQuery } from '../../../../src/model/uploads/upload-listing.ts';
import { findRowUpload, type Upload } from '../../../../src/model/uploads/upload-records.ts';
import { BUCKET, forEachInterleaving, StoreFixture } from '../../../support/store-fixture.ts';
import {
  AUTHZ,
  collectAll,
  collectOnce,
  completeParts,
  crashAt,
  createUpload,
  listRows,
  putPart,
  range,
} from './upload-fixture.ts';

const NO_SUCH_UPLOAD = { code: 'NoSuchUpload' };
const IF_ABSENT = { id: 'absent', holds: (version: unknown) => version === null };
const FIRST_PART = [{ number: 1, etag: null, checksum: null }];
const ALL_PARTS = { after: 0, limit: 1000, customerKey: null };
const ALL_UPLOADS: UploadQuery = { prefix: '', delimiter: '', keyMarker: '', idMarker: '', limit: 1000 };

async function listUploads(fixture: StoreFixture, query: Partial<UploadQuery> = {}) {
  return await fixture.peer.uploads.list(await fixture.peer.buckets.get(BUCKET), { ...ALL_UPLOADS, ...query });
}

describe('placement', () => {
  test("an upload of 16 parts needs only its key's replicas and the bucket record", async () => {
    const fixture = await StoreFixture.create({ quota: { bytes: 1000, objects: null } });
    const partitions = new Set<string>();
    fixture.registers.beforeOperation = (operation, name) => {
      if (operation === 'list' || !name.startsWith(BUCKET_PREFIX.slice(0, 2)))
        partitions.add(findPartitionKey(name) ?? (operation === 'list' ? 'whole cluster' : name));
      return Promise.resolve();
    };
    const upload = await createUpload(fixture);
    for (const number of range(16)) await putPart(fixture, upload, number, 'x');
    await fixture.peer.uploads.listParts(await fixture.peer.uploads.get(AUTHZ, upload.id), ALL_PARTS);
    await completeParts(fixture, upload, range(16));
    expect(await fixture.read()).toHaveLength(16);
    await fixture.delete();
    await collectAll(fixture);
    expect([...partitions, ...listRows(fixture)]).toEqual([AUTHZ.name]);
  });

  test.each(['a', 'a#1', 'a/00017/b'])(
    'other parts of "%s" are in 16 partitions that identify the upload',
    async (key) => {
      const fixture = await StoreFixture.create();
      const upload = await createUpload(fixture, {}, key);
      for (const number of range(48)) await putPart(fixture, upload, number, 'x');
      const names = listRows(fixture, 'part');
      expect(new Set(names.map(findPartitionKey)).size).toBe(17);
      for (const name of names)
        expect(findRowUpload(name)).toEqual({ table: 'part', name: upload.name, id: upload.id });
    },
  );
});

test.each([1, 17])('part %d is replaced by a later upload through a node whose clock is behind', async (number) => {
  const fixture = await StoreFixture.create();
  const upload = await createUpload(fixture);
  fixture.registers.hasSharedClock = false;
  for (const data of ['first', 'second', 'third']) {
    await putPart(fixture, upload, number, data);
    fixture.registers.nowMs -= 1000;
  }
  await completeParts(fixture, upload, [number]);
  expect(await fixture.read()).toBe('third');
});

describe('ListParts', () => {
  test('merges the partitions in 17 range reads, and lists the latest upload of each part', async () => {
    const fixture = await StoreFixture.create();
    const { id } = await createUpload(fixture);
    const get = (): Promise<Upload> => fixture.peer.uploads.get(AUTHZ, id);
    for (const number of range(1010)) await putPart(fixture, await get(), number, 'old');
    const [oldest] = listRows(fixture, 'part');
    for (const number of [1, 1, 1, 40, 40, 40]) await putPart(fixture, await get(), number, 'newer');
    // Confirming a part rewrites its record, which must not make it the latest.
    await collectOnce(fixture, [oldest ?? '']);
    const upload = await get();
    fixture.registers.takeCosts();
    const { parts, isTruncated } = await fixture.peer.uploads.listParts(upload, ALL_PARTS);
    expect([parts.map(({ number }) => number), isTruncated]).toEqual([range(1000), true]);
    expect(parts.filter(({ size }) => size === 'newer'.length).map(({ number }) => number)).toEqual([1, 40]);
    expect(fixture.registers.takeCosts()).toMatchObject({ listings: 17, reads: 0 });
    const rest = await fixture.peer.uploads.listParts(upload, { ...ALL_PARTS, after: 1000, limit: 10 });
    expect([rest.parts.length, rest.parts[0]?.number, rest.isTruncated]).toEqual([10, 1001, false]);
  });

  test('reads on when all parts are in one partition', async () => {
    const fixture = await StoreFixture.create();
    const upload = await createUpload(fixture);
    const numbers = range(200).map((i) => 16 * i + 1);
    for (const number of numbers) await putPart(fixture, upload, number, 'x');
    const { parts } = await fixture.peer.uploads.listParts(await fixture.peer.uploads.get(AUTHZ, upload.id), ALL_PARTS);
    expect(parts.map(({ number }) => number)).toEqual(numbers);
  });
});

describe('CompleteMultipartUpload', () => {
  test.each(['complete', 'abort'])('and AbortMultipartUpload never both succeed when %s is paused', (paused) =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create();
      const upload = await fixture.startUpload('data');
      const results: Record<string, string> = {};
      const record = (name: string, request: Promise<unknown>): Promise<unknown> =>
        request.then(
          () => (results[name] = 'succeeded'),
          (error: unknown) => (results[name] = (error as { code: string }).code),
        );
      const complete = (): Promise<unknown> => record('complete', fixture.complete(upload));
      const abort = (): Promise<unknown> => record('abort', fixture.node.uploads.abort(upload));
      return {
        fixture,
        work: paused === 'complete' ? complete : abort,
        concurrent: () => (paused === 'complete' ? abort() : complete()).then(() => collectAll(fixture)),
        check: async () => {
          expect(Object.values(results).toSorted()).toEqual(['NoSuchUpload', 'succeeded']);
          await collectAll(fixture);
          const isCompleted = results.complete === 'succeeded';
          expect([await fixture.read(), listRows(fixture).length]).toEqual(isCompleted ? ['data', 3] : [null, 0]);
        },
      };
    }),
  );

  test('returns the same version as a concurrent duplicate, even with If-None-Match', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create({ versioning: 'enabled' });
      const upload = await fixture.startUpload('data');
      const request = { parts: FIRST_PART, precondition: IF_ABSENT };
      const versions: unknown[] = [];
      return {
        fixture,
        work: async () => versions.push(await fixture.peer.uploads.complete(AUTHZ, upload.id, request)),
        concurrent: async () => versions.push(await fixture.node.uploads.complete(AUTHZ, upload.id, request)),
        check: async () => {
          expect(versions[1]).toEqual(versions[0]);
          expect(await fixture.listVersionBodies()).toEqual(['data']);
        },
      };
    }));

  test('can be retried after a crash at any step', async () => {
    for (let step = 0, isDone = false; !isDone; step++) {
      const fixture = await StoreFixture.create({ versioning: 'enabled' });
      const upload = await fixture.startUpload('data');
      await putPart(fixture, upload, 2, 'unused');
      let steps = 0;
      fixture.runBefore(
        () => steps++ === step,
        () => Promise.reject(new Error('crash')),
      );
      isDone = await fixture.complete(upload).then(Boolean, () => false);
      fixture.registers.beforeOperation = () => Promise.resolve();
      const { id } = await fixture.complete(upload, fixture.node);
      expect([await fixture.read(id), await fixture.listVersionBodies()]).toEqual(['data', ['data']]);
      await fixture.put('applies any pending change');
      await collectOnce(fixture);
      // The upload row, its manifest and its part.
      expect(listRows(fixture)).toHaveLength(3);
    }
  });

  test('closes the upload as soon as it has committed', async () => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    crashAt(fixture, 'update', 'upload');
    await expect(fixture.complete(upload)).rejects.toThrow('crash');
    expect(await fixture.node.uploads.find(AUTHZ, upload.id)).toBeNull();
    await expect(fixture.node.uploads.abort(upload)).rejects.toMatchObject(NO_SUCH_UPLOAD);
    await collectAll(fixture);
    expect(await fixture.read()).toBe('data');
  });

  test('leaves the upload open, without a manifest, if its precondition fails', async () => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    await fixture.put('old');
    const request = completeParts(fixture, upload, [1], { precondition: IF_ABSENT });
    await expect(request).rejects.toMatchObject({ code: 'PreconditionFailed' });
    expect(listRows(fixture, 'manifest')).toEqual([]);
    await fixture.complete(upload);
    expect(await fixture.read()).toBe('data');
  });

  test('never replaces a concurrently written object with If-None-Match', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create();
      const upload = await fixture.startUpload('data');
      return {
        fixture,
        work: () =>
          fixture.node.uploads.complete(AUTHZ, upload.id, { parts: FIRST_PART, precondition: IF_ABSENT }).catch(String),
        concurrent: () => fixture.put('other'),
        check: async () => expect(await fixture.read()).toBe('other'),
      };
    }));

  test('requires 5 MiB in every part but the last, unless it imports a version', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const upload = await fixture.startUpload('one');
    await putPart(fixture, upload, 2, 'two');
    await expect(completeParts(fixture, upload, [1, 2], {})).rejects.toMatchObject({ code: 'EntityTooSmall' });
    await expect(completeParts(fixture, upload, [1, 3])).rejects.toMatchObject({ code: 'InvalidPart' });
    const imported = { versionId: 'foreign', modifiedMs: 1234, etag: 'abc-2' };
    const expected = { id: 'foreign', modifiedMs: 1234, content: { etag: 'abc-2', size: 6, data: { partCount: 2 } } };
    for (let attempt = 0; attempt < 2; attempt++)
      expect(await completeParts(fixture, upload, [1, 2], { imported })).toMatchObject(expected);
    expect(await fixture.peer.reader.find(await fixture.authorize(), 'foreign')).toMatchObject({ version: expected });
  });
});

describe('a repeated CompleteMultipartUpload', () => {
  test.each([
    ['overwrite a newer object', (fixture: StoreFixture) => fixture.put('new'), 'new'],
    ['restore a deleted object', (fixture: StoreFixture) => fixture.delete(), null],
  ])('does not %s', async (_name, change, expected) => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    const version = await fixture.complete(upload);
    await change(fixture);
    expect(await fixture.complete(upload, fixture.node)).toEqual(version);
    await collectAll(fixture);
    await expect(fixture.complete(upload, fixture.node)).rejects.toMatchObject(NO_SUCH_UPLOAD);
    expect(await fixture.read()).toBe(expected);
  });

  test('fails after an abort that was interrupted after its commit', async () => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    crashAt(fixture, 'update', 'upload');
    await expect(fixture.node.uploads.abort(upload)).rejects.toThrow('crash');
    await expect(fixture.complete(upload)).rejects.toMatchObject(NO_SUCH_UPLOAD);
  });

  test.each(['complete', 'abort'])('starts from a row that lags behind an interrupted %s', async (first) => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const upload = await fixture.startUpload('data');
    const { uploads } = fixture.node;
    crashAt(fixture, 'update', 'upload');
    await expect(first === 'abort' ? uploads.abort(upload) : fixture.complete(upload)).rejects.toThrow('crash');
    const stale = await uploads.findForCompletion(AUTHZ, upload.id);
    expect(stale).not.toBeNull();
    const result = await uploads.complete(AUTHZ, upload.id, { parts: FIRST_PART }, stale).catch((e: unknown) => e);
    expect(result).toMatchObject(first === 'abort' ? NO_SUCH_UPLOAD : { content: { size: 4 } });
    await collectAll(fixture);
    expect([await fixture.listVersionBodies(), listRows(fixture).length]).toEqual(
      first === 'abort' ? [[], 0] : [['data'], 3],
    );
  });

  test('does not write into a re-created bucket', async () => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    await fixture.recreateBucket();
    await expect(fixture.complete(upload)).rejects.toMatchObject(NO_SUCH_UPLOAD);
    await expect(putPart(fixture, upload, 2, 'more')).rejects.toMatchObject(NO_SUCH_UPLOAD);
    expect((await listUploads(fixture)).uploads).toEqual([]);
  });

  test('does not acknowledge a commit that lost a race with DeleteBucket', async () => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    const authz = await fixture.authorize();
    const complete = (): Promise<unknown> => fixture.node.uploads.complete(authz, upload.id, { parts: FIRST_PART });
    const isFirstWrite = (operation: string, name: string): boolean => operation === 'update' && name === authz.name;
    fixture.runBefore(isFirstWrite, () => fixture.peer.buckets.delete(BUCKET));
    await expect(complete()).rejects.toMatchObject({ code: 'DHT_ERR_OUTCOME_UNKNOWN' });
    await expect(complete()).rejects.toMatchObject({ code: 'NoSuchBucket' });
  });
});

describe('CreateMultipartUpload', () => {
  test('does not list an upload that was aborted before its entry was written', async () => {
    const fixture = await StoreFixture.create();
    const abort = async (): Promise<void> => {
      const id = findRowUpload(listRows(fixture, 'upload')[0] ?? '')?.id ?? '';
      await fixture.node.uploads.abort(await fixture.node.uploads.get(AUTHZ, id));
    };
    fixture.runBefore((_operation, name) => name.startsWith(getTablePrefix('upload-entry')), abort);
    await createUpload(fixture);
    expect((await listUploads(fixture)).uploads).toEqual([]);
  });

  test('reports an unknown outcome if only its entry cannot be written', async () => {
    const fixture = await StoreFixture.create();
    fixture.registers.interceptUpdate = ({ name }, apply) =>
      findRowUpload(name)?.table === 'upload'
        ? apply()
        : { kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: '' };
    await expect(createUpload(fixture)).rejects.toMatchObject({ code: 'DHT_ERR_OUTCOME_UNKNOWN' });
  });
});

test('ListMultipartUploads skips a large common prefix, and never splits an upload ID at the delimiter', async () => {
  const fixture = await StoreFixture.create();
  for (const key of ['a', ...range(4100).map((i) => `b0${i}`), 'c']) await createUpload(fixture, {}, key);
  fixture.registers.takeCosts();
  const { uploads, commonPrefixes, next } = await listUploads(fixture, { delimiter: '0' });
  expect([uploads.map(({ key }) => key), commonPrefixes, next]).toEqual([['a', 'c'], ['b0'], null]);
  expect(fixture.registers.takeCosts()).toMatchObject({ listings: 3, reads: 0 });
  expect((await listUploads(fixture, { prefix: 'a\0' })).uploads).toEqual([]);
});

describe('quotas', () => {
  const EXCEEDED = { code: 'QuotaExceeded' };

  test('count superseded parts until the upload is completed, and then only the object', async () => {
    const fixture = await StoreFixture.create({ quota: { bytes: 10, objects: null } });
    const upload = await fixture.startUpload('1234');
    await putPart(fixture, upload, 1, '123');
    await putPart(fixture, upload, 20, '123');
    expect(await fixture.peer.uploads.measure(await fixture.peer.uploads.get(AUTHZ, upload.id))).toMatchObject({
      bytes: 10,
      objects: 0,
    });
    await expect(putPart(fixture, upload, 2, '1')).rejects.toMatchObject(EXCEEDED);
    await fixture.complete(upload);
    await expect(fixture.put('12345678', {}, 'b')).rejects.toMatchObject(EXCEEDED);
    await fixture.put('1234567', {}, 'b');
  });

  test('do not prevent an abort while parts are unavailable', async () => {
    const fixture = await StoreFixture.create({ quota: { bytes: 10, objects: null } });
    const upload = await fixture.startUpload('1234');
    fixture.failReads((name) => name.startsWith(getTablePrefix('part')));
    await fixture.peer.uploads.abort(upload);
    expect(await fixture.peer.uploads.find(AUTHZ, upload.id)).toBeNull();
  });

  test('bound the metadata of open uploads', async () => {
    const fixture = await StoreFixture.create({ quota: { bytes: 10, objects: null } });
    const bucket = await fixture.peer.buckets.get(BUCKET);
    const upload = await createUpload(fixture);
    const { metadataBytes } = await fixture.peer.uploads.measure(upload);
    const amount = { bytes: 0, objects: 0, metadataBytes: 64 * 2 ** 20 - metadataBytes };
    await fixture.peer.quotas.reserve(bucket, { amount });
    await expect(createUpload(fixture)).rejects.toMatchObject(EXCEEDED);
    await expect(putPart(fixture, upload, 1, '')).rejects.toMatchObject(EXCEEDED);
    await fixture.peer.uploads.abort(upload);
    await createUpload(fixture);
  });
});

describe('encryption', () => {
  const key = Buffer.alloc(32, 7);
  const customerKey = { key, md5: hash('md5', key, 'base64') };
  const requests = [{ kind: 'sse-s3' }, { kind: 'sse-kms', keyId: 'aws/s3' }, { kind: 'sse-c', customerKey }] as const;

  test.each(requests)('with $kind, no register reveals a digest of the plaintext', async (encryption) => {
    const fixture = await StoreFixture.create();
    const partKey = encryption.kind === 'sse-c' ? customerKey : null;
    const upload = await createUpload(fixture, { encryption, checksum: { algorithm: 'SHA256', type: 'COMPOSITE' } });
    const part = await putPart(fixture, upload, 1, 'secret data', partKey);
    const md5 = hash('md5', 'secret data');
    expect([part.etag === md5, part.checksum?.value]).toEqual([
      encryption.kind === 'sse-s3',
      hash('sha256', 'secret data', 'base64'),
    ]);
    const listed = await fixture.peer.uploads.listParts(upload, { ...ALL_PARTS, customerKey: partKey });
    expect(listed.parts).toMatchObject([{ etag: part.etag, checksum: { value: part.checksum?.value } }]);
    const request = { parts: [{ number: 1, ...part }], customerKey: partKey };
    const { content } = await fixture.peer.uploads.complete(AUTHZ, upload.id, request);
    expect(content.etag).toBe(combineEtags([part.etag]));
    await fixture.advance(DAY_MS);
    expect((await fixture.node.uploads.complete(AUTHZ, upload.id, request)).content).toEqual(content);
    const stored = [...fixture.registers.entries.values()]
      .map(({ record, body }) => JSON.stringify(record) + String(body))
      .join();
    const digests = [
      md5,
      combineEtags([md5]),
      hash('sha256', 'secret data'),
      part.checksum?.value,
      content.checksum?.value,
    ];
    expect(['secret data', ...digests].filter((text) => stored.includes(text ?? ''))).toEqual([]);
  });
});
