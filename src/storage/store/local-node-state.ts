/** The state of the node itself: its identity, its layout, and what it knows of its peers. */
import { isDeepStrictEqual } from 'node:util';
import type { ClusterId, Epoch, NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutSlot } from '../../common/domain/cluster/layout.ts';
import type { RestoreProgress } from '../../common/domain/cluster/restore.ts';
import type { Position, TokenRange } from '../../common/domain/cluster/ring-position.ts';
import { raiseFormat, type DirectoryFormat } from '../directory/identity-file.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';
import type { LogRecord } from '../log/log-record.ts';
import type { NodeStateStore } from '../io/store.ts';
import type { StoreState } from '../index/store-state.ts';
import type { ChangeWriter } from './change-writer.ts';
import type { IdentityWriter } from '../directory/identity-writer.ts';

export interface LocalNodeStateDeps {
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  readonly changes: ChangeWriter;
  /** See `StoreDirectory.originId`. */
  readonly originId: string | undefined;
  readonly identity: IdentityWriter;
}

export function listAddresses(layout: Layout | null | undefined): readonly string[] | undefined {
  return layout?.members.map(({ advertise }) => advertise);
}

export class LocalNodeState implements NodeStateStore {
  readonly #deps: LocalNodeStateDeps;

  #formatUpdate: { readonly format: DirectoryFormat; readonly done: Promise<void> } | null = null;
  #isHasLogRequested = false;
  /** The last layout whose members were passed to the identity file. */
  #persistedLayout: Layout | null = null;
  /** Peers whose last known log position has changed since the previous batch. */
  readonly #dirtyPeers = new Set<NodeId>();
  readonly recoveredPosition: number;
  /** The wall clock of the previous process at about its last log write, in Unix milliseconds, or Infinity. */
  readonly recoveredBatchMs: number;

  constructor(deps: LocalNodeStateDeps) {
    this.#deps = deps;
    this.recoveredPosition = deps.log.durablePosition;
    this.recoveredBatchMs = deps.state.node.lastBatchMs;
  }

  get nodeId(): NodeId {
    return this.#deps.identity.current.nodeId;
  }

  get bootCount(): number {
    return this.#deps.identity.current.bootCount;
  }

  /** The member addresses to contact if this node has discarded its data and taken a new ID. Otherwise empty. */
  get rejoinSeeds(): readonly string[] {
    return this.#deps.identity.current.rejoinSeeds;
  }

  /** The members' addresses, which are newer than the layout if a salvage has lost layouts. */
  get memberAddresses(): readonly string[] {
    return this.#deps.identity.current.members ?? listAddresses(this.layout()) ?? [];
  }

  /** Whether the node's cluster has, or has ever had, other members. */
  get hasHadPeers(): boolean {
    return this.#deps.identity.current.hasShrunk === true || this.memberAddresses.length > 1;
  }

  /** @see Identity.hasOlderObjects */
  get hasOlderObjects(): boolean {
    return this.#deps.identity.current.hasOlderObjects === true;
  }

  /** Records that the objects have been migrated. Rejects on a disk error, and may then be retried. */
  async clearOlderObjects(): Promise<void> {
    if (this.hasOlderObjects) await this.#deps.identity.update({ hasOlderObjects: undefined });
  }

  get restoreProgress(): RestoreProgress | null {
    return this.#deps.identity.current.restore ?? null;
  }

  /**
   * Null finishes the restore. A restore supersedes a detected rollback. The copy's backup is forgotten too, because
   * all members have their restore point by now, and a plain copy becomes an original.
   */
  saveRestoreProgress(progress: RestoreProgress | null): Promise<void> {
    return this.#deps.identity.update({
      restore: progress ?? undefined,
      rolledBackAfter: undefined,
      backup: undefined,
      originId: this.#deps.originId,
      ...(progress === null && { restoreId: undefined }),
    });
  }

  /** @see Identity.rolledBackAfter */
  get rolledBackAfter(): string | null {
    return this.#deps.identity.current.rolledBackAfter ?? null;
  }

  /** The node exits next, and must not wait for descriptors that only its exit may free. */
  markRolledBack(restoreId: string): Promise<void> {
    this.#deps.identity.stopRetrying();
    return this.#deps.identity.update({ rolledBackAfter: restoreId });
  }

  layout(): Layout | null {
    return this.#deps.state.node.layout;
  }

  getLayoutSlot(): LayoutSlot {
    return this.#deps.state.node.slot;
  }

  caughtUpRanges(): ReadonlySet<Position> {
    return this.#deps.state.node.caughtUpRanges;
  }

  promisedBootstrapNode(): NodeId | null {
    return this.#deps.state.node.promisedBootstrapNode;
  }

  getPeerPosition(peer: NodeId): { readonly bootCount: number; readonly position: number } | null {
    return this.#deps.state.node.getPeerPosition(peer);
  }

  listPeerPositions(): ReturnType<StoreState['node']['listPeerPositions']> {
    return this.#deps.state.node.listPeerPositions();
  }

  durablePosition(): number {
    return this.#deps.log.durablePosition;
  }

  appendedPosition(): number {
    return this.#deps.log.appendedPosition;
  }

  adoptLayout(layout: Layout, discards: readonly TokenRange[]): Promise<void> {
    return this.#commitLayoutChange({ kind: 'adopt-layout', layout, discards }, layout);
  }

  saveLayoutPaxosState(slot: LayoutSlot): Promise<void> {
    return this.#commitLayoutChange({ kind: 'layout-paxos-state', slot }, slot.accepted?.value);
  }

  saveCaughtUpRanges(epoch: Epoch, rangeEnds: ReadonlySet<Position>): Promise<void> {
    return this.#deps.changes.commit({ kind: 'caught-up', epoch, rangeEnds: [...rangeEnds] }, null, 'none');
  }

  savePromisedBootstrapNode(bootstrapNode: NodeId): Promise<void> {
    return this.#deps.changes.commit({ kind: 'promised-bootstrap', bootstrapNode }, null, 'none');
  }

  abandonLayout(clusterId: ClusterId): Promise<void> {
    return this.#deps.changes.commit({ kind: 'abandon-layout', clusterId }, null, 'none');
  }

  recordPeerPosition(peer: NodeId, bootCount: number, position: number): void {
    if (this.#deps.state.node.recordPeerPosition(peer, bootCount, position)) this.#dirtyPeers.add(peer);
  }

  /** Must be called just before the log seals the open batch. */
  appendPeerPositions(): void {
    for (const peer of this.#dirtyPeers) {
      const stored = this.#deps.state.node.getPeerPosition(peer);
      if (stored !== null)
        this.#deps.log.append(
          { kind: 'peer-position', peer, bootCount: stored.bootCount, position: stored.position },
          null,
          'none',
        );
    }
    this.#dirtyPeers.clear();
  }

  /** Raises the data format before a layout that needs it. Later layout changes queue behind it, in order. */
  #commitLayoutChange(record: LogRecord, layout: Layout | undefined): Promise<void> {
    const commit = (): Promise<void> =>
      this.#deps.changes.commit(record, null, record.kind === 'adopt-layout' ? 'all' : 'none');
    const current = this.#formatUpdate?.format ?? raiseFormat(this.#deps.identity.current);
    const format = raiseFormat(current, layout);
    if (!isDeepStrictEqual(format, current)) this.#formatUpdate = { format, done: this.#deps.identity.update(format) };
    return this.#formatUpdate === null ? commit() : this.#formatUpdate.done.then(commit);
  }

  /** Copies to the identity file what must outlive the log. Called after each durable batch. */
  onBatchDurable(): void {
    if (!this.#deps.identity.current.hasLog && !this.#isHasLogRequested) this.#persistHasLog();
    if (this.layout() !== this.#persistedLayout && this.rolledBackAfter === null) this.#persistMembers();
  }

  /** Sets `hasLog` in the identity file, after which a missing log is treated as corruption. */
  #persistHasLog(): void {
    this.#isHasLogRequested = true;
    this.#deps.identity.updateInBackground({ hasLog: true });
  }

  #persistMembers(): void {
    const previous = listAddresses(this.#persistedLayout) ?? this.#deps.identity.current.members;
    this.#persistedLayout = this.layout();
    const members = listAddresses(this.#persistedLayout);
    if (members?.join() === previous?.join()) return;
    const hasShrunk = members?.length === 1 && ((previous?.length ?? 0) > 1 || this.hasHadPeers);
    this.#deps.identity.updateInBackground({ members, ...(hasShrunk && { hasShrunk }) });
  }
}
