/**
 * Peer protocol versions. Each pair of nodes negotiates the highest version that both support, which allows rolling
 * upgrades and rollbacks. A new version only adds message kinds. If the negotiated version does not support a request,
 * the request fails as `not-sent`, and the caller must fall back or treat the peer as unreachable.
 *
 * Version 7 is the baseline. Older nodes would misread its records and place rows on the wrong replicas, so the upgrade
 * to it requires stopping every node. Version 8 (release 0.4.0) adds the messages that handle damaged data and clock
 * skew. Version 9 adds erasure coding, and version 10 the dial-back of upload connections.
 *
 * There is no cluster-wide version, because all supported versions encode a layout without a code in the same way
 * (docs/internals/decisions.md). Once the layout has a code, its nodes reject peers below version 9.
 * A rollback can still fail if the newer build has upgraded the format of the data directory.
 */

/** An inclusive range of versions. */
export interface VersionSpan {
  readonly min: number;
  readonly max: number;
}

/** The versions that this build supports. */
export const PROTOCOL_VERSIONS: VersionSpan = { min: 7, max: 10 };

/** The first version that supports erasure coding. */
export const CODING_PROTOCOL_VERSION = 9;
