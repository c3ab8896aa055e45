/** Runs servers on real mounts. Two mounts of one directory stand for two machines. Needs root. */
import { execSync, spawn } from 'node:child_process';
import { randomBytes, randomInt } from 'node:crypto';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { S3 } from '@aws-sdk/client-s3';
import { afterAll, expect, test } from '@jest/globals';
import { Program, useTestDirectory, waitUntil } from '../../support/program.ts';

useTestDirectory();

const TIMEOUT_MS = 240_000;
const Bucket = 'files';
const CREDENTIALS = { accessKeyId: 'admin', secretAccessKey: randomBytes(16).toString('hex') };
const WAIT_MESSAGE = 'Data directory is locked by another process; waiting for it to exit';
const SSHFS = 'mkfifo $TO.pipe; /usr/lib/openssh/sftp-server <$TO.pipe | sshfs -f -o passive :$FROM $TO >$TO.pipe';

const root = fs.mkdtempSync(`${tmpdir()}/dht-mounts-`);
const mountPoints: string[] = [];

afterAll(() => {
  for (const mountPoint of mountPoints) execSync(`umount -l ${mountPoint}`);
  fs.rmSync(root, { recursive: true });
});

async function mount(command: string, FROM: string): Promise<string> {
  const TO = fs.mkdtempSync(`${root}/mount-`);
  spawn(command, { shell: true, stdio: 'ignore', env: { ...process.env, FROM, TO } }).unref();
  await waitUntil(
    () => fs.readFileSync('/proc/self/mounts', 'utf8').includes(TO),
    () => command,
  );
  mountPoints.push(TO);
  return TO;
}

class Server {
  readonly program: Program;
  readonly #host = `127.${randomInt(1, 255)}.${randomInt(255)}.1`;
  readonly #endpoint = `http://${this.#host}:${randomInt(20_000, 30_000)}`;
  readonly #s3 = new S3({ endpoint: this.#endpoint, credentials: CREDENTIALS, region: 'us-east-1', maxAttempts: 1 });

  constructor(volume: string) {
    this.program = new Program(['server', '--address', new URL(this.#endpoint).host, `${volume}/data`], {
      MINIO_ROOT_USER: CREDENTIALS.accessKeyId,
      MINIO_ROOT_PASSWORD: CREDENTIALS.secretAccessKey,
      MINIO_BROWSER: 'off',
      DHT_BUCKETS: Bucket,
      DHT_LISTEN: this.#host,
    });
  }

  async passes(check: 'live' | 'ready'): Promise<boolean> {
    return (await fetch(`${this.#endpoint}/minio/health/${check}`).catch(() => null))?.ok === true;
  }

  async waitUntilReady(): Promise<this> {
    await waitUntil(
      () => this.passes('ready'),
      () => this.program.stderr,
    );
    return this;
  }

  async expectWaiting(): Promise<void> {
    expect(JSON.stringify(await this.program.waitForLog(WAIT_MESSAGE))).toContain('Recreate');
    expect([await this.passes('live'), await this.passes('ready')]).toEqual([true, false]);
  }

  /** Writes and copies small and large objects, and records those that are acknowledged. */
  async write(acknowledged: Map<string, Buffer>, count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      const [Key, Body] = [`Key:${randomBytes(8).toString('hex')}`, randomBytes(i % 2 === 0 ? 1_000 : 600_000)];
      await this.#s3.putObject({ Bucket, Key, Body });
      acknowledged.set(Key, Body);
      await this.#s3.copyObject({ Bucket, Key: Key.toLowerCase(), CopySource: `${Bucket}/${Key}` });
      acknowledged.set(Key.toLowerCase(), Body);
      await sleep(100);
    }
  }

  async expectObjects(acknowledged: ReadonlyMap<string, Buffer>): Promise<void> {
    for (const [Key, body] of acknowledged) {
      const { Body } = await this.#s3.getObject({ Bucket, Key });
      expect((await Body?.transformToString('base64')) === body.toString('base64')).toBe(true);
    }
  }

  stop(signal: NodeJS.Signals): Promise<number | string> {
    this.program.process.kill(signal);
    return this.program.exit;
  }
}

test.each([
  ['ext4', 'mkfs.ext4 $FROM && mount -o loop $FROM $TO'],
  ['XFS', 'mkfs.xfs $FROM && mount -o loop $FROM $TO'],
  ['exFAT', 'mkfs.exfat $FROM && mount -t exfat-fuse -o loop $FROM $TO'],
  ['NTFS', 'mkfs.ntfs -FQ $FROM && mount -t ntfs-3g -o loop $FROM $TO'],
])(
  '%s keeps a second server out without a lease, and survives a crash',
  async (name, command) => {
    const volume = await mount(`truncate -s 2G $FROM && ${command}`, `${root}/${name}.img`);
    const acknowledged = new Map<string, Buffer>();
    const first = await new Server(volume).waitUntilReady();
    const second = new Server(volume);
    await second.expectWaiting();
    await first.write(acknowledged, 4);
    expect(fs.globSync(`${volume}/data/.dht/*/lock.*`)).toEqual([expect.stringMatching(/lock\.file$/)]);
    await first.stop('SIGKILL');
    await (await second.waitUntilReady()).expectObjects(acknowledged);
  },
  TIMEOUT_MS,
);

test.each([
  ['bindfs', 'bindfs --multithreaded -o attr_timeout=60,entry_timeout=20 $FROM $TO'],
  ['sshfs', SSHFS],
  ['mergerfs', 'mergerfs -o minfreespace=1M $FROM $TO'],
])(
  '%s loses nothing when a paused server wakes after a takeover',
  async (_name, command) => {
    const share = fs.mkdtempSync(`${root}/share-`);
    const [here, there] = [await mount(command, share), await mount(command, share)];
    const acknowledged = new Map<string, Buffer>();
    const first = await new Server(here).waitUntilReady();
    await first.write(acknowledged, 2);
    const writing = first.write(acknowledged, Infinity).catch(() => undefined);
    const second = new Server(there);
    await second.expectWaiting();
    first.program.process.kill('SIGSTOP');
    await (await second.waitUntilReady()).write(acknowledged, 4);
    expect(await first.stop('SIGCONT')).toBe(1);
    await writing;
    await second.stop('SIGKILL');
    const restarted = await new Server(there).waitUntilReady();
    expect(restarted.program.stderr).not.toContain(WAIT_MESSAGE);
    await restarted.write(acknowledged, 2);
    expect(await restarted.stop('SIGTERM')).toBe(0);
    await (await new Server(here).waitUntilReady()).expectObjects(acknowledged);
  },
  TIMEOUT_MS,
);
