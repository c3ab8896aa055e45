/**
 * What the drives of a stopped, single-host MinIO hold. `openMinioVolume` in open-volume.ts implements it.
 *
 * Damage is reported as a problem of the item that it affects. A method rejects only for a fault of this process, such
 * as a lack of file descriptors. No problem or error contains a secret.
 *
 * @see docs/internals/minio-format.md
 */
export interface MinioVolume {
  /** `fs` is the former file system mode. Its objects are plain files without checksums, which any program may edit. */
  readonly format: 'xl' | 'fs';
  readonly deploymentId: string;
  /** The given directories that are drives of the deployment. */
  readonly drives: readonly string[];
  /** To be logged: directories that are empty, unreadable or being healed. */
  readonly warnings: readonly string[];
  /** What could not be checked about the deployment as a whole. */
  readonly problems: readonly NamedProblem[];

  /** Sorted by name. */
  listBuckets(): Promise<MinioBuckets>;
  /** Yields the keys in the order of their UTF-8 bytes, including those that MinIO's listing hides. */
  walk(bucket: string, options?: WalkOptions): AsyncIterable<MinioKey>;
  /** Returns what `walk` yields with `includesLeftovers`, or null if no drive has the key. */
  readKey(bucket: string, key: string): Promise<MinioKey | null>;
  /** @param kmsKey - The 32 bytes of MINIO_KMS_SECRET_KEY, with which MinIO encrypts these files. */
  readIdentities(kmsKey?: Buffer): Promise<MinioIdentities>;
  /** @param environment - MinIO's variables. A stored setting that one of them overrides is omitted. */
  readConfiguration(environment: MinioEnvironment, kmsKey?: Buffer): Promise<MinioConfiguration>;
  countIncompleteUploads(): Promise<number>;
}

export type MinioRemains = Pick<MinioVolume, 'drives' | 'walk' | 'readKey'>;

export type MinioEnvironment = Readonly<Record<string, string | undefined>>;

export interface WalkOptions {
  /** Starts after this key. The keys up to it are not read. */
  readonly after?: string;
  /** Skips the part files: `files` is empty, and missing data is noticed only by `read`. Digests are the same. */
  readonly isMetadataOnly?: boolean;
  /** Also yields keys with neither versions nor a problem, whose files MinIO ignores. A heal may remove them. */
  readonly includesLeftovers?: boolean;
}

export interface VolumeProblem {
  readonly kind: 'encrypted' | 'compressed' | 'tiered' | 'damaged' | 'rejected';
  /** A lowercase clause, which includes the way out if there is one. */
  readonly reason: string;
}

export interface NamedProblem extends VolumeProblem {
  /** For example "policy backup" or "user alice". */
  readonly name: string;
}

export interface MinioBuckets {
  readonly buckets: readonly MinioBucket[];
  /** Covers the names, creation times and settings. */
  readonly digest: string;
}

/** Named after the S3 subresource. `policy` and `quota` (of the admin API) are JSON, and the others XML. */
export type BucketSettingName =
  | 'policy'
  | 'versioning'
  | 'object-lock'
  | 'tagging'
  | 'lifecycle'
  | 'encryption'
  | 'quota'
  | 'notification'
  | 'replication';

export interface MinioBucket {
  readonly name: string;
  /** Null if unknown. */
  readonly createdMs: number | null;
  /** The documents that are set. */
  readonly settings: Readonly<Partial<Record<BucketSettingName, Buffer>>>;
  /** If set, the settings are unknown, not absent: the bucket may have a Deny, versioning or a lock. */
  readonly problem: VolumeProblem | null;
  /** For `decodeRemoteTargets`. No digest covers it, because MinIO rewrites it at a start with a new KMS. */
  readonly targetFile?: { readonly content: Buffer; readonly encryption: Buffer | null };
}

/** A destination of replication rules, which name it by its ARN. */
export interface RemoteTarget {
  readonly arn: string;
  /** A URL without a path. */
  readonly endpoint: string;
  readonly region: string;
  readonly bucket: string;
  readonly accessKey: string;
  readonly secretKey: string;
  /** Whether MinIO replicates a write before it acknowledges it. */
  readonly isSynchronous: boolean;
}

export interface MinioKey {
  /** For an unreadable directory, its prefix. Bytes that are not UTF-8 are replaced, and the key has a problem. */
  readonly key: string;
  /** Newest first. */
  readonly versions: readonly MinioVersion[];
  /** If set, `versions` and `files` are empty, and an unknown number of versions or keys cannot be read. */
  readonly problem: VolumeProblem | null;
  /** Changes with any version or its metadata, tags or lock, but not with a restart, a scan or healed data. */
  readonly digest: string;
  /** One entry for each drive whose xl.meta of this key is valid. */
  readonly files: readonly KeyFiles[];
  /** Set for a plain file that has no fs.json. MinIO serves it, but another program may have written it. */
  readonly isForeign?: true;
}

/** The existing files that one xl.meta names. Paths are relative to the drive. */
export interface KeyFiles {
  readonly drive: string;
  /** Regular files. */
  readonly partFiles: readonly string[];
  /** They may also hold other keys, so remove them only if they are empty. */
  readonly dataDirectories: readonly string[];
  /** The xl.meta. Null in file system mode, where a key is one part file, or one empty data directory. */
  readonly metadataFile: string | null;
  /** Identifies the versions in this xl.meta, even if the other drives have none. */
  readonly digest: string;
  /** Of all the above. */
  readonly allocatedBytes: number;
}

/** If the drives disagree about a version, it has a problem, and only its ID is certain. */
export interface MinioVersion {
  /** A UUID, or "null". */
  readonly versionId: string;
  readonly isDeleteMarker: boolean;
  /** Rounded down, as in a listing. */
  readonly modifiedMs: number;
  /** Without quotes. Empty for a delete marker. */
  readonly etag: string;
  /** In bytes. Of an encrypted or compressed version, the stored size. */
  readonly size: number;
  /** Ascending, possibly with gaps or repeats. A single PUT has one part; only a multipart ETag ends in "-COUNT". */
  readonly parts: readonly MinioPart[];
  /** User metadata and content headers, by lowercase name. Values are byte strings, as in an HTTP response. */
  readonly headers: Readonly<Record<string, string>>;
  readonly tags: readonly (readonly [key: string, value: string])[];
  readonly retention: { readonly mode: 'GOVERNANCE' | 'COMPLIANCE'; readonly untilMs: number } | null;
  readonly legalHold: 'ON' | 'OFF' | null;
  readonly storageClass: string;
  /** By header name, such as "x-amz-checksum-crc32". A composite checksum ends in "-COUNT". */
  readonly checksums: Readonly<Record<string, string>>;
  /** Set if MinIO has yet to replicate it. No digest covers this. */
  readonly awaitsReplication?: true;
  /** Null if the version is readable, as far as can be told without reading its data. */
  readonly problem: VolumeProblem | null;
  /**
   * Yields the data, or a range such as one of `parts`. Each chunk has been verified against MinIO's checksum.
   *
   * @throws MinioDamageError if the version has a problem, or a shard is unreadable or corrupt.
   * @throws RangeError if the range is not within the version.
   */
  readonly read: (range?: VersionRange) => AsyncIterable<Buffer>;
  /**
   * Set if `etag` and `parts` may be missing or stale. Reads the data, and returns the version to copy, in which they
   * fit it. A missing or wrong MD5 is replaced.
   *
   * @throws MinioDamageError as `read` does.
   */
  readonly verifyEtag?: () => Promise<VerifiedVersion>;
}

export interface VerifiedVersion extends MinioVersion {
  /** Whether the data is no longer what MinIO stored, because it was edited or has decayed. */
  readonly isStale: boolean;
}

export interface VersionRange {
  readonly offset: number;
  readonly size: number;
}

export interface MinioPart extends VersionRange {
  readonly number: number;
}

export interface MinioIdentities {
  /** As from `mc admin cluster iam export`. A user whom an unreadable file may restrict is imported as disabled. */
  readonly zip: Buffer;
  readonly problems: readonly NamedProblem[];
  /** Ignores temporary credentials and their mappings. */
  readonly digest: string;
}

export interface MinioConfiguration {
  /** The settings of `mc admin config` that differ from the defaults, such as "api root_access", without values. */
  readonly settings: readonly { readonly name: string; readonly isProtection: boolean }[];
  /** If set, the settings are unknown. */
  readonly problem: VolumeProblem | null;
}

/** The message is the reason of a `Problem`. */
export class MinioDamageError extends Error {
  override readonly name = 'MinioDamageError';
}
