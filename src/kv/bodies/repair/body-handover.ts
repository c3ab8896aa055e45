/**
 * Takes over what a previous replica has of a body that is damaged here, so that its cleanup can delete it. The sender
 * may have left the cluster, or may have been down when the loss was established. Source: protocol#lost-bodies, R15.
 */
import { LRUCache } from 'lru-cache';
import type { PeerIdentity } from '../../../common/domain/cluster/peer-identity.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import type { ReplyOf, RequestOf } from '../../../rpc/protocol/message.ts';
import { describeCorruptRecord, loadUnlessCorrupt } from '../../../storage/io/corrupt-copy.ts';
import type { Store } from '../../../storage/io/store.ts';
import type { PartialCopies } from './partial-copies.ts';

export interface BodyHandoverDeps {
  readonly store: Pick<Store, 'registers' | 'bodies' | 'bodyRepair'>;
  readonly sleeper: Sleeper;
  readonly partialCopies: PartialCopies;
}

/** Forgetting a handover only costs repeating it. */
const MAX_HANDOVERS = 16_384;
/** Shorter than the sender's timeout. */
const REPLY_DELAY_MAX_MS = 1_000;

export class BodyHandover {
  readonly #deps: BodyHandoverDeps;
  /** Running and successful handovers. A result is valid for one epoch, in which the sender's copy cannot grow. */
  readonly #handovers = new LRUCache<string, Promise<boolean>>({ maxSize: MAX_HANDOVERS, sizeCalculation: () => 1 });

  constructor(deps: BodyHandoverDeps) {
    this.#deps = deps;
  }

  async handle(from: PeerIdentity, request: RequestOf<'body-handover'>): Promise<ReplyOf<'body-handover'>> {
    const id = `${from.nodeId} ${request.epoch} ${request.bodyId}`;
    const handover =
      this.#handovers.get(id) ??
      this.#deps.store.registers.hold(request.key, () => this.#copy(from, request)).catch(() => false);
    this.#handovers.set(id, handover);
    const isDone = await this.#deps.sleeper.withTimeout(handover, REPLY_DELAY_MAX_MS);
    if (isDone === false) this.#handovers.delete(id);
    return { kind: 'body-handover-reply', isDone: isDone === true };
  }

  async #copy({ nodeId, advertise }: PeerIdentity, { key, bodyId }: RequestOf<'body-handover'>): Promise<boolean> {
    const { store, partialCopies } = this.#deps;
    await store.bodies.confirmBody(key, bodyId);
    const summary = store.registers.getSummary(key);
    if (summary?.bodyId !== bodyId) return false;
    const loaded = await loadUnlessCorrupt(store.registers, key, summary, () => Promise.resolve());
    const record = loaded === 'corrupt' ? await describeCorruptRecord(store.bodyRepair, key, summary) : loaded?.record;
    if (record?.kind !== 'object' || record.body.bodyId !== bodyId) return false;
    const task = { key, body: record.body, sources: [{ nodeId, advertise }], isBackground: true };
    if ((await partialCopies.merge(task)) === 'failed') return false;
    await store.registers.whenDurable(key);
    return store.registers.getSummary(key)?.bodyId === bodyId;
  }
}
