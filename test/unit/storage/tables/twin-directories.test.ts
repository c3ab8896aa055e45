import { expect, test } from '@jest/globals';
import type { Disk } from '../../../../src/common/ports/disk.ts';
import { TableSet } from '../../../../src/storage/tables/table-set.ts';
import { createSystemError } from '../../../simulation/harness/sim-error.ts';
import { tick } from '../test-disk.ts';
import { noThrottle, TableFixture } from './table-fixture.ts';

const BOTH_DIRECTORIES = /^\/index(-b)?(\/|$)/;
const OPERATIONS = ['list', 'open', 'rename', 'remove', 'removeDirectory', 'syncDirectory', 'makeDirectory'] as const;

/** Makes every operation on a matching path fail, also after a restart. */
function breakPaths(fixture: TableFixture, pattern: RegExp, code: string): void {
  const patch = (disk: Disk): Disk => {
    for (const name of OPERATIONS) {
      const run = disk[name].bind(disk) as (...args: unknown[]) => Promise<unknown>;
      const isBroken = (arg: unknown): boolean => typeof arg === 'string' && pattern.test(arg);
      const fail = (): Promise<never> => Promise.reject(createSystemError(code, name));
      Object.assign(disk, { [name]: (...args: unknown[]) => (args.some(isBroken) ? fail() : run(...args)) });
    }
    return disk;
  };
  const boot = fixture.disk.boot.bind(fixture.disk);
  fixture.disk.boot = () => patch(boot());
  patch(fixture.deps.disk);
}

function listPaths({ disk }: TableFixture, pattern = /./): string[] {
  return disk.files().flatMap(([path]) => (pattern.test(path) ? path : []));
}

function loseDirectory(fixture: TableFixture, directory: string): void {
  for (const path of listPaths(fixture, new RegExp(`^${directory}/`))) fixture.disk.loseFile(path);
  fixture.disk.removeDirectory(directory);
}

async function settle(fixture: TableFixture): Promise<void> {
  await fixture.set.whenIdle();
  fixture.clock.advance(60_000);
  await fixture.set.whenIdle();
}

/** Returns a set with both copies in one directory. */
async function createOldLayout(seed: string): Promise<TableFixture> {
  const fixture = new TableFixture(seed, { mergeWidth: 8 });
  await fixture.fill(0, 10, 'value');
  for (const path of listPaths(fixture, /\.b$/)) fixture.disk.rename(path, path.replace('-b/', '/'));
  fixture.disk.removeDirectory('/index-b');
  fixture.disk.syncDirectory('/index');
  await fixture.reopen();
  return fixture;
}

/** Removes every file with this suffix, and expects the others to have all data. */
async function expectSurvival(fixture: TableFixture, suffix: string): Promise<void> {
  for (const path of listPaths(fixture)) if (path.endsWith(suffix)) fixture.disk.loseFile(path);
  await fixture.reopen();
  await fixture.expectModel();
}

const FAULTS = [
  ['/index', 'a'],
  ['/index-b', 'b'],
].flatMap(([directory = '', copy = '']) =>
  [true, false].flatMap((isRunning) =>
    [
      ['gone', ''],
      ...['EIO', 'EACCES', 'ENOTDIR'].map((code) => [code, '(/|$)']),
      ...['Unknown system error -117', 'EISDIR', 'EACCES'].map((code) => [code, `/manifest.${copy}$`]),
      ['EIO', `/\\d+.${copy}$`],
    ].map(([code = '', paths = '']) => ({ directory, copy, isRunning, code, paths })),
  ),
);

test.each(FAULTS)('$code on $directory$paths (running: $isRunning) is repaired', async (fault) => {
  const fixture = new TableFixture('directories');
  await fixture.fill(0, 40, 'old');
  if (fault.code === 'gone') loseDirectory(fixture, fault.directory);
  else breakPaths(fixture, new RegExp(`^${fault.directory}${fault.paths}`), fault.code);
  if (!fault.isRunning) await fixture.reopen().then(() => fixture.start());
  await fixture.expectModel();
  await fixture.fill(30, 50, 'new').catch(() => fixture.flush());
  expect(await fixture.set.verify(noThrottle)).toBe(true);
  await settle(fixture);
  expect([fixture.failures, new Set(fixture.damage)]).toEqual([[], new Set([false])]);
  await expectSurvival(fixture, fault.copy === 'a' ? '.b' : '.a');
});

test('an idle set repairs a lost directory at its start', async () => {
  const fixture = new TableFixture('idle');
  await fixture.fill(0, 40, 'value');
  const paths = listPaths(fixture);
  for (const directory of ['/index', '/index-b']) {
    loseDirectory(fixture, directory);
    await fixture.reopen();
    fixture.start();
    await fixture.expectNoLeftovers();
    expect(listPaths(fixture)).toEqual(paths);
  }
});

test('damage to a manifest is reported with its path, and leads to one check of all files', async () => {
  const fixture = new TableFixture('all files');
  await fixture.fill(0, 40, 'value');
  for (const path of listPaths(fixture, /\.b$/)) {
    const file = await fixture.deps.disk.open(path, 'update');
    await file.writeDurably(0, [Buffer.alloc(100, 1)]).then(() => file.close());
  }
  await fixture.reopen();
  fixture.start();
  const wait = async (): Promise<number> => {
    for (let i = 0; i < 100; i++) await settle(fixture).then(tick);
    return fixture.set.stats().reads;
  };
  expect(await wait()).toBe(await wait());
  expect(fixture.damageDetails[0]).toContain('/index-b/manifest.b');
  await expectSurvival(fixture, '.a');
});

test('an oversized manifest is damaged, and is not read', async () => {
  const fixture = new TableFixture('oversized');
  await fixture.fill(0, 10, 'value');
  const { disk } = fixture.deps;
  const open = disk.open.bind(disk);
  disk.open = async (path, ...rest) => {
    const file = await open(path, ...rest);
    const oversized = { size: () => Promise.resolve(3 * 2 ** 30), read: () => Promise.reject(new RangeError('size')) };
    return path.endsWith('manifest.b') ? Object.assign(file, oversized) : file;
  };
  expect(await TableSet.open(fixture.deps, fixture.options)).toMatchObject({ kind: 'opened' });
});

test('the loss of both directories ends all writing', async () => {
  const fixture = new TableFixture('both');
  await fixture.fill(0, 10, 'old');
  for (const directory of ['/index', '/index-b']) loseDirectory(fixture, directory);
  await expect(fixture.fill(0, 10, 'new')).rejects.toThrow('ENOENT');
  expect(fixture.failures).toHaveLength(1);
});

test('a set is corrupt, not missing, if no directory can be listed', async () => {
  const fixture = new TableFixture('unlisted');
  await fixture.fill(0, 10, 'value');
  breakPaths(fixture, BOTH_DIRECTORIES, 'EIO');
  expect(await TableSet.open(fixture.deps, fixture.options)).toMatchObject({ kind: 'corrupt' });
});

test.each([BOTH_DIRECTORIES, /manifest/, /\d\.[ab]$/])(
  'no permission for %s is not taken for a loss',
  async (pattern) => {
    const fixture = new TableFixture('denied');
    await fixture.fill(0, 10, 'value');
    breakPaths(fixture, pattern, 'EACCES');
    await expect(TableSet.open(fixture.deps, fixture.options)).rejects.toThrow('EACCES');
  },
);

test('the twins of release 0.6.0 stay in use on a full disk, and move when there is room', async () => {
  const fixture = await createOldLayout('full');
  const before = fixture.disk.snapshot();
  fixture.disk.setUsedFraction(1);
  fixture.freeBytes = 0;
  fixture.start();
  await fixture.set.whenDurable();
  await settle(fixture);
  expect(fixture.disk.snapshot()).toEqual(before);
  fixture.disk.setUsedFraction(null);
  fixture.freeBytes = Infinity;
  await settle(fixture);
  await fixture.expectNoLeftovers();
  expect([listPaths(fixture, /index\/.*b$/), fixture.damage]).toEqual([[], []]);
  await expectSurvival(fixture, '.a');
});

test.each([
  ['crash', '.a'],
  ['crash', '.b'],
  ['kill', '.a'],
] as const)('a %s at any step of the upgrade leaves a twin of each %s file', async (stop, suffix) => {
  for (let point = 0, steps = 0; steps >= point; point++) {
    const fixture = await createOldLayout(`upgrade ${point}`);
    steps = 0;
    fixture.onOperation = (operation) => void (operation !== 'read' && steps++ === point && fixture.disk[stop]());
    fixture.start();
    await Promise.race([fixture.set.whenIdle(), tick()]);
    fixture.onOperation = null;
    await fixture.reopen();
    await expectSurvival(fixture, suffix);
    fixture.start();
    await fixture.expectNoLeftovers();
    expect(listPaths(fixture, /index\/.*b$/)).toEqual([]);
  }
});

test('after a rollback to release 0.6.0, its twins take precedence over those of the first upgrade', async () => {
  const stale = new TableFixture('rollback', { mergeWidth: 8 });
  for (let i = 0; i < 3; i++) await stale.fill(0, 10, 'stale');
  const fixture = await createOldLayout('rollback');
  fixture.disk.makeDirectory('/index-b');
  for (const [path, bytes] of stale.disk.snapshot('/index-b/'))
    await (await fixture.deps.disk.open(path, 'create')).writeDurably(0, [bytes]);
  fixture.disk.syncDirectory('/index-b');
  await fixture.reopen();
  fixture.start();
  await fixture.expectNoLeftovers();
  await expectSurvival(fixture, '.a');
});
