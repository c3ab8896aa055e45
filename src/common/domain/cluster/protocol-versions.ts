/**
 * Peer protocol versions. Each pair of nodes negotiates the highest version that both support, which allows rolling
 * upgrades and rollbacks. A new version only adds message kinds. If the negotiated version does not support a request,
 * the request fails as `not-sent`, and the caller must fall back or treat the peer as unreachable.
 *
 * The minimum is the version of the previous release. The version gate (ports/version-gate.ts) guards a stored
 * format while the layout still admits members that would misread it.
 */

/** An inclusive range of versions. */
export interface VersionSpan {
  readonly min: number;
  readonly max: number;
}

/** The versions that this build supports. */
export const PROTOCOL_VERSIONS: VersionSpan = { min: 13, max: 14 };

/** The minimum version of a layout that states none. */
export const UNGATED_VERSION = 10;

/** The first version whose nodes can read a layout with an S3 profile. */
export const S3_PROFILE_VERSION = 13;

/** The first version whose nodes exchange their writes to buckets with a quota. */
export const QUOTA_EXCHANGE_VERSION = 14;

/** The first version whose nodes can have any shard or copy of one chunk in their logs. */
export const LOGGED_STRIPES_VERSION = 14;

/** Returns the lowest version that a member must support, given a layout or the identity of a data directory. */
export function getMinVersion(source: { readonly minVersion?: number | undefined } | null | undefined): number {
  return source?.minVersion ?? UNGATED_VERSION;
}
