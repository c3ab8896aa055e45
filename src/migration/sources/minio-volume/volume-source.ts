/** Presents a MinIO volume to the import. */
import { createHash } from 'node:crypto';
import { S3Error } from '../../../api/http/errors/s3-error.ts';
import { checkImportHeaders } from '../../../api/s3/operations/import.ts';
import { ModelError } from '../../../common/domain/errors/model-error.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { ListedVersion } from '../../../common/s3-client/listing.ts';
import { MAX_HEADER_BYTES } from '../../../platform/runtime/http/http-protocol.ts';
import { parseMinioQuota } from '../../copy/bucket-settings.ts';
import { pickMetadata, toProtectionHeaders } from '../../copy/object-headers.ts';
import { formatPlaceholderId } from '../../copy/placeholders.ts';
import { ImportError, UnreadableVersionError } from '../../copy/run.ts';
import type * as source from '../../copy/source.ts';
import { isCheckedOnWrite, matchesMultipartEtag, MAX_PUT_BYTES } from '../../copy/transfer.ts';
import {
  MinioDamageError,
  type VersionRange,
  type MinioBucket,
  type MinioKey,
  type MinioVersion,
  type MinioVolume,
  type RemoteTarget,
} from './minio-volume.ts';

const VERSIONING = Buffer.from('<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');
const OBJECT_LOCK = Buffer.from(
  '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>',
);
const NO_ACLS = Buffer.from(
  '<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>',
);
/** Source: [RFC 9110] "Field Values". */
const FIELD_VALUE = /^[\t\x20-\x7e\x80-\xff]*$/;

export interface ScannedBucket extends MinioBucket {
  /** Whether any version needs versioning, or Object Lock. */
  readonly hasVersionIds: boolean;
  readonly hasLocks: boolean;
  /** Whether MinIO has yet to replicate any current version. */
  readonly hasBacklog?: boolean;
  readonly remoteTargets?: readonly RemoteTarget[];
}

/**
 * @param onRead - Receives the size of each chunk of data.
 * @param checkClock - If set, each version is checked as a write would check it, which a dry run does not.
 */
export function createVolumeSource(
  volume: MinioVolume,
  buckets: readonly ScannedBucket[],
  onRead: (bytes: number) => void,
  checkClock: Clock | null = null,
): source.ImportSource {
  const byName = new Map(buckets.map((bucket) => [bucket.name, bucket]));
  return {
    listBuckets: () => Promise.resolve([...byName.keys()]),
    openBucket: (name) => Promise.resolve(openBucket(volume, byName.get(name) as ScannedBucket, onRead, checkClock)),
    isDown: () => Promise.resolve(false),
  };
}

function openBucket(
  volume: MinioVolume,
  bucket: ScannedBucket,
  onRead: (bytes: number) => void,
  checkClock: Clock | null,
): source.SourceBucket {
  const { name, hasVersionIds, hasLocks } = bucket;
  // The conversion carries these rule by rule.
  const { lifecycle: _l, notification: _n, replication: _r, ...documents } = bucket.settings;
  const settings = {
    ownershipControls: NO_ACLS,
    // The versions need these settings even if MinIO has lost them.
    ...((hasVersionIds || hasLocks) && { versioning: VERSIONING }),
    ...(hasLocks && { 'object-lock': OBJECT_LOCK }),
    ...documents,
  };
  return {
    name,
    isVersioned: settings.versioning !== undefined,
    hasMinioAccessRules: true,
    readSetting: (setting) => Promise.resolve(settings[setting as keyof typeof settings] ?? null),
    readQuota: () => {
      const bytes = settings.quota === undefined ? 0 : parseMinioQuota(settings.quota);
      return bytes === null
        ? Promise.reject(new ImportError('it is malformed or of the type FIFO'))
        : Promise.resolve(bytes);
    },
    listHistories: async function* () {
      for await (const entry of volume.walk(name, { isMetadataOnly: true }))
        yield new VolumeHistory(name, entry, onRead, checkClock, true);
    },
    hasVersion: async ({ key, versionId }) =>
      (await volume.readKey(name, key))?.versions.some((version) =>
        [version.versionId, formatPlaceholderId(version)].includes(versionId),
      ) ?? false,
  };
}

export class VolumeHistory implements source.KeyHistory {
  readonly entry: MinioKey;
  /** Of the data of all versions, including retries. */
  readBytes = 0;
  hasStaleEtag = false;
  readonly #bucket: string;
  readonly #onRead: (bytes: number) => void;
  readonly #checkClock: Clock | null;
  readonly #verifiesEtags: boolean;

  /** @param verifiesEtags - Required for a copy. If set, describing a version may read all its data. */
  constructor(
    bucket: string,
    entry: MinioKey,
    onRead: (bytes: number) => void,
    checkClock: Clock | null = null,
    verifiesEtags = false,
  ) {
    this.#verifiesEtags = verifiesEtags;
    this.#checkClock = checkClock;
    this.entry = entry;
    this.#bucket = bucket;
    this.#onRead = onRead;
  }

  get key(): string {
    return this.entry.key;
  }

  get bytes(): number {
    return this.entry.versions.reduce((sum, { size }) => sum + size, 0);
  }

  *readOldestFirst(): Generator<source.SourceVersion> {
    const { key, versions, problem } = this.entry;
    if (problem !== null) throw new ImportError(problem.reason);
    for (const version of versions.toReversed()) {
      const { versionId, modifiedMs, etag, size, isDeleteMarker: isMarker } = version;
      const listed = { bucket: this.#bucket, key, versionId, modifiedMs, etag, size, isMarker };
      const withRank = { ...listed, isLatest: version === versions[0] };
      const read = async (): Promise<source.SourceObject | null> => {
        const verified = await this.#verifyEtag(version);
        const object = this.#describe({ ...withRank, etag: verified.etag }, verified);
        if (this.#checkClock === null) return object;
        if (object !== null) await this.#checkData(verified);
        checkHeaders(modifiedMs, object, this.#checkClock);
        return object;
      };
      yield { ...withRank, read };
    }
  }

  async #verifyEtag(version: MinioVersion): Promise<MinioVersion> {
    if (!this.#verifiesEtags || version.verifyEtag === undefined || version.problem !== null) return version;
    const verified = await version.verifyEtag().catch(rethrowDamage);
    this.hasStaleEtag = verified.isStale;
    return verified;
  }

  /** Finds what a copy would: a corrupt shard, or data that does not match an ETag that the import compares. */
  async #checkData(version: MinioVersion): Promise<void> {
    const { etag, parts, size } = version;
    const isMultipart = /-\d+$/.test(etag);
    const digests: Buffer[] = [];
    for (const range of isMultipart ? parts : [{ offset: 0, size }]) {
      const { body } = this.#open(version, range);
      const digest = createHash('md5');
      for (let chunk = await body.next(); chunk !== null; chunk = await body.next()) digest.update(chunk);
      digests.push(digest.digest());
    }
    const isIntact = isMultipart
      ? size === 0 || matchesMultipartEtag(etag, digests)
      : !isCheckedOnWrite({ etag, size, headers: new Map() }) || etag === digests[0]?.toString('hex');
    if (!isIntact) throw new UnreadableVersionError('its data does not match its ETag');
  }

  #describe(listed: ListedVersion, version: MinioVersion): source.SourceObject | null {
    const { problem, parts, tags, retention, legalHold } = version;
    if (problem !== null) throw new UnreadableVersionError(problem.reason);
    if (version.isDeleteMarker) return null;
    const headers = Object.entries({
      ...version.headers,
      ...version.checksums,
      'x-amz-storage-class': version.storageClass,
    });
    return {
      ...listed,
      headers: new Map(headers.map(([name, value]) => [name, toFieldValue(value)])),
      protection: { tags: tags.map(([name, value]) => [name, value]), retention, legalHold },
      countParts: () =>
        Promise.resolve(parts.length > 0 && parts.every(({ size }) => size <= MAX_PUT_BYTES) ? parts.length : null),
      open: (selector) => Promise.try(() => this.#open(version, toRange(version, selector))),
    };
  }

  #open(version: MinioVersion, { offset, size }: VersionRange): source.SourceData {
    const chunks = version.read({ offset, size })[Symbol.asyncIterator]();
    const next = async (): Promise<Buffer | null> => {
      const step = await chunks.next().catch(rethrowDamage);
      if (step.done === true) return null;
      this.readBytes += step.value.length;
      this.#onRead(step.value.length);
      return step.value;
    };
    return { offset, size, body: { next, cancel: () => void chunks.return?.().catch(() => undefined) } };
  }
}

function rethrowDamage(error: unknown): never {
  throw error instanceof MinioDamageError ? new UnreadableVersionError(error.message) : error;
}

/** @param object - Null for a delete marker. @throws ImportError if dht would reject the version. */
export function checkHeaders(modifiedMs: number, object: source.SourceObject | null, clock: Clock): void {
  const headers = {
    'x-amz-dht-last-modified': new Date(modifiedMs).toISOString(),
    ...(object && {
      ...pickMetadata(object.headers),
      ...toProtectionHeaders(object.protection),
      'x-amz-dht-etag': object.etag,
    }),
  };
  if (Object.entries(headers).flat().join('').length > MAX_HEADER_BYTES)
    throw new ImportError(`its metadata and encoded tags exceed ${MAX_HEADER_BYTES} bytes`);
  try {
    checkImportHeaders(headers, clock.wallNow());
  } catch (error) {
    throw error instanceof S3Error || error instanceof ModelError ? new ImportError(error.message) : error;
  }
}

/** MinIO takes metadata from a query or a form too, with control characters. S3 returns those as in RFC 2047. */
function toFieldValue(value: string): string {
  return FIELD_VALUE.test(value) ? value : `=?UTF-8?B?${Buffer.from(value, 'latin1').toString('base64')}?=`;
}

function toRange({ size, parts }: MinioVersion, selector: source.DataSelector | undefined): VersionRange {
  if (selector === undefined) return { offset: 0, size };
  if ('partNumber' in selector) return parts[selector.partNumber - 1] as VersionRange;
  return { offset: selector.first, size: selector.last - selector.first + 1 };
}

/** Returns why MinIO's files do not yield this version, or null if they do. Reads all its data. */
export async function findVersionProblem(version: MinioVersion): Promise<MinioVersion['problem']> {
  if (version.problem !== null || version.isDeleteMarker) return version.problem;
  try {
    for await (const _chunk of version.read());
    return null;
  } catch (error) {
    if (error instanceof MinioDamageError) return { kind: 'damaged', reason: error.message };
    throw error;
  }
}
