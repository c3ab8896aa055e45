/** How nodes exchange what they have written to a bucket with a quota. Source: docs/internals/protocol/quotas.md. */
import type { MonotonicMs } from '../domain/instant.ts';

/** Each may be negative. */
export type QuotaAmount = Readonly<Record<'bytes' | 'objects' | 'metadataBytes', number>>;

/** When a measurement began and when it was published, in Unix milliseconds. */
export interface CountWindow {
  readonly countedMs: number;
  readonly publishedMs: number;
}

export interface ReportRequest extends CountWindow {
  /** The sender may use up the free space, so the receiver loses its share. False if the report is only displayed. */
  readonly isExchange: boolean;
}

/** Bounds on the part of a node's net writes that a measurement includes. */
export interface CountedWrites {
  readonly minCounted: QuotaAmount;
  readonly maxCounted: QuotaAmount;
}

/** One node's ledger of a bucket. Times are in Unix milliseconds. */
export interface QuotaReport extends CountedWrites {
  /** When the node started. It has forgotten its earlier writes. */
  readonly startedMs: number;
  readonly openedMs: number;
  /** The node's writes minus its deletes, since it opened the ledger. */
  readonly net: QuotaAmount;
  /** The usage that no ledger accounts for. Null if the node has not read a measurement. */
  readonly base: QuotaAmount | null;
}

export interface PeerReports {
  /** By node ID. */
  readonly reports: ReadonlyMap<string, QuotaReport>;
  /**
   * Since when each member without a report, and the last to be removed, is known to have been down. Null for one that
   * may still be writing: it is slow, cut off from this node, of an earlier release, or has only just failed.
   */
  readonly downSince: readonly (MonotonicMs | null)[];
}

/** The receiving side. `bucket` is a bucket's name and ID. */
export interface QuotaResponder {
  report(bucket: string, request: ReportRequest): QuotaReport;
  /** Frees what this node has charged for an aborted upload, and returns the stored part of it. */
  cancelUpload(bucket: string, uploadId: string): QuotaAmount;
}

/** Calls the responders of the other members. Never rejects: a member that does not reply is left out. */
export interface QuotaPeers {
  /** Includes this node. */
  countMembers(): number;
  fetchReports(bucket: string, request: ReportRequest): Promise<PeerReports>;
  cancelUpload(bucket: string, uploadId: string): Promise<readonly QuotaAmount[]>;
}
