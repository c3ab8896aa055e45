/** Runs the single node of a dataset in a memory cgroup, and reads what it uses. Needs root. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { RealNode } from '../../support/real-cluster.ts';
import type { Dataset, ScanStart } from '../million-dataset.ts';

const LIMIT_BYTES = 2 ** 30;
const CGROUP_ROOT = '/sys/fs/cgroup';
/** Shorter turns are reported as this long. */
const MIN_TURN_MS = 8;

/**
 * Logs the main thread's CPU time between two ticks of a timer. That exceeds the longest turn of the event loop by at
 * most the interval, and excludes waiting for a core.
 */
const TURN_PROBE = `
  const { appendFileSync } = require('node:fs');
  let previousMs = Infinity;
  if (require('node:worker_threads').isMainThread)
    setInterval(() => {
      const { user, system } = process.threadCpuUsage();
      const ms = (user + system) / 1000;
      if (ms - previousMs > ${MIN_TURN_MS}) appendFileSync(__dirname + '/turns', ms - previousMs + ' ');
      previousMs = ms;
    }, 4).unref();
`;

export class LimitedNode {
  readonly dataset: Dataset;
  readonly node: RealNode;
  readonly directory: string;
  #cgroup: string | null = null;

  constructor(dataset: Dataset) {
    this.dataset = dataset;
    this.node = dataset.getNode(0);
    this.directory = dataset.cluster.getDataDirectory(this.node);
  }

  get pid(): number {
    return this.node.process?.pid ?? 0;
  }

  async start(scan: ScanStart = 'never', environment: Record<string, string> = {}): Promise<void> {
    const probe = path.resolve(this.dataset.cluster.directory, 'turn-probe.cjs');
    writeFileSync(probe, TURN_PROBE);
    this.#cgroup = createCgroup();
    this.dataset.startNode(this.node, scan, { ...environment, NODE_OPTIONS: `--require "${probe}"` });
    writeFileSync(`${this.#cgroup}/cgroup.procs`, String(this.pid));
    await this.dataset.waitUntilReady(this.node);
    this.takeLongestTurnMs();
  }

  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    this.node.kill(signal);
    await this.node.exited;
    if (this.#cgroup !== null) rmdirSync(this.#cgroup);
    this.#cgroup = null;
  }

  /** Since the start or the previous call. */
  takeLongestTurnMs(): number {
    const file = path.join(this.dataset.cluster.directory, 'turns');
    const turns = readFileSync(file, { encoding: 'utf8', flag: 'a+' }).split(' ');
    writeFileSync(file, '');
    return turns.reduce((max, ms) => Math.max(max, Number(ms)), MIN_TURN_MS);
  }

  /** Includes the kernel's read-ahead. */
  countBytesReadFromDisk(): number {
    return Number(/^read_bytes: (\d+)/m.exec(readFileSync(`/proc/${this.pid}/io`, 'utf8'))?.[1]);
  }

  countIndexReads(): Promise<number> {
    return this.node.readMetric('dht_storage_index_reads_total');
  }
}

/** In cgroup v2, a group that has processes cannot limit its children, so the new one is created at the top. */
function createCgroup(): string {
  const v1Parent = /^\d+:memory:(.*)/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1];
  const isV1 = v1Parent !== undefined;
  const directory = path.join(CGROUP_ROOT, isV1 ? `memory${v1Parent}` : '', `dht-bench-${process.pid}`);
  mkdirSync(directory);
  writeFileSync(`${directory}/memory.${isV1 ? 'limit_in_bytes' : 'max'}`, String(LIMIT_BYTES));
  const swapFile = `${directory}/memory.${isV1 ? 'swappiness' : 'swap.max'}`;
  if (existsSync(swapFile)) writeFileSync(swapFile, '0');
  return directory;
}
