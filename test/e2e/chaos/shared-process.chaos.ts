/** A drive stays the unit of failure, although all four drives of the host run in one process. Needs root. */
import { describe, expect, test } from '@jest/globals';
import { execFileSync } from 'node:child_process';
import { hash, randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import * as path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { directory, Program, useTestDirectory } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';
import { checkVolumeSupport, mountVolume, unmountVolume } from './local-volumes.ts';

const UPLOADS = 24;
/** A small copy, logged shards, and shard files. */
const SIZES = [1000, 400_000, 1_500_000];
const KEYS_PER_UPLOADER = 4;
const TEST_TIMEOUT_MS = 400_000;

useTestDirectory();

const listDrives = (): string[] => ['a', 'b', 'c', 'd'].map((name) => path.join(directory, name));

class Host {
  /** The one that fails. */
  readonly volume = listDrives()[0] as string;
  /** The digests that each key may have. A write that has failed may still have been applied. */
  readonly #digests = new Map<string, string[]>();
  readonly #port: number;
  #program: Program;
  #writeCount = 0;

  constructor(port: number) {
    this.#port = port;
    this.#program = this.#spawn();
  }

  #spawn(): Program {
    const ports = ['port', 'http-port', 'admin-port'].map((name, i) => `--${name}=${this.#port + (i && i + 3)}`);
    const flags = ['--code=2+2', '--drive-processes=1', '--disk-reserve=64'];
    return new Program(['node', ...ports, ...flags, `--data-dir=${listDrives().join()}`]);
  }

  /** The process of each start of a node, oldest first. */
  get pids(): number[] {
    return Array.from(this.#program.stderr.matchAll(/"pid":(\d+)/g), ([, pid]) => Number(pid));
  }

  /** SIGKILL goes to every process, as from a service manager. */
  async restart(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    this.#program.process.kill(signal);
    if (signal === 'SIGKILL') process.kill(this.pids.at(-1) as number, signal);
    const { process: supervisor } = this.#program;
    // A supervisor that has started with a hung drive cannot exit either.
    const hasStopped = (): boolean =>
      supervisor.signalCode !== null || this.#program.stderr.includes('Supervisor stopped');
    await this.waitUntil('the supervisor stops', hasStopped);
    this.#program = this.#spawn();
  }

  async waitUntil(goal: string, isReached: () => boolean | Promise<boolean>, timeoutMs = 90_000): Promise<void> {
    for (const deadline = Date.now() + timeoutMs; !(await isReached()); await sleep(200))
      if (Date.now() > deadline || this.#program.hasExited)
        throw new Error(`Timed out waiting until ${goal}\n${this.#program.stderr}`);
  }

  waitForAdmin(route: string, text: string, init?: RequestInit, timeoutMs?: number): Promise<void> {
    const hasText = async (): Promise<boolean> =>
      (await (await fetch(`http://127.0.0.1:${this.#port + 5}${route}`, init)).text()).includes(text);
    return this.waitUntil(`${route} has ${text}`, () => hasText().catch(() => false), timeoutMs);
  }

  waitForDrives(count: number, timeoutMs?: number): Promise<void> {
    return this.waitForAdmin('/readyz', `${count} of 4 drives`, undefined, timeoutMs);
  }

  controlDrive(action: string, text: string): Promise<void> {
    const body = JSON.stringify({ drive: `localhost:${this.volume}` });
    const headers = { 'content-type': 'application/json' };
    return this.waitForAdmin(`/v1/drives/${action}`, text, { method: 'POST', headers, body });
  }

  #request(key: string, init?: RequestInit): Promise<Response> {
    const options = { ...init, headers: { connection: 'close' }, signal: AbortSignal.timeout(20_000) };
    return fetch(`http://127.0.0.1:${this.#port + 4}/v1/objects/${key}`, options);
  }

  /** Keeps 24 uploads running during `work`. */
  async underLoad(work: () => Promise<void>): Promise<void> {
    const stop = new AbortController();
    const uploaders = Array.from({ length: UPLOADS }, async (_, uploader) => {
      for (let i = 0; !stop.signal.aborted; i++) await this.#put(`${uploader}-${i % KEYS_PER_UPLOADER}`, uploader + i);
    });
    await work().finally(() => stop.abort());
    await Promise.all(uploaders);
  }

  async #put(key: string, sequence: number): Promise<void> {
    const body = randomBytes(SIZES[sequence % SIZES.length] as number);
    const digest = hash('sha256', body);
    this.#digests.get(key)?.push(digest);
    const response = await this.#request(key, { method: 'PUT', body }).catch(() => null);
    if (response?.ok !== true) return await sleep(200);
    this.#digests.set(key, [digest]);
    this.#writeCount++;
    await sleep(100);
  }

  /** Waits for more writes than could have been in flight. */
  async waitForWrites(): Promise<void> {
    const count = this.#writeCount + 3 * UPLOADS;
    await this.waitUntil('uploads succeed', () => this.#writeCount >= count);
  }

  async verify(): Promise<void> {
    for (const [key, digests] of this.#digests) {
      const response = await this.#request(key);
      expect([key, response.status]).toEqual([key, 200]);
      expect(digests).toContain(hash('sha256', await response.bytes()));
    }
  }

  async whileFrozen(work: () => Promise<void>): Promise<void> {
    execFileSync('fsfreeze', ['--freeze', this.volume]);
    await work().finally(() => execFileSync('fsfreeze', ['--unfreeze', this.volume]));
  }
}

async function withHost(run: (host: Host) => Promise<void>): Promise<void> {
  for (const drive of listDrives()) await mountVolume(drive);
  try {
    const host = new Host(await reservePortRange(6));
    await host.waitForDrives(4);
    await run(host);
  } finally {
    execFileSync('umount', ['--lazy', ...listDrives()]);
  }
}

const describeWithVolumes = (await checkVolumeSupport()) === null ? describe : describe.skip;

describeWithVolumes('with one of four drives', () => {
  test(
    'frozen, the others serve, and come back within a minute of a kill although their process cannot exit',
    () =>
      withHost(async (host) => {
        await host.underLoad(async () => {
          await host.waitForWrites();
          await host.whileFrozen(async () => {
            await host.waitForWrites();
            const [pid] = host.pids;
            process.kill(pid as number, 'SIGKILL');
            await host.waitUntil('the supervisor replaces the process', () => host.pids.at(-1) !== pid, 20_000);
            await host.waitForDrives(3, 60_000);
            await host.restart('SIGKILL');
            await host.waitForDrives(3, 60_000);
            await host.waitForWrites();
            expect(fs.readdirSync(`/proc/${pid}/task`).length).toBeGreaterThan(1);
            await host.restart('SIGTERM');
            await host.waitForDrives(3, 60_000);
          });
          await host.waitForDrives(4);
        });
        await host.verify();
      }),
    TEST_TIMEOUT_MS,
  );

  test(
    'returning I/O errors, the others serve, and keep running while it is replaced',
    () =>
      withHost(async (host) => {
        await host.underLoad(async () => {
          await host.waitForWrites();
          execFileSync('mount', ['-o', 'remount,abort', host.volume]);
          await host.waitForDrives(3);
          await host.waitForWrites();
          await host.controlDrive('offline', '"state": "offline"');
          // This fails if any file is still open.
          await unmountVolume(host.volume);
          fs.rmSync(`${host.volume}.img`);
          await mountVolume(host.volume);
          await host.controlDrive('replace', '"drive"');
          await host.waitForDrives(4);
        });
        await host.verify();
        expect(new Set(host.pids).size).toBe(1);
      }),
    TEST_TIMEOUT_MS,
  );
});
