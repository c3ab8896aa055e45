import { expect, test } from '@jest/globals';
import { parseSettings } from '../../../../src/app/config/parse-settings.ts';
import { warnOfUnknownNames } from '../../../../src/app/program/unknown-names.ts';
import { RecordingLog } from '../../../support/recording-log.ts';
import { FakeAdapters } from '../../cli/commands/fake-adapters.ts';

async function warned(...args: readonly string[]): Promise<readonly unknown[]> {
  const outcome = parseSettings([...args, '--insecure-transport'], {});
  if (outcome.kind !== 'settings') throw new Error(JSON.stringify(outcome));
  const log = new RecordingLog();
  const resolve = (host: string): Promise<unknown> =>
    host === 'known' ? Promise.resolve('') : Promise.reject(Error());
  warnOfUnknownNames(outcome.settings, { clock: new FakeAdapters().deps().clock, log, resolve });
  await new Promise((done) => {
    setImmediate(done);
  });
  return log.lines.map(({ fields }) => fields['detail']);
}

test('names that do not resolve are told, with what to do', async () => {
  const todo = 'Correct it, add it to DNS, or give an IP address';
  expect(await warned('--host', 'typo', '--join', 'typo:1,known:1,gone:1,gone:2')).toEqual([
    `--host has "typo", which doesn't resolve: other nodes cannot reach this one. ${todo}`,
    `--join has "gone", which doesn't resolve: this node cannot reach that one. ${todo}`,
  ]);
  expect(await warned('--host', 'mine', '--advertise', 'typo:1')).toEqual([
    `--advertise has "typo", which doesn't resolve: other nodes cannot reach this one. ${todo}`,
  ]);
});

test('a host that only names the node need not resolve', async () => {
  expect(await warned('--host', 'mine', '--advertise', 'known:1')).toEqual([]);
});
