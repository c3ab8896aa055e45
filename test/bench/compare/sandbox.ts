/** Owns the processes and the data directory of one system under test, and removes them however the run ends. */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
const LOG_TAIL_CHARACTERS = 1000;

export class Sandbox {
  /** Mode 0700, so it may hold credentials. */
  readonly directory = mkdtempSync(path.join(os.tmpdir(), 'dht-compare-'));
  readonly #children: ChildProcess[] = [];

  constructor() {
    process.on('exit', this.#destroy);
    for (const signal of SIGNALS) process.on(signal, exitOnSignal);
  }

  get pids(): number[] {
    return this.#children.flatMap((child) => child.pid ?? []);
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
    for (const child of running) child.kill('SIGKILL');
    await Promise.all(running.map((child) => once(child, 'exit')));
    await rm(this.directory, { recursive: true, force: true });
    process.off('exit', this.#destroy);
    for (const signal of SIGNALS) process.off(signal, exitOnSignal);
    // Otherwise the next system would compete with the writeback of the deletion.
    execFileSync('sync', ['-f', os.tmpdir()]);
  }

  /** Synchronous, because it runs on exit. The retries cover files that a dying process still creates. */
  readonly #destroy = (): void => {
    for (const child of this.#children) child.kill('SIGKILL');
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
  };
}

function hasExited(child: ChildProcess): boolean {
  return child.exitCode !== null || child.signalCode !== null;
}

function exitOnSignal(signal: NodeJS.Signals): never {
  process.exit(128 + os.constants.signals[signal]);
}
