/** Requests in flight, and nodes with cached bucket settings, must not destroy a version that is now protected. */
import { describe, expect, test } from '@jest/globals';
import { createAdminUser } from '../../../../src/model/access/principal.ts';
import { BUCKET_PREFIX, VERSION_PREFIX } from '../../../../src/model/documents/reserved-names.ts';
import { SETTINGS_CACHE } from '../../../../src/model/documents/document-cache.ts';
import { assertDefined } from '../../../../src/common/domain/assert.ts';
import { hasLegalHold } from '../../../../src/model/objects/object-lock.ts';
import type { Objects } from '../../../../src/model/objects/objects.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import {
  BUCKET,
  forEachInterleaving,
  LEGAL_HOLD,
  StoreFixture,
  createStreamedWrite,
  UNCONDITIONAL,
  WRITE,
} from '../../../support/store-fixture.ts';

const AUTHZ = authorizeOwner(BUCKET, 'a');
const LATE = { ...WRITE, body: Buffer.from('late') };
const LOCK_ENABLED = { versioning: 'enabled', objectLock: { default: null } } as const;
const RETRY = { kind: 'not-applied', code: 'DHT_ERR_OVERLOADED' };
const WRITES: Record<string, (objects: Objects) => Promise<unknown>> = {
  PutObject: (objects) => objects.put(AUTHZ, LATE),
  'streamed PutObject': (objects) => objects.putStream(AUTHZ, createStreamedWrite('late')),
  DeleteObject: (objects) => objects.delete(AUTHZ, UNCONDITIONAL),
  DeleteObjectVersion: (objects) => objects.deleteVersion(AUTHZ, 'null', (record) => !hasLegalHold(record)),
};

describe.each(['off', 'suspended'] as const)('a request that began with versioning %s', (versioning) => {
  describe.each(['current', 'noncurrent'])('keeps a %s null version that is locked concurrently:', (position) => {
    test.each(Object.entries(WRITES))('%s', (_name, write) =>
      forEachInterleaving(async () => {
        const fixture = await StoreFixture.create({ versioning });
        await fixture.put('evidence');
        await fixture.node.buckets.find(BUCKET);
        let isLocked = false;
        return {
          fixture,
          work: () => write(fixture.node.objects),
          concurrent: async () => {
            await fixture.configure(LOCK_ENABLED);
            if (position === 'noncurrent') await fixture.put('newer');
            isLocked = (await fixture.read('null')) === 'evidence' && (await fixture.update('null', LEGAL_HOLD));
          },
          check: async () => {
            await fixture.put('next');
            const { entries } = fixture.registers;
            const bodies = fixture.registers.listLiveKeys().map((name) => String(entries.get(name)?.body));
            if (isLocked) expect(bodies).toContain('evidence');
          },
        };
      }),
    );
  });
});

test('a write under suspended versioning keeps a noncurrent null version that is locked while it is replaced', () =>
  forEachInterleaving(async () => {
    const fixture = await StoreFixture.create();
    await fixture.put('evidence');
    await fixture.configure({ versioning: 'enabled' });
    await fixture.put('newer');
    await fixture.configure({ versioning: 'suspended' });
    const name = assertDefined(
      fixture.registers.listLiveKeys().find((item) => item.startsWith(VERSION_PREFIX)),
      'version',
    );
    let isLocked = false;
    return {
      fixture,
      work: () => fixture.node.objects.put(AUTHZ, LATE),
      // A PutObjectLegalHold that located the version before the write began.
      concurrent: async () => {
        const current = fixture.registers.entries.get(name)?.record;
        if (current?.kind !== 'object') return;
        const meta = [...current.meta, ['!legal-hold', 'ON'] as const];
        isLocked = (await fixture.registers.updateMetadata({ ...WRITE, name, current, meta })).kind === 'stored';
      },
      check: () => Promise.resolve(expect(fixture.registers.listLiveKeys().includes(name)).toBe(isLocked)),
    };
  }));

test('a write under suspended versioning replaces only the null version', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('null');
  await fixture.configure({ versioning: 'enabled' });
  for (const body of ['first', 'second']) await fixture.put(body);
  await fixture.configure({ versioning: 'suspended' });
  await fixture.put('new');
  expect(await fixture.listVersionBodies()).toEqual(['new', 'second', 'first']);
});

test('a write under suspended versioning keeps a null version that is newer than itself', async () => {
  const fixture = await StoreFixture.create({ versioning: 'suspended' });
  fixture.runBefore(
    (operation) => operation === 'list',
    async () => {
      await fixture.put('newer');
      await fixture.configure({ versioning: 'enabled' });
      await fixture.put('newest');
    },
  );
  await fixture.node.objects.put(AUTHZ, LATE);
  expect(await fixture.listVersionBodies()).toEqual(['newest', 'newer']);
});

test.each(Object.entries(WRITES).slice(0, 3))('an unversioned %s keeps a version with an ID', async (_name, write) => {
  const fixture = await StoreFixture.create();
  await fixture.node.buckets.find(BUCKET);
  await fixture.configure({ versioning: 'enabled' });
  const versionId = await fixture.put('data');
  expect(await write(fixture.node.objects)).toMatchObject(RETRY);
  await write(fixture.node.objects);
  expect(await fixture.read(versionId)).toBe('data');
});

test('an unknown outcome is not reported as "not applied" when a later round finds a protected version', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('data', LEGAL_HOLD);
  const put = fixture.registers.put.bind(fixture.registers);
  const unknown = { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail: '' } as const;
  fixture.registers.put = (request) => put(request).then(() => unknown);
  expect(await fixture.node.objects.put(AUTHZ, LATE)).toEqual(unknown);
});

test('a locked version that is left over from a deleted bucket is not overwritten', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('data', { 'retention-mode': 'GOVERNANCE', 'retain-until': String(2 ** 50), versioned: 'yes' });
  expect(await fixture.node.objects.put(AUTHZ, LATE)).toMatchObject({ code: 'DHT_ERR_FORBIDDEN' });
});

describe('a slow unversioned upload fails', () => {
  const uploadWhile = (action: () => Promise<unknown>) => ({
    ...createStreamedWrite(''),
    source: { next: () => action().then(() => null) },
  });

  test('if versioning was enabled while its body arrived', async () => {
    const fixture = await StoreFixture.create();
    await fixture.put('data');
    const enable = () => fixture.run(fixture.peer.buckets.updateOnAllNodes(BUCKET, () => ({ versioning: 'enabled' })));
    expect(await fixture.node.objects.putStream(AUTHZ, uploadWhile(enable))).toMatchObject(RETRY);
    expect(await fixture.listVersionBodies()).toEqual(['data']);
  });

  test.each(['off', 'enabled'] as const)(
    'if default encryption was enabled while its body arrived (versioning %s)',
    async (versioning) => {
      const fixture = await StoreFixture.create({ versioning });
      await fixture.put('data');
      const encryption = { keyName: null };
      const enable = () => fixture.run(fixture.peer.buckets.updateOnAllNodes(BUCKET, () => ({ encryption })));
      expect(await fixture.node.objects.putStream(AUTHZ, uploadWhile(enable))).toMatchObject(RETRY);
      expect(await fixture.node.objects.put(AUTHZ, { ...LATE, cipher: null })).toMatchObject(RETRY);
      expect(await fixture.listVersionBodies()).toEqual(['data']);
    },
  );

  test('if the bucket cannot be read after its body arrived', async () => {
    const fixture = await StoreFixture.create();
    await fixture.put('data');
    const upload = uploadWhile(async () => {
      await fixture.advance(SETTINGS_CACHE.maxAgeMs);
      fixture.failReads((name) => name === BUCKET_PREFIX + BUCKET);
    });
    expect(await fixture.node.objects.putStream(AUTHZ, upload)).toMatchObject({ code: 'DHT_ERR_NO_QUORUM' });
    expect(await fixture.read()).toBe('data');
  });

  test('through /v1 if a bucket was created over its name', async () => {
    const fixture = await StoreFixture.create();
    await fixture.peer.buckets.delete(BUCKET);
    const request = { principal: createAdminUser('anna'), action: 's3:PutObject', conditionValues: () => [] } as const;
    const authz = assertDefined(await fixture.node.authorizer.authorizeName(request, AUTHZ.name), 'authorization');
    const upload = uploadWhile(async () => {
      await fixture.run(fixture.peer.buckets.create(BUCKET, { owner: 'bob' }, false));
      await fixture.put('data');
    });
    expect(await fixture.node.objects.putStream(authz, upload)).toMatchObject(RETRY);
    await fixture.configure(LOCK_ENABLED);
    await fixture.update(null, LEGAL_HOLD);
    expect(await fixture.node.objects.put(authz, LATE)).toMatchObject(RETRY);
    expect(await fixture.listVersionBodies()).toEqual(['data']);
  });
});

/**
 * Just before the next read of a noncurrent version, removes the delete marker above it. A write then refreshes the
 * noncurrent copy and crashes, so that the copy no longer shows that the version is current.
 */
function restoreBeforeRead(fixture: StoreFixture, marker: string, then: () => Promise<unknown>): void {
  fixture.runBefore(
    (operation, name) => operation === 'get' && name.startsWith(VERSION_PREFIX),
    async () => {
      await fixture.deleteVersion(marker);
      fixture.runBefore(
        (operation, name) => operation === 'put' && name === AUTHZ.name,
        () => Promise.reject(new Error('crash')),
      );
      await expect(fixture.put('interrupted')).rejects.toThrow('crash');
      await then();
    },
  );
}

describe('a legal hold stays in effect', () => {
  const hasBody = async ({ node }: StoreFixture, versionId: string): Promise<boolean> =>
    (await node.objects.deleteVersion(AUTHZ, versionId, (record) => !hasLegalHold(record))).kind === 'locked';

  test('if its version becomes current while it is set', async () => {
    const fixture = await StoreFixture.create(LOCK_ENABLED);
    const versionId = await fixture.put('data');
    restoreBeforeRead(fixture, await fixture.delete(), () => Promise.resolve());
    await fixture.node.objects.updateAttributes(AUTHZ, versionId, () => LEGAL_HOLD);
    expect(await hasBody(fixture, versionId)).toBe(true);
  });

  test('if a write has read its version before it was set', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create(LOCK_ENABLED);
      const versionId = await fixture.put('data');
      return {
        fixture,
        work: () => fixture.node.objects.put(AUTHZ, LATE),
        concurrent: () => fixture.update(versionId, LEGAL_HOLD).then(() => fixture.put('newer')),
        check: async () => expect(await hasBody(fixture, versionId)).toBe(true),
      };
    }));
});

describe('DeleteObjectVersion', () => {
  test.each(['current', 'noncurrent'])('keeps a %s version that is locked concurrently', (position) =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create(LOCK_ENABLED);
      const versionId = await fixture.put('data');
      if (position === 'noncurrent') await fixture.put('newer');
      let isLocked = false;
      return {
        fixture,
        work: () => fixture.node.objects.deleteVersion(AUTHZ, versionId, (record) => !hasLegalHold(record)),
        concurrent: async () => (isLocked = await fixture.update(versionId, LEGAL_HOLD)),
        check: async () => {
          await fixture.put('next');
          expect(await fixture.read(versionId)).toBe(isLocked ? 'data' : null);
        },
      };
    }),
  );

  test.each(['', 'first'])('keeps a version that is written concurrently (older version: %j)', (older) =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create({ versioning: 'enabled' });
      if (older !== '') await fixture.put(older);
      const versionId = await fixture.put('deleted');
      return {
        fixture,
        work: () => fixture.node.objects.deleteVersion(AUTHZ, versionId, () => true),
        concurrent: () => fixture.put('new'),
        check: async () => expect(await fixture.listVersionBodies()).toEqual(older === '' ? ['new'] : ['new', older]),
      };
    }),
  );

  test('keeps a version that becomes current and is locked between two of its reads', async () => {
    const fixture = await StoreFixture.create(LOCK_ENABLED);
    const versionId = await fixture.put('data');
    restoreBeforeRead(fixture, await fixture.delete(), () => fixture.update(versionId, LEGAL_HOLD));
    await fixture.node.objects.deleteVersion(AUTHZ, versionId, (record) => !hasLegalHold(record));
    await fixture.put('next');
    expect(await fixture.listVersionBodies()).toEqual(['next', 'data']);
  });

  test('deletes only one null version', async () => {
    const fixture = await StoreFixture.create({ versioning: 'suspended' });
    await fixture.put('old');
    let isFlagged = false;
    fixture.runBefore(
      (operation) => {
        isFlagged ||= operation === 'updateMetadata';
        return isFlagged && operation === 'get';
      },
      () => fixture.put('new'),
    );
    await fixture.node.objects.deleteVersion(AUTHZ, 'null', () => true);
    expect(await fixture.listVersionBodies()).toEqual(['new']);
  });

  test('keeps a version that fails the condition', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const versionId = await fixture.put('data');
    const outcome = await fixture.node.objects.deleteVersion(AUTHZ, versionId, () => true, { kind: 'absent' });
    expect([outcome.kind, await fixture.read()]).toEqual(['precondition-failed', 'data']);
  });
});

test('concurrent writes each keep their version', () =>
  forEachInterleaving(async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await fixture.put('first');
    return {
      fixture,
      work: () => fixture.node.objects.put(AUTHZ, LATE),
      concurrent: () => fixture.put('other'),
      check: async () =>
        expect((await fixture.listVersionBodies()).map(String).toSorted()).toEqual(['first', 'late', 'other']),
    };
  }));

test('a write fails if the current version cannot be read or kept', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  await fixture.put('data');
  const put = fixture.registers.put.bind(fixture.registers);
  const failure = { kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: '' } as const;
  fixture.registers.put = async (request) => (request.name.startsWith(VERSION_PREFIX) ? failure : await put(request));
  await expect(fixture.node.objects.put(AUTHZ, LATE)).rejects.toMatchObject({ code: failure.code });
  const recover = fixture.failReads((name) => name === AUTHZ.name);
  await expect(fixture.node.objects.put(AUTHZ, LATE)).rejects.toMatchObject({ code: failure.code });
  recover();
  expect(await fixture.listVersionBodies()).toEqual(['data']);
});

test('a locked copy that inherited the deletion flag in release 0.2.0 survives updates and overwrites', async () => {
  const fixture = await StoreFixture.create(LOCK_ENABLED);
  await fixture.put('overwritten', { ...LEGAL_HOLD, ending: 'yes' });
  await fixture.put('updated', { ...LEGAL_HOLD, ending: 'yes' });
  for (const tags of ['[]', null]) expect(await fixture.update(null, { tags })).toBe(true);
  await fixture.deleteVersion(await fixture.put('deleted'));
  await fixture.deleteVersion(await fixture.put('deleted'));
  expect(await fixture.listVersionBodies()).toEqual(['updated', 'overwritten']);
});
