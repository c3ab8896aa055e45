/** Runs a benchmark of modeled hardware on dht and MinIO. test/bench/README.md describes the method. */
import { randomBytes } from 'node:crypto';
import type { SigningKey } from '../../support/sign-request.ts';
import { readDhtVersion } from '../compare/builds.ts';
import { checkMachine, describeMachine } from '../compare/compare-bench.ts';
import type { S3Client, S3Request, S3Response } from '../compare/s3-client.ts';
import { Sandbox } from '../compare/sandbox.ts';
import { readMinioVersion, S3_PROFILE, type Program } from '../compare/systems.ts';
import { missesTarget, renderRun, type Metric } from './results.ts';

export const KIB = 1024;
export const MIB = 1024 * KIB;

export interface Session<Id extends string> {
  readonly program: Program;
  readonly sandbox: Sandbox;
  readonly key: SigningKey;
  readonly record: (id: Id, value: number) => void;
}

export interface HardwareBench<Id extends string> {
  readonly metrics: Readonly<Record<Id, Metric>>;
  /** Must record every metric for dht. */
  readonly measure: (session: Session<Id>) => Promise<void>;
}

/** Prints progress to stderr and the results to stdout. Sets the exit code to 1 if dht misses a target. */
export async function runHardwareBench<Id extends string>(bench: HardwareBench<Id>): Promise<void> {
  checkMachine();
  const [dhtVersion, minioVersion] = [readDhtVersion(), readMinioVersion()];
  const dht = await measureProgram(bench, 'dht');
  const minio = minioVersion === null ? null : await measureProgram(bench, 'minio');
  const versions = `dht ${dhtVersion}, S3 profile ${S3_PROFILE}; MinIO ${minioVersion ?? 'was not on the PATH'}`;
  const run = {
    description: `${versions}; ${describeMachine()}; ${new Date().toISOString().slice(0, 10)}`,
    rows: Object.entries<Metric>(bench.metrics).map(([id, row]) => ({
      ...row,
      dht: dht.get(id),
      minio: minio?.get(id),
    })),
  };
  console.log(renderRun(run));
  for (const { label } of run.rows.filter(missesTarget)) {
    console.error(`Missed the target: ${label}`);
    process.exitCode = 1;
  }
}

async function measureProgram<Id extends string>(
  bench: HardwareBench<Id>,
  program: Program,
): Promise<Map<string, number>> {
  const sandbox = new Sandbox();
  const key = { id: 'benchmark', secret: randomBytes(20).toString('hex') };
  const values = new Map<string, number>();
  const startMs = performance.now();
  const record = (id: Id, value: number): void => {
    values.set(id, Number(value.toPrecision(3)));
    const seconds = Math.round((performance.now() - startMs) / 1000);
    console.error(`  [${seconds} s] ${bench.metrics[id].label}: ${values.get(id)}`);
  };
  try {
    console.error(`Measuring ${program}`);
    await bench.measure({ program, sandbox, key, record });
    sandbox.assertRunning();
    return values;
  } catch (error) {
    console.error(sandbox.readLogTails());
    throw new Error(`Failed to measure ${program}`, { cause: error });
  } finally {
    await sandbox.close();
  }
}

/** Sends a PUT with an unsigned payload. */
export function put(client: S3Client, request: Omit<S3Request, 'method' | 'headers'>): Promise<S3Response> {
  return client.send({ ...request, method: 'PUT', headers: { 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD' } });
}
