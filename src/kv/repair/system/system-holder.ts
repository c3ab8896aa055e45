/** Client side of the system record messages. Every method throws DhtError if the holder gives no usable reply. */
import { compareBallots, type Ballot } from '../../../common/domain/registers/ballot.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import {
  combineSliceDigests,
  type SliceDigest,
  type SystemRecord,
} from '../../../common/encoding/system-record-encoding.ts';
import type { PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { ReplyByRequest, RequestOf } from '../../../rpc/protocol/message.ts';
import { MAX_SYSTEM_RECORD_KEYS, type SystemOrigin } from '../../../rpc/protocol/system-messages.ts';
import { findMember, toTarget } from '../../../cluster/ring/placement.ts';
import type { SystemRequest } from './system-source.ts';

export interface HolderContext {
  readonly caller: PeerCaller;
  readonly callTimeoutMs: number;
  readonly layout: Layout;
}

type Reply<K extends SystemRequest['kind']> = Exclude<ReplyByRequest[K], { kind: 'stale-epoch' }>;

export interface SliceListing extends Reply<'system-slice'> {
  readonly holder: SystemHolder;
}

/** The highest accepted ballot of a key, and the holders that have it. */
export interface NewestEntry {
  readonly key: ObjectKey;
  readonly accepted: Ballot;
  readonly holders: readonly SystemHolder[];
}

/** One node's registers, or its copy. */
export class SystemHolder {
  readonly origin: SystemOrigin;
  readonly #context: HolderContext;
  readonly #nodeId: NodeId;

  constructor(context: HolderContext, nodeId: NodeId, origin: SystemOrigin) {
    this.origin = origin;
    this.#context = context;
    this.#nodeId = nodeId;
  }

  get nodeName(): string {
    return findMember(this.#context.layout, this.#nodeId)?.name ?? this.#nodeId;
  }

  /** The reply is a few bytes if the holder's digests equal `known`. */
  async fetchDigests(known: readonly SliceDigest[]): Promise<{ watermark: Ballot; digests: readonly SliceDigest[] }> {
    const request = { kind: 'system-digests', ...this.#header, root: combineSliceDigests(known) } as const;
    const { watermark, digests } = await this.#call<'system-digests'>(request);
    return { watermark, digests: digests ?? known };
  }

  async listSlice(slice: number): Promise<SliceListing> {
    return { ...(await this.#call<'system-slice'>({ kind: 'system-slice', ...this.#header, slice })), holder: this };
  }

  /** @param keys - Must belong to one slice. */
  async fetchRecords(keys: readonly ObjectKey[]): Promise<SystemRecord[]> {
    const records: SystemRecord[] = [];
    while (records.length < keys.length) {
      const batch = keys.slice(records.length, records.length + MAX_SYSTEM_RECORD_KEYS);
      const reply = await this.#call<'system-records'>({ kind: 'system-records', ...this.#header, keys: batch });
      if (reply.records.length === 0) throw this.#createError('empty reply');
      records.push(...reply.records);
    }
    return records;
  }

  get #header(): Pick<SystemRequest, 'epoch' | 'origin'> {
    return { epoch: this.#context.layout.epoch, origin: this.origin };
  }

  async #call<K extends SystemRequest['kind']>(request: RequestOf<K> & { readonly kind: K }): Promise<Reply<K>> {
    const { caller, callTimeoutMs, layout } = this.#context;
    const target = toTarget(layout, this.#nodeId);
    const outcome = await caller.call<K>(target, request, callTimeoutMs);
    if (outcome.kind !== 'reply') throw this.#createError(outcome.detail);
    const reply: { readonly kind: string; readonly detail?: string } = outcome.reply;
    if (reply.kind === 'fault' || reply.kind === 'stale-epoch')
      throw this.#createError(reply.detail ?? 'the layouts differ');
    return reply as Reply<K>;
  }

  #createError(detail: string): DhtError {
    return new DhtError('DHT_ERR_NO_QUORUM', `${this.nodeName}: ${detail}`);
  }
}

export function findNewestEntries(listings: readonly SliceListing[]): NewestEntry[] {
  const newest = new Map<ObjectKey, NewestEntry>();
  for (const { holder, entries } of listings) {
    for (const { key, accepted } of entries) {
      const best = newest.get(key);
      const order = best === undefined ? 1 : compareBallots(accepted, best.accepted);
      if (order > 0) newest.set(key, { key, accepted, holders: [holder] });
      else if (order === 0) newest.set(key, { key, accepted, holders: [...(best?.holders ?? []), holder] });
    }
  }
  return [...newest.values()];
}

/**
 * Fetches the records of one slice, or newer ones if they have changed since they were listed. If a holder fails, the
 * next one that has the same ballot is asked.
 */
export async function fetchNewestRecords(entries: readonly NewestEntry[]): Promise<SystemRecord[]> {
  const records: SystemRecord[] = [];
  for (const [holder, group] of Map.groupBy(entries, ({ holders }) => holders[0])) {
    if (holder === undefined) continue;
    try {
      records.push(...(await holder.fetchRecords(group.map(({ key }) => key))));
    } catch (error) {
      // One unreadable record fails the whole batch, so the keys that only this holder has are retried by themselves.
      const shared = group.filter(({ holders }) => holders.length > 1);
      if (!(error instanceof DhtError) || shared.length === 0) throw error;
      const unique = group.filter(({ holders }) => holders.length === 1);
      const fallbacks = shared.map((entry) => ({ ...entry, holders: entry.holders.slice(1) }));
      records.push(...(await fetchNewestRecords([...unique, ...fallbacks])));
    }
  }
  return records;
}
