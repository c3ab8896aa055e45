import { expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../../src/common/domain/errors/exit-codes.ts';
import { FakeAdapters, jsonResponse, PROGRAM_OPTIONS } from '../fake-adapters.ts';

async function run(bodies: readonly object[], ...args: string[]): Promise<FakeAdapters> {
  const adapters = new FakeAdapters();
  adapters.responses = bodies.map((body) => jsonResponse(200, body));
  expect(await runCommandLine(args, adapters.createDeps(), PROGRAM_OPTIONS)).toBe(EXIT.OK);
  return adapters;
}

test('dht lost follows the cursor, escapes names, and says if the list may be incomplete', async () => {
  const version = { kind: 'object', bucket: 'b', key: 'a\n', versionId: 'v1', uploadId: null, partNumber: null };
  const items = [{ ...version, lost: 'data', since: '2026-01-01T00:00:00.000Z' }];
  const pages = [
    { items: [], missingNodes: ['c:1'], cursor: 'next' },
    { items, missingNodes: [], cursor: null },
  ];
  const { stdout, stderr } = await run(pages, 'lost');
  expect(stdout).toBe('2026-01-01T00:00:00.000Z  b/a\\u{a} version v1 (data)\n');
  expect(stderr).toContain('no report from c:1');
  expect(stderr).toContain('"dht lost adopt"');
});

test('dht lost discard --dry-run warns that an older version would become current', async () => {
  const current = { kind: 'older-version', versionId: 'v1' };
  const result = { name: 'b/a', versionId: 'v2', discarded: 'version', current, isLockUnknown: false, isDryRun: true };
  const { stdout, requests } = await run([result], 'lost', 'discard', 'b/a', '--version-id', 'v2', '--dry-run');
  expect(requests[0]?.url).toBe('http://localhost:9464/v1/lost/discard?name=b%2Fa&versionId=v2&dryRun=true');
  expect(stdout).toMatch(/^Would discard b\/a version v2.*\n.*would return the OLDER version v1/);
});

test('dht lost discard-record --dry-run prints the effect', async () => {
  const result = { record: 'user/a', action: 'deleted', effect: 'Its keys stay invalid.', isDryRun: true };
  const { stdout, requests } = await run([result], 'lost', 'discard-record', 'user/a', '--dry-run');
  expect(requests[0]?.url).toBe('http://localhost:9464/v1/lost/discard-record?record=user%2Fa&dryRun=true');
  expect(stdout).toBe('The system record user/a would be deleted.\nIts keys stay invalid.\n');
});

test('dht lost adopt sends a dry run first', async () => {
  const adapters = new FakeAdapters();
  const result = { name: 'b/a', versionId: 'null', restoredBytes: 3 };
  adapters.responses = [true, false].map((isDryRun) => jsonResponse(200, { ...result, isDryRun }));
  adapters.inputFiles.set('copy', Buffer.from('abc'));
  expect(await runCommandLine(['lost', 'adopt', 'b/a', 'copy'], adapters.createDeps(), PROGRAM_OPTIONS)).toBe(EXIT.OK);
  expect(adapters.requests.map(({ url }) => new URL(url).search)).toEqual(['?name=b%2Fa&dryRun=true', '?name=b%2Fa']);
  expect(adapters.stdout).toContain('Restored 3 B of b/a');
});
