/** The metadata entry by which bucket replication marks its copies. */

/** ETags cannot identify a copy, because they depend on part sizes and on encryption. */
export const SOURCE_HEADER = 'x-amz-meta-dht-source';
/** The bucket ID, the version's sequence number, which is captured, and the digest of the tags. */
export const SOURCE_ID = /^[\da-f]+-([\da-f]+)-[\da-f]+$/;

/** Without the marker, metadata such as `dht-carried` is a client's own, and has no special meaning. */
export function hasReplicationMarker(headers: ReadonlyMap<string, string>): boolean {
  return SOURCE_ID.test(headers.get(SOURCE_HEADER) ?? '');
}
