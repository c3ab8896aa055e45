/**
 * Returns this node's intact copies of lost records to their replicas, before it drops its own.
 *
 * A member that is removed while down need not confirm a loss. If it returns, it may have the last intact copy, which
 * its cleanup (R15) or its rejoin (L10) would delete. Source: protocol#lost-records.
 */
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { ignoreDhtError } from '../../common/domain/errors/error-catalog.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/cluster/layout.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { PeerCaller, PeerTarget } from '../../rpc/peer/peer-caller.ts';
import { MAX_CORRUPT_KEYS } from '../../rpc/protocol/lost-body-messages.ts';
import type { ReplyOf, RequestOf } from '../../rpc/protocol/message.ts';
import type { Store } from '../../storage/io/store.ts';
import type { CorruptionRepair } from './corruption-repair.ts';
import { isCopyOf, rewriteRecord } from './restore-record.ts';

export interface RecordHandoverDeps {
  readonly caller: PeerCaller;
  readonly store: Pick<Store, 'registers'>;
  readonly views: ViewSource;
  readonly corruptions: Pick<CorruptionRepair, 'queue' | 'onAccepted'>;
}

const CALL_TIMEOUT_MS = 2_000;

export class RecordHandover {
  readonly #deps: RecordHandoverDeps;
  #layout: Layout | null = null;
  /** The offers in `#layout` that are in flight or have succeeded. */
  #offers = new Map<NodeId, Promise<void>>();

  constructor(deps: RecordHandoverDeps) {
    this.#deps = deps;
  }

  /**
   * Offers the records to each member once per layout. One replica suffices to end a loss, so a member that does not
   * reply is skipped until the next call. Never rejects.
   *
   * @param nodeIds - Defaults to all members.
   */
  async offer(nodeIds?: readonly NodeId[]): Promise<void> {
    const view = this.#deps.views.current();
    if (view === null) return;
    const { layout, self } = view;
    if (this.#layout !== layout) this.#offers = new Map();
    this.#layout = layout;
    const offers = this.#offers;
    const offerOnce = (peer: LayoutMember): Promise<void> => {
      const offer =
        offers.get(peer.nodeId) ??
        this.#offerTo(peer).then((isDone) => {
          if (!isDone) offers.delete(peer.nodeId);
        });
      offers.set(peer.nodeId, offer);
      return offer;
    };
    const peers = layout.members.filter(({ nodeId }) => nodeId !== self && (nodeIds?.includes(nodeId) ?? true));
    await Promise.all(peers.map(offerOnce));
  }

  /** Includes the keys that await repair, because no loss is known just after a restart or with a replica down. */
  listCorruptKeys({ after }: RequestOf<'corrupt-keys'>): ReplyOf<'corrupt-keys'> {
    const keys = [...this.#deps.corruptions.queue.keys()].filter((key) => key > after);
    return { kind: 'corrupt-keys-reply', keys: keys.sort().slice(0, MAX_CORRUPT_KEYS) };
  }

  /** @throws DhtError if the disk fails or is full. */
  async handle({ key, name, record }: RequestOf<'record-handover'>): Promise<ReplyOf<'record-handover'>> {
    const { store, corruptions } = this.#deps;
    await store.registers.hold(key, async () => {
      const isIntact = (await this.#loadIntact(key)) !== null;
      const summary = store.registers.getSummary(key);
      if (!isIntact && summary !== null && isCopyOf(record, summary)) {
        await rewriteRecord(store, { key, name, record }, summary);
        corruptions.onAccepted(key);
      }
    });
    return { kind: 'record-handover-reply' };
  }

  /** Returns false if the peer does not reply, or an index entry is unreadable. */
  async #offerTo(peer: PeerTarget): Promise<boolean> {
    const { caller, store } = this.#deps;
    let isComplete = true;
    for (let after: string | undefined = ''; after !== undefined;) {
      const request: RequestOf<'corrupt-keys'> = { kind: 'corrupt-keys', after };
      const outcome = await caller.call<'corrupt-keys'>(peer, request, CALL_TIMEOUT_MS);
      if (outcome.kind !== 'reply' || outcome.reply.kind !== 'corrupt-keys-reply') return false;
      for (const key of outcome.reply.keys) {
        const copy = await store.registers
          .hold(key, () => this.#loadIntact(key))
          .catch((error: unknown) => {
            isComplete = false;
            return ignoreDhtError(error);
          });
        if (copy === null) continue;
        const sent = await caller.call<'record-handover'>(
          peer,
          { kind: 'record-handover', key, ...copy },
          CALL_TIMEOUT_MS,
        );
        if (sent.kind !== 'reply') return false;
      }
      after = outcome.reply.keys[MAX_CORRUPT_KEYS - 1];
    }
    return isComplete;
  }

  async #loadIntact(key: ObjectKey): Promise<{ readonly name: string; readonly record: LiveRecord } | null> {
    const { store } = this.#deps;
    const summary = store.registers.getSummary(key);
    if (summary === null) return null;
    const loaded = await store.registers.load(key, summary).catch(ignoreDhtError);
    return loaded !== null && isCopyOf(loaded.record, summary) ? { name: loaded.name, record: loaded.record } : null;
  }
}
