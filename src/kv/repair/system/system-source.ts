/**
 * Serves the system records of this node, from its registers or from its non-voting copy, to nodes that refresh their
 * own copy or restore the records. Each reply waits until all earlier changes are durable (R1).
 */
import type { Ballot } from '../../../common/domain/registers/ballot.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { MAX_FRAME_BODY_BYTES } from '../../../common/domain/limits.ts';
import type { LostItems } from '../../../common/domain/status/lost-items.ts';
import { toLostRecord } from '../../../common/domain/registers/lost-record.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../../common/domain/rules.ts';
import { describeEmptyBody, UNKNOWN_DIGEST } from '../../../common/domain/registers/stored-object.ts';
import {
  combineSliceDigests,
  getSlice,
  MAX_SLICE_RECORDS,
  systemRecord,
  type SystemRecord,
} from '../../../common/encoding/system-record-encoding.ts';
import { COUNT_BYTES, measure } from '../../../rpc/protocol/message-fields.ts';
import type { PeerReply, RequestOf } from '../../../rpc/protocol/message.ts';
import type { ViewSource } from '../../../cluster/ring/cluster-view.ts';
import { getSystemRange } from '../../../cluster/ring/system-range.ts';
import { describeCorruptRecord } from '../../../storage/io/corrupt-copy.ts';
import { isBodyStored, type LoadedRecord, type RegisterSummary, type Store } from '../../../storage/io/store.ts';
import type { SystemCopyFile } from '../../../storage/directory/system-copy-file.ts';
import { checkEpochMismatch } from '../epoch-mismatch.ts';
import type { SystemCatalog } from './system-catalog.ts';

export type SystemRequest = RequestOf<'system-digests' | 'system-slice' | 'system-records'>;

export interface SystemSourceDeps {
  readonly store: Pick<Store, 'registers' | 'bodies' | 'bodyRepair'>;
  readonly views: ViewSource;
  readonly rules: Rules;
  readonly catalog: SystemCatalog;
  readonly file: SystemCopyFile;
  readonly lostItems: LostItems;
  readonly isRestorePending: () => boolean;
}

const NO_BYTES = Buffer.alloc(0);

export class SystemSource {
  readonly #deps: SystemSourceDeps;

  constructor(deps: SystemSourceDeps) {
    this.#deps = deps;
  }

  /** @throws DhtError if a requested record is gone or unreadable, or if this replica is not restored yet. */
  async handle(request: SystemRequest): Promise<PeerReply> {
    const { store, views, rules, catalog, isRestorePending } = this.#deps;
    // The copy does not depend on the log, which a restarted survivor cannot confirm before a recovery (R16).
    const current = views.current()?.layout;
    if (request.origin === 'copy' && request.epoch === current?.epoch) return await this.#serve(request, current);
    await catalog.whenLoaded();
    for (let barrier = views.layoutBarrier(); barrier !== null; barrier = views.layoutBarrier()) await barrier;
    const layout = views.current()?.layout;
    const staleEpochReply = checkEpochMismatch(views, request.epoch, rules);
    if (staleEpochReply !== null || layout === undefined)
      return staleEpochReply ?? { kind: 'stale-epoch', epoch: 0, layout: null };
    if (request.origin === 'replica' && isRestorePending()) throw createRestorePendingError();
    const reply = await this.#serve(request, layout);
    await store.registers.waitForFlush();
    return checkEpochMismatch(views, request.epoch, rules) ?? reply;
  }

  #serve(request: SystemRequest, layout: Layout): Promise<PeerReply> {
    if (request.kind === 'system-digests') return this.#serveDigests(request, layout);
    return request.kind === 'system-slice' ? this.#serveSlice(request, layout) : this.#serveRecords(request, layout);
  }

  async #serveDigests({ origin, root }: RequestOf<'system-digests'>, layout: Layout): Promise<PeerReply> {
    const { catalog, file } = this.#deps;
    // Read the watermark first: it vouches only for absences that are observed later.
    const { watermark, digests } =
      origin === 'copy'
        ? await file.summarize(layout.clusterId)
        : { watermark: this.#getWatermark(layout), digests: await catalog.listDigests() };
    return { kind: 'system-digests-reply', watermark, digests: combineSliceDigests(digests) === root ? null : digests };
  }

  async #serveSlice({ origin, slice }: RequestOf<'system-slice'>, layout: Layout): Promise<PeerReply> {
    const { catalog, file } = this.#deps;
    if (origin === 'copy') {
      const { state, watermark, records } = await file.readSlice(layout.clusterId, slice);
      const entries = records.map(({ key, accepted }) => ({ key, accepted }));
      return { kind: 'system-slice-reply', state, watermark, entries };
    }
    return await catalog.readSlice(slice, (entries): PeerReply => {
      if (entries.length > MAX_SLICE_RECORDS) throw new DhtError('DHT_ERR_TOO_LARGE', 'too many system records');
      return { kind: 'system-slice-reply', state: 'intact', watermark: this.#getWatermark(layout), entries };
    });
  }

  async #serveRecords({ origin, keys }: RequestOf<'system-records'>, layout: Layout): Promise<PeerReply> {
    const [firstKey] = keys;
    const copy =
      origin === 'copy' && firstKey !== undefined
        ? await this.#deps.file.readSlice(layout.clusterId, getSlice(firstKey))
        : null;
    const copied = new Map(copy?.records.map((record) => [record.key, record]));
    const records: SystemRecord[] = [];
    let byteCount = COUNT_BYTES;
    for (const key of keys) {
      const record =
        copy === null
          ? await this.#deps.store.registers.hold(key, () => this.#readRegister(key))
          : (copied.get(key) ?? null);
      if (record === null) throw new DhtError('DHT_ERR_CONFLICT', 'a system record is gone or unreadable');
      byteCount += measure(systemRecord, record);
      if (byteCount > MAX_FRAME_BODY_BYTES) break;
      records.push(record);
    }
    return { kind: 'system-records-reply', records };
  }

  async #readRegister(key: ObjectKey): Promise<SystemRecord | null> {
    const { store } = this.#deps;
    const summary = store.registers.getSummary(key);
    const loaded = summary === null || summary.kind === 'none' ? null : await this.#load(key, summary);
    if (summary === null || loaded === null) return null;
    const result = { key, accepted: summary.accepted, ...loaded, body: NO_BYTES };
    if (loaded.record.kind === 'tombstone' || loaded.record.body.size === 0) return result;
    const { bodyId, size, where } = loaded.record.body;
    const stored = where === 'inline' ? await store.bodies.readBody(key, bodyId, 0, size) : null;
    return stored === null ? null : { ...result, body: stored.bytes };
  }

  /** A lost record is copied as a placeholder. Failing would block every refresh, and omitting it would delete it. */
  async #load(key: ObjectKey, summary: RegisterSummary): Promise<LoadedRecord | null> {
    const { store, lostItems } = this.#deps;
    const lost = lostItems.get(key);
    if (lost === null) return await store.registers.load(key, summary);
    // The registry lags behind a repair or an overwrite.
    const loaded = await store.registers.load(key, summary).catch(() => null);
    if (loaded !== null && (loaded.record.kind !== 'object' || isBodyStored(store.bodies, key, loaded.record.body)))
      return loaded;
    const record = await describeCorruptRecord(store.bodyRepair, key, summary);
    if (record.kind !== 'object') return { name: lost.name, record };
    const body = record.body.digest === UNKNOWN_DIGEST ? describeEmptyBody(record.version) : record.body;
    return { name: lost.name, record: toLostRecord({ ...record, body }) };
  }

  #getWatermark({ keyBits }: Layout): Ballot {
    return this.#deps.store.registers.getRangeWatermark(getSystemRange(keyBits));
  }
}

export function createRestorePendingError(): DhtError {
  return new DhtError('DHT_ERR_NOT_READY', 'the system records are being restored after a recovery');
}
