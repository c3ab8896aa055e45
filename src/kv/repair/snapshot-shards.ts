/**
 * Finds out which erasure-coded records a set of volume snapshots can restore.
 *
 * A write between the snapshots has shards only on the later ones. The newest record may therefore be unreadable, while
 * the later snapshots still have its predecessors pinned (C9).
 *
 * Source: docs/internals/erasure-coding/recovery.md#snapshot-restore.
 */
import {
  compareBallots,
  equalBallots,
  getBallotWallMs,
  ZERO_BALLOT,
  type Ballot,
} from '../../common/domain/registers/ballot.ts';
import { getShardSize } from '../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { RecoveryRecord } from '../../common/domain/cluster/layout.ts';
import { describeUnreadableRecord, toCorruptCopy } from '../../common/domain/registers/lost-record.ts';
import { getMergeEpoch, mayFollowFirstSnapshot } from '../../common/domain/cluster/restore.ts';
import { MAX_OP_HISTORY, type LiveRecord, type ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import { buildChunkFetch } from '../../rpc/peer/chunk-fetches.ts';
import type { ReplyOf, RequestOf } from '../../rpc/protocol/message.ts';
import type { Store } from '../../storage/io/store.ts';
import { readWithRetry } from '../../storage/io/unreadable.ts';
import { serveChunkFetch } from '../bodies/read/chunk-server.ts';
import { majoritySize } from '../../common/domain/cluster/quorum.ts';
import type { SyncSource } from './sync-source.ts';

/**
 * Whether the writes from `fallback` to `unreadable` may all have followed the first snapshot. If not, the data was
 * lost before the backup, and an older value must not hide that.
 *
 * @param fallback - Null to remove the register.
 */
export function canRollBack(
  unreadable: LiveRecord,
  fallback: Pick<ObjectRecord, 'version'> | null,
  restore: Pick<RecoveryRecord, 'atMs'>,
): boolean {
  const { ops, createdMs } = unreadable;
  // Removing a head also removes all its versions, so the whole history must be known.
  if (fallback === null && (ops.length >= MAX_OP_HISTORY || !mayFollowFirstSnapshot(createdMs, restore))) return false;
  return listUndoneWrites(unreadable, fallback).every((write) =>
    mayFollowFirstSnapshot(getBallotWallMs(write), restore),
  );
}

/** A record that has too few shards, and the replicas that have it, accepted or pinned. */
export interface UnreadableRecord {
  readonly record: LiveRecord;
  readonly holders: readonly NodeId[];
}

/** What the snapshots show of one register. */
export interface RegisterHistory {
  /** Newest first. */
  readonly unreadable: readonly UnreadableRecord[];
  /** The newest readable record, if any. */
  readonly fallback: Pick<ObjectRecord, 'version'> | null;
  /** The replicas that have the fallback or an older record. */
  readonly witnesses: readonly NodeId[];
  /** The members without a snapshot. */
  readonly missingCount: number;
  readonly replicaCount: number;
}

/**
 * Whether a rollback undoes a write that was acknowledged before the first snapshot. Such a write had a majority and
 * k + 1 shards, so it is unreadable only if two snapshots are missing or have released it.
 *
 * @returns `certain` if no snapshot predates the oldest unreadable record, which has therefore lost shards.
 */
export function assessLoss(history: RegisterHistory): 'none' | 'possible' | 'certain' {
  const { unreadable, fallback, witnesses, missingCount, replicaCount } = history;
  const holders = new Set(unreadable.flatMap((entry) => entry.holders));
  const isOnAll = holders.size + missingCount >= replicaCount && witnesses.every((nodeId) => holders.has(nodeId));
  if (isOnAll) return 'certain';
  if (holders.size + missingCount < majoritySize(replicaCount)) return 'none';
  // Pins are released oldest first, so a replica with an old enough record has released nothing that matters.
  const complete = new Set(witnesses);
  const oldest = unreadable.at(-1);
  const isCreation = oldest?.record.ops.every(({ version }) => equalBallots(version, oldest.record.version));
  if (fallback === null && isCreation === true) for (const nodeId of oldest?.holders ?? []) complete.add(nodeId);
  return missingCount + holders.difference(complete).size > 1 ? 'possible' : 'none';
}

function listUndoneWrites({ version, ops }: LiveRecord, fallback: Pick<ObjectRecord, 'version'> | null): Ballot[] {
  const isUndone = (write: Ballot): boolean => compareBallots(write, fallback?.version ?? ZERO_BALLOT) > 0;
  return [version, ...ops.map((op) => op.version).filter(isUndone)];
}

interface SnapshotSourceDeps {
  readonly store: Pick<Store, 'registers' | 'bodies' | 'bodyRepair' | 'pins'>;
  readonly sleeper: Sleeper;
  readonly source: Pick<SyncSource, 'serveRecords'>;
}

/** Serves `restore-record` and `restore-shard`. */
export class SnapshotSource {
  readonly #deps: SnapshotSourceDeps;
  /** A second attempt would fail while the first is in flight, and the shard would count as absent. */
  readonly #links = new Map<BodyId, Promise<boolean | 'busy'>>();

  constructor(deps: SnapshotSourceDeps) {
    this.#deps = deps;
  }

  /** @throws DhtError if a read fails but the record may be intact. */
  serveRecord(request: RequestOf<'restore-record'>): Promise<ReplyOf<'restore-record'>> {
    return this.#deps.store.registers.hold(request.key, () => this.#readRecord(request));
  }

  async #readRecord({ epoch, key, below }: RequestOf<'restore-record'>): Promise<ReplyOf<'restore-record'>> {
    const { store, source } = this.#deps;
    const accepted = store.registers.getSummary(key)?.accepted ?? ZERO_BALLOT;
    if (compareBallots(accepted, below) < 0 || accepted.epoch === getMergeEpoch({ epoch }))
      return await source.serveRecords({ kind: 'records', epoch, keys: [key] });
    const reply = { kind: 'records-reply', epoch, coveredKeys: 1 } as const;
    const pinned = await store.pins.loadPinnedRecord(key, below);
    if (pinned === null) return { ...reply, records: [], body: null };
    const { name, ballot } = pinned;
    const record = pinned.record ?? toCorruptCopy(describeUnreadableRecord(ballot));
    const inline = record.kind === 'object' && record.body.where === 'inline' ? record.body : null;
    const stored = inline && (await readWithRetry(() => store.bodies.readBody(key, inline.bodyId, 0, inline.size)));
    const body = stored?.bytes ?? null;
    return { ...reply, records: [{ key, name, ballot, record, bodyOffset: 0, bodyLength: body?.length ?? 0 }], body };
  }

  /**
   * A snapshot that predates a hard link, such as that of a noncurrent version, has the shard under the source's ID.
   * It is linked first, so that it counts and can be fetched.
   *
   * @throws DhtError if the shard may exist, but the volume is full or a read fails.
   */
  serveShard(request: RequestOf<'restore-shard'>): Promise<ReplyOf<'restore-shard'>> {
    return this.#deps.store.registers.hold(request.key, () => this.#findShard(request));
  }

  async #findShard({
    key,
    bodyId,
    size,
    digest,
    dataShards,
  }: RequestOf<'restore-shard'>): Promise<ReplyOf<'restore-shard'>> {
    const { store } = this.#deps;
    await store.bodies.confirmBody(key, bodyId);
    if (!store.bodies.hasBody(key, bodyId) && !this.#links.has(bodyId)) {
      const link = store.bodyRepair.linkIdenticalBody(key, { bodyId, size, digest, dataShards }, 'frees-space', 'all');
      this.#links.set(
        bodyId,
        link.finally(() => this.#links.delete(bodyId)),
      );
    }
    if ((await this.#links.get(bodyId)) === 'busy')
      throw new DhtError('DHT_ERR_NOT_READY', 'cannot link a shard; is the volume full?');
    const probe = buildChunkFetch({ key, bodyId, shardBytes: getShardSize(size, dataShards), offset: 0, length: 0 });
    return { ...(await serveChunkFetch(this.#deps, probe)), kind: 'restore-shard-reply' };
  }
}
