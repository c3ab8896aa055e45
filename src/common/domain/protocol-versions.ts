/**
 * Versions of the peer protocol. Two nodes speak the highest version that both know, so the nodes of a ring can be
 * upgraded one by one, and set back while not all are. What a version adds are kinds of messages; a kind is only sent
 * where the agreed version has it. To the sender a peer that is too old is one that wasn't asked: no rule may take its
 * silence for consent, and none does, as an erasure waits for all replicas and a comparison ends without result.
 *
 *   1  registers, layouts, copies, large bodies, listings
 *   2  comparisons by digests, hints, erasure of tombstones, recovery
 *   3  histories of operations
 *   4  records of listed objects
 *   5  capacity of a node
 *   6  accepted ballots of many keys in one message
 *
 * No version is raised for the whole ring at once: nothing that a newer version writes into a layout is beyond an older
 * one so far. The first that is will need such a step (docs/internals/decisions.md). An older
 * build may refuse a directory that a
 * newer one has opened.
 */

/** Both ends included. */
export interface VersionSpan {
  readonly min: number;
  readonly max: number;
}

/** What this build can speak. */
export const PROTOCOL_VERSIONS: VersionSpan = { min: 1, max: 6 };
