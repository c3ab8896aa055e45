/**
 * The protocol's rules as switches. A real node always runs with ALL_RULES; only tests switch one off, to prove that
 * the simulator notices (a harness that can't find a planted bug proves nothing). There is no setting for them.
 * Source: protocol#layouts, protocol#registers, protocol#tests.
 */
export interface Rules {
  /** L2: a layout that a voter accepted isn't taken for decided. */
  readonly acceptedIsNotDecided: boolean;
  /** L2: a proposer takes over the highest layout that voters report. */
  readonly adoptHighest: boolean;
  /** L5: a move ends in its new layout only when a majority of each new replica set has caught up. */
  readonly waitsForCaught: boolean;
  /** L5: what was caught up is forgotten at each adoption. */
  readonly caughtReset: boolean;
  /** L6: a move is given up, too, when an arc has lost a majority; not only when a joiner is down. */
  readonly abortsWithoutMajority: boolean;
  /** L9: a leaver exits only after a majority of its newest layout's voters has that layout. */
  readonly leaverWaits: boolean;
  /** R1: every reply follows the fsync of the state it shows. */
  readonly replyAfterFsync: boolean;
  /** R1: after a start a replica refuses whatever it may have promised to refuse, and forgotten in a crash. */
  readonly refusesToCeiling: boolean;
  /** R8: a read that sees unequal accepted ballots re-accepts the highest value before it answers. */
  readonly readWriteBack: boolean;
  /** R8: one-round reads need equal accepted *ballots*, not just equal versions. */
  readonly readEqualBallots: boolean;
  /** R5: PREPARE needs a ballot strictly above the promise; at or above isn't enough. */
  readonly promiseStrictlyAbove: boolean;
  /** R6: where no value is, ACCEPT needs a ballot above the watermark. */
  readonly watermarkStopsAccept: boolean;
  /** R9: a retry after an ACCEPT left asks the op history first. */
  readonly idempotentRetry: boolean;
  /** R9: a retry whose history may have been erased in between ends as unknown. */
  readonly retryAsksErased: boolean;
  /**
   * R9: a write that may have been sent before is applied only where the history reaches back to when it was first
   * sent.
   */
  readonly retryAsksSinceSent: boolean;
  /** R11: retained members of a moved arc catch up too, not only the joiners. */
  readonly retainedCatchUp: boolean;
  /** L10, R14: registers of an arc are discarded where `since` says that this member was away. */
  readonly sinceDiscard: boolean;
  /** L10, R14: they are discarded with the layout that says so, not after it. */
  readonly discardWithLayout: boolean;
  /** R6: a replica accepts a record only when it holds the body durably. */
  readonly acceptNeedsBody: boolean;
  /** R3, L7: messages of another epoch are refused. */
  readonly epochFence: boolean;
  /** R4, L7: quorums count old and new replica sets while an arc moves. */
  readonly jointQuorum: boolean;
  /** R4, L7: they don't count the old replica set alone. */
  readonly newSetCounts: boolean;
  /** R10: a record is copied only with its body, in the same epoch, and obeys promises. */
  readonly copyObeysPromise: boolean;
  /** R11: catch-up hands over promises as well as records; a record below one of them is chosen again first. */
  readonly catchUpKeepsPromises: boolean;
  /** R12: anti-entropy leaves alone what is at or below the watermark of an absent key. */
  readonly watermarkStopsCopy: boolean;
  /** R7: an old body is dropped only after the record that replaces it is durable. */
  readonly unlinkAfterAccept: boolean;
  /** R15: a former owner deletes a record only after all of its new replicas confirmed it. */
  readonly releaseNeedsConfirmations: boolean;
  /** R16: after a boot no register message is answered before a majority confirmed the log position. */
  readonly amnesiaCheck: boolean;
  /** R16: an empty disk gets a new node id, so it never votes with promises it forgot. */
  readonly emptyDiskIsNew: boolean;
  /** R12: the re-accept round for a copy that a promise or watermark forbids has a ballot above both. */
  readonly antiEntropyRaisesBallot: boolean;
  /** R13: a tombstone is erased only when all replicas of its key have the same one; a quorum isn't enough. */
  readonly eraseNeedsAll: boolean;
  /** R13: a replica raises its watermark in the very step in which it erases. */
  readonly eraseRaisesWatermark: boolean;
  /** R13: a replica that is told to erase looks first whether the tombstone is still all it has. */
  readonly eraseChecksAgain: boolean;
  /** R13: a re-accept round makes replicas equal whose views of a tombstone differ. */
  readonly eraseReconciles: boolean;
  /** L12: a recovery is a move, in which the survivors' copies are read until the new owners have them. */
  readonly recoveryReadsSurvivors: boolean;
  /** R17: who wrote an object looks afterwards whether its bucket is still there. */
  readonly writeConfirmsBucket: boolean;
  /** R18: what becomes of an upload in parts is decided once. */
  readonly partsDecidedOnce: boolean;
  /** R19: a version is filed before it is replaced. */
  readonly versionFiledFirst: boolean;
  /** R20: a deleted version leaves a tombstone where it would be filed. */
  readonly deletedVersionBuried: boolean;
  /** R21: a filed version says that somebody makes it the latest again. */
  readonly returningVersionMarked: boolean;
  /** R22: parts are deleted only when they were found unused twice. */
  readonly partsLookedAtTwice: boolean;
}

export const ALL_RULES: Rules = {
  acceptedIsNotDecided: true,
  adoptHighest: true,
  waitsForCaught: true,
  caughtReset: true,
  abortsWithoutMajority: true,
  leaverWaits: true,
  replyAfterFsync: true,
  refusesToCeiling: true,
  readWriteBack: true,
  readEqualBallots: true,
  promiseStrictlyAbove: true,
  watermarkStopsAccept: true,
  idempotentRetry: true,
  retryAsksErased: true,
  retryAsksSinceSent: true,
  retainedCatchUp: true,
  sinceDiscard: true,
  discardWithLayout: true,
  acceptNeedsBody: true,
  epochFence: true,
  jointQuorum: true,
  newSetCounts: true,
  copyObeysPromise: true,
  catchUpKeepsPromises: true,
  watermarkStopsCopy: true,
  unlinkAfterAccept: true,
  releaseNeedsConfirmations: true,
  amnesiaCheck: true,
  emptyDiskIsNew: true,
  antiEntropyRaisesBallot: true,
  eraseNeedsAll: true,
  eraseRaisesWatermark: true,
  eraseChecksAgain: true,
  eraseReconciles: true,
  recoveryReadsSurvivors: true,
  writeConfirmsBucket: true,
  partsDecidedOnce: true,
  versionFiledFirst: true,
  deletedVersionBuried: true,
  returningVersionMarked: true,
  partsLookedAtTwice: true,
};
