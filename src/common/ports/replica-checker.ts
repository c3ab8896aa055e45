/** Asks each replica of a register what it stores, without a quorum. */
import type { ByteRange } from '../domain/object-operation.ts';
import type { LiveRecord } from '../domain/stored-object.ts';

export interface ReplicaReport {
  /** The member's name, "host:port". */
  readonly node: string;
  readonly isReachable: boolean;
  /** Whether the replica stores exactly this version of the record. */
  readonly hasRecord: boolean;
  /** Hex SHA-256 of the requested bytes of the body. Null if they are missing or fail their stored checksums. */
  readonly sha256: string | null;
}

export interface ReplicaChecker {
  /**
   * Reads a range of the record's body from every replica. Omits a node that has yet to receive it in a rebalance.
   *
   * @throws DhtError if this node is not in a cluster.
   */
  checkReplicas(name: string, record: LiveRecord, range: ByteRange): Promise<readonly ReplicaReport[]>;
}
