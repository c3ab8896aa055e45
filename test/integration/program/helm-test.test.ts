/** Runs the `helm test` scripts against a real node that has a root key and serves HTTPS. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { CERTIFICATE, CERTIFICATE_KEY, RENEWED_CERTIFICATE } from '../../support/gateway-certificate.ts';
import { RealCluster, type RealNode } from '../../support/real-cluster.ts';

const SCRIPTS = path.resolve(import.meta.dirname, '../../../charts/dht/files');
const SECRET_KEY = 'a-secret-key-of-the-installation';

let cluster: RealCluster;
let node: RealNode;

const filePath = (name: string): string => path.join(cluster.directory, name);

beforeAll(async () => {
  cluster = await RealCluster.create();
  writeFileSync(filePath('rootKey'), `root:${SECRET_KEY}\n`);
  writeFileSync(filePath('tls.crt'), CERTIFICATE);
  writeFileSync(filePath('tls.key'), CERTIFICATE_KEY);
  writeFileSync(filePath('other.crt'), RENEWED_CERTIFICATE);
  node = await cluster.startNew(
    [],
    [
      '--root-key-file',
      filePath('rootKey'),
      '--tls-cert-file',
      filePath('tls.crt'),
      '--tls-key-file',
      filePath('tls.key'),
    ],
  );
  node.scheme = 'https';
}, 60_000);
afterAll(async () => {
  await cluster.stop();
});

async function runScript(
  script: string,
  args: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<{ readonly isOk: boolean; readonly output: string }> {
  const child = spawn(process.execPath, [path.join(SCRIPTS, script), ...args], { env: environment });
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
  const code = await new Promise((resolve) => {
    child.once('close', resolve);
  });
  expect(output).not.toContain(SECRET_KEY);
  return { isOk: code === 0, output };
}

test('object-test.mjs writes, reads and deletes an object with the root key', async () => {
  const environment = { ROOT_KEY_FILE: filePath('rootKey'), CERTIFICATE_FILE: filePath('tls.crt') };
  expect(await runScript('object-test.mjs', [node.url], environment)).toEqual({
    isOk: true,
    output: expect.stringContaining('Object write, read and delete succeeded'),
  });
});

test('object-test.mjs fails if the gateway presents an untrusted certificate', async () => {
  const environment = { ROOT_KEY_FILE: filePath('rootKey'), CERTIFICATE_FILE: filePath('other.crt') };
  expect(await runScript('object-test.mjs', [node.url], environment)).toEqual({
    isOk: false,
    output: expect.stringContaining('certificate'),
  });
});

test("ring-test.mjs checks the cluster's member count without credentials", async () => {
  expect(await runScript('ring-test.mjs', ['127.0.0.1', String(node.adminPort), '1'], {})).toEqual({
    isOk: true,
    output: expect.stringContaining('All 1 pods belong to one cluster'),
  });
  expect(await runScript('ring-test.mjs', ['127.0.0.1', String(node.adminPort), '2'], {})).toEqual({
    isOk: false,
    output: expect.stringContaining('1 pods, expected 2'),
  });
});
