/** Helpers for tests of multipart uploads on a StoreFixture. They run the collector by hand, without the job runner. */
import type { CustomerKey } from '../../../../src/model/encryption/object-cipher.ts';
import type { ChecksumAlgorithm } from '../../../../src/model/records/checksums.ts';
import type { ObjectVersion } from '../../../../src/model/records/object-version.ts';
import { parseRowName, type Table } from '../../../../src/model/records/row-names.ts';
import { GARBAGE_RETENTION_MS } from '../../../../src/model/uploads/download-leases.ts';
import { UploadCollector } from '../../../../src/model/uploads/upload-collector.ts';
import {
  encodeManifest,
  findRowUpload,
  formatManifestName,
  MANIFEST_RECORD,
  type ManifestPart,
  type Upload,
} from '../../../../src/model/uploads/upload-records.ts';
import type { CompleteUpload, NewUpload, Uploads } from '../../../../src/model/uploads/uploads.ts';
import { UploadData, type MultipartData } from '../../../../src/model/uploads/upload-data.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { BUCKET, PLAIN_OBJECT, type StoreFixture } from '../../../support/store-fixture.ts';
import { trustLocalClock } from '../../../simulation/harness/trust-local-clock.ts';

export const AUTHZ = authorizeOwner(BUCKET, 'a');
/** An import has no minimum part size, which keeps tests with several parts small. */
export const IMPORTED = { versionId: 'null', modifiedMs: 1_000_000, etag: 'imported-2' } as const;

export function createUpload({ peer }: StoreFixture, fields: Partial<NewUpload> = {}, key = 'a'): Promise<Upload> {
  return peer.uploads.create(authorizeOwner(BUCKET, key), {
    ...PLAIN_OBJECT,
    owner: 'anna',
    checksum: null,
    ...fields,
  });
}

export function putPart(
  { peer }: StoreFixture,
  upload: Upload,
  number: number,
  data: string | Buffer,
  customerKey: CustomerKey | null = null,
): ReturnType<Uploads['putPart']> {
  const checksumAlgorithm: ChecksumAlgorithm | null = upload.checksum?.algorithm ?? null;
  return peer.uploads.putPart(upload, number, { body: { data: Buffer.from(data), checksumAlgorithm }, customerKey });
}

export function completeParts(
  { peer }: StoreFixture,
  { id, key }: Upload,
  numbers: readonly number[],
  fields: Partial<CompleteUpload> = { imported: IMPORTED },
): Promise<ObjectVersion> {
  const parts = numbers.map((number) => ({ number, etag: null, checksum: null }));
  return peer.uploads.complete(authorizeOwner(BUCKET, key), id, { parts, ...fields });
}

export async function storeManifest(
  { registers }: StoreFixture,
  uploadId: string,
  parts: readonly ManifestPart[],
): Promise<MultipartData> {
  const { id: manifestId, bytes } = encodeManifest({ parts });
  const name = formatManifestName({ name: AUTHZ.name, id: uploadId }, manifestId);
  const staged = await registers.stage(name, bytes);
  await registers.update({
    name,
    opId: null,
    body: staged.kind === 'staged' ? staged.body : null,
    change: () => MANIFEST_RECORD,
  });
  return { kind: 'upload', uploadId, manifestId, partCount: parts.length };
}

/** Returns the names of the live rows of a table or, by default, of all upload tables. */
export function listRows({ registers }: StoreFixture, table?: Table): string[] {
  return registers
    .listLiveKeys()
    .filter((name) => (table === undefined ? findRowUpload(name) !== null : parseRowName(name)?.table === table));
}

export function listWork(fixture: StoreFixture): string[] {
  return listRows(fixture).filter((name) => {
    const record = fixture.registers.entries.get(name)?.record;
    return record?.kind === 'object' && record.hasWork === true;
  });
}

/** Returns a collector on a node that has just started, so it has cached no manifest. */
export function createCollector({ registers, clock, node }: StoreFixture): UploadCollector {
  return new UploadCollector({
    buckets: node.buckets,
    registers,
    clusterTime: trustLocalClock(clock),
    uploadData: new UploadData({ registers, clock, log: silentLog }),
  });
}

/** Visits each row that has work, once. Returns the errors, after which a job runner would retry. */
export async function collectOnce(fixture: StoreFixture, names = listWork(fixture)): Promise<unknown[]> {
  const collector = createCollector(fixture);
  const errors: unknown[] = [];
  for (const name of names) await collector.collect(name).catch((error: unknown) => errors.push(error));
  return errors;
}

/** Collects, waits until all garbage is due, and collects again. */
export async function collectAll(fixture: StoreFixture): Promise<void> {
  await collectOnce(fixture);
  await fixture.advance(GARBAGE_RETENTION_MS + 1000);
  await collectOnce(fixture);
}

/** Makes the next matching register operation throw, as if the node had crashed. */
export function crashAt(fixture: StoreFixture, operation: string, table: Table): void {
  fixture.runBefore(
    (actual, name) => actual === operation && parseRowName(name)?.table === table,
    () => Promise.reject(new Error('crash')),
  );
}

export function range(count: number): number[] {
  return Array.from({ length: count }, (_, i) => i + 1);
}
