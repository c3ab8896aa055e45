/** What the source knows about the off-site copy of a key's current version. Pure. Source: protocol#outbox. */
import { hash } from 'node:crypto';
import type { ObjectVersion } from '../records/object-version.ts';
import { COPY_FAILURES, type CopyOutcome, type Head } from '../records/records.ts';
import type { Seq } from '../records/seq.ts';
import { findReplicationRule, REPLICATION_SUBSCRIPTION, type ReplicationConfig } from './replication-rules.ts';

/**
 * Why a version has no confirmed copy. `queued` awaits its delivery, and `unverified` the next comparison. `paused` is
 * under a disabled rule, and `excluded` under one that leaves out existing objects.
 */
export const WAIT_CAUSES = ['queued', 'unverified', 'unavailable', 'paused', 'excluded', ...COPY_FAILURES] as const;
export type WaitCause = (typeof WAIT_CAUSES)[number];

/** The number of current versions that are due to expire, but have no confirmed copy. Omits zeros. */
export type WaitCounts = { readonly [Cause in WaitCause]?: number };

/** The part of a bucket that determines where its copies are. */
export interface CopySettings {
  readonly id: Seq;
  readonly replication: ReplicationConfig | null;
  readonly recoveryEpoch: number;
}

export type CopyFacts = Pick<Head, 'copy' | 'dirty'>;

/**
 * Binds a `CopyRecord` to a version and a destination. New rules, a new endpoint and the resume after a recovery each
 * change it, because the destination may then lack what it had.
 */
export function computeCopyId({ id, replication, recoveryEpoch }: CopySettings, { seq }: ObjectVersion): string {
  const scope = [id, seq, recoveryEpoch, replication?.destination, replication?.configuredMs];
  return hash('sha256', JSON.stringify(scope), 'base64url').slice(0, 16);
}

/** Returns null if no rule replicates the version, which must be the key's current one. */
export function getCopyState(
  bucket: CopySettings,
  key: string,
  version: ObjectVersion,
  { copy, dirty }: CopyFacts,
): CopyOutcome | WaitCause | null {
  const rule = bucket.replication && findReplicationRule(bucket.replication, key);
  if (rule === null) return null;
  if (copy !== null && copy.id === computeCopyId(bucket, version)) return copy.outcome;
  // A rule that omits existing objects still replicates one that is imported or changed later.
  if (Object.hasOwn(dirty, REPLICATION_SUBSCRIPTION)) return 'queued';
  return version.modifiedMs >= (rule.sinceMs ?? -Infinity) ? 'unverified' : null;
}

/** Whether an enabled rule makes a copy that outlives the key's object, so that an expiration must wait for it. */
export function isArchived({ replication }: CopySettings, key: string): boolean {
  return replication !== null && findReplicationRule(replication, key)?.replicatesDeletes === false;
}

/** Returns why no lifecycle rule may expire the key's current version yet, or null. */
export function findWaitCause(bucket: CopySettings, key: string, head: Head): WaitCause | null {
  const { current, copy } = head;
  if (current?.kind !== 'object' || bucket.replication === null) return null;
  const rule = findReplicationRule(bucket.replication, key);
  if (rule?.replicatesDeletes === false) {
    // An earlier rule may have covered a version that this one leaves out.
    const state = getCopyState(bucket, key, current, head) ?? 'excluded';
    return state === 'copied' ? null : state;
  }
  // Only a disabled rule can outrank the one that applies.
  const isPaused = bucket.replication.rules.some(
    ({ prefix, priority, replicatesDeletes }) =>
      !replicatesDeletes && key.startsWith(prefix) && priority > (rule?.priority ?? -Infinity),
  );
  // An enabled rule would replicate the expiration, and so delete the copy.
  const keepsCopy = rule === null && copy?.outcome === 'copied' && copy.id === computeCopyId(bucket, current);
  return isPaused && !keepsCopy ? 'paused' : null;
}

/** Returns `a + factor * b`, or undefined if that is all zeros. */
export function addWaitCounts(a: WaitCounts = {}, b: WaitCounts = {}, factor: 1 | -1 = 1): WaitCounts | undefined {
  const sums = WAIT_CAUSES.map((cause) => [cause, (a[cause] ?? 0) + factor * (b[cause] ?? 0)] as const);
  const entries = sums.filter(([, count]) => count !== 0);
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}
