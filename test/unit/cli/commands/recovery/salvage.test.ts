import { expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../../src/cli/commands/command-line.ts';
import type { Salvage, SalvageFinding } from '../../../../../src/common/ports/offline-salvage.ts';
import { FakeAdapters, PROGRAM_OPTIONS } from '../fake-adapters.ts';

const FINDINGS: readonly SalvageFinding[] = [
  { status: 'lost', name: 'b/lost' },
  { status: 'may-be-outdated', name: '\0\0pb/parts\0first' },
  { status: 'may-be-outdated', name: '\0\0pb/parts\0second' },
  { status: 'set-aside', bodyId: 'ab' },
];

const GAP: SalvageFinding = { status: 'skipped', file: 'd/log/000002.seg', position: 1, bytes: 1, isGap: true };

const run = (...args: string[]): Promise<string[]> => runWith(FINDINGS, ...args);

async function runWith(findings: readonly SalvageFinding[], ...args: string[]): Promise<string[]> {
  const adapters = new FakeAdapters();
  const salvage: Salvage = async function* ([directory = ''], { onFinding }) {
    findings.forEach(onFinding);
    yield await Promise.resolve({
      directory,
      outcome: 'rewritten',
      needsPeers: false,
      reportFile: 'r',
      keptDirectory: 'd/log',
    } as const);
  };
  const loadOfflineExport = () => Promise.resolve({ salvage } as never);
  const deps = { ...adapters.createDeps(), loadOfflineExport };
  await runCommandLine(['salvage', '--data-dir', 'd', ...args], deps, PROGRAM_OPTIONS);
  return adapters.stdout.split('\n');
}

test('dht salvage names the rows of a key once, and ends with the losses and the set-aside files', async () => {
  expect((await run()).slice(0, 5)).toEqual([
    'b/parts (a version or an upload): may have lost its latest change',
    expect.stringContaining('body ab: set aside'),
    'b/lost: its latest change is lost',
    expect.stringContaining('lost records: 1, records that may be outdated: 2'),
    expect.stringContaining('d/salvaged/files'),
  ]);
});

test('dht salvage --json prints every finding', async () => {
  expect((await run('--json')).filter((line) => line.includes('"status"'))).toHaveLength(FINDINGS.length);
});

test('dht salvage names the directory of the old files', async () => {
  expect(await run()).toContainEqual(expect.stringContaining('The old files were kept in d/log.'));
});

test.each([
  ['lost records: unknown,', [GAP], true],
  ['lost records: at least 1,', [GAP, ...FINDINGS], true],
  ['lost records: 1,', [{ ...GAP, isGap: false }, ...FINDINGS], false],
  ['no loss found in the log (body files were not checked)', [], false],
])('dht salvage claims only what it knows: %s', async (text, findings, hasUnknownLosses) => {
  expect(await runWith(findings)).toContainEqual(expect.stringContaining(text));
  const summary = (await runWith(findings, '--json')).find((line) => line.includes('"summary"'));
  expect(JSON.parse(summary ?? '')).toMatchObject({ summary: { hasUnknownLosses } });
});
