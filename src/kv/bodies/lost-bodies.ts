/**
 * Establishes and remembers that a body is lost, which is the only case in which a replica stores a record without its
 * body (R6).
 *
 * A failed download is not enough, because a body is also gone after an overwrite or an aborted upload. Some replica
 * must have an accepted record whose body is damaged. That replica stored the body when it accepted the record, so the
 * first acceptance of new data always needs its bytes.
 *
 * Source: protocol#lost-bodies, R6.
 */
import { LRUCache } from 'lru-cache';
import { ZERO_BALLOT } from '../../common/domain/ballot.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { LostItems } from '../../common/domain/lost-items.ts';
import { getKeyPosition, type ObjectKey } from '../../common/domain/ring-position.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findMember, findReplicaSets, isRemoved } from '../../cluster/ring/placement.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { BodyReport } from '../../rpc/protocol/lost-body-messages.ts';
import type { BodyStatesReply, BodyStatesRequest } from '../../rpc/protocol/message.ts';
import type { RegisterStore } from '../../storage/register-store.ts';
import type { BodyDownloadResult, BodyDownloads, BodyDownloadTask } from './download.ts';

export interface LostBodiesDeps {
  readonly caller: PeerCaller;
  readonly clock: Clock;
  readonly store: RegisterStore;
  readonly views: ViewSource;
  readonly downloads: Pick<BodyDownloads, 'download'>;
  readonly lostItems: LostItems;
}

export interface BodyRef {
  readonly key: ObjectKey;
  readonly bodyId: BodyId;
}

type BodyState = BodyReport['state'];

/** Forgetting a loss only costs establishing it again. */
const MAX_LOST_BODIES = 100_000;
/** A link is needed only until its record is accepted. */
const MAX_LINKS = 4_096;
const CALL_TIMEOUT_MS = 2_000;

/**
 * Decides from the replicas' reports whether a body is lost.
 *
 * @param states - Null for a replica that did not reply.
 * @param isChunkMissing - Every replica has just failed to supply the same chunk.
 */
export function isLossProven(states: readonly (BodyState | null)[], isChunkMissing: boolean): boolean {
  if (states.includes('intact')) return false;
  if (states.includes('lost')) return true;
  if (!isChunkMissing || states.includes(null)) return false;
  // A replica that missed the link may have the source's chunk, and would delete it with the source.
  return states.includes('damaged') || (states.includes('linked-to-damaged') && !states.includes('absent'));
}

export class LostBodies {
  readonly #deps: LostBodiesDeps;
  readonly #lost = new LRUCache<BodyId, true>({ maxSize: MAX_LOST_BODIES, sizeCalculation: () => 1 });
  readonly #linkSources = new LRUCache<BodyId, BodyRef>({ maxSize: MAX_LINKS, sizeCalculation: () => 1 });

  constructor(deps: LostBodiesDeps) {
    this.#deps = deps;
  }

  /** Whether this node has established the loss, and has not stored the body since. */
  isLost(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#lost.has(bodyId) && !this.#deps.store.hasBody(key, bodyId);
  }

  /** Whether the key's accepted record references this body, which is corrupt or missing on this node. */
  isDamaged({ key, bodyId }: BodyRef): boolean {
    const { store } = this.#deps;
    return store.getSummary(key)?.bodyId === bodyId && !store.hasBody(key, bodyId);
  }

  /** Records that the link holds whatever this node has of its source, which may be nothing. */
  addLink(bodyId: BodyId, source: BodyRef): void {
    this.#linkSources.set(bodyId, source);
  }

  /** Like `BodyDownloads.download`, except that a replaced or abandoned body is `failed`. Never rejects. */
  async download(task: BodyDownloadTask): Promise<BodyDownloadResult> {
    const { key, name, body } = task;
    const source = this.#linkSources.get(body.bodyId);
    const isSourceLost = source !== undefined && this.isLost(source.key, source.bodyId);
    if (isSourceLost && (await this.confirm(key, name, body.bodyId, true))) return 'lost';
    const result = await this.#deps.downloads.download(task);
    if (result !== 'stored') return (await this.confirm(key, name, body.bodyId, result === 'lost')) ? 'lost' : 'failed';
    this.#lost.delete(body.bodyId);
    this.refresh(key, name);
    return result;
  }

  /** Asks every replica about a body that could not be fetched, and returns whether it is lost. Never rejects. */
  async confirm(key: ObjectKey, name: string, bodyId: BodyId, isChunkMissing: boolean): Promise<boolean> {
    const view = this.#deps.views.current();
    if (view === null) return false;
    const { layout, self, unreachable } = view;
    const peers = findReplicaSets(layout, getKeyPosition(key, layout.keyBits)).all.filter((id) => id !== self);
    const ask = async (id: NodeId): Promise<(BodyState | null)[]> => {
      // A removed member stays in `old` until the rebalance ends, which may depend on this result.
      const isOptional = isRemoved(layout, id);
      const reports = isOptional && unreachable.has(id) ? null : await this.query(id, [{ key, bodyId }]);
      return isOptional && reports === null ? [] : [reports?.[0]?.state ?? null];
    };
    const replies = await Promise.all(peers.map(ask));
    const states = [this.#getState({ key, bodyId }), ...replies.flat()];
    if (isLossProven(states, isChunkMissing)) this.#lost.set(bodyId, true);
    else this.#lost.delete(bodyId);
    this.refresh(key, name);
    return this.isLost(key, bodyId);
  }

  /** Updates the key's entry in the registry of lost items. Call it after the key's record or body has changed. */
  refresh(key: ObjectKey, name: string): void {
    if (this.#lost.size === 0 && this.#deps.lostItems.count === 0) return;
    const { store, lostItems, clock } = this.#deps;
    const bodyId = store.getSummary(key)?.bodyId ?? null;
    if (bodyId === null || !this.isLost(key, bodyId)) lostItems.clear(key, 'body');
    else if (lostItems.get(key) === null) lostItems.report({ key, name, part: 'body', sinceMs: clock.wallNow() });
  }

  /** Returns a member's reports on these bodies, in order, or null if it does not reply. */
  async query(nodeId: NodeId, entries: readonly BodyRef[]): Promise<readonly BodyReport[] | null> {
    const { caller, views } = this.#deps;
    const layout = views.current()?.layout;
    const target = { nodeId, advertise: (layout && findMember(layout, nodeId)?.advertise) ?? '' };
    const outcome = await caller.call<'body-states'>(target, { kind: 'body-states', entries }, CALL_TIMEOUT_MS);
    return outcome.kind === 'reply' && outcome.reply.kind === 'body-states-reply' ? outcome.reply.reports : null;
  }

  async handle({ entries }: BodyStatesRequest): Promise<BodyStatesReply> {
    const { store } = this.#deps;
    const reports = entries.map((entry) => ({
      state: this.#getState(entry),
      accepted: store.getSummary(entry.key)?.accepted ?? ZERO_BALLOT,
    }));
    await Promise.all(entries.map(({ key }) => store.whenDurable(key)));
    return { kind: 'body-states-reply', reports };
  }

  #getState(body: BodyRef): BodyState {
    if (this.#deps.store.hasBody(body.key, body.bodyId)) return 'intact';
    if (this.isDamaged(body)) return this.#lost.has(body.bodyId) ? 'lost' : 'damaged';
    const source = this.#linkSources.get(body.bodyId);
    if (source === undefined) return 'absent';
    return this.isDamaged(source) ? 'linked-to-damaged' : 'linked';
  }
}
