import { expect, jest, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../../src/config/settings.ts';
import { Drive } from '../../../../src/host/drives/drive.ts';
import { DRIVE_PLATFORM } from '../../../../src/host/drives/drive-platform.ts';
import {
  getDriveThreads,
  getPoolThreads,
  getProcessCount,
  type ProcessCommand,
  type ProcessReport,
  type RunReport,
} from '../../../../src/host/drives/process-messages.ts';
import { SharedProcess, type SharedProcessDeps } from '../../../../src/host/drives/shared-process.ts';
import type { ProcessExit } from '../../../../src/platform/runtime/process/supervised-process.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestClock } from '../../storage/test-disk.ts';

const PORTS = { httpPort: 1, adminPort: 2, consolePort: 3 };
const READY = { kind: 'report', report: { state: 'ready', reason: '', isMember: true, adminPort: 1 } } as const;
const ignore = (): void => undefined;
const DEPS = { log: silentLog, proxyToken: '', onReport: ignore, onExit: ignore };

/** Drives that share a process, which exits only when a test says so. */
class Host {
  readonly clock = createTestClock();
  readonly drives: readonly [Drive, ...Drive[]];
  readonly commands: ProcessCommand[] = [];
  readonly kill = jest.fn();
  readonly closePort = jest.fn();
  readonly exit = Promise.withResolvers<ProcessExit>();
  spawnCount = 0;
  isKilled = false;
  #onReport: (report: ProcessReport) => void = ignore;

  constructor(driveCount: number) {
    const { clock, kill } = this;
    const spawn: SharedProcessDeps['spawn'] = (onReport) => {
      this.#onReport = onReport;
      const send = (command: ProcessCommand): void => void this.commands.push(command);
      return { pid: ++this.spawnCount, exited: this.exit.promise, send, kill, dropQueuedConnections: ignore };
    };
    const acceptConnections = () => Promise.resolve({ port: 1, close: this.closePort });
    const process = new SharedProcess({
      clock,
      spawn,
      acceptConnections,
      isKilled: () => Promise.resolve(this.isKilled),
    });
    const create = (): Drive => new Drive('a', { ...DEPS, clock, process });
    this.drives = [create(), ...Array.from({ length: driveCount - 1 }, create)];
    for (const drive of this.drives) drive.start(DEFAULT_SETTINGS, '', PORTS);
  }

  async report(run: number, report: RunReport): Promise<void> {
    this.#onReport({ ...report, run });
    await this.advance(0);
  }

  async advance(ms: number): Promise<void> {
    this.clock.advance(ms);
    await new Promise(setImmediate);
  }
}

test.each([
  [null, 4, 1, 1],
  [null, 4, 2, 1],
  [null, 4, 3, 3],
  [null, 12, 4, 4],
  [null, 4, 64, 4],
  [3, 4, 2, 3],
  [9, 4, 2, 4],
])('with the setting %s, %d drives on %d cores get %d processes', (configured, drives, cores, expected) => {
  expect(getProcessCount(configured, drives, { coreCount: cores, openFilesMax: 65_536 })).toBe(expected);
});

test('a low limit on open files makes for more processes', () => {
  const limits = [256, 1024, 4096, 20_000];
  expect(limits.map((openFilesMax) => getProcessCount(null, 12, { coreCount: 2, openFilesMax }))).toEqual([
    12, 12, 3, 1,
  ]);
});

test('each drive keeps its threads until the pool reaches its limit', () => {
  const counts = [1, 3, 12, 51, 100];
  expect(counts.map((count) => getDriveThreads(getPoolThreads(16, count), count))).toEqual([16, 16, 16, 16, 8]);
});

test('a process that cannot be spawned fails only its drive, which is retried', () => {
  const clock = createTestClock();
  // An oversized argument makes fork() throw synchronously, as ENOMEM does.
  const process = DRIVE_PLATFORM.openProcess(['a'.repeat(4 * 1024 * 1024)]);
  const drive = new Drive('a', { ...DEPS, clock, process });
  drive.start(DEFAULT_SETTINGS, '', PORTS);
  expect(drive.getStatus().reason).toContain('E2BIG');
  expect([drive.isRunning, drive.isDue]).toEqual([false, false]);
  clock.advance(60_000);
  expect(drive.isDue).toBe(true);
});

test.each([
  ['is replaced if it has released its drive', { kind: 'exit', code: 0 }, true],
  ['is not replaced if it may still write', READY, false],
] as const)('a lone node whose process cannot exit %s', async (_, report, isReplaced) => {
  const host = new Host(1);
  await host.report(0, report);
  await host.advance(60_000);
  host.drives[0].checkHeartbeat(10_000);
  await host.advance(60_000);
  expect(host.drives[0].isDue).toBe(isReplaced);
});

test('a node that exits loses its port, and starts again in the same process', async () => {
  const host = new Host(2);
  await host.report(0, { kind: 'listen', host: 'localhost', port: 1 });
  await host.report(0, { kind: 'exit', code: 1 });
  expect([host.drives.map(({ isRunning }) => isRunning), host.closePort.mock.calls.length]).toEqual([[false, true], 1]);
  host.drives[0].start(DEFAULT_SETTINGS, '', PORTS);
  expect(host.spawnCount).toBe(1);
  expect(host.commands.map(({ kind }) => kind)).toEqual(['start', 'start', 'listening', 'start']);
});

test('a silent node is ended without its process while another node responds', async () => {
  const host = new Host(2);
  await host.report(0, READY);
  await host.advance(11_000);
  await host.report(1, READY);
  for (const drive of host.drives) drive.checkHeartbeat(10_000);
  expect([host.commands.at(-1), host.kill.mock.calls.length]).toEqual([{ kind: 'abort', run: 0 }, 0]);
});

test('the nodes of a killed process that cannot exit start again, but its drives do not count as offline', async () => {
  const host = new Host(2);
  const [first, second] = host.drives;
  for (const run of [0, 1]) await host.report(run, READY);
  first.takeOffline(Infinity);
  await host.advance(11_000);
  second?.checkHeartbeat(10_000);
  await host.advance(3000);
  await host.advance(1000);
  expect([host.kill.mock.calls.length, second?.isDue, first.serviceState]).toEqual([1, true, 'stopping']);
  host.exit.resolve({ code: null, description: 'SIGKILL' });
  await host.advance(0);
  expect(first.serviceState).toBe('offline');
});

test.each([true, false])('the nodes of a silent process start again at once if it was killed: %s', async (isKilled) => {
  const host = new Host(2);
  for (const run of [0, 1]) await host.report(run, READY);
  host.isKilled = isKilled;
  await host.advance(4000);
  host.drives[0].checkHeartbeat(60_000);
  await host.advance(0);
  expect(host.drives.map(({ isRunning }) => isRunning)).toEqual([!isKilled, !isKilled]);
});

test('the time that the whole machine has slept does not count against a heartbeat', () => {
  const host = new Host(1);
  const [drive] = host.drives;
  const isRunningAfter = (ms: number): boolean => {
    host.clock.advance(ms);
    drive.checkHeartbeat(1_000);
    return drive.isRunning;
  };
  expect([0, 3_600_000, 10_000].map(isRunningAfter)).toEqual([true, true, false]);
});
