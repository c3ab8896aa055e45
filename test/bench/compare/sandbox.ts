/** Owns the processes and the data directory of one system under test, and removes them however the run ends. */
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, globSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
const STOP_MS = 120_000;
const LOG_TAIL_CHARACTERS = 1000;

export class Sandbox {
  /** Mode 0700, so it may hold credentials. */
  readonly directory = mkdtempSync(path.join(os.tmpdir(), 'dht-compare-'));
  readonly #children: ChildProcess[] = [];
  readonly #cleanups: (() => void)[] = [];

  constructor() {
    process.on('exit', this.#destroy);
    for (const signal of SIGNALS) process.on(signal, exitOnSignal);
  }

  /** The running servers and their descendants. */
  get pids(): number[] {
    return this.#children.flatMap((child) => (child.pid === undefined || hasExited(child) ? [] : listTree(child.pid)));
  }

  /** Starts a server that logs to `NAME.log`. It inherits only PATH, so the caller's settings cannot affect it. */
  spawn(name: string, command: string, args: readonly string[], environment: NodeJS.ProcessEnv = {}): void {
    const log = openSync(path.join(this.directory, `${name}.log`), 'a');
    const env = { PATH: process.env['PATH'], HOME: this.directory, ...environment };
    this.adopt(spawn(command, args, { cwd: this.directory, env, stdio: ['ignore', log, log] }));
    closeSync(log);
  }

  adopt(child: ChildProcess): void {
    this.#children.push(child);
  }

  /** Runs `cleanup` after the servers are killed and before the directory is removed. It must not throw. */
  defer(cleanup: () => void): void {
    this.#cleanups.push(cleanup);
  }

  /** Stops the servers cleanly, and keeps their data. */
  async stopServers(): Promise<void> {
    this.assertRunning();
    for (const child of this.#children) child.kill('SIGTERM');
    await Promise.all(this.#children.map((child) => once(child, 'exit', { signal: AbortSignal.timeout(STOP_MS) })));
    this.#children.length = 0;
  }

  /** Kills the servers and their descendants, and keeps their data. */
  async killServers(): Promise<void> {
    this.assertRunning();
    this.#kill();
    await Promise.all(this.#children.splice(0).map((child) => once(child, 'exit')));
  }

  /** @throws If a server has exited. */
  assertRunning(): void {
    const child = this.#children.find(hasExited);
    if (child !== undefined) throw new Error(`${child.spawnfile} exited with ${child.exitCode ?? child.signalCode}`);
  }

  readLogTails(): string {
    const readTail = (name: string): string =>
      readFileSync(path.join(this.directory, name), 'utf8').slice(-LOG_TAIL_CHARACTERS);
    const names = readdirSync(this.directory).filter((name) => name.endsWith('.log'));
    return names.map((name) => `--- ${name}\n${readTail(name)}`).join('\n');
  }

  async close(): Promise<void> {
    const running = this.#children.filter((child) => !hasExited(child));
    this.#release();
    await Promise.all(running.map((child) => once(child, 'exit')));
    await rm(this.directory, { recursive: true, force: true, maxRetries: 5 });
    process.off('exit', this.#destroy);
    for (const signal of SIGNALS) process.off(signal, exitOnSignal);
    // Otherwise the next system would compete with the writeback of the deletion.
    execFileSync('sync', ['-f', os.tmpdir()]);
  }

  /** Synchronous, because it runs on exit. The retries cover files that a dying process still creates. */
  readonly #destroy = (): void => {
    this.#release();
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
  };

  #release(): void {
    this.#kill();
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
  }

  #kill(): void {
    // Unlike process.kill, this goes on if one of them has just exited.
    spawnSync('sh', ['-c', `kill -KILL ${this.pids.join(' ')}`]);
  }
}

function listTree(pid: number): number[] {
  // Only the main thread is read, because others may exit at any time. Node.js spawns from that thread.
  const children = globSync(`/proc/${pid}/task/${pid}/children`).flatMap(
    (file) => readFileSync(file, 'utf8').match(/\d+/g) ?? [],
  );
  return [pid, ...children.map(Number).flatMap(listTree)];
}

function hasExited(child: ChildProcess): boolean {
  return child.exitCode !== null || child.signalCode !== null;
}

function exitOnSignal(signal: NodeJS.Signals): never {
  process.exit(128 + os.constants.signals[signal]);
}
