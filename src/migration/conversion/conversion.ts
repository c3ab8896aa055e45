/** Copies a MinIO volume into a new cluster on the same drives. Source: docs/internals/conversion.md. */
import { posix } from 'node:path';
import { assert } from '../../common/domain/errors/assert.ts';
import { formatBytes } from '../../common/domain/formatting/byte-text.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { DiskLock } from '../../common/ports/disk.ts';
import { CONVERSION_FILE } from '../../compat/minio/server/server-volume.ts';
import { createGuardedDisk } from '../../host/guarded-disk.ts';
import { clearDirectory } from '../../platform/runtime/conversion/conversion-files.ts';
import { isDirectoryLocked } from '../../platform/runtime/disk/directory-lock.ts';
import { listNodeDirectories } from '../../platform/runtime/disk/drive-files.ts';
import type { Endpoint } from '../copy/endpoint.ts';
import { ImportAbortedError, isReportable } from '../copy/run.ts';
import type { MinioVolume } from '../sources/minio-volume/minio-volume.ts';
import { rejectConversion } from '../sources/minio-volume/volume-refusal.ts';
import { findVersionProblem } from '../sources/minio-volume/volume-source.ts';
import {
  decideAttempt,
  findEmptiedRefusal,
  findResumeRefusal,
  isListAccepted,
  listChanges,
} from './conversion-rules.ts';
import { createState, selectState, type ConversionState, type UncarriedSummary } from './conversion-state.ts';
import { readLastActivity, requireStoppedMinio } from './deletion/deletion-guard.ts';
import { KeyDeletion } from './deletion/key-deletion.ts';
import { indexUncarried, listSystemReasons, markKept } from './deletion/reclaim.ts';
import { markSystemRemoval } from './deletion/system-removal.ts';
import { computeHexDigest, isSameFingerprint } from './fingerprint.ts';
import type { MinioHost } from './minio-host.ts';
import { listNodes, prepareBinding, requireOwnNodes } from './own-cluster.ts';
import { Demand } from './preflight/capacity-check.ts';
import {
  checkDrives,
  checkSingleHost,
  checkSpace,
  checkSpacePlan,
  checkWholeVolume,
  getInitialCode,
  measureDrives,
} from './preflight/preflight.ts';
import { SpacePlan } from './preflight/space-plan.ts';
import { withPrivateCluster } from './private-cluster.ts';
import { DELETE_COMMAND } from './state-files.ts';
import * as list from './uncarried-list.ts';
import { importVolume, type VolumeImportOptions } from './volume-import.ts';
import type { VolumeScan } from './volume-scan.ts';

const MAX_LOGGED_ENTRIES = 100;
const MAX_LOGGED_DIFFERENCES = 1_000;

/** What is known before anything is written. */
interface Survey extends VolumeScan {
  readonly volume: MinioVolume;
  /** From before the scan. */
  readonly traces: readonly string[];
  readonly demand: Demand;
  /** Set if MinIO's files are to be deleted as they are converted. */
  readonly plan: SpacePlan | null;
  readonly total: { readonly versions: number; readonly bytes: number };
  /** What cannot be carried, apart from objects and what the import finds. */
  readonly findings: readonly list.UncarriedEntry[];
  /** The volume does not name it, and its service accounts are carried only if this is right. */
  readonly rootUser: string;
}

/**
 * Resolves once the phase `converted` is durable on every drive.
 *
 * @param previous - The state that an earlier start has left.
 * @throws DhtError DHT_ERR_MINIO_VOLUME, which says how to continue.
 */
export async function convertVolume(host: MinioHost, previous: ConversionState | null): Promise<void> {
  const { setup, log } = host;
  const volume = await host.openVolume();
  checkSingleHost(setup);
  if (previous === null) checkWholeVolume(volume, setup.options.volumes.length);
  await checkDrives(setup, previous === null);
  const survey = await surveyVolume(host, volume, previous);
  if (previous === null) await requireSpace(host, survey);
  const lock = await lockDrives(host, previous);
  // If the lock's handle were garbage collected, an internal error would take the place of a refusal.
  await convertLocked(host, survey, previous).finally(() => lock.release());
  const { versions, bytes } = survey.total;
  log.info("Converted MinIO's volume", { buckets: survey.buckets.length, versions, size: formatBytes(bytes) });
}

async function convertLocked(host: MinioHost, survey: Survey, previous: ConversionState | null): Promise<void> {
  let state = await prepareState(host, survey, previous);
  if (state.phase === 'copying') state = await copy(host, survey, state);
  // The import cannot insert a healed version below a newer one, or delete a locked one. A new copy has neither.
  if (state.isRevised && state.uncarried?.counts.rejected !== undefined)
    state = await copy(host, survey, await discard(host, survey, state));
  await requireAcceptance(host, state);
  if (survey.plan !== null && state.deletion === null) {
    const deletion = { journal: [], isRemovingSystem: false };
    state = await copy(host, survey, { ...state, phase: 'copying', isRevised: false, deletion });
    await requireAcceptance(host, state);
  }
  await host.files.write({
    ...(survey.plan === null ? state : await decideSystemRemoval(host, state)),
    phase: 'converted',
  });
}

async function requireSpace({ setup }: MinioHost, { plan, demand, volume }: Survey): Promise<void> {
  if (plan === null) await checkSpace(setup, demand, volume.format);
  else checkSpacePlan(plan);
}

/** The removal itself follows the phase `converted`, because an unfinished conversion needs .minio.sys. */
async function decideSystemRemoval(host: MinioHost, state: ConversionState): Promise<ConversionState> {
  const uncarried = await indexUncarried(list.readRecordedList(host.files.dataDirectories, state.uncarried));
  const reasons = await listSystemReasons(host.createDeletionDeps(), { state, uncarried });
  if (reasons.length === 0) return markSystemRemoval(state);
  host.log.warn('Keeping .minio.sys, which holds secret keys', {
    detail: reasons.join('; '),
    kept: formatBytes(state.minioBytes),
  });
  return markKept(state);
}

async function surveyVolume(host: MinioHost, volume: MinioVolume, previous: ConversionState | null): Promise<Survey> {
  const { setup, progress, log } = host;
  const traces = await host.readTraces();
  const deletes = setup.settings.minioFiles === 'delete' && volume.format !== 'fs';
  if (!deletes && setup.settings.minioFiles === 'delete')
    log.warn("DHT_MINIO_FILES has no effect on MinIO's file system mode", {
      advice: `run "${DELETE_COMMAND}" after the conversion`,
    });
  const plan = deletes ? new SpacePlan(getInitialCode(setup), await measureDrives(setup)) : null;
  const demand = new Demand(getInitialCode(setup));
  const total = { versions: 0, bytes: 0 };
  for (const detail of volume.warnings) log.warn("MinIO's volume is incomplete", { detail });
  progress.begin('scanning');
  const scan = await host.scan(volume, previous, (entry) => {
    const { versions } = entry;
    plan?.addKey(entry);
    const readable = versions.filter(({ problem }) => problem === null);
    demand.addKey(readable.map(({ parts }) => parts.map(({ size }) => size)));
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
  const rootUser = (await host.deps.readRootUser()) ?? '';
  return { ...scan, volume, traces, demand, plan, total, findings, rootUser };
}

/** Keeps a second server from converting, or discarding, at the same time. */
async function lockDrives({ files }: MinioHost, previous: ConversionState | null): Promise<DiskLock> {
  const locks: DiskLock[] = [];
  const release = async (): Promise<void> => void (await Promise.all(locks.map((lock) => lock.release())));
  try {
    for (const directory of files.dataDirectories) {
      const disk = createGuardedDisk(directory);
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
  } catch (error) {
    await release();
    throw error;
  }
  return { release };
}

/** Returns a `copying` state, or a `checked` or `blocked` one whose list still holds. */
async function prepareState(
  host: MinioHost,
  survey: Survey,
  previous: ConversionState | null,
): Promise<ConversionState> {
  const attempt = decideAttempt(previous, survey.fingerprint);
  if (previous === null) return await beginCopy(host, survey);
  if (previous.deletion !== null) return await resumeDeletion(host, survey, previous);
  const { clusterId, nodeIds } = previous;
  const emptied = attempt === 'resume' ? null : findEmptiedRefusal(previous.fingerprint, survey.fingerprint);
  if (emptied !== null) rejectConversion(emptied);
  const hasList = previous.phase === 'blocked' || (previous.phase === 'checked' && survey.plan !== null);
  const verdict = attempt === 'resume' && hasList ? await recheckList(host, survey, previous.uncarried) : 'unknown';
  if (verdict === 'unchanged') return previous;
  // An unfinished copy may fill the drives, and could hide from the check what a new one cannot carry.
  if (attempt === 'discard' || survey.plan !== null || previous.phase === 'checked')
    return await discard(host, survey, previous);
  if (attempt === 'revise') return await beginCopy(host, survey, { clusterId, nodeIds, isRevised: true });
  host.log.info('Resuming the conversion');
  return await beginCopy(host, survey, { clusterId, nodeIds, isRevised: previous.isRevised || verdict === 'healed' });
}

async function resumeDeletion(host: MinioHost, survey: Survey, previous: ConversionState): Promise<ConversionState> {
  const { fingerprint, minioBytes } = survey;
  const refusal = findResumeRefusal(previous, fingerprint, host.setup.settings.minioAccept);
  if (refusal !== null) rejectConversion(refusal);
  const isDone = previous.phase === 'blocked' && isSameFingerprint(previous.fingerprint, fingerprint);
  if (isDone && (await recheckList(host, survey, previous.uncarried)) === 'unchanged') return previous;
  host.log.info('Resuming the conversion');
  if (survey.plan === null) await checkSpace(host.setup, survey.demand, survey.volume.format);
  return await host.files.write({ ...previous, phase: 'copying', fingerprint, minioBytes });
}

function beginCopy(
  { files }: MinioHost,
  { fingerprint }: Survey,
  earlier?: Pick<ConversionState, 'clusterId' | 'nodeIds' | 'isRevised'>,
): Promise<ConversionState> {
  return files.write(createState({ phase: 'copying', fingerprint, ...earlier }));
}

/** Deletes a copy that no client has used. MinIO's files must still hold everything that it has. */
async function discard(host: MinioHost, survey: Survey, previous: ConversionState): Promise<ConversionState> {
  const { files, log } = host;
  assert(previous.deletion === null, "a copy is never discarded once MinIO's files are deleted");
  let state = previous;
  if (state.clusterId === null && state.phase !== 'discarding' && (await listNodes(files)).length > 0) {
    const bind = await prepareBinding(files, state);
    await withPrivateCluster(host.setup, host, { prepare: async (...args) => void (state = await bind(...args)) });
  }
  await requireOwnNodes(files, state);
  log.warn('Converting from the start', { detail: 'the earlier copy does not apply, and dht has not served yet' });
  await files.write({ ...state, phase: 'discarding' });
  for (const directory of files.dataDirectories) await clearDirectory(directory, CONVERSION_FILE);
  survey.plan?.update(await measureDrives(host.setup));
  await requireSpace(host, survey);
  return await beginCopy(host, survey);
}

/** Reads only the damaged versions, because a heal of data does not change the fingerprint. */
async function recheckList(
  { setup, files }: MinioHost,
  { volume, findings, rootUser }: Survey,
  summary: UncarriedSummary | null,
): Promise<'unchanged' | 'healed' | 'unknown'> {
  if (summary === null) return 'unknown';
  const file = await list.findUncarriedFile(files.dataDirectories, summary.digest);
  if (file === null) return 'healed';
  for await (const { kind, bucket = '', key, versionId, revealsOlderVersion } of list.readUncarried(file)) {
    // Release 0.5.0 made this copy, which lacks a placeholder.
    if (revealsOlderVersion) return 'healed';
    if (kind !== 'damaged' || key === undefined) continue;
    const version = (await volume.readKey(bucket, key))?.versions.find((it) => it.versionId === versionId);
    if (version !== undefined && (await findVersionProblem(version)) === null) return 'healed';
  }
  // A rejection may have been transient.
  const mayPass = summary.counts.rejected !== undefined && !isListAccepted(summary, setup.settings.minioAccept);
  return mayPass || summary.findings !== digestFindings({ findings, rootUser }) ? 'unknown' : 'unchanged';
}

function digestFindings({ findings, rootUser }: Pick<Survey, 'findings' | 'rootUser'>): string {
  return computeHexDigest([rootUser, findings.map(({ kind, bucket, setting }) => [kind, bucket, setting])]);
}

/** Returns the durable `checked` or `blocked` state, whose list may be empty. */
async function copy(host: MinioHost, survey: Survey, initial: ConversionState): Promise<ConversionState> {
  const { files, progress, log } = host;
  const { plan } = survey;
  const checksOnly = plan !== null && initial.deletion === null;
  const writer = await list.UncarriedWriter.open(files.dataDirectories);
  for (const entry of survey.findings) writer.add(entry);
  progress.begin(checksOnly ? 'verifying' : 'copying', survey.total);
  let bound = initial;
  let deletion = null as KeyDeletion | null;
  const bind = await prepareBinding(files, initial);
  const prepare = async (clusterId: string, target: Endpoint): Promise<void> => {
    bound = await bind(clusterId, target);
    if (bound.deletion !== null) deletion = await openDeletion(host, survey, bound);
  };
  const write = (target: Endpoint): Promise<void> => {
    const reclaim = deletion && { deletion, measure: plan && plan.measure.bind(plan) };
    const options = { deletesOthers: initial.isRevised, checksOnly, ...(reclaim && { reclaim }) };
    return runImport({ host, target, writer }, survey, options);
  };
  await withPrivateCluster(host.setup, host, { prepare, write }).catch(async (error: unknown) => {
    // If a drive is full, the next start needs this space.
    await deletion?.finish().catch(() => undefined);
    if (!(error instanceof ImportAbortedError || isReportable(error))) throw error;
    rejectConversion(`the copy failed, and the next start resumes it: ${error.message}`);
  });
  const state = (await deletion?.finish()) ?? bound;
  if (deletion !== null)
    log.info("Deleted MinIO's files", {
      keys: deletion.freed.keys,
      size: formatBytes(deletion.freed.bytes),
      failure: deletion.failure,
    });
  progress.begin('checking');
  const traces = await host.readTraces();
  const after = await host.scan(await host.openVolume(), state, ({ versions }) => progress.add(versions.length, 0));
  const refusal = deletion && findResumeRefusal(state, after.fingerprint, null);
  if (refusal !== null) rejectConversion(refusal);
  if (!isSameFingerprint(state.fingerprint, after.fingerprint)) {
    await files.write({ ...state, isRevised: true });
    rejectConversion(
      `MinIO's data changed during the conversion (${listChanges(state.fingerprint, after.fingerprint)}). dht has ` +
        'not served. To continue, stop MinIO and start dht again, which converts the changes. To stay with MinIO, ' +
        'delete .dht on every drive',
    );
  }
  const summary = await writer.finish();
  const uncarried = summary && { ...summary, findings: digestFindings(survey) };
  const phase = checksOnly ? 'checked' : 'blocked';
  return await files.write({ ...state, phase, traces, uncarried, minioBytes: after.minioBytes });
}

async function openDeletion(
  host: MinioHost,
  { volume, traces, plan }: Survey,
  state: ConversionState,
): Promise<KeyDeletion> {
  const onWait = (detail: string): void => host.log.info("Not deleting MinIO's files yet", { detail });
  const requireSafety = await requireStoppedMinio(host, traces, onWait);
  const deps = { ...host.createDeletionDeps(), volume, requireSafety };
  return await KeyDeletion.open(deps, await host.files.write(state), plan?.getBudgetBytes());
}

async function runImport(
  {
    host,
    target,
    writer,
  }: { readonly host: MinioHost; readonly target: Endpoint; readonly writer: list.UncarriedWriter },
  survey: Survey,
  options: Omit<VolumeImportOptions, 'scan' | 'rootUser'>,
): Promise<void> {
  const { clock, progress, log } = host;
  let differences = 0;
  const onDifference = (detail: string): void => {
    if (differences++ < MAX_LOGGED_DIFFERENCES) log.warn('Differs from MinIO', { detail });
  };
  const { volume } = survey;
  const minioStoppedMs = await readLastActivity(volume.drives);
  await importVolume(
    { clock, target, progress, volume, minioStoppedMs, onDifference, onUncarried: (entry) => writer.add(entry) },
    { scan: survey, rootUser: survey.rootUser, ...options },
  );
  if (differences > MAX_LOGGED_DIFFERENCES)
    log.warn('Further differences from MinIO are not logged', { count: differences - MAX_LOGGED_DIFFERENCES });
}

async function requireAcceptance({ setup, files, log }: MinioHost, state: ConversionState): Promise<void> {
  const summary = state.uncarried;
  if (summary === null) return;
  const file = posix.join(files.dataDirectories[0] ?? '', list.UNCARRIED_FILE);
  const intact = (await list.findUncarriedFile(files.dataDirectories, summary.digest)) ?? file;
  const isAccepted = isListAccepted(summary, setup.settings.minioAccept);
  let count = 0;
  for await (const entry of list.readUncarried(intact)) {
    if (count++ === MAX_LOGGED_ENTRIES) break;
    log[isAccepted ? 'warn' : 'error']('Not converted', { kind: entry.kind, item: list.describeEntry(entry) });
  }
  if (!isAccepted) rejectConversion(list.describeRefusal(summary, intact, state));
  log.warn(`${state.phase === 'checked' ? 'Continuing' : 'Serving'} without what was not converted, as accepted`, {
    list: intact,
  });
}
