/** Interface to the pods of this node's StatefulSet, for the disruption guard. Source: protocol#disruptions. */

/**
 * Selects a pod's disruption budget. `blocked` permits no eviction, and `allowed` has no budget. Unlabeled pods share
 * a budget that permits one eviction, and only while every pod of the StatefulSet is ready and unlabeled.
 */
export type EvictionLabel = 'blocked' | 'allowed' | null;

/** What the nodes record on a pod. It is deleted with the pod. */
export interface PodMarks {
  readonly eviction: EvictionLabel;
  /** Whether the pod's node cannot reach a majority of the members. */
  readonly isInMinority: boolean;
}

export interface Pod extends PodMarks {
  readonly name: string;
  readonly uid: string;
  /** The resource version. */
  readonly version: string;
  /** UID of the controller, or null if the pod has been orphaned. */
  readonly ownerUid: string | null;
  /** The StatefulSet revision that the pod was created from. */
  readonly revision: string;
  readonly isReady: boolean;
  /** Null unless the pod is terminating. */
  readonly deletion: { readonly graceMs: number; readonly isEviction: boolean } | null;
}

export type PodResult<T = unknown> =
  | { readonly kind: 'ok'; readonly value: T }
  /** The node lacks the permission. */
  | { readonly kind: 'denied'; readonly detail: string }
  | { readonly kind: 'unknown'; readonly detail: string };

/** Methods never reject and always complete within a bounded time. */
export interface PodControl {
  /** An uncached read. */
  listPods(): Promise<PodResult<readonly Pod[]>>;
  /** Whether the disruption budget for the label `blocked` exists. */
  hasBudget(): Promise<PodResult<boolean>>;
  /** Fails if the pod has changed since it was read. */
  markPod(pod: Pod, marks: PodMarks): Promise<PodResult>;
  /** Fails if the pod has changed since it was read. */
  deletePod(pod: Pod, graceMs: number): Promise<PodResult>;
  createEvent(pod: Pod, reason: string, message: string): Promise<PodResult>;
}
