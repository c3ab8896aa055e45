/** Copies a MinIO volume into a new cluster on the same drives. Source: docs/internals/conversion.md. */
import { posix } from 'node:path';
import { CommandFailure } from '../../../cli/commands/exit-code.ts';
import { isReportable } from '../../../cli/commands/import/run.ts';
import { formatBytes } from '../../../cli/commands/output.ts';
import { DhtError } from '../../../common/domain/error-catalog.ts';
import type { DiskLock } from '../../../common/ports/disk.ts';
import { CONVERSION_FILE } from '../../../compat/minio/server/server-volume.ts';
import type { MinioVolume } from '../../../compat/minio/volume/minio-volume.ts';
import { clearDirectory } from '../../../platform/runtime/conversion-files.ts';
import { listNodeDirectories } from '../../../platform/runtime/drive-files.ts';
import { isDirectoryLocked, NodeDisk } from '../../../platform/runtime/node-disk.ts';
import { createSettingFiles, loadRootKey } from '../credentials.ts';
import { Demand } from './capacity-check.ts';
import { rejectConversion } from './conversion-error.ts';
import { decideAttempt, findEmptiedRefusal, listChanges } from './conversion-rules.ts';
import { createState, selectState, type ConversionState, type UncarriedSummary } from './conversion-state.ts';
import { computeDigest, isSameFingerprint } from './fingerprint.ts';
import type { MinioHost } from './minio-host.ts';
import { checkDrives, checkIndexMemory, checkSingleHost, checkSpace, getInitialCode } from './preflight.ts';
import { withPrivateCluster } from './private-cluster.ts';
import * as list from './uncarried-list.ts';
import { importVolume } from './volume-import.ts';
import type { VolumeScan } from './volume-scan.ts';
import { findVersionProblem } from './volume-source.ts';

const MAX_LOGGED_ENTRIES = 100;
const MAX_LOGGED_DIFFERENCES = 1_000;

/** What is known before anything is written. */
interface Survey extends VolumeScan {
  readonly volume: MinioVolume;
  readonly demand: Demand;
  readonly total: { readonly versions: number; readonly bytes: number };
  /** What cannot be carried, apart from objects and what the import finds. */
  readonly findings: readonly list.UncarriedEntry[];
}

/**
 * Resolves once the phase `converted` is durable on every drive.
 *
 * @param previous - The state that an earlier start has left.
 * @throws DhtError DHT_ERR_MINIO_VOLUME, which says how to continue.
 */
export async function convertVolume(host: MinioHost, previous: ConversionState | null): Promise<void> {
  const { setup, files, log } = host;
  const volume = await host.openVolume();
  checkSingleHost(setup);
  await checkDrives(setup, previous === null);
  const survey = await surveyVolume(host, volume);
  checkIndexMemory(setup, survey.demand);
  if (previous === null) await checkSpace(setup, survey.demand);
  const lock = await lockDrives(host, previous);
  let state = await prepareState(host, survey, previous);
  if (state.phase === 'copying') state = await copy(host, survey, state);
  // The import cannot insert a healed version below a newer one, or delete a locked one. A new copy has neither.
  if (state.isRevised && state.uncarried?.counts.rejected !== undefined)
    state = await copy(host, survey, await discard(host, survey, state));
  if (state.uncarried !== null) await requireAcceptance(host, state.uncarried);
  await files.write({ ...state, phase: 'converted' });
  await lock.release();
  const { versions, bytes } = survey.total;
  log.info("Converted MinIO's volume", { buckets: survey.buckets.length, versions, size: formatBytes(bytes) });
}

async function surveyVolume(host: MinioHost, volume: MinioVolume): Promise<Survey> {
  const { setup, progress, log } = host;
  const demand = new Demand(getInitialCode(setup));
  const total = { versions: 0, bytes: 0 };
  for (const detail of volume.warnings) log.warn("MinIO's volume is incomplete", { detail });
  progress.begin('scanning');
  const scan = await host.scan(volume, ({ key, versions }) => {
    const readable = versions.filter(({ problem }) => problem === null);
    demand.addKey(
      key,
      readable.map(({ parts }) => parts.map(({ size }) => size)),
    );
    total.versions += versions.length;
    for (const { size } of readable) total.bytes += size;
    progress.add(versions.length, 0);
  });
  const { settings, problem } = await volume.readConfiguration(setup.environment, host.kmsKey);
  const findings: list.UncarriedEntry[] = [
    ...[...volume.problems, ...scan.identities.problems].map(({ name, ...rest }) => ({ ...rest, setting: name })),
    ...scan.buckets.flatMap(({ name, problem }) => (problem ? { ...problem, bucket: name, setting: 'settings' } : [])),
    ...(problem === null ? [] : [{ ...problem, setting: 'mc admin config' }]),
  ];
  for (const { name, restrictsAccess } of settings) {
    const setting = `mc admin config ${name}`;
    if (restrictsAccess)
      findings.push({ kind: 'setting', setting, reason: 'it restricts access, and has no effect in dht' });
    else log.warn('Differs from MinIO', { detail: `${setting}: stored settings have no effect in dht` });
  }
  const uploads = await volume.countIncompleteUploads();
  if (uploads > 0)
    log.warn('Differs from MinIO', { detail: `incomplete multipart uploads are not converted (${uploads})` });
  return { ...scan, volume, demand, total, findings };
}

/** Keeps a second server from converting, or discarding, at the same time. */
async function lockDrives({ files }: MinioHost, previous: ConversionState | null): Promise<DiskLock> {
  const disk = new NodeDisk();
  const locks: DiskLock[] = [];
  for (const directory of files.dataDirectories) {
    await disk.makeDirectory(directory);
    locks.push(await disk.lock(directory));
    for (const name of listNodeDirectories(await disk.list(directory)))
      if (await isDirectoryLocked(posix.join(directory, name)))
        throw new DhtError('DHT_ERR_DATA_DIR_IN_USE', `${directory} is in use by another process`);
  }
  const drives = await files.inspect();
  const generation = selectState(drives.map(({ state }) => state))?.generation;
  if (generation !== previous?.generation || (previous === null && drives.some(({ hasNode }) => hasNode)))
    throw new DhtError('DHT_ERR_DATA_DIR_IN_USE', 'another process has changed .dht during the scan');
  return { release: async () => void (await Promise.all(locks.map((lock) => lock.release()))) };
}

/** Returns a `copying` state, or a `blocked` one whose list still holds. */
async function prepareState(
  host: MinioHost,
  survey: Survey,
  previous: ConversionState | null,
): Promise<ConversionState> {
  const attempt = decideAttempt(previous, survey.fingerprint);
  if (previous === null) return await beginCopy(host, survey, false);
  const emptied = attempt === 'resume' ? null : findEmptiedRefusal(previous.fingerprint, survey.fingerprint);
  if (emptied !== null) rejectConversion(emptied);
  if (attempt === 'discard') return await discard(host, survey, previous);
  if (attempt === 'revise') return await beginCopy(host, survey, true);
  const verdict = previous.phase === 'blocked' ? await recheckList(host, survey, previous.uncarried) : 'unknown';
  if (verdict === 'unchanged') return previous;
  host.log.info('Resuming the conversion');
  return await beginCopy(host, survey, previous.isRevised || verdict === 'healed');
}

function beginCopy({ files }: MinioHost, { fingerprint }: Survey, isRevised: boolean): Promise<ConversionState> {
  return files.write(createState({ phase: 'copying', fingerprint, isRevised }));
}

/** Deletes a copy that no client has used. MinIO's files must still hold everything that it has. */
async function discard(host: MinioHost, survey: Survey, state: ConversionState): Promise<ConversionState> {
  const { setup, files, log } = host;
  log.warn('Converting from the start', { detail: "MinIO's data has changed, and dht has not served yet" });
  await files.write({ ...state, phase: 'discarding' });
  for (const directory of files.dataDirectories) await clearDirectory(directory, CONVERSION_FILE);
  await checkSpace(setup, survey.demand);
  return await beginCopy(host, survey, false);
}

/** Reads only the damaged versions, because a heal of data does not change the fingerprint. */
async function recheckList(
  { setup, files }: MinioHost,
  { volume, findings }: Survey,
  summary: UncarriedSummary | null,
): Promise<'unchanged' | 'healed' | 'unknown'> {
  if (summary === null) return 'unknown';
  const file = await list.findUncarriedFile(files.dataDirectories, summary.digest);
  if (file === null) return 'healed';
  for await (const { kind, bucket = '', key, versionId } of list.readUncarried(file)) {
    if (kind !== 'damaged' || key === undefined) continue;
    const version = (await volume.readKey(bucket, key))?.versions.find((it) => it.versionId === versionId);
    if (version !== undefined && (await findVersionProblem(version)) === null) return 'healed';
  }
  // A rejection may have been transient.
  const mayPass = summary.counts.rejected !== undefined && setup.settings.minioAccept !== summary.digest;
  return mayPass || summary.findings !== digestFindings(findings) ? 'unknown' : 'unchanged';
}

function digestFindings(findings: Survey['findings']): string {
  return computeDigest(findings.map(({ kind, bucket, setting }) => [kind, bucket, setting]));
}

/** Returns the durable `blocked` state, whose list may be empty. */
async function copy(host: MinioHost, survey: Survey, state: ConversionState): Promise<ConversionState> {
  const { files, progress } = host;
  const writer = await list.UncarriedWriter.open(files.dataDirectories);
  for (const entry of survey.findings) writer.add(entry);
  progress.begin('copying', survey.total);
  await runImport(host, survey, state, writer).catch((error: unknown) => {
    if (!(error instanceof CommandFailure || isReportable(error))) throw error;
    rejectConversion(`the copy failed, and the next start resumes it: ${error.message}`);
  });
  progress.begin('checking');
  const traces = await host.readTraces();
  const after = await host.scan(await host.openVolume(), ({ versions }) => progress.add(versions.length, 0));
  if (!isSameFingerprint(state.fingerprint, after.fingerprint)) {
    await files.write({ ...state, isRevised: true });
    rejectConversion(
      `MinIO's data changed during the conversion (${listChanges(state.fingerprint, after.fingerprint)}). dht has ` +
        'not served. To continue, stop MinIO and start dht again, which converts the changes. To stay with MinIO, ' +
        'delete .dht on every drive',
    );
  }
  const summary = await writer.finish();
  const uncarried = summary && { ...summary, findings: digestFindings(survey.findings) };
  return await files.write({ ...state, phase: 'blocked', traces, uncarried, minioBytes: after.minioBytes });
}

async function runImport(
  { setup, clock, progress, log }: MinioHost,
  survey: Survey,
  { isRevised }: ConversionState,
  writer: list.UncarriedWriter,
): Promise<void> {
  const { rootAccessKey } = await loadRootKey(setup.settings, createSettingFiles(setup.settings, clock));
  let differences = 0;
  const onDifference = (detail: string): void => {
    if (differences++ < MAX_LOGGED_DIFFERENCES) log.warn('Differs from MinIO', { detail });
  };
  await withPrivateCluster(setup, { clock, log }, (target) =>
    importVolume(
      { clock, target, progress, volume: survey.volume, onDifference, onUncarried: (entry) => writer.add(entry) },
      { scan: survey, rootUser: rootAccessKey ?? '', deletesOthers: isRevised },
    ),
  );
  if (differences > MAX_LOGGED_DIFFERENCES)
    log.warn('Further differences from MinIO are not logged', { count: differences - MAX_LOGGED_DIFFERENCES });
}

async function requireAcceptance({ setup, files, log }: MinioHost, summary: UncarriedSummary): Promise<void> {
  const file = posix.join(files.dataDirectories[0] ?? '', list.UNCARRIED_FILE);
  const intact = (await list.findUncarriedFile(files.dataDirectories, summary.digest)) ?? file;
  const isAccepted = setup.settings.minioAccept === summary.digest;
  let count = 0;
  for await (const entry of list.readUncarried(intact)) {
    if (count++ === MAX_LOGGED_ENTRIES) break;
    log[isAccepted ? 'warn' : 'error']('Not converted', { kind: entry.kind, item: list.describeEntry(entry) });
  }
  if (!isAccepted) rejectConversion(list.describeRefusal(summary, intact));
  log.warn('Serving without what was not converted, as accepted', { list: intact });
}
