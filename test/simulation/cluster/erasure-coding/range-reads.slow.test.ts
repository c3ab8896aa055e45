/** How much a small range read takes from the disks of a cluster with the production chunk size. */
import { randomBytes } from 'node:crypto';
import { expect, jest, test } from '@jest/globals';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { EncryptionRequest } from '../../../../src/model/encryption/object-cipher.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { Scenario } from '../../../support/scenario.ts';
import { BUCKET, buildPut, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import { SimFile } from '../../harness/sim-file.ts';
import { runOnThreeNodes } from '../run-scenario.ts';

const KIB = 1024;
const PART_BYTES = 600 * KIB;
const DATA = randomBytes(2 * PART_BYTES);
const RANGE = { offset: PART_BYTES + 300 * KIB, length: 4 * KIB };
const AUTHZ = authorizeOwner(BUCKET, 'key');

async function putWhole({ objects }: ObjectModel, encryption: EncryptionRequest | null): Promise<void> {
  await objects.put(AUTHZ, { ...buildPut(DATA), encryption });
}

async function putParts({ uploads }: ObjectModel, encryption: EncryptionRequest | null): Promise<void> {
  const upload = await uploads.create(AUTHZ, { ...PLAIN_OBJECT, encryption, owner: 'anna', checksum: null });
  const parts = [1, 2].map((number) => ({ number, etag: null, checksum: null }));
  for (const { number } of parts) {
    const { body } = buildPut(DATA.subarray((number - 1) * PART_BYTES, number * PART_BYTES));
    await uploads.putPart(upload, number, { body, customerKey: null });
  }
  // An import has no minimum part size.
  await uploads.complete(AUTHZ, upload.id, { parts, imported: { versionId: 'null', modifiedMs: 0, etag: 'etag-2' } });
}

// An encrypted chunk of 64 KiB is authenticated as a whole, and overlaps five blocks.
test.each([
  ['a plain object', 18, putWhole, null],
  ['a multipart object', 18, putParts, null],
  ['an encrypted object', 82, putWhole, { kind: 'sse-s3' }],
  ['an encrypted multipart object', 82, putParts, { kind: 'sse-s3' }],
] as const)('a 4 KiB range of %s reads at most %i KiB from disk', async (_name, maxKib, put, encryption) => {
  await runOnThreeNodes(
    async (scenario, [node]) => {
      const registers = scenario.getInstance(node).service.objects;
      const { clock, random } = scenario.sim;
      const { ciphers } = createTestEncryption(registers, { clock, random: random.fork('keys') });
      const model = createTestObjectStore(new MemoryObjects(), node.name, clock, { registers, ciphers });
      await model.buckets.create(BUCKET, { owner: 'anna' }, true);
      await put(model, encryption);
      await scenario.waitUntilQuiescent();
      const authz = Object.assign(authorizeOwner(BUCKET, 'key'), { bucketId: (await model.buckets.get(BUCKET)).id });
      const read = jest.spyOn(SimFile.prototype, 'read');

      const options = { wantBody: true, versionId: null, customerKey: null } as const;
      const found = await model.reader.get(authz, options);
      const bytes = found.kind === 'found' ? await readAllBytes(found.open(RANGE)) : null;

      const diskBytes = read.mock.calls.reduce((sum, [, length]) => sum + length, 0);
      read.mockRestore();
      expect(bytes).toEqual(DATA.subarray(RANGE.offset, RANGE.offset + RANGE.length));
      expect(diskBytes).toBeGreaterThan(RANGE.length);
      expect(diskBytes).toBeLessThanOrEqual(maxKib * KIB);
    },
    new Scenario(ALL_RULES, { scrub: NODE_TUNING.scrub }),
  );
});
