/** Brings one key up to date. It keeps no state: each step starts from what dht has, and so can be repeated. */
import type { ImportStateJson, StoredVersionJson } from '../../common/domain/http/import-state.ts';
import type { HttpClientResponse } from '../../common/ports/http-client.ts';
import type { ListedVersion } from '../../common/s3-client/listing.ts';
import { SSE_HEADER, type Fields } from '../../common/s3-client/s3-client.ts';
import { isResponse } from '../../common/s3-client/s3-error.ts';
import { compareVersions, hasSameMetadata, type KeyPair, type StoredVersions } from './comparison.ts';
import { addressImport, buildIdentityHeaders, readState } from './import-state.ts';
import { findMetadataDifferences, isEncrypted, toProtectionHeaders } from './object-headers.ts';
import { reportUnportableAttributes } from './omissions.ts';
import type { PendingChecks } from './pending-checks.ts';
import { addPlaceholder, clearPlaceholders } from './placeholders.ts';
import type { Subject } from './report.ts';
import { attemptStep, ImportError, isReportable, retry, UnreadableVersionError, type ImportRun } from './run.ts';
import type { DetailedVersion, KeyHistory, SourceBucket, SourceObject, SourceVersion } from './source.ts';
import {
  abortUpload,
  addressCopy,
  copyData,
  createUpload,
  digestDownload,
  hasSameData,
  isCheckedOnWrite,
  loadObject,
} from './transfer.ts';
import { MAX_BATCHED_VERSION_BYTES, type VersionBatches } from './version-batches.ts';

const SLASH_OMISSION = 'the bucket in dht drops leading slashes; copy the object under a key without one';
const REWRITE_HINT = '; if the source rewrote this version, see docs/guides/migrate.md#repeated-runs';

export interface BucketRun {
  readonly run: ImportRun;
  readonly bucket: SourceBucket;
  readonly checks: PendingChecks;
  readonly batches?: VersionBatches | null;
}

/** Copies what the source has added or changed, and then handles the versions that only dht lists. */
export async function importKey(scope: BucketRun, { history, stored }: KeyPair): Promise<void> {
  const { run, bucket } = scope;
  if (history !== null) await new KeyImport(scope, history, stored).run();
  for (const listed of stored.values())
    if (listed.origin !== 'client')
      await attemptStep(run, toSubject(listed), () => reconcileDeletion(run, bucket, listed));
}

class KeyImport {
  readonly #scope: BucketRun;
  readonly #history: KeyHistory;
  /** Each version that the source lists is removed. */
  readonly #stored: StoredVersions;
  #previousId: string | null = null;
  /** Once a newer version is imported, an older one can no longer be, so a gap stops the key. */
  #isBlocked = false;
  #isComplete = true;
  #hasSuperseded = false;

  constructor(scope: BucketRun, history: KeyHistory, stored: StoredVersions) {
    this.#scope = scope;
    this.#history = history;
    this.#stored = stored;
  }

  async run(): Promise<void> {
    const { run, bucket, checks } = this.#scope;
    const history = this.#history;
    const { key } = history;
    const subject = { bucket: bucket.name, key };
    // Also below an unchanged key: nothing in a listing shows that it hides a new one.
    await bucket.reportHiddenKeys?.(key);
    const comparesListings = !checks.needsMetadata(key);
    const isListed = await attemptStep(run, subject, async () => {
      for await (const listed of history.readOldestFirst()) {
        const stored = this.#stored.get(listed.versionId);
        this.#stored.delete(listed.versionId);
        if (comparesListings && this.#skipUnchanged(listed, stored)) continue;
        if (this.#previousId === null && (await retry(run, () => isSlashRejected(run, listed)))) {
          this.#isComplete = false;
          return run.report.addProblem(subject, SLASH_OMISSION, 'omission');
        }
        await this.#importVersion(listed, stored);
      }
    });
    if (!isListed && this.#stored.size > 0) await checks.keep(key);
    const isComplete = isListed && this.#isComplete;
    await run.onKeyDone?.({ bucket: bucket.name, history, isComplete, hasSuperseded: this.#hasSuperseded });
  }

  #skipUnchanged(listed: SourceVersion, stored: DetailedVersion | undefined): boolean {
    const { options, report } = this.#scope.run;
    const match = compareVersions(listed, stored);
    const isTrusted = match === 'same-data' && options.trustListing === true;
    if (isTrusted) report.coverage.trusted++;
    else if (match === 'same-data') report.coverage.unlistedBySource++;
    else if (match === 'unknown') report.coverage.unlistedByTarget++;
    if (match !== 'same' && !isTrusted) return false;
    report.totals.unchanged++;
    this.#previousId = listed.versionId;
    return true;
  }

  async #importVersion(listed: SourceVersion, stored: DetailedVersion | undefined): Promise<void> {
    const { run, checks, batches = null } = this.#scope;
    const isStored = stored !== undefined;
    const version = new VersionImport(run, listed, this.#previousId, stored);
    const isImported = await attemptStep(run, toSubject(listed), () =>
      version.run(this.#isBlocked, checks.needsData(listed.key), batches),
    );
    this.#isComplete &&= isImported;
    this.#hasSuperseded ||= !isImported && version.isSuperseded;
    if (version.hasOmission || (!isImported && (version.isPresent || isStored))) await checks.keep(listed.key);
    const isSkipped = version.isSuperseded || version.isUnreadable || run.options.skipsFailedVersions === true;
    this.#isBlocked ||= !version.isPresent && !isSkipped;
    if (version.isPresent) this.#previousId = listed.versionId;
    else if (usesPlaceholders(run))
      this.#previousId = (await addPlaceholder(run, listed, this.#previousId)) ?? this.#previousId;
  }
}

/** Reports a version that was imported and that the source no longer has or, with `--delete`, deletes it. */
async function reconcileDeletion(run: ImportRun, bucket: SourceBucket, listed: ListedVersion): Promise<void> {
  const { version } = await retry(run, () => readState(run, listed));
  if (version === null || version.origin === 'client' || (await bucket.hasVersion(listed))) return;
  if (version.origin === 'edited') throw new ImportError('the source deleted it, but a client has changed it in dht');
  if (run.options.delete !== true) throw new ImportError('the source deleted it; pass --delete to delete it in dht');
  run.report.preview('delete', toSubject(listed));
  if (run.options.dryRun !== true) await retry(run, () => run.target.send('DELETE', addressImport(listed)));
  run.report.totals.deleted++;
}

function usesPlaceholders({ options }: ImportRun): boolean {
  return options.skipsFailedVersions === true && options.dryRun !== true;
}

function toSubject({ bucket, key, versionId }: ListedVersion): Subject {
  return { bucket, key, versionId };
}

interface Outcome {
  /** Null for a delete marker. */
  readonly object: SourceObject | null;
  readonly isUpdated: boolean;
}

class VersionImport {
  /** dht has the version, although its tags or lock may be out of date. */
  isPresent = false;
  /** dht has a newer version of the source, so this one can never be added. */
  isSuperseded = false;
  isUnreadable = false;
  hasOmission = false;
  readonly #run: ImportRun;
  readonly #listed: SourceVersion;
  readonly #previousId: string | null;
  readonly #isMetadataChanged: boolean;
  #hasWritten = false;
  /** Of the parts that this run copied. */
  #digests: readonly string[] | null = null;
  /** An empty upload that stays open until the copy is read back, so that the next run knows if this one is killed. */
  #pendingId: string | null = null;

  constructor(run: ImportRun, listed: SourceVersion, previousId: string | null, stored: DetailedVersion | undefined) {
    this.#isMetadataChanged = !hasSameMetadata(listed.details, stored?.details);
    this.#run = run;
    this.#listed = listed;
    this.#previousId = previousId;
  }

  async run(isBlocked: boolean, verifiesData: boolean, batches: VersionBatches | null): Promise<void> {
    const run = this.#run;
    const isBatched = batches !== null && !isBlocked && this.#listed.size <= MAX_BATCHED_VERSION_BYTES;
    const { object, isUpdated } =
      (isBatched ? await this.#tryBatch(batches).catch(ignoreReportable) : null) ??
      (await this.#runStepwise(isBlocked, verifiesData || isBatched));
    if (object !== null) this.hasOmission = await reportUnportableAttributes(run, toSubject(object), object);
    run.report.totals[this.#hasWritten ? 'copied' : isUpdated ? 'updated' : 'unchanged']++;
  }

  /** Returns null unless dht then has exactly this version. The single requests find out why, and what to do. */
  async #tryBatch(batches: VersionBatches): Promise<Outcome | null> {
    const { key, versionId, modifiedMs } = this.#listed;
    const object = await this.#listed.read();
    if (object !== null && !isCheckedOnWrite(object)) return null;
    const identity = this.#buildIdentity();
    const { headers, data } = object
      ? await loadObject(this.#run, object, identity)
      : { headers: identity, data: null };
    const result = await batches.add({ key, versionId, headers, data });
    this.#hasWritten = result?.isAdded === true;
    if (this.#hasWritten) this.#run.report.totals.bytes += data?.length ?? 0;
    const stored = result?.stored;
    if (stored?.version.origin !== 'imported' || stored.version.modifiedMs !== modifiedMs) return null;
    this.isPresent =
      stored.hasSameData &&
      (object === null ||
        (hasSameProtection(object, stored.version) &&
          this.#findDifferences(object, new Map(Object.entries(stored.headers))).length === 0));
    return this.isPresent ? { object, isUpdated: false } : null;
  }

  async #runStepwise(isBlocked: boolean, verifiesData: boolean): Promise<Outcome> {
    const run = this.#run;
    const outcome = await retry(run, () => this.#synchronize(isBlocked)).catch((error: unknown) => {
      this.isUnreadable = error instanceof UnreadableVersionError;
      throw error;
    });
    const { object } = outcome;
    if (object !== null && !(this.#hasWritten && run.options.dryRun === true))
      await this.#verify(object, verifiesData).catch((error: unknown) => {
        if (this.isPresent) run.unverifiedBuckets.add(object.bucket);
        throw error;
      });
    if (object !== null && this.#pendingId !== null) await abortUpload(run, addressCopy(object).path, this.#pendingId);
    return outcome;
  }

  async #synchronize(isBlocked: boolean): Promise<Outcome> {
    const listed = this.#listed;
    const state = await readState(this.#run, listed);
    const { version } = state;
    // Even if the source cannot be read below, newer versions may follow this one.
    this.isPresent = version !== null && version.origin !== 'client' && version.modifiedMs === listed.modifiedMs;
    const object = await listed.read();
    this.isPresent &&= version?.object?.etag === object?.etag;
    if (version !== null && this.isPresent)
      return { object, isUpdated: object !== null && (await this.#updateProtection(object, version)) };
    const cleared =
      usesPlaceholders(this.#run) && (await clearPlaceholders(this.#run, listed, this.#previousId, state));
    this.#checkWritable(cleared || state, isBlocked);
    await this.#write(object);
    this.isPresent = true;
    return { object, isUpdated: false };
  }

  /** dht enforces all this when it commits. Checking first saves the transfer, and lets a dry run report it. */
  #checkWritable({ version, current }: ImportStateJson, isBlocked: boolean): void {
    const { versionId, modifiedMs } = this.#listed;
    if (current?.origin === 'client' || (version !== null && version.origin !== 'imported'))
      throw new ImportError('a client has written to this key in dht, and that is kept');
    if (version !== null && versionId !== 'null') throw new ImportError('dht has a different version with this ID');
    if (version !== null && this.#run.options.keepsImported === true)
      throw new ImportError('it would replace a version that only dht has');
    if (isBlocked) throw new ImportError('an older version of this key has to be imported first');
    this.isSuperseded = current !== null && current.modifiedMs > modifiedMs;
    // Only the predecessor's ID can tell that a source's times are out of order, and dht checks that.
    if (this.isSuperseded && this.#previousId === null)
      throw new ImportError('a newer version of this key was already imported');
  }

  async #write(object: SourceObject | null): Promise<void> {
    const run = this.#run;
    const listed = this.#listed;
    this.#hasWritten = true;
    run.report.preview('copy', toSubject(listed));
    if (run.options.dryRun === true) {
      run.report.totals.bytes += object?.size ?? 0;
      return;
    }
    const headers = this.#buildIdentity();
    if (object !== null && !isCheckedOnWrite(object))
      this.#pendingId ??= await createUpload(run, addressCopy(object).path);
    if (object === null) await run.target.send('POST', { ...addressImport(listed), headers });
    else this.#digests = await copyData(run, object, headers);
  }

  #buildIdentity(): Fields {
    return buildIdentityHeaders(this.#listed.modifiedMs, this.#previousId);
  }

  async #updateProtection(object: SourceObject, stored: StoredVersionJson): Promise<boolean> {
    if (hasSameProtection(object, stored)) return false;
    if (stored.origin === 'edited')
      throw new ImportError('its tags or lock differ, and a client has changed them in dht, which is kept');
    const run = this.#run;
    run.report.preview('update', toSubject(object));
    const message = {
      ...addressImport(object, 'dht-import-protection'),
      headers: toProtectionHeaders(object.protection),
    };
    if (run.options.dryRun !== true) await run.target.send('PUT', message);
    return true;
  }

  /** Compares what a client of dht gets with what the source returned. */
  async #verify(object: SourceObject, verifiesData: boolean): Promise<void> {
    const run = this.#run;
    const { headers } = await retry(run, () => run.target.send('HEAD', addressCopy(object)));
    const differences = this.#findDifferences(object, headers);
    if (headers.get('content-length') !== String(object.size)) differences.push('size');
    if (this.#hasWritten) {
      const { version } = await retry(run, () => readState(run, object));
      if (version?.modifiedMs !== object.modifiedMs) differences.push('time');
      else if (!hasSameProtection(object, version)) differences.push('tags or lock');
    }
    const hint = this.#hasWritten ? '' : REWRITE_HINT;
    if (differences.length > 0) throw new ImportError(`verification failed: ${differences.join(', ')}${hint}`);
    if (!this.#hasWritten && !verifiesData) return;
    const digests = this.#digests ?? [await retry(run, () => digestDownload(object.open()))];
    if (await hasSameData(run, object, digests)) return;
    const isKept = !this.#hasWritten || !(await this.#rollBack());
    const advice = isKept
      ? 'that copy is kept, and later runs may need --verify-data to report it'
      : 'run the command again';
    throw new ImportError(`verification failed: the data in dht differs from the source; ${advice}`);
  }

  /** Names what differs between a version and the response headers of its copy. */
  #findDifferences(object: SourceObject, headers: HttpClientResponse['headers']): string[] {
    const isStrict = !this.#hasWritten && (this.#isMetadataChanged || this.#run.options.hasExactHeaders === true);
    const differences = findMetadataDifferences(object.headers, headers, isStrict);
    if (headers.get('etag') !== `"${object.etag}"`) differences.push('ETag');
    const mayBePlaintext = this.#run.options.allowPlaintext === true && object.headers.has(SSE_HEADER);
    if (isEncrypted(object.headers) && !isEncrypted(headers) && !mayBePlaintext) differences.push('encryption');
    return differences;
  }

  /** Deletes a damaged copy, which the next run would take for a good one. Returns false if dht refuses. */
  async #rollBack(): Promise<boolean> {
    const run = this.#run;
    try {
      await retry(run, () => run.target.send('DELETE', addressImport(this.#listed)));
    } catch (error) {
      if (isReportable(error)) return false;
      throw error;
    }
    this.isPresent = this.isSuperseded = false;
    return true;
  }
}

function ignoreReportable(error: unknown): null {
  if (isReportable(error)) return null;
  throw error;
}

function hasSameProtection({ protection }: SourceObject, { object }: StoredVersionJson): boolean {
  return (
    object !== null && JSON.stringify(toProtectionHeaders(protection)) === JSON.stringify(toProtectionHeaders(object))
  );
}

/** Whether the key has a leading slash that its bucket in dht cannot store. */
async function isSlashRejected(run: ImportRun, listed: ListedVersion): Promise<boolean> {
  if (!listed.key.startsWith('/')) return false;
  try {
    await readState(run, listed);
    return false;
  } catch (error) {
    if (isResponse(error, 400) && error.code === 'InvalidRequest') return true;
    throw error;
  }
}
