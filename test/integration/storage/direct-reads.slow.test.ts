/** Reads coded objects through real processes that share a supervisor. */
import { expect, test } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import * as path from 'node:path';
import { directory, Program, useTestDirectory, waitUntil } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';

useTestDirectory();

const MIB = 2 ** 20;
const FOOTER_SHARD_OFFSET = -66;

test('a coordinator reads the files of its siblings, and leaves bad files to their nodes', async () => {
  const drives = ['a', 'b', 'c', 'd'].map((name) => path.join(directory, name));
  for (const drive of drives) fs.mkdirSync(drive);
  const ports = ['--port', String(await reservePortRange(drives.length)), '--http-port', '0', '--admin-port', '0'];
  const host = new Program(['node', ...ports, '--code', '2+2', '--data-dir', drives.join()], {
    DHT_DRIVE_PROCESSES: String(drives.length),
    UV_THREADPOOL_SIZE: '16',
  });
  const { httpPort, adminPort } = await host.waitForLog('Supervisor listening');
  const getAdmin = async (route: string): Promise<string> =>
    (await fetch(`http://127.0.0.1:${String(adminPort)}${route}`)).text();
  const sumMetric = async (pattern: RegExp): Promise<number> =>
    (await getAdmin('/metrics'))
      .split('\n')
      .filter((line) => pattern.test(line))
      .reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
  const waitFor = (condition: () => boolean | Promise<boolean>): Promise<void> =>
    waitUntil(condition, () => host.stderr);
  const request = (key: string, init: RequestInit = {}): Promise<Response> =>
    fetch(`http://127.0.0.1:${String(httpPort)}/v1/objects/${key}`, { ...init, headers: { connection: 'close' } });
  const listFiles = (): string[] =>
    fs
      .readdirSync(directory, { recursive: true, encoding: 'utf8' })
      .filter((name) => /bodies\/..\/..\/\w{32}$/.test(name))
      .map((name) => path.join(directory, name));
  /** Returns the files in shard order, and a function that reads the object through every node. */
  const put = async (key: string, size: number) => {
    const [body, before] = [randomBytes(size), listFiles()];
    expect((await request(key, { method: 'PUT', body })).ok).toBe(true);
    const findShards = (): string[] => {
      const files = listFiles().filter((file) => !before.includes(file) && fs.statSync(file).size > size / 2);
      return [0, 1, 2, 3].flatMap((i) => files.filter((file) => fs.readFileSync(file).at(FOOTER_SHARD_OFFSET) === i));
    };
    await waitFor(() => findShards().length === drives.length);
    const read = async (): Promise<void> => {
      for (let i = 0; i < drives.length; i++)
        expect(Buffer.from(await (await request(key)).arrayBuffer()).equals(body)).toBe(true);
    };
    return { body, shards: findShards() as [string, string, string, string], read };
  };
  await waitFor(async () => (await getAdmin('/v1/ring')).includes('Healthy:'));
  await waitFor(async () => (await getAdmin('/readyz')).includes('4 of 4 drives'));

  const large = await put('large', 16 * MIB);
  // On a busy machine, some reads are late and are sent after all.
  await waitFor(async () => {
    const sumSentBytes = (): Promise<number> => sumMetric(/^dht_peer_bytes_total.*direction="out"/);
    const before = await sumSentBytes();
    await large.read();
    const sentBytes = (await sumSentBytes()) - before;
    return sentBytes > 0 && sentBytes < (drives.length * 16 * MIB) / 100;
  });

  const pids = Array.from(host.stderr.matchAll(/"pid":(\d+)/g), ([, pid]) => Number(pid));
  const countUsedDrives = (pid: number): number => {
    const links = spawnSync('ls', ['-l', `/proc/${pid}/fd`], { encoding: 'utf8' }).stdout;
    return drives.filter((drive) => links.includes(`${drive}/`)).length;
  };
  await waitFor(() => pids.map(countUsedDrives).join() === '1,1,1,1');

  const damages: Record<string, (file: string, parityFile: string) => void> = {
    damaged: (file) => fs.writeFileSync(file, fs.readFileSync(file).fill(0, 300_000, 300_100)),
    missing: (file) => fs.rmSync(file),
    replaced: (file, parityFile) => fs.copyFileSync(parityFile, file),
  };
  for (const [key, damage] of Object.entries(damages)) {
    const { shards, read } = await put(key, 2 * MIB);
    const intact = fs.readFileSync(shards[0]);
    // The node's cached handle and footer must not hide the damage.
    await read();
    damage(shards[0], shards[2]);
    await read();
    await waitFor(() => fs.existsSync(shards[0]) && fs.readFileSync(shards[0]).equals(intact));
  }

  // Opening a FIFO blocks a thread, as a frozen drive does. The node has the real file open, and so its probes succeed.
  const frozen = await put('frozen', 2 * MIB);
  await frozen.read();
  fs.rmSync(frozen.shards[0]);
  expect(spawnSync('mkfifo', [frozen.shards[0]]).status).toBe(0);
  for (let i = 0; i < 5; i++) await frozen.read();

  // Neither a write nor a download that it overtakes is affected.
  const download = await request('large');
  expect((await request('large', { method: 'PUT', body: randomBytes(MIB) })).ok).toBe(true);
  expect(Buffer.from(await download.arrayBuffer()).equals(large.body)).toBe(true);
});
