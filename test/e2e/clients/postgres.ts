/** A PostgreSQL server that listens only on a socket in its directory. */
import { mkdtempSync, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { run } from './installed.ts';

const UNPRIVILEGED_ID = 65_534;
/** PostgreSQL refuses to run as root. */
const OWNER = process.getuid?.() === 0 ? { uid: UNPRIVILEGED_ID, gid: UNPRIVILEGED_ID } : null;

export class Postgres implements AsyncDisposable {
  readonly directory = mkdtempSync(path.join(os.tmpdir(), 'dht-postgres-'));
  readonly dataDirectory = path.join(this.directory, 'data');
  /** For psql and barman. */
  readonly connectionFlags = ['--host', this.directory, '--user', 'postgres'];
  #isRunning = false;

  async initialize(): Promise<void> {
    await this.#runTool('initdb', '--username=postgres', '--auth=trust', '--no-sync', this.dataDirectory);
  }

  async start(settings: Readonly<Record<string, string>>): Promise<void> {
    const all = { listen_addresses: '', unix_socket_directories: this.directory, ...settings };
    const options = Object.entries(all).map(([name, value]) => `--options=-c ${name}='${value}'`);
    await this.#runTool('pg_ctl', 'start', '--pgdata', this.dataDirectory, '--log=log', ...options);
    this.#isRunning = true;
  }

  async query(sql: string): Promise<string> {
    return (await this.#runTool('psql', ...this.connectionFlags, '--no-psqlrc', '-At', '--command', sql)).trim();
  }

  /** Waits until the last WAL segment is archived. */
  async stop(): Promise<void> {
    if (this.#isRunning) await this.#runTool('pg_ctl', 'stop', '--pgdata', this.dataDirectory);
    this.#isRunning = false;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    rmSync(this.directory, { recursive: true, force: true });
  }

  async #runTool(tool: string, ...args: readonly string[]): Promise<string> {
    if (OWNER !== null && !this.#isRunning) await run('chown', ['-R', `${OWNER.uid}:${OWNER.gid}`, this.directory]);
    const bin = (await run('pg_config', ['--bindir'])).trim();
    return await run(path.join(bin, tool), args, { cwd: this.directory, ...OWNER });
  }
}
