/** Runs the `dht` command of a build against its own servers. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import type { SigningKey } from '../../support/sign-request.ts';
import type { Gateways } from './systems.ts';

const TIMEOUT_MS = 120_000;

export interface Cli {
  /** The working directory of the commands. */
  readonly directory: string;
  /** @throws If the command fails. */
  readonly run: (args: readonly string[]) => Promise<unknown>;
}

export function createCli(checkout: string, directory: string, gateways: Gateways, key: SigningKey): Cli {
  const { endpoints, certificate } = gateways;
  const certificateFile = path.join(directory, 'trusted.pem');
  if (certificate !== undefined) writeFileSync(certificateFile, certificate);
  const env = {
    HOME: directory,
    DHT_URL: `${certificate === undefined ? 'http' : 'https'}://${endpoints[0]}`,
    DHT_TOKEN: `${key.id}:${key.secret}`,
    ...(certificate !== undefined && { NODE_EXTRA_CA_CERTS: certificateFile }),
  };
  const options = { cwd: directory, env, timeout: TIMEOUT_MS };
  const program = path.join(checkout, 'bin/dht.js');
  return { directory, run: (args) => promisify(execFile)(process.execPath, [program, ...args], options) };
}
