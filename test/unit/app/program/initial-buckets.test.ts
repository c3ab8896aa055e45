import { expect, test } from '@jest/globals';
import { createInitialBuckets } from '../../../../src/app/program/initial-buckets.ts';
import { DhtError, type ErrorCode } from '../../../../src/common/domain/errors/error-catalog.ts';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestClock } from '../../storage/test-disk.ts';

/** Starts with the buckets "configured" and "existing" in the settings, and the directory "directory". */
function start(failure: ErrorCode | null) {
  const clock = createTestClock();
  const state = { failure, isReady: false, directories: ['directory'], names: ['existing'], warnings: [] as string[] };
  const create = (name: string): Promise<'created'> => {
    if (state.failure !== null) return Promise.reject(new DhtError(state.failure, 'rejected'));
    state.names.push(name);
    return Promise.resolve('created');
  };
  const deps = {
    scope: new TaskScope(clock, silentLog),
    log: { ...silentLog, warn: (message: string) => void state.warnings.push(message) },
    buckets: {
      find: (name: string) => Promise.resolve(state.names.includes(name) ? ({} as never) : null),
      create: async (name: string) => void (await create(name)),
      createOnce: create,
    },
    files: {
      list: (path: string) => Promise.resolve(path === '/data' ? state.directories : []),
      isDirectory: () => Promise.resolve(true),
      read: () => Promise.reject(new Error('ENOENT')),
    },
  };
  void createInitialBuckets(deps, [{ name: 'configured' }, { name: 'existing' }], ['/data']).then(
    () => (state.isReady = true),
  );
  const advance = async (seconds: number): Promise<typeof state> => {
    await new Promise(setImmediate);
    for (let i = 0; i < seconds; i++) {
      clock.advance(1000);
      await new Promise(setImmediate);
    }
    return state;
  };
  return { state, advance };
}

test.each<[ErrorCode, number]>([
  ['DHT_ERR_DISK_FULL', 0],
  ['DHT_ERR_OVERLOADED', 10],
])('a node is ready despite %s after %i s, and later creates only the buckets that failed', async (code, seconds) => {
  const { state, advance } = start(code);
  expect(await advance(seconds)).toMatchObject({ isReady: true, names: ['existing'] });
  expect((await advance(10)).warnings).toHaveLength(1);
  Object.assign(state, { failure: null, names: [] });
  expect((await advance(10)).names).toEqual(['configured', 'directory']);
});

test('a transient failure delays readiness until the buckets exist', async () => {
  const { state, advance } = start('DHT_ERR_NO_QUORUM');
  expect((await advance(3)).isReady).toBe(false);
  state.failure = null;
  expect(await advance(3)).toMatchObject({ isReady: true, names: ['existing', 'configured', 'directory'] });
});

test('a directory that appears on a full disk gets one warning, and becomes a bucket later', async () => {
  const { state, advance } = start(null);
  await advance(0);
  Object.assign(state, { failure: 'DHT_ERR_DISK_FULL', directories: ['directory', 'late'] });
  expect((await advance(10)).warnings).toHaveLength(1);
  state.failure = null;
  expect((await advance(2)).names).toContain('late');
});
