import { describe, expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../../src/cli/commands/command-line.ts';
import { formatBackupStatus } from '../../../../../src/cli/commands/recovery/backup-command.ts';
import { EXIT } from '../../../../../src/common/domain/errors/exit-codes.ts';
import type { BackupJson } from '../../../../../src/common/domain/http/backup-types.ts';
import { FakeAdapters, jsonResponse, PROGRAM_OPTIONS, type FakeChild, type FakeResponse } from '../fake-adapters.ts';

const GOOD: BackupJson = { id: 'b1', drives: ['a:/d1'], problems: [], isRestorable: 'yes', restoreWithout: [] };
const CONFLICT = { title: 'Conflict', status: 409, code: 'DHT_ERR_CONFLICT', detail: 'Backup b0 is running.' };

type Step = 'begin' | 'renew' | 'end';

class Backup {
  readonly adapters = new FakeAdapters();
  readonly steps: { readonly step: string; readonly body: unknown }[] = [];
  readonly exitCode: Promise<number>;

  constructor(args: readonly string[], responses: Partial<Record<Step, FakeResponse | Error>> = {}) {
    this.adapters.handler = ({ url, body }) => {
      const step = url.split('/').at(-1) as Step;
      this.steps.push({ step, body: JSON.parse(String(body)) });
      return responses[step] ?? jsonResponse(200, { ...GOOD, secret: 'separate' });
    };
    this.exitCode = runCommandLine(['backup', ...args], this.adapters.createDeps(), PROGRAM_OPTIONS);
  }

  /** Waits until the command has run through several renewals. */
  async waitForChild(): Promise<FakeChild> {
    while (this.steps.length < 4) await new Promise(setImmediate);
    return this.adapters.children[0] as FakeChild;
  }

  async finish(status: string): Promise<number> {
    (await this.waitForChild()).exit(status);
    return await this.exitCode;
  }
}

describe('dht backup -- COMMAND', () => {
  test('renews the backup while the command runs, and leaves stdout to the command', async () => {
    const backup = new Backup(['--', 'tar', '--json', '-c', '/data']);
    expect(await backup.finish('exit code 0')).toBe(EXIT.OK);
    const { children, stdout, stderr } = backup.adapters;
    expect(children[0]?.options).toMatchObject({ command: 'tar', args: ['--json', '-c', '/data'], outputFile: null });
    expect(backup.steps.map(({ step }) => step).join()).toMatch(/^begin(,renew){3,},end$/);
    expect(backup.steps[0]?.body).toMatchObject({ requiresId: true });
    expect(backup.steps.at(-1)?.body).toEqual({ id: 'b1', isCopied: true });
    expect(stdout).toBe('');
    expect(stderr).toMatch(/Save it separately.*Backup b1 is complete/s);
  });

  test.each([
    [[], 'exit code 1', false],
    [[], 'SIGKILL', false],
    [['--accept-exit', '1'], 'exit code 1', true],
    [['--accept-exit', '1'], 'exit code 2', false],
  ])('with %j and %s, the copy counts as done: %s', async (flags, status, isCopied) => {
    const backup = new Backup([...flags, '--', 'tar', '--json']);
    expect(await backup.finish(status)).toBe(isCopied ? EXIT.OK : EXIT.ERROR);
    expect(backup.steps.at(-1)?.body).toEqual({ id: 'b1', isCopied });
    expect(backup.adapters.stdout).toBe('');
  });

  test('does not take "status" for the command, and names "dht status"', async () => {
    const backup = new Backup(['status'], { begin: jsonResponse(409, CONFLICT) });
    expect(await backup.exitCode).toBe(EXIT.USAGE);
    expect(backup.steps).toEqual([]);
    expect(backup.adapters.stderr).toContain('"dht status"');
  });

  test('accepts that a temporary file has vanished under rsync', async () => {
    expect(await new Backup(['--', '/usr/bin/rsync']).finish('exit code 24')).toBe(EXIT.OK);
    expect(await new Backup(['--', 'rsync']).finish('exit code 23')).toBe(EXIT.ERROR);
    expect(await new Backup(['--', 'restic']).finish('exit code 24')).toBe(EXIT.ERROR);
  });

  test('stops the command on a signal, and fails even if that exits with 0', async () => {
    const backup = new Backup(['--', 'restic']);
    const child = await backup.waitForChild();
    backup.adapters.stop();
    expect(child.signals).toEqual(['SIGTERM']);
    expect(await backup.finish('exit code 0')).toBe(EXIT.ERROR);
    expect(backup.steps.at(-1)?.body).toEqual({ id: 'b1', isCopied: false });
  });

  test('does not run the command if another backup is running', async () => {
    const backup = new Backup(['--', 'rsync'], { begin: jsonResponse(409, CONFLICT) });
    expect(await backup.exitCode).toBe(EXIT.CONFLICT);
    expect(backup.adapters.children).toEqual([]);
  });

  test.each([
    ['yes', 'The copy is restorable, with --restore-without c:1'],
    ['no', 'The copy is not restorable'],
    ['unknown', 'may not be restorable'],
  ])('fails after a problem, and says whether the copy is restorable: %s', async (isRestorable, text) => {
    const response = jsonResponse(200, { ...GOOD, problems: ['c:1: down'], isRestorable, restoreWithout: ['c:1'] });
    const backup = new Backup(['--', 'rsync'], { renew: response, end: response });
    expect(await backup.finish('exit code 0')).toBe(EXIT.ERROR);
    expect(backup.adapters.stderr.match(/Warning: c:1: down/g)).toHaveLength(1);
    expect(backup.adapters.stderr).toContain(text);
  });

  test('keeps copying while renewals fail, and reports an unknown outcome if the end does', async () => {
    const backup = new Backup(['--', 'rsync'], { renew: new Error('refused'), end: new Error('refused') });
    expect(await backup.finish('exit code 0')).toBe(EXIT.UNKNOWN);
    expect(backup.adapters.stderr).toContain('unknown whether the copy is restorable');
  });
});

describe('dht backup begin and end', () => {
  test.each([[[]], [['begin']], [['begin', '--duration', '8d']], [['begin', '--duration', '60']]])(
    'rejects the arguments %j',
    async (args) => {
      const backup = new Backup(args);
      expect(await backup.exitCode).toBe(EXIT.USAGE);
      expect(backup.steps).toEqual([]);
    },
  );

  test('begin passes its duration, and names all drives', async () => {
    const begin = jsonResponse(200, { ...GOOD, drives: ['a:/d1', 'b:/d1'], secret: 'none' });
    const backup = new Backup(['begin', '--duration', '2h'], { begin });
    expect(await backup.exitCode).toBe(EXIT.OK);
    expect(backup.steps).toEqual([{ step: 'begin', body: { durationSeconds: 7200 } }]);
    expect(backup.adapters.stdout).toBe('b1\n');
    expect(backup.adapters.stderr).toContain('all 2 drives: a:/d1, b:/d1\n');
  });

  test('end fails after a problem, unless it only cancels the backup', async () => {
    const end = jsonResponse(200, { ...GOOD, problems: ['a:1: expired'], isRestorable: 'no' });
    expect(await new Backup(['end'], { end }).exitCode).toBe(EXIT.ERROR);
    const canceled = new Backup(['end', 'b1', '--failed'], { end });
    expect(await canceled.exitCode).toBe(EXIT.OK);
    expect(canceled.steps).toEqual([{ step: 'end', body: { id: 'b1', isCopied: false } }]);
  });
});

test('the status shows a running backup and the age of the last good one', () => {
  expect(formatBackupStatus({ running: null, lastGoodAgeSeconds: null })).toEqual([]);
  const running = { id: 'b1', ageSeconds: 600, retainedBytes: 2048 };
  expect(formatBackupStatus({ running, lastGoodAgeSeconds: 86_400 })).toEqual([
    'Backup b1 has been running for 10 min, and retains 2.0 KiB of deleted files.',
    'Last good backup: 24 h ago.',
  ]);
});
