import { afterAll, expect, test } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { NodeDisk } from '../../src/platform/runtime/node-disk.ts';

const NODE_DISK = path.resolve(import.meta.dirname, '../../src/platform/runtime/node-disk.ts');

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

/** The next tests use sysfs, which lacks sockets and fsync. They need root, or a permission error would come first. */
const isRootOnLinux = process.platform === 'linux' && process.getuid?.() === 0;

(isRootOnLinux ? test : test.skip)('rejects a volume without Unix sockets', async () => {
  await expect(new NodeDisk().lock('/sys/kernel')).rejects.toMatchObject({
    code: 'DHT_ERR_SETTING_INVALID',
    message: expect.stringMatching(
      /^the directory cannot be locked .*from \/sys\/kernel to another volume$/,
    ) as unknown,
  });
});

(isRootOnLinux ? test : test.skip)('rejects a directory that does not support fsync', async () => {
  await expect(new NodeDisk().syncDirectory('/sys/kernel')).rejects.toMatchObject({
    code: 'DHT_ERR_SETTING_INVALID',
    message: expect.stringMatching(
      /^the directory does not support fsync, .*from \/sys\/kernel to another volume$/,
    ) as unknown,
  });
});
