/**
 * Finds out which erasure-coded records a set of volume snapshots can restore.
 *
 * A write between the snapshots has shards only on the later ones. The newest record may therefore be unreadable, while
 * the later snapshots still have pinned shards of its predecessor (C3).
 *
 * Source: docs/internals/erasure-coding.md#snapshot-restore.
 */
import { compareBallots, equalBallots, getBallotWallMs, ZERO_BALLOT, type Ballot } from '../../common/domain/ballot.ts';
import { getShardSize } from '../../common/domain/erasure-code.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { RecoveryRecord } from '../../common/domain/layout.ts';
import { mayFollowFirstSnapshot } from '../../common/domain/restore.ts';
import { MAX_OP_HISTORY, type LiveRecord, type ObjectRecord } from '../../common/domain/stored-object.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import type { RequestOf } from '../../rpc/protocol/message.ts';
import type { RegisterStore } from '../../storage/register-store.ts';
import { serveShardFetch, type ShardFetchReply } from '../bodies/shard-fetch.ts';
import { majoritySize } from '../register/joint-quorum.ts';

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

/** The records of one register that have too few shards, and how many nodes have or may have had them. */
export interface UndoneRecords {
  readonly records: readonly LiveRecord[];
  readonly holderCount: number;
  /** The members without a snapshot. */
  readonly missingCount: number;
  readonly replicaCount: number;
}

/** A write that began this long before the first snapshot had ended by then. */
const WRITE_DURATION_MS = 2_000;

/**
 * Whether a rollback undoes a write that was acknowledged before the first snapshot. Such a write, or a later one, is
 * on a majority of the snapshots. If a majority is possible, only the write's time can tell. `atMs` is a lower bound.
 */
export function assessLoss(
  { records, holderCount, missingCount, replicaCount }: UndoneRecords,
  fallback: Pick<ObjectRecord, 'version'> | null,
  { atMs }: Pick<RecoveryRecord, 'atMs'>,
): 'none' | 'possible' | 'likely' {
  if (holderCount + missingCount < majoritySize(replicaCount)) return 'none';
  const writes = records.flatMap((record) => listUndoneWrites(record, fallback));
  if (writes.some((write) => getBallotWallMs(write) < atMs - WRITE_DURATION_MS)) return 'likely';
  // Unless two snapshots are missing, a record with fewer than k shards did not have k + 1 at the first one.
  const isExcluded = (write: Ballot): boolean =>
    missingCount <= 1 && records.some(({ version }) => equalBallots(version, write));
  return writes.every(isExcluded) ? 'none' : 'possible';
}

function listUndoneWrites({ version, ops }: LiveRecord, fallback: Pick<ObjectRecord, 'version'> | null): Ballot[] {
  const isUndone = (write: Ballot): boolean => compareBallots(write, fallback?.version ?? ZERO_BALLOT) > 0;
  return [version, ...ops.map((op) => op.version).filter(isUndone)];
}

/** Serves `restore-shard`. */
export class SnapshotShardSource {
  readonly #deps: { readonly store: RegisterStore; readonly sleeper: Sleeper };
  /** A second attempt would fail while the first is in flight, and the shard would count as absent. */
  readonly #links = new Map<BodyId, Promise<boolean | 'busy'>>();

  constructor(deps: { readonly store: RegisterStore; readonly sleeper: Sleeper }) {
    this.#deps = deps;
  }

  /**
   * A snapshot that predates a hard link, such as that of a noncurrent version, has the shard under the source's ID.
   * It is linked first, so that it counts and can be fetched.
   *
   * @throws DhtError if the shard may exist, but the volume is full or a read fails.
   */
  async serve({ key, bodyId, size, sha256, dataShards }: RequestOf<'restore-shard'>): Promise<ShardFetchReply> {
    const { store } = this.#deps;
    if (!store.hasBody(key, bodyId) && !this.#links.has(bodyId)) {
      const link = store.linkIdenticalBody(key, { bodyId, size, sha256, dataShards }, 'frees-space');
      this.#links.set(
        bodyId,
        link.finally(() => this.#links.delete(bodyId)),
      );
    }
    if ((await this.#links.get(bodyId)) === 'busy')
      throw new DhtError('DHT_ERR_NOT_READY', 'cannot link a shard; is the volume full?');
    const fileBytes = getShardSize(size, dataShards);
    const probe = { key, bodyId, fileBytes, offset: 0, length: 0, wantsDamaged: false, preferredIndex: null };
    return await serveShardFetch(this.#deps, probe);
  }
}
