import { setImmediate as flush } from 'node:timers/promises';
import { describe, expect, jest, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../src/config/settings.ts';
import { StateFiles } from '../../../src/migration/conversion/state-files.ts';
import { DRIVE_PLATFORM, type DrivePlatform } from '../../../src/host/drives/drive-platform.ts';
import type { NodeReport } from '../../../src/host/drives/drive-state.ts';
import { Supervisor } from '../../../src/host/drives/supervisor.ts';
import { retryAfterStall } from '../../../src/app/program/server-files.ts';
import { createInUseError } from '../../../src/common/domain/drives/lock-files.ts';
import { inspectVolumes } from '../../../src/compat/minio/server/server-volume.ts';
import type { DriveContents } from '../../../src/platform/runtime/disk/drive-files.ts';
import { NodeRandom } from '../../../src/platform/runtime/secrets/node-random.ts';
import { silentLog } from '../../support/silent-log.ts';
import { createTestClock } from '../storage/test-disk.ts';

const DRIVES = ['/d1', '/d2'];
const REPORT: NodeReport = { state: 'waiting', reason: '', isMember: false, adminPort: 0 };
const ignore = (): void => undefined;

/** Drives that several supervisors share. */
class Host {
  readonly clock = createTestClock();
  readonly locked = new Set<string>();
  readonly #files = new Map<string, Partial<DriveContents>>();

  async advance(seconds: number): Promise<void> {
    for (let i = 0; i < 4 * seconds; i++) await flush().then(() => this.clock.advance(250));
  }

  readonly readDrive: DrivePlatform['readDrive'] = (path) =>
    Promise.resolve({
      realPath: path,
      device: DRIVES.indexOf(path),
      directoryId: path,
      isOnRootDevice: false,
      isUnmounted: false,
      isWritable: true,
      isConfirmed: false,
      nodeDirectories: [],
      hasNodeData: false,
      manifestText: null,
      secret: null,
      ...this.#files.get(path),
    });

  readonly lock = (path: string): ReturnType<DrivePlatform['lockStartupDirectory']> => {
    if (this.locked.has(path)) return Promise.reject(createInUseError(path));
    this.locked.add(path);
    return Promise.resolve({ release: () => Promise.resolve(void this.locked.delete(path)) });
  };

  start(overrides: Partial<DrivePlatform> = {}, drives = DRIVES) {
    const nodes: ((report: NodeReport) => void)[] = [];
    const onWait = jest.fn();
    const writeDrive = jest.fn<DrivePlatform['writeDrive']>((path, _id, manifestText, secret) =>
      Promise.resolve(void this.#files.set(path, { manifestText, secret })),
    );
    const platform: DrivePlatform = {
      ...DRIVE_PLATFORM,
      checkConversionSpace: () => Promise.resolve(),
      readDrive: this.readDrive,
      writeDrive,
      lockStartupDirectory: this.lock,
      revalidateDirectory: () => Promise.resolve(),
      openProcess: () => ({
        start: (onReport) => {
          nodes.push(onReport);
          return {
            pid: 1,
            exited: new Promise(ignore),
            send: ignore,
            kill: ignore,
            checkIfKilled: ignore,
            dropQueuedConnections: ignore,
          };
        },
      }),
      ...overrides,
    };
    const deps = { clock: this.clock, random: new NodeRandom(), log: silentLog, exit: ignore, platform, onWait };
    const supervisor = new Supervisor({ ...DEFAULT_SETTINGS, dataDir: drives.join() }, deps);
    const starting = supervisor.start({ httpPort: 1, adminPort: 2, consolePort: 3 });
    return { nodes, onWait, writeDrive, starting };
  }
}

test('no node starts unless every drive has space for its conversion', async () => {
  const host = new Host();
  const { nodes, starting } = host.start({ checkConversionSpace: () => Promise.reject(new Error('needs 9 MiB')) });
  await Promise.all([expect(starting).rejects.toThrow('needs 9 MiB'), host.advance(1)]);
  expect([nodes, [...host.locked]]).toEqual([[], []]);
});

describe('the startup lock', () => {
  test('holds back a second supervisor until all nodes of the first have their own locks', async () => {
    const host = new Host();
    const [first, second] = [host.start(), host.start({}, DRIVES.toReversed())];
    for (const index of DRIVES.keys()) {
      await host.advance(10);
      expect([first.nodes.length, second.nodes.length]).toEqual([2, 0]);
      first.nodes[index]?.({ ...REPORT, clusterId: null });
    }
    await host.advance(2);
    expect(second.nodes).toHaveLength(2);
    expect(second.onWait).toHaveBeenCalled();
    expect(second.writeDrive).not.toHaveBeenCalled();
  });

  test('is released if its drive fails', async () => {
    const host = new Host();
    const { nodes } = host.start();
    await host.advance(1);
    nodes[0]?.({ ...REPORT, state: 'failed' });
    await host.advance(1);
    expect([...host.locked]).toEqual([]);
  });

  test.each(['full', 'hung'])('moves to the next drive if one is %s', async (fault) => {
    const host = new Host();
    host.start();
    await host.advance(1);
    host.locked.clear();
    const { promise, resolve } = Promise.withResolvers<string>();
    const lockFaulty = () => (fault === 'hung' ? promise.then(host.lock) : Promise.reject(new Error('ENOSPC')));
    const { nodes } = host.start({ lockStartupDirectory: (path) => (path === '/d1' ? lockFaulty() : host.lock(path)) });
    await host.advance(6);
    expect(nodes).toHaveLength(2);
    resolve('/d1');
    await host.advance(1);
    expect([...host.locked]).toEqual(['/d2']);
  });
});

describe('a supervisor on drives with locked nodes', () => {
  const FOUR_DRIVES = ['/d0', '/d1', '/d2', '/d3'];
  const start = (host: Host, inUse: ReadonlySet<string>): ReturnType<Host['start']> => {
    const platform: Partial<DrivePlatform> = {
      readDrive: async (path) => ({
        ...(await host.readDrive(path)),
        hasNodeData: true,
        nodeDirectories: [`${DEFAULT_SETTINGS.host}_${DEFAULT_SETTINGS.port + FOUR_DRIVES.indexOf(path)}`],
      }),
      isDirectoryLocked: (directory) => Promise.resolve([...inUse].some((path) => directory.startsWith(path))),
    };
    return host.start(platform, FOUR_DRIVES);
  };

  test('takes no drive from a running server, even while some of its nodes restart', async () => {
    const [host, inUse] = [new Host(), new Set(FOUR_DRIVES)];
    const { nodes, onWait, writeDrive } = start(host, inUse);
    for (const path of ['/d0', '/d1']) {
      inUse.delete(path);
      await host.advance(30);
      expect(nodes).toEqual([]);
    }
    expect(onWait).toHaveBeenCalled();
    expect(writeDrive).not.toHaveBeenCalled();
    inUse.clear();
    await host.advance(1);
    expect(nodes).toHaveLength(4);
  });

  test('is not held up by a process that is stuck on one drive', async () => {
    const host = new Host();
    const { nodes } = start(host, new Set(['/d0']));
    await host.advance(1);
    expect(nodes).toHaveLength(4);
  });
});

describe('a pause of all drives', () => {
  const pause = (host: Host): Promise<void> => new Promise((resolve) => host.clock.after(40_000, resolve));

  test('delays the supervisor', async () => {
    const host = new Host();
    const resumed = pause(host);
    const { nodes, onWait } = host.start({ readDrive: (path) => resumed.then(() => host.readDrive(path)) });
    await host.advance(42);
    expect(onWait).toHaveBeenCalled();
    expect(nodes).toHaveLength(2);
  });

  test("does not hide MinIO's files", async () => {
    const host = new Host();
    const resumed = pause(host);
    const files = {
      list: () => resumed.then(() => ['.minio.sys']),
      isDirectory: () => Promise.resolve(false),
      read: () => Promise.reject(new Error('ENOENT')),
    };
    const volumes = retryAfterStall({ files, clock: host.clock, onStall: ignore }, (it) => inspectVolumes(it, DRIVES));
    await host.advance(42);
    expect(await volumes).toMatchObject([{ isFromMinio: true }, { isFromMinio: true }]);
  });

  test('does not make a converted volume unreadable, unlike the pause of one drive', async () => {
    const host = new Host();
    const resumed = pause(host);
    const readAll = (paused: readonly string[]): Promise<readonly string[]> =>
      new StateFiles(DRIVES, host.clock).readAll(
        (path) => (paused.includes(path) ? resumed.then(() => path) : Promise.resolve(path)),
        () => 'unreadable',
      );
    const [all, one] = [readAll(DRIVES), readAll(['/d1'])];
    await host.advance(42);
    expect(await all).toEqual(DRIVES);
    expect(await one).toEqual(['unreadable', '/d2']);
  });
});
