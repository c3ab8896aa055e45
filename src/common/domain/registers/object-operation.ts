/**
 * Requests and outcomes of the register operations between the gateway and the coordinator. A failed write is either
 * `not-applied` (definitely had no effect) or `unknown` (may have been applied).
 */
import type { Sealing, SealPacing, SealPlan } from '../bodies/seal-plan.ts';
import { DhtError, type ErrorCode } from '../errors/error-catalog.ts';
import type { OpId } from '../ids.ts';
import type { Ballot } from './ballot.ts';
import type { LiveRecord } from './stored-object.ts';

/** Ordered name-value pairs. */
export type Meta = readonly (readonly [string, string])[];

/**
 * Returns whether the client is still waiting for the write. If the client has disconnected, a write that has not been
 * proposed yet is dropped. The client may have retried on another node, and the original write could otherwise
 * overwrite newer data.
 */
export type IsClientWaiting = () => boolean;

export const CLIENT_ALWAYS_WAITING: IsClientWaiting = () => true;

/** Ends the work of a request whose response can no longer be delivered. @throws DhtError DHT_ERR_OVERLOADED */
export function throwIfDisconnected(isClientWaiting: IsClientWaiting = CLIENT_ALWAYS_WAITING): void {
  if (!isClientWaiting()) throw new DhtError('DHT_ERR_OVERLOADED', 'The client has disconnected.');
}

/** Identifies a write across client retries. */
export interface WriteIdentity {
  /** The operation ID, supplied by clients that may retry. If null, the coordinator generates one. */
  readonly opId: OpId | null;
  /** A hex digest that distinguishes a retry from a different write with the same ID. */
  readonly fingerprint?: string;
  /** Unix time in milliseconds of the client's first attempt, if known. */
  readonly firstSentMs?: number | null;
}

/** A pull-based stream of body chunks. */
export interface BodySource {
  /** Returns the next chunk, or null at the end. Rejects if the sender aborts, in which case nothing is stored. */
  next(): Promise<Buffer | null>;
  /** Releases a consumed chunk. Omitted if the producer retains ownership. */
  free?(chunk: Buffer): void;
  /** Total size declared by the sender, if known. */
  readonly size?: number | null;
  /** Returns the body's digest once `next` has returned null. If omitted, the consumer computes it. */
  readonly getDigest?: () => string;
  /** Has the thread that receives the body seal it, in place of all calls of `next`. Returns null if it cannot. */
  readonly seal?: (plan: SealPlan) => Sealing | null;
  readonly pacing?: SealPacing;
}

/** A pull-based sequential reader of a stored body. The consumer must read until null, or cancel. */
export interface BodyReader {
  /** Returns the next chunk, or null at the end. Rejects if no replica can supply it. */
  next(): Promise<Buffer | null>;
  /** Releases a consumed chunk. Omitted if the producer retains ownership. */
  free?(chunk: Buffer): void;
  /** Stops reading and discards the chunks in flight. */
  cancel(): void;
}

/** Bytes [offset, offset + length) of an object. */
export interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

export interface ListRequest {
  readonly prefix: string;
  /** Names that contain the delimiter after the prefix are rolled up into common prefixes. Null disables grouping. */
  readonly delimiter: string | null;
  /** Maximum objects and common prefixes combined: from 1 to MAX_LIST_PAGE_SIZE, plus a few to look ahead. */
  readonly limit: number;
  /** The cursor from the previous page, or null for the first page. */
  readonly cursor: string | null;
  /** Lower bound of the listing. Ignored if there is a cursor. */
  readonly from?: { readonly name: string; readonly isInclusive: boolean } | null;
  /** With `all`, each object includes its record, which costs one more round trip. */
  readonly records?: 'none' | 'all';
  /** Whether hidden records are listed like any other. By default they are skipped, like tombstones. */
  readonly includesHidden?: boolean;
  /** Omits the keys of token ranges whose quorum is known to be unreachable, instead of failing. */
  readonly skipsUnavailable?: boolean;
  /** With `records`, lists a key whose record is lost with `lostRecord` instead of failing with DHT_ERR_DATA_LOST. */
  readonly includesCorrupt?: boolean;
  /**
   * With `includesCorrupt`, also lists a key whose record is corrupt on every replica that is up. That is no evidence
   * of a loss, so the caller must only report such a key. Likewise for a record that may not be chosen, and that has
   * too few reachable shards for a write-back.
   */
  readonly includesUnavailable?: boolean;
}

/** The token range (from, to], whose keys a page omits. */
export interface SkippedRange {
  readonly from: number;
  readonly to: number;
  /** Its fraction of the key space. */
  readonly share: number;
  /** The names of its unreachable replicas. */
  readonly unreachable: readonly string[];
}

export interface ListedObject {
  readonly name: string;
  readonly size: number;
  readonly version: Ballot;
  /** Present only if requested. Excludes the operation history and chunk checksums. */
  readonly record?: LiveRecord;
  /** Takes the place of `record` if that is lost (lost-record.ts). */
  readonly lostRecord?: LiveRecord;
  /** A replica that is down may have the record that `lostRecord` stands in for. */
  readonly isUnavailable?: boolean;
}

export type ListOutcome =
  | {
      readonly kind: 'page';
      /** Belongs to the caller. */
      readonly objects: ListedObject[];
      readonly commonPrefixes: readonly string[];
      readonly cursor: string | null;
      /** Present only if `skipsUnavailable` took effect. */
      readonly skippedRanges?: readonly SkippedRange[];
    }
  | { readonly kind: 'failed'; readonly code: ErrorCode; readonly detail: string };

export interface GetRequest {
  readonly name: string;
  /** False for HEAD, which needs only the record. */
  readonly wantBody: boolean;
  /** A hint that the caller will read the whole body at once, so the lookup may already fetch it. */
  readonly readsWhole?: boolean | undefined;
  /**
   * A hint that returns the part of a body of `size` bytes that the caller will read at once, or null if that is
   * unknown. `record` is absent until it has been read.
   */
  readonly predictRange?: ((size: number, record?: LiveRecord) => ByteRange | null) | undefined;
  /** A hint, without `wantBody`, that the caller will copy an inline body. It is returned if that saves a fetch. */
  readonly copiesBody?: boolean | undefined;
}

/** Describes a committed write and its replication state at the time of the response. */
export interface WriteReceipt {
  readonly name: string;
  /** Position on the ring. */
  readonly key: number;
  readonly size: number;
  readonly sha256: string;
  /** A strong ETag, including the quotes. */
  readonly etag: string;
  readonly version: string;
  /** Name (`host:port`) of the node that owns the ring position. */
  readonly owner: string;
  readonly replicas: readonly { readonly node: string; readonly durable: boolean }[];
  readonly replicationFactor: number;
  readonly durableCopies: number;
}

export type WriteFailure =
  /** The write had no effect: no Paxos ACCEPT was sent, or the ACCEPT provably failed. */
  | { readonly kind: 'not-applied'; readonly code: ErrorCode; readonly detail: string }
  /** With DHT_ERR_EARLIER_TRY_UNKNOWN, this attempt had no effect but an earlier attempt may have been applied. */
  | {
      readonly kind: 'unknown';
      readonly code: 'DHT_ERR_OUTCOME_UNKNOWN' | 'DHT_ERR_EARLIER_TRY_UNKNOWN';
      readonly detail: string;
    };

export type GetOutcome =
  | {
      readonly kind: 'found';
      readonly record: LiveRecord;
      /** Null if the body was not requested or is larger than `inlineBytesMax`. */
      readonly body: Buffer | null;
      /** Returns a reader for a byte range of a large body. Never throws, and does no I/O until the first `next`. */
      readonly open: (range: ByteRange) => BodyReader;
      /** Every copy of the requested large body that was found has a corrupt chunk, so reading it may fail. */
      readonly isDamaged?: boolean;
    }
  | { readonly kind: 'absent' }
  | {
      readonly kind: 'unavailable';
      readonly code: ErrorCode;
      readonly detail: string;
      /** Present if the record itself is lost (lost-record.ts), rather than only its body. */
      readonly lostRecord?: LiveRecord;
      /** Present if the newest record is corrupt on every replica that is up, and the read was asked to stop then. */
      readonly corruptCopy?: LiveRecord;
    };
