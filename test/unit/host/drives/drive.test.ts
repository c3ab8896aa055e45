import { expect, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../../src/config/settings.ts';
import { Drive } from '../../../../src/host/drives/drive.ts';
import { DRIVE_PLATFORM } from '../../../../src/host/drives/drive-platform.ts';
import type { NodeReport } from '../../../../src/host/drives/drive-state.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestClock } from '../../storage/test-disk.ts';

test('a process that cannot be spawned fails only its drive, which is retried', () => {
  const clock = createTestClock();
  const ignore = (): void => undefined;
  // An oversized argument makes fork() throw synchronously, as ENOMEM does.
  const directory = 'a'.repeat(4 * 1024 * 1024);
  const drive = new Drive(directory, { clock, log: silentLog, proxyToken: '', onReport: ignore, onExit: ignore });
  drive.start(DEFAULT_SETTINGS, '', { httpPort: 1, adminPort: 2, consolePort: 3 });
  expect(drive.getStatus().reason).toContain('E2BIG');
  expect([drive.isRunning, drive.isDue]).toEqual([false, false]);
  clock.advance(60_000);
  expect(drive.isDue).toBe(true);
});

test.each([
  ['is replaced if it has closed its store', { exitCode: 0 }, true],
  ['is not replaced if it may still write', {}, false],
])('a node whose process cannot exit %s', (_, fields, isReplaced) => {
  const clock = createTestClock();
  const ignore = (): void => undefined;
  let report: (report: NodeReport) => void = ignore;
  const spawn: typeof DRIVE_PLATFORM.spawn = (_args, onReport) => {
    report = onReport;
    return { pid: 1, exited: new Promise(ignore), send: ignore, kill: ignore, dropQueuedConnections: ignore };
  };
  const platform = { ...DRIVE_PLATFORM, spawn };
  const drive = new Drive('a', { clock, platform, log: silentLog, proxyToken: '', onReport: ignore, onExit: ignore });
  drive.start(DEFAULT_SETTINGS, '', { httpPort: 1, adminPort: 2, consolePort: 3 });
  report({ state: 'closed', reason: 'the node is stopping', isMember: true, adminPort: 1, ...fields });
  clock.advance(60_000);
  drive.checkHeartbeat(10_000);
  clock.advance(60_000);
  expect(drive.isDue).toBe(isReplaced);
});

test('the time that the whole machine has slept does not count against a heartbeat', () => {
  const clock = createTestClock();
  const ignore = (): void => undefined;
  const spawn: typeof DRIVE_PLATFORM.spawn = () => ({
    pid: 1,
    exited: new Promise(ignore),
    send: ignore,
    kill: ignore,
    dropQueuedConnections: ignore,
  });
  const platform = { ...DRIVE_PLATFORM, spawn };
  const drive = new Drive('a', { clock, platform, log: silentLog, proxyToken: '', onReport: ignore, onExit: ignore });
  drive.start(DEFAULT_SETTINGS, '', { httpPort: 1, adminPort: 2, consolePort: 3 });
  const isRunningAfter = (ms: number): boolean => {
    clock.advance(ms);
    drive.checkHeartbeat(1_000);
    return drive.isRunning;
  };
  expect([0, 3_600_000, 10_000].map(isRunningAfter)).toEqual([true, true, false]);
});
