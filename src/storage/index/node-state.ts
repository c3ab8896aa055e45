/**
 * Durable per-node state, changed only by write-ahead log records. `layout` is the cluster membership and token
 * assignment. `slot` is this node's Paxos acceptor state for the next layout.
 *
 * Source: protocol#layouts, protocol#bootstrap, R16.
 */
import {
  compareBallots,
  getBallotWallMs,
  isZeroBallot,
  ZERO_BALLOT,
  type Ballot,
} from '../../common/domain/registers/ballot.ts';
import type { ClusterId, Epoch, NodeId } from '../../common/domain/ids.ts';
import { EMPTY_SLOT, type Layout, type LayoutSlot } from '../../common/domain/cluster/layout.ts';
import { countRestores } from '../../common/domain/cluster/restore.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
import type { LogRecord } from '../log/log-record.ts';

/** A peer's last known boot count and write-ahead log position. */
export interface PeerPosition {
  readonly bootCount: number;
  readonly position: number;
}

/** Four times the maximum cluster size, so that only the IDs of long-gone nodes are evicted. */
const MAX_TRACKED_PEERS = 4000;

export class NodeState {
  layout: Layout | null = null;
  slot: LayoutSlot = EMPTY_SLOT;
  caughtUpRanges: ReadonlySet<Position> = new Set();
  promisedBootstrapNode: NodeId | null = null;
  /**
   * Logged upper bound on promised ballots. A Paxos promise up to this ballot can be acknowledged without a log write.
   */
  promiseCeiling: Ballot = ZERO_BALLOT;
  /** The promise ceiling at startup. Promises up to this ballot may have been lost in a crash. Not persisted. */
  recoveredPromiseCeiling: Ballot = ZERO_BALLOT;
  /** This node's wall clock at about its last log write, in Unix milliseconds. Infinity if unknown. Not persisted. */
  lastBatchMs = Infinity;
  /** Ordered from least to most recently updated. */
  readonly #peers = new Map<NodeId, PeerPosition>();

  adoptLayout(layout: Layout): void {
    // A restore from snapshots rolls back every member's log on purpose.
    if (countRestores(layout) > countRestores(this.layout)) this.#peers.clear();
    this.layout = layout;
    this.slot = EMPTY_SLOT;
    this.caughtUpRanges = new Set();
  }

  setPromiseCeiling(ballot: Ballot): void {
    // The ceiling follows the clock, except that a clean shutdown lowers it.
    if (compareBallots(ballot, this.promiseCeiling) > 0) this.lastBatchMs = getBallotWallMs(ballot);
    this.promiseCeiling = ballot;
  }

  /** Records the end tokens of the ranges that this node has finished streaming. Ignored unless `epoch` is current. */
  setCaughtUpRanges(epoch: Epoch, rangeEnds: readonly Position[]): void {
    if (epoch === this.layout?.epoch) this.caughtUpRanges = new Set(rangeEnds);
  }

  abandonLayout(clusterId: ClusterId): void {
    if (this.layout?.clusterId !== clusterId) return;
    this.layout = null;
    this.slot = EMPTY_SLOT;
    this.caughtUpRanges = new Set();
    this.promisedBootstrapNode = null;
    this.promiseCeiling = ZERO_BALLOT;
    this.recoveredPromiseCeiling = ZERO_BALLOT;
  }

  /** Returns the log records of the layout, and of what adopting it resets. */
  toLayoutRecords(): LogRecord[] {
    const { layout, slot, caughtUpRanges } = this;
    const records: LogRecord[] = [];
    if (layout !== null) records.push({ kind: 'adopt-layout', layout, discards: [] });
    records.push({ kind: 'layout-paxos-state', slot });
    if (layout !== null && caughtUpRanges.size > 0)
      records.push({ kind: 'caught-up', epoch: layout.epoch, rangeEnds: [...caughtUpRanges] });
    return records;
  }

  /** Returns the log records that rebuild this state from an empty one. */
  toLogRecords(): readonly LogRecord[] {
    const { promisedBootstrapNode } = this;
    const records = this.toLayoutRecords();
    if (promisedBootstrapNode !== null)
      records.push({ kind: 'promised-bootstrap', bootstrapNode: promisedBootstrapNode });
    if (!isZeroBallot(this.promiseCeiling)) records.push({ kind: 'ceiling', ballot: this.promiseCeiling });
    for (const [peer, { bootCount, position }] of this.#peers)
      records.push({ kind: 'peer-position', peer, bootCount, position });
    return records;
  }

  getPeerPosition(peer: NodeId): PeerPosition | null {
    return this.#peers.get(peer) ?? null;
  }

  listPeerPositions(): { readonly nodeId: NodeId; readonly position: number }[] {
    const members = this.layout?.members ?? [];
    return members.map(({ nodeId }) => ({ nodeId, position: this.#peers.get(nodeId)?.position ?? 0 }));
  }

  /** Records a peer's position. Returns false if it is not newer than the stored position. */
  recordPeerPosition(peer: NodeId, bootCount: number, position: number): boolean {
    const existing = this.#peers.get(peer);
    const isHigher =
      existing === undefined ||
      bootCount > existing.bootCount ||
      (bootCount === existing.bootCount && position > existing.position);
    if (!isHigher) return false;
    this.#peers.delete(peer);
    this.#peers.set(peer, { bootCount, position: Math.max(position, existing?.position ?? 0) });
    const [oldest] = this.#peers.keys();
    if (this.#peers.size > MAX_TRACKED_PEERS && oldest !== undefined) this.#peers.delete(oldest);
    return true;
  }
}
