/**
 * Runs k6 against the Kubernetes Service during a chaos scenario, then re-reads every write that the cluster
 * acknowledged to k6. Only k6's correctness thresholds can fail the run, because availability depends on the injected
 * faults.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { createWriteStream } from 'node:fs';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { CORRECTNESS_THRESHOLDS } from '../../../loadtest/lib/thresholds.ts';
import { AcknowledgedWrites, PREPARED_LINE } from '../../../loadtest/lib/log-lines.ts';
import type { Report } from '../../../loadtest/lib/report.ts';
import { ROOT } from '../../deploy/chart/chart-files.ts';
import { pollUntil } from '../../deploy/kube/kube-client.ts';

/** Longer than any scenario; k6 is interrupted when the scenario ends. */
const DURATION_SECONDS = 6 * 3600;
/** Above the largest inline body, which is never coded. */
const CODED_BODY_BYTES = 200_000;
const SETUP_TIMEOUT_MS = 300_000;
const STOP_TIMEOUT_MS = 120_000;

export interface K6LoadOptions {
  readonly program: string;
  /** Called again for the final verification, because a reinstall changes the Service address. */
  readonly url: () => string;
  readonly api: 's3' | 'v1';
  /** ACCESS_KEY:SECRET_KEY, or empty if authentication is disabled. */
  readonly token: string;
  readonly isCoded: boolean;
  readonly requestsPerSecond: number;
  readonly directory: string;
}

export class K6Load {
  readonly #options: K6LoadOptions;
  /** Part of every key, so that runs against the same release do not collide. */
  readonly #seed = String(Math.floor(Date.now() / 1000));
  readonly #load: { readonly child: ChildProcess; readonly exited: Promise<unknown> };
  #wasRunningAtStop = false;

  private constructor(options: K6LoadOptions) {
    this.#options = options;
    this.#load = this.#spawn('during-chaos', {
      DURATION: String(DURATION_SECONDS),
      RATE: String(options.requestsPerSecond),
      ACKED_LOG: '1',
      K6_WEB_DASHBOARD: 'true',
      K6_WEB_DASHBOARD_PORT: '-1',
      K6_WEB_DASHBOARD_EXPORT: this.#resolvePath('during-chaos.html'),
    });
  }

  /** Resolves once k6 has stored its initial objects and started the load. */
  static async begin(options: K6LoadOptions): Promise<K6Load> {
    // Delete the reports of earlier runs, so that they are not mistaken for new results.
    await rm(options.directory, { recursive: true, force: true });
    await mkdir(options.directory, { recursive: true });
    const k6 = new K6Load(options);
    const hasExited = (): boolean => (k6.#load.child.exitCode ?? k6.#load.child.signalCode) !== null;
    const isPrepared = async (): Promise<boolean> => (await k6.#readConsole()).includes(PREPARED_LINE);
    await pollUntil(async () => hasExited() || (await isPrepared()), SETUP_TIMEOUT_MS, 'k6 has finished its setup');
    if (hasExited()) throw new Error(`k6 exited during setup; see ${k6.#resolvePath('during-chaos.log')}`);
    return k6;
  }

  /** Stops the load and waits for k6 to exit, which closes its connections. */
  async stop(): Promise<void> {
    const { child, exited } = this.#load;
    this.#wasRunningAtStop = child.kill('SIGINT');
    const timer = setTimeout(() => child.kill('SIGKILL'), STOP_TIMEOUT_MS);
    await exited;
    clearTimeout(timer);
  }

  /** Call after `stop`, once the cluster has recovered. Re-reads the acknowledged writes and returns all failures. */
  async check(): Promise<{ readonly violations: readonly string[]; readonly summary: readonly string[] }> {
    const loadReport = await this.#readReport('during-chaos');
    const verifyReport = loadReport === null ? null : await this.#verify();
    if (loadReport === null || verifyReport === null)
      return { violations: [`k6 wrote no report; see the logs in ${this.#options.directory}`], summary: [] };

    const getMetric = (name: string, field = 'count'): number => loadReport.metrics[name]?.[field] ?? 0;
    const correctnessMetrics = Object.keys(CORRECTNESS_THRESHOLDS);
    // In the report file, `limits` lists the thresholds, `what` is the description and `isKept` means passed.
    const violations = [
      ...loadReport.limits.filter(({ what }) => correctnessMetrics.some((n) => what.startsWith(n))),
      ...verifyReport.limits,
    ]
      .filter(({ isKept }) => !isKept)
      .map(({ what }) => `k6: threshold failed: ${what}`);
    if (!this.#wasRunningAtStop) violations.push('k6 exited before the scenario ended');
    if (getMetric('acked_puts') === 0 || getMetric('checks', 'passes') === 0)
      violations.push('k6 made no verified reads or writes');
    return {
      violations,
      summary: [
        `k6: ${getMetric('http_reqs')} requests, ${getMetric('acked_puts')} acknowledged writes ` +
          `(${getMetric('multipart_uploads')} multipart), ${getMetric('version_reads')} reads by version ID, ` +
          `${(100 * getMetric('unavailable', 'rate')).toFixed(2)} % unavailable; ` +
          `${correctnessMetrics.map((name) => `${name} ${getMetric(name)}`).join(', ')}; ` +
          `${verifyReport.metrics['iterations{scenario:main}']?.['count'] ?? 0} objects re-read afterwards`,
      ],
    };
  }

  async #verify(): Promise<Report | null> {
    const writes = new AcknowledgedWrites();
    for (const line of await this.#readConsole()) writes.consumeLine(line);
    const keysFile = this.#resolvePath('acknowledged.json');
    await writeFile(keysFile, JSON.stringify(writes.listNewest()));
    await this.#spawn('verify', { KEYS_FILE: keysFile }).exited;
    return await this.#readReport('verify');
  }

  #spawn(
    scenario: string,
    environment: Readonly<Record<string, string>>,
  ): { readonly child: ChildProcess; readonly exited: Promise<unknown> } {
    const { program, url, api, token, isCoded } = this.#options;
    const script = path.join(ROOT, `loadtest/scenarios/${scenario}.ts`);
    const logging = [
      '--quiet',
      '--log-format',
      'raw',
      '--console-output',
      this.#resolvePath(`${scenario}-console.log`),
    ];
    const child = spawn(program, ['run', '--no-usage-report', ...logging, script], {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: {
        ...process.env,
        ...environment,
        BASE_URL: url(),
        API: api,
        TOKEN: token,
        PROFILE: 'smoke',
        ...(isCoded && { BODY_BYTES: String(CODED_BODY_BYTES) }),
        SEED: this.#seed,
        SUMMARY_FILE: this.#resolvePath(`${scenario}.json`),
      },
    });
    process.once('exit', () => child.kill('SIGKILL'));
    const log = createWriteStream(this.#resolvePath(`${scenario}.log`));
    for (const stream of [child.stdout, child.stderr]) stream.pipe(log, { end: false });
    return { child, exited: once(child, 'close').finally(() => log.end()) };
  }

  async #readConsole(): Promise<readonly string[]> {
    return (await readFile(this.#resolvePath('during-chaos-console.log'), 'utf8')).split('\n');
  }

  #readReport(scenario: string): Promise<Report | null> {
    return readFile(this.#resolvePath(`${scenario}.json`), 'utf8')
      .then((text) => JSON.parse(text) as Report)
      .catch(() => null);
  }

  #resolvePath(name: string): string {
    return path.resolve(this.#options.directory, name);
  }
}
