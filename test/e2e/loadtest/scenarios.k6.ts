/**
 * Runs the k6 scenarios. They must pass against a real three-node cluster and fail against a store with injected bugs.
 */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { startLocalTarget } from '../../../loadtest/runner/local-target.ts';
import type { Target } from '../../../loadtest/runner/target.ts';
import { FaultyStore, type Fault } from './faulty-store.ts';

const RUNNER_SCRIPT = path.resolve(import.meta.dirname, '../../../loadtest/runner/main.ts');

interface RunResult {
  readonly status: number | null;
  readonly text: string;
}

async function runLoadTest(args: readonly string[], token = ''): Promise<RunResult> {
  const child = spawn(process.execPath, [RUNNER_SCRIPT, '--profile', 'smoke', ...args], {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, TOKEN: token },
  });
  let text = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (text += chunk.toString()));
  const [status] = (await once(child, 'close')) as [number | null];
  return { status, text };
}

describe('on a real cluster', () => {
  let target: Target;
  beforeAll(async () => {
    target = await startLocalTarget(3);
  });
  afterAll(() => target.stop());

  test.each([
    'smoke',
    'read-your-writes',
    'list-head-conditional --seconds 2',
    'large --seconds 2',
    'smoke --api v1',
    'list-head-conditional --seconds 1 --api v1',
  ])('%s passes', async (args) => {
    const { status, text } = await runLoadTest([...args.split(' '), '--url', target.baseUrls.join()], target.token);
    if (status !== 0) throw new Error(`Exit code ${String(status)}\n${text}`);
    expect(text).toContain(': passed');
  });

  test('a wrong secret key fails the run', async () => {
    expect(await runLoadTest(['smoke', '--url', target.baseUrls.join()], 'root:wrong')).toMatchObject({
      status: 2,
      text: expect.stringContaining('SignatureDoesNotMatch'),
    });
  });
});

describe('on a faulty store', () => {
  async function runAgainst(fault: Fault, ...args: readonly string[]): Promise<RunResult> {
    const store = await FaultyStore.start(fault);
    try {
      return await runLoadTest([...args, '--url', store.url, '--no-verify']);
    } finally {
      store.stop();
    }
  }

  test.each<[Fault, string, string]>([
    ['none', 'read-your-writes', ': passed'],
    ['loses-objects', 'steady --seconds 1', 'FAILED  lost_objects'],
    ['loses-noncurrent', 'read-your-writes', 'FAILED  lost_objects'],
    ['loses-multipart', 'smoke', 'FAILED  lost_objects'],
    ['corrupts', 'smoke', 'FAILED  corrupt_objects'],
    ['stale', 'read-your-writes', 'FAILED  stale_reads'],
  ])('with injected fault "%s", scenario "%s" prints "%s"', async (fault, args, line) => {
    expect(await runAgainst(fault, ...args.split(' '))).toEqual({
      status: fault === 'none' ? 0 : 1,
      text: expect.stringContaining(line),
    });
  });

  test('the verify scenario reports an acknowledged object that has since disappeared', async () => {
    const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-loadtest-'));
    try {
      const keysFile = path.join(directory, 'acknowledged.json');
      await writeFile(keysFile, JSON.stringify([['load/steady/1/k0', 1, '00000000000001']]));
      expect(await runAgainst('none', 'verify', '--keys-file', keysFile)).toEqual({
        status: 1,
        text: expect.stringContaining('FAILED  lost_objects'),
      });
    } finally {
      await rm(directory, { recursive: true });
    }
  });
});
