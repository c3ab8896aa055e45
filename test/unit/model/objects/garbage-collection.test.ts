import { describe, expect, test } from '@jest/globals';
import {
  BUCKET_PREFIX,
  PART_PREFIX,
  MANIFEST_PREFIX,
  UPLOAD_PREFIX,
  VERSION_PREFIX,
} from '../../../../src/model/documents/reserved-names.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { DAY_MS } from '../../../../src/model/objects/lifecycle-rules.ts';
import { partName } from '../../../../src/model/objects/manifests.ts';
import { PartGarbageCollector, PART_GC_OPTIONS } from '../../../../src/model/objects/garbage-collector.ts';
import { uploadName, type Upload } from '../../../../src/model/objects/multipart-uploads.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { BUCKET, forEachInterleaving, StoreFixture, createStreamedWrite } from '../../../support/store-fixture.ts';

const { graceMs } = PART_GC_OPTIONS;
const AUTHZ = authorizeOwner(BUCKET, 'a');

function createCollector({ registers, clock, node: { manifests, uploads } }: StoreFixture): PartGarbageCollector {
  const deps = { registers, parts: manifests, uploads, clock, owns: () => true, log: silentLog, rules: ALL_RULES };
  return new PartGarbageCollector(deps, PART_GC_OPTIONS);
}

/** Scans once and waits for the second check. */
async function collect(fixture: StoreFixture): Promise<void> {
  await createCollector(fixture).scan();
  await fixture.advance(graceMs + 1);
}

function count({ registers }: StoreFixture, prefix = PART_PREFIX): number {
  return registers.listLiveKeys().filter((name) => name.startsWith(prefix)).length;
}

/** Makes the next matching register operation throw, as if the node had crashed. */
function crashAt(fixture: StoreFixture, operation: string, prefix: string): void {
  fixture.runBefore(
    (actual, name) => actual === operation && name.startsWith(prefix),
    () => Promise.reject(new Error('crash')),
  );
}

/** Completes an upload, but crashes before the operation. */
async function interruptedUpload(fixture: StoreFixture, operation: string, prefix: string): Promise<Upload> {
  const upload = await fixture.startUpload('data');
  crashAt(fixture, operation, prefix);
  await expect(fixture.complete(upload)).rejects.toThrow('crash');
  return upload;
}

describe('referenced parts are kept', () => {
  /** Each creates a reference, and returns a function that reads the data through it. */
  const references: Record<string, (fixture: StoreFixture) => Promise<() => Promise<string | null>>> = {
    'the current version': async (fixture) => {
      await fixture.complete(await fixture.startUpload('data'));
      return () => fixture.read();
    },
    'a noncurrent version': async (fixture) => {
      const { versionId } = await fixture.complete(await fixture.startUpload('data'));
      for (const body of ['newer', 'newest']) await fixture.put(body);
      return () => fixture.read(versionId);
    },
    'an incomplete upload': async (fixture) => {
      const upload = await fixture.startUpload('data');
      return () => fixture.complete(upload).then(() => fixture.read());
    },
    'an upload whose completion was interrupted': async (fixture) => {
      const upload = await interruptedUpload(fixture, 'put', `${BUCKET}/a`);
      return () => fixture.complete(upload).then(() => fixture.read());
    },
  };
  const conditions: Record<string, (fixture: StoreFixture) => (() => void) | void> = {
    'all reads succeed': () => undefined,
    'listings return an empty first page': (fixture) => fixture.timeOutFirstPages(),
    ...Object.fromEntries(
      Object.entries({
        objects: `${BUCKET}/`,
        'noncurrent versions': VERSION_PREFIX,
        uploads: UPLOAD_PREFIX,
        manifests: MANIFEST_PREFIX,
        buckets: BUCKET_PREFIX,
      }).map(([resource, prefix]) => [
        `${resource} are unavailable`,
        (fixture: StoreFixture) => fixture.failReads((name) => name.startsWith(prefix) && name !== prefix),
      ]),
    ),
  };

  describe.each(Object.entries(references))('of %s', (_reference, create) => {
    test.each(Object.entries(conditions))('when %s', async (_condition, inject) => {
      const fixture = await StoreFixture.create({ versioning: 'enabled' });
      const read = await create(fixture);
      await fixture.advance(2 * DAY_MS);
      const recover = inject(fixture);
      await collect(fixture);
      recover?.();
      expect(await read()).toBe('data');
    });
  });

  test('of an upload that does not record when its bucket was created', async () => {
    const fixture = await StoreFixture.create();
    const { bucketMs: _bucketMs, ...upload } = await fixture.startUpload('data');
    await fixture.node.documents.write(uploadName(upload), upload, { kind: 'none' });
    await collect(fixture);
    expect(count(fixture)).toBe(1);
  });

  test('of an incomplete upload that is scheduled for collection by mistake', async () => {
    const fixture = await StoreFixture.create();
    createCollector(fixture).scheduleCheck((await fixture.startUpload('data')).id);
    await fixture.advance(graceMs + 1);
    expect(count(fixture)).toBe(1);
  });

  test('of an old upload that is completed during the scan', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create();
      const upload = await fixture.startUpload('data');
      await fixture.advance(2 * DAY_MS);
      return {
        fixture,
        work: () => collect(fixture),
        concurrent: () => fixture.complete(upload),
        check: async () => expect(await fixture.read()).toBe('data'),
      };
    }));

  test('of a version that is restored during the check', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create({ versioning: 'enabled' });
      const upload = await fixture.startUpload('data');
      await fixture.complete(upload);
      const marker = await fixture.delete();
      createCollector(fixture).scheduleCheck(upload.id);
      return {
        fixture,
        work: () => fixture.advance(graceMs + 1),
        concurrent: () => fixture.deleteVersion(marker),
        check: async () => expect(await fixture.read()).toBe('data'),
      };
    }));

  test('of a streamed version that is written during the scan', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create({ versioning: 'enabled' });
      return {
        fixture,
        work: () => fixture.peer.objects.putStream(AUTHZ, createStreamedWrite('data')),
        concurrent: () => collect(fixture),
        check: async () => expect(await fixture.read()).toBe('data'),
      };
    }));
});

describe('unreferenced parts are deleted', () => {
  test('after the grace period when the object is overwritten', async () => {
    const fixture = await StoreFixture.create();
    await fixture.complete(await fixture.startUpload('data'));
    await fixture.put('new');
    await fixture.advance(graceMs - 1);
    expect(count(fixture)).toBe(1);
    await fixture.advance(2);
    expect([count(fixture), count(fixture, MANIFEST_PREFIX)]).toEqual([0, 0]);
  });

  test('a full grace period after the overwrite, even if a scan ran just before it', async () => {
    const fixture = await StoreFixture.create();
    await fixture.complete(await fixture.startUpload('data'));
    await fixture.advance(DAY_MS);
    await createCollector(fixture).scan();
    await fixture.advance(graceMs - 1);
    await fixture.put('new');
    await fixture.advance(graceMs - 1);
    expect(count(fixture)).toBe(1);
  });

  test('by a scan when the node that replaced their object has stopped', async () => {
    const fixture = await StoreFixture.create();
    await fixture.complete(await fixture.startUpload('data'));
    await fixture.put('new');
    fixture.peer.stop();
    await fixture.advance(DAY_MS);
    await collect(fixture);
    expect(count(fixture)).toBe(0);
  });

  test('after a day when a crash left them without a manifest', async () => {
    const fixture = await StoreFixture.create();
    await fixture.registers.putStream({
      ...createStreamedWrite('data'),
      name: partName('id', { number: 1, unique: '0' }),
    });
    fixture.timeOutFirstPages();
    await collect(fixture);
    expect(count(fixture)).toBe(1);
    await fixture.advance(DAY_MS);
    await collect(fixture);
    expect(count(fixture)).toBe(0);
  });

  test.each(['deleted', 're-created'])('when the bucket of their upload is %s', async (action) => {
    const fixture = await StoreFixture.create();
    await fixture.startUpload('data');
    await (action === 'deleted' ? fixture.peer.buckets.delete(BUCKET) : fixture.recreateBucket());
    await collect(fixture);
    expect([count(fixture), count(fixture, UPLOAD_PREFIX)]).toEqual([0, 0]);
  });

  test('without affecting other uploads', async () => {
    const fixture = await StoreFixture.create();
    const [aborted, other] = [await fixture.startUpload('aborted'), await fixture.startUpload('data')];
    await fixture.node.uploads.abort(AUTHZ, aborted.id);
    await fixture.complete(other);
    expect([count(fixture), await fixture.read()]).toEqual([1, 'data']);
  });
});

describe('AbortMultipartUpload', () => {
  test('and CompleteMultipartUpload never both succeed', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create();
      const upload = await fixture.startUpload('data');
      const succeeded: string[] = [];
      const record = (name: string, request: Promise<unknown>) => request.then(() => succeeded.push(name), String);
      return {
        fixture,
        work: () => record('complete', fixture.complete(upload)),
        concurrent: () => record('abort', fixture.node.uploads.abort(AUTHZ, upload.id)),
        check: async () => {
          expect(succeeded).toHaveLength(1);
          expect(await fixture.read()).toBe(succeeded[0] === 'complete' ? 'data' : null);
        },
      };
    }));

  test('keeps the parts of a completed object, even when it is repeated', async () => {
    const fixture = await StoreFixture.create();
    const upload = await interruptedUpload(fixture, 'delete', UPLOAD_PREFIX);
    await fixture.advance(2 * DAY_MS);
    crashAt(fixture, 'delete', UPLOAD_PREFIX);
    await expect(fixture.node.uploads.abort(AUTHZ, upload.id)).rejects.toThrow('crash');
    await fixture.node.uploads.abort(AUTHZ, upload.id);
    await collect(fixture);
    expect(await fixture.read()).toBe('data');
  });

  test('keeps the parts of a completed object when the manifest is unavailable', async () => {
    const fixture = await StoreFixture.create();
    const upload = await interruptedUpload(fixture, 'delete', UPLOAD_PREFIX);
    fixture.failReads((name) => name.startsWith(MANIFEST_PREFIX));
    await expect(fixture.node.uploads.abort(AUTHZ, upload.id)).rejects.toMatchObject({ code: 'DHT_ERR_NO_QUORUM' });
    expect(count(fixture)).toBe(1);
  });

  test('keeps the parts for a day in case a delayed completion still writes the object', async () => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    fixture.runBefore(
      (operation, name) => operation === 'put' && name === AUTHZ.name,
      async () => {
        await fixture.advance(DAY_MS / 2);
        await fixture.node.uploads.abort(AUTHZ, upload.id);
        await collect(fixture);
      },
    );
    await fixture.complete(upload);
    expect(await fixture.read()).toBe('data');
  });
});

describe('a retried CompleteMultipartUpload', () => {
  test.each([
    ['overwrite a newer object', (fixture: StoreFixture) => fixture.put('new'), 'new'],
    ['restore a deleted object', (fixture: StoreFixture) => fixture.delete(), null],
  ])('does not %s', async (_name, change, expected) => {
    const fixture = await StoreFixture.create();
    const upload = await interruptedUpload(fixture, 'delete', UPLOAD_PREFIX);
    await change(fixture);
    await collect(fixture);
    await fixture.complete(upload, fixture.node);
    expect(await fixture.read()).toBe(expected);
  });

  test('fails after an interrupted abort', async () => {
    const fixture = await StoreFixture.create();
    const upload = await interruptedUpload(fixture, 'put', `${BUCKET}/a`);
    await fixture.advance(graceMs);
    crashAt(fixture, 'delete', UPLOAD_PREFIX);
    await expect(fixture.node.uploads.abort(AUTHZ, upload.id)).rejects.toThrow('crash');
    await expect(fixture.complete(upload, fixture.node)).rejects.toMatchObject({ code: 'NoSuchUpload' });
  });

  test('does not write into a re-created bucket', async () => {
    const fixture = await StoreFixture.create();
    const upload = await fixture.startUpload('data');
    await fixture.recreateBucket();
    await expect(fixture.complete(upload)).rejects.toMatchObject({ code: 'NoSuchUpload' });
  });
});
