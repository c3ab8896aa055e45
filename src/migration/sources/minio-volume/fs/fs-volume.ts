/** Reads a volume of MinIO's former file system mode or NAS gateway. Source: docs/internals/minio-format.md. */
import pMap, { pMapIterable, pMapSkip } from 'p-map';
import { isSystemEntry } from '../../../../common/domain/drives/system-entries.ts';
import { MINIO_BUCKET_NAME } from '../../../../compat/minio/server/server-volume.ts';
import { decodeBucket, SETTINGS_FILE, summarizeBuckets, type LegacySettings } from '../buckets.ts';
import { toByteString, type Codecs } from '../codecs.ts';
import { readMinioConfiguration } from '../configuration.ts';
import { catchDamage, isAccessDenied } from '../damage.ts';
import { SYSTEM_BUCKET } from '../drive-formats.ts';
import { readIdentities } from '../identities.ts';
import type { MinioBucket, MinioBuckets, MinioKey, MinioRemains, MinioVolume } from '../minio-volume.ts';
import { readSystemFile, type SystemFiles } from '../system-files.ts';
import { rejectConversion } from '../volume-refusal.ts';
import { loadKey, loadKeys } from './file-object.ts';
import { getPrefix, listInKeyOrder, walkTree, type FsDrive, type TreeEntry } from './file-tree.ts';

const BATCH_KEYS = 32;
const BATCH_CONCURRENCY = 4;
const BUCKET_CONCURRENCY = 8;
/** MinIO does not serve a directory of this name. */
const RESERVED_BUCKET = 'minio';
const INVALID_COMPONENT = /(?:^|\/)\.{0,2}(?:\/|$)|\0/;
/** Releases before 2020-05 keep each setting in a file of its own. */
const LEGACY_FILES: Readonly<Record<keyof LegacySettings, string>> = {
  policy: 'policy.json',
  'object-lock': 'object-lock.xml',
  tagging: 'tagging.xml',
  lifecycle: 'lifecycle.xml',
  encryption: 'bucket-encryption.xml',
  quota: 'quota.json',
  notification: 'notification.xml',
  lockFlag: 'object-lock-enabled.json',
};

export interface FsVolumeDeps extends FsDrive, Pick<SystemFiles, 'decryptWithRootKey'> {
  readonly codecs: Codecs;
  readonly deploymentId: string;
}

export function openFsVolume({ files, root, codecs, deploymentId, decryptWithRootKey }: FsVolumeDeps): MinioVolume {
  const drive = { files, root };
  const system: SystemFiles = {
    walk: (directory) => walkKeys(drive, `${SYSTEM_BUCKET}/${directory}`),
    readKey: (name) => readKey(drive, SYSTEM_BUCKET, name),
    decryptWithRootKey,
  };
  return {
    ...openFsRemains(drive),
    format: 'fs',
    deploymentId,
    warnings: [],
    problems: [],
    listBuckets: () => listBuckets(drive, system, codecs),
    readIdentities: (kmsKey) => readIdentities(system, kmsKey),
    readConfiguration: (environment, kmsKey) => readMinioConfiguration(system, environment, kmsKey),
    countIncompleteUploads: async () => {
      let count = 0;
      for await (const { key } of walkTree(drive, `${SYSTEM_BUCKET}/multipart`, null))
        if (key.endsWith('/fs.json')) count++;
      return count;
    },
  };
}

/** Needs nothing of .minio.sys. */
export function openFsRemains(drive: FsDrive): MinioRemains {
  return {
    drives: [drive.root],
    walk: (bucket, options) => walkKeys(drive, bucket, options?.after),
    readKey: (bucket, key) => readKey(drive, bucket, key),
  };
}

async function* walkKeys(drive: FsDrive, directory: string, after?: string): AsyncGenerator<MinioKey> {
  if (INVALID_COMPONENT.test(directory)) return;
  const path = toByteString(directory);
  const entries = walkTree(drive, path, after === undefined ? null : toByteString(after));
  const load = (siblings: readonly TreeEntry[]): Promise<readonly MinioKey[]> => loadKeys(drive, path, siblings);
  for await (const keys of pMapIterable(groupSiblings(entries), load, { concurrency: BATCH_CONCURRENCY })) yield* keys;
}

/** Batches consecutive entries of the same directory. */
async function* groupSiblings(entries: AsyncIterable<TreeEntry>): AsyncGenerator<readonly TreeEntry[]> {
  let batch: TreeEntry[] = [];
  for await (const entry of entries) {
    if (batch[0] !== undefined && (batch.length === BATCH_KEYS || getPrefix(batch[0]) !== getPrefix(entry))) {
      yield batch;
      batch = [];
    }
    batch.push(entry);
  }
  if (batch.length > 0) yield batch;
}

async function readKey(drive: FsDrive, bucket: string, key: string): Promise<MinioKey | null> {
  if (INVALID_COMPONENT.test(`${bucket}/${key.replace(/\/$/, '')}`)) return null;
  return await loadKey(drive, toByteString(bucket), { key: toByteString(key) });
}

/** @throws DhtError DHT_ERR_MINIO_VOLUME if the root cannot be listed. */
async function listBuckets(drive: FsDrive, system: SystemFiles, codecs: Codecs): Promise<MinioBuckets> {
  const entries = await Array.fromAsync(listInKeyOrder(drive, '')).catch((error: unknown) =>
    rejectConversion(`The root directory of MinIO's drive is ${catchDamage(error).message}.`),
  );
  const names = entries
    .map((name) => name.replace(/\/$/, ''))
    .filter((name) => MINIO_BUCKET_NAME.test(name) && name !== RESERVED_BUCKET);
  const read = async (name: string): Promise<MinioBucket | typeof pMapSkip> =>
    (await isBucket(drive, name)) ? await readBucket(system, codecs, name) : pMapSkip;
  return summarizeBuckets(await pMap(names.sort(), read, { concurrency: BUCKET_CONCURRENCY }));
}

/** MinIO follows a link here, so the walk must report it. A system folder is a bucket only if it has a key. */
async function isBucket(drive: FsDrive, name: string): Promise<boolean> {
  const status = await drive.files.stat(drive.root, name).catch(catchDamage);
  if (status === null || (!(status instanceof Error) && status.kind !== 'directory' && !status.isLink)) return false;
  if (!isSystemEntry(name)) return true;
  for await (const { listingError } of walkTree(drive, name, null))
    if (listingError === undefined || !isAccessDenied(listingError)) return true;
  return false;
}

async function readBucket(system: SystemFiles, codecs: Codecs, name: string): Promise<MinioBucket> {
  const documents: Record<string, Buffer> = {};
  for (const [setting, file] of Object.entries({ ...LEGACY_FILES, current: SETTINGS_FILE })) {
    const content = await readSystemFile(system, `buckets/${name}/${file}`);
    if (Buffer.isBuffer(content)) documents[setting] = content;
    else if (content !== null) return { name, createdMs: null, settings: {}, problem: content };
  }
  const { current, ...legacy } = documents;
  return decodeBucket(codecs, name, current ?? null, legacy);
}
