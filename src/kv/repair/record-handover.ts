/**
 * Returns this node's intact copies of lost records to their replicas, before it drops its own.
 *
 * A member that is removed while down need not confirm a loss. If it returns, it may have the last intact copy, which
 * its cleanup (R15) or its rejoin (L10) would delete. Source: protocol#lost-records.
 */
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Layout } from '../../common/domain/layout.ts';
import type { LostItems } from '../../common/domain/lost-items.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { PeerCaller, PeerTarget } from '../../rpc/peer/peer-caller.ts';
import { MAX_LOST_PAGE_SIZE } from '../../rpc/protocol/health-messages.ts';
import type { ReplyOf, RequestOf } from '../../rpc/protocol/message.ts';
import type { RegisterStore } from '../../storage/register-store.ts';
import { isCopyOf, rewriteRecord } from './restore-record.ts';

export interface RecordHandoverDeps {
  readonly caller: PeerCaller;
  readonly store: RegisterStore;
  readonly views: ViewSource;
  readonly lostItems: LostItems;
  readonly onRestored: (key: ObjectKey) => void;
}

const CALL_TIMEOUT_MS = 2_000;

export class RecordHandover {
  readonly #deps: RecordHandoverDeps;
  #last: { readonly layout: Layout; readonly done: Promise<void> } | null = null;

  constructor(deps: RecordHandoverDeps) {
    this.#deps = deps;
  }

  /**
   * Offers the records once per layout. One replica suffices to end a loss, so members that do not reply are skipped.
   * Never rejects.
   */
  async offer(): Promise<void> {
    const view = this.#deps.views.current();
    if (view === null) return;
    const { layout, self } = view;
    if (this.#last?.layout !== layout) {
      const peers = layout.members.filter(({ nodeId }) => nodeId !== self);
      this.#last = { layout, done: Promise.all(peers.map((peer) => this.#offerTo(peer))).then(() => undefined) };
    }
    await this.#last.done;
  }

  /** @throws DhtError if the disk fails or is full. */
  async handle(request: RequestOf<'record-handover'>): Promise<ReplyOf<'record-handover'>> {
    const { store, lostItems, onRestored } = this.#deps;
    const { key, name, record } = request;
    const summary = store.getSummary(key);
    if (summary !== null && lostItems.get(key)?.part === 'record' && isCopyOf(record, summary)) {
      await rewriteRecord(store, { key, name, record }, summary);
      onRestored(key);
    }
    return { kind: 'record-handover-reply' };
  }

  async #offerTo(peer: PeerTarget): Promise<void> {
    for (let after: string | undefined = ''; after !== undefined;) {
      const request: RequestOf<'lost-items'> = { kind: 'lost-items', after, limit: MAX_LOST_PAGE_SIZE };
      const outcome = await this.#deps.caller.call<'lost-items'>(peer, request, CALL_TIMEOUT_MS);
      const items = outcome.kind === 'reply' && outcome.reply.kind === 'lost-items-reply' ? outcome.reply.body : [];
      for (const { key, part } of items) if (part === 'record' && !(await this.#send(peer, key))) return;
      after = items[MAX_LOST_PAGE_SIZE - 1]?.key;
    }
  }

  /** Returns false if the peer does not reply. */
  async #send(peer: PeerTarget, key: ObjectKey): Promise<boolean> {
    const { store, caller } = this.#deps;
    const summary = store.getSummary(key);
    if (summary === null) return true;
    const loaded = await store.load(key, summary).catch((error: unknown) => {
      if (error instanceof DhtError) return null;
      throw error;
    });
    if (loaded === null || !isCopyOf(loaded.record, summary)) return true;
    const request = { kind: 'record-handover', key, name: loaded.name, record: loaded.record } as const;
    return (await caller.call<'record-handover'>(peer, request, CALL_TIMEOUT_MS)).kind === 'reply';
  }
}
