/** Lists the buckets, and reads their settings. */
import pMap, { pMapSkip } from 'p-map';
import * as z from 'zod';
import { isSystemEntry } from '../../../common/domain/drives/system-entries.ts';
import { parseXmlResponse } from '../../../common/s3-client/xml-response.ts';
import { MINIO_BUCKET_NAME } from '../../../compat/minio/server/server-volume.ts';
import { computeJsonDigest, parseJson, type Codecs } from './codecs.ts';
import { describeDamage, isAccessDenied } from './damage.ts';
import {
  findListingError,
  listDirectory,
  listSubdirectories,
  mayHaveChild,
  type Directory,
} from './directory-listing.ts';
import { findCandidates } from './directory-tree.ts';
import { SYSTEM_BUCKET, type MinioDeployment, type ErasureSet } from './drive-formats.ts';
import { walkKeys } from './key-reader.ts';
import {
  MinioDamageError,
  type BucketSettingName,
  type MinioBucket,
  type MinioBuckets,
  type VolumeProblem,
} from './minio-volume.ts';
import { bytesSchema } from './stored-version.ts';
import { decodeBinaryFile, MALFORMED, openSystemFiles, readSystemFile } from './system-files.ts';
import { rejectConversion } from './volume-refusal.ts';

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
const BUCKET_CONCURRENCY = 8;
export const SETTINGS_FILE = '.metadata.bin';
const SAMPLED_KEYS = 100;

/** A MessagePack extension with 64 bits of seconds and 32 of nanoseconds. */
const timeSchema = z
  .object({ data: bytesSchema.refine(({ length }) => length === 12) })
  .transform(({ data }) => Number(data.readBigInt64BE()) * 1000 + Math.floor(data.readUInt32BE(8) / 1e6));
const metadataSchema = z.looseObject({ Created: z.unknown(), LockEnabled: z.boolean() });

/** The documents that old releases keep in separate files. `lockFlag` says that the bucket was created with a lock. */
export type LegacySettings = Partial<
  Record<Exclude<BucketSettingName, 'versioning' | 'replication'> | 'lockFlag', Buffer>
>;

/** @throws DhtError DHT_ERR_MINIO_VOLUME if too few drives can be listed. */
export async function listVolumeBuckets(deployment: MinioDeployment): Promise<MinioBuckets> {
  const root = await listDirectory(deployment, '');
  const [error] = deployment.sets.flatMap((set) => findListingError(set, root) ?? []);
  if (error !== undefined) rejectConversion(`The root directories of MinIO's drives are ${error.message}.`);
  const names = listSubdirectories(root).filter(
    (name) =>
      MINIO_BUCKET_NAME.test(name) &&
      deployment.sets.some((set) => countDrives(set, root, name).absent <= set.size / 2),
  );
  const read = async (name: string): Promise<MinioBucket | typeof pMapSkip> =>
    (await isSystemFolder(deployment, name)) ? pMapSkip : await readBucket(deployment, root, name);
  return summarizeBuckets(await pMap(names, read, { concurrency: BUCKET_CONCURRENCY }));
}

export function summarizeBuckets(buckets: readonly MinioBucket[]): MinioBuckets {
  const summarize = ({ settings, problem, targetFile: _, ...bucket }: MinioBucket): string =>
    computeJsonDigest([
      bucket,
      problem?.kind,
      Object.entries(settings).map(([name, bytes]) => [name, bytes.toString()]),
    ]);
  return { buckets, digest: computeJsonDigest(buckets.map(summarize)) };
}

/** A few system folders have names that MinIO accepts. Such a folder is a bucket if it has a key. */
async function isSystemFolder(deployment: MinioDeployment, name: string): Promise<boolean> {
  if (!isSystemEntry(name)) return false;
  for await (const { listingError } of findCandidates(deployment, await listDirectory(deployment, name), '', null))
    if (listingError === undefined || !isAccessDenied(listingError)) return false;
  return true;
}

/** Counts the drives that have the subdirectory, and those that certainly lack it. */
function countDrives(set: ErasureSet, { listings }: Directory, name: string): { present: number; absent: number } {
  const counts = { present: 0, absent: 0 };
  for (const drive of set.drives) {
    const listing = listings.get(drive);
    if (listing instanceof MinioDamageError) continue;
    if (mayHaveChild(listing, name)) counts.present++;
    else if (!drive.isHealing) counts.absent++;
  }
  return counts;
}

async function readBucket(deployment: MinioDeployment, root: Directory, name: string): Promise<MinioBucket> {
  const fail = (problem: VolumeProblem): MinioBucket => ({ name, createdMs: null, settings: {}, problem });
  if (deployment.sets.every((set) => countDrives(set, root, name).present < set.size / 2))
    return fail(describeDamage('no quorum of the drives agrees that it exists'));
  const bytes = await readSystemFile(openSystemFiles(deployment), `buckets/${name}/${SETTINGS_FILE}`);
  if (bytes === null && (await hasLostSettings(deployment, name)))
    return fail(describeDamage('its settings are missing', 'set them again in MinIO'));
  return bytes === null || Buffer.isBuffer(bytes) ? decodeBucket(deployment.codecs, name, bytes) : fail(bytes);
}

/**
 * @param bytes - The bucket's .metadata.bin, if it has one.
 * @param legacy - These take precedence, as in MinIO.
 */
export function decodeBucket(
  codecs: Codecs,
  name: string,
  bytes: Buffer | null,
  legacy: LegacySettings = {},
): MinioBucket {
  const malformed = { name, createdMs: null, settings: {}, problem: MALFORMED };
  const metadata: z.infer<typeof metadataSchema> | undefined =
    bytes === null ? { Created: null, LockEnabled: false } : decodeBinaryFile(codecs, bytes, metadataSchema);
  if (metadata === undefined) return malformed;
  const hasLock = metadata.LockEnabled || 'object-lock' in legacy || legacy.lockFlag?.includes(':true') === true;
  const settings: Partial<Record<string, Buffer>> = hasLock ? { ...LEGACY_LOCK_SETTINGS } : {};
  for (const [setting, field] of Object.entries(FIELDS)) {
    const document = bytesSchema.nullish().safeParse(legacy[setting as keyof LegacySettings] ?? metadata[field]);
    if (!document.success) return malformed;
    if (!document.data?.length) continue;
    if (!(field.endsWith('JSON') ? parseJson(document.data) : parseXmlResponse(document.data))) return malformed;
    settings[setting] = Buffer.from(document.data);
  }
  const createdMs = timeSchema.safeParse(metadata.Created).data ?? 0;
  const bucket = { name, createdMs: new Date(createdMs).getTime() > 0 ? createdMs : null, settings, problem: null };
  const content = copyBytes(metadata['BucketTargetsConfigJSON']);
  const encryption = copyBytes(metadata['BucketTargetsConfigMetaJSON']);
  return content === null ? bucket : { ...bucket, targetFile: { content, encryption } };
}

/** Returns null for an empty or malformed field. */
function copyBytes(field: unknown): Buffer | null {
  const { data } = bytesSchema.safeParse(field);
  return data?.length ? Buffer.from(data) : null;
}

/**
 * MinIO serves a directory made with `mkdir` as a bucket, and stores no settings for it. Only a bucket that had
 * settings can have their directory, or version IDs.
 */
async function hasLostSettings(deployment: MinioDeployment, name: string): Promise<boolean> {
  const parent = await listDirectory(deployment, `${SYSTEM_BUCKET}/buckets/${name}`);
  if (deployment.sets.some((set) => countDrives(set, parent, SETTINGS_FILE).present >= set.size / 2)) return true;
  let count = 0;
  for await (const { versions } of walkKeys(deployment, name, { isMetadataOnly: true })) {
    if (versions.some(({ versionId }) => versionId !== 'null')) return true;
    if (++count === SAMPLED_KEYS) break;
  }
  return false;
}
