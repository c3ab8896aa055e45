/**
 * Runs the `prometheus` binary from the PATH on a free local port, with a 1 s scrape interval and the labels that the
 * chart's PodMonitor sets.
 */
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { reservePorts, waitUntil } from '../../support/real-cluster.ts';

export const HAS_PROMETHEUS = spawnSync('prometheus', ['--version']).status === 0;

export const OTHER_JOB = 'prometheus';

export interface ScrapeTarget {
  /** `host:port`, also used as the `instance` label. */
  readonly address: string;
  readonly labels: Readonly<Record<string, string>>;
}

export interface Series {
  readonly metric: Readonly<Record<string, string>>;
  /** Pairs of Unix time in seconds and sample value. Values are strings and may be NaN or +Inf. */
  readonly values: readonly (readonly [number, string])[];
}

type ApiResponse<T> =
  | { readonly status: 'success'; readonly data: T }
  | { readonly status: 'error'; readonly error: string };

export class PrometheusServer {
  readonly url: string;
  readonly #process: ChildProcess;
  readonly #directory: string;
  #output = '';

  private constructor(url: string, process: ChildProcess, directory: string) {
    this.url = url;
    this.#process = process;
    this.#directory = directory;
    process.stderr?.on('data', (chunk: Buffer) => {
      this.#output = `${this.#output}${chunk.toString()}`.slice(-20_000);
    });
  }

  /**
   * Starts Prometheus with all targets under `job`. It also scrapes itself as OTHER_JOB, to represent unrelated
   * targets.
   */
  static async start(job: string, targets: readonly ScrapeTarget[]): Promise<PrometheusServer> {
    const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-prometheus-'));
    return await PrometheusServer.#launch(directory, job, targets);
  }

  /**
   * Replaces this server with one that has the same data, but only scrapes itself. The targets vanish without `up`
   * becoming 0, and without staleness markers.
   */
  async restartWithoutTargets(): Promise<PrometheusServer> {
    await this.#kill();
    return await PrometheusServer.#launch(this.#directory, 'none', []);
  }

  static async #launch(directory: string, job: string, targets: readonly ScrapeTarget[]): Promise<PrometheusServer> {
    // The configuration is written as JSON, which is valid YAML.
    const [port = 0] = await reservePorts(1);
    await writeFile(
      path.join(directory, 'prometheus.yml'),
      JSON.stringify({
        global: { scrape_interval: '1s', scrape_timeout: '1s' },
        scrape_configs: [
          { job_name: job, static_configs: targets.map(({ address, labels }) => ({ targets: [address], labels })) },
          { job_name: OTHER_JOB, static_configs: [{ targets: [`127.0.0.1:${port}`] }] },
        ],
      }),
    );
    const child = spawn(
      'prometheus',
      [
        `--config.file=${path.join(directory, 'prometheus.yml')}`,
        `--storage.tsdb.path=${path.join(directory, 'data')}`,
        `--web.listen-address=127.0.0.1:${port}`,
        '--log.level=warn',
      ],
      { stdio: ['ignore', 'ignore', 'pipe'] },
    );
    const server = new PrometheusServer(`http://127.0.0.1:${port}`, child, directory);
    await waitUntil(
      async () => {
        if (child.exitCode !== null) throw new Error(`Prometheus exited: ${server.#output}`);
        return (await fetch(`${server.url}/-/ready`).catch(() => null))?.ok === true;
      },
      60_000,
      'Prometheus is ready',
    );
    // Target discovery starts several seconds after readiness.
    await waitUntil(
      async () => (await server.queryRange('up', 5)).length >= targets.length + 1,
      60_000,
      'Prometheus has scraped every target',
    );
    return server;
  }

  /** The `instance` label of Prometheus itself. */
  get address(): string {
    return new URL(this.url).host;
  }

  /**
   * Runs a range query over the last `seconds` with a 1 s step.
   *
   * @throws Error if Prometheus rejects the query.
   */
  async queryRange(query: string, seconds: number): Promise<readonly Series[]> {
    const end = Date.now() / 1000;
    const body = new URLSearchParams({ query, start: String(end - seconds), end: String(end), step: '1' });
    return (await this.#request<{ readonly result: readonly Series[] }>('query_range', body)).result;
  }

  /**
   * Runs an instant query at the present time.
   *
   * @throws Error if Prometheus rejects the query.
   */
  async query(query: string): Promise<readonly Series[]> {
    type Sample = Pick<Series, 'metric'> & { readonly value: Series['values'][number] };
    const { result } = await this.#request<{ readonly result: readonly Sample[] }>(
      'query',
      new URLSearchParams({ query }),
    );
    return result.map(({ metric, value }) => ({ metric, values: [value] }));
  }

  async getLabelValues(label: string, selector: string): Promise<readonly string[]> {
    return this.#request(`label/${label}/values?${new URLSearchParams({ 'match[]': selector }).toString()}`, null);
  }

  async #request<T>(route: string, body: URLSearchParams | null): Promise<T> {
    const response = await fetch(`${this.url}/api/v1/${route}`, {
      ...(body === null ? {} : { method: 'POST', body }),
      signal: AbortSignal.timeout(20_000),
    });
    const payload = (await response.json()) as ApiResponse<T>;
    if (payload.status === 'error') throw new Error(payload.error);
    return payload.data;
  }

  async stop(): Promise<void> {
    await this.#kill();
    await rm(this.#directory, { recursive: true, force: true });
  }

  async #kill(): Promise<void> {
    const exited = new Promise((resolve) => this.#process.once('exit', resolve));
    if (this.#process.exitCode === null && this.#process.signalCode === null) {
      this.#process.kill('SIGKILL');
      await exited;
    }
  }
}
