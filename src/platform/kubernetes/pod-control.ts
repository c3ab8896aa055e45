/** Interface to the pods of this node's StatefulSet, for the disruption guard. Source: protocol#disruptions. */

/**
 * Selects a pod's disruption budget. `blocked` permits no eviction, and `allowed` has no budget. Unlabeled pods share
 * a budget that permits one eviction, and only while every pod of the StatefulSet is ready and unlabeled.
 */
export type EvictionLabel = 'blocked' | 'allowed' | null;

/**
 * Why a scale-down waits for the operator. `consent` and `code`: too few members would remain for the replication
 * factor or the erasure code. `space`: the data does not fit on them. `members`: some are down or have not joined.
 */
export const SCALE_DOWN_OBSTACLES = ['consent', 'code', 'space', 'members'] as const;

export interface ScaleDownObstacle {
  readonly kind: (typeof SCALE_DOWN_OBSTACLES)[number];
  readonly detail: string;
}

/** What the nodes record on a pod. It is deleted with the pod. */
export interface PodMarks {
  readonly eviction: EvictionLabel;
  /** Whether the pod's node cannot reach a majority of the members. */
  readonly isInMinority: boolean;
  /** Why this surplus pod may not leave. Its peers report that, because it has left the Service. */
  readonly obstacle: ScaleDownObstacle | null;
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
  /** Null unless the pod is terminating. `deadlineMs` is the Unix time at which its grace period ends. */
  readonly deletion: { readonly graceMs: number; readonly deadlineMs: number; readonly isEviction: boolean } | null;
}

/** The type of each event. `Warning` is for those that last until the operator acts. */
export const EVENT_TYPES = {
  DrainBlocked: 'Normal',
  ShutdownDelayed: 'Normal',
  MovingPod: 'Normal',
  ScaleDownBlocked: 'Warning',
  SecretMissing: 'Warning',
} as const;

export type EventReason = keyof typeof EVENT_TYPES;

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
  /** Keeps the marks that are not given. Fails if the pod has changed since it was read. */
  markPod(pod: Pod, marks: Partial<PodMarks>): Promise<PodResult>;
  /** Makes Kubernetes recompute the budget that selects this pod. */
  touchPod(pod: Pod): Promise<PodResult>;
  /** Fails if the pod's budget permits no eviction. */
  evictPod(name: string, options: { readonly isDryRun: boolean }): Promise<PodResult>;
  /** Fails if the pod has changed since it was read. */
  deletePod(pod: Pod, graceMs: number): Promise<PodResult>;
  createEvent(pod: Pod, reason: EventReason, message: string): Promise<PodResult>;
}

/** Creates an event for the named pod, unless the pod cannot be read. */
export async function createPodEvent(
  pods: Pick<PodControl, 'listPods' | 'createEvent'>,
  podName: string,
  reason: EventReason,
  message: string,
): Promise<void> {
  const listing = await pods.listPods();
  const pod = listing.kind === 'ok' ? listing.value.find(({ name }) => name === podName) : undefined;
  if (pod !== undefined) await pods.createEvent(pod, reason, message);
}
