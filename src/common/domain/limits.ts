/**
 * Limits shared between modules. A limit used by only one module belongs in its options. `assertLimits` checks their
 * consistency at startup.
 */
import { assert } from './errors/assert.ts';

/** Maximum UTF-8 length of an S3 object key. */
export const MAX_OBJECT_KEY_BYTES = 1024;
/** Maximum UTF-8 length of a client-supplied name: bucket, slash and object key. */
export const MAX_OBJECT_NAME_BYTES = 63 + 1 + MAX_OBJECT_KEY_BYTES;
/** Maximum length of any name in the key-value layer, including internal names for object versions and parts. */
export const MAX_NAME_BYTES = 1280;
/** Largest *small* body, which is always held in memory, and is read with its record (protocol#large-bodies). */
export const MAX_INLINE_BODY_BYTES = 128 * 1024;
/** Smallest body that an erasure code divides into shards. It takes precedence over MAX_INLINE_BODY_BYTES. */
export const MIN_CODED_BODY_BYTES = 32 * 1024;
/** The unit of checksums, range reads and failover between replicas. */
export const CHUNK_BYTES = 256 * 1024;
/** 5 TiB, as in S3. An object must also fit on the disk of each replica. */
export const MAX_OBJECT_BYTES = 5 * 2 ** 40;

/** A file of `dht config export`. */
export const MAX_CONFIG_FILE_BYTES = 16 * 2 ** 20;
/** A file of --declaration-file. A Kubernetes ConfigMap has the same limit. */
export const MAX_DECLARATION_BYTES = 2 ** 20;
/** The ZIP file of `mc admin cluster iam export`. */
export const MAX_IAM_EXPORT_BYTES = 8 * 2 ** 20;
/** A replica that lags an upload by more than this is dropped and repaired later (protocol#large-bodies). */
export const MAX_BODY_LAG_BYTES = 8 * 1024 * 1024;
/** How long a replaced large body remains readable after its last read. A stalled download renews it. */
export const BODY_LINGER_MS = 20_000;
/** A large-body transfer is aborted after this long without progress. */
export const BODY_STALL_TIMEOUT_MS = 30_000;
/** Maximum entries per listing page. */
export const MAX_LIST_PAGE_SIZE = 1000;
/** To skip invisible keys, a listing may read this many entries at a time, however few were requested. */
export const SKIP_PAGE_SIZE = 100;
/** Maximum size of a frame header (protocol#frames). */
export const MAX_FRAME_METADATA_BYTES = 128 * 1024;
/** Maximum size of a frame body (protocol#frames). */
export const MAX_FRAME_BODY_BYTES = 1024 * 1024;
/** Maximum combined size of user metadata names and values, as in S3. */
export const MAX_META_BYTES = 2048;
/** Maximum user metadata entries on a new object, which bounds the cost of a listing. Stored objects may have more. */
export const MAX_META_ENTRIES = 200;
export const MAX_CONTENT_TYPE_BYTES = 256;
export const MAX_BUCKET_POLICY_BYTES = 20 * 1024;
/** The OIDC subjects that one user may trust. */
export const MAX_WEB_IDENTITIES = 100;
/** Maximum UTF-8 length of a record's `value`. */
export const MAX_RECORD_VALUE_BYTES = 48 * 1024;
/** Maximum chunk CRCs in a record. Only early releases wrote any; the body file holds the CRCs of all its chunks. */
export const MAX_RECORD_CHUNK_CRCS = 8192;
export const PING_INTERVAL_MS = 500;
export const PING_TIMEOUT_MS = 500;
/** Consecutive missed pings after which a neighbor is considered unreachable. */
export const MAX_PING_MISSES = 3;
/** Length of the successor list. */
export const MAX_SUCCESSORS = 4;
/** Overall deadline for an operation on a small object. */
export const OPERATION_DEADLINE_MS = 30_000;
/** How long an uploaded body is kept if no record references it. Must far exceed every operation deadline (R7). */
export const STAGING_TTL_MS = 24 * 3600 * 1000;
/** Maximum clock skew. A peer's ballot that is further ahead does not advance the local hybrid logical clock (R2). */
export const MAX_HLC_SKEW_MS = 60_000;
/** Clocks that differ by at most this much count as agreeing. */
export const MAX_CLOCK_ERROR_MS = 1_000;
/** How far the timestamp in an idempotency key may be ahead of the node's clock. */
export const MAX_CLIENT_CLOCK_SKEW_MS = 5_000;
/** Maximum names per page when listing the objects stored on one node. */
export const MAX_FILES_PAGE_SIZE = 10_000;
/** The index stores epochs in four bytes, enough for one layout change per second for 136 years. */
export const MAX_EPOCH = 2 ** 32 - 1;
/** The largest supported cluster. Every node stores the full token assignment (protocol#layouts). */
export const MAX_MEMBERS = 1000;
/** Nodes that one rebalance can add. Further join requests are not queued, and their senders retry. */
export const MAX_PENDING_JOINS = 100;
/** A transitional layout lists a replacement next to the member that it replaces. */
export const MAX_LAYOUT_MEMBERS = MAX_MEMBERS + MAX_PENDING_JOINS;
/** Maximum forced recoveries from quorum loss. A cluster that reaches this limit must be rebuilt. */
export const MAX_RECOVERIES = 64;
export const MIN_CLUSTER_SECRET_BYTES = 32;

/** Throws if the limits are inconsistent. Called once at startup. */
export function assertLimits(): void {
  assert(MAX_INLINE_BODY_BYTES <= CHUNK_BYTES, 'an inline body must fit in one chunk');
  assert(CHUNK_BYTES <= MAX_FRAME_BODY_BYTES, 'a chunk must fit in one frame');
  assert(MAX_OBJECT_NAME_BYTES + 128 <= MAX_NAME_BYTES, 'names must leave room for internal suffixes');
  const recordBytes = MAX_RECORD_VALUE_BYTES + 4 * MAX_RECORD_CHUNK_CRCS + MAX_META_BYTES + MAX_CONTENT_TYPE_BYTES;
  assert(
    MAX_NAME_BYTES + recordBytes < (3 / 4) * MAX_FRAME_METADATA_BYTES,
    'a record must fit in a frame header, with room for the other fields',
  );
  assert(PING_TIMEOUT_MS <= PING_INTERVAL_MS, 'a ping must time out before the next one is due');
  assert(
    STAGING_TTL_MS > 100 * OPERATION_DEADLINE_MS,
    'a staged body must outlive every operation that can reference it',
  );
}
