/** The layout names the profile from which every member takes its S3 defaults (model/buckets/s3-defaults.ts). */

/** The order is part of the stored format. */
export const S3_PROFILES = ['minio', 'aws'] as const;

export type S3Profile = (typeof S3_PROFILES)[number];

export const DEFAULT_S3_PROFILE: S3Profile = 'minio';
