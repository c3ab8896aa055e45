/** Runs the `sh` blocks of the operations guides unchanged. Only the environment and the working directory vary. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { text } from 'node:stream/consumers';
import { readExamples, type Example } from '../clients/examples.ts';
import { requireProgram } from '../clients/installed.ts';

const GUIDES = ['snapshot-restore', 'offsite-restore', 'replication', 'addresses'] as const;
/** The sections whose blocks the drill does not run. Any other block that it leaves out fails the drill. */
const SKIPPED_SECTIONS = ['Kubernetes'];
const DHT = `"${process.execPath}" "${path.resolve(import.meta.dirname, '../../../bin/dht.js')}"`;
const COMMAND_TIMEOUT_MS = 5 * 60_000;

/** Identifies a block by its guide, its heading, and its position under that heading. */
export type Step = readonly [guide: (typeof GUIDES)[number], section: string, index: number];
export type Variables = Readonly<Record<string, string>>;

export class Operator {
  readonly directory: string;
  /** Exported to every command except `dht node`. */
  readonly environment: Record<string, string> = {};
  readonly #examples = new Map<string, readonly Example[]>();
  readonly #executed = new Set<Example>();
  readonly #report: (message: string) => void;
  readonly #path = [path.dirname(requireProgram('aws')), process.env['PATH']].join(path.delimiter);

  private constructor(directory: string, report: (message: string) => void) {
    this.directory = directory;
    this.#report = report;
  }

  static async create(directory: string, report: (message: string) => void): Promise<Operator> {
    const operator = new Operator(directory, report);
    await mkdir(directory);
    for (const guide of GUIDES) operator.#examples.set(guide, await readExamples(`docs/operations/${guide}.md`));
    return operator;
  }

  /** Writes a private file to the working directory, and returns its path. */
  async writeFile(name: string, content: string): Promise<string> {
    const file = path.join(this.directory, name);
    await writeFile(file, content, { mode: 0o600 });
    return file;
  }

  /** Runs a block up to its first failing command, and returns stdout. @throws Error for any other exit code. */
  run(step: Step, variables: Variables = {}, exitCodes: readonly number[] = [0]): Promise<string> {
    return this.#execute(this.#getCommands(step), variables, exitCodes);
  }

  /** Runs a command of the drill's own, which no guide prescribes. */
  runCommand(command: string, exitCodes: readonly number[] = [0]): Promise<string> {
    return this.#execute(command, {}, exitCodes);
  }

  /** Runs a `dht node` block. The node replaces the shell, so it receives the signals. */
  startNode(step: Step, variables: Variables): ChildProcessWithoutNullStreams {
    return this.#spawn(`dht() { exec ${DHT} "$@"; }\n${this.#getCommands(step)}`, variables);
  }

  /** Returns the number of executed blocks. @throws AssertionError if a guide has a block that the drill left out. */
  checkCoverage(): number {
    const omitted = [...this.#examples.values()]
      .flat()
      .filter((example) => !this.#executed.has(example) && !SKIPPED_SECTIONS.includes(example.section));
    assert.deepEqual(omitted, [], 'The drill does not run every block of the guides.');
    return this.#executed.size;
  }

  #getCommands([guide, section, index]: Step): string {
    const example = this.#examples.get(guide)?.filter((candidate) => candidate.section === section)[index];
    assert.ok(example !== undefined, `${guide}.md has no block ${index + 1} under "${section}".`);
    if (!this.#executed.has(example)) this.#report(`${guide}.md, ${section}:\n${example.commands.trimEnd()}`);
    this.#executed.add(example);
    return example.commands;
  }

  async #execute(commands: string, variables: Variables, exitCodes: readonly number[]): Promise<string> {
    const script = `dht() { timeout ${COMMAND_TIMEOUT_MS / 1000} ${DHT} "$@"; }\n${commands}`;
    const child = this.#spawn(script, { ...this.environment, ...variables });
    child.stdin.end();
    const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'exit')]);
    if (exitCodes.includes(child.exitCode ?? -1)) return stdout;
    throw new Error(`Exit code ${child.exitCode} from:\n${commands}\n${stdout}${stderr}`);
  }

  #spawn(script: string, variables: Variables): ChildProcessWithoutNullStreams {
    const env = { PATH: this.#path, HOME: this.directory, ...variables };
    return spawn('bash', ['--norc', '-euo', 'pipefail', '-c', script], { cwd: this.directory, env });
  }
}
