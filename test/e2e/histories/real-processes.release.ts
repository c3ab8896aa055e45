import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { runHistory, type HistoryRunResult } from './history-run.ts';

const TEST_TIMEOUT_MS = 300_000;

let directory = '';
let output: string[] = [];

beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), 'dht-histories-'));
  output = [];
});

afterEach(() => {
  rmSync(directory, { recursive: true });
});

async function run(seconds: number, injectedBug: string): Promise<HistoryRunResult> {
  return await runHistory({
    api: 's3',
    seed: 5,
    seconds,
    nodes: 5,
    hasFaults: true,
    clients: 6,
    file: path.join(directory, 'history.jsonl'),
    environment: { HISTORIES_BUG: injectedBug },
    keepsDataOnFailure: injectedBug === '',
    print: (line) => output.push(line),
  }).catch((error: unknown) => {
    throw new Error(`${String(error)}\n${output.join('\n')}`);
  });
}

test(
  'histories stay linearizable under crashes, pauses, partitions, disk wipes and membership changes',
  async () => {
    const { violations, operationCount, faultCount } = await run(20, '');
    if (violations.length > 0) throw new Error(`${violations.join('\n')}\n${output.join('\n')}`);
    expect(operationCount).toBeGreaterThan(100);
    expect(faultCount).toBeGreaterThan(4);
  },
  TEST_TIMEOUT_MS,
);

test(
  'detects nodes that lose acknowledged deletes',
  async () => {
    const { violations } = await run(8, 'lostDeletes');
    expect(violations.filter((text) => /is not linearizable|includes deleted version/.test(text))).not.toEqual([]);
  },
  TEST_TIMEOUT_MS,
);

test(
  'detects nodes that read without a quorum',
  async () => {
    const { violations } = await run(20, 'localReads');
    expect(violations.filter((text) => text.includes('is not linearizable'))).not.toEqual([]);
  },
  TEST_TIMEOUT_MS,
);
