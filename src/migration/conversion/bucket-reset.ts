/** Takes settings off the buckets of a cluster that has not served, because the import never replaces one. */
import { sleep } from '../../common/ports/clock.ts';
import { listRemoteBuckets } from '../../common/s3-client/listing.ts';
import type { Message } from '../../common/s3-client/s3-client.ts';
import { ignoreStatus } from '../../common/s3-client/s3-error.ts';
import { SETTINGS_CACHE } from '../../documents/document-cache.ts';
import { forEach } from '../copy/bucket-import.ts';
import { fetchSetting, hasValue, readSetting } from '../copy/bucket-settings.ts';
import { isReportable, retry, type ImportRun } from '../copy/run.ts';
import type { BucketSettingName } from '../sources/minio-volume/minio-volume.ts';
import type { ScannedBucket } from '../sources/minio-volume/volume-source.ts';

type LateSetting = Exclude<BucketSettingName, 'versioning' | 'object-lock'>;
type Request = readonly [method: 'PUT' | 'DELETE', message: Message];

const toDelete = (path: string, name: string): Request => ['DELETE', { path, query: { [name]: '' } }];
const toPut = (path: string, name: string, xml: string): Request => [
  'PUT',
  { path, query: { [name]: '' }, body: Buffer.from(xml) },
];
/** The policy comes first, because it may deny the other requests. */
const REMOVALS: Readonly<Record<LateSetting, (bucket: string, name: string) => Request>> = {
  policy: toDelete,
  encryption: toDelete,
  lifecycle: toDelete,
  tagging: toDelete,
  replication: toDelete,
  notification: (bucket, name) => toPut(bucket, name, '<NotificationConfiguration/>'),
  quota: (bucket) => ['DELETE', { path: `v1/buckets/${bucket}/quota` }],
};
const LATE_SETTINGS = Object.keys(REMOVALS) as readonly LateSetting[];
const PLAIN_LOCK = '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>';

/** The copy has something that MinIO no longer has, and that no import can remove. */
export class OutdatedCopyError extends Error {}

export interface ResetScope extends ImportRun {
  readonly isSingleNode: boolean;
}

/** Removes the settings of these buckets that would reject, expire, encrypt or announce what is yet to be copied. */
export async function removeLateSettings(run: ResetScope, buckets: readonly ScannedBucket[]): Promise<void> {
  const affected = buckets.filter(({ settings }) => LATE_SETTINGS.some((setting) => setting in settings));
  await forEach(run, affected.values(), async ({ name, settings }) => {
    for (const setting of LATE_SETTINGS) if (setting in settings) await send(run, REMOVALS[setting](name, setting));
  });
  if (affected.length > 0) await waitForCaches(run);
}

/**
 * Leaves each bucket with its objects, and with no setting that differs from the source's.
 *
 * @throws OutdatedCopyError if the source lacks a bucket, or its versioning or Object Lock.
 */
export async function resetBuckets(run: ResetScope): Promise<void> {
  const known = new Set(await run.source.listBuckets());
  const names = await retry(run, () => listRemoteBuckets(run.target));
  const deleted = names.find((name) => !known.has(name));
  if (deleted !== undefined) throw new OutdatedCopyError(`MinIO no longer has the bucket ${deleted}`);
  await forEach(run, names.values(), (name) => resetBucket(run, name));
  if (names.length > 0) await waitForCaches(run);
}

async function resetBucket(run: ResetScope, name: string): Promise<void> {
  const readStored = (setting: string): Promise<Buffer | null> =>
    fetchSetting({ ...run, endpoint: run.target }, name, setting);
  for (const setting of LATE_SETTINGS)
    if (setting === 'quota' || (await readStored(setting)) !== null) await send(run, REMOVALS[setting](name, setting));
  const source = await run.source.openBucket(name);
  const requireSetting = async (setting: string): Promise<Buffer> => {
    const document = await readSetting(source, setting).catch((error: unknown) => {
      if (!isReportable(error)) throw error;
    });
    if (document instanceof Buffer) return document;
    throw new OutdatedCopyError(`in MinIO, the bucket ${name} no longer has ${setting}`);
  };
  if ((await readStored('object-lock')) !== null) {
    await requireSetting('object-lock');
    await send(run, toPut(name, 'object-lock', PLAIN_LOCK));
  }
  const versioning = await readStored('versioning');
  if (versioning === null) return;
  const status = hasValue(await requireSetting('versioning'), 'Status', 'Enabled') ? 'Enabled' : 'Suspended';
  const document = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
  if (!hasValue(versioning, 'Status', status)) await send(run, toPut(name, 'versioning', document));
}

async function send(run: ImportRun, [method, message]: Request): Promise<void> {
  await retry(run, () => run.target.send(method, message)).catch(ignoreStatus(404));
}

/** Until then, other nodes may still apply a removed setting, or report it as present. */
async function waitForCaches({ clock, isSingleNode }: ResetScope): Promise<void> {
  if (!isSingleNode) await sleep(clock, SETTINGS_CACHE.maxAgeMs);
}
