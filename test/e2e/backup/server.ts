/** `dht server` on the drives of one host, in the directory of the current test. */
import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { directory, Program, waitUntil } from '../../support/program.ts';
import { Host, reservePorts } from '../../support/server-hosts.ts';
import { KMS_KEY_VARIABLES } from '../../support/test-encryption.ts';
import { ROOT } from '../platforms/tools.ts';
import { ROOT_KEY } from '../upgrade/dataset.ts';
import { REJECTION, type Deployment } from './drill.ts';
import { buildSmallSizesOption } from './small-sizes.ts';

/** The small sizes apply only to the bundle. */
const LAUNCHER = path.join(ROOT, 'bin/dht.js');
const START_TIMEOUT_MS = 300_000;
const REPAIR_ADVICE = /is a file copy of a running .*?"dht (salvage [^"\\]+)/;
const POLL_MS = 200;

type Variables = Readonly<Record<string, string>>;

export class Server implements Deployment {
  readonly url: string;
  /** The parent of the drives, so that one command copies them all. */
  readonly volumes = [path.join(directory, 'drives')] as const;
  readonly #port: number;
  readonly #adminPort: number;
  readonly #drives: readonly string[];
  readonly #settings: Variables;
  #host: Host;

  static async start(
    driveCount: number,
    settings: Variables = { NODE_OPTIONS: buildSmallSizesOption() },
  ): Promise<Server> {
    const [port = 0, adminPort = 0] = await reservePorts(2);
    const server = new Server(port, adminPort, driveCount, settings);
    await server.#waitUntilHealthy();
    return server;
  }

  private constructor(port: number, adminPort: number, driveCount: number, settings: Variables) {
    this.#settings = settings;
    this.url = `http://127.0.0.1:${port}`;
    this.#port = port;
    this.#adminPort = adminPort;
    this.#drives = Array.from({ length: driveCount }, (_, i) => path.join(this.volumes[0], `d${i + 1}`));
    for (const drive of this.#drives) fs.mkdirSync(drive, { recursive: true });
    this.#host = this.#startHost();
  }

  /** For the commands. */
  get variables(): Variables {
    const token = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
    return { DHT_URL: this.url, DHT_ADMIN_URL: `http://127.0.0.1:${this.#adminPort}`, DHT_TOKEN: token };
  }

  async runCommand(...args: readonly string[]): Promise<string> {
    const command = new Program(args, this.variables, null, LAUNCHER);
    if ((await command.exit) !== 0) throw new Error(`dht ${args.join(' ')}: ${command.stdout}${command.stderr}`);
    return command.stdout;
  }

  async backUp([command = []]: readonly (readonly string[])[], acceptedExit?: number): Promise<void> {
    const options = acceptedExit === undefined ? [] : ['--accept-exit', String(acceptedExit)];
    await this.runCommand('backup', ...options, '--', ...command);
  }

  readLog(): Promise<string> {
    return Promise.resolve(this.#host.program.stderr);
  }

  async stop(): Promise<void> {
    await this.#host.stop('SIGTERM');
  }

  async restore(id: string): Promise<void> {
    this.#host = this.#startHost('--restore', id);
    await this.#waitUntilHealthy();
  }

  /** Starts the server on a plain copy, runs any command that its log names, and returns the reported losses. */
  async repairPlainCopy(): Promise<string> {
    const host = (this.#host = this.#startHost());
    const findCommand = (): string | undefined => REPAIR_ADVICE.exec(host.program.stderr)?.[1];
    await waitUntil(
      () => findCommand() !== undefined || host.program.stderr.includes('Serving clients'),
      () => host.program.stderr,
      START_TIMEOUT_MS,
    );
    await this.stop();
    const command = findCommand();
    const salvage = command === undefined ? '' : await this.runCommand(...command.split(' '));
    this.#host = this.#startHost();
    await this.#waitUntil(async () => this.#host.program.stderr.includes('Serving clients'));
    const fsck = new Program(['fsck', '--deep'], this.variables, null, LAUNCHER);
    await fsck.exit;
    assert.match(fsck.stdout, /Checked \d+ versions/, fsck.stderr);
    return salvage + fsck.stdout;
  }

  #startHost(...options: readonly string[]): Host {
    // The dataset has ACLs, which the default profile lacks.
    const variables = { MINIO_ROOT_USER: ROOT_KEY.id, DHT_S3_PROFILE: 'aws', ...this.#settings };
    const args = ['--admin-port', String(this.#adminPort), ...options, ...this.#drives];
    return new Host(this.#port, args, ROOT_KEY.secret, { ...variables, ...KMS_KEY_VARIABLES }, { main: LAUNCHER });
  }

  async #waitUntilHealthy(): Promise<void> {
    await this.#waitUntil(async () => (await this.#host.check('cluster')) === 200);
    await this.runCommand('status', '--wait', '120');
  }

  async #waitUntil(condition: () => Promise<boolean>): Promise<void> {
    const host = this.#host;
    const isReady = async (): Promise<boolean> => {
      await sleep(POLL_MS);
      const rejection = REJECTION.exec(host.program.stderr);
      if (rejection !== null) assert.fail(rejection[0]);
      return await condition();
    };
    await waitUntil(isReady, () => host.program.stderr, START_TIMEOUT_MS);
  }
}
