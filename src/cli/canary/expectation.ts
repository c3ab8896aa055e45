/**
 * The canary's single-writer model of one object: tracks which versions a read may return when some writes have unknown
 * outcomes.
 *
 * Every write is conditional on the version that it replaces, so a delayed write can apply only while that version is
 * current. The valid versions are those reachable from the last confirmed (acknowledged or read) version through
 * pending writes. Any other result is an anomaly, and the object is reread. If a later read is valid, the anomalous
 * reads were stale; if the anomaly persists, the object is lost or resurrected.
 *
 * Version 0 means that the object is absent. Any delete restores that state, so a delayed create could still apply and
 * stays pending indefinitely. At MAX_PENDING_WRITES the canary switches to a new key.
 *
 * Source: [Herlihy & Wing 1990], restricted to a single writer; [Jepsen] "indeterminate" operations.
 */

/** Per-object version number, starting at 1. */
export type CanaryVersion = number;
export const ABSENT: CanaryVersion = 0;

/** A conditional write. It is a delete if `result` is ABSENT, and a create if `replaces` is ABSENT. */
export interface CanaryWrite {
  readonly result: CanaryVersion;
  readonly replaces: CanaryVersion;
}

/** Consecutive anomalous reads since the last valid one. */
interface Anomaly {
  readonly observedVersion: CanaryVersion;
  readonly reads: number;
  /** Monotonic time of the first anomalous read. */
  readonly sinceMs: number;
}

export interface Expectation {
  /** The last acknowledged or read version. If null, the first read is accepted as is. */
  readonly confirmed: CanaryVersion | null;
  /** Writes that are in flight or have an unknown outcome. */
  readonly pending: readonly CanaryWrite[];
  /** The version number of the next write. */
  readonly next: CanaryVersion;
  readonly anomaly: Anomaly | null;
}

/**
 * Result of checking a read. `anomalous`: the version is invalid, but the anomaly thresholds are not yet reached.
 * `stale`: a valid read ended a series of anomalous reads. `unexpected`: this canary never wrote the version.
 */
export type ReadCheck =
  | { readonly kind: 'expected' }
  | { readonly kind: 'anomalous' }
  | { readonly kind: 'stale'; readonly reads: number }
  | { readonly kind: 'lost' }
  | { readonly kind: 'resurrected' }
  | { readonly kind: 'unexpected' };

export interface AnomalyThresholds {
  /** An anomaly is confirmed after at least this many reads spanning at least `minDurationMs`. */
  readonly minReads: number;
  readonly minDurationMs: number;
}

export const MAX_PENDING_WRITES = 4;
export const INITIAL_EXPECTATION: Expectation = { confirmed: null, pending: [], next: 1, anomaly: null };

/** Whether the current version is known and another pending write is allowed. */
export function isWritable({ confirmed, pending, anomaly }: Expectation): boolean {
  return confirmed !== null && anomaly === null && pending.length < MAX_PENDING_WRITES;
}

/** Returns the versions that a read may return, or null if any version is valid. */
export function getValidVersions({ confirmed, pending }: Expectation): ReadonlySet<CanaryVersion> | null {
  return confirmed === null ? null : findReachableVersions(confirmed, pending);
}

/** Records a pending write. Call this before the write is sent. */
export function beginWrite(
  expectation: Expectation,
  kind: 'put' | 'delete',
): { readonly expectation: Expectation; readonly write: CanaryWrite } {
  const { confirmed, pending, next } = expectation;
  if (confirmed === null) throw new Error('Cannot write before the current version is known.');
  const write = { result: kind === 'delete' ? ABSENT : next, replaces: confirmed };
  return {
    expectation: { ...expectation, pending: [...pending, write], next: kind === 'delete' ? next : next + 1 },
    write,
  };
}

/** Records an acknowledged write. Pending writes that were conditional on the replaced version can no longer apply. */
export function acknowledgeWrite(expectation: Expectation, write: CanaryWrite): Expectation {
  return confirmVersion(expectation, removeWrite(expectation.pending, write), write.result);
}

/** Records a write that was definitely not applied. Only a read can confirm the current version. */
export function discardWrite(expectation: Expectation, write: CanaryWrite): Expectation {
  return { ...expectation, pending: removeWrite(expectation.pending, write) };
}

/** Checks a read against the model. The canary must have no write to this object in flight. */
export function checkRead(
  expectation: Expectation,
  version: CanaryVersion,
  nowMs: number,
  thresholds: AnomalyThresholds,
): { readonly expectation: Expectation; readonly check: ReadCheck } {
  const { confirmed, pending, next, anomaly } = expectation;
  const validVersions = getValidVersions(expectation);
  if (version >= next) {
    // The object is newer than the model: either the canary's saved state was rolled back or there is a second writer.
    const advanced = { ...expectation, next: version + 1 };
    return {
      expectation: confirmVersion(advanced, pending, version),
      check: { kind: confirmed === null ? 'expected' : 'unexpected' },
    };
  }
  if (validVersions === null || validVersions.has(version)) {
    return {
      expectation: confirmVersion(expectation, removeAppliedWrites(pending, version), version),
      check: anomaly === null ? { kind: 'expected' } : { kind: 'stale', reads: anomaly.reads },
    };
  }
  const updatedAnomaly: Anomaly = {
    observedVersion: version,
    reads: (anomaly?.reads ?? 0) + 1,
    sinceMs: anomaly?.sinceMs ?? nowMs,
  };
  if (updatedAnomaly.reads < thresholds.minReads || nowMs - updatedAnomaly.sinceMs < thresholds.minDurationMs)
    return { expectation: { ...expectation, anomaly: updatedAnomaly }, check: { kind: 'anomalous' } };
  // Adopt the observed version, so that the violation is counted only once.
  return {
    expectation: confirmVersion(expectation, pending, version),
    check: { kind: confirmed === ABSENT ? 'resurrected' : 'lost' },
  };
}

function confirmVersion(
  expectation: Expectation,
  pending: readonly CanaryWrite[],
  confirmed: CanaryVersion,
): Expectation {
  const validVersions = findReachableVersions(confirmed, pending);
  // Drop writes whose precondition can never hold again. Keep creates, because the object can be deleted again.
  return {
    ...expectation,
    confirmed,
    anomaly: null,
    pending: pending.filter(({ replaces }) => replaces === ABSENT || validVersions.has(replaces)),
  };
}

function findReachableVersions(from: CanaryVersion, pending: readonly CanaryWrite[]): ReadonlySet<CanaryVersion> {
  const versions = new Set([from]);
  for (let previousSize = 0; previousSize < versions.size;) {
    previousSize = versions.size;
    for (const { result, replaces } of pending) if (versions.has(replaces)) versions.add(result);
  }
  return versions;
}

/** Removes the chain of pending writes that must have been applied to produce `version`. */
function removeAppliedWrites(pending: readonly CanaryWrite[], version: CanaryVersion): readonly CanaryWrite[] {
  const last = version === ABSENT ? undefined : pending.find(({ result }) => result === version);
  return last === undefined ? pending : removeAppliedWrites(removeWrite(pending, last), last.replaces);
}

function removeWrite(pending: readonly CanaryWrite[], write: CanaryWrite): readonly CanaryWrite[] {
  // Compare by identity, because two deletes of the same version are structurally equal.
  return pending.filter((candidate) => candidate !== write);
}
