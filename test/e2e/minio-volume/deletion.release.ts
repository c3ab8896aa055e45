/** Converts nearly full volumes of a real MinIO on tmpfs with DHT_MINIO_FILES=delete, under many kills. Needs root. */
import { execFileSync } from 'node:child_process';
import { hash, randomBytes, randomInt } from 'node:crypto';
import * as fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ConvertingServer } from '../../support/converting-server.ts';
import { markPastRun } from '../../support/minio-volume-builder.ts';
import { directory, useTestDirectory } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';
import { RealMinio } from './real-minio.ts';

useTestDirectory();

const RELEASES_DIRECTORY = process.env['MINIO_RELEASES_DIR'] ?? '';
const KILLS = 300;
const CONVERSION_TIMEOUT_MS = 900_000;
const MIB = 2 ** 20;
const VERSIONING = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';

test.each([
  { count: 1, sizeMib: 1024, fraction: 0.89 },
  // The reserve is at least 64 MiB.
  { count: 4, sizeMib: 256, fraction: 0.6 },
])(
  '$count drives that are $fraction full lose nothing',
  async ({ count, sizeMib, fraction }) => {
    const drives = Array.from({ length: count }, (_, i) => path.join(directory, `d${i + 1}`));
    for (let kills = 0; kills < KILLS;) {
      using stack = new DisposableStack();
      for (const drive of drives) {
        fs.mkdirSync(drive, { recursive: true });
        execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${sizeMib}m`, 'tmpfs', drive]);
        stack.defer(() => void execFileSync('umount', ['--lazy', drive]));
      }
      const versions = await fill(drives, fraction);
      markPastRun(drives);
      const port = await reservePortRange(3);
      const start = (): ConvertingServer => new ConvertingServer(port, drives, { DHT_MINIO_FILES: 'delete' });
      for (let attempt = 0; kills < KILLS && fs.existsSync(`${drives[0]}/.minio.sys`); attempt++, kills++) {
        const killed = start();
        const { promise: isDue, resolve } = Promise.withResolvers<void>();
        // The check before the first deletion starts again after a kill, so only some kills fall into it.
        const isCopying = killed.waitForProgress(({ step }) => step === 'copying' || attempt === 0);
        void Promise.any([isCopying, killed.waitUntilReady()])
          .then(() => sleep(randomInt(1500 + 1000 * count)))
          .finally(resolve)
          .catch(() => undefined);
        await isDue;
        expect(killed.program.hasExited ? killed.program.stderr : null).toBeNull();
        killTree(killed.program.process.pid ?? NaN);
        await killed.program.exit;
      }
      const server = start();
      await server.waitUntilReady(CONVERSION_TIMEOUT_MS);
      for (const [target, digest] of versions)
        expect(hash('md5', Buffer.from(await (await server.send(`GET ${target}`)).arrayBuffer()))).toBe(digest);
      expect(drives.flatMap((drive) => fs.readdirSync(drive))).toEqual(drives.map(() => '.dht'));
      await server.stop('SIGTERM');
    }
  },
  4 * 3_600_000,
);

/** Returns the MD5 of each version by its request target. */
async function fill(drives: readonly string[], fraction: number): Promise<ReadonlyMap<string, string>> {
  const program = path.join(RELEASES_DIRECTORY, fs.readdirSync(RELEASES_DIRECTORY).sort().at(-1) ?? '', 'bin/minio');
  await using minio = await RealMinio.start(program, drives, directory);
  await minio.send('PUT', 'bucket');
  await minio.send('PUT', 'bucket', { query: { versioning: '' }, body: VERSIONING });
  const versions = new Map<string, string>();
  const isFull = ({ bavail, blocks }: fs.StatsFs): boolean => 1 - bavail / blocks >= fraction;
  while (!isFull(fs.statfsSync(drives[0] ?? ''))) {
    const key = `bucket/${randomInt(40)}${randomInt(2) === 0 ? '' : '.d'}/${randomInt(10)}`;
    const body = randomBytes(randomInt([1000, 200_000, 8 * MIB][versions.size % 3] ?? 1));
    const { headers } = await minio.send('PUT', key, { body });
    versions.set(`/${key}?versionId=${String(headers['x-amz-version-id'])}`, hash('md5', body));
  }
  return versions;
}

function killTree(pid: number): void {
  const readChildren = (): string => fs.readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8');
  try {
    const children = readChildren().split(' ').filter(Boolean);
    process.kill(pid, 'SIGSTOP');
    for (const child of children) killTree(Number(child));
    process.kill(pid, 'SIGKILL');
  } catch {
    // It has exited with its parent or its child.
  }
}
