/** The entry points of the reader. Import this module dynamically, so that an ordinary start does not load it. */
import * as z from 'zod';
import type { ReadOnlyFiles } from '../../../common/ports/read-only-files.ts';
import { listVolumeBuckets } from './buckets.ts';
import { loadCodecs } from './codecs.ts';
import { readMinioConfiguration } from './configuration.ts';
import { describeDamage } from './damage.ts';
import { IMPORT_INSTEAD, readDeployment, findFsDrive, SYSTEM_BUCKET, type MinioDeployment } from './drive-formats.ts';
import { openFsRemains, openFsVolume } from './fs/fs-volume.ts';
import { readIdentities } from './identities.ts';
import { readKey, walkKeys } from './key-reader.ts';
import type { MinioRemains, MinioVolume, NamedProblem } from './minio-volume.ts';
import { bytesSchema } from './stored-version.ts';
import { decodeBinaryFile, openSystemFiles, readSystemFile, type SystemFiles } from './system-files.ts';
import { rejectConversion } from './volume-refusal.ts';

/** `cl` is the pool's argument on MinIO's command line. */
const poolsSchema = z.object({ pls: z.array(z.object({ cl: bytesSchema })) });

/**
 * @param directories - All drives of all pools, in any order. An empty or missing one stands for a lost drive.
 * @throws DhtError DHT_ERR_MINIO_VOLUME if the format is unknown, or the drives are not one whole deployment.
 */
export async function openMinioVolume(
  files: ReadOnlyFiles,
  directories: readonly string[],
  decryptWithRootKey?: SystemFiles['decryptWithRootKey'],
): Promise<MinioVolume> {
  const codecs = await loadCodecs();
  const fsDrive = await findFsDrive(files, directories);
  if (fsDrive !== null) return openFsVolume({ ...fsDrive, files, codecs, decryptWithRootKey });
  const deployment = await readDeployment(files, codecs, directories);
  const system = openSystemFiles(deployment);
  return {
    format: 'xl',
    deploymentId: deployment.id,
    drives: directories.filter((root) =>
      deployment.sets.some((set) => set.drives.some((drive) => drive.root === root)),
    ),
    warnings: deployment.warnings,
    problems: await checkPools(deployment),
    listBuckets: () => listVolumeBuckets(deployment),
    walk: (bucket, options) => walkKeys(deployment, bucket, options),
    readKey: (bucket, key) => readKey(deployment, bucket, key),
    readIdentities: (kmsKey) => readIdentities(system, kmsKey),
    readConfiguration: (environment, kmsKey) => readMinioConfiguration(system, environment, kmsKey),
    countIncompleteUploads: () => countIncompleteUploads(deployment),
  };
}

/**
 * Opens whatever is left of a volume, without .minio.sys or a quorum. A key has the versions that are in at least half
 * of its valid copies of xl.meta. Their data cannot be read, so ignore their `problem`.
 */
export async function openMinioRemains(
  files: ReadOnlyFiles,
  directories: readonly string[],
  format: MinioVolume['format'] = 'xl',
): Promise<MinioRemains> {
  if (format === 'fs') return openFsRemains({ files, root: await findFsRoot(files, directories) });
  const drives = directories.map((root, position) => ({ root, position, isHealing: false }));
  const deployment = { files, codecs: await loadCodecs(), id: '', sets: [{ pool: 0, size: 0, drives }], warnings: [] };
  return {
    drives: directories,
    walk: (bucket, options) => walkKeys(deployment, bucket, options),
    readKey: (bucket, key) => readKey(deployment, bucket, key),
  };
}

/** Other drives may have been added since. Without a format.json, only a lone drive is known to be MinIO's. */
async function findFsRoot(files: ReadOnlyFiles, directories: readonly string[]): Promise<string> {
  const root = directories.length === 1 ? directories[0] : (await findFsDrive(files, directories))?.root;
  return root ?? rejectConversion(`No drive has ${SYSTEM_BUCKET}. If MinIO's files remain, delete them by hand.`);
}

/** A format.json describes only its own pool. Each pool has a copy of pool.bin, which lists them all. */
async function checkPools(deployment: MinioDeployment): Promise<readonly NamedProblem[]> {
  const pools = Map.groupBy(deployment.sets, ({ pool }) => pool);
  const isComplete = deployment.sets.every(({ size, drives }) => drives.length === size);
  let isVerified = false;
  let isUnreadable = false;
  for (const sets of pools.values()) {
    const bytes = await readSystemFile(openSystemFiles({ ...deployment, sets }), 'pool.bin');
    const listed = Buffer.isBuffer(bytes) ? decodeBinaryFile(deployment.codecs, bytes, poolsSchema)?.pls : undefined;
    isUnreadable ||= bytes !== null && listed === undefined;
    if (listed === undefined) continue;
    isVerified = true;
    if (listed.length !== pools.size)
      rejectConversion(
        `MinIO last ran with ${listed.length} pools, but the given drives belong to ${pools.size}. Give the drives ` +
          "of exactly those pools. One host's share of a distributed MinIO cannot be converted.",
        IMPORT_INSTEAD,
      );
    if (!isComplete && listed.some(({ cl }) => cl.includes('://')))
      rejectConversion('These drives are only a share of a distributed MinIO.', IMPORT_INSTEAD);
  }
  // A lone drive cannot have other pools.
  if (isVerified || !isUnreadable || deployment.sets.every(({ size }) => size === 1)) return [];
  // `mc admin heal` skips this file. MinIO restores it only when it starts with a drive that is already formatted.
  const advice = 'once MinIO has healed its drives, restart MinIO, which restores it';
  return [{ name: 'list of pools', ...describeDamage('it is unreadable, so MinIO may have had more drives', advice) }];
}

async function countIncompleteUploads(deployment: MinioDeployment): Promise<number> {
  let count = 0;
  for await (const { versions } of walkKeys(deployment, `${SYSTEM_BUCKET}/multipart`, { isMetadataOnly: true }))
    if (versions.length > 0) count++;
  return count;
}
