/**
 * Peer protocol versions. Each pair of nodes negotiates the highest version that both support, which allows rolling
 * upgrades and rollbacks. A new version only adds message kinds. If the negotiated version does not support a request,
 * the request fails as `not-sent`, and the caller must fall back or treat the peer as unreachable.
 *
 * Release 0.4.0 supports versions up to 10. Version 11 adds the version gate (ports/version-gate.ts), which guards the
 * stored formats that an older node would misread.
 */

/** An inclusive range of versions. */
export interface VersionSpan {
  readonly min: number;
  readonly max: number;
}

/** The versions that this build supports. */
export const PROTOCOL_VERSIONS: VersionSpan = { min: 10, max: 12 };

/** The first version whose nodes obey a bucket's `leadingSlash` setting. */
export const LEADING_SLASH_VERSION = 11;

/** The first version whose nodes decode the layouts, records and shards of a code wider than 9. */
export const WIDE_CODE_VERSION = 11;

/** The first version whose layouts record that the cluster weights by size. */
export const SIZE_WEIGHTS_VERSION = 11;

/** The first version whose nodes read the compressed form of a layout that exceeds a frame. */
export const COMPRESSED_LAYOUT_VERSION = 11;

/** The first version whose nodes renew the multipart uploads that they are writing to. */
export const STALE_UPLOADS_VERSION = 11;

/** The first version whose nodes update, and keep, the sign-in record on which a federated user's keys depend. */
export const FEDERATED_KEYS_VERSION = 11;

/** The first version whose nodes use the SSE key, which a key service can hold. */
export const SSE_KEY_VERSION = 11;

/** The first version whose nodes decode and verify a body's BLAKE3. */
export const BLAKE3_VERSION = 11;

/** The first version whose nodes use several master keys, an encrypted cluster secret, and the root key exchange. */
export const KEY_PROTECTION_VERSION = 12;

/** Returns the lowest version that a member must support, given a layout or the identity of a data directory. */
export function getMinVersion(source: { readonly minVersion?: number | undefined } | null | undefined): number {
  return source?.minVersion ?? PROTOCOL_VERSIONS.min;
}
