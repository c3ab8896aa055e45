/**
 * Peer protocol versions. Each pair of nodes negotiates the highest version that both support, which allows rolling
 * upgrades and rollbacks. A new version only adds message kinds. If the negotiated version does not support a request,
 * the request fails as `not-sent`, and the caller must fall back or treat the peer as unreachable.
 *
 * Version 3 is the baseline (release 0.2). Version 4 adds the `describe` request (object records for a listing),
 * version 5 adds `capacity` (disk usage), and version 6 adds `ballots` (accepted Paxos ballots for a batch of keys).
 * Versions 1 and 2 are no longer supported, so a cluster on release 0.1 must upgrade to release 0.2 first.
 *
 * There is no cluster-wide version, because all supported versions encode the cluster layout in the same way
 * (docs/internals/decisions.md). A rollback can still fail if the newer build has upgraded the format of the data
 * directory.
 */

/** An inclusive range of versions. */
export interface VersionSpan {
  readonly min: number;
  readonly max: number;
}

/** The versions that this build supports. */
export const PROTOCOL_VERSIONS: VersionSpan = { min: 3, max: 6 };
