/** Writes and reads the versions of one object key around a snapshot restore. */
import type { Log } from '../../src/common/ports/log.ts';
import type { ObjectModel } from '../../src/model/object-model.ts';
import type { Version } from '../../src/model/records/object-version.ts';
import { readAllBytes } from '../../src/model/uploads/upload-data.ts';
import { toLabel, type Backup } from './coded-backup.ts';
import { generateText } from './coded-scenario.ts';
import { authorizeOwner } from './object-model-factory.ts';
import { BUCKET, buildPut, PLAIN_OBJECT } from './store-fixture.ts';

export const AUTHZ = authorizeOwner(BUCKET, 'x');

export async function putMultipart({ uploads }: ObjectModel, text: string, number = 1): Promise<void> {
  const upload = await uploads.create(AUTHZ, { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
  const body = { data: Buffer.from(generateText(text)), checksumAlgorithm: null };
  await uploads.putPart(upload, number, { body, customerKey: null });
  await uploads.complete(AUTHZ, upload.id, { parts: [{ number, etag: null, checksum: null }] });
}

export async function putCoded({ objects }: ObjectModel, text: string): Promise<void> {
  await objects.put(AUTHZ, buildPut(generateText(text)));
}

export async function putSmall({ objects }: ObjectModel, text: string): Promise<void> {
  await objects.put(AUTHZ, buildPut(generateText(text, 20)));
}

export async function restoreVersions(backup: Backup, log?: Log): Promise<readonly Version[]> {
  await backup.restore();
  await backup.reconcile(log);
  return await listVersions(backup);
}

export function readNullVersion(backup: Backup): Promise<string> {
  return readVersion(backup, 'null');
}

/** Returns the label of the body, or `absent`. */
export async function readVersion(backup: Backup, versionId: string): Promise<string> {
  const options = { wantBody: false, versionId, customerKey: null } as const;
  const { buckets, reader } = backup.createModel();
  const authz = Object.assign(authorizeOwner(BUCKET, 'x'), { bucketId: (await buckets.get(BUCKET)).id });
  const found = await reader.get(authz, options);
  if (found.kind === 'absent') return 'absent';
  return toLabel(await readAllBytes(found.open({ offset: 0, length: found.version.content.size })));
}

export async function listVersions(backup: Backup): Promise<readonly Version[]> {
  const request = { prefix: '', delimiter: null, limit: 10, after: null };
  const { versions } = await backup.createModel().listings.listVersions(AUTHZ, request);
  return versions.map(({ version }) => version);
}
