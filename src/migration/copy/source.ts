/** What an import reads from its source, which is an S3 server or the drives of a stopped MinIO. */
import type { Protection } from '../../common/domain/http/import-state.ts';
import type { BodyReader } from '../../common/domain/registers/object-operation.ts';
import type { HttpClientResponse } from '../../common/ports/http-client.ts';
import type { ListedVersion } from '../../common/s3-client/listing.ts';
import type { Fields } from '../../common/s3-client/s3-client.ts';

/**
 * Every method here, and of the returned objects, throws ImportError or S3ClientError for what cannot be read. The
 * import reports that and continues. Any other error ends it.
 */
export interface ImportSource {
  listBuckets(): Promise<readonly string[]>;
  openBucket(name: string): Promise<SourceBucket>;
  /** Returns whether the source as a whole fails to respond. */
  isDown(): Promise<boolean>;
}

export interface SourceBucket {
  readonly name: string;
  /** Versioning is enabled or suspended. */
  readonly isVersioned: boolean;
  /** ACLs have no effect, and the bucket policy applies only to anonymous clients. */
  readonly hasMinioAccessRules: boolean;
  /** Returns the document of an S3 subresource, such as `policy` or `object-lock`, or null if it is not set. */
  readSetting(name: string): Promise<Buffer | null>;
  /** Returns the hard quota in bytes, or 0 if there is none. */
  readQuota(): Promise<number>;
  /** Yields each key. Unless `ignoresDeletions` is set, any other than ascending order costs requests. */
  listHistories(): AsyncIterator<KeyHistory>;
  /** Returns false only if the source has certainly deleted the version. */
  hasVersion(version: ListedVersion): Promise<boolean>;
  /** Reports the keys that the source omits from its listing because of this one, or that it cannot find them. */
  reportHiddenKeys?(key: string): Promise<void>;
}

export interface KeyHistory {
  readonly key: string;
  /** The size of all versions, if it is known before they are read. */
  readonly bytes?: number;
  /** Yields the versions and delete markers. */
  readOldestFirst(): AsyncIterable<SourceVersion> | Iterable<SourceVersion>;
}

/** What the listing of MinIO or dht reveals beyond that of S3. */
export interface ListedDetails {
  /** The result of `digestProtection`. */
  readonly protection: string;
  /** The result of `digestMetadata`. dht lists it only to administrators. */
  readonly metadata?: string;
  /** The ACL grants other than the owner's. */
  readonly grantCount: number;
  readonly hasTags?: boolean;
  /** The object is encrypted, and its listed ETag may differ from the one that clients see. */
  readonly hasOpaqueEtag?: boolean;
}

export interface DetailedVersion extends ListedVersion {
  readonly details?: ListedDetails;
  /** In dht: `client`, `imported` or `edited`. */
  readonly origin?: string;
}

export interface SourceVersion extends DetailedVersion {
  /**
   * Returns null for a delete marker.
   *
   * @throws UnreadableVersionError if no later run can read it either. Any other failure holds back newer versions.
   */
  read(): Promise<SourceObject | null>;
}

export type { Protection };

export interface SourceObject extends ListedVersion {
  /** As in a response to HeadObject, in lowercase: user metadata, content headers, checksum, encryption and class. */
  readonly headers: HttpClientResponse['headers'];
  readonly protection: Protection;
  /** The request headers with its SSE-C key, if it has one. */
  readonly customerKey?: Fields;
  /** Returns the number of parts of a multipart object, or null if the source does not reveal them. */
  countParts(): Promise<number | null>;
  /** Opens the data, or the selected part or range. The caller reads or cancels the body. */
  open(selector?: DataSelector): Promise<SourceData>;
  /** Returns the number of ACL grants other than the owner's. Absent if the source has no object ACLs. */
  countGrants?(): Promise<number>;
}

/** Parts count from 1 without gaps. A range includes `first` and `last`, and is used only for objects over 5 GiB. */
export type DataSelector = { readonly partNumber: number } | { readonly first: number; readonly last: number };

export interface SourceData {
  /** Where these bytes start in the object. */
  readonly offset: number;
  readonly size: number;
  readonly body: Pick<BodyReader, 'next' | 'cancel'>;
}
