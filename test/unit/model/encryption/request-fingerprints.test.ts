import { hash } from 'node:crypto';
import { expect, jest, test } from '@jest/globals';
import type { OpId } from '../../../../src/common/domain/ids.ts';
import { Documents } from '../../../../src/documents/documents.ts';
import { createEncryptionServices } from '../../../../src/model/encryption/encryption-services.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, StoreFixture } from '../../../support/store-fixture.ts';

const AUTHZ = authorizeOwner(BUCKET, 'a');
const OPTIONS = {
  precondition: { id: JSON.stringify([`"${hash('md5', 'secret')}"`]), holds: () => true },
  identity: { opId: '1'.repeat(32) as OpId, firstSentMs: null },
};

/** Returns the fingerprint that a new cluster stores for an unencrypted write with If-Match and an idempotency key. */
async function getFingerprint(operation: string, wrappingKeys: readonly Buffer[]): Promise<string | undefined> {
  const fixture = await StoreFixture.create();
  const { registers, clock } = fixture;
  const deps = { documents: new Documents(registers), clock, random: new NodeRandom() };
  const { ciphers } = createEncryptionServices({ ...deps, wrappingKeys: () => wrappingKeys });
  const { objects } = createTestObjectStore(registers, 'writer', clock, { ciphers, registers });
  await fixture.put('secret');
  const update = jest.spyOn(registers, 'update');
  if (operation === 'PUT') await objects.put(AUTHZ, { ...buildPut('new'), ...OPTIONS });
  else await objects.delete(AUTHZ, OPTIONS);
  return update.mock.calls.find(([{ opId }]) => opId !== null)?.[0].fingerprint;
}

test.each(['PUT', 'DELETE'])('the fingerprint of a %s cannot confirm a guess of its If-Match ETag', async (method) => {
  const keys = [Buffer.alloc(32, 1)];
  expect(await getFingerprint(method, keys)).not.toBe(await getFingerprint(method, keys));
  expect(await getFingerprint(method, [])).toMatch(/^[\da-f]{64}$/);
});
