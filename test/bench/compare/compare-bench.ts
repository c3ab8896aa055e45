/** Compares dht with other S3 servers on this machine. test/bench/README.md describes the method. */
import { statfsSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import { dropPageCache } from '../page-cache.ts';
import { renderDocuments } from './documents.ts';
import { measureRounds } from './measure.ts';
import type { CompareOptions } from './options.ts';
import type { Results } from './results.ts';
import { renderRunReport } from './run-report.ts';
import { S3_PROFILE } from './systems.ts';
import { renderSystems } from './tables.ts';

/** Three replicas of the most that the published rows can write, plus overhead. */
const REQUIRED_FREE_GIB = 20;
/** MinIO stores an object as a directory and a file on each of four drives, in blocks of 4 KiB. */
const INODES_PER_OBJECT = 8;
const BYTES_PER_OBJECT = INODES_PER_OBJECT * 4096;
const TMPFS_MAGIC = 0x01021994;

/** Prints progress to stderr and the results to stdout. */
export async function runCompareBench(options: CompareOptions): Promise<void> {
  const { rounds, seconds, coldObjects, seed, jsonFile, shouldWrite } = options;
  checkMachine(coldObjects);
  // Without the permission, fail before the fill.
  if (coldObjects !== undefined) dropPageCache();
  const systems = options.systems.map((system) => ({ ...system, version: system.readVersion() }));
  console.error(renderSystems(systems));
  const installed = systems.filter(({ version }) => version !== null);
  if (installed.length === 0) throw new Error('None of the selected systems is on the PATH');
  const rows = await measureRounds({ ...options, systems: installed }, console.error);
  const results: Results = {
    date: new Date().toISOString().slice(0, 10),
    machine: describeMachine(),
    rounds,
    seconds,
    coldObjects,
    seed,
    s3Profile: S3_PROFILE,
    systems: systems.map(({ name, version, configuration, comparedWith }) => ({
      name,
      version,
      configuration,
      comparedWith,
    })),
    rows,
  };
  console.log(renderRunReport(results));
  if (jsonFile !== undefined) writeFileSync(jsonFile, `${JSON.stringify(results, null, 2)}\n`);
  if (shouldWrite) for (const [file, text] of Object.entries(renderDocuments(results))) writeFileSync(file, text);
}

/** @param objectCount - Small objects that need room in addition to the workloads. */
export function checkMachine(objectCount = 0): void {
  if (process.platform !== 'linux') throw new Error('The comparison needs Linux: it reads CPU and memory from /proc');
  const { type, bavail, bsize, files, ffree } = statfsSync(os.tmpdir());
  if (type === TMPFS_MAGIC) throw new Error(`${os.tmpdir()} is a tmpfs, where fsync does nothing; set TMPDIR`);
  const requiredGiB = REQUIRED_FREE_GIB + Math.ceil((objectCount * BYTES_PER_OBJECT) / 2 ** 30);
  if (bavail * bsize < requiredGiB * 2 ** 30)
    throw new Error(`${os.tmpdir()} needs ${requiredGiB} GiB of free space; set TMPDIR`);
  // A file system without a fixed number of inodes reports none.
  if (files > 0 && ffree < objectCount * INODES_PER_OBJECT)
    throw new Error(`${os.tmpdir()} needs ${objectCount * INODES_PER_OBJECT} free inodes; set TMPDIR`);
}

export function describeMachine(): string {
  const model = os.cpus()[0]?.model.trim() ?? os.arch();
  return `${os.availableParallelism()} cores (${model}) and ${Math.round(os.totalmem() / 2 ** 30)} GiB of memory`;
}
