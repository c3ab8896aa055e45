/**
 * A placeholder is a delete marker in the place of a version that a conversion skips. Without it, the next older
 * version would be served as the current one. Source: docs/guides/minio-drop-in.md#conversion-details.
 */
import { PLACEHOLDER_ID_PREFIX, type ImportStateJson } from '../../common/domain/http/import-state.ts';
import type { ListedVersion } from '../../common/s3-client/listing.ts';
import { addressImport, buildIdentityHeaders, readState } from './import-state.ts';
import { ImportAbortedError, isReportable, retry, type ImportRun } from './run.ts';

/** Includes the time, because a null version can be replaced. */
export function formatPlaceholderId({
  versionId,
  modifiedMs,
}: Pick<ListedVersion, 'versionId' | 'modifiedMs'>): string {
  return `${PLACEHOLDER_ID_PREFIX}${modifiedMs}-${versionId}`;
}

/**
 * Makes sure that no older version takes the place of `skipped`. Can be repeated.
 *
 * @param previousId - The next older version or placeholder in dht.
 * @returns The ID of the placeholder, or null if the key needs none or already has a newer version.
 * @throws ImportAbortedError if an older version would be left as the current one.
 */
export async function addPlaceholder(
  run: ImportRun,
  skipped: ListedVersion,
  previousId: string | null,
): Promise<string | null> {
  try {
    if (skipped.versionId === 'null') await retry(run, () => deleteReplacedNull(run, skipped));
    if (previousId === null && skipped.isLatest) return null;
    return await retry(run, () => writePlaceholder(run, skipped, previousId));
  } catch (error) {
    if (!isReportable(error)) throw error;
    // For example, dht rejects the key itself.
    if (previousId === null) return null;
    throw new ImportAbortedError(
      `cannot hide the older versions of ${skipped.bucket}/${skipped.key}: ${error.message}`,
    );
  }
}

/** An earlier run may have copied the null version that `skipped` has since replaced. */
async function deleteReplacedNull(run: ImportRun, skipped: ListedVersion): Promise<void> {
  if (run.options.keepsImported === true) return;
  const { version } = await readState(run, skipped);
  if (version?.origin === 'imported') await run.target.send('DELETE', addressImport(skipped));
}

async function writePlaceholder(
  run: ImportRun,
  skipped: ListedVersion,
  previousId: string | null,
): Promise<string | null> {
  const placeholder = { ...skipped, versionId: formatPlaceholderId(skipped) };
  const { version, current } = await readState(run, placeholder);
  if (version !== null) return placeholder.versionId;
  // The version may have been rejected for its time.
  const modifiedMs = Math.max(0, Math.min(skipped.modifiedMs, run.clock.wallNow()));
  if (current !== null && current.versionId !== previousId && current.modifiedMs >= modifiedMs) return null;
  const headers = buildIdentityHeaders(modifiedMs, previousId);
  await run.target.send('POST', { ...addressImport(placeholder), headers });
  return placeholder.versionId;
}

/**
 * Reads the state for the import of a version that dht lacks. First deletes the placeholders above its predecessor,
 * because a healed version cannot be added below them. Those that are still needed are added again in their turn.
 */
export async function clearPlaceholders(
  run: ImportRun,
  listed: ListedVersion,
  previousId: string | null,
  initial: ImportStateJson,
): Promise<ImportStateJson> {
  for (let state = initial; ; state = await readState(run, listed)) {
    const versionId = state.current?.versionId;
    if (versionId === previousId || versionId?.startsWith(PLACEHOLDER_ID_PREFIX) !== true) return state;
    await run.target.send('DELETE', addressImport({ ...listed, versionId }));
  }
}
