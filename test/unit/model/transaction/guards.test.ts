/** Checks that keep a request from destroying, restoring or creating more than it may. */
import { expect, test } from '@jest/globals';
import { assert } from '../../../../src/common/domain/errors/assert.ts';
import { MAX_INLINE_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import { ModelError } from '../../../../src/common/domain/errors/model-error.ts';
import { createAdminUser, type User } from '../../../../src/iam/access/principal.ts';
import { formatVersionId } from '../../../../src/model/records/seq.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, LEGAL_HOLD, PLAIN_OBJECT, StoreFixture } from '../../../support/store-fixture.ts';
import { failUpdates } from '../jobs/job-node.ts';

const AUTHZ = authorizeOwner(BUCKET, 'a');
const FAILING_CONDITION = { precondition: { id: 'never', holds: () => false } };

test('a delete with versioning suspended keeps a version that has an ID', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  await fixture.put('kept');
  await fixture.configure({ versioning: 'suspended' });
  await fixture.delete();
  expect(await fixture.listVersionBodies()).toEqual(['marker', 'kept']);
});

test('the null version cannot be deleted by the ID of its sequence number', async () => {
  const fixture = await StoreFixture.create();
  const { version } = await fixture.peer.objects.put(AUTHZ, buildPut('null'));
  await fixture.configure({ versioning: 'enabled' });
  await fixture.put('newer');
  await fixture.deleteVersion(formatVersionId(version.seq));
  expect(await fixture.listVersionBodies()).toEqual(['newer', 'null']);
});

test('bypassing governance retention does not override a legal hold', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  const id = await fixture.put('held', LEGAL_HOLD);
  const deletion = fixture.node.objects.deleteVersion(AUTHZ, id, { bypassesGovernance: true });
  await expect(deletion).rejects.toMatchObject({ code: 'ObjectLocked' });
});

test('a self-copy fails if the tags of its source have changed', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('data');
  const authz = await fixture.authorize();
  const options = { wantBody: true, versionId: null, customerKey: null } as const;
  const source = await fixture.node.reader.get(authz, options);
  assert(source.kind === 'found', 'the source exists');
  await fixture.update(null, { tags: [['class', 'secret']] });
  const copy = fixture.node.objects.copy(authz, source, { ...PLAIN_OBJECT, checksumAlgorithm: null });
  await expect(copy).rejects.toMatchObject({ code: 'SourceChanged' });
});

test('a paused writer does not clear the pending delete of a later commit', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled' });
  const [first, second] = [await fixture.put('first'), await fixture.put('second'), await fixture.put('third')];
  let headUpdates = 0;
  fixture.runBefore(
    (operation, name) => operation === 'update' && name === AUTHZ.name && ++headUpdates === 2,
    async () => {
      // Row writes start to fail once the delete has committed.
      let isCommitted = false;
      const recover = failUpdates(fixture, (name) => (isCommitted ||= name === AUTHZ.name) && name !== AUTHZ.name);
      await fixture.deleteVersion(second);
      recover();
    },
  );
  await fixture.node.objects.deleteVersion(AUTHZ, first, { bypassesGovernance: false });
  expect(await fixture.listVersionBodies()).toEqual(['third']);
});

test('a write that takes effect after an unknown outcome still has its body', async () => {
  const fixture = await StoreFixture.create();
  const body = 'x'.repeat(MAX_INLINE_BODY_BYTES + 1);
  const delayed: (() => unknown)[] = [];
  fixture.registers.interceptUpdate = (_request, apply) => {
    delayed.push(apply);
    return { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail: '' };
  };
  await expect(fixture.put(body)).rejects.toMatchObject({ code: 'DHT_ERR_OUTCOME_UNKNOWN' });
  for (const apply of delayed) apply();
  expect((await fixture.read()) === body).toBe(true);
});

test('a write that was authorized by an object fails once that object is gone', async () => {
  const fixture = await StoreFixture.create();
  const authz = Object.assign(authorizeOwner(BUCKET, 'a'), { objectSnapshot: 'a deleted object' });
  await expect(fixture.node.objects.put(authz, buildPut('new'))).rejects.toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
});

test('no one may write the /v1 name of a bucket without a key, and only an administrator may delete it', async () => {
  const { node } = await StoreFixture.create();
  const admin = createAdminUser('root');
  const user: User = { ...admin, name: 'bob', roles: [], grants: [{ resource: '', permissions: ['write', 'delete'] }] };
  const isAllowed = async (principal: User, action: 's3:PutObject' | 's3:DeleteObject'): Promise<boolean> =>
    (await node.authorizer.authorizeName({ principal, action, conditionValues: () => [] }, `${BUCKET}/`)) !== null;
  expect(await isAllowed(admin, 's3:PutObject')).toBe(false);
  expect([await isAllowed(user, 's3:DeleteObject'), await isAllowed(admin, 's3:DeleteObject')]).toEqual([false, true]);
});

test('a full disk rejects a delete marker while versioning is enabled', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('kept');
  await fixture.configure({ versioning: 'enabled' });
  fixture.registers.isFull = true;
  await expect(fixture.delete()).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
});

test('a delete marker that is exempt from the quota still checks its precondition', async () => {
  const fixture = await StoreFixture.create({ versioning: 'enabled', quota: { bytes: 100, objects: null } });
  await fixture.put('kept');
  fixture.node.quotas.reserve = () => Promise.reject(new ModelError('QuotaExceeded', 'injected failure'));
  const deletion = fixture.node.objects.delete(AUTHZ, FAILING_CONDITION);
  await expect(deletion).rejects.toMatchObject({ code: 'PreconditionFailed' });
});
