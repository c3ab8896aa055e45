/**
 * All externally visible error codes, with HTTP status, retryability and remedy. docs/reference/errors.md is generated
 * from this table.
 */
export interface ErrorCatalogEntry {
  readonly status: number;
  readonly retryable: boolean;
  /** The `title` field of the RFC 9457 error response. */
  readonly title: string;
  /** What the client or operator should do. */
  readonly remedy: string;
}

export const ERRORS = {
  DHT_ERR_NAME_EMPTY: {
    status: 400,
    retryable: false,
    title: 'The object name is empty',
    remedy: 'Add a name of 1 to 1,088 bytes after /v1/objects/.',
  },
  DHT_ERR_NAME_TOO_LONG: {
    status: 400,
    retryable: false,
    title: 'The object name exceeds 1,088 bytes',
    remedy: 'Shorten the name. The limit applies to UTF-8 bytes after percent-decoding.',
  },
  DHT_ERR_NAME_INVALID: {
    status: 400,
    retryable: false,
    title: 'The object name is invalid',
    remedy: 'Percent-encode the name once. It must be valid UTF-8 without NUL characters.',
  },
  DHT_ERR_NAME_DOT_SEGMENT: {
    status: 400,
    retryable: false,
    title: 'The object name contains a "." or ".." segment',
    remedy: 'Use a name without these segments, because many HTTP clients normalize them away.',
  },
  DHT_ERR_REQUEST_INVALID: {
    status: 400,
    retryable: false,
    title: 'The request is invalid',
    remedy: 'Correct the header or parameter named in the error detail.',
  },
  DHT_ERR_KEY_TIME_AHEAD: {
    status: 400,
    retryable: false,
    title: "The Idempotency-Key timestamp is ahead of the node's clock",
    remedy: 'The write was not applied. Correct the client clock, or generate a new key from the Date response header.',
  },
  DHT_ERR_UNAUTHORIZED: {
    status: 401,
    retryable: false,
    title: 'Valid credentials are required',
    remedy:
      'Send "Authorization: Bearer ACCESS_KEY:SECRET_KEY"; the CLI reads the key from DHT_TOKEN. For the admin ' +
      'port, the cluster secret also suffices: pass --cluster-secret-file.',
  },
  DHT_ERR_FORBIDDEN: {
    status: 403,
    retryable: false,
    title: 'Access denied',
    remedy: 'Request access from the bucket owner, or have an administrator run "dht user grant".',
  },
  DHT_ERR_QUOTA_EXCEEDED: {
    status: 403,
    retryable: false,
    title: 'The bucket quota is exceeded',
    remedy: 'Delete objects or noncurrent versions, or raise the quota with "dht bucket quota".',
  },
  DHT_ERR_CROSS_SITE: {
    status: 403,
    retryable: false,
    title: 'Cross-site request blocked',
    remedy:
      'The Host or Origin header names a site that the node does not trust, as when another website uses your ' +
      "browser. If the site is yours, add it to the server's --allowed-hosts, or send a valid bearer token.",
  },
  DHT_ERR_NOT_FOUND: {
    status: 404,
    retryable: false,
    title: 'The resource was not found',
    remedy: 'Check the name. Names are compared byte for byte.',
  },
  DHT_ERR_ROUTE_NOT_FOUND: {
    status: 404,
    retryable: false,
    title: 'The route does not exist',
    remedy: 'See /v1/openapi.json for the routes on this port.',
  },
  DHT_ERR_METHOD_NOT_ALLOWED: {
    status: 405,
    retryable: false,
    title: 'The method is not allowed for this route',
    remedy: 'Use a method listed in the Allow header.',
  },
  DHT_ERR_CONFLICT: {
    status: 409,
    retryable: false,
    title: 'The request conflicts with the current state',
    remedy: 'See the error detail. "dht status" shows the node state.',
  },
  DHT_ERR_DRIVE_NEEDED: {
    status: 409,
    retryable: false,
    title: 'The cluster cannot spare the drive',
    remedy:
      'Some data would be unavailable without it. Bring the drives that "dht status" names back online, let them ' +
      'catch up, and repeat "dht drive offline" or "dht drive replace". Adding --force skips this check, and can ' +
      'lose data.',
  },
  DHT_ERR_REQUEST_TIMEOUT: {
    status: 408,
    retryable: true,
    title: 'The request body did not arrive in time',
    remedy: 'Send the request again. On a slow link, use fewer parallel transfers.',
  },
  DHT_ERR_LENGTH_REQUIRED: {
    status: 411,
    retryable: false,
    title: 'The content length is required',
    remedy: 'Send Content-Length or use chunked transfer encoding.',
  },
  DHT_ERR_PRECONDITION_FAILED: {
    status: 412,
    retryable: false,
    title: 'The precondition failed',
    remedy: 'Read the object again and use its current ETag or version token.',
  },
  DHT_ERR_TOO_LARGE: {
    status: 413,
    retryable: false,
    title: 'The request body is too large',
    remedy: 'The error detail gives the limit. Split the object or form into smaller requests.',
  },
  DHT_ERR_RANGE_NOT_SATISFIABLE: {
    status: 416,
    retryable: false,
    title: 'The requested range is not satisfiable',
    remedy: 'The Content-Range header gives the object size.',
  },
  DHT_ERR_DIGEST_MISMATCH: {
    status: 422,
    retryable: false,
    title: 'The body does not match the supplied digest',
    remedy: 'Nothing was stored. Upload the body again.',
  },
  DHT_ERR_KEY_REUSED: {
    status: 422,
    retryable: false,
    title: 'The Idempotency-Key was already used for a different write to this object',
    remedy: 'The write was not applied. Use a unique key for each write, and retry with the same body and headers.',
  },
  DHT_ERR_INTERNAL: {
    status: 500,
    retryable: false,
    title: 'Internal error',
    remedy: "Report the request ID together with the node's log.",
  },
  DHT_ERR_SECRET_NEEDED: {
    status: 501,
    retryable: false,
    title: 'The node has no secret for encrypting keys',
    remedy:
      'Access keys and encrypted objects need the cluster secret, which is missing or wrong on this node. Start all ' +
      'nodes with the same --cluster-secret-file. If the secret is lost, see docs/operations/credentials.md.',
  },
  DHT_ERR_NO_QUORUM: {
    status: 503,
    retryable: true,
    title: 'Too few replicas responded to reach a quorum',
    remedy: 'Retry. If the error persists, check "dht status" for down nodes.',
  },
  DHT_ERR_DATA_LOST: {
    status: 500,
    retryable: false,
    title: 'The data is lost',
    remedy:
      'Run "dht lost" to list the lost items. Restore each from a copy with "dht lost adopt", or delete it ' +
      'permanently with "dht lost discard". See docs/operations/lost-data.md.',
  },
  DHT_ERR_BODY_GONE: {
    status: 503,
    retryable: true,
    title: 'No replica still has the data of a read in progress',
    remedy: 'Read the object again; it was probably replaced or deleted. If the error persists, run "dht fsck".',
  },
  DHT_ERR_EARLIER_TRY_UNKNOWN: {
    status: 409,
    retryable: false,
    title: 'The node cannot determine whether an earlier request with this Idempotency-Key was applied',
    remedy:
      'The current request was not applied. If you never sent this key before, retry with a new key generated ' +
      'from the Date response header. Otherwise, read the object to check whether the earlier request was ' +
      'applied.',
  },
  DHT_ERR_OUTCOME_UNKNOWN: {
    status: 503,
    retryable: true,
    title: 'The write may or may not have been applied',
    remedy: 'Read the object, or retry with the same Idempotency-Key or condition.',
  },
  DHT_ERR_NOT_READY: {
    status: 503,
    retryable: true,
    title: 'The node is not ready',
    remedy: 'Retry. /readyz reports what the node is waiting for.',
  },
  DHT_ERR_KEY_UNAVAILABLE: {
    status: 503,
    retryable: true,
    title: 'The node cannot get the encryption key from Vault',
    remedy: 'Retry. No data is lost. "dht sse-key status" shows the reason.',
  },
  DHT_ERR_PROVIDER_UNAVAILABLE: {
    status: 503,
    retryable: true,
    title: 'The OIDC provider is unavailable',
    remedy: 'Retry, or sign in with an access key. The node log names the request to the provider that failed.',
  },
  DHT_ERR_TOO_MANY_ATTEMPTS: {
    status: 429,
    retryable: true,
    title: 'Too many failed sign-in attempts',
    remedy:
      'Check the credentials, stop any client at this address that uses invalid ones, and retry in a few seconds.',
  },
  DHT_ERR_OVERLOADED: {
    status: 503,
    retryable: true,
    title: 'The node is overloaded',
    remedy: 'Retry after the delay in the Retry-After header.',
  },
  DHT_ERR_NO_SEED_ANSWERED: {
    status: 503,
    retryable: true,
    title: 'No seed node responded in time',
    remedy: 'Check the addresses, the cluster secret and the network policy.',
  },
  DHT_ERR_DISK_FULL: {
    status: 507,
    retryable: true,
    title: 'The disk is too full for this write',
    remedy: 'Add nodes or expand the volume. Deletes still work.',
  },
  // The remaining errors abort a node startup or a peer connection. They appear in logs, not in HTTP responses.
  DHT_ERR_SETTING_INVALID: {
    status: 500,
    retryable: false,
    title: 'A setting is unknown or invalid',
    remedy: 'The message gives the setting, its value and the allowed values.',
  },
  DHT_ERR_DATA_DIR_FOREIGN: {
    status: 500,
    retryable: false,
    title: 'The data directory belongs to another node',
    remedy: 'Start the node with its previous --host and --port, or give a new node its own directory.',
  },
  DHT_ERR_MINIO_VOLUME: {
    status: 500,
    retryable: false,
    title: "MinIO's volume cannot be converted or served",
    remedy: 'The message says how to continue. See docs/guides/minio-drop-in.md#conversion-details.',
  },
  DHT_ERR_DATA_DIR_IN_USE: {
    status: 500,
    retryable: false,
    title: 'The data directory is in use by another process',
    remedy: 'Stop that process first.',
  },
  DHT_ERR_ROLLED_BACK: {
    status: 500,
    retryable: false,
    title: 'The data directory is older than the cluster remembers',
    remedy:
      'The node has exited and changed nothing. If only this volume was restored or damaged, start the other ' +
      'members, then restart this node. It checks that they can serve all data, sets its own data aside, and is ' +
      'refilled from them. If several volumes were, start every node with --restore ID, where ID is a name that you ' +
      'have not used for a restore before. See docs/operations/snapshot-restore.md. If they are a file copy of ' +
      'running nodes, first run the "dht salvage" command that the start has logged.',
  },
  DHT_ERR_DATA_DIR_NEWER: {
    status: 500,
    retryable: false,
    title: 'The data directory was written by a newer version',
    remedy: 'Run the newer version. The data directory cannot be downgraded.',
  },
  DHT_ERR_DATA_DAMAGED: {
    status: 500,
    retryable: false,
    title: 'Stored data is corrupt',
    remedy:
      'If the node does not start, keep its data directory and see docs/operations/salvage.md. ' +
      'Otherwise run "dht fsck".',
  },
  DHT_ERR_DISK_FAILED: {
    status: 500,
    retryable: false,
    title: 'A disk write failed',
    remedy: 'The node exits to protect the data. Check the volume, then restart the node.',
  },
  DHT_ERR_CLUSTER_FOREIGN: {
    status: 500,
    retryable: false,
    title: 'The peer belongs to another cluster',
    remedy: 'Check the seed addresses. Clusters cannot be merged.',
  },
  DHT_ERR_PEER_ADDRESS: {
    status: 500,
    retryable: false,
    title: 'A member has an unexpected address',
    remedy:
      'It has either moved, or was started from a copy of a data directory. The message names that member and a ' +
      "second node. If the member has moved, restart either of the two with the other's current address in --join. " +
      'If it is a copy, the rejection is correct. See docs/operations/addresses.md.',
  },
  DHT_ERR_PEER_DUPLICATE: {
    status: 500,
    retryable: false,
    title: 'Two processes have the same node ID',
    remedy:
      'A data directory was copied. Stop the process that has the outdated copy. To tell which one that is, see ' +
      'docs/operations/addresses.md.',
  },
  DHT_ERR_PEER_UNAUTHENTICATED: {
    status: 500,
    retryable: false,
    title: 'The peer has a different cluster secret',
    remedy: 'Configure the same cluster secret on all nodes.',
  },
  DHT_ERR_PEER_VERSION: {
    status: 500,
    retryable: false,
    title: 'The peer supports no common protocol version',
    remedy: 'Upgrade the older node, which may require stopping all nodes. See docs/operations/upgrade.md.',
  },
  DHT_ERR_PEER_PROTOCOL: {
    status: 500,
    retryable: false,
    title: 'The peer sent an invalid frame',
    remedy: 'Check that the address points to the peer port (--port) of a dht node.',
  },
} as const satisfies Record<string, ErrorCatalogEntry>;

export type ErrorCode = keyof typeof ERRORS;

/** An error with a catalog code. Thrown only where the failure cannot be reported through a return value. */
export class DhtError extends Error {
  override readonly name = 'DhtError';
  readonly code: ErrorCode;

  constructor(code: ErrorCode, detail: string, options?: { cause?: unknown }) {
    super(detail, options);
    this.code = code;
  }
}

export function ignoreDhtError(error: unknown): null {
  if (error instanceof DhtError) return null;
  throw error;
}
