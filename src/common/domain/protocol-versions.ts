/**
 * Peer protocol versions. Each pair of nodes negotiates the highest version that both support, which allows rolling
 * upgrades and rollbacks. A version only adds message kinds. A request that the negotiated version lacks fails as
 * `not-sent`, so the caller must fall back or treat the peer as unreachable.
 *
 *   3  baseline (release 0.2)
 *   4  `describe`: object records for a listing
 *   5  `capacity`: disk usage and history
 *   6  `ballots`: accepted ballots for a batch of keys
 *
 * Versions 1 and 2 (release 0.1) are no longer supported. Such a cluster must upgrade to release 0.2 first.
 *
 * There is no cluster-wide version, because every supported version can read every layout. The first incompatible
 * layout change will need one (docs/internals/decisions.md). A rollback can still fail if the newer build has upgraded
 * the format of the data directory.
 */

/** An inclusive range of versions. */
export interface VersionSpan {
  readonly min: number;
  readonly max: number;
}

/** The versions that this build supports. */
export const PROTOCOL_VERSIONS: VersionSpan = { min: 3, max: 6 };
