/**
 * What the S3 API does where MinIO and AWS differ, unless a request or a bucket specifies it. The defaults can change
 * while a node runs. They never reinterpret what is stored: buckets and policies record their outcome when written.
 *
 * @see docs/reference/minio-differences.md#s3-profiles
 */
import type { S3Profile } from '../../common/domain/cluster/s3-profile.ts';
import type { BucketSettings, CorsRule } from './bucket.ts';

export interface S3Defaults {
  /** Settings that a new bucket gets unless its creator specifies them. */
  readonly newBucket: Partial<BucketSettings>;
  /** The rules for requests that no bucket's CORS configuration covers. */
  readonly cors: readonly CorsRule[];
  /** How long a multipart upload without an abort rule may be idle before it is aborted. Infinity for no limit. */
  readonly staleUploadMs: number;
  /** Whether this node leaves stale uploads alone for now. It still renews active ones, which its peers may abort. */
  readonly defersAborts?: boolean;
  /** Whether CreateBucket fails for the caller's own bucket in every region. */
  readonly rejectsExistingBucket: boolean;
  /** Whether the values of response-* parameters are sent as UTF-8. AWS allows only Latin-1. */
  readonly sendsUtf8Overrides: boolean;
  /** Whether x-amz-copy-source is read as in MinIO, which accepts many keys without URL encoding. */
  readonly acceptsRawCopySource: boolean;
  /** Whether the host minio.DOMAIN is the server itself instead of a bucket. */
  readonly reservesMinioHost: boolean;
  /** Whether new bucket policies and session policies are read as written for MinIO. */
  readonly translatesPolicies: boolean;
}

/** What a node contributes to its defaults. An explicit setting overrides the profile, and is null if unset. */
export interface S3DefaultsInput {
  readonly corsOrigins: readonly string[] | null;
  readonly staleUploadMs: number | null;
  /** The length of a lifecycle rule's day. */
  readonly dayMs: number;
  readonly requiresAuthentication: boolean;
}

export const AWS_DEFAULTS: S3Defaults = {
  newBucket: {},
  cors: [],
  staleUploadMs: Infinity,
  rejectsExistingBucket: false,
  sendsUtf8Overrides: false,
  acceptsRawCopySource: false,
  reservesMinioHost: false,
  translatesPolicies: false,
};

/** MinIO ignores `x-amz-acl: public-read`, which many applications send by default. Their objects must stay private. */
export const IGNORE_PUBLIC_ACLS: S3Defaults['newBucket'] = {
  publicAccessBlock: {
    blockPublicAcls: false,
    ignorePublicAcls: true,
    blockPublicPolicy: false,
    restrictPublicBuckets: false,
  },
};

/** A browser does not expand "*" for a request with credentials, so the headers that SDKs need are also named. */
const EXPOSED_HEADERS = ['ETag', 'Content-Range', 'Accept-Ranges', 'x-amz-version-id', 'x-amz-request-id', '*'];

export function resolveS3Defaults(profile: S3Profile, input: S3DefaultsInput): S3Defaults {
  const defaults = profile === 'minio' ? createMinioDefaults(input) : AWS_DEFAULTS;
  return {
    ...defaults,
    cors: input.corsOrigins === null ? defaults.cors : createCorsRules(input.corsOrigins),
    staleUploadMs: input.staleUploadMs ?? defaults.staleUploadMs,
  };
}

function createMinioDefaults({ dayMs, requiresAuthentication }: S3DefaultsInput): S3Defaults {
  return {
    newBucket: { leadingSlash: 'dropped', ...IGNORE_PUBLIC_ACLS },
    // Without authentication, any web page could read and write all data through a browser that reaches the node.
    cors: createCorsRules(requiresAuthentication ? ['*'] : []),
    staleUploadMs: dayMs,
    rejectsExistingBucket: true,
    sendsUtf8Overrides: true,
    acceptsRawCopySource: true,
    reservesMinioHost: true,
    translatesPolicies: true,
  };
}

function createCorsRules(origins: readonly string[]): readonly CorsRule[] {
  if (origins.length === 0) return [];
  const methods = ['GET', 'PUT', 'POST', 'DELETE', 'HEAD'];
  return [{ id: null, origins, methods, headers: ['*'], exposedHeaders: EXPOSED_HEADERS, maxAgeSeconds: null }];
}
