/** Lists the buckets, and reads their settings. */
import pMap from 'p-map';
import { z } from 'zod';
import { parseXml } from '../../../common/s3-client/xml-response.ts';
import { isVisibleEntry } from '../server/server-volume.ts';
import { computeDigest, fromByteString, parseJson } from './codecs.ts';
import { describeDamage } from './damage.ts';
import { findListingError, listDirectory, listSubdirectories, type Directory } from './directory-tree.ts';
import { refuseVolume, type Deployment, type ErasureSet } from './drive-formats.ts';
import {
  MinioDamageError,
  type BucketSettingName,
  type MinioBucket,
  type MinioBuckets,
  type Problem,
} from './minio-volume.ts';
import { bytesSchema } from './stored-version.ts';
import { decodeBinaryFile, MALFORMED, readSystemFile } from './system-files.ts';

const FIELDS: Readonly<Record<BucketSettingName, string>> = {
  policy: 'PolicyConfigJSON',
  versioning: 'VersioningConfigXML',
  'object-lock': 'ObjectLockConfigXML',
  tagging: 'TaggingConfigXML',
  lifecycle: 'LifecycleConfigXML',
  encryption: 'EncryptionConfigXML',
  quota: 'QuotaConfigJSON',
  notification: 'NotificationConfigXML',
  replication: 'ReplicationConfigXML',
};
/** What the `LockEnabled` flag of old releases stands for. */
const LEGACY_LOCK_SETTINGS = {
  versioning: Buffer.from('<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'),
  'object-lock': Buffer.from(
    '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>',
  ),
};
/** MinIO serves directories with these names, although it creates only those that S3 allows. */
const BUCKET_NAME = /^[A-Za-z0-9][\w.:-]{1,61}[A-Za-z0-9]$/;
const BUCKET_CONCURRENCY = 8;

/** A MessagePack extension with 64 bits of seconds and 32 of nanoseconds. */
const timeSchema = z
  .object({ data: bytesSchema.refine(({ length }) => length === 12) })
  .transform(({ data }) => Number(data.readBigInt64BE()) * 1000 + Math.floor(data.readUInt32BE(8) / 1e6));
const metadataSchema = z.looseObject({ Created: z.unknown(), LockEnabled: z.boolean() });

/** @throws DhtError DHT_ERR_DATA_DIR_FOREIGN if too few drives can be listed. */
export async function listBuckets(deployment: Deployment): Promise<MinioBuckets> {
  const root = await listDirectory(deployment, '');
  const [error] = deployment.sets.flatMap((set) => findListingError(set, root) ?? []);
  if (error !== undefined) refuseVolume(`The root directories of MinIO's drives are ${error.message}.`);
  const names = listSubdirectories(root).filter(
    (name) =>
      isVisibleEntry(name) && BUCKET_NAME.test(name) && deployment.sets.some((set) => mayExist(set, root, name)),
  );
  const read = (name: string): Promise<MinioBucket> => readBucket(deployment, fromByteString(name));
  const buckets = await pMap(names, read, { concurrency: BUCKET_CONCURRENCY });
  const summarize = ({ settings, problem, ...bucket }: MinioBucket): string =>
    computeDigest([bucket, problem?.kind, Object.entries(settings).map(([name, bytes]) => [name, bytes.toString()])]);
  return { buckets, digest: computeDigest(buckets.map(summarize)) };
}

function mayExist(set: ErasureSet, root: Directory, name: string): boolean {
  const denials = set.drives.filter((drive) => {
    const listing = root.listings.get(drive);
    return !drive.isHealing && !(listing instanceof MinioDamageError) && (listing?.get(name) ?? 'file') === 'file';
  });
  return denials.length <= set.size / 2;
}

async function readBucket(deployment: Deployment, name: string): Promise<MinioBucket> {
  const fail = (problem: Problem): MinioBucket => ({ name, createdMs: null, settings: {}, problem });
  const bytes = await readSystemFile(deployment, `buckets/${name}/.metadata.bin`);
  if (bytes === null) return await readBareBucket(deployment, name);
  if (!Buffer.isBuffer(bytes)) return fail(bytes);
  const metadata = decodeBinaryFile(deployment, bytes, metadataSchema);
  if (metadata === undefined) return fail(MALFORMED);
  const settings: Partial<Record<string, Buffer>> = metadata.LockEnabled ? { ...LEGACY_LOCK_SETTINGS } : {};
  for (const [setting, field] of Object.entries(FIELDS)) {
    const document = bytesSchema.nullish().safeParse(metadata[field]);
    if (!document.success) return fail(MALFORMED);
    if (!document.data?.length) continue;
    if (!(field.endsWith('JSON') ? parseJson(document.data) : parseXml(document.data))) return fail(MALFORMED);
    settings[setting] = Buffer.from(document.data);
  }
  const createdMs = timeSchema.safeParse(metadata.Created).data ?? 0;
  return { name, createdMs: new Date(createdMs).getTime() > 0 ? createdMs : null, settings, problem: null };
}

/** A directory made with `mkdir` is a bucket without settings. One that holds something may have lost them. */
async function readBareBucket(deployment: Deployment, name: string): Promise<MinioBucket> {
  const isEmpty = listSubdirectories(await listDirectory(deployment, name)).length === 0;
  const problem = isEmpty ? null : describeDamage('its settings are missing', 'set them again in MinIO');
  return { name, createdMs: null, settings: {}, problem };
}
