/** Decides whether a pod that replaces MinIO may start on an empty volume. Source: docs/guides/minio-helm.md. */

export interface EmptyPod {
  readonly ordinal: number | null;
  /** Whether the chart has mounted MinIO's claim and Secret. */
  readonly isAttached: boolean;
  readonly isFromMinio: boolean;
  /** The cluster that the installation's Secret records, which it does once the conversion has served. */
  readonly clusterId: string | null;
}

/**
 * Only the first pod's conversion may create the cluster, and only once. Any other cluster would be empty or stale, and
 * would look like a finished takeover to the operator who removes MinIO next.
 *
 * @returns Why the pod must not start, or null.
 */
export function findTakeoverRefusal({ ordinal, isAttached, isFromMinio, clusterId }: EmptyPod): string | null {
  if (isAttached && ordinal !== 0)
    return "only the first pod converts MinIO's volume. To add pods, unset minio.claim once it is ready";
  if (isAttached && !isFromMinio)
    return 'the claim has no .minio.sys. Set minio.claim and minio.subPath to the directory that MinIO served';
  if (isFromMinio && clusterId !== null)
    return (
      `this pod's volume is empty, but MinIO's data was already converted into cluster ${clusterId}. Restore the ` +
      'volume. To convert again, without what clients wrote to dht, remove the clusterId entry of its Secret'
    );
  if (!isFromMinio && clusterId === null)
    return (
      "the first pod has not converted MinIO's volume. Wait if it is running, and otherwise set minio.claim. " +
      "For a new cluster without MinIO's data, set minio.enabled=false"
    );
  return null;
}
