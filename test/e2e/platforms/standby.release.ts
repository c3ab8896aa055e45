/** Idle servers cause no I/O on real block devices from minute 10 to 40. Needs root, loop devices and mergerfs. */
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import * as path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import * as s3 from '@aws-sdk/client-s3';
import { ConvertingServer, ROOT } from '../../support/converting-server.ts';
import { directory, useTestDirectory } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';

useTestDirectory();

const MINUTE_MS = 60_000;
const SPIN_UP_MS = 20_000;
const Bucket = 'photos';
const MINIO_PATHS = ['health/live', 'health/ready', 'health/cluster', 'v2/metrics/cluster', 'metrics/v3'];
/** Otherwise the kernel initializes the file system in the background. */
const MKFS = 'mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0';

const run = (script: string): string => execFileSync('sh', ['-c', script], { encoding: 'utf8' }).trim();

test(
  'one drive, four drives and a pool are silent while probed and scraped, and then spin up',
  async () => {
    using stack = new DisposableStack();
    const mount = (name: string, command: string): string => {
      run(`cd ${directory} && mkdir ${name} && ${command} ${name}`);
      stack.defer(() => void run(`umount --lazy ${directory}/${name}`));
      return `${directory}/${name}`;
    };
    // With strictatime, a read shows up at once that would otherwise cause a write once a day.
    const createDrive = (name: string, option = 'strictatime'): string =>
      mount(name, `truncate -s 1G ${name}.img && ${MKFS} ${name}.img && mount -o loop,${option} ${name}.img`);
    const one = [createDrive('single')];
    const four = ['a', 'b', 'c', 'd'].map((name) => createDrive(name));
    const branch = createDrive('branch', 'relatime');
    const pool = mount('pool', `mergerfs -o minfreespace=1M ${branch}`);
    const runs = [watchStandby(one, one), watchStandby(four, four), watchStandby([pool], [branch])];
    expect((await Promise.all(runs)).flat()).toEqual([]);
  },
  50 * MINUTE_MS,
);

/** Returns the minutes with device I/O. */
async function watchStandby(drives: readonly string[], mounts: readonly string[]): Promise<object[]> {
  const port = await reservePortRange(3);
  const endpoint = `http://127.0.0.1:${port}`;
  const credentials = { accessKeyId: ROOT.id, secretAccessKey: ROOT.secret };
  const client = new s3.S3Client({ endpoint, region: 'us-east-1', credentials, maxAttempts: 1 });
  const server = new ConvertingServer(port, drives, { MINIO_PROMETHEUS_AUTH_TYPE: 'public' });
  await server.waitUntilReady(3 * MINUTE_MS);
  await populate(client);
  const cached = [...mounts.map(findDevice), ...run(`find ${mounts.join(' ')} -name node.json`).split('\n')];
  await sleep(10 * MINUTE_MS);
  // The server cannot flush a pool's drives, and this kernel may delay its writeback for longer than by default.
  for (const mount of mounts) if (!drives.includes(mount)) run(`sync -f ${mount}`);
  const changes: object[] = [];
  let before = mounts.map(readDeviceStatistics);
  for (let minute = 10; minute < 40; minute++) {
    // Memory pressure can evict any block, however often it is read.
    for (const file of cached) run(`dd if=${file} iflag=nocache count=0 status=none`);
    await probe(server, endpoint);
    await sleep(MINUTE_MS);
    const after = mounts.map(readDeviceStatistics);
    if (after.join() !== before.join()) changes.push({ mounts, minute, before, after });
    before = after;
  }
  for (const mount of mounts) run(`fsfreeze --freeze ${mount}`);
  const thawing = sleep(SPIN_UP_MS).then(() => mounts.map((mount) => run(`fsfreeze --unfreeze ${mount}`)));
  await put(client, 'after', 2 ** 21).finally(() => thawing);
  expect(JSON.stringify(await server.readStatus())).not.toContain('Standby');
  expect(server.program.stderr).not.toMatch(/stalled|Node failed/);
  await server.stop('SIGTERM');
  return changes;
}

function findDevice(mount: string): string {
  return run(`findmnt -no SOURCE -M ${mount}`);
}

function readDeviceStatistics(mount: string): string {
  return fs.readFileSync(`/sys/block/${path.basename(findDevice(mount))}/stat`, 'utf8');
}

async function probe(server: ConvertingServer, endpoint: string): Promise<void> {
  const urls = [
    ...MINIO_PATHS.map((name) => `${endpoint}/minio/${name}`),
    ...['livez', 'readyz', 'metrics'].map((name) => `${server.adminUrl}/${name}`),
  ];
  for (const url of [...urls, endpoint]) {
    const response = await fetch(url);
    await response.arrayBuffer();
    expect([url, response.status]).toEqual([url, url === endpoint ? 403 : 200]);
  }
  expect(await server.readStatus()).toMatchObject({
    health: 'healthy',
    safety: expect.stringContaining('Standby') as string,
  });
}

function put(client: s3.S3Client, Key: string, bytes: number): Promise<unknown> {
  return client.send(new s3.PutObjectCommand({ Bucket, Key, Body: Buffer.alloc(bytes) }));
}

async function populate(client: s3.S3Client): Promise<void> {
  await client.send(new s3.CreateBucketCommand({ Bucket }));
  const Rules: s3.LifecycleRule[] = [{ Status: 'Enabled', Filter: { Prefix: '' }, Expiration: { Days: 3 } }];
  await client.send(new s3.PutBucketLifecycleConfigurationCommand({ Bucket, LifecycleConfiguration: { Rules } }));
  await client.send(new s3.CreateMultipartUploadCommand({ Bucket, Key: 'open' }));
  for (let i = 0; i < 100; i++) await put(client, `key-${i % 80}`, i % 5 === 0 ? 300_000 : 1_000);
  await client.send(new s3.DeleteObjectCommand({ Bucket, Key: 'key-0' }));
}
