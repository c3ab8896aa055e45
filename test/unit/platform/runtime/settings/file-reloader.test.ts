/** Tests that changed files are reloaded together and that invalid contents never replace valid contents. */
import { beforeEach, expect, test } from '@jest/globals';
import type { Log } from '../../../../../src/common/ports/log.ts';
import { RELOAD_INTERVAL_MS, watchFiles } from '../../../../../src/platform/runtime/settings/file-reloader.ts';
import { flushMicrotasks, ManualClock } from '../../../../support/replica-cluster.ts';
import { silentLog } from '../../../../support/silent-log.ts';
import { createTestScope } from '../../../../support/test-scope.ts';

let clock: ManualClock;
let fileContents: Map<string, string>;
let appliedCerts: string[];
let warnings: string[];

const apply = ([cert, key]: readonly Buffer[]): void => {
  if (String(cert) !== String(key)) throw new Error(`the key ${String(key)} belongs to another certificate`);
  appliedCerts.push(String(cert));
};

const startWatching = (): Promise<void> =>
  watchFiles(
    {
      scope: createTestScope(clock),
      files: {
        read: (path) =>
          fileContents.has(path)
            ? Promise.resolve(Buffer.from(fileContents.get(path) ?? ''))
            : Promise.reject(new Error(`no ${path}`)),
      },
      log,
    },
    { description: 'certificate', paths: ['cert', 'key'], bytesMax: 100, apply },
  );

let log: Log;

async function poll(): Promise<void> {
  const before = clock.nowMs;
  clock.step();
  expect(clock.nowMs).toBe(before + RELOAD_INTERVAL_MS);
  await flushMicrotasks();
}

beforeEach(() => {
  clock = new ManualClock();
  fileContents = new Map([
    ['cert', 'old'],
    ['key', 'old'],
  ]);
  appliedCerts = [];
  warnings = [];
  log = {
    ...silentLog,
    warn: (message, fields) => {
      warnings.push(`${message}: ${String(fields?.['detail'])}`);
    },
  };
});

test('rejects invalid initial contents', async () => {
  fileContents.set('key', 'other');
  await expect(startWatching()).rejects.toThrow('the key other belongs to another certificate');
  expect(clock.timerCount).toBe(0);
});

test('applies changed files once, at the next poll', async () => {
  await startWatching();
  await poll();
  expect(appliedCerts).toEqual(['old']);
  fileContents = new Map([
    ['cert', 'new'],
    ['key', 'new'],
  ]);
  await poll();
  await poll();
  expect(appliedCerts).toEqual(['old', 'new']);
  expect(warnings).toEqual([]);
});

test('keeps the old certificate and key until both are replaced, and logs each error once', async () => {
  await startWatching();
  fileContents.set('cert', 'new');
  await poll();
  await poll();
  fileContents.delete('key');
  await poll();
  await poll();
  expect(appliedCerts).toEqual(['old']);
  expect(warnings).toEqual([
    'Cannot reload files; keeping the previous contents: the key old belongs to another certificate',
    'Cannot reload files; keeping the previous contents: no key',
  ]);
  fileContents.set('key', 'new');
  await poll();
  expect(appliedCerts).toEqual(['old', 'new']);
});
