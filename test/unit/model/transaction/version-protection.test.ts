/** Requests in flight, and nodes with cached bucket settings, must not destroy a version that is now protected. */
import { describe, expect, test } from '@jest/globals';
import { MIN_CODED_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import { ModelError } from '../../../../src/common/domain/errors/model-error.ts';
import { SETTINGS_CACHE } from '../../../../src/documents/document-cache.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import type { Objects } from '../../../../src/model/objects/objects.ts';
import { parseRowName } from '../../../../src/model/records/row-names.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import {
  BUCKET,
  buildPut,
  buildStreamedPut,
  forEachInterleaving,
  LEGAL_HOLD,
  StoreFixture,
} from '../../../support/store-fixture.ts';

const AUTHZ = authorizeOwner(BUCKET, 'a');
const LATE = buildPut('late');
const LOCK_ENABLED = { versioning: 'enabled', objectLock: { default: null } } as const;
const NO_BYPASS = { bypassesGovernance: false };
const RETRY = { code: 'DHT_ERR_OVERLOADED' };
const LOCKED = { code: 'ObjectLocked' };
const WRITES: Record<string, (objects: Objects) => Promise<unknown>> = {
  PutObject: (objects) => objects.put(AUTHZ, LATE),
  'streamed PutObject': (objects) => objects.put(AUTHZ, buildStreamedPut('late')),
  DeleteObject: (objects) => objects.delete(AUTHZ, {}),
  DeleteObjectVersion: (objects) => objects.deleteVersion(AUTHZ, 'null', NO_BYPASS),
};

function ignoreLocked(error: unknown): void {
  if (!(error instanceof ModelError) || error.code !== 'ObjectLocked') throw error;
}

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
          work: () => write(fixture.node.objects).catch(ignoreLocked),
          concurrent: async () => {
            await fixture.configure(LOCK_ENABLED);
            if (position === 'noncurrent') await fixture.put('newer');
            isLocked = (await fixture.read('null')) === 'evidence' && (await fixture.update('null', LEGAL_HOLD));
          },
          check: async () => {
            await fixture.put('next');
            if (isLocked) expect(await fixture.read('null')).toBe('evidence');
          },
        };
      }),
    );
  });

  test.each(Object.entries(WRITES).slice(0, 3))('uses the newer settings in the head: %s', async (_name, write) => {
    const fixture = await StoreFixture.create({ versioning });
    await fixture.put('null');
    await fixture.node.buckets.find(BUCKET);
    await fixture.configure({ versioning: 'enabled' });
    await fixture.put('data');
    await write(fixture.node.objects);
    expect((await fixture.listVersionBodies()).slice(1)).toEqual(['data', 'null']);
  });

  test('does not bypass GOVERNANCE retention to replace the null version', async () => {
    const fixture = await StoreFixture.create({ versioning });
    await fixture.put('data', { retention: { mode: 'GOVERNANCE', untilMs: 2 ** 50 } });
    await expect(fixture.put('late')).rejects.toMatchObject(LOCKED);
    await expect(fixture.delete()).rejects.toMatchObject(LOCKED);
    await expect(fixture.deleteVersion('null')).rejects.toMatchObject(LOCKED);
    await fixture.node.objects.deleteVersion(AUTHZ, 'null', { bypassesGovernance: true });
    expect(await fixture.read()).toBeNull();
  });
});

describe('a write under suspended versioning', () => {
  async function createNoncurrentNull(): Promise<StoreFixture> {
    const fixture = await StoreFixture.create();
    await fixture.put('null');
    await fixture.configure({ versioning: 'enabled' });
    for (const body of ['first', 'second']) await fixture.put(body);
    await fixture.configure({ versioning: 'suspended' });
    return fixture;
  }

  test('replaces only the null version', async () => {
    const fixture = await createNoncurrentNull();
    await fixture.put('new');
    expect(await fixture.listVersionBodies()).toEqual(['new', 'second', 'first']);
  });

  test('keeps a noncurrent null version that is locked while it is replaced', () =>
    forEachInterleaving(async () => {
      const fixture = await createNoncurrentNull();
      let isLocked = false;
      return {
        fixture,
        work: () => fixture.node.objects.put(AUTHZ, LATE).catch(ignoreLocked),
        concurrent: async () => {
          isLocked = (await fixture.read('null')) === 'null' && (await fixture.update('null', LEGAL_HOLD));
        },
        check: async () => expect(await fixture.read('null')).toBe(isLocked ? 'null' : 'late'),
      };
    }));

  test('keeps a null version that is newer than itself', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create({ versioning: 'suspended' });
      return {
        fixture,
        work: () => fixture.node.objects.put(AUTHZ, LATE),
        concurrent: async () => {
          await fixture.put('newer');
          await fixture.configure({ versioning: 'enabled' });
          await fixture.put('newest');
        },
        check: async () => expect((await fixture.listVersionBodies()).slice(-2)).toEqual(['newest', 'newer']),
      };
    }));
});

test.each(['off', 'enabled'] as const)('an unknown outcome is reported, with versioning %s', async (versioning) => {
  const fixture = await StoreFixture.create({ versioning });
  await fixture.put('data');
  const unknown = { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail: '' } as const;
  fixture.registers.interceptUpdate = ({ name }, apply) => {
    const outcome = apply();
    return name === AUTHZ.name ? unknown : outcome;
  };
  await expect(fixture.node.objects.put(AUTHZ, LATE)).rejects.toMatchObject({ code: unknown.code });
  expect(await fixture.listVersionBodies()).toEqual(versioning === 'off' ? ['late'] : ['late', 'data']);
});

describe('a slow upload fails', () => {
  test.each(['off', 'enabled'] as const)(
    'if default encryption was enabled while its body arrived (versioning %s)',
    async (versioning) => {
      const fixture = await StoreFixture.create({ versioning });
      await fixture.put('data');
      const encryption = { kind: 'sse-s3' } as const;
      const enable = () => fixture.run(fixture.peer.buckets.updateOnAllNodes(BUCKET, () => ({ encryption })));
      await expect(fixture.node.objects.put(AUTHZ, buildStreamedPut('late', enable))).rejects.toMatchObject(RETRY);
      expect(await fixture.listVersionBodies()).toEqual(['data']);
    },
  );

  test('if default encryption was enabled while the shards of its buffered body were stored', async () => {
    const fixture = await StoreFixture.create();
    fixture.registers.beforeOperation = async (operation, name) => {
      if (operation !== 'stage' || name !== AUTHZ.name) return;
      await fixture.run(fixture.peer.buckets.updateOnAllNodes(BUCKET, () => ({ encryption: { kind: 'sse-s3' } })));
    };
    const upload = buildPut('x'.repeat(MIN_CODED_BODY_BYTES));
    await expect(fixture.node.objects.put(AUTHZ, upload)).rejects.toMatchObject(RETRY);
  });

  test('if the bucket cannot be read after its body arrived', async () => {
    const fixture = await StoreFixture.create();
    await fixture.put('data');
    const upload = buildStreamedPut('late', async () => {
      await fixture.advance(SETTINGS_CACHE.maxAgeMs);
      fixture.failReads((name) => name === BUCKET_PREFIX + BUCKET);
    });
    await expect(fixture.node.objects.put(AUTHZ, upload)).rejects.toMatchObject({ code: 'DHT_ERR_NO_QUORUM' });
    expect(String(fixture.registers.entries.get(AUTHZ.name)?.body)).toBe('data');
  });

  test('through the built-in bucket if a bucket was created over its name', async () => {
    const fixture = await StoreFixture.create();
    await fixture.peer.buckets.delete(BUCKET);
    const authz = await fixture.authorizeName();
    await fixture.run(fixture.peer.buckets.create(BUCKET, { owner: 'bob' }, false));
    await fixture.put('data');
    await expect(fixture.node.objects.delete(authz, {})).rejects.toMatchObject(RETRY);
    expect(await fixture.listVersionBodies()).toEqual(['data']);
  });
});

describe('a legal hold stays in effect', () => {
  test('if its version becomes current while it is set', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create(LOCK_ENABLED);
      const versionId = await fixture.put('data');
      const marker = await fixture.delete();
      const update = { event: 'ObjectLegalHold:Put', change: () => LEGAL_HOLD } as const;
      return {
        fixture,
        work: () => fixture.node.objects.updateProtection(AUTHZ, versionId, update),
        concurrent: () => fixture.deleteVersion(marker),
        check: () => expect(fixture.deleteVersion(versionId)).rejects.toMatchObject(LOCKED),
      };
    }));

  test('if a write has read its version before it was set', () =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create(LOCK_ENABLED);
      const versionId = await fixture.put('data');
      return {
        fixture,
        work: () => fixture.node.objects.put(AUTHZ, LATE),
        concurrent: () => fixture.update(versionId, LEGAL_HOLD).then(() => fixture.put('newer')),
        check: () => expect(fixture.deleteVersion(versionId)).rejects.toMatchObject(LOCKED),
      };
    }));
});

describe('DeleteObjectVersion', () => {
  test.each(['current', 'noncurrent', 'promoted'])('keeps a %s version that is locked concurrently', (position) =>
    forEachInterleaving(async () => {
      const fixture = await StoreFixture.create(LOCK_ENABLED);
      const versionId = await fixture.put('data');
      const newer = position === 'current' ? '' : await fixture.put('newer');
      let isLocked = false;
      return {
        fixture,
        work: () => fixture.node.objects.deleteVersion(AUTHZ, versionId, NO_BYPASS).catch(ignoreLocked),
        concurrent: async () => {
          if (position === 'promoted') await fixture.deleteVersion(newer);
          isLocked = await fixture.update(versionId, LEGAL_HOLD);
        },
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
        work: () => fixture.node.objects.deleteVersion(AUTHZ, versionId, NO_BYPASS),
        concurrent: () => fixture.put('new'),
        check: async () => expect(await fixture.listVersionBodies()).toEqual(older === '' ? ['new'] : ['new', older]),
      };
    }),
  );

  test('keeps a version that fails the condition', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    const request = { ...NO_BYPASS, precondition: { id: 'never', holds: () => false } };
    const deleted = fixture.node.objects.deleteVersion(AUTHZ, await fixture.put('data'), request);
    await expect(deleted).rejects.toMatchObject({ code: 'PreconditionFailed' });
    expect(await fixture.read()).toBe('data');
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

test('a write fails if the current version cannot be read or archived', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  await fixture.put('data');
  const noQuorum = { code: 'DHT_ERR_NO_QUORUM' } as const;
  for (const failure of [
    { kind: 'not-applied', ...noQuorum, detail: '' },
    { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail: '' },
  ] as const) {
    fixture.registers.interceptUpdate = ({ name }, apply) => (parseRowName(name) === null ? apply() : failure);
    await expect(fixture.node.objects.put(AUTHZ, LATE)).rejects.toMatchObject(noQuorum);
  }
  const recover = fixture.failReads((name) => name === AUTHZ.name);
  await expect(fixture.node.objects.put(AUTHZ, LATE)).rejects.toMatchObject(noQuorum);
  recover();
  expect(await fixture.listVersionBodies()).toEqual(['data']);
});
