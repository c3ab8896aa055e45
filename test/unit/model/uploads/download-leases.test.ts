import { describe, expect, test } from '@jest/globals';
import type { FoundObject } from '../../../../src/model/objects/object-reader.ts';
import { IDLE_LEASE_MS } from '../../../../src/model/uploads/download-leases.ts';
import { UploadCollector } from '../../../../src/model/uploads/upload-collector.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import { formatUploadName } from '../../../../src/model/uploads/upload-records.ts';
import { StoreFixture } from '../../../support/store-fixture.ts';
import { AUTHZ, completeParts, createUpload, listRows, putPart } from './upload-fixture.ts';
import { trustLocalClock } from '../../../simulation/harness/trust-local-clock.ts';

const READ = { versionId: null, customerKey: null, wantBody: true } as const;
const WHOLE = { offset: 0, length: 3 };

async function createObject() {
  const fixture = await StoreFixture.create();
  const { registers, clock, node } = fixture;
  const upload = await createUpload(fixture);
  for (const [i, text] of [...'abc'].entries()) await putPart(fixture, upload, i + 1, text);
  await completeParts(fixture, upload, [1, 2, 3]);
  const authz = await fixture.authorize();
  const collector = new UploadCollector({
    buckets: node.buckets,
    registers,
    clusterTime: trustLocalClock(clock),
    uploadData: node.uploadData,
    confirmNoDownloads: async ({ name, id }) => !(await node.uploadData.leases.isLeased(name, id)),
  });
  const countPartsAfter = async (delayMs: number): Promise<number> => {
    await fixture.advance(delayMs);
    await collector.collect(formatUploadName(upload));
    return listRows(fixture, 'part').length;
  };
  return { fixture, upload, countPartsAfter, get: async () => (await node.reader.get(authz, READ)) as FoundObject };
}

describe('the parts of a deleted multipart object', () => {
  test('are deleted at once without a download, and a repeated completion still succeeds', async () => {
    const { fixture, upload, countPartsAfter } = await createObject();
    await fixture.delete();
    fixture.registers.isFull = true;
    expect(await countPartsAfter(0)).toBe(0);
    await expect(completeParts(fixture, upload, [1, 2, 3])).resolves.toMatchObject({ content: { size: 3 } });
  });

  test.each(['finishes', 'is canceled'])('stay from the lookup until a stalled download %s', async (end) => {
    const { fixture, get, countPartsAfter } = await createObject();
    const found = await get();
    await fixture.delete();
    expect(await countPartsAfter(0)).toBe(3);
    const [reader, other] = [found.open(WHOLE), found.open(WHOLE)];
    other.cancel();
    other.cancel();
    expect(await countPartsAfter(10 * IDLE_LEASE_MS)).toBe(3);
    if (end === 'finishes') await readAllBytes(reader);
    else reader.cancel();
    expect(await countPartsAfter(IDLE_LEASE_MS)).toBe(0);
  });

  test('stay for a lookup that is in flight', async () => {
    const { fixture, upload, get } = await createObject();
    const lookup = get();
    expect(await fixture.node.uploadData.leases.isLeased(AUTHZ.name, upload.id)).toBe(true);
    await lookup;
  });
});
