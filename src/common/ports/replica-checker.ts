/** Asks each replica of a register what it stores, without a quorum. */
import type { ByteRange } from '../domain/registers/object-operation.ts';
import type { LiveRecord } from '../domain/registers/stored-object.ts';

export interface ReplicaReport {
  /** The member's name, "host:port". */
  readonly node: string;
  readonly isReachable: boolean;
  /** Whether the replica stores exactly this version of the record. */
  readonly hasRecord: boolean;
  /** Of the requested bytes, with the algorithm of the body. Null if they are missing or fail their checksums. */
  readonly digest: string | null;
  /** Set if no replica has those bytes, but repair would find each of their chunks on some member. Their digest. */
  readonly rebuiltDigest?: string;
}

export interface ShardReport extends Pick<ReplicaReport, 'node' | 'isReachable' | 'hasRecord'> {
  /**
   * `missing`: some requested bytes of its slot's shard are missing or fail their checksums. `wrong`: they pass them,
   * but do not belong to the body. `rejected`: they were wrong, and the replica now rebuilds the shard.
   */
  readonly state: 'intact' | 'missing' | 'wrong' | 'rejected';
}

export interface ShardCheck {
  readonly reports: readonly ShardReport[];
  /** The fewest distinct shards that any stripe had. */
  readonly shardCount: number;
  /** Whether no choice of shards decodes to the body's digest. */
  readonly isCorrupt: boolean;
}

export interface ReplicaChecker {
  /**
   * Reads a range of the record's body from every replica. Omits a node that has yet to receive it in a rebalance.
   *
   * @throws DhtError if this node is not in a cluster.
   */
  checkReplicas(name: string, record: LiveRecord, range: ByteRange): Promise<readonly ReplicaReport[]>;
  /**
   * Like `checkReplicas`, for a coded body. Reads the end of every shard, and every stripe that starts in the range.
   * The range with the last stripe reports on the digest and parity of the whole body. Check the ranges of a body in
   * order, or the earlier ones are read again.
   */
  checkShards(name: string, record: LiveRecord, range: ByteRange | null): Promise<ShardCheck>;
}
