import { afterAll, expect, test } from '@jest/globals';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { isDirectoryLocked } from '../../../src/platform/runtime/disk/directory-lock.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeDisk } from '../../../src/platform/runtime/disk/node-disk.ts';
import { NodeRandom } from '../../../src/platform/runtime/secrets/node-random.ts';
import { DirectoryGuard } from '../../../src/storage/directory/directory-guard.ts';
import { silentLog } from '../../support/silent-log.ts';

const NODE_DISK = path.resolve(import.meta.dirname, '../../../src/platform/runtime/disk/node-disk.ts');

const tempRoot = mkdtempSync(path.join(tmpdir(), 'dht-lock-'));
afterAll(() => {
  rmSync(tempRoot, { recursive: true, force: true });
});

/** Starts a process that acquires the lock and holds it until killed. */
async function spawnLockHolder(directory: string): Promise<ReturnType<typeof spawn>> {
  const code = `
    import { NodeDisk } from ${JSON.stringify(NODE_DISK)};
    globalThis.lock = await new NodeDisk().lock(${JSON.stringify(directory)});
    console.log('locked');
    setInterval(() => undefined, 1000);`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', code], { stdio: ['ignore', 'pipe', 'inherit'] });
  await once(child.stdout, 'data');
  return child;
}

test('a lock excludes other processes until its holder is killed', async () => {
  const directory = path.join(tempRoot, 'node');
  mkdirSync(directory);
  const child = await spawnLockHolder(directory);
  const disk = new NodeDisk();
  await expect(disk.lock(directory)).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DIR_IN_USE' });
  child.kill('SIGKILL');
  await once(child, 'exit');
  expect(existsSync(path.join(directory, 'lock'))).toBe(true);
  const lock = await disk.lock(directory);
  await expect(disk.lock(directory)).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DIR_IN_USE' });
  await lock.release();
});

test("another user's socket is an error, not a reason to wait", async () => {
  const directory = mkdtempSync(path.join(tempRoot, 'node-'));
  const child = await spawnLockHolder(directory);
  child.kill('SIGKILL');
  await once(child, 'exit');
  chmodSync(directory, 0o777);
  chmodSync(path.join(directory, 'lock'), 0);
  const code = `
    import { NodeDisk } from ${JSON.stringify(NODE_DISK)};
    if (process.getuid() === 0) process.setuid(65534);
    await new NodeDisk().lock('.').catch((error) => console.log(error.code, error.message));`;
  const { stdout } = spawnSync(process.execPath, ['--input-type=module', '-e', code], { cwd: directory });
  expect(String(stdout)).toMatch(/^DHT_ERR_SETTING_INVALID .*chown/);
});

test('locks a directory whose path exceeds the socket path limit', async () => {
  const directory = path.join(tempRoot, ...Array.from({ length: 8 }, (_, i) => `${i}`.repeat(40)));
  const disk = new NodeDisk();
  await disk.makeDirectory(directory);
  const lock = await disk.lock(directory);
  await expect(disk.lock(directory)).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DIR_IN_USE' });
  expect(existsSync(path.join(directory, 'lock'))).toBe(true);
  await lock.release();
  const child = await spawnLockHolder(directory);
  child.kill('SIGKILL');
  await once(child, 'exit');
  await (await disk.lock(directory)).release();
});

test.each(['lock', 'lock.file'])('stays locked if only %s is deleted', async (name) => {
  const directory = mkdtempSync(path.join(tempRoot, 'node-'));
  const lock = await new NodeDisk().lock(directory);
  rmSync(path.join(directory, name));
  expect(await isDirectoryLocked(directory)).toBe(true);
  await expect(new NodeDisk().lock(directory)).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DIR_IN_USE' });
  await lock.release();
  expect(await isDirectoryLocked(directory)).toBe(false);
});

test('watches a lease for renewals only if another mount has taken it', async () => {
  const directory = mkdtempSync(path.join(tempRoot, 'node-'));
  writeFileSync(`${directory}/lock.dirty`, '');
  const lock = await new NodeDisk().lock(directory);
  await lock.release();
  const seesRenewal = (holder: string): Promise<boolean> => {
    let sequence = 0;
    const renew = (): void => writeFileSync(`${directory}/lock.lease.${holder}.${sequence++}`, '');
    renew();
    const timer = setInterval(renew, 100);
    return isDirectoryLocked(directory).finally(() => clearInterval(timer));
  };
  // Only Linux identifies the mount.
  expect(await seesRenewal(`${lock.shared?.scope}-1`)).toBe(process.platform !== 'linux');
  expect(await seesRenewal('other-1')).toBe(true);
}, 20_000);

test('a process whose lock file was deleted writes and deletes nothing', async () => {
  const directory = mkdtempSync(path.join(tempRoot, 'node-'));
  const losses: unknown[] = [];
  const deps = { disk: new NodeDisk(), clock: new NodeClock(), random: new NodeRandom(), log: silentLog };
  const { disk } = new DirectoryGuard(
    { ...deps, onWait: () => undefined, onLost: (error) => losses.push(error) },
    directory,
  );
  const lock = await disk.lock(directory);
  const file = await disk.open(`${directory}/data`, 'create');
  rmSync(`${directory}/lock.file`);
  await expect(file.writeDurably(0, [Buffer.from('x')])).rejects.toThrow('lock file has disappeared');
  await expect(disk.remove(`${directory}/data`)).rejects.toThrow('lock file has disappeared');
  expect([await file.size(), losses.length > 0]).toEqual([0, true]);
  await Promise.all([file.close(), lock.release()]);
});

test('a client of the file server revokes a file lock by extending the file', async () => {
  const directory = mkdtempSync(path.join(tempRoot, 'node-'));
  const local = await new NodeDisk().lock(directory);
  truncateSync(`${directory}/lock.file`, 1);
  await expect(local.verify?.()).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DIR_IN_USE' });
  await local.release();
  writeFileSync(`${directory}/lock.lease.client`, '');
  const leased = await new NodeDisk().lock(directory);
  await leased.shared?.revokeFileLock();
  expect(statSync(`${directory}/lock.file`).size).toBe(2);
  await leased.release();
});

// Uses sysfs, which lacks fsync.
(process.platform === 'linux' ? test : test.skip)('rejects a directory that does not support fsync', async () => {
  await expect(new NodeDisk().syncDirectory('/sys/kernel')).rejects.toMatchObject({
    code: 'DHT_ERR_SETTING_INVALID',
    message: expect.stringMatching(
      /^the directory does not support fsync, .*from \/sys\/kernel to another volume$/,
    ) as unknown,
  });
});
