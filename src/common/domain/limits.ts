/**
 * Limits shared between modules. A limit used by only one module belongs in its options. `assertLimits` checks their
 * consistency at startup.
 */
import { assert } from './assert.ts';

/** Maximum UTF-8 length of an S3 object key. */
export const OBJECT_KEY_BYTES_MAX = 1024;
/** Maximum UTF-8 length of a client-supplied name: bucket, slash and object key. */
export const OBJECT_NAME_BYTES_MAX = 63 + 1 + OBJECT_KEY_BYTES_MAX;
/** Maximum length of any name, including internal names derived from an object's name. */
export const NAME_BYTES_MAX = 1280;
/** Largest body that is sent in one frame and stored in the log (protocol#large-bodies). */
export const INLINE_BODY_BYTES_MAX = 128 * 1024;
/** The unit of checksums, range reads and failover between replicas. */
export const CHUNK_BYTES = 256 * 1024;
/** 5 TiB, as in S3. An object must also fit on the disk of each replica. */
export const OBJECT_BYTES_MAX = 5 * 2 ** 40;
/** How far a replica may lag an upload before it is dropped and left to repair (protocol#large-bodies). */
export const BODY_LAG_BYTES_MAX = 8 * 1024 * 1024;
/** How long a replaced large body remains readable after its last read. Must exceed the stalls of a slow reader. */
export const BODY_LINGER_MS = 60_000;
/** A large-body transfer is aborted after this long without progress. */
export const BODY_PROGRESS_MS = 30_000;
/** Maximum entries per listing page. */
export const LIST_PAGE_MAX = 1000;
/** Maximum size of a frame header (protocol#frames). */
export const FRAME_HEAD_BYTES_MAX = 64 * 1024;
/** Maximum size of a frame body (protocol#frames). */
export const FRAME_BODY_BYTES_MAX = 1024 * 1024;
/** Maximum combined size of user metadata names and values, as in S3. */
export const META_BYTES_MAX = 2048;
/** Maximum user metadata entries on a new object, which bounds the cost of a listing. Stored objects may have more. */
export const META_ENTRIES_MAX = 200;
export const CONTENT_TYPE_BYTES_MAX = 256;
/** The 0.5 s interval of the original Chord exercise. */
export const PING_INTERVAL_MS = 500;
export const PING_TIMEOUT_MS = 500;
/** Consecutive missed pings after which a neighbor is unreachable, as in the original Chord exercise. */
export const PING_MISSES_MAX = 3;
/** Length of the successor list. */
export const SUCCESSORS_MAX = 4;
/** Overall deadline for an operation on a small object. */
export const OPERATION_DEADLINE_MS = 30_000;
/** How long an unreferenced staged body is kept. Must far exceed every operation deadline (R7). */
export const STAGING_TTL_MS = 24 * 3600 * 1000;
/** How far ahead a ballot in a rejection may be and still advance the local clock (R2). */
export const HLC_SKEW_MAX_MS = 60_000;
/** How far the timestamp in an idempotency key may be ahead of the node's clock. */
export const CLIENT_CLOCK_AHEAD_MAX_MS = 5_000;
/** Maximum names per page of `files` and `backUpFiles`. */
export const FILES_PAGE_MAX = 10_000;
/** The index stores epochs in four bytes, enough for one layout change per second for 136 years. */
export const EPOCH_MAX = 2 ** 32 - 1;
/** The largest cluster that the flat layout is designed for (protocol#layouts). */
export const MEMBERS_MAX = 1000;
/** A cluster that reaches this many forced recoveries must be rebuilt. */
export const RECOVERIES_MAX = 64;
export const CLUSTER_SECRET_BYTES_MIN = 32;

/** Throws if the limits are inconsistent. Called once by each composition root. */
export function assertLimits(): void {
  assert(INLINE_BODY_BYTES_MAX <= CHUNK_BYTES, 'an inline body must fit in one chunk');
  assert(CHUNK_BYTES <= FRAME_BODY_BYTES_MAX, 'a chunk must fit in one frame');
  assert(OBJECT_NAME_BYTES_MAX + 128 <= NAME_BYTES_MAX, 'names must leave room for internal suffixes');
  assert(
    NAME_BYTES_MAX + META_BYTES_MAX + CONTENT_TYPE_BYTES_MAX < FRAME_HEAD_BYTES_MAX / 4,
    'a record must fit in a frame header',
  );
  assert(PING_TIMEOUT_MS <= PING_INTERVAL_MS, 'a ping must time out before the next one is due');
  assert(
    STAGING_TTL_MS > 100 * OPERATION_DEADLINE_MS,
    'a staged body must outlive every operation that can reference it',
  );
}
