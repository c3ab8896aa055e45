/**
 * Merges the volume snapshots of all members into this node's registers: each gets the record with the highest accepted
 * ballot on any member. That record is the one chosen before the first snapshot, or a successor of it.
 *
 * No Paxos round runs meanwhile, and the restore layout fences all earlier ones, so promises are ignored. A register
 * only moves to a higher ballot, so the members can merge concurrently, and can start over after a crash.
 *
 * A coded record needs k shards on the snapshots. If a recent one has fewer, the register is rolled back to the highest
 * accepted or pinned record that is readable, or removed (snapshot-shards.ts). No pin that this needs is released
 * meanwhile, so all members decide alike.
 *
 * The result is not a consistent cut across registers. Wherever snapshots disagree, a salvage row tells the object
 * model to reconcile the partition, and keeps a head that is about to be replaced. Source: protocol#snapshot-restore.
 */
import { hash } from 'node:crypto';
import pMap from 'p-map';
import { EMPTY_SHA256 } from '../../common/domain/bodies/digests.ts';
import {
  compareBallots,
  equalBallots,
  getBallotWallMs,
  isZeroBallot,
  ZERO_BALLOT,
} from '../../common/domain/registers/ballot.ts';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import { deriveLinkId, type BodyId, type NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember, RecoveryRecord } from '../../common/domain/cluster/layout.ts';
import { isCorruptCopy, isLostRecord } from '../../common/domain/registers/lost-record.ts';
import { findPartitionKey, PARTITION_KEY_END } from '../../common/domain/registers/partition.ts';
import { isReservedName } from '../../common/domain/registers/reserved-name.ts';
import {
  findHeadDependencies,
  formatSalvageName,
  getMergeEpoch,
  holdsVersionWithId,
  mayFollowFirstSnapshot,
  SALVAGE_PREFIX,
  SALVAGED_ROW_TAG,
  VERSION_PREFIX,
} from '../../common/domain/cluster/restore.ts';
import type { ObjectKey, TokenRange } from '../../common/domain/cluster/ring-position.ts';
import type { LiveRecord, ObjectRecord, RecordBody } from '../../common/domain/registers/stored-object.ts';
import { matchesDigest } from '../../common/encoding/body-digest.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { getReply, type PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { PageReply, TransferredRecord } from '../../rpc/protocol/message.ts';
import { findReplicasOf, getAllReplicaSets } from '../../cluster/ring/placement.ts';
import { isBodyStored, type Store } from '../../storage/io/store.ts';
import { readWithRetry } from '../../storage/io/unreadable.ts';
import type { BodyDownloadResult, BodyDownloads, BodyDownloadTask } from '../bodies/repair/download.ts';
import { isNoOpVersion } from '../register/proposal.ts';
import { findLastCoveredKey, type RangeSyncOptions } from './range-sync.ts';
import { assessLoss, canRollBack, type RegisterHistory, type UnreadableRecord } from './snapshot-shards.ts';
import { splitWrappingRange } from './split-wrapping-range.ts';

export interface SnapshotMergeDeps {
  readonly self: NodeId;
  readonly layout: Layout;
  readonly restore: RecoveryRecord;
  /** The number of members without a snapshot. */
  readonly missingCount: number;
  /** Only the first pass replaces corrupt records and rolls registers back, so that the second one converges. */
  readonly isFirstPass: boolean;
  readonly store: Store;
  readonly caller: PeerCaller;
  readonly downloads: Pick<BodyDownloads, 'download'>;
  readonly random: Random;
  readonly log: Log;
  readonly onProgress: (detail: string) => void;
}

/** Selects a member's accepted record or, with `below`, its newest accepted or pinned one below that ballot. */
interface RecordQuery {
  readonly key: ObjectKey;
  readonly below?: Ballot;
}

/** A record, and the members that have it. */
interface Candidate extends RecordQuery {
  readonly accepted: Ballot;
  readonly holders: LayoutMember[];
  /** The replicas that have any record below `below`. */
  readonly witnesses?: readonly NodeId[];
}

interface Winner extends Pick<TransferredRecord, 'key' | 'name' | 'ballot'> {
  readonly record: ObjectRecord | null;
}

interface FetchedRecord extends TransferredRecord {
  readonly bytes: Buffer;
}

type FetchResult = FetchedRecord | 'corrupt' | 'absent';

/** The record that replaces unreadable ones, or null if none precedes them. */
interface Rollback {
  readonly name: string;
  readonly fallback: Candidate | null;
}

const KEY_CONCURRENCY = 16;
const COPY_ATTEMPTS = 3;

export class SnapshotMerge {
  readonly #deps: SnapshotMergeDeps;
  readonly #options: RangeSyncOptions;
  #registerCount = 0;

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
      const report = (): void => onProgress(`${i} of ${ranges.length} token ranges, ${this.#registerCount} records`);
      report();
      for (const range of splitWrappingRange({ from, to: end }, layout.keyBits))
        if (old.includes(self) || (await store.scanner.scan(range, null, 1)).entries.length > 0)
          await this.#mergeRange(range, old, report);
    }
    await store.registers.waitForFlush();
  }

  async #mergeRange(range: TokenRange, replicas: readonly NodeId[], report: () => void): Promise<void> {
    const { store } = this.#deps;
    // A register that only this node has may still have to be rolled back, or have pinned records.
    const sources = this.#deps.layout.members;
    let after: ObjectKey | null = null;
    do {
      const pages = await Promise.all(sources.map((source) => this.#fetchPage(source, range, after)));
      const end = findLastCoveredKey(pages);
      const lists = pages.map(({ entries }) => entries);
      const covered = [...findNewest(sources, lists).values()].filter(({ key }) => end === null || key <= end);
      // A retry must not overlap with copies that are still in flight.
      const errors = await pMap(
        covered,
        (newest) =>
          store.registers
            .hold(newest.key, () => this.#mergeRegister(newest, range, replicas))
            .catch((e: unknown) => e as Error),
        { concurrency: KEY_CONCURRENCY },
      );
      for (const error of errors) if (error !== undefined) throw error;
      after = end;
      this.#registerCount += covered.length;
      report();
    } while (after !== null);
  }

  async #mergeRegister(newest: Candidate, range: TokenRange, replicas: readonly NodeId[]): Promise<void> {
    const { self, store } = this.#deps;
    const { key } = newest;
    const isReplica = replicas.includes(self);
    const rollback = this.#mayNeedRollback(newest, replicas) ? await this.#findRollback(newest, replicas) : null;
    const accepted = store.registers.getSummary(key)?.accepted ?? ZERO_BALLOT;
    if (rollback === null) {
      if (this.#isWanted(newest, replicas) || (isReplica && (await this.#isDamagedCopy(newest))))
        await this.#mergeKey(newest, range, isReplica);
    } else if (rollback.fallback !== null) await this.#mergeKey(rollback.fallback, range, isReplica, true);
    else if (!isZeroBallot(accepted)) {
      // A tombstone would tell the reconciliation that a version was deleted, although a salvaged head may have it.
      await this.#salvage({ key, name: rollback.name, ballot: newest.accepted, record: null });
      await store.registers.dropRegisters([{ key, accepted }]);
    }
    await this.#salvageHistory(key, replicas);
  }

  #mayNeedRollback({ key, accepted, holders }: Candidate, replicas: readonly NodeId[]): boolean {
    const { layout, isFirstPass, restore, self, store } = this.#deps;
    if (layout.code === undefined || !isFirstPass || this.#isFromMerge(accepted)) return false;
    if (!replicas.includes(self) && isZeroBallot(store.registers.getSummary(key)?.accepted ?? ZERO_BALLOT))
      return false;
    const isUnanimous = countReplicas(holders, replicas) === replicas.length;
    return !isUnanimous && mayFollowFirstSnapshot(getBallotWallMs(accepted), restore);
  }

  /** Returns null if the newest record stays, because it is readable or must be reported as lost. */
  async #findRollback(newest: Candidate, replicas: readonly NodeId[]): Promise<Rollback | null> {
    const unreadable: UnreadableRecord[] = [];
    const toReplicaIds = (members: readonly LayoutMember[]): NodeId[] =>
      members.map(({ nodeId }) => nodeId).filter((nodeId) => replicas.includes(nodeId));
    let name = '';
    let candidate: Candidate | null = newest;
    for (; candidate !== null; candidate = await this.#findPredecessor(candidate, replicas)) {
      const fetched = await this.#fetchCandidate(candidate);
      if (fetched === 'corrupt') return null;
      // Its holder has already removed it.
      if (fetched === 'absent') continue;
      const { key, record, ballot } = fetched;
      ({ name } = fetched);
      if (this.#isFromMerge(ballot)) return { name, fallback: candidate };
      if (record.kind !== 'object' || (await this.#hasEnoughShards(key, record.body))) {
        const history = { unreadable, fallback: record, witnesses: candidate.witnesses ?? [] };
        return unreadable.length > 0 && this.#decideRollback(name, history) ? { name, fallback: candidate } : null;
      }
      unreadable.push({ record, holders: toReplicaIds(candidate.holders) });
    }
    const history = { unreadable, fallback: null, witnesses: [] };
    return unreadable.length === 0 || this.#decideRollback(name, history) ? { name, fallback: null } : null;
  }

  /** Asks only the replicas, because the record of a previous one may have been deleted long ago (R12). */
  async #findPredecessor({ key, accepted: below }: Candidate, replicas: readonly NodeId[]): Promise<Candidate | null> {
    const members = this.#deps.layout.members.filter(({ nodeId }) => replicas.includes(nodeId));
    const records = await Promise.all(members.map((member) => this.#requestRecord(member, { key, below })));
    const entries = records.map((found) => (typeof found === 'string' ? [] : [{ key, accepted: found.ballot }]));
    const newest = findNewest(members, entries).get(key);
    const witnesses = members.filter((_, i) => entries[i]?.length === 1).map(({ nodeId }) => nodeId);
    return newest === undefined ? null : { ...newest, below, witnesses };
  }

  /** Every member logs its decision, because those that come later see only the outcome. */
  #decideRollback(name: string, history: Omit<RegisterHistory, 'missingCount' | 'replicaCount'>): boolean {
    const { layout, restore, missingCount, log } = this.#deps;
    const { unreadable, fallback } = history;
    const replicaCount = Math.min(layout.replicas, layout.members.length + missingCount);
    const loss = assessLoss({ ...history, missingCount, replicaCount });
    if (loss === 'certain' || !unreadable.every(({ record }) => canRollBack(record, fallback, restore))) return false;
    if (loss === 'none') log.warn('Rolled back a write of which the snapshots have too few shards', { name });
    else log.error('Rolled back a write that may have been acknowledged before the backup', { name });
    return true;
  }

  /** Whether the ballot is that of a rollback or a salvage row. */
  #isFromMerge({ epoch }: Ballot): boolean {
    return epoch === this.#mergeEpoch;
  }

  get #mergeEpoch(): number {
    return getMergeEpoch(this.#deps.restore);
  }

  #isRecent(ballot: Ballot): boolean {
    return this.#isFromMerge(ballot) || mayFollowFirstSnapshot(getBallotWallMs(ballot), this.#deps.restore);
  }

  #isWanted({ key, accepted, holders }: Candidate, replicas: readonly NodeId[]): boolean {
    const { store, self } = this.#deps;
    const local = store.registers.getSummary(key)?.accepted ?? ZERO_BALLOT;
    if (!isZeroBallot(local)) return compareBallots(accepted, local) > 0;
    // A previous replica misses deletes, whose tombstones may since have been purged (R12).
    const isOnReplica = countReplicas(holders, replicas) > 0;
    return replicas.includes(self) && (isOnReplica || compareBallots(accepted, store.registers.watermark(key)) > 0);
  }

  /** No write-back runs during the merge. A copy with the same ballot is identical. */
  async #isDamagedCopy({ key, accepted }: Candidate): Promise<boolean> {
    const { store, isFirstPass } = this.#deps;
    const summary = store.registers.getSummary(key);
    if (!isFirstPass || summary === null || !equalBallots(summary.accepted, accepted)) return false;
    if (summary.dataShards > 1 && summary.bodyId !== null) await store.bodies.confirmBody(key, summary.bodyId);
    // This node may have had another slot.
    if (summary.dataShards > 1 && summary.bodyId !== null && !store.bodies.hasBody(key, summary.bodyId)) return true;
    return (await store.registers.load(key, summary).catch(() => null)) === null;
  }

  /**
   * A previous replica only salvages its head. Cleanup deletes its records later.
   *
   * @param isRollback - Raises the ballot above all those of the snapshots, to the same one on every member.
   */
  async #mergeKey(candidate: Candidate, range: TokenRange, isReplica: boolean, isRollback = false): Promise<void> {
    const { log } = this.#deps;
    const { key, holders } = candidate;
    for (let attempt = 0; attempt < COPY_ATTEMPTS; attempt++) {
      for (const holder of holders) {
        const fetched = await this.#fetchRecord(holder, candidate);
        if (typeof fetched === 'string') continue;
        if (isReplica && !(await this.#storeBody(fetched, holder))) {
          // Only corruption justifies giving up, so throw if the holder is down.
          await this.#fetchPage(holder, range, null);
          continue;
        }
        const ballot = isRollback ? { ...fetched.ballot, epoch: this.#mergeEpoch } : fetched.ballot;
        await this.#salvage({ ...fetched, ballot });
        if (isReplica) await this.#accept({ ...fetched, ballot });
        return;
      }
    }
    log.error('The newest record of a register is corrupt in every snapshot that has it; run dht fsck', { key });
  }

  /**
   * An outdated snapshot can have millions of replaced shards. Nothing is rolled back past a record that predates the
   * backup, so beyond the limit its predecessor is left to the body sweeper, which also waits for the restore (C9).
   */
  async #accept({ key, name, ballot, record }: FetchedRecord): Promise<void> {
    const { store } = this.#deps;
    const replacedId = store.registers.getSummary(key)?.bodyId ?? null;
    await store.registers.accept(key, name, ballot, record);
    if (replacedId === null || this.#isRecent(ballot) || store.totals().pinnedShards <= store.pins.pinsMax) return;
    // A placeholder may not know which body its record references.
    if (!isLostRecord(record)) await store.pins.releasePin(key, replacedId, 'retain');
  }

  /** Returns whether the record may be accepted. */
  async #storeBody({ key, name, record, bytes }: FetchedRecord, holder: LayoutMember): Promise<boolean> {
    const { store } = this.#deps;
    if (record.kind === 'object') await store.bodies.confirmBody(key, record.body.bodyId);
    if (record.kind !== 'object' || isBodyStored(store.bodies, key, record.body)) return true;
    const { body } = record;
    if (body.dataShards !== undefined) {
      // The record stays even so, because an older value must not hide the loss.
      if (!(await this.#rebuildShard(key, name, body)))
        this.#deps.log.error('The snapshots have too few intact shards of an object; run dht fsck', { name });
      return true;
    }
    if (body.where === 'file')
      return (await this.#download({ key, name, body, holders: [holder.nodeId] })) === 'stored';
    if (!matchesDigest(bytes, body.digest)) return false;
    await store.bodies.stage(key, body.bodyId, bytes);
    return true;
  }

  /** Returns false if the body is unreadable. @throws DhtError if a member is down or this volume is full. */
  async #rebuildShard(key: ObjectKey, name: string, body: RecordBody): Promise<boolean> {
    for (let attempt = 0; await this.#hasEnoughShards(key, body); attempt++) {
      if (attempt === COPY_ATTEMPTS) break;
      const result = await this.#download({ key, name, body, holders: [] });
      if (result !== 'unavailable') return result === 'stored';
    }
    return false;
  }

  /** @throws DhtError if the file cannot be written, which says nothing about the snapshots. */
  async #download(task: Omit<BodyDownloadTask, 'isBackground'>): Promise<BodyDownloadResult> {
    const result = await this.#deps.downloads.download({ ...task, isBackground: false });
    if (result === 'failed') throw new DhtError('DHT_ERR_NOT_READY', 'cannot write a body file; is the volume full?');
    return result;
  }

  /** Counts accepted, pinned, staged and displaced shards on all members. True for a body that is not coded. */
  async #hasEnoughShards(key: ObjectKey, { bodyId, size, digest, dataShards }: RecordBody): Promise<boolean> {
    if (dataShards === undefined) return true;
    const { caller, layout } = this.#deps;
    const request = { kind: 'restore-shard', key, bodyId, size, digest, dataShards } as const;
    const findShard = async (member: LayoutMember): Promise<number[]> => {
      const outcome = await caller.call<'restore-shard'>(member, request, this.#options.callTimeoutMs);
      if (outcome.kind !== 'reply') throw createNoReplyError(member);
      const { reply } = outcome;
      if (reply.kind === 'fault') throw new DhtError(reply.code, `${member.name}: ${reply.detail}`);
      return [...(reply.shard === null ? [] : [reply.shard.index]), ...reply.displaced];
    };
    return new Set((await Promise.all(layout.members.map(findShard))).flat()).size >= dataShards;
  }

  /** Must be durable before the winner replaces the local record. Without a winner, the register is removed. */
  async #salvage({ key, name, ballot, record: winner }: Winner): Promise<void> {
    const { store } = this.#deps;
    const partitionKey = isReservedName(name) ? findPartitionKey(name) : name;
    if (partitionKey === null || name.startsWith(SALVAGE_PREFIX)) return;
    if (!this.#isRecent(ballot)) return;
    const summary = store.registers.getSummary(key);
    if (summary !== null && !equalBallots(summary.version, winner?.version ?? ZERO_BALLOT)) {
      const loser = isHistory(name, winner)
        ? (await store.registers.load(key, summary).catch(() => null))?.record
        : null;
      if (loser && (await this.#salvageRecord(key, name, loser))) return;
    }
    await this.#storeEmptyRow(formatSalvageName(partitionKey, ''), ballot);
  }

  /** Salvages the pinned records, newest first, as far back as the reconciliation may undo writes to the key. */
  async #salvageHistory(key: ObjectKey, replicas: readonly NodeId[]): Promise<void> {
    const { store, layout, isFirstPass } = this.#deps;
    const merged = isFirstPass ? store.registers.getSummary(key) : null;
    if (merged === null || !this.#isRecent(merged.accepted)) return;
    let pinned = await store.pins.loadPinnedRecord(key, merged.accepted);
    if (pinned !== null && !isReservedName(pinned.name)) {
      const head = await store.registers.load(key, merged).catch(() => null);
      if (head !== null && findHeadDependencies(head.record) === 'none') return;
    }
    for (let below = merged.accepted; pinned?.record && isHistory(pinned.name, merged);) {
      const { name, record, ballot } = pinned;
      // Only an explicit deletion removes such a row, and no restore undoes that.
      if (isReservedName(name) && holdsVersionWithId(record)) return;
      const row = await store.registers.readSummary(
        objectKey(formatSalvageRowName(name, record.version), layout.keyBits),
      );
      const isSalvaged =
        !equalBallots(record.version, merged.version) &&
        (this.#isFromMerge(row?.accepted ?? ZERO_BALLOT) || (await this.#salvageRecord(key, name, record)));
      if (isSalvaged && !isReservedName(name) && (await this.#endsHistory({ key, below }, ballot, record, replicas)))
        return;
      below = ballot;
      pinned = await store.pins.loadPinnedRecord(key, below);
    }
  }

  /**
   * Whether the reconciliation needs no head before a pinned one that is readable. A snapshot that has it was taken
   * after the rows of its noncurrent versions were written. That is not so for the merged head, which members copy.
   */
  async #endsHistory(
    { key, below }: Required<RecordQuery>,
    ballot: Ballot,
    head: ObjectRecord,
    replicas: readonly NodeId[],
  ): Promise<boolean> {
    const { layout, missingCount } = this.#deps;
    const dependencies = findHeadDependencies(head);
    // The parts of a multipart object can be on any member.
    if (missingCount > 0 || (dependencies === 'any' && layout.members.length > replicas.length)) return false;
    const found = await this.#findPredecessor({ key, accepted: below, holders: [] }, replicas);
    return found?.holders.length === replicas.length && equalBallots(found.accepted, ballot);
  }

  /** The tombstone of a head becomes a head without versions. Returns false if it has stored no row. */
  async #salvageRecord(key: ObjectKey, name: string, record: ObjectRecord): Promise<boolean> {
    if (isNoOpVersion(record.version) || isLostRecord(record)) return false;
    if (record.kind === 'object') return await this.#salvageHead(key, name, record);
    if (isReservedName(name)) return false;
    await this.#storeEmptyRow(formatSalvageRowName(name, record.version), record.version);
    return true;
  }

  async #storeEmptyRow(name: string, version: Ballot): Promise<void> {
    const bodyId = this.#deps.random.hex(16) as BodyId;
    await this.#storeSalvageRow(name, {
      kind: 'object',
      version,
      ops: [],
      historyWatermark: ZERO_BALLOT,
      body: { bodyId, size: 0, digest: EMPTY_SHA256, where: 'inline', chunkCrcs: [] },
      contentType: '',
      meta: [],
      createdMs: 0,
    });
  }

  /** Also takes a version row. Returns false if the body is unreadable. */
  async #salvageHead(key: ObjectKey, name: string, head: LiveRecord): Promise<boolean> {
    const { store, random, layout } = this.#deps;
    const { body, version } = head;
    const rowName = formatSalvageRowName(name, version);
    const rowKey = objectKey(rowName, layout.keyBits);
    // The shards of all members must form one body.
    const suffix = body.dataShards === undefined ? random.hex(16) : hash('sha256', `${layout.epoch} ${rowName}`);
    const bodyId = deriveLinkId(body.bodyId, suffix);
    if (body.dataShards !== undefined) {
      if (!(await this.#salvageShard(key, body, rowName, bodyId))) return false;
    } else if (body.where === 'file') {
      if ((await store.bodies.linkBody(rowKey, key, body.bodyId, bodyId)) !== 'stored') return false;
    } else if (body.size > 0) {
      const stored = await readWithRetry(() => store.bodies.readBody(key, body.bodyId, 0, body.size));
      if (stored === null) return false;
      await store.bodies.stage(rowKey, bodyId, Buffer.from(stored.bytes));
    }
    await this.#storeSalvageRow(rowName, { ...head, body: { ...body, bodyId }, hasWork: false, isHidden: false });
    return true;
  }

  /** Returns false if the body is unreadable. */
  async #salvageShard(key: ObjectKey, body: RecordBody, rowName: string, bodyId: BodyId): Promise<boolean> {
    const { store, layout, self } = this.#deps;
    const rowKey = objectKey(rowName, layout.keyBits);
    if (findReplicasOf(layout, rowKey).all.includes(self))
      return await this.#rebuildShard(rowKey, rowName, { ...body, bodyId });
    // `restore-shard` links only the shard of a node's slot, and a previous replica has none.
    await store.bodies.linkBody(rowKey, key, body.bodyId, bodyId);
    return await this.#hasEnoughShards(rowKey, { ...body, bodyId });
  }

  /** The ballot is unique to this node and row. */
  async #storeSalvageRow(name: string, record: LiveRecord): Promise<void> {
    const { store, layout, self } = this.#deps;
    const key = objectKey(name, layout.keyBits);
    const ballot = { epoch: this.#mergeEpoch, hlc: record.version.hlc, nodeId: self };
    await store.registers.hold(key, async () => {
      const existing = store.registers.getSummary(key)?.accepted ?? ZERO_BALLOT;
      await (existing.epoch < ballot.epoch
        ? store.registers.accept(key, name, ballot, record)
        : store.registers.whenDurable(key));
    });
  }

  async #fetchPage(source: LayoutMember, { from, to }: TokenRange, after: ObjectKey | null): Promise<PageReply> {
    const { pageEntriesMax: limit, callTimeoutMs } = this.#options;
    const request = { kind: 'page', epoch: this.#deps.layout.epoch, from, to, after, limit } as const;
    const outcome = await this.#deps.caller.call<'page'>(source, request, callTimeoutMs);
    if (outcome.kind === 'reply' && outcome.reply.kind === 'page-reply') return outcome.reply;
    throw createNoReplyError(source);
  }

  async #fetchCandidate(candidate: Candidate): Promise<FetchResult> {
    for (const holder of candidate.holders) {
      const fetched = await this.#fetchRecord(holder, candidate);
      if (fetched !== 'corrupt') return fetched;
    }
    return 'corrupt';
  }

  async #fetchRecord(source: LayoutMember, query: RecordQuery): Promise<FetchResult> {
    const fetched = await this.#requestRecord(source, query);
    return typeof fetched !== 'string' && isCorruptCopy(fetched.record) ? 'corrupt' : fetched;
  }

  /** The result may be the placeholder of a corrupt record. */
  async #requestRecord(source: LayoutMember, { key, below }: RecordQuery): Promise<FetchResult> {
    const { caller, layout } = this.#deps;
    const { epoch } = layout;
    const request =
      below === undefined
        ? ({ kind: 'records', epoch, keys: [key] } as const)
        : ({ kind: 'restore-record', epoch, key, below } as const);
    const outcome = await caller.call<'records' | 'restore-record'>(source, request, this.#options.callTimeoutMs);
    const reply = getReply(outcome);
    if (reply?.kind === 'fault' && reply.code === 'DHT_ERR_DATA_DAMAGED') return 'corrupt';
    if (reply?.kind !== 'records-reply') throw createNoReplyError(source);
    const [record] = reply.records;
    return record === undefined ? 'absent' : { ...record, bytes: reply.body ?? Buffer.alloc(0) };
  }
}

/** Returns the record with the highest ballot of each key. `lists` has the entries of each source. */
function findNewest(
  sources: readonly LayoutMember[],
  lists: readonly (readonly Pick<Candidate, 'key' | 'accepted'>[])[],
): Map<ObjectKey, Candidate> {
  const byKey = new Map<ObjectKey, Candidate>();
  for (const [i, source] of sources.entries()) {
    for (const { key, accepted } of lists[i] ?? []) {
      const newest = byKey.get(key);
      const order = compareBallots(accepted, newest?.accepted ?? ZERO_BALLOT);
      if (order > 0) byKey.set(key, { key, accepted, holders: [source] });
      else if (order === 0) newest?.holders.push(source);
    }
  }
  return byKey;
}

/** Whether the reconciliation needs the register's earlier records: a head, or a deleted version. */
function isHistory(name: string, merged: { readonly kind: string } | null): boolean {
  return merged?.kind === 'tombstone' ? name.startsWith(VERSION_PREFIX) : !isReservedName(name);
}

function formatSalvageRowName(name: string, { epoch, hlc }: Ballot): string {
  const id = `${epoch.toString(16)}-${hlc.toString(16)}`;
  if (!name.startsWith(VERSION_PREFIX)) return formatSalvageName(name, id);
  // The rows of one key can have the same clock value.
  const rowId = name.slice(name.lastIndexOf(PARTITION_KEY_END) + 1);
  return formatSalvageName(findPartitionKey(name) ?? name, `${SALVAGED_ROW_TAG}${rowId}-${id}`);
}

function countReplicas(members: readonly LayoutMember[], replicas: readonly NodeId[]): number {
  return members.filter(({ nodeId }) => replicas.includes(nodeId)).length;
}

function createNoReplyError({ name }: LayoutMember): DhtError {
  return new DhtError('DHT_ERR_NO_QUORUM', `${name} did not reply`);
}
