/**
 * Interface to Kubernetes, which provides the desired node count and a record (a Secret) shared by all nodes of the
 * installation. Kubernetes never determines data ownership or node liveness. Only cluster bootstrap requires a
 * response, so an `unknown` result is always safe.
 *
 * Source: protocol#bootstrap; [K8s StatefulSet] "Deployment and Scaling Guarantees".
 */

export interface StatefulSetState {
  readonly kind: 'known';
  /** Changes when the StatefulSet is recreated, by a reinstall or a volume expansion. */
  readonly uid: string;
  readonly replicas: number;
  /** Ordinal of the first node. */
  readonly firstOrdinal: number;
  readonly isDeleting: boolean;
  /** Whether the operator has consented to this replica count even if it is below the replication factor. */
  readonly acceptsFewerReplicas: boolean;
  /** Whether a pod's data outlives its removal by a scale-down. */
  readonly retainsVolumes: boolean;
  /** The revision of the current pod template, or null until the controller has observed the latest change. */
  readonly updateRevision: string | null;
  /** How many of the first pods a rolling update skips. Null if the update strategy is OnDelete. */
  readonly partition: number | null;
}

/** The desired node count, from an uncached read. */
export type DesiredNodes =
  | StatefulSetState
  /** The StatefulSet does not exist. */
  | { readonly kind: 'gone' }
  /** The request timed out, was denied, or returned an invalid response. */
  | { readonly kind: 'unknown'; readonly detail: string; readonly isDenied?: boolean };

/** State shared by the nodes of one installation. It survives an uninstall. Unset entries are null. */
export interface ClusterRecord {
  readonly secret: string | null;
  /** While there is no `secret`: the comma-separated UIDs of the pods that have found their volume empty. */
  readonly emptyPods: string | null;
  readonly clusterId: string | null;
  /** UID of the StatefulSet in which cluster `clusterId` last started. */
  readonly statefulSetUid: string | null;
  /** The most host outages that the placement has tolerated, as COUNT:CLUSTER_ID. */
  readonly hostTolerance: string | null;
  /** The attempts to restore the host tolerance by evicting a pod. */
  readonly podMoves: string | null;
  /** ACCESS_KEY:SECRET_KEY. */
  readonly rootKey: string | null;
  /** Copies of the two parts of `rootKey`, for clients. */
  readonly rootAccessKey: string | null;
  readonly rootSecretKey: string | null;
}

export type ClusterRecordOutcome =
  | { readonly kind: 'record'; readonly record: ClusterRecord; readonly version: string }
  | { readonly kind: 'unknown'; readonly detail: string };

export type RecordUpdateOutcome =
  | { readonly kind: 'updated' }
  /** The record was modified concurrently. Read it again. */
  | { readonly kind: 'conflict' }
  | { readonly kind: 'unknown'; readonly detail: string };

/**
 * PersistentVolumeClaims that predate the current StatefulSet and may therefore hold an earlier installation's data.
 */
export type RetainedClaims =
  | { readonly kind: 'known'; readonly statefulSetUid: string; readonly names: readonly string[] }
  | { readonly kind: 'unknown'; readonly detail: string };

/** A PersistentVolumeClaim that has a volume, and may therefore hold data. */
export interface DataClaim {
  readonly name: string;
  readonly podName: string;
  /** Created by hand for a StatefulSet that has never changed, so that only an existing pod can have used it. */
  readonly isPrecreated: boolean;
}

export type DataClaims =
  | { readonly kind: 'known'; readonly claims: readonly DataClaim[] }
  | { readonly kind: 'unknown'; readonly detail: string };

/** Whether a node may bootstrap its installation's cluster. */
export type BootstrapAuthorization =
  | { readonly kind: 'authorized' }
  | { readonly kind: 'denied'; readonly detail: string };

/** The zone label of a host, which is '' if the host has none. */
export type HostZone =
  | { readonly kind: 'known'; readonly zone: string }
  | { readonly kind: 'unknown'; readonly detail: string };

/** Methods never reject and always complete within a bounded time. */
export interface ClusterInfo {
  getDesiredNodes(): Promise<DesiredNodes>;
  getHostZone(host: string): Promise<HostZone>;
  listRetainedClaims(): Promise<RetainedClaims>;
  listDataClaims(): Promise<DataClaims>;
  readRecord(): Promise<ClusterRecordOutcome>;
  /** Writes the entries if the record is still at `version`. An empty value removes its entry. */
  updateRecord(entries: Partial<ClusterRecord>, version: string): Promise<RecordUpdateOutcome>;
}
