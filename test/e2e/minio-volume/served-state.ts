/** Asks a running MinIO for what `readVolumeState` reads from its drives. */
import { hash } from 'node:crypto';
import {
  findElements,
  getChildText,
  parseXmlResponse,
  type ResponseElement,
} from '../../../src/common/s3-client/xml-response.ts';
import {
  describeIdentities,
  describeSetting,
  type BucketState,
  type VersionState,
  type VolumeState,
} from '../../support/minio-volume-state.ts';
import { HIDDEN_KEYS } from './populate.ts';
import type { RootClient } from './real-minio.ts';

const SETTINGS = ['policy', 'versioning', 'object-lock', 'tagging', 'lifecycle', 'encryption', 'notification'];
const METADATA_HEADER =
  /^(?:x-amz-(?:meta|website)-|(?:content-(?:type|encoding|disposition|language)|cache-control|expires)$)/;

export async function readServedState(minio: RootClient): Promise<VolumeState> {
  const { body } = await minio.send('GET', 'minio/admin/v3/export-iam');
  return { buckets: await readServedBuckets(minio), identities: await describeIdentities(body) };
}

export async function readServedBuckets(minio: RootClient): Promise<BucketState[]> {
  const buckets = [];
  for (const bucket of findElements(parseXmlResponse((await minio.send('GET', '')).body), 'Bucket'))
    buckets.push(await readBucket(minio, getChildText(bucket, 'Name')));
  return buckets;
}

/** The file system mode cannot list versions. */
export async function readServedFsBuckets(minio: RootClient): Promise<BucketState[]> {
  const buckets = [];
  for (const bucket of findElements(parseXmlResponse((await minio.send('GET', '')).body), 'Bucket')) {
    const name = getChildText(bucket, 'Name');
    const versions: VersionState[] = [];
    for (const entry of findElements(parseXmlResponse((await minio.send('GET', name)).body), 'Contents')) {
      const [key, modifiedMs] = [getChildText(entry, 'Key'), Date.parse(getChildText(entry, 'LastModified'))];
      versions.push({ key, versionId: 'null', modifiedMs, object: await readObject(minio, `${name}/${key}`, 'null') });
    }
    buckets.push({ name, settings: await readSettings(minio, name), versions });
  }
  return buckets;
}

async function readSettings(minio: RootClient, name: string): Promise<BucketState['settings']> {
  const settings: Record<string, unknown> = {};
  for (const setting of SETTINGS) {
    const { status, body } = await minio.try('GET', name, { query: { [setting]: '' } });
    if (status === 200 && parseXmlResponse(body)?.children.length !== 0)
      settings[setting] = describeSetting(setting, body);
  }
  const quota = await minio.try('GET', 'minio/admin/v3/get-bucket-quota', { query: { bucket: name } });
  const limit = quota.status === 200 ? describeSetting('quota', quota.body) : 0;
  return limit === 0 ? settings : { ...settings, quota: limit };
}

async function readBucket(minio: RootClient, name: string): Promise<BucketState> {
  const settings = await readSettings(minio, name);
  const listing = parseXmlResponse((await minio.send('GET', name, { query: { versions: '' } })).body);
  const versions: VersionState[] = [];
  for (const entry of listing?.children.filter((child) => /^(?:Version|DeleteMarker)$/.test(child.name)) ?? []) {
    const [key, versionId] = [getChildText(entry, 'Key'), getChildText(entry, 'VersionId')];
    const modifiedMs = Date.parse(getChildText(entry, 'LastModified'));
    const object = entry.name === 'Version' ? await readObject(minio, `${name}/${key}`, versionId) : null;
    versions.push({ key, versionId, modifiedMs, object });
  }
  for (const key of name === 'plain' ? HIDDEN_KEYS : [])
    if (!versions.some((version) => version.key === key))
      versions.push({ key, versionId: 'null', object: await readObject(minio, `${name}/${key}`, 'null') });
  return { name, settings, versions: versions.sort((a, b) => Buffer.from(a.key).compare(Buffer.from(b.key))) };
}

async function readObject(minio: RootClient, object: string, versionId: string): Promise<VersionState['object']> {
  const query = { versionId };
  const { headers } = await minio.send('HEAD', object, { query, headers: { 'x-amz-checksum-mode': 'ENABLED' } });
  const pick = (pattern: RegExp): Record<string, string> =>
    Object.fromEntries(
      Object.entries(headers).flatMap(([name, value]) => (pattern.test(name) ? [[name, String(value)]] : [])),
    );
  const read = async (subresource: string): Promise<ResponseElement | null> => {
    const { status, body } = await minio.try('GET', object, { query: { ...query, [subresource]: '' } });
    return status === 200 ? parseXmlResponse(body) : null;
  };
  const [tagging, retention, hold] = [await read('tagging'), await read('retention'), await read('legal-hold')];
  return {
    etag: headers.etag?.replaceAll('"', '') ?? '',
    size: Number(headers['content-length']),
    headers: pick(METADATA_HEADER),
    tags: findElements(tagging, 'Tag')
      .map((tag) => [getChildText(tag, 'Key'), getChildText(tag, 'Value')] as const)
      .sort(([a], [b]) => (a < b ? -1 : 1)),
    retention: retention && {
      mode: getChildText(retention, 'Mode') as 'GOVERNANCE',
      untilMs: Date.parse(getChildText(retention, 'RetainUntilDate')),
    },
    legalHold: hold && (getChildText(hold, 'Status') as 'ON'),
    storageClass: String(headers['x-amz-storage-class'] ?? 'STANDARD'),
    checksums: pick(/^x-amz-checksum-(?:crc|sha)/),
    sha256: hash('sha256', (await minio.send('GET', object, { query })).body),
  };
}
