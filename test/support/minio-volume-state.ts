/** The content of a MinIO as JSON, so that what the reader finds can be compared with what MinIO serves. */
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { brotliDecompressSync } from 'node:zlib';
import { canonicalizePolicy } from '../../src/iam/access/canonical-policy.ts';
import { formatXml, parseXmlResponse } from '../../src/common/s3-client/xml-response.ts';
import { readIamExport } from '../../src/migration/iam/iam-export.ts';
import type { MinioVersion, MinioVolume } from '../../src/migration/sources/minio-volume/minio-volume.ts';

type Attribute = 'etag' | 'size' | 'headers' | 'tags' | 'retention' | 'legalHold' | 'storageClass' | 'checksums';

export interface VersionState {
  readonly key: string;
  readonly versionId: string;
  /** MinIO does not reveal the milliseconds of a key that its listing hides. */
  readonly modifiedMs?: number;
  /** Null for a delete marker. */
  readonly object: (Pick<MinioVersion, Attribute> & { readonly sha256: string }) | null;
}

export interface BucketState {
  readonly name: string;
  readonly settings: Readonly<Record<string, unknown>>;
  readonly versions: readonly VersionState[];
}

export interface VolumeState {
  readonly buckets: readonly BucketState[];
  readonly identities: unknown;
}

/** The drives that a real release wrote, and what it served from them. */
export interface VolumeFixture {
  /** In base64, by a path that starts with the drive's name. Null for an empty directory. */
  readonly files: Readonly<Record<string, string | null>>;
  readonly served: VolumeState;
}

export const FIXTURE_DIRECTORY = path.join(import.meta.dirname, '../unit/migration/sources/minio-volume/fixtures');
export const FS_FIXTURE_DIRECTORY = path.join(FIXTURE_DIRECTORY, '../fs/fixtures');
/** Encrypts the identities and the configuration of the single-drive fixtures. */
export const FIXTURE_KMS_KEY = Buffer.alloc(32, 7);

export function readFixture(name: string, directory = FIXTURE_DIRECTORY): VolumeFixture {
  return JSON.parse(brotliDecompressSync(readFileSync(path.join(directory, name))).toString()) as VolumeFixture;
}

/** Omits the buckets that `served` lacks, and the times that it does not know. */
export async function readVolumeState(volume: MinioVolume, served: VolumeState, kmsKey?: Buffer): Promise<VolumeState> {
  const buckets: BucketState[] = [];
  for (const { name, settings } of (await volume.listBuckets()).buckets) {
    const expected = served.buckets.find((bucket) => bucket.name === name)?.versions;
    if (expected === undefined) continue;
    const versions: VersionState[] = [];
    for await (const { key, versions: stored } of volume.walk(name))
      for (const version of stored) {
        const { versionId, modifiedMs } = version;
        const other = expected.find((entry) => entry.key === key);
        const isHidden = other !== undefined && other.modifiedMs === undefined;
        // Older releases store the checksum of a multipart upload, but do not return it.
        const withholdsChecksum =
          version.etag.includes('-') && Object.keys(other?.object?.checksums ?? {}).length === 0;
        const object = await describeObject(withholdsChecksum ? { ...version, checksums: {} } : version);
        versions.push({ key, versionId, ...(!isHidden && { modifiedMs }), object });
      }
    const documents = Object.entries(settings).map(
      ([setting, bytes]) => [setting, describeSetting(setting, bytes)] as const,
    );
    buckets.push({ name, settings: Object.fromEntries(documents), versions });
  }
  return { buckets, identities: await describeIdentities((await volume.readIdentities(kmsKey)).zip) };
}

export async function readAll(chunks: AsyncIterable<Buffer>): Promise<Buffer> {
  return Buffer.concat(await Array.fromAsync(chunks));
}

async function describeObject(version: MinioVersion): Promise<VersionState['object']> {
  if (version.isDeleteMarker) return null;
  const { etag, size, headers, tags, retention, legalHold, storageClass, checksums } = version;
  const sha256 = hash('sha256', await readAll(version.read()));
  return { etag, size, headers, tags, retention, legalHold, storageClass, checksums, sha256 };
}

export function describeSetting(name: string, document: Buffer): unknown {
  if (name === 'policy') return canonicalizePolicy(document.toString());
  if (name === 'quota') return (JSON.parse(document.toString()) as { quota?: number }).quota ?? 0;
  const root = parseXmlResponse(document);
  // MinIO keeps this extension to itself.
  return root && formatXml({ ...root, children: root.children.filter((child) => child.name !== 'ExpiryUpdatedAt') });
}

/** Omits the fields of service accounts that older releases do not export. */
export async function describeIdentities(zip: Buffer): Promise<unknown> {
  const files = await readIamExport(zip);
  const describe = <T>(entries: ReadonlyMap<string, T>, pick: (value: T) => unknown): unknown =>
    Object.fromEntries([...entries].map(([name, value]) => [name, pick(value)]));
  const describePolicy = (policy: unknown): string => canonicalizePolicy(JSON.stringify(policy ?? null));
  return {
    policies: describe(files['policies.json'], describePolicy),
    users: describe(files['users.json'], (user) => user),
    groups: describe(files['groups.json'], ({ status, members }) => [status, members?.toSorted()]),
    userMappings: describe(files['user_mappings.json'], (names) => names.toSorted()),
    groupMappings: describe(files['group_mappings.json'], (names) => names.toSorted()),
    serviceAccounts: describe(files['svcaccts.json'], ({ parent, secretKey, status, sessionPolicy }) => [
      parent,
      secretKey,
      status,
      describePolicy(sessionPolicy),
    ]),
  };
}
