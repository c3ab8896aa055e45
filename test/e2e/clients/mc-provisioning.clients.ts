/** Runs an init script against `dht server`, with the real mc behind the launcher of the minio-compat image. */
import { symlinkSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { PROVISIONING_SCRIPT, SERVER_VARIABLES } from '../../support/minio-provisioning.ts';
import { directory, Program, useTestDirectory, waitUntil } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';
import { requireProgram, run } from './installed.ts';

useTestDirectory();

const BIN = path.resolve(import.meta.dirname, '../../../src/compat/minio/bin');

test("the calls of MinIO's and Bitnami's charts provision a server, and can be repeated", async () => {
  const variables = { ...SERVER_VARIABLES, HOME: directory };
  const settings = { ...variables, MINIO_BROWSER: 'off', DHT_PORT: String(await reservePortRange(1)) };
  const server = new Program(['server', '--address', '127.0.0.1:0', 'data'], settings);
  const url = `http://127.0.0.1:${String((await server.waitForLog('Node listening'))['httpPort'])}`;
  await waitUntil(
    async () => (await fetch(`${url}/minio/health/ready`)).ok,
    () => server.stderr,
  );
  symlinkSync(requireProgram('mc'), path.join(directory, 'minio-client'));
  const env = { ...variables, URL: url, PATH: `${BIN}:${directory}:/usr/bin:/bin` };
  for (let round = 0; round < 2; round++)
    expect(await run('bash', ['-c', PROVISIONING_SCRIPT], { cwd: directory, env })).toContain('Provisioned');
  expect((await fetch(`${url}/files/read.json`)).status).toBe(200);
  expect((await fetch(`${url}/locked`)).status).toBe(403);
});
