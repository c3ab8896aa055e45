import { expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../src/common/domain/errors/exit-codes.ts';
import { FakeAdapters, PROGRAM_OPTIONS } from './fake-adapters.ts';

test.each(['add URL hook', 'add my hook URL', 'test URL', 'remove URL'])(
  'dht webhook %s neither sends nor quotes the password',
  async (command) => {
    const adapters = new FakeAdapters();
    const args = ['webhook', ...command.replace('URL', 'http://user:hunter2@host').split(' ')];
    expect(await runCommandLine(args, adapters.createDeps(), PROGRAM_OPTIONS)).toBe(EXIT.USAGE);
    expect(adapters.requests).toEqual([]);
    expect(adapters.stderr).not.toContain('hunter2');
  },
);
