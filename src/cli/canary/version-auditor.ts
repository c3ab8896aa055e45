/**
 * Verifies the versions of the canary's objects in a versioned bucket, and deletes old versions to limit storage use.
 *
 * Each version is checked with both ListObjectVersions and GetObject. If both responses are wrong, the version is
 * reported as lost (or resurrected). If only one response is wrong, it is reported as a stale read.
 */
import type { ListedVersion } from '../../common/s3-client/listing.ts';
import type { CanaryOperation, CanaryResult } from './canary-metrics.ts';
import type { Findings, KnownVersion, VersionHistory } from './canary-state.ts';
import { ABSENT } from './expectation.ts';
import type { RequestResult, S3Requests } from './s3-requests.ts';

/** Versions of a key that an audit keeps: the current one and one noncurrent. */
const RETAINED_VERSIONS = 2;

export interface AuditorDeps {
  readonly requests: S3Requests;
  /** Returns the version number in a body; null if it is corrupt. */
  readonly decode: (key: string, body: Buffer) => number | null;
  readonly report: (finding: keyof Findings, subject: string) => void;
  /** Saves the canary's state. False if that failed or another canary has taken over. */
  readonly save: () => Promise<boolean>;
  readonly measure: <T extends { readonly kind: CanaryResult }>(
    op: CanaryOperation,
    send: () => Promise<T>,
  ) => Promise<T>;
}

export class VersionAuditor {
  readonly #deps: AuditorDeps;

  constructor(deps: AuditorDeps) {
    this.#deps = deps;
  }

  /**
   * Checks the known versions of `key`, then deletes all but the newest two. No write to the key may be in flight.
   *
   * @param keyState - `history` is updated in place during the audit, so that every save includes the progress so far.
   * @returns Whether the audit completed.
   */
  async audit(key: string, keyState: { history: VersionHistory }): Promise<boolean> {
    const listedVersions = (await this.#listVersions(key))?.filter((version) => version.key === key);
    if (listedVersions === undefined) return false;
    const ids = listedVersions.map(({ versionId }) => versionId);
    for (const knownVersion of keyState.history.live) {
      const status = await this.#checkLive(key, knownVersion, ids.includes(knownVersion.id));
      if (status === 'unavailable') return false;
      if (status === 'violated')
        keyState.history = { ...keyState.history, live: keyState.history.live.filter((v) => v !== knownVersion) };
    }
    const { deleted, live } = keyState.history;
    if (deleted !== null && !(await this.#checkDeleted(key, deleted, ids.includes(deleted)))) return false;
    keyState.history = { live: live.slice(-RETAINED_VERSIONS), deleted: null };
    const oldestRetained = ids.indexOf(keyState.history.live[0]?.id ?? '');
    const expired = oldestRetained < 0 ? [] : ids.slice(oldestRetained + 1);
    // Save first: after a restart, a deleted version that is still in the state would count as lost.
    if (expired.length > 0 && !(await this.#deps.save())) return false;
    for (const id of expired.filter(
      (candidate) => !keyState.history.live.some((knownVersion) => knownVersion.id === candidate),
    )) {
      if (!(await this.#delete(() => this.#deps.requests.deleteVersion(key, id)))) return false;
      keyState.history = { ...keyState.history, deleted: id };
    }
    return true;
  }

  /**
   * Deletes all versions of retired keys (keys that the canary no longer uses) and aborts abandoned multipart uploads.
   * The next call retries any failures.
   *
   * @param classifyKey - Returns 'ignore' for a key that is not this canary's or has a request in flight.
   */
  async collectGarbage(prefix: string, classifyKey: (key: string) => 'current' | 'retired' | 'ignore'): Promise<void> {
    const { requests, measure, save } = this.#deps;
    const retired = (await this.#listVersions(prefix))?.filter(({ key }) => classifyKey(key) === 'retired') ?? [];
    const listing = await measure('list', () => requests.listUploads(prefix));
    const abandoned = listing.kind === 'ok' ? listing.uploads.filter(({ key }) => classifyKey(key) !== 'ignore') : [];
    // A successful save proves that no newer canary has taken over, so all the listed objects belong to this canary.
    if (retired.length + abandoned.length === 0 || !(await save())) return;
    // Oldest first, so that no deletion promotes a noncurrent version.
    for (const { key, versionId } of retired.toReversed())
      await this.#delete(() => requests.deleteVersion(key, versionId));
    for (const { key, id } of abandoned) await this.#delete(() => requests.abortUpload(key, id));
  }

  async #checkLive(
    key: string,
    knownVersion: KnownVersion,
    isListed: boolean,
  ): Promise<'intact' | 'violated' | 'unavailable'> {
    const read = await this.#readVersion(key, knownVersion.id);
    if (read === 'unavailable') return read;
    const subject = `${key} version ${knownVersion.id}`;
    if (read !== 'missing' && read !== knownVersion.version) {
      this.#deps.report('corrupt', subject);
      return 'violated';
    }
    if (read === 'missing' && !isListed) {
      this.#deps.report('lost', subject);
      return 'violated';
    }
    if (read === 'missing' || !isListed) this.#deps.report('stale', subject);
    return 'intact';
  }

  /** Returns false if the version could not be read. */
  async #checkDeleted(key: string, id: string, isListed: boolean): Promise<boolean> {
    const read = await this.#readVersion(key, id);
    if (read === 'unavailable') return false;
    const isReadable = read !== 'missing';
    if (isReadable || isListed)
      this.#deps.report(isReadable && isListed ? 'resurrected' : 'stale', `${key} version ${id}`);
    return true;
  }

  /** Returns the version number in the body, or ABSENT for a delete marker. */
  async #readVersion(key: string, id: string): Promise<number | 'corrupt' | 'missing' | 'unavailable'> {
    const { requests, measure, decode } = this.#deps;
    const read = await measure('get', () => requests.read(key, id));
    if (read.kind !== 'ok') return 'unavailable';
    if (read.object !== null) return decode(key, read.object.body) ?? 'corrupt';
    return read.versionId === null ? 'missing' : ABSENT;
  }

  async #listVersions(prefix: string): Promise<readonly ListedVersion[] | null> {
    const listing = await this.#deps.measure('list', () => this.#deps.requests.listVersions(prefix));
    return listing.kind === 'ok' ? listing.versions : null;
  }

  async #delete(send: () => Promise<RequestResult>): Promise<boolean> {
    return (await this.#deps.measure('delete', send)).kind === 'ok';
  }
}

/** Appends a version that was just written or read as the current one. */
export function addVersion(history: VersionHistory, id: string | null, version: number): VersionHistory {
  // The "null" version exists only while versioning is suspended, and the next write replaces it.
  if (id === null || id === 'null' || history.live.some((knownVersion) => knownVersion.id === id)) return history;
  return { ...history, live: [...history.live, { id, version }] };
}
