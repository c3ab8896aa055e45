/**
 * The vocabulary of object operations: what the gateway asks of the coordinator and every way it can end. An outcome
 * is never a guess: `unknown` says that the write may be there, `not-applied` that it certainly isn't.
 */
import type { Ballot } from './ballot.ts';
import type { ErrorCode } from './error-catalogue.ts';
import type { OpId } from './ids.ts';
import type { LiveRecord, ObjectRecord } from './stored-object.ts';

/** Evaluated inside the round, on the highest accepted value. */
export type WriteCondition =
  | { readonly kind: 'none' }
  /** If-None-Match: * — only when there is no live object. */
  | { readonly kind: 'absent' }
  /** If-Match: * — only when there is a live object. */
  | { readonly kind: 'present' }
  /** If-Match: "<etag>" — only when the live object has one of these versions. */
  | { readonly kind: 'version'; readonly versions: readonly Ballot[] }
  /** Only where there never was an object, as far as anybody remembers: a deleted one counts for a day. */
  | { readonly kind: 'unused' }
  /**
   * As a pure function of the present record says; null: there never was one. `id` tells the conditions of a client
   * apart: two with the same id hold in the same cases.
   */
  | { readonly kind: 'judged'; readonly id: string; readonly holds: (current: ObjectRecord | null) => boolean };

/** Names and values, in order. */
export type Meta = readonly (readonly [string, string])[];

/**
 * Whether the client still waits for the outcome of a write. One that has gone may have sent it again elsewhere, so a
 * write that is not proposed yet by then is not applied any more: it could come long after the retry, and after other
 * writes.
 */
export type IsAwaited = () => boolean;

export const ALWAYS_AWAITED: IsAwaited = () => true;

/**
 * Hears what a write is about to replace, each time that it is proposed; null: nothing. False: it stays, and the write
 * ends as if its condition didn't hold. A write that had been applied before doesn't know it any more.
 */
export type OnReplace = (replaced: LiveRecord | null) => boolean;

/** How a write is known when its client sends it again. */
export interface WriteIdentity {
  /** Given by a client that may send the write again; null: the coordinator picks one. Its fingerprint is filled in. */
  readonly opId: OpId | null;
  /**
   * Hex digits that stay the same when the client sends the write again, where what is written doesn't; left out: what
   * is written tells.
   */
  readonly fingerprint?: string;
  /** The id by which nodes of version 0.1 know the same write. */
  readonly opIdInVersion1?: OpId;
  /** Milliseconds since 1970 when the client first sent it; null, or left out, when the client doesn't say. */
  readonly firstSentMs?: number | null;
}

export interface PutRequest extends WriteIdentity {
  readonly name: string;
  /** Up to INLINE_BODY_BYTES_MAX. Owned by the operation. */
  readonly body: Buffer;
  /** Of the body, in hex, where it is known. */
  readonly sha256?: string;
  readonly contentType: string;
  readonly meta: Meta;
  readonly condition: WriteCondition;
  /** Always, when left out. */
  readonly isAwaited?: IsAwaited;
  readonly onReplace?: OnReplace;
}

/** New metadata for an object whose body stays. Nothing is changed when it isn't `current` any more. */
export interface AmendRequest extends WriteIdentity, Pick<PutRequest, 'name' | 'contentType' | 'meta' | 'isAwaited'> {
  /** As it was read. */
  readonly current: LiveRecord;
}

/** A body that comes piece by piece; whoever reads sets the pace. */
export interface BodySource {
  /** The next bytes, of any length; null at the end. Rejects when the sender breaks off: then nothing is stored. */
  next(): Promise<Buffer | null>;
  /** The piece isn't used any more. Left out: whoever made it needs it still. */
  free?(piece: Buffer): void;
  /** Bytes of it all, as its sender says; null, or left out: unknown. */
  readonly size?: number | null;
}

export interface PutStreamRequest extends Omit<PutRequest, 'body' | 'sha256'> {
  readonly source: BodySource;
  /** Bytes announced by the client; null when unknown. Another length at the end is refused. */
  readonly expectedSize: number | null;
  /**
   * Asked after the last byte and before anything is committed: null to go on, or why not (a digest that doesn't
   * match).
   */
  readonly verify: (sha256: () => string) => { readonly code: ErrorCode; readonly detail: string } | null;
  /** Metadata that follows from the body, such as a checksum of it; asked after `verify`. */
  readonly metaOfBody?: () => Meta;
}

/** A stored body, read in order; whoever reads sets the pace. */
export interface BodyReader {
  /** The next bytes; null at the end. Rejects when no replica can give them any more. */
  next(): Promise<Buffer | null>;
  /** The piece isn't used any more. Left out: whoever made it needs it still. */
  free?(piece: Buffer): void;
  /** The reader is of no more interest: what is on its way is dropped. */
  cancel(): void;
}

/** Bytes [offset, offset + length) of an object. */
export interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

export interface ListRequest {
  readonly prefix: string;
  /** Names that go on behind the prefix with this text in them are shown as one common prefix; null: all names. */
  readonly delimiter: string | null;
  /** 1 to LIST_PAGE_MAX entries and common prefixes together. */
  readonly limit: number;
  /** As the page before returned it; null: from the beginning. */
  readonly cursor: string | null;
  /** The first name that is wanted, or the last that isn't; counts where there is no cursor. */
  readonly from?: { readonly name: string; readonly isInclusive: boolean } | null;
  /** Which objects come with their records: none, when left out; those of 0 bytes; or all. */
  readonly records?: 'none' | 'empty' | 'all';
}

export interface ListedObject {
  readonly name: string;
  readonly size: number;
  /** Strong, with its quotes. */
  readonly etag: string;
  /** RFC 3339. */
  readonly modified: string;
  /** Without history and chunk checksums. Left out: it wasn't asked for. */
  readonly record?: LiveRecord;
}

export type ListOutcome =
  | {
      readonly kind: 'page';
      readonly objects: readonly ListedObject[];
      readonly commonPrefixes: readonly string[];
      readonly cursor: string | null;
    }
  | { readonly kind: 'failed'; readonly code: ErrorCode; readonly detail: string };

export interface DeleteRequest extends WriteIdentity {
  readonly name: string;
  readonly condition: WriteCondition;
  readonly isAwaited?: IsAwaited;
  readonly onReplace?: OnReplace;
}

export interface GetRequest {
  readonly name: string;
  /** one: the nearest copy, may be stale, and the answer says so. */
  readonly consistency: 'linearizable' | 'one';
  /** HEAD: the record alone. */
  readonly wantBody: boolean;
}

/** What the ring really held when the operation was answered. */
export interface Receipt {
  readonly name: string;
  /** Position on the ring. */
  readonly key: number;
  readonly size: number;
  readonly sha256: string;
  /** Strong, with its quotes. */
  readonly etag: string;
  readonly version: string;
  /** Name (`host:port`) of the owner. */
  readonly owner: string;
  readonly replicas: readonly { readonly node: string; readonly durable: boolean }[];
  readonly replicationFactor: number;
  readonly durableCopies: number;
}

export type WriteFailure =
  | { readonly kind: 'precondition-failed'; readonly current: Ballot | null }
  /** Certainly nothing changed: no ACCEPT left this node, or it is proven that it took no effect. */
  | { readonly kind: 'not-applied'; readonly code: ErrorCode; readonly detail: string }
  /** DHT_ERR_EARLIER_TRY_UNKNOWN: this try changed nothing, only one that the client sent before it may have. */
  | {
      readonly kind: 'unknown';
      readonly code: 'DHT_ERR_OUTCOME_UNKNOWN' | 'DHT_ERR_EARLIER_TRY_UNKNOWN';
      readonly detail: string;
    };

export type PutOutcome =
  { readonly kind: 'stored'; readonly isCreated: boolean; readonly receipt: Receipt } | WriteFailure;
export type DeleteOutcome = { readonly kind: 'deleted'; readonly wasPresent: boolean } | WriteFailure;
export type GetOutcome =
  | {
      readonly kind: 'found';
      readonly record: LiveRecord;
      /** The bytes of an inline body when they were wanted; null: not wanted, or large. */
      readonly body: Buffer | null;
      /** Reads a large body, or a range of it; throws nothing, opens nothing before the first `next`. */
      readonly open: (range: ByteRange) => BodyReader;
      readonly isStalePossible: boolean;
    }
  | { readonly kind: 'absent' }
  | { readonly kind: 'unavailable'; readonly code: ErrorCode; readonly detail: string };

/** What a node does with objects for its clients. */
export interface ObjectService {
  /** Bodies up to INLINE_BODY_BYTES_MAX. */
  put(request: PutRequest): Promise<PutOutcome>;
  /** Bodies of any length; ends up as `put` when the body turns out to be small. */
  putStream(request: PutStreamRequest): Promise<PutOutcome>;
  /** Other metadata for the same body. */
  amend(request: AmendRequest): Promise<PutOutcome>;
  /** Names over the whole ring. */
  list(request: ListRequest): Promise<ListOutcome>;
  get(request: GetRequest): Promise<GetOutcome>;
  delete(request: DeleteRequest): Promise<DeleteOutcome>;
}
