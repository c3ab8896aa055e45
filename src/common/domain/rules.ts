/**
 * One flag per protocol rule. Production always uses ALL_RULES. Tests disable one rule at a time to prove that the
 * simulator detects the resulting bug.
 *
 * The L (layout) and R (register) numbers refer to docs/internals/protocol. A layout assigns token ranges to nodes,
 * is versioned by an epoch, and is chosen by Paxos among the voters. A register is the Paxos state of one key. A
 * watermark is the highest ballot of a purged tombstone.
 * Source: protocol#layouts, protocol#registers, protocol#tests.
 */
export interface Rules {
  /** L2: a layout accepted by one voter is not treated as decided. */
  readonly acceptedIsNotDecided: boolean;
  /** L2: a proposer uses the highest-ballot layout that the voters report. */
  readonly adoptHighest: boolean;
  /** L5: a rebalance completes only after a majority of each new replica set has caught up. */
  readonly rebalanceWaitsForCatchUp: boolean;
  /** L5: catch-up (streaming a token range to its new replicas) restarts whenever a node adopts a new layout. */
  readonly catchUpResetsOnNewEpoch: boolean;
  /** L6: a rebalance is also aborted when a range loses its majority, not only when a joining node is down. */
  readonly abortsWithoutMajority: boolean;
  /** C5: a new replica of a coded range takes a slot that no retained replica has. */
  readonly inheritSlot: boolean;
  /** C5: a coded range needs its new replicas to be up, and to catch up before the rebalance completes. */
  readonly awaitNewcomer: boolean;
  /** L15: while a member is full, a rebalance hands over each range that has caught up. */
  readonly commitRanges: boolean;
  /** L16: listed nodes join together and only if their shares fit, and a join that fills a node is rolled back. */
  readonly joinChecksSpace: boolean;
  /** L11: a member is removed automatically only if its data fits on the others. */
  readonly removalChecksSpace: boolean;
  /** C8, R15: unneeded data is also deleted during a rebalance, and by a node that is low on space during an outage. */
  readonly sweepUnsettled: boolean;
  /** R10: a full replica still copies the records that free space. */
  readonly repairWhenFull: boolean;
  /** L9: a leaving node exits only after a majority of the voters has persisted its latest layout. */
  readonly leavingNodeAwaitsQuorum: boolean;
  /** A peer whose name does not resolve is dialed at its last known address. */
  readonly keepLastAddress: boolean;
  /** A member's report lists the peers to which it cannot open a connection, even if they respond to pings. */
  readonly reportFailedDials: boolean;
  /** R1: a reply is sent only after the state it reports is fsynced. */
  readonly replyAfterFsync: boolean;
  /** R1: a restarted replica rejects ballots up to its promise ceiling, a persisted upper bound on its promises. */
  readonly enforcesPromiseCeiling: boolean;
  /** R8: a read that sees different accepted ballots writes back the highest value before returning. */
  readonly readWriteBack: boolean;
  /** R8: a single-round read requires equal accepted ballots, not just equal versions. */
  readonly readEqualBallots: boolean;
  /** R5: PREPARE requires a ballot strictly above the promise. */
  readonly promiseStrictlyAbove: boolean;
  /** R5, R6: for a key without a value, PREPARE and ACCEPT require a ballot above the watermark. */
  readonly watermarkStopsAccept: boolean;
  /** R9: once an ACCEPT has been sent, a retry checks the operation history first. */
  readonly idempotentRetry: boolean;
  /** R9: a retry returns `unknown` if tombstone GC may have purged the key's operation history. */
  readonly retryChecksPurgedHistory: boolean;
  /** R9: a client retry is applied only if the key's operation history covers the time since the first attempt. */
  readonly retryChecksHistoryCoverage: boolean;
  /** R11: during a rebalance, the replicas that keep a range also catch up, not only those that gain it. */
  readonly retainedCatchUp: boolean;
  /** L10, R14: a node that lost a range and later regains it discards its stale registers for that range. */
  readonly discardsStaleRanges: boolean;
  /** L10, R14: stale registers are discarded atomically with the adoption of the layout. */
  readonly discardWithLayout: boolean;
  /** R6: a replica accepts a record only if it has durably stored the body. */
  readonly acceptNeedsBody: boolean;
  /** C2: a replica accepts a record with a coded body only if it has durably stored its own shard. */
  readonly acceptNeedsShard: boolean;
  /** R3, L7: messages from another epoch are rejected. */
  readonly epochFence: boolean;
  /** R3: the epoch is checked after the key's index entry has been loaded. */
  readonly fenceAfterLoad: boolean;
  /** R4, L7: a moving range requires a quorum in both its old and new replica sets. */
  readonly jointQuorum: boolean;
  /** R4, L7: a quorum in the old replica set alone is not enough. */
  readonly requiresNewSetQuorum: boolean;
  /** R10: a replica stores a repaired record only if its ballot is at least the one that the replica has promised. */
  readonly repairRespectsPromise: boolean;
  /** R11: catch-up transfers promises as well as records. A record with a ballot below the promise is re-proposed. */
  readonly catchUpKeepsPromises: boolean;
  /** C6: a newcomer has caught up on a key only once it holds its shard of a chosen value. */
  readonly newcomerChosen: boolean;
  /** C6: a newcomer writes a tombstone for a key that has a promise and a pinned shard, but no value. */
  readonly newcomerTombstone: boolean;
  /** C6: a ballot of the rebalance's own epoch is final only if half of the new replicas have it too. */
  readonly newcomerQuorum: boolean;
  /** C6: during a coded rebalance, an old replica copies a record of an earlier epoch only if it is chosen. */
  readonly copyChosen: boolean;
  /** R12: for a key that a replica does not store, anti-entropy skips records at or below the watermark. */
  readonly watermarkStopsRepair: boolean;
  /** R7: a replaced body is deleted only after the new record is durable. */
  readonly unlinkAfterAccept: boolean;
  /** R15: a previous replica deletes a record only after all new replicas have acknowledged it. */
  readonly cleanupRequiresAllAcks: boolean;
  /** R16: a restarted node serves no register requests until a majority confirms that its log has lost no writes. */
  readonly amnesiaCheck: boolean;
  /** R16: an empty disk gets a new node ID, so the node cannot violate promises that it lost. */
  readonly emptyDiskGetsNewId: boolean;
  /** R18: a listing uses a reply that omits deleted keys only if a quorum has omitted the same records. */
  readonly listSkipsOnlyChosen: boolean;
  /** R19: a chosen record that a replica lacks is marked as chosen on the others. */
  readonly marksChosen: boolean;
  /** R19: a write-back proposes a marked ballot only if the record that it found has one. */
  readonly marksOnlyChosen: boolean;
  /** A new cluster on one machine rejects writes if another cluster expects a member at its address. */
  readonly fenceSecondCluster: boolean;
  /** R12: if a promise or watermark blocks a repair, the write-back uses a ballot above both. */
  readonly antiEntropyRaisesBallot: boolean;
  /** R13: a tombstone is purged only when all replicas hold it, not just a quorum. */
  readonly purgeRequiresAllReplicas: boolean;
  /** R13: a replica raises its watermark atomically with the purge. */
  readonly purgeRaisesWatermark: boolean;
  /** R13: before purging, a replica rechecks that the tombstone is still its latest state. */
  readonly purgeRechecksTombstone: boolean;
  /** R13: a write-back reconciles replicas that disagree about a tombstone. */
  readonly purgeReconcilesReplicas: boolean;
  /** L12: a forced recovery runs as a rebalance, so reads use the surviving replicas until the new ones catch up. */
  readonly recoveryReadsSurvivors: boolean;
  /** R8: a replica with a corrupt record counts toward a quorum only once its value is known or superseded. */
  readonly corruptCopyIsNotAbsent: boolean;
  /** C3: a replica that accepts another record pins the shard of the previous one, instead of deleting it. */
  readonly retainShard: boolean;
  /** C9: a replica pins the record that it replaces with one that a snapshot restore may undo. */
  readonly retainRecord: boolean;
  /** C9: a shard of a write that the replica has missed is kept as long as a replaced one. */
  readonly retainMissedShard: boolean;
  /** C3: a pinned shard does not expire. */
  readonly noExpiry: boolean;
  /** C3: a coordinator can discard only a shard that is not pinned. */
  readonly abortUnproposed: boolean;
  /** C4: the shard sweeper acts only on a ballot that a quorum has accepted. */
  readonly sweepChosen: boolean;
  /** C4: that ballot must be at least the local promise. */
  readonly sweepPromise: boolean;
  /** C4: if the quorum has no value, the shard sweeper writes a tombstone first. */
  readonly sweepTombstone: boolean;
  /** R8: a record is lost only if every replica has replied without a readable copy. */
  readonly lossNeedsEveryReplica: boolean;
  /** C1: a replica reports its shard only once the promise and the pin are durable. */
  readonly durablePromise: boolean;
  /** C1: a new coded body needs k + 1 shards, not just k. */
  readonly spareShard: boolean;
  /** C1: a write, and the end of a rebalance, leave the data outside each protected host and zone. */
  readonly countDomains: boolean;
  /** C1: a slow replica keeps its share of an upload or is left out, instead of getting a larger shard. */
  readonly relieveSlowDisk: boolean;
  /** C1: shards are counted in the promises of the proposing round, not only at the end of the upload. */
  readonly countInPromise: boolean;
  /** C1: during a rebalance, shards are counted in both the old and the new replica set. */
  readonly jointCount: boolean;
  /** C1: the shards of a hard link are counted like those of an upload. */
  readonly countLinks: boolean;
  /** C4: a hard link has its own body ID, so it is pinned and swept under its own register. */
  readonly ownLink: boolean;
  /** C7: a recoded body replaces only the body that it was made from. */
  readonly recodeCas: boolean;
  /** C8: a shard that another of the same body replaces is kept until it is spare. */
  readonly keepDisplaced: boolean;
  /** C8: a shard from an earlier membership neither expires nor is evicted. */
  readonly keepPrevious: boolean;
  /** R15, C8: a body is kept while a record references a damaged link to the same data. */
  readonly keepLinked: boolean;
  /** R17: until its inventory is complete, a node vouches only for the body files that it has seen. */
  readonly confirmBodies: boolean;
  /** Tolerance: anti-entropy with a quorum shows that a replica is complete, although other peers are down. */
  readonly syncWithQuorum: boolean;
  /** Tolerance: the status counts the replicas that are known to be complete, not the nodes that are running. */
  readonly statusCountsData: boolean;
  /** A client's listing shows a record whose write-back is impossible for lack of shards. */
  readonly listWithoutShards: boolean;
}

export const ALL_RULES: Rules = {
  acceptedIsNotDecided: true,
  adoptHighest: true,
  rebalanceWaitsForCatchUp: true,
  catchUpResetsOnNewEpoch: true,
  abortsWithoutMajority: true,
  inheritSlot: true,
  awaitNewcomer: true,
  commitRanges: true,
  joinChecksSpace: true,
  removalChecksSpace: true,
  sweepUnsettled: true,
  repairWhenFull: true,
  leavingNodeAwaitsQuorum: true,
  keepLastAddress: true,
  reportFailedDials: true,
  replyAfterFsync: true,
  enforcesPromiseCeiling: true,
  readWriteBack: true,
  readEqualBallots: true,
  promiseStrictlyAbove: true,
  watermarkStopsAccept: true,
  idempotentRetry: true,
  retryChecksPurgedHistory: true,
  retryChecksHistoryCoverage: true,
  retainedCatchUp: true,
  discardsStaleRanges: true,
  discardWithLayout: true,
  acceptNeedsBody: true,
  acceptNeedsShard: true,
  epochFence: true,
  fenceAfterLoad: true,
  jointQuorum: true,
  requiresNewSetQuorum: true,
  repairRespectsPromise: true,
  catchUpKeepsPromises: true,
  newcomerChosen: true,
  newcomerTombstone: true,
  newcomerQuorum: true,
  copyChosen: true,
  watermarkStopsRepair: true,
  unlinkAfterAccept: true,
  cleanupRequiresAllAcks: true,
  amnesiaCheck: true,
  emptyDiskGetsNewId: true,
  listSkipsOnlyChosen: true,
  marksChosen: true,
  marksOnlyChosen: true,
  fenceSecondCluster: true,
  antiEntropyRaisesBallot: true,
  purgeRequiresAllReplicas: true,
  purgeRaisesWatermark: true,
  purgeRechecksTombstone: true,
  purgeReconcilesReplicas: true,
  recoveryReadsSurvivors: true,
  corruptCopyIsNotAbsent: true,
  retainShard: true,
  retainRecord: true,
  retainMissedShard: true,
  noExpiry: true,
  abortUnproposed: true,
  sweepChosen: true,
  sweepPromise: true,
  sweepTombstone: true,
  lossNeedsEveryReplica: true,
  durablePromise: true,
  spareShard: true,
  countDomains: true,
  relieveSlowDisk: true,
  countInPromise: true,
  jointCount: true,
  countLinks: true,
  ownLink: true,
  recodeCas: true,
  keepDisplaced: true,
  keepPrevious: true,
  keepLinked: true,
  confirmBodies: true,
  syncWithQuorum: true,
  statusCountsData: true,
  listWithoutShards: true,
};
