/**
 * The durable progress of the scan, in two local files. The cursor is small enough to be saved on a full disk. The
 * usage counted so far is not, and a scan that loses it goes on without counting.
 */
import type { LocalReplica, Ownership } from '../../common/ports/local-replica.ts';
import type { BucketTotal } from './usage-reports.ts';

/** Everything up to here has been scanned. Buckets are scanned in name order, and their keys before their uploads. */
export interface ScanPosition {
  readonly bucket: string;
  readonly phase: 'keys' | 'uploads';
  /** The name of the last register, or null if the phase has not begun. */
  readonly after: string | null;
}

/** Times are in Unix milliseconds. */
export interface ScanCursor {
  /** When the running scan began, or else when the next one is due. */
  readonly startMs: number;
  /** When the last scan ended or, before the first one, when the node first started. */
  readonly finishedMs: number;
  /** Null between scans. */
  readonly position: ScanPosition | null;
}

export interface ScanCounts {
  readonly ownership: Ownership;
  readonly totals: Map<string, BucketTotal>;
}

export interface ScanState {
  readonly cursor: ScanCursor;
  readonly counts: ScanCounts | null;
}

interface StoredCounts {
  /** The cursor to which the totals belong, as saved. */
  readonly cursor: string;
  readonly ownership: Ownership;
  readonly totals: [string, BucketTotal][];
}

/** Returns null if no cursor has been saved, or if it is damaged. */
export async function loadScanState(localReplica: LocalReplica): Promise<ScanState | null> {
  const text = await localReplica.readState('scan-cursor').catch(() => null);
  if (text === null) return null;
  const cursor = JSON.parse(text) as ScanCursor;
  const countsText = cursor.position === null ? null : await localReplica.readState('scan-counts').catch(() => null);
  const stored = countsText === null ? null : (JSON.parse(countsText) as StoredCounts);
  // Totals that belong to another position would count some objects twice, or not at all.
  const counts = stored?.cursor === text ? { ownership: stored.ownership, totals: new Map(stored.totals) } : null;
  return { cursor, counts };
}

/** @throws If the cursor cannot be saved. */
export async function saveScanState(localReplica: LocalReplica, { cursor, counts }: ScanState): Promise<void> {
  const text = JSON.stringify(cursor);
  if (counts !== null) {
    const stored: StoredCounts = { cursor: text, ownership: counts.ownership, totals: [...counts.totals] };
    await localReplica.writeState('scan-counts', JSON.stringify(stored)).catch(() => undefined);
  }
  await localReplica.writeState('scan-cursor', text);
}
