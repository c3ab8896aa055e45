/**
 * Merges the volume snapshots of all members into this node's registers: each gets the record with the highest accepted
 * ballot on any member. That record is the one chosen before the first snapshot, or a successor of it.
 *
 * No Paxos round runs meanwhile, and the restore layout fences all earlier ones, so promises are ignored. A register
 * only moves to a higher ballot, so the members can merge concurrently, and can start over after a crash.
 *
 * The result is not a consistent cut across registers. Wherever snapshots disagree, a salvage row tells the object
 * model to reconcile the partition, and keeps a head that is about to be replaced. Source: protocol#snapshot-restore.
 */
import { hash } from 'node:crypto';
import pMap from 'p-map';
import {
  compareBallots,
  equalBallots,
  getBallotWallMs,
  isZeroBallot,
  ZERO_BALLOT,
} from '../../common/domain/ballot.ts';
import type { Ballot } from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { objectKey } from '../../common/domain/hasher.ts';
import { deriveLinkId, type BodyId, type NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember, RecoveryRecord } from '../../common/domain/layout.ts';
import { isCorruptCopy } from '../../common/domain/lost-record.ts';
import { findPartitionKey } from '../../common/domain/partition.ts';
import { isReservedName } from '../../common/domain/reserved-name.ts';
import { formatSalvageName, mayFollowFirstSnapshot, SALVAGE_PREFIX } from '../../common/domain/restore.ts';
import type { ObjectKey, TokenRange } from '../../common/domain/ring-position.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { PageReply, TransferredRecord } from '../../rpc/protocol/message.ts';
import { getAllReplicaSets } from '../../cluster/ring/placement.ts';
import { isBodyStored, type RegisterStore } from '../../storage/register-store.ts';
import type { BodyDownloads } from '../bodies/download.ts';
import { findLastCoveredKey, type RangeSyncOptions } from './range-sync.ts';
import { splitWrappingRange } from './split-wrapping-range.ts';

export interface SnapshotMergeDeps {
  readonly self: NodeId;
  readonly layout: Layout;
  readonly restore: RecoveryRecord;
  /** Whether to read the local records that are up to date, and to replace the corrupt ones. */
  readonly verifiesRecords: boolean;
  readonly store: RegisterStore;
  readonly caller: PeerCaller;
  readonly downloads: Pick<BodyDownloads, 'download'>;
  readonly random: Random;
  readonly log: Log;
  readonly onProgress: (rangesDone: number, rangesTotal: number) => void;
}

/** A record that is newer than the local one, and the members that have it. */
interface Candidate {
  readonly key: ObjectKey;
  readonly accepted: Ballot;
  readonly holders: LayoutMember[];
}

interface FetchedRecord extends TransferredRecord {
  readonly bytes: Buffer;
}

const KEY_CONCURRENCY = 16;
const COPY_ATTEMPTS = 3;
const EMPTY_SHA256 = hash('sha256', '', 'hex');

export class SnapshotMerge {
  readonly #deps: SnapshotMergeDeps;
  readonly #options: RangeSyncOptions;

  constructor(deps: SnapshotMergeDeps, options: RangeSyncOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /**
   * Resolves once the merged records are durable. All members must have adopted the restore layout.
   *
   * @throws DhtError if a member does not reply or the store rejects a write. The caller should retry.
   */
  async run(): Promise<void> {
    const { layout, self, store, onProgress } = this.#deps;
    const ranges = getAllReplicaSets(layout);
    for (const [i, { from, end, old }] of ranges.entries()) {
      onProgress(i, ranges.length);
      for (const range of splitWrappingRange({ from, to: end }, layout.keyBits))
        if (old.includes(self) || store.scan(range, null, 1).entries.length > 0) await this.#mergeRange(range, old);
    }
    await store.waitForFlush();
  }

  async #mergeRange(range: TokenRange, replicas: readonly NodeId[]): Promise<void> {
    const sources = this.#deps.layout.members.filter(({ nodeId }) => nodeId !== this.#deps.self);
    let after: ObjectKey | null = null;
    do {
      const pages = await Promise.all(sources.map((source) => this.#fetchPage(source, range, after)));
      const end = findLastCoveredKey(pages);
      const newest = new Map<ObjectKey, Candidate>();
      for (const [i, source] of sources.entries()) {
        for (const { key, accepted } of pages[i]?.entries ?? []) {
          const order = compareBallots(accepted, newest.get(key)?.accepted ?? ZERO_BALLOT);
          if (order > 0) newest.set(key, { key, accepted, holders: [source] });
          else if (order === 0) newest.get(key)?.holders.push(source);
        }
      }
      const covered = [...newest.values()].filter(({ key }) => end === null || key <= end);
      const isReplica = replicas.includes(this.#deps.self);
      const merge = async (candidate: Candidate): Promise<void> => {
        if (this.#isWanted(candidate, replicas) || (isReplica && (await this.#isCorruptCopy(candidate))))
          await this.#mergeKey(candidate, range, isReplica);
      };
      // A retry must not overlap with copies that are still in flight.
      const errors = await pMap(covered, (c) => merge(c).catch((e: unknown) => e as Error), {
        concurrency: KEY_CONCURRENCY,
      });
      for (const error of errors) if (error !== undefined) throw error;
      after = end;
    } while (after !== null);
  }

  #isWanted({ key, accepted, holders }: Candidate, replicas: readonly NodeId[]): boolean {
    const { store, self } = this.#deps;
    const local = store.getSummary(key)?.accepted ?? ZERO_BALLOT;
    if (!isZeroBallot(local)) return compareBallots(accepted, local) > 0;
    // A previous replica misses deletes, whose tombstones may since have been purged (R12).
    const isOnReplica = holders.some(({ nodeId }) => replicas.includes(nodeId));
    return replicas.includes(self) && (isOnReplica || compareBallots(accepted, store.watermark(key)) > 0);
  }

  /** No write-back runs during the merge. A copy with the same ballot is identical. */
  async #isCorruptCopy({ key, accepted }: Candidate): Promise<boolean> {
    const { store, verifiesRecords } = this.#deps;
    const summary = store.getSummary(key);
    if (!verifiesRecords || summary === null || !equalBallots(summary.accepted, accepted)) return false;
    return (await store.load(key, summary).catch(() => null)) === null;
  }

  /** A previous replica only salvages its head. Cleanup deletes its records later. */
  async #mergeKey({ key, holders }: Candidate, range: TokenRange, isReplica: boolean): Promise<void> {
    const { store, log } = this.#deps;
    for (let attempt = 0; attempt < COPY_ATTEMPTS; attempt++) {
      for (const holder of holders) {
        const fetched = await this.#fetchRecord(holder, key);
        if (fetched === null) continue;
        if (isReplica && !(await this.#storeBody(fetched, holder))) {
          // Only corruption justifies giving up, so throw if the holder is down or this volume is full.
          await this.#fetchPage(holder, range, null);
          const rejection = store.checkCapacity(key, 'replica');
          if (rejection !== null) throw rejection;
          continue;
        }
        await this.#salvage(fetched);
        if (isReplica) await store.accept(key, fetched.name, fetched.ballot, fetched.record);
        return;
      }
    }
    log.error('The newest record of a register is corrupt in every snapshot that has it; run dht fsck', { key });
  }

  async #storeBody({ key, name, record, bytes }: FetchedRecord, holder: LayoutMember): Promise<boolean> {
    const { store, downloads } = this.#deps;
    if (record.kind !== 'object' || isBodyStored(store, key, record.body)) return true;
    const { body } = record;
    if (body.where === 'file')
      return (
        (await downloads.download({ key, name, body, holders: [holder.nodeId], isBackground: false })) === 'stored'
      );
    if (hash('sha256', bytes, 'hex') !== body.sha256) return false;
    await store.stage(key, body.bodyId, bytes);
    return true;
  }

  /** Must be durable before the winner replaces the local record. */
  async #salvage({ key, name, ballot, record: winner }: FetchedRecord): Promise<void> {
    const { store, restore, random } = this.#deps;
    const partitionKey = isReservedName(name) ? findPartitionKey(name) : name;
    if (partitionKey === null || name.startsWith(SALVAGE_PREFIX)) return;
    if (!mayFollowFirstSnapshot(getBallotWallMs(ballot), restore)) return;
    const summary = store.getSummary(key);
    if (partitionKey === name && summary?.kind === 'object' && !equalBallots(summary.version, winner.version)) {
      const loser = (await store.load(key, summary).catch(() => null))?.record;
      if (loser?.kind === 'object' && (await this.#salvageHead(key, name, loser))) return;
    }
    const bodyId = random.hex(16) as BodyId;
    await this.#storeSalvageRow(formatSalvageName(partitionKey, ''), {
      kind: 'object',
      version: ballot,
      ops: [],
      historyWatermark: ZERO_BALLOT,
      body: { bodyId, size: 0, sha256: EMPTY_SHA256, where: 'inline', chunkCrcs: [] },
      contentType: '',
      meta: [],
      createdMs: 0,
    });
  }

  /** Returns false if the head's body is unreadable. */
  async #salvageHead(key: ObjectKey, name: string, head: LiveRecord): Promise<boolean> {
    const { store, random, layout } = this.#deps;
    const { body, version } = head;
    const rowName = formatSalvageName(name, `${version.epoch.toString(16)}-${version.hlc.toString(16)}`);
    const rowKey = objectKey(rowName, layout.keyBits);
    const bodyId = deriveLinkId(body.bodyId, random.hex(16));
    if (body.where === 'file') {
      if ((await store.linkBody(rowKey, key, body.bodyId, bodyId)) !== 'stored') return false;
    } else if (body.size > 0) {
      const stored = await store.readBody(key, body.bodyId, 0, body.size);
      if (stored === null) return false;
      await store.stage(rowKey, bodyId, Buffer.from(stored.bytes));
    }
    await this.#storeSalvageRow(rowName, { ...head, body: { ...body, bodyId }, hasWork: false, isHidden: false });
    return true;
  }

  /** The ballot is unique to this node and row, because no layout ever had its epoch. */
  async #storeSalvageRow(name: string, record: LiveRecord): Promise<void> {
    const { store, layout, restore, self } = this.#deps;
    const key = objectKey(name, layout.keyBits);
    const ballot = { epoch: restore.epoch - 1, hlc: record.version.hlc, nodeId: self };
    const existing = store.getSummary(key)?.accepted ?? ZERO_BALLOT;
    await (existing.epoch < ballot.epoch ? store.accept(key, name, ballot, record) : store.whenDurable(key));
  }

  async #fetchPage(source: LayoutMember, { from, to }: TokenRange, after: ObjectKey | null): Promise<PageReply> {
    const { pageEntriesMax: limit, callTimeoutMs } = this.#options;
    const request = { kind: 'page', epoch: this.#deps.layout.epoch, from, to, after, limit } as const;
    const outcome = await this.#deps.caller.call<'page'>(source, request, callTimeoutMs);
    if (outcome.kind === 'reply' && outcome.reply.kind === 'page-reply') return outcome.reply;
    throw createNoReplyError(source);
  }

  /** Returns null if the source's record is corrupt. */
  async #fetchRecord(source: LayoutMember, key: ObjectKey): Promise<FetchedRecord | null> {
    const request = { kind: 'records', epoch: this.#deps.layout.epoch, keys: [key] } as const;
    const outcome = await this.#deps.caller.call<'records'>(source, request, this.#options.callTimeoutMs);
    const reply = outcome.kind === 'reply' ? outcome.reply : null;
    if (reply?.kind === 'fault' && reply.code === 'DHT_ERR_DATA_DAMAGED') return null;
    if (reply?.kind !== 'records-reply') throw createNoReplyError(source);
    const [record] = reply.records;
    return record === undefined || isCorruptCopy(record.record)
      ? null
      : { ...record, bytes: reply.body ?? Buffer.alloc(0) };
  }
}

function createNoReplyError({ name }: LayoutMember): DhtError {
  return new DhtError('DHT_ERR_NO_QUORUM', `${name} did not reply`);
}
