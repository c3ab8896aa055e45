import { expect, test } from '@jest/globals';
import { MemoryBudget } from '../../../../src/api/http/admission/memory-budget.ts';
import { RequestIds } from '../../../../src/api/http/request/request-ids.ts';
import { createWaitingGateway, startWaitingServer } from '../../../../src/app/program/waiting-server.ts';
import { runCommandLine } from '../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../src/common/domain/errors/exit-codes.ts';
import { DEFAULT_SERVER_OPTIONS } from '../../../../src/compat/minio/server/server-options.ts';
import { DEFAULT_SETTINGS } from '../../../../src/config/settings.ts';
import { NodeHttpClient } from '../../../../src/platform/runtime/http/node-http-client.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { FakeAdapters, PROGRAM_OPTIONS } from '../../cli/commands/fake-adapters.ts';

test.each(['ls', 'put file s3://demo/', 'rm s3://demo/a'])('"%s" says why the server is waiting', async (command) => {
  const clock = new NodeClock();
  const server = await startWaitingServer(
    { clock, log: silentLog, requestIds: new RequestIds(new NodeRandom()), memoryBudget: new MemoryBudget(clock) },
    createWaitingGateway(DEFAULT_SETTINGS, clock, DEFAULT_SERVER_OPTIONS, 'Still converting.'),
    { host: '127.0.0.1', port: 0, tls: null },
  );
  const adapters = new FakeAdapters();
  adapters.inputFiles.set('file', Buffer.from('hello'));
  const deps = { ...adapters.createDeps(), http: new NodeHttpClient({ bytesMax: 4096 }) };
  const args = [...command.split(' '), '--url', `http://127.0.0.1:${server.port}`];
  const exitCode = await runCommandLine(args, deps, PROGRAM_OPTIONS).finally(() => server.close(0));
  expect([exitCode, adapters.stderr]).toEqual([EXIT.UNAVAILABLE, expect.stringContaining('Still converting.')]);
});
