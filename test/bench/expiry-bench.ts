/**
 * Measures whether lifecycle expiry keeps up with ingest at half of the highest write rate, and yields to clients that
 * saturate the server. The baseline of every ratio is the highest write rate into the same bucket, or the CPU time of a
 * PUT at that rate. An expiry is all that lifecycle rules do to remove one PUT.
 */
import { hash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { readCpuSeconds } from '../support/process-time.ts';
import { waitUntilWritable } from './compare/measure.ts';
import { runClosedLoop } from './compare/load.ts';
import { S3Client } from './compare/s3-client.ts';
import { Sandbox } from './compare/sandbox.ts';
import { createHost, makeDirectory, type Host } from './compare/systems.ts';
import type { Report } from './report.ts';

const DAY_SECONDS = 4;
const PHASE_SECONDS = 10;
const INGEST_PHASES = 4;
const CONCURRENCY = 64;
const TIMEOUT_MS = 300_000;
const BODY = randomBytes(1024);
const EXPIRATION = '<Expiration><Days>1</Days></Expiration>';
const NONCURRENT = '<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>';

interface Scenario {
  readonly name: string;
  readonly isVersioned: boolean;
  readonly actions: string;
  /** How often the lifecycle metric counts each PUT. */
  readonly tasksPerPut: number;
  /** If set, the PUTs overwrite this many keys in turn, whose current versions stay. */
  readonly keyCount?: number;
}

const SCENARIOS: readonly Scenario[] = [
  { name: 'unversioned', isVersioned: false, actions: EXPIRATION, tasksPerPut: 1 },
  { name: 'overwrites', isVersioned: true, actions: NONCURRENT, tasksPerPut: 1, keyCount: 1_000 },
  { name: 'versioned', isVersioned: true, actions: EXPIRATION + NONCURRENT, tasksPerPut: 3 },
];

/** Each is per second. */
interface Rates {
  readonly puts: number;
  readonly expiries: number;
  readonly cpuSeconds: number;
}

export async function runExpiryBench(report: Report): Promise<void> {
  for (const driveCount of [1, 4]) for (const scenario of SCENARIOS) await runScenario(scenario, driveCount, report);
}

async function runScenario(scenario: Scenario, driveCount: number, report: Report): Promise<void> {
  const sandbox = new Sandbox();
  const key = { id: 'bench', secret: randomBytes(20).toString('hex') };
  const drives = Array.from({ length: driveCount }, (_, i) => makeDirectory(sandbox, `drive-${i}`));
  const host = await createHost(sandbox, key, 'dht', drives);
  const client = new S3Client([host.endpoint], key);
  try {
    await host.start({ DHT_LIFECYCLE_DAY: String(DAY_SECONDS) });
    await waitUntilWritable(client, 1, sandbox);
    const workload = new Workload(scenario, sandbox, host, client);
    if (scenario.isVersioned) await workload.enableVersioning();
    const prefix = `${driveCount === 1 ? '1 drive' : `${driveCount} drives`}, ${scenario.name}`;
    await runPhases(workload, (row) => report({ ...row, label: `${prefix}: ${row.label}` }));
  } finally {
    await client.close();
    await sandbox.close();
  }
}

async function runPhases(workload: Workload, report: Report): Promise<void> {
  await workload.write(Infinity);
  const highest = await workload.write(Infinity);
  const reportRate = (label: string, value: number): void =>
    report({ label, value, ratioToBaseline: value / highest.puts });
  reportRate('highest write rate', highest.puts);
  await workload.enableRule();
  await workload.waitForExpiries(1);
  const saturated = await workload.write(Infinity);
  reportRate('write rate with a backlog', saturated.puts);
  reportRate('expiry meanwhile', saturated.expiries);
  const idle = await workload.waitForExpiries(workload.expiringPuts);
  reportRate('expiry without clients', idle.expiries);
  const cpuSeconds = idle.cpuSeconds / idle.expiries;
  const ratioToBaseline = cpuSeconds / (highest.cpuSeconds / highest.puts);
  report({ label: 'CPU time per expiry, µs', value: 1e6 * cpuSeconds, ratioToBaseline });
  for (let phase = 1; phase <= INGEST_PHASES; phase++) {
    const { puts } = await workload.write(highest.puts / 2);
    const overdueSeconds = (workload.expiringPuts - (await workload.countExpiries())) / puts - workload.meanLifeSeconds;
    reportRate(`ingest until ${phase * PHASE_SECONDS} s`, puts);
    report({ label: 'backlog, seconds of ingest', value: overdueSeconds });
  }
}

class Workload {
  #puts = 0;
  readonly #scenario: Scenario;
  readonly #sandbox: Sandbox;
  readonly #host: Host;
  readonly #client: S3Client;

  constructor(scenario: Scenario, sandbox: Sandbox, host: Host, client: S3Client) {
    this.#scenario = scenario;
    this.#sandbox = sandbox;
    this.#host = host;
    this.#client = client;
  }

  get expiringPuts(): number {
    return this.#puts - (this.#scenario.keyCount ?? 0);
  }

  /** The mean time until a task of a PUT is due. The first is due after one day, and the others after two. */
  get meanLifeSeconds(): number {
    return DAY_SECONDS * (2 - 1 / this.#scenario.tasksPerPut);
  }

  enableVersioning(): Promise<void> {
    return this.#configure('versioning', '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');
  }

  enableRule(): Promise<void> {
    const rule = `<Status>Enabled</Status><Filter><Prefix>logs/</Prefix></Filter>${this.#scenario.actions}`;
    return this.#configure('lifecycle', `<LifecycleConfiguration><Rule>${rule}</Rule></LifecycleConfiguration>`);
  }

  async countExpiries(): Promise<number> {
    const tasks = await this.#host.sumMetric('dht_jobs_tasks_total(?=.*kind="lifecycle")(?=.*result="ok")');
    return tasks / this.#scenario.tasksPerPut;
  }

  /** Writes hashed keys for one phase. @param rate - Per second. A writer that is late catches up. */
  write(rate: number): Promise<Rates> {
    return this.#measure(async () => {
      const [startMs, first] = [performance.now(), this.#puts];
      const put = async (): Promise<void> => {
        const number = this.#puts++;
        const delayMs = startMs + (1000 * (number - first)) / rate - performance.now();
        if (delayMs > 0) await sleep(delayMs);
        const key = `logs/${hash('md5', String(number % (this.#scenario.keyCount ?? Infinity)))}`;
        await this.#client.send({ method: 'PUT', key, body: BODY });
      };
      const limits = { concurrency: CONCURRENCY, seconds: PHASE_SECONDS, minOperations: 1, maxOperations: Infinity };
      await runClosedLoop(put, limits);
    });
  }

  waitForExpiries(count: number): Promise<Rates> {
    const timeout = AbortSignal.timeout(TIMEOUT_MS);
    return this.#measure(async () => {
      while ((await this.countExpiries()) < count) await sleep(1000, null, { signal: timeout });
    });
  }

  async #configure(subresource: string, xml: string): Promise<void> {
    const headers = { 'content-md5': hash('md5', xml, 'base64') };
    await this.#client.send({ method: 'PUT', key: '', query: `${subresource}=`, headers, body: Buffer.from(xml) });
  }

  async #measure(work: () => Promise<void>): Promise<Rates> {
    const before = await this.#readTotals();
    const startMs = performance.now();
    await work();
    const seconds = (performance.now() - startMs) / 1000;
    const after = await this.#readTotals();
    const getRate = (name: keyof Rates): number => (after[name] - before[name]) / seconds;
    return { puts: getRate('puts'), expiries: getRate('expiries'), cpuSeconds: getRate('cpuSeconds') };
  }

  async #readTotals(): Promise<Record<keyof Rates, number>> {
    const times = await Promise.all(this.#sandbox.pids.map(readCpuSeconds));
    return { puts: this.#puts, expiries: await this.countExpiries(), cpuSeconds: times.reduce((a, b) => a + b) };
  }
}
