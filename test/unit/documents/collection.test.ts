import { beforeEach, describe, expect, test } from '@jest/globals';
import { Collection, type CollectionDeps } from '../../../src/documents/collection.ts';
import { COLLECTIONS, type RecordOf } from '../../../src/documents/collections.ts';
import { Documents } from '../../../src/documents/documents.ts';
import { BUCKET_PREFIX } from '../../../src/documents/reserved-names.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { MemoryObjects } from '../../support/memory-objects.ts';
import { createTestEncryption } from '../../support/test-encryption.ts';

const HOOK = { name: 'hook', endpoint: 'http://hook', authToken: 'token', ca: null };

let deps: CollectionDeps;
let webhooks: Collection<RecordOf<'webhooks'>>;

beforeEach(async () => {
  const registers = new MemoryObjects();
  const { keyring } = createTestEncryption(registers);
  deps = { documents: new Documents(registers), clock: new NodeClock(), keyring };
  webhooks = new Collection(COLLECTIONS.webhooks, deps);
  await webhooks.put(HOOK, 'create');
});

async function writeBucket(state: string): Promise<void> {
  const bucket = { state, notifications: [{ webhook: 'hook' }, { webhook: 'hook' }] };
  await deps.documents.write(`${BUCKET_PREFIX}files`, bucket, { kind: 'none' });
}

describe.each([{ dryRun: true }, { dryRun: false }])('delete with dryRun $dryRun', ({ dryRun }) => {
  test('rejects a record that is in use', async () => {
    await writeBucket('active');
    await expect(webhooks.delete('hook', { dryRun })).rejects.toThrow('notification rules from: files.');
    expect(await webhooks.read('hook')).not.toBeNull();
  });

  test('ignores the references of a deleted bucket', async () => {
    await writeBucket('deleted');
    await webhooks.getCached('hook');
    await webhooks.delete('hook', { dryRun });
    expect((await webhooks.getCached('hook')) !== null).toBe(dryRun);
  });

  test('leaves a revocation record only if it deletes', async () => {
    const groups = new Collection(COLLECTIONS.groups, deps);
    await groups.put({ name: 'staff', policies: [], isDisabled: false }, 'create');
    await groups.delete('staff', { dryRun });
    expect(await groups.isRevoked('staff')).toBe(!dryRun);
  });
});

test('a replacement binds the secret to the new fields', async () => {
  const moved = { ...HOOK, endpoint: 'http://moved' };
  await expect(webhooks.put(moved, 'create')).rejects.toThrow('already exists');
  await webhooks.put(moved, 'any');
  expect(await webhooks.decrypt(await webhooks.require('hook'))).toEqual(moved);
});

test('a full collection accepts only replacements', async () => {
  const full = new Collection({ ...COLLECTIONS.webhooks, maxCount: 1 }, deps);
  await expect(full.put({ ...HOOK, name: 'other' }, 'any')).rejects.toThrow('limit 1');
  await expect(full.put(HOOK, 'any')).resolves.toMatchObject({ name: 'hook' });
});
