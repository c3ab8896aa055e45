/**
 * Checks one client's reads of a key against its earlier reads and writes. Each PUT carries a sequence number, called
 * its generation, that determines the payload.
 *
 * - lost: an acknowledged PUT is missing.
 * - stale: the version is older than one the client has read or written, or the client deleted the object.
 * - corrupt: the body does not match the payload for its generation.
 *
 * A write with an unknown outcome may take effect at any later time, so later reads may always return its generation.
 * If other clients also write the key, only the version order is checked: it must never decrease.
 */
import { compareVersions, type ReadResult, type WriteResult } from './responses.ts';

export type CheckResult =
  | { readonly kind: 'ok' }
  /** The read failed, so it could not be checked. */
  | { readonly kind: 'unavailable'; readonly detail: string }
  | { readonly kind: 'lost' | 'stale' | 'corrupt'; readonly detail: string };

/** Returns the expected SHA-256 of one generation of a key. */
export type ExpectedDigest = (key: string, generation: number, size: number) => string;

/** A generation, or 'absent' after a delete. */
type KeyState = number | 'absent';

const OK: CheckResult = { kind: 'ok' };

/** An acknowledged write to a versioned bucket. */
export interface WrittenVersion {
  readonly key: string;
  readonly generation: number;
  readonly version: string;
}

/** Checks a read by version ID, which must return exactly what was written, regardless of later writes. */
export function checkVersionRead(written: WrittenVersion, result: ReadResult, digest: ExpectedDigest): CheckResult {
  const { key, generation, version } = written;
  if (result.kind === 'unavailable') return result;
  if (result.kind === 'absent') return { kind: 'lost', detail: `${key}: 404 for acknowledged version ${version}` };
  return result.version === version && result.sha256 === digest(key, generation, result.size)
    ? OK
    : { kind: 'corrupt', detail: `${key}: version ${version} is not generation ${generation}` };
}

export class KeyChecker {
  readonly key: string;
  readonly #isExclusive: boolean;
  readonly #digest: ExpectedDigest;
  /** The newest version seen. */
  #minVersion: string | null = null;
  /** The state after the last acknowledged write, or null if unknown. */
  #lastAcknowledged: KeyState | null;
  readonly #unknownWrites = new Set<KeyState>();

  /**
   * @param options - `isExclusive` is true if only this client writes the key. `initial` is the key's known state, if
   *   any. If other clients also write the key, `initial` only asserts that the key exists.
   */
  constructor(
    key: string,
    digest: ExpectedDigest,
    options: { readonly isExclusive: boolean; readonly initial: KeyState | null },
  ) {
    this.key = key;
    this.#digest = digest;
    this.#isExclusive = options.isExclusive;
    this.#lastAcknowledged = options.initial;
  }

  recordWrite(generation: KeyState, result: WriteResult): void {
    switch (result.kind) {
      case 'acknowledged':
        this.#lastAcknowledged = generation;
        if (result.version !== null) this.#raiseMinVersion(result.version);
        break;
      case 'unknown':
        this.#unknownWrites.add(generation);
        break;
      case 'not-applied':
        break;
    }
  }

  checkRead(result: ReadResult): CheckResult {
    switch (result.kind) {
      case 'unavailable':
        return { kind: 'unavailable', detail: result.detail };
      case 'absent':
        if (this.#lastAcknowledged === null || this.#lastAcknowledged === 'absent' || this.#unknownWrites.has('absent'))
          return OK;
        return { kind: 'lost', detail: `${this.key}: 404, but generation ${this.#lastAcknowledged} was acknowledged` };
      case 'found':
        return this.#checkFound(result);
    }
  }

  /** Requires reads to return `version` or newer. Used for writes acknowledged in an earlier run. */
  expectAtLeast(version: string): void {
    this.#raiseMinVersion(version);
  }

  #checkFound({ version, generation, size, sha256 }: Extract<ReadResult, { kind: 'found' }>): CheckResult {
    if (!Number.isSafeInteger(generation))
      return { kind: 'corrupt', detail: `${this.key}: generation metadata is missing` };
    // Without an ordered version, the staleness check below would pass vacuously.
    if (!/^[0-9a-f]/.test(version)) return { kind: 'corrupt', detail: `${this.key}: invalid version "${version}"` };
    if (this.#digest(this.key, generation, size) !== sha256)
      return { kind: 'corrupt', detail: `${this.key}: body of ${size} bytes does not match generation ${generation}` };
    if (this.#minVersion !== null && compareVersions(version, this.#minVersion) < 0)
      return { kind: 'stale', detail: `${this.key}: version ${version} after ${this.#minVersion}` };
    if (
      this.#isExclusive &&
      this.#lastAcknowledged !== null &&
      this.#lastAcknowledged !== generation &&
      !this.#unknownWrites.has(generation)
    ) {
      return {
        kind: 'stale',
        detail:
          `${this.key}: generation ${generation}, ` +
          (this.#lastAcknowledged === 'absent'
            ? 'but it was deleted'
            : `but ${this.#lastAcknowledged} was acknowledged`),
      };
    }
    this.#raiseMinVersion(version);
    return OK;
  }

  #raiseMinVersion(version: string): void {
    if (this.#minVersion === null || compareVersions(version, this.#minVersion) > 0) this.#minVersion = version;
  }
}
