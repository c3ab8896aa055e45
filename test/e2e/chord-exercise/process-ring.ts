/** Runs the Chord test scenario (join, put, get, leave, crash) against real node processes. */
import { execFile } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { RealCluster, waitUntil, type RealNode } from '../../support/real-cluster.ts';
import { KEY_BITS, type ExerciseRing, type ChordNodeState } from './exercise-ring.ts';
import { MAIN } from '../../support/main-module.ts';

const NODE_COUNT = 12;
const START_TIMEOUT_MS = 15_000;

export class ProcessRing implements ExerciseRing {
  readonly names: readonly string[];
  readonly #cluster: RealCluster;

  private constructor(cluster: RealCluster) {
    this.#cluster = cluster;
    this.names = cluster.nodes.map(({ name }) => name);
  }

  static async open(): Promise<ProcessRing> {
    const cluster = await RealCluster.create({
      flags: ['--key-bits', `${KEY_BITS}`, '--tokens', '1', '--candidates', '1'],
    });
    // The exercise must work without any credentials.
    for (let i = 0; i < NODE_COUNT; i++) (await cluster.add()).operatorToken = null;
    return new ProcessRing(cluster);
  }

  /** Waits only until the admin port responds, so that the scenario can measure how long the join takes. */
  async start(name: string, seed: string | null): Promise<void> {
    const node = this.#getNode(name);
    this.#cluster.start(node, seed === null ? [] : ['--join', seed]);
    await waitUntil(async () => (await node.view().catch(() => null)) !== null, START_TIMEOUT_MS, `${name} responds`);
  }

  getState(name: string): Promise<ChordNodeState> {
    return this.#getNode(name).requestAdmin('/v1/node?files=true');
  }

  async put(gateway: string, file: string, body: Buffer): Promise<void> {
    const response = await fetch(this.#getNode(gateway).objectUrl(file), { method: 'PUT', body: new Uint8Array(body) });
    const text = await response.text();
    if (!response.ok) throw new Error(`PUT ${file} through ${gateway}: ${response.status} ${text}`);
  }

  async get(gateway: string, file: string): Promise<Buffer | null> {
    const response = await fetch(this.#getNode(gateway).objectUrl(file));
    const body = Buffer.from(await response.arrayBuffer());
    if (response.status === 404) return null;
    if (!response.ok) throw new Error(`GET ${file} through ${gateway}: ${response.status} ${body.toString()}`);
    return body;
  }

  async leave(name: string): Promise<void> {
    await this.#getNode(name).requestAdmin('/v1/node/leave?force=true', { method: 'POST' });
  }

  async kill(name: string): Promise<void> {
    const node = this.#getNode(name);
    node.kill('SIGKILL');
    await node.exited;
  }

  hasExited(name: string): boolean {
    return this.#getNode(name).process?.exitCode === 0;
  }

  async waitFor(timeoutMs: number, findProblem: () => Promise<string | null>): Promise<void> {
    let problem: string | null = null;
    await waitUntil(async () => (problem = await findProblem()) === null, timeoutMs, 'the step completes').catch(
      (error: unknown) => {
        throw new Error(`${String(error)}: ${String(problem)}`, { cause: error });
      },
    );
  }

  /** Runs `dht get` against the first running node. */
  runGetCommand(file: string, target: string): Promise<{ readonly exitCode: number | null; readonly output: string }> {
    const env = { ...process.env, DHT_URL: this.#cluster.nodes.find(({ isRunning }) => isRunning)?.url };
    return new Promise((resolve) => {
      const child = execFile(process.execPath, [MAIN, 'get', file, '-o', target], { env }, (_, stdout, stderr) => {
        resolve({ exitCode: child.exitCode, output: stdout + stderr });
      });
    });
  }

  /** Returns the last log lines of every node that was started. */
  tailLogs(): string {
    return this.#cluster.nodes
      .filter(({ logFile }) => existsSync(logFile))
      .map(({ name, logFile }) => `--- ${name}\n${readFileSync(logFile, 'utf8').split('\n').slice(-15).join('\n')}`)
      .join('\n');
  }

  resolveTempPath(name: string): string {
    return path.join(this.#cluster.directory, name);
  }

  close(): Promise<void> {
    for (const node of this.#cluster.nodes) node.kill('SIGKILL');
    return this.#cluster.stop();
  }

  #getNode(name: string): RealNode {
    return this.#cluster.nodes[this.names.indexOf(name)] as RealNode;
  }
}
