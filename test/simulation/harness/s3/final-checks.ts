/** Brings a run of the S3 workload to quiescence, and checks its history and what remains stored (I26 to I30). */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ROW_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import type { Registers } from '../../../../src/common/domain/registers/register-update.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { SETTINGS_CACHE } from '../../../../src/documents/document-cache.ts';
import type { Version } from '../../../../src/model/records/object-version.ts';
import { decodeHead, decodeVersionRow } from '../../../../src/model/records/record-codec.ts';
import { parseRowName } from '../../../../src/model/records/row-names.ts';
import { scanRecords, type ScannedRecord } from '../../../../src/model/records/scan.ts';
import { GARBAGE_RETENTION_MS } from '../../../../src/model/uploads/download-leases.ts';
import { findRowUpload } from '../../../../src/model/uploads/upload-records.ts';
import type { Simulation } from '../simulation.ts';
import { BUCKET, type History } from './history.ts';
import { KeyChecker, Violation } from './key-checker.ts';
import { isError, type ReferenceVersion } from './reference.ts';
import type { Endpoint } from './s3-client.ts';
import type { S3Workload } from './s3-workload.ts';

const ALL_UPLOADS = { prefix: '', delimiter: '', keyMarker: '', idMarker: '', limit: 1_000 };

/**
 * Call once the workload has ended and no more faults occur.
 *
 * @param endpoints - Together, their nodes must own every token range.
 */
export async function runFinalChecks(sim: Simulation, workload: S3Workload, endpoints: readonly Endpoint[]) {
  const { model, registers } = assertDefined(endpoints[0], 'endpoint');
  try {
    await workload.createBucket();
    await model.buckets.update(BUCKET, () => ({ lifecycle: [] }));
    await sim.clock.sleep(SETTINGS_CACHE.maxAgeMs);
    await runJobs(endpoints);
    await abortUploads(workload);
    for (const { model: node } of endpoints) await node.jobs.runScan();
    await runJobs(endpoints);
    await workload.skipTime(2 * GARBAGE_RETENTION_MS);
    await runJobs(endpoints);
    // A Paxos round reveals which proposals with an unknown outcome were chosen.
    for (const name of [BUCKET_PREFIX + BUCKET, ...workload.keys.map((key) => `${BUCKET}/${key}`)])
      await registers.update({ name, opId: null, isIdempotent: true, change: () => ({ kind: 'keep' }) });
    const unreadable = await readAllVersions(workload);
    const expected = new Map(workload.keys.map((key) => [`${BUCKET}/${key}`, checkKey(workload.history, key)]));
    if (unreadable.length > 0) throw new Violation(`I30: cannot read ${unreadable.join(', ')}`);
    await checkLeaks(registers, expected);
  } catch (error) {
    if (!(error instanceof Violation)) throw error;
    sim.fail(error.message);
  }
}

/** Counts what a run exercised. Requests are counted as "KIND RESULT". */
export function countEvents({ history, keys }: S3Workload): Record<string, number> {
  const heads = keys.flatMap((key) => history.listHeads(key));
  const names = [
    ...history.operations.map(({ request, result }) => `${request.kind} ${result.split(' ')[0]}`),
    ...history.operations.filter(({ attempts }) => attempts > 1).map(() => 'retries'),
    ...history.deliveries.map(({ events }) => (events.length > 0 ? 'event deliveries' : 'latest-state deliveries')),
    ...history.listBucketRecords().flatMap(({ value }) => (value.state === 'deleted' ? 'deleted buckets' : [])),
    ...heads.filter((write) => !write.isBookkeeping && write.operation === undefined).map(() => 'commits by jobs'),
  ];
  const counts: Record<string, number> = {};
  for (const name of names) counts[name] = (counts[name] ?? 0) + 1;
  return counts;
}

async function runJobs(endpoints: readonly Endpoint[]): Promise<void> {
  for (const { model } of endpoints) await model.jobs.runDueWork();
}

async function abortUploads(workload: S3Workload): Promise<void> {
  const { endpoint, bucket } = assertDefined(await workload.connect(''), 'client');
  for (const { key, id } of (await endpoint.model.uploads.list(bucket, ALL_UPLOADS)).uploads)
    await (await workload.connect(key))?.abort(id);
}

/** Returns what could not be read. The history check verifies the rest. */
async function readAllVersions(workload: S3Workload): Promise<string[]> {
  const { operations } = workload.history;
  const first = operations.length;
  for (const key of workload.keys) {
    const client = assertDefined(await workload.connect(key), 'client');
    for (const { id } of (await client.list()) ?? []) await client.get(id);
  }
  const failed = operations.slice(first).filter(({ result }) => isError(result) || /^(failed|unknown)/.test(result));
  return failed.map(({ key, request }) => `${key} ${JSON.stringify(request)}`);
}

function checkKey(history: History, key: string): readonly ReferenceVersion[] {
  const bucketIds = new Set(history.listBucketRecords().map(({ value }) => value.id));
  return [...bucketIds].flatMap((id) => new KeyChecker(history, key, id).check());
}

/** Every record must hold a version that exists, or belong to the upload of one. The workload completes one part. */
async function checkLeaks(registers: Registers, expected: Map<string, readonly ReferenceVersion[]>): Promise<void> {
  const records: ScannedRecord[] = [];
  for (const prefix of [`${BUCKET}/`, ROW_PREFIX])
    for await (const entry of scanRecords(registers, { prefix, limit: 1_000, includesHidden: true }))
      records.push(entry);
  const allowedRows = new Set<string>();
  const uploadRows: string[] = [];
  for (const { name, record } of records) {
    const row = parseRowName(name);
    if (record.hasWork === true) throw new Violation(`I30: ${JSON.stringify(name)} still has work`);
    if (row !== null && row.table !== 'version') {
      uploadRows.push(`${row.table} of upload ${findRowUpload(name)?.id}`);
      continue;
    }
    const version: Version | null = row === null ? decodeHead(record).current : decodeVersionRow(record).version;
    if (!expected.get(row?.partitionKey ?? name)?.some(({ seq }) => seq === version?.seq))
      throw new Violation(`I30: ${JSON.stringify(name)} holds no existing version`);
    const data = version?.kind === 'object' ? version.content.data : null;
    if (data?.kind === 'upload')
      for (const table of ['upload', 'manifest', 'part']) allowedRows.add(`${table} of upload ${data.uploadId}`);
  }
  for (const row of uploadRows) if (!allowedRows.delete(row)) throw new Violation(`I30: leaked ${row}`);
  if (allowedRows.size > 0) throw new Violation(`I30: missing ${[...allowedRows].join(', ')}`);
}
