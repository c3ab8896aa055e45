import { expect, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../../src/app/config/settings.ts';
import { Drive } from '../../../../src/app/program/drives/drive.ts';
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
