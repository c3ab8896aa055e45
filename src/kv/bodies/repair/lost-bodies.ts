/**
 * Establishes and remembers that a body is lost, which is the only case in which a replica stores a record without its
 * body (R6).
 *
 * A failed download is not enough, because a body is also gone after an overwrite or an aborted upload. Some replica
 * must have an accepted record whose body is damaged. That replica stored the body when it accepted the record, so the
 * first acceptance of new data always needs its bytes. Before a replica accepts a lost body, it copies what remains.
 *
 * A coded body can be lost although some shards are intact, or none is damaged. What tells it from a swept one is that
 * the newest accepted record references it.
 *
 * Source: protocol#lost-bodies, R6; docs/internals/erasure-coding/reads.md#lost-bodies.
 */
import { LRUCache } from 'lru-cache';
import { equalBallots, maxBallot, ZERO_BALLOT } from '../../../common/domain/registers/ballot.ts';
import type { BodyId, NodeId } from '../../../common/domain/ids.ts';
import type { LostItems } from '../../../common/domain/status/lost-items.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { ViewSource } from '../../../cluster/ring/cluster-view.ts';
import { findMember, findReplicasOf, isRemoved } from '../../../cluster/ring/placement.ts';
import { getReply, type PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { BodyReport } from '../../../rpc/protocol/lost-body-messages.ts';
import type { BodyStatesReply, BodyStatesRequest } from '../../../rpc/protocol/message.ts';
import type { BodyIdentity, Store } from '../../../storage/io/store.ts';
import type { BodyDownloadResult, BodyDownloads, BodyDownloadTask } from './download.ts';
import type { PartialCopies } from './partial-copies.ts';
import { postponesShard } from '../write/slow-replicas.ts';
import { tryHold } from './try-hold.ts';

export interface LostBodiesDeps {
  readonly caller: PeerCaller;
  readonly clock: Clock;
  readonly store: Pick<Store, 'registers' | 'bodies' | 'bodyRepair'>;
  readonly views: ViewSource;
  readonly downloads: Pick<BodyDownloads, 'download'>;
  readonly partialCopies: Pick<PartialCopies, 'merge'>;
  readonly lostItems: LostItems;
}

export interface BodyRef {
  readonly key: ObjectKey;
  readonly bodyId: BodyId;
}

type BodyState = BodyReport['state'];
type Evidence = Exclude<BodyDownloadResult, 'stored' | 'mismatch'>;

interface Link {
  readonly source: BodyRef;
  /** False if this node had nothing of the source. */
  readonly hasFile: boolean;
  /** As of the last `#checkSource`, because a hold of the link's key does not cover the source. */
  sourceState?: { readonly isDamaged: boolean; readonly isLost: boolean } | null;
}

/** Forgetting a loss only costs establishing it again. */
const MAX_LOST_BODIES = 100_000;
/** A link is needed only until its record is accepted. */
const MAX_LINKS = 4_096;
const CALL_TIMEOUT_MS = 2_000;

/**
 * Decides from the replicas' reports whether a body is lost.
 *
 * @param states - This node's first. Null for a replica that did not reply.
 * @param evidence - How the attempt to fetch the body has just ended.
 * @param isSourceLost - The body is a link, and every replica has already given its evidence about the source.
 */
export function isLossProven(states: readonly (BodyState | null)[], evidence: Evidence, isSourceLost = false): boolean {
  if (states.includes('intact')) return false;
  // A peer's conclusion may predate the return of a chunk, so it counts only if a chunk is missing now.
  if (evidence === 'failed') return states[0] === 'lost';
  if (states.includes('lost')) return true;
  if (evidence !== 'lost' || (states.includes(null) && !isSourceLost)) return false;
  // A replica that missed the link may have the source's chunk, and would delete it with the source.
  return states.includes('damaged') || (states.includes('linked-to-damaged') && !states.includes('absent'));
}

/** Like `isLossProven`, for a coded body, whose `lost` evidence is a stripe with fewer than k cells. */
export function isShardLossProven(
  reports: readonly (BodyReport | null)[],
  evidence: Evidence,
  isSourceLost = false,
): boolean {
  const newest = reports.reduce((max, report) => maxBallot(max, report?.accepted ?? ZERO_BALLOT), ZERO_BALLOT);
  const states = reports.map((report): BodyState | null => {
    if (report === null) return null;
    const { state, accepted } = report;
    if (state === 'absent' || state === 'linked-to-damaged') return state;
    // Only a body that a later round could adopt is safe from the sweeper (C4), so only its shards must exist.
    if (state === 'intact' || state === 'linked' || !equalBallots(accepted, newest)) return 'linked';
    return state === 'shard' ? 'damaged' : state;
  });
  // A replica that has missed a write-back still knows of the loss.
  if (states.includes('damaged'))
    for (const [i, report] of reports.entries()) if (report?.state === 'lost') states[i] = 'lost';
  return isLossProven(states, evidence, isSourceLost);
}

/** A synchronous method that takes a key requires a hold of it. The asynchronous ones take their own. */
export class LostBodies {
  readonly #deps: LostBodiesDeps;
  /** For each lost body, how the copy of its remains has ended. */
  readonly #lost = new LRUCache<BodyId, 'pending' | 'merged' | 'empty'>({
    maxSize: MAX_LOST_BODIES,
    sizeCalculation: () => 1,
  });
  readonly #links = new LRUCache<BodyId, Link>({ maxSize: MAX_LINKS, sizeCalculation: () => 1 });

  constructor(deps: LostBodiesDeps) {
    this.#deps = deps;
  }

  /** Whether this node has established the loss, and has not stored the body since, or the loss is certain. */
  isLost(key: ObjectKey, bodyId: BodyId): boolean {
    return (
      (this.#lost.has(bodyId) && !this.#deps.store.bodies.hasBody(key, bodyId)) || this.#outnumbersMembers(key, bodyId)
    );
  }

  /** After a forced recovery, a body may need more shards than there are members, although none of them lacks one. */
  #outnumbersMembers(key: ObjectKey, bodyId?: BodyId): boolean {
    const layout = this.#deps.views.current()?.layout;
    const summary = layout?.code === undefined ? null : this.#deps.store.registers.getSummary(key);
    if (layout === undefined || summary === null || summary.dataShards <= layout.members.length) return false;
    return bodyId === undefined || summary.bodyId === bodyId;
  }

  /** Call it when an intact body becomes damaged, because an earlier loss of it is no evidence of another. */
  forget(bodyId: BodyId): void {
    this.#lost.delete(bodyId);
  }

  /** Whether a record may be accepted without this body: it is lost, and this node has its remains. */
  canAcceptWithout(key: ObjectKey, bodyId: BodyId): boolean {
    if (!this.isLost(key, bodyId)) return false;
    const hasRemains = this.#deps.store.bodyRepair.hasPartialBody(key, bodyId) || this.#lost.get(bodyId) === 'empty';
    return hasRemains || this.isDamaged({ key, bodyId }) || this.#getState({ key, bodyId }) === 'linked-to-damaged';
  }

  /** Whether the key's accepted record references this body, which is corrupt or missing on this node. */
  isDamaged({ key, bodyId }: BodyRef): boolean {
    const { store } = this.#deps;
    return store.registers.getSummary(key)?.bodyId === bodyId && !store.bodies.hasBody(key, bodyId);
  }

  /** Records that the link holds whatever this node has of its source, which may be nothing. */
  addLink(bodyId: BodyId, link: Link): void {
    this.#links.set(bodyId, link);
  }

  /** Like `BodyDownloads.download`, except that `lost` implies `canAcceptWithout`. Never rejects. */
  async download(task: BodyDownloadTask): Promise<'stored' | 'failed' | 'lost'> {
    return (await tryHold(this.#deps.store.registers, task.key, () => this.#download(task))) ?? 'failed';
  }

  async #download(task: BodyDownloadTask): Promise<'stored' | 'failed' | 'lost'> {
    const { key, name, body } = task;
    await this.#checkSource(body.bodyId);
    if (this.#isSourceLost({ key, bodyId: body.bodyId }) && (await this.#keepRemains(task, 'lost'))) return 'lost';
    if (this.#postpones(task)) return 'failed';
    const result = await this.#deps.downloads.download(task);
    if (result !== 'stored')
      return (await this.#keepRemains(task, result === 'mismatch' ? 'failed' : result)) ? 'lost' : 'failed';
    this.#lost.delete(body.bodyId);
    this.refresh(key, name);
    return result;
  }

  /** A slow disk still repairs a body that it has had. */
  #postpones({ key, body, isBackground }: BodyDownloadTask): boolean {
    const { store, views } = this.#deps;
    if (!isBackground || !postponesShard(views.current(), key, body.dataShards)) return false;
    return store.registers.getSummary(key)?.bodyId !== body.bodyId && !store.bodies.hasBody(key, body.bodyId);
  }

  /** Copies the remains of a body that could not be fetched, if it is lost. Returns `canAcceptWithout`. */
  async keepRemains(task: BodyDownloadTask, evidence: Evidence): Promise<boolean> {
    return (await tryHold(this.#deps.store.registers, task.key, () => this.#keepRemains(task, evidence))) ?? false;
  }

  async #keepRemains(task: BodyDownloadTask, evidence: Evidence): Promise<boolean> {
    const { key, name, body } = task;
    const { bodyId } = body;
    if (!(await this.#confirm(key, name, body, evidence))) return false;
    const view = this.#deps.views.current();
    const isDue = task.isBackground && this.#lost.get(bodyId) === 'pending';
    if (view !== null && (isDue || !this.canAcceptWithout(key, bodyId))) {
      const { layout, self, unreachable } = view;
      // A replica that is down hands its copy over before it deletes it.
      const { all } = findReplicasOf(layout, key);
      const sources = layout.members
        .filter(({ nodeId }) => all.includes(nodeId) && nodeId !== self && !unreachable.has(nodeId))
        .map(({ nodeId, advertise }) => ({ nodeId, advertise }));
      const result = await this.#deps.partialCopies.merge({ ...task, sources });
      if (result !== 'failed' && this.#lost.has(bodyId)) this.#lost.set(bodyId, result);
    }
    return this.canAcceptWithout(key, bodyId);
  }

  /** Asks every replica about a body that could not be fetched, and returns whether it is lost. Never rejects. */
  async #confirm(key: ObjectKey, name: string, body: BodyIdentity, evidence: Evidence): Promise<boolean> {
    const { bodyId } = body;
    const view = this.#deps.views.current();
    if (view === null) return false;
    const { layout, self, unreachable } = view;
    const peers = findReplicasOf(layout, key).all.filter((id) => id !== self);
    const ask = async (id: NodeId): Promise<(BodyReport | null)[]> => {
      // A removed member stays in `old` until the rebalance ends, which may depend on this result.
      const isOptional = isRemoved(layout, id);
      const reports = isOptional && unreachable.has(id) ? null : await this.query(id, [{ key, bodyId }]);
      return isOptional && reports === null ? [] : [reports?.[0] ?? null];
    };
    const replies = await Promise.all(peers.map(ask));
    await this.#checkSource(bodyId);
    const reports = [this.#report({ key, bodyId }), ...replies.flat()];
    const isSourceLost = this.#isSourceLost({ key, bodyId });
    const states = reports.map((report) => report?.state ?? null);
    const isProven =
      body.dataShards === undefined
        ? isLossProven(states, evidence, isSourceLost)
        : isShardLossProven(reports, evidence, isSourceLost);
    if (isProven) this.#lost.set(bodyId, this.#lost.get(bodyId) ?? 'pending');
    else this.#lost.delete(bodyId);
    this.refresh(key, name);
    return this.isLost(key, bodyId);
  }

  /** Updates the key's entry in the registry of lost items. Call it after the key's record or body has changed. */
  refresh(key: ObjectKey, name: string): void {
    if (this.#lost.size === 0 && this.#deps.lostItems.count === 0 && !this.#outnumbersMembers(key)) return;
    const { store, lostItems, clock } = this.#deps;
    const bodyId = store.registers.getSummary(key)?.bodyId ?? null;
    if (bodyId === null || !this.isLost(key, bodyId)) lostItems.clear(key, 'body');
    else if (lostItems.get(key) === null) lostItems.report({ key, name, part: 'body', sinceMs: clock.wallNow() });
  }

  /** Returns a member's reports on these bodies, in order, or null if it does not reply. */
  async query(nodeId: NodeId, entries: readonly BodyRef[]): Promise<readonly BodyReport[] | null> {
    const { caller, views } = this.#deps;
    const layout = views.current()?.layout;
    const target = { nodeId, advertise: (layout && findMember(layout, nodeId)?.advertise) ?? '' };
    const outcome = await caller.call<'body-states'>(target, { kind: 'body-states', entries }, CALL_TIMEOUT_MS);
    return getReply(outcome, 'body-states-reply')?.reports ?? null;
  }

  async handle({ entries }: BodyStatesRequest): Promise<BodyStatesReply> {
    const { store } = this.#deps;
    const keys = entries.map(({ key }) => key);
    const reports = await store.registers.hold(keys, async () => {
      for (const { key, bodyId } of entries) await store.bodies.confirmBody(key, bodyId);
      await Promise.all(entries.map(({ bodyId }) => this.#checkSource(bodyId)));
      return entries.map((entry) => this.#report(entry));
    });
    await Promise.all(keys.map((key) => store.registers.whenDurable(key)));
    return { kind: 'body-states-reply', reports };
  }

  /** If the body is a link, looks up its source. An unreadable entry is no evidence of a loss. */
  async #checkSource(bodyId: BodyId): Promise<void> {
    const link = this.#links.get(bodyId);
    if (link === undefined) return;
    const { source } = link;
    link.sourceState = await tryHold(this.#deps.store.registers, source.key, () => ({
      isDamaged: this.isDamaged(source),
      isLost: this.isLost(source.key, source.bodyId),
    }));
  }

  #report(body: BodyRef): BodyReport {
    const summary = this.#deps.store.registers.getSummary(body.key);
    const state = this.#getState(body);
    const isOwnShard = state === 'intact' && summary?.bodyId === body.bodyId && summary.dataShards > 1;
    return { state: isOwnShard ? 'shard' : state, accepted: summary?.accepted ?? ZERO_BALLOT };
  }

  #isSourceLost(link: BodyRef): boolean {
    return !this.isDamaged(link) && this.#links.get(link.bodyId)?.sourceState?.isLost === true;
  }

  #getState(body: BodyRef): BodyState {
    if (this.#deps.store.bodies.hasBody(body.key, body.bodyId)) return 'intact';
    if (this.isDamaged(body)) return this.#lost.has(body.bodyId) ? 'lost' : 'damaged';
    const link = this.#links.get(body.bodyId);
    // The file of a link may have been discarded or swept.
    if (link === undefined || (link.hasFile && !this.#deps.store.bodyRepair.hasPartialBody(body.key, body.bodyId)))
      return 'absent';
    return link.sourceState?.isDamaged === true ? 'linked-to-damaged' : 'linked';
  }
}
