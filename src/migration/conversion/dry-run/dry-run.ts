/** `dht server --dry-run`: says what a conversion would do, and writes nothing to the volume. */
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { formatDuration } from '../../../common/domain/formatting/duration-text.ts';
import { TaskScope } from '../../../common/pacing/task-scope.ts';
import { NodeRandom } from '../../../platform/runtime/secrets/node-random.ts';
import { VolumeRefusalError } from '../../sources/minio-volume/volume-refusal.ts';
import { ChangeCheck } from '../change-check.ts';
import { decideStart, isListAccepted } from '../conversion-rules.ts';
import type { ConversionState } from '../conversion-state.ts';
import { QUIET_MS } from '../deletion/deletion-guard.ts';
import { checkNoNestedVolume } from '../deletion/nested-volume.ts';
import type { MinioHost } from '../minio-host.ts';
import { listFileSystems } from '../preflight/capacity-check.ts';
import * as preflight from '../preflight/preflight.ts';
import { SpacePlan } from '../preflight/space-plan.ts';
import { surveyVolume, type Survey } from '../preflight/survey.ts';
import { describeEntry, describeKinds, Summary, type ListSummary, type UncarriedEntry } from '../uncarried-list.ts';
import { CopySample } from './copy-sample.ts';
import { rereadDamagedKeys } from './live-volume.ts';
import { rehearse, type Rehearsal } from './rehearsal.ts';

export interface DryRunDeps {
  /** Prints a line of the report. */
  readonly print: (line: string) => Promise<void>;
  /** Rejects when the operator interrupts the run. */
  readonly interrupted: Promise<never>;
}

/**
 * Prints the report, with the summary last. Returns whether a start with these settings would not be refused.
 *
 * @throws DhtError if the dry run itself fails.
 */
export async function runDryRun(host: MinioHost, deps: DryRunDeps): Promise<boolean> {
  const drives = await host.files.inspect();
  const decision = decideStart(drives, host.setup.settings.minioAccept);
  if (decision.kind === 'check') {
    const check = new ChangeCheck(host, new TaskScope(host.clock, host.log), decision.state);
    const refusal = await Promise.race([check.findRefusal(), deps.interrupted]);
    if (refusal !== null) return await printRefusals(deps, [refusal]);
    await deps.print('These drives already have a cluster of dht, so a start would convert nothing.');
    return true;
  }
  if (decision.kind === 'refuse') return await printRefusals(deps, [decision.message]);
  if (!drives.some(({ hasMinioFiles }) => hasMinioFiles)) {
    await deps.print('No drive has .minio.sys, so a start would convert nothing. Check the paths and the mounts.');
    return false;
  }
  const unopenable = await findRefusals(() => host.openVolume());
  return unopenable.length > 0 ? await printRefusals(deps, unopenable) : await examine(host, deps, decision.state);
}

async function examine(host: MinioHost, deps: DryRunDeps, previous: ConversionState | null): Promise<boolean> {
  const { setup, clock } = host;
  const { print, interrupted } = deps;
  const volume = rereadDamagedKeys(await host.openVolume(), clock);
  const plan = new SpacePlan(preflight.getInitialCode(setup), await preflight.measureDrives(setup));
  const random = new NodeRandom();
  const sample = new CopySample((count) => Math.floor(random.float() * count));
  const beganMs = clock.monotonicNow();
  const scanning = surveyVolume(host, volume, previous, {
    onKey: (key, bucket) => {
      plan.addKey(key);
      sample.add(bucket, key);
    },
  });
  const survey = await Promise.race([scanning, interrupted]);
  const scanMs = clock.monotonicNow() - beganMs;
  const rehearsal = await rehearse(host, survey, sample, interrupted);
  const differences = [...survey.differences, ...rehearsal.differences];
  await print(differences.length === 0 ? 'Differences from MinIO: none' : 'Differences from MinIO:');
  for (const text of differences) await print(`  ${text}`);
  const summary = await printBlockers(deps, survey, rehearsal);
  const { buckets, total } = survey;
  await print(`\nVolume: ${buckets.length} buckets, ${total.versions} versions, ${formatBytes(total.bytes)}`);
  for (const line of await describeSpace(host, survey, plan)) await print(line);
  await print(describeOutage(survey, rehearsal, scanMs));
  const isResumed = previous?.hasObjects === true;
  if (isResumed) await print('An earlier start has copied objects, so the rest needs less space and time.');
  const refusals = await findRefusals(
    () => preflight.checkSingleHost(setup),
    () => previous === null && preflight.checkWholeVolume(volume, setup.options.volumes.length),
    () => preflight.checkDrives(setup, previous === null, true),
    () => checkNoNestedVolume(survey.nestedVolume),
    () => !isResumed && preflight.requireSpace(setup, survey),
  );
  await print('');
  if (summary !== null && !isListAccepted(summary, setup.settings.minioAccept))
    refusals.push(
      `resolve the blockers: ${describeKinds(summary).join('; ')}. Or, to convert without them, set ` +
        `DHT_MINIO_ACCEPT=${summary.digest}`,
    );
  if (refusals.length > 0) return await printRefusals(deps, refusals);
  await print('The volume can be converted. Only the conversion reads all data, and may still find some damaged.');
  return true;
}

/** Streams them, because there can be millions. */
async function printBlockers({ print }: DryRunDeps, survey: Survey, rehearsal: Rehearsal): Promise<ListSummary | null> {
  const summary = new Summary();
  let isFirst = true;
  const add = async (entry: UncarriedEntry): Promise<void> => {
    if (isFirst) await print('Blockers:');
    isFirst = false;
    summary.add(entry);
    await print(`  ${entry.kind}: ${describeEntry(entry)}`);
  };
  for (const entry of [...survey.findings, ...rehearsal.entries]) await add(entry);
  for await (const entry of survey.listFailedVersions(rehearsal.bucketNames)) await add(entry);
  if (summary.get() === null) await print('Blockers: none');
  return summary.get();
}

async function describeSpace({ setup }: MinioHost, { demand, volume }: Survey, plan: SpacePlan): Promise<string[]> {
  const needs = plan.listNeededBytes();
  return listFileSystems(demand.code, await preflight.measureDrives(setup)).flatMap((fileSystem, i) => {
    const { directories, freeBytes, share, reserveBytes } = fileSystem;
    const describe = (bytes: number): string => formatBytes(bytes) + (bytes > freeBytes ? ', which does not fit' : '');
    return [
      `Space on ${directories.join(', ')}: ${formatBytes(freeBytes)} free`,
      `  needed beside MinIO's files: ${describe(share * demand.diskBytes + reserveBytes)}`,
      ...(volume.format === 'fs' ? [] : [`  needed with DHT_MINIO_FILES=delete: ${describe(needs[i] ?? 0)}`]),
    ];
  });
}

function describeOutage({ plan }: Survey, { startMs, setupMs, copyMs }: Rehearsal, scanMs: number): string {
  // Each run of the private cluster walks the volume. A deletion reads each key twice more, and scans at its end.
  const [runs, scans] = plan === null ? [1, 2] : [2, 6];
  const [metadataMs, fixedMs] = [scans * scanMs, runs * setupMs + startMs];
  const format = (ms: number): string => formatDuration(ms / 1000);
  const wait = `after up to ${QUIET_MS / 1000} s to be sure that MinIO has stopped`;
  return (
    `Expected outage: about ${format(metadataMs + copyMs + fixedMs)}, ${wait}\n` +
    `  ${format(metadataMs)} for metadata, ${format(copyMs)} for objects, ` +
    `${format(fixedMs)} for users, settings and startup`
  );
}

async function findRefusals(...checks: readonly (() => unknown)[]): Promise<string[]> {
  const refusals: string[] = [];
  for (const check of checks)
    await Promise.try(check).catch((error: unknown) => {
      if (!(error instanceof VolumeRefusalError)) throw error;
      refusals.push(error.message);
    });
  return refusals;
}

async function printRefusals({ print }: DryRunDeps, refusals: readonly string[]): Promise<false> {
  await print('A start would be refused:');
  for (const refusal of refusals) await print(`  ${refusal}`);
  return false;
}
