/**
 * The read-modify-write interface of the registers, on which the object model is built.
 * Source: [CASPaxos] "Change functions"; protocol#registers.
 */
import type { BodyAlgorithm } from '../bodies/digests.ts';
import type { OpId } from '../ids.ts';
import type { Ballot } from './ballot.ts';
import type { ErrorCode } from '../errors/error-catalog.ts';
import type {
  BodySource,
  GetOutcome,
  GetRequest,
  IsClientWaiting,
  ListOutcome,
  ListRequest,
  Meta,
  WriteFailure,
  WriteIdentity,
  WriteReceipt,
} from './object-operation.ts';
import type { LiveRecord, ObjectRecord, RecordBody } from './stored-object.ts';
import type { WriteAttempt } from './write-attempt.ts';

/** What a Paxos round found in a register. */
export interface RegisterState {
  /** The highest accepted record, which may be the tombstone of a deletion. Null if the register is empty. */
  readonly record: ObjectRecord | null;
  /** At least the ballot of any tombstone that was purged from this register. */
  readonly watermark: Ballot;
}

export interface RegisterWrite {
  readonly kind: 'write';
  /** At most MAX_RECORD_VALUE_BYTES of UTF-8, together with `contentType` and `meta`. */
  readonly value: string;
  readonly contentType: string;
  readonly meta: Meta;
  /** `staged` is the body of the request, and `current` the body of the record that the round found. */
  readonly body: 'staged' | 'current' | 'none';
  readonly hasWork: boolean;
  readonly isHidden: boolean;
}

/** `delete` writes a tombstone even if the register is empty. */
export type RegisterChange =
  | RegisterWrite
  | { readonly kind: 'delete' }
  | {
      readonly kind: 'keep';
      /**
       * The result is correct whether or not an earlier attempt by the client was applied, as for an unconditional
       * delete of an absent key. The outcome is then `kept` even if the operation history cannot decide that.
       */
      readonly ignoresEarlierAttempt?: boolean;
    };

export const KEEP: RegisterChange = { kind: 'keep' };

/**
 * A body that awaits a record. It belongs to one register, and may be offered to several updates of that register. The
 * replicas sweep it, unless a record references it, after an update that is idempotent or may have written.
 */
export interface StagedBody {
  readonly name: string;
  /** Its ID and k change if an update restages the body, so do not keep them across an update. */
  readonly descriptor: RecordBody;
}

export interface UpdateRequest extends WriteIdentity {
  readonly name: string;
  /**
   * Runs inside the Paxos round, once per round, and must not throw. `ballot` becomes the version of the new record.
   * Its (epoch, clock) is above that of every earlier version of the register, including purged ones.
   */
  readonly change: (state: RegisterState, ballot: Ballot) => RegisterChange;
  readonly body?: StagedBody | null;
  /** Lets the attempts of one AWS SDK call find each other. `opId` must be null. */
  readonly attempt?: WriteAttempt | undefined;
  /**
   * `change` is not called before this settles, but PREPARE is sent at once, which saves a round trip. The ballot may
   * therefore be below those of the writes that it waits for.
   */
  readonly after?: Promise<unknown> | undefined;
  /** The (epoch, clock) of the new version must also be above that of this ballot. */
  readonly above?: Ballot;
  /**
   * Applying the change twice is harmless. It then stays out of the operation history, and after a lost reply `change`
   * runs again, so the outcome can be `kept` although an earlier round wrote.
   */
  readonly isIdempotent?: boolean;
  /**
   * `change` also runs if the record is lost (lost-record.ts), and may replace it. Otherwise, and if `change` keeps it,
   * the update fails with DHT_ERR_DATA_LOST.
   */
  readonly replacesLost?: boolean;
  /** The update is a step of freeing space or revoking access, so the disk space limits do not apply. */
  readonly freesSpace?: boolean;
  /** With `freesSpace`: it may use the very last of the space, because it continues a delete or frees far more. */
  readonly hasPriority?: boolean;
  readonly isClientWaiting?: IsClientWaiting;
}

export type NotApplied = Extract<WriteFailure, { kind: 'not-applied' }>;

export type UpdateOutcome =
  | {
      readonly kind: 'written';
      /** The ballot of the round that took effect: of this update or, with an `opId`, of an earlier attempt. */
      readonly version: Ballot;
      /** Set if the write was found in the operation history. */
      readonly opId?: OpId | undefined;
      /** The register had no record, a tombstone or a hidden record. */
      readonly isCreated: boolean;
      readonly receipt: WriteReceipt;
    }
  /** The last call of `change` returned `keep`, and the state that it saw is chosen. */
  | { readonly kind: 'kept' }
  | WriteFailure;

export type StageOutcome = { readonly kind: 'staged'; readonly body: StagedBody } | NotApplied;

export interface CopyBodyRequest {
  /** A register at the same ring position as `name`. */
  readonly sourceName: string;
  readonly source: LiveRecord;
  /** The source's inline body, if the caller has already read it. */
  readonly bytes: Buffer | null;
  readonly name: string;
  readonly freesSpace: boolean;
  /** Rewrites a large body instead of linking it. Verifies its digest and parity, and needs every replica. */
  readonly recode?: {
    /** 1 for full copies. */
    readonly dataShards: number;
    /** Awaited after each chunk that is read. The recode fails if it rejects. */
    readonly throttle?: (bytes: number) => Promise<void>;
  };
}

export interface Registers {
  get(request: GetRequest): Promise<GetOutcome>;
  /** Lists names. Needs a quorum of every token range, unless the prefix lies within one partition. */
  list(request: ListRequest): Promise<ListOutcome>;
  /** Atomically replaces a register's record with a function of it. Never rejects. */
  update(request: UpdateRequest): Promise<UpdateOutcome>;
  /**
   * Prepares a body of any size for `update`. A large body is durable on a quorum when this resolves; an inline one
   * travels with the Paxos round. A stream or a large buffer is rejected up front if the replicas are out of space.
   * Never rejects, and may resolve with a failure before the source is fully read.
   *
   * @param algorithm - Of the body's digest, unless the source computes that. The default is SHA-256.
   */
  stage(name: string, data: Buffer | BodySource, algorithm?: BodyAlgorithm): Promise<StageOutcome>;
  /** Stages another register's body under a new ID. A large body is hard-linked, so no data is rewritten. */
  copyBody(request: CopyBodyRequest): Promise<StageOutcome>;
  /** Frees a staged body early, in the background. Never call it after an update that may have used the body. */
  discardBody(body: StagedBody): void;
  /**
   * Runs a multi-step change after earlier ones for the same name on this node. After `onConflict`, it also takes turns
   * with other nodes. This only prevents starvation: `work` must be safe under any concurrency.
   *
   * While `work` runs, every `update` of that name on this node counts as one of its steps and skips the queue.
   * Frequent single updates of the same name should therefore also run inside `serialize`. `work` may serialize other
   * names, but not its own.
   *
   * @throws DhtError if the queue is full or the wait exceeds the operation deadline, or whatever `work` throws.
   */
  serialize<T>(name: string, work: SerializedWork<T>): Promise<T>;
}

/** @param isContended - The change has waited for another, so what the caller read before is probably outdated. */
export type SerializedWork<T> = (onConflict: () => Promise<void>, isContended?: boolean) => Promise<T>;

/** Whether an error leaves open that the write took effect. Every other error means that it did not. */
export function isOutcomeUnknown(code: ErrorCode): boolean {
  return code === 'DHT_ERR_OUTCOME_UNKNOWN' || code === 'DHT_ERR_EARLIER_TRY_UNKNOWN';
}
