/** Combines the cluster's S3 profile with the settings of this node. */
import type { S3Profile } from '../../common/domain/cluster/s3-profile.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { resolveS3Defaults, type S3Defaults } from '../../model/buckets/s3-defaults.ts';

export type S3Options = Pick<ServerOptions, 'command' | 'corsOrigins' | 'staleUploads'>;

/**
 * @param profile - Null in an upgraded cluster that has none, where each command behaves as in release 0.6.0. It is
 *   also null until the node has a layout, but the node can then neither read nor write anything.
 */
export function getNodeS3Defaults(
  settings: NodeSettings,
  options: S3Options,
  profile: S3Profile | null = null,
  requiresAuthentication = settings.rootAccessKey !== null,
): S3Defaults {
  // MinIO's variable comes first, because the chart always sets DHT_CORS_ORIGINS.
  const origins = options.corsOrigins ?? settings.corsOrigins;
  return resolveS3Defaults(profile ?? (options.command === 'server' ? 'minio' : 'aws'), {
    corsOrigins: origins?.filter((origin) => origin !== 'none') ?? null,
    staleUploadMs: getStaleUploadSetting(settings, options),
    dayMs: settings.lifecycleDay * 1000,
    requiresAuthentication,
  });
}

/** Returns the explicit expiry of idle uploads in milliseconds, Infinity for none, or null to follow the profile. */
export function getStaleUploadSetting({ staleUploadExpiry }: NodeSettings, { staleUploads }: S3Options): number | null {
  if (staleUploads.expiryMs !== null) return staleUploads.expiryMs;
  if (staleUploadExpiry === null) return null;
  return staleUploadExpiry === 0 ? Infinity : staleUploadExpiry * 1000;
}
