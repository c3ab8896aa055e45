/** Object Lock: retention and legal holds. Source: [S3] "Locking objects with Object Lock". */
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { getAttribute, type Attributes } from './attributes.ts';
import type { Bucket, RetentionMode } from './bucket.ts';
import { DAY_MS } from './lifecycle-rules.ts';

export interface Retention {
  readonly mode: RetentionMode;
  /** Unix milliseconds. */
  readonly untilMs: number;
}

const YEAR_DAYS = 365;

export function getRetention(record: Pick<LiveRecord, 'meta'>): Retention | null {
  const mode = getAttribute(record, 'retention-mode');
  const until = getAttribute(record, 'retain-until');
  return mode === null || until === null ? null : { mode: mode as RetentionMode, untilMs: Number(until) };
}

export function hasLegalHold(record: LiveRecord): boolean {
  return getAttribute(record, 'legal-hold') === 'ON';
}

/**
 * Whether the version is protected from deletion.
 *
 * @param isBypassed - The caller bypasses GOVERNANCE retention.
 */
export function isLocked(record: LiveRecord, nowMs: number, isBypassed: boolean): boolean {
  if (hasLegalHold(record)) return true;
  const retention = getRetention(record);
  return retention !== null && retention.untilMs > nowMs && !(isBypassed && retention.mode === 'GOVERNANCE');
}

/** Returns the retention attributes that a new object inherits from its bucket. */
export function defaultRetention({ objectLock }: Bucket, nowMs: number): Attributes {
  const rule = objectLock?.default ?? null;
  if (rule === null) return {};
  const days = rule.unit === 'Years' ? rule.count * YEAR_DAYS : rule.count;
  return { 'retention-mode': rule.mode, 'retain-until': String(nowMs + days * DAY_MS) };
}
