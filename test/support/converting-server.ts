/** Runs `dht server` on the drives of a MinIO. It uses three ports: S3, the console, and the admin port. */
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import * as path from 'node:path';
import type { ProgressJson } from '../../src/migration/conversion/progress.ts';
import { directory, Program, waitUntil } from './program.ts';
import { buildSignedHeaders, type SigningKey } from './sign-request.ts';

/** A bearer token cannot have this password. */
export const ROOT = { id: 'admin', secret: 'pass wörd' };

export class ConvertingServer {
  readonly program: Program;
  readonly adminUrl: string;
  readonly #port: number;

  constructor(
    port: number,
    drives: readonly string[],
    variables: Readonly<Record<string, string>> = {},
    main?: string,
  ) {
    this.#port = port;
    this.adminUrl = `http://127.0.0.1:${port + 2}`;
    const addresses = ['--address', `127.0.0.1:${port}`, '--console-address', `:${port + 1}`];
    const root = { MINIO_ROOT_USER: ROOT.id, MINIO_ROOT_PASSWORD: ROOT.secret };
    const environment = { HOME: directory, DHT_ADMIN_PORT: String(port + 2), ...root, ...variables };
    this.program = new Program(['server', ...addresses, ...drives], environment, null, main);
  }

  /** @param line - For example "GET /bucket/key?versionId=null". */
  send(line: string, key: SigningKey = ROOT): Promise<Response> {
    const host = `127.0.0.1:${this.#port}`;
    const [method = '', target = ''] = line.split(' ');
    const [pathname = '', query = ''] = target.split('?');
    const headers = buildSignedHeaders(key, { method, host, path: pathname, query, body: '', headers: {} });
    return fetch(`http://${host}${target}`, { method, headers });
  }

  async read(target: string, key?: SigningKey): Promise<string> {
    return await (await this.send(`GET ${target}`, key)).text();
  }

  async readStatus(): Promise<object> {
    const authorization = `Basic ${Buffer.from(`${ROOT.id}:${ROOT.secret}`).toString('base64')}`;
    return (await (await fetch(`${this.adminUrl}/v1/ring`, { headers: { authorization } })).json()) as object;
  }

  async check(name: string): Promise<number> {
    return (await fetch(`http://127.0.0.1:${this.#port}/minio/health/${name}`).catch(() => null))?.status ?? 0;
  }

  /** @throws Error with the log, if the server exits first. */
  waitFor(condition: () => Promise<boolean>, timeoutMs?: number): Promise<void> {
    const { program } = this;
    return waitUntil(
      () => (program.hasExited ? Promise.reject(new Error(program.stderr)) : condition()),
      () => program.stderr,
      timeoutMs,
    );
  }

  waitUntilReady(timeoutMs?: number): Promise<void> {
    return this.waitFor(async () => (await this.check('cluster')) === 200, timeoutMs);
  }

  async waitForProgress(condition: (progress: ProgressJson) => boolean, signal?: NodeJS.Signals): Promise<void> {
    await this.waitFor(async () => {
      const response = await fetch(`http://127.0.0.1:${this.#port + 1}/progress.json`).catch(() => null);
      return response?.ok === true && condition((await response.json()) as ProgressJson);
    });
    if (signal !== undefined) this.program.process.kill(signal);
  }

  /** Returns the value of DHT_MINIO_ACCEPT that the log offers. */
  getDigest(): string {
    return /DHT_MINIO_ACCEPT=(\w+)/.exec(this.program.stderr)?.[1] ?? this.program.stderr;
  }

  /** Returns the kind and description of each item that the log names as not converted. */
  listUncarried(): string[] {
    const lines = this.program.stderr.split('\n').filter((line) => line.includes('"message":"Not converted"'));
    const entries = lines.map((line) => JSON.parse(line) as Record<'kind' | 'item', string>);
    return entries.map(({ kind, item }) => `${kind} ${item}`).sort();
  }

  async stop(signal: NodeJS.Signals): Promise<number | string> {
    this.program.process.kill(signal);
    return await this.program.exit;
  }
}

/** Describes the bytes and modification time of everything on the drives that is inside `.dht`, or outside it. */
export function snapshotMinioFiles(drives: readonly string[], side: 'inside' | 'outside' = 'outside'): string[] {
  return drives.flatMap((drive) =>
    fs
      .readdirSync(drive, { recursive: true, encoding: 'utf8' })
      .filter((name) => name.startsWith('.dht') === (side === 'inside'))
      .sort()
      .map((name) => {
        const file = path.join(drive, name);
        const stats = fs.lstatSync(file, { bigint: true });
        return `${file} ${stats.mtimeNs} ${stats.ctimeNs} ${stats.isFile() ? hash('md5', fs.readFileSync(file)) : ''}`;
      }),
  );
}
