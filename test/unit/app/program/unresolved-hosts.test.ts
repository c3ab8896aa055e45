import { expect, test } from '@jest/globals';
import { parseSettings } from '../../../../src/config/parse-settings.ts';
import { warnIfHostsUnresolved } from '../../../../src/app/program/unresolved-hosts.ts';
import { RecordingLog } from '../../../support/recording-log.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import { FakeAdapters } from '../../cli/commands/fake-adapters.ts';

async function collectWarnings(...args: readonly string[]): Promise<readonly unknown[]> {
  const outcome = parseSettings([...args, '--insecure-transport'], {});
  if (outcome.kind !== 'settings') throw new Error(JSON.stringify(outcome));
  const log = new RecordingLog();
  const resolve = (host: string): Promise<unknown> =>
    host === 'known' ? Promise.resolve('') : Promise.reject(Error());
  warnIfHostsUnresolved(outcome.settings, {
    scope: createTestScope(new FakeAdapters().createDeps().clock),
    log,
    resolve,
  });
  await new Promise((done) => {
    setImmediate(done);
  });
  return log.lines.map(({ fields }) => fields['detail']);
}

test('warns about host names that do not resolve', async () => {
  const advice = 'Correct the name, add it to DNS, or use an IP address';
  expect(await collectWarnings('--host', 'typo', '--join', 'typo:1,known:1,gone:1,gone:2')).toEqual([
    `--host "typo" does not resolve, so other nodes cannot reach this node. ${advice}`,
    `--join "gone" does not resolve, so this node cannot reach that host. ${advice}`,
  ]);
  expect(await collectWarnings('--host', 'local', '--advertise', 'typo:1')).toEqual([
    `--advertise "typo" does not resolve, so other nodes cannot reach this node. ${advice}`,
  ]);
});

test('--host need not resolve if --advertise is set', async () => {
  expect(await collectWarnings('--host', 'local', '--advertise', 'known:1')).toEqual([]);
});
