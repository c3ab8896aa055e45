/** A `dht server` of the scaled build, observed only from outside: through /proc and its drives. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readdir, readFile, rm } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { readRssMiB } from '../../support/process-memory.ts';
import { readCpuSeconds } from '../../support/process-time.ts';
import { sumOver } from '../compare/cpu-time.ts';
import { waitUntilWritable } from '../compare/measure.ts';
import { S3Client } from '../compare/s3-client.ts';
import type { Sandbox } from '../compare/sandbox.ts';
import { createHost, makeDirectory, type Host } from '../compare/systems.ts';

const SYSTEM_CALL_MS = 200;
const run = promisify(execFile);

export class AgingServer {
  readonly client: S3Client;
  readonly #sandbox: Sandbox;
  readonly #host: Host;
  /** The parent of the drives. */
  readonly #data: string;

  private constructor(sandbox: Sandbox, host: Host, client: S3Client, data: string) {
    this.#sandbox = sandbox;
    this.#host = host;
    this.client = client;
    this.#data = data;
  }

  static async create(sandbox: Sandbox, build: string, driveCount: number): Promise<AgingServer> {
    const key = { id: 'benchmark', secret: randomBytes(20).toString('hex') };
    const data = makeDirectory(sandbox, 'data');
    const drives = Array.from({ length: driveCount }, (_, i) => makeDirectory(sandbox, `data/drive-${i}`));
    const host = await createHost(sandbox, key, 'dht', drives, build);
    return new AgingServer(sandbox, host, new S3Client([host.endpoint], key), data);
  }

  /** Returns the seconds until all drives were online and a write had succeeded. */
  async start({ isExpiring }: { readonly isExpiring: boolean }): Promise<number> {
    const startMs = performance.now();
    await this.#host.start(isExpiring ? { DHT_LIFECYCLE_DAY: '1' } : {});
    await waitUntilWritable(this.client, 1, this.#sandbox);
    return (performance.now() - startMs) / 1000;
  }

  stop(): Promise<void> {
    return this.#sandbox.stopServers();
  }

  kill(): Promise<void> {
    return this.#sandbox.killServers();
  }

  /** Copies the drives as a crash would leave them. The processes live on, and keep whatever they have leaked. */
  async saveSnapshot(day: number): Promise<void> {
    const { pids } = this.#sandbox;
    for (const pid of pids) process.kill(pid, 'SIGSTOP');
    // System calls in flight still complete, and may remove a file.
    await sleep(SYSTEM_CALL_MS);
    await run('cp', ['-a', this.#data, `${this.#data}-${day}`]);
    for (const pid of pids.toReversed()) process.kill(pid, 'SIGCONT');
  }

  /** The server must be stopped. */
  async restoreSnapshot(day: number): Promise<void> {
    await rm(this.#data, { recursive: true });
    await run('cp', ['-a', `${this.#data}-${day}`, this.#data]);
    await run('sync', ['-f', this.#data]);
  }

  readCpuSeconds(): Promise<number> {
    return sumOver(this.#sandbox.pids, readCpuSeconds);
  }

  /** Counts reads from the page cache too, which would reach the disk in a larger store, and traffic between drives. */
  readIoMiB(): Promise<number> {
    return sumOver(this.#sandbox.pids, async (pid) => {
      const counters = (await readFile(`/proc/${pid}/io`, 'utf8')).matchAll(/^[rw]char: (\d+)/gm);
      return counters.reduce((sum, [, bytes]) => sum + Number(bytes) / 2 ** 20, 0);
    });
  }

  readMemoryMiB(): Promise<number> {
    return sumOver(this.#sandbox.pids, readRssMiB);
  }

  countDescriptors(): Promise<number> {
    return sumOver(this.#sandbox.pids, async (pid) => (await readdir(`/proc/${pid}/fd`)).length);
  }

  /** Includes directories. */
  async measureDrives(): Promise<{ readonly files: number; readonly spaceMiB: number }> {
    // `find` fails if an entry disappears under it, but lists the others.
    const { stdout } = await run('sh', ['-c', 'find "$0" -printf "%i %k\\n" || true', this.#data], {
      maxBuffer: Infinity,
    });
    const entries = stdout.trim().split('\n');
    const spaceKiB = [...new Set(entries)].reduce((sum, inode) => sum + Number(inode.split(' ')[1]), 0);
    return { files: entries.length, spaceMiB: spaceKiB / 1024 };
  }
}
