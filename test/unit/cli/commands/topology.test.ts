import { beforeEach, expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../src/cli/commands/exit-code.ts';
import { FakeAdapters, jsonResponse, PROGRAM_OPTIONS } from './fake-adapters.ts';

let adapters: FakeAdapters;
beforeEach(() => {
  adapters = new FakeAdapters();
});

const run = (...args: string[]): Promise<number> =>
  runCommandLine(['topology', ...args], adapters.createDeps(), PROGRAM_OPTIONS);
const ESTIMATE = {
  ranges: 1,
  bytes: 2,
  receivers: [],
  seconds: 3,
  bytesPerSecond: 4,
  isPaceMeasured: false,
  risks: [],
};
const RESULT = { ...ESTIMATE, refusal: null, epoch: 5, replicationFactor: 5, members: [], usableCapacity: null };

test('follows the rebalance of an applied change', async () => {
  adapters.responses = [
    jsonResponse(200, { ...RESULT, outcome: 'applied' }),
    jsonResponse(200, { epoch: 6, isSettled: false }),
    jsonResponse(200, { members: [{ capacity: { rangesLeft: 7, bytesLeft: 0 } }] }),
    jsonResponse(200, { epoch: 7, isSettled: true }),
  ];
  expect(await run('replicas', '5')).toBe(EXIT.OK);
  expect(adapters.stderr).toContain('7 token range replicas');
  expect(adapters.stdout).toContain('Rebalance complete.');
});

test('--auto applies to the members without an explicit weight', async () => {
  adapters.responses = [
    jsonResponse(200, { members: [{ name: 'a:1' }, { name: 'b:1' }] }),
    jsonResponse(200, { ...RESULT, outcome: 'previewed' }),
  ];
  expect(await run('weights', 'a:1=2.5', '--auto', '--dry-run')).toBe(EXIT.OK);
  expect(String(adapters.requests[1]?.body)).toBe('{"weights":{"a:1":2.5,"b:1":"auto"},"dryRun":true}');
});

test.each(['replicas 0', 'replicas 10', 'weights', 'weights a:1', 'weights a:1=0', 'weights a:1=1 a:1=2'])(
  'rejects "%s" without a request',
  async (args) => {
    expect([await run(...args.split(' ')), adapters.requests.length]).toEqual([EXIT.USAGE, 0]);
  },
);

test.each([
  [7, 2048, 'Rebalancing: 7 token range replicas and 2.0 KiB remaining.'],
  [7, 0, 'Rebalancing: 7 token range replicas remaining.'],
  [0, 0, 'Rebalancing: waiting for the next layout.'],
])('shows only the known parts of the progress with %i ranges and %i bytes', async (rangesLeft, bytesLeft, line) => {
  adapters.responses = [
    jsonResponse(200, { ...RESULT, outcome: 'applied' }),
    jsonResponse(200, { epoch: 6, isSettled: false }),
    jsonResponse(200, { members: [{ capacity: { rangesLeft, bytesLeft } }] }),
    jsonResponse(200, { epoch: 7, isSettled: true }),
  ];
  await run('replicas', '5');
  expect(adapters.stderr).toContain(line);
});
