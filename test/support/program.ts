/** The program as processes of their own, in a directory that goes away with the test. */
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import * as fs from 'node:fs';
import * as os from 'node:os';
import * as path from 'node:path';
import { afterEach, beforeEach } from '@jest/globals';

export const MAIN = path.resolve(import.meta.dirname, '../../src/app/main.ts');
const DEADLINE_MS = 50_000;

/** Where the programs of this test run. */
export let directory: string;
const started: Program[] = [];

beforeEach(() => {
  directory = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), 'dht-')));
});

afterEach(async () => {
  for (const program of started) if (!program.hasExited) program.process.kill('SIGKILL');
  await Promise.all(started.splice(0).map((program) => program.exit));
  fs.rmSync(directory, { recursive: true, force: true });
});

export const ANY_PORTS = ['--port', '0', '--http-port', '0', '--admin-port', '0'];

export class Program {
  readonly process: ChildProcessWithoutNullStreams;
  output = '';
  errors = '';
  readonly exit: Promise<number | string>;
  hasExited = false;

  /** `filesMax`: how many files it may have open; null: as many as this process. */
  constructor(args: readonly string[], environment: Record<string, string> = {}, filesMax: number | null = null) {
    const inherited = Object.fromEntries(
      Object.entries(process.env).filter(([name]) => !name.startsWith('DHT_') && name !== 'NODE_OPTIONS'),
    );
    const command = [process.execPath, '--disable-warning=ExperimentalWarning', MAIN, ...args];
    const limited =
      filesMax === null ? command : ['/bin/sh', '-c', `ulimit -n ${filesMax}; exec "$@"`, 'sh', ...command];
    this.process = spawn(limited[0] as string, limited.slice(1), {
      cwd: directory,
      env: { ...inherited, ...environment },
    });
    this.process.stdout.on('data', (chunk: Buffer) => (this.output += chunk.toString()));
    this.process.stderr.on('data', (chunk: Buffer) => (this.errors += chunk.toString()));
    this.exit = new Promise((resolve) => {
      this.process.on('close', (code, signal) => {
        this.hasExited = true;
        resolve(code ?? signal ?? '');
      });
    });
    started.push(this);
  }

  /** Waits for a log line of a node. */
  async logged(message: string): Promise<Record<string, unknown>> {
    const find = (): string | undefined =>
      this.errors.split('\n').find((line) => line.includes(`"message":"${message}"`) && line.endsWith('}'));
    await until(
      () => find() !== undefined || this.hasExited,
      () => this.errors,
    );
    return JSON.parse(find() ?? `{"missing":${JSON.stringify(this.errors)}}`) as Record<string, unknown>;
  }
}

export async function until(condition: () => boolean | Promise<boolean>, explanation: () => string): Promise<void> {
  const end = performance.now() + DEADLINE_MS;
  while (!(await condition())) {
    if (performance.now() > end) throw new Error(`waited ${DEADLINE_MS} ms: ${explanation()}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}
