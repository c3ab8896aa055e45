/** Invalidates the caches of system records on other nodes. Source: protocol#cache-invalidation. */

/** No node serves a cached record that is older than this, whether or not an invalidation reaches it. */
export const MAX_CACHE_AGE_MS = 5_000;

export interface Invalidation {
  /** The name of a system record that has changed. */
  readonly name: string;
  /** For a bucket: a node confirms only after the object writes that it has in flight have ended. */
  readonly drainsWrites: boolean;
}

/** Resolves to whether the node no longer uses what it has read before the call. Never rejects. */
export type InvalidationHandler = (invalidation: Invalidation) => Promise<boolean>;

export interface CachePeers {
  /** Resolves to true only if all other nodes have confirmed. Never rejects. */
  broadcast(invalidation: Invalidation): Promise<boolean>;
  /** Whether this node serves without being a member, as at the end of a leave. No invalidation then reaches it. */
  isOutsideLayout(): boolean;
}
