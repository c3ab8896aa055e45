/**
 * Single-writer model of one object: tracks which versions a read may return when some writes have unknown outcomes.
 *
 * Every write is conditional on the version that it replaces, so a delayed write can apply only while that version is
 * current. The valid versions are those reachable from the last confirmed (acknowledged or read) version through
 * pending writes. Any other result is an anomaly, and the object is reread. If a valid version returns, the anomalous
 * reads were stale; if the anomaly persists, the object is lost or resurrected.
 *
 * Absence is version 0 and can recur, so a create with an unknown outcome stays pending indefinitely. At
 * MAX_PENDING_WRITES the canary switches to a new key.
 *
 * Source: [Herlihy & Wing 1990], restricted to a single writer; [Jepsen] "indeterminate" operations.
 */

/** Per-object version number, starting at 1. */
export type Version = number;
export const ABSENT: Version = 0;

/** A conditional write. It is a delete if `result` is ABSENT, and a create if `replaces` is ABSENT. */
export interface Write {
  readonly result: Version;
  readonly replaces: Version;
}

/** Consecutive anomalous reads since the last valid one. */
interface Anomaly {
  readonly seen: Version;
  readonly reads: number;
  /** Monotonic time of the first anomalous read. */
  readonly sinceMs: number;
}

export interface Expectation {
  /** The last acknowledged or read version. If null, the first read is accepted as is. */
  readonly settled: Version | null;
  /** Writes that are in flight or have an unknown outcome. */
  readonly pending: readonly Write[];
  /** The version number of the next write. */
  readonly next: Version;
  readonly doubt: Anomaly | null;
}

/**
 * `anomalous`: not yet confirmed. `stale`: `reads` anomalous reads were followed by a valid one. `unexpected`: this
 * canary never wrote the version.
 */
export type Verdict =
  | { readonly kind: 'expected' }
  | { readonly kind: 'anomalous' }
  | { readonly kind: 'stale'; readonly reads: number }
  | { readonly kind: 'lost' }
  | { readonly kind: 'resurrected' }
  | { readonly kind: 'unexpected' };

export interface DoubtRules {
  /** An anomaly is confirmed after at least this many reads spanning at least `minDurationMs`. */
  readonly readsMin: number;
  readonly forMs: number;
}

export const PENDING_MAX = 4;
export const NOTHING_KNOWN: Expectation = { settled: null, pending: [], next: 1, doubt: null };

/** Whether the current version is known and another pending write is allowed. */
export function isWritable({ settled, pending, doubt }: Expectation): boolean {
  return settled !== null && doubt === null && pending.length < PENDING_MAX;
}

/** Returns the versions that a read may return, or null if any version is valid. */
export function possible({ settled, pending }: Expectation): ReadonlySet<Version> | null {
  return settled === null ? null : findReachableVersions(settled, pending);
}

/** Records a pending write. Call this before the write is sent. */
export function begun(
  expectation: Expectation,
  kind: 'store' | 'delete',
): { readonly expectation: Expectation; readonly write: Write } {
  const { settled, pending, next } = expectation;
  if (settled === null) throw new Error('Cannot write before the current version is known.');
  const write = { result: kind === 'delete' ? ABSENT : next, replaces: settled };
  return {
    expectation: { ...expectation, pending: [...pending, write], next: kind === 'delete' ? next : next + 1 },
    write,
  };
}

/** Records an acknowledged write. Pending writes that were conditional on the replaced version can no longer apply. */
export function acknowledged(expectation: Expectation, write: Write): Expectation {
  return confirmVersion(expectation, removeWrite(expectation.pending, write), write.result);
}

/** Records a write that was definitely not applied. Only a read can confirm the current version. */
export function refused(expectation: Expectation, write: Write): Expectation {
  return { ...expectation, pending: removeWrite(expectation.pending, write) };
}

/** Checks a read against the model. The canary must have no write to this object in flight. */
export function observed(
  expectation: Expectation,
  version: Version,
  nowMs: number,
  thresholds: DoubtRules,
): { readonly expectation: Expectation; readonly verdict: Verdict } {
  const { settled, pending, next, doubt } = expectation;
  const validVersions = possible(expectation);
  if (version >= next) {
    // The object is newer than the model: either the state was rolled back or there is a second writer.
    const advanced = { ...expectation, next: version + 1 };
    return {
      expectation: confirmVersion(advanced, pending, version),
      verdict: { kind: settled === null ? 'expected' : 'unexpected' },
    };
  }
  if (validVersions === null || validVersions.has(version)) {
    return {
      expectation: confirmVersion(expectation, removeAppliedWrites(pending, version), version),
      verdict: doubt === null ? { kind: 'expected' } : { kind: 'stale', reads: doubt.reads },
    };
  }
  const updatedAnomaly: Anomaly = { seen: version, reads: (doubt?.reads ?? 0) + 1, sinceMs: doubt?.sinceMs ?? nowMs };
  if (updatedAnomaly.reads < thresholds.readsMin || nowMs - updatedAnomaly.sinceMs < thresholds.forMs)
    return { expectation: { ...expectation, doubt: updatedAnomaly }, verdict: { kind: 'anomalous' } };
  // Adopt the observed version, so that the violation is counted only once.
  return {
    expectation: confirmVersion(expectation, pending, version),
    verdict: { kind: settled === ABSENT ? 'resurrected' : 'lost' },
  };
}

function confirmVersion(expectation: Expectation, pending: readonly Write[], settled: Version): Expectation {
  const validVersions = findReachableVersions(settled, pending);
  // A replaced version cannot become current again, but absence can recur.
  return {
    ...expectation,
    settled,
    doubt: null,
    pending: pending.filter(({ replaces }) => replaces === ABSENT || validVersions.has(replaces)),
  };
}

function findReachableVersions(from: Version, pending: readonly Write[]): ReadonlySet<Version> {
  const versions = new Set([from]);
  for (let previousSize = 0; previousSize < versions.size;) {
    previousSize = versions.size;
    for (const { result, replaces } of pending) if (versions.has(replaces)) versions.add(result);
  }
  return versions;
}

/** Removes the chain of pending writes that must have been applied to produce `version`. */
function removeAppliedWrites(pending: readonly Write[], version: Version): readonly Write[] {
  const last = version === ABSENT ? undefined : pending.find(({ result }) => result === version);
  return last === undefined ? pending : removeAppliedWrites(removeWrite(pending, last), last.replaces);
}

function removeWrite(pending: readonly Write[], write: Write): readonly Write[] {
  // Compare by identity, because two deletes of the same version are structurally equal.
  return pending.filter((candidate) => candidate !== write);
}
