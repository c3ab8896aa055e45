/**
 * What an orchestrator (Kubernetes) knows and a node may ask: how many nodes are wanted, and the record that all nodes
 * of one installation share. Nothing here is ever truth about ownership or liveness, and nothing waits for it but
 * founding a ring: an orchestrator that doesn't answer is "unknown", and doubt is harmless.
 * Source: protocol#bootstrap; [K8s StatefulSet] "Deployment and Scaling Guarantees".
 */

/** How many nodes are wanted, by a fresh read. */
export type DesiredNodes =
  | {
      readonly kind: 'known';
      /** Of the set itself: another one under the same name is another installation. */
      readonly uid: string;
      readonly replicas: number;
      /** Ordinal of the first node. */
      readonly firstOrdinal: number;
      readonly isDeleting: boolean;
    }
  /** There is no such set (any more). */
  | { readonly kind: 'gone' }
  /** No answer, no right to ask, or an answer that makes no sense. */
  | { readonly kind: 'unknown'; readonly detail: string };

/** State shared by the nodes of one installation. It outlives an uninstall. Null: the entry is empty. */
export interface ClusterRecord {
  readonly secret: string | null;
  readonly clusterId: string | null;
  /** UID of the StatefulSet in which cluster `clusterId` last started. */
  readonly statefulSetUid: string | null;
  /** Who may use the gateway: lines of `name:token`, or EVERYBODY. */
  readonly tokens: string | null;
}

/** In place of tokens: the gateway needs none. */
export const EVERYBODY = 'anonymous';

export type ClusterRecordOutcome =
  | { readonly kind: 'record'; readonly record: ClusterRecord; readonly version: string }
  | { readonly kind: 'unknown'; readonly detail: string };

export type FillOutcome =
  | { readonly kind: 'filled' }
  /** Somebody else changed the record in between: read it again. */
  | { readonly kind: 'conflict' }
  | { readonly kind: 'unknown'; readonly detail: string };

/** Data volume claims that predate the current StatefulSet and may therefore hold an earlier installation's data. */
export type RetainedClaims =
  | { readonly kind: 'known'; readonly statefulSetUid: string; readonly names: readonly string[] }
  | { readonly kind: 'unknown'; readonly detail: string };

/** Whether a node may found the ring of its installation. */
export type FoundingPermit = { readonly kind: 'permitted' } | { readonly kind: 'refused'; readonly detail: string };

/** Never rejects, and answers within a bounded time. */
export interface ClusterInfo {
  desired(): Promise<DesiredNodes>;
  retainedClaims(): Promise<RetainedClaims>;
  record(): Promise<ClusterRecordOutcome>;
  /** Writes these entries if the record still has the version. */
  fill(entries: Partial<ClusterRecord>, version: string): Promise<FillOutcome>;
}
