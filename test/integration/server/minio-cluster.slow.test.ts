/** Runs `dht server` with drive URLs as real processes. minio-cluster.release.ts has the longer drills. */
import * as fs from 'node:fs';
import * as path from 'node:path';
import { expect, test } from '@jest/globals';
import { directory, useTestDirectory } from '../../support/program.ts';
import { getDrive, Host, NEW_PASSWORD, PASSWORD, reservePorts, toUrls, wipe } from '../../support/server-hosts.ts';

useTestDirectory();

test('hosts form one cluster, and after a password change only the new password admits a wiped host', async () => {
  const ports = await reservePorts(4);
  const [a = 0, b = 0, c = 0, d = 0] = ports;
  const start = (port: number, password?: string): Host => new Host(port, toUrls(ports), password);
  const [last, third, second] = [start(d), start(c), start(b)];
  await last.waitForText(`127.0.0.1:${a}: no valid reply`);
  expect([await last.check('ready'), fs.readdirSync(directory)]).toEqual([503, []]);
  const first = start(a);
  const { clusterId, coding, members } = await last.waitUntilHealthy(4);
  expect([coding?.code, new Set(members.map(({ machine }) => machine)).size]).toEqual(['2+2', 4]);
  await last.store();

  await second.stop();
  const rotated = start(b, NEW_PASSWORD);
  await rotated.expectObject();
  await first.stop();
  wipe(getDrive(a));
  // Two members still run with the replaced password.
  const outdated = start(a);
  await outdated.waitForText(`127.0.0.1:${c}: the cluster has revoked these root credentials`);
  await outdated.waitForText(`127.0.0.1:${b}: its MINIO_ROOT_USER or MINIO_ROOT_PASSWORD differs`);
  expect([await outdated.stop('SIGTERM'), fs.existsSync(getDrive(a))]).toEqual([0, false]);

  const replaced = start(a, NEW_PASSWORD);
  await replaced.expectObject();
  expect((await replaced.readRing()).clusterId).toBe(clusterId);
  const secret = fs.readFileSync(path.join(getDrive(a), '.dht/cluster-secret'), 'utf8').trim();
  for (const { program } of [first, third, rotated, replaced])
    for (const text of [secret, PASSWORD, NEW_PASSWORD]) expect(program.stderr).not.toContain(text);
}, 180_000);

test('one directory is restarted with URLs, and the new hosts then serve its data without it', async () => {
  const ports = await reservePorts(3);
  const [a = 0, b = 0, c = 0] = ports;
  const single = new Host(b, [getDrive(b)]);
  const [first, last] = [new Host(a, toUrls(ports)), new Host(c, toUrls(ports))];
  await single.waitUntilReady();
  await single.store();
  await single.stop('SIGTERM');
  const grown = new Host(b, toUrls(ports));
  const { members } = await first.waitUntilHealthy(3);
  expect(members.map(({ name }) => name).join()).not.toContain('localhost');
  await grown.stop();
  await last.expectObject();
}, 180_000);
