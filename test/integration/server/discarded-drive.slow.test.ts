/** Runs the procedures of docs/operations/credentials.md on real processes, and searches their drives for secrets. */
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import * as path from 'node:path';
import { expect, test } from '@jest/globals';
import { recoverSecrets } from '../../support/drive-secrets.ts';
import { directory, Program, useTestDirectory } from '../../support/program.ts';
import { getDrive, Host, NEW_PASSWORD, PASSWORD, reservePorts, toUrls } from '../../support/server-hosts.ts';

useTestDirectory();

const KMS = { MINIO_KMS_SECRET_KEY: `blue:${randomBytes(32).toString('base64')}` };
const DRIVES = ['d1', 'd2', 'd3'];
const SECRET_FILE = 'd1/.dht/cluster-secret';

const read = (file: string): string => fs.readFileSync(path.resolve(directory, file), 'latin1');

function readDrives(...drives: string[]): string {
  return drives
    .flatMap((drive) => fs.readdirSync(path.resolve(directory, drive), { recursive: true, withFileTypes: true }))
    .filter((entry) => entry.isFile() && !entry.name.startsWith('ballast'))
    .map((entry) => read(path.join(entry.parentPath, entry.name)))
    .join();
}

/** Waits until no member is in this state. A host is ready before all of its drives have reported. */
function waitForReports(host: Host, outdatedState: string): Promise<void> {
  return host.waitFor(async () => !(await host.readAdmin('/v1/cluster-secret')).includes(outdatedState));
}

async function expectRefusal(host: Host, message: string): Promise<void> {
  expect([await host.program.exit, host.program.stderr]).toEqual([2, expect.stringContaining(message)]);
}

test('with a KMS key, a drive yields no secret, and its loss costs only the encrypted objects', async () => {
  const [port = 0] = await reservePorts(1);
  const first = new Host(port, DRIVES, PASSWORD, KMS);
  await first.waitUntilReady();
  await first.store();
  await first.send('PUT', '/bucket/plain');
  await waitForReports(first, 'unknown');
  await first.stop('SIGTERM');
  expect(await new Program(['cluster-secret', 'save', 'saved', '--cluster-secret-file', SECRET_FILE], KMS).exit).toBe(
    0,
  );
  const bytes = readDrives(...DRIVES);
  expect(bytes.includes(read('saved').trim())).toBe(false);
  expect(recoverSecrets(bytes, [read('saved')], ['admin'])).toEqual([]);
  await expectRefusal(new Host(port, DRIVES), 'MINIO_KMS_SECRET_KEY is not set');
  expect(readDrives(...DRIVES) === bytes).toBe(true);

  fs.writeFileSync(path.join(directory, 'new'), randomBytes(32).toString('hex'), { mode: 0o600 });
  const second = new Host(port, DRIVES, PASSWORD, { DHT_CLUSTER_SECRET_FILE: 'new' });
  await second.waitFor(() => second.program.stderr.split('Cannot unwrap the keyring').length > DRIVES.length);
  await second.runCommand('cluster-secret', 'reset', '--accept-data-loss');
  await second.waitUntilReady();
  await second.runCommand('kms', 'disable', 'blue', '--url', `http://127.0.0.1:${port}`);
  for (const target of ['/bucket', '/bucket/plain']) expect((await second.send('GET', target)).status).toBe(200);
  await second.waitFor(async () => (await second.send('PUT', '/bucket/encrypted', 'text')).ok);
  expect(await second.runCommand('drive', 'offline', '--force', `localhost:${directory}/d2`)).toContain('no usable');
}, 180_000);

test('an external secret leaves the drives on command, unless it is their own file', async () => {
  const [port = 0] = await reservePorts(1);
  const first = new Host(port, DRIVES);
  await first.waitUntilReady();
  await first.store();
  await waitForReports(first, 'unknown');
  await first.stop();
  const own = new Host(port, DRIVES, PASSWORD, { DHT_CLUSTER_SECRET_FILE: SECRET_FILE });
  await own.waitUntilReady();
  await expect(own.runCommand('cluster-secret', 'protect', '--have-backup')).rejects.toThrow('still needed');
  await own.stop();

  fs.copyFileSync(path.join(directory, SECRET_FILE), path.join(directory, 'external'));
  const second = new Host(port, DRIVES, NEW_PASSWORD, { DHT_CLUSTER_SECRET_FILE: 'external' });
  await second.waitUntilReady();
  await waitForReports(second, 'plaintext');
  expect(await second.runCommand('cluster-secret', '--json')).toContain('protectable');
  await second.runCommand('cluster-secret', 'protect', '--have-backup');
  await second.expectObject();
  await second.stop();
  expect(readDrives(...DRIVES).includes(read('external').trim())).toBe(false);
  expect(recoverSecrets(readDrives(...DRIVES), [read('external')], ['admin'])).toEqual([]);
  await expectRefusal(new Host(port, DRIVES), 'Set DHT_CLUSTER_SECRET_FILE as before');
}, 180_000);

test('after the command, a new host receives only the encrypted secret', async () => {
  const [a = 0, b = 0] = await reservePorts(2);
  const plain = new Host(a, toUrls([a]));
  await plain.waitUntilReady();
  await plain.store();
  await expect(plain.runCommand('cluster-secret', 'protect', '--have-backup')).rejects.toThrow('still needed');
  await plain.stop();
  const secret = read(`${getDrive(a)}/.dht/cluster-secret`).trim();
  const first = new Host(a, toUrls([a]), PASSWORD, KMS);
  await first.waitUntilReady();
  await first.runCommand('cluster-secret', 'protect', '--have-backup');
  await expectRefusal(new Host(b, toUrls([a, b])), 'MINIO_KMS_SECRET_KEY is not set');
  expect(fs.existsSync(getDrive(b))).toBe(false);
  const added = new Host(b, toUrls([a, b]), PASSWORD, KMS);
  await added.expectObject();
  await Promise.all([first.stop('SIGTERM'), added.stop('SIGTERM')]);
  expect(readDrives(getDrive(a), getDrive(b)).includes(secret)).toBe(false);
}, 180_000);
