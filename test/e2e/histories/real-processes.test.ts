import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { runHistory, type HistoryRunResult } from './history-run.ts';

/** Founding, corruptions and the audits beside the run itself, on a busy machine. */
const TEST_MS_MAX = 300_000;

let directory = '';
let printed: string[] = [];

beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), 'dht-histories-'));
  printed = [];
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
    clients: 6,
    file: path.join(directory, 'history.jsonl'),
    environment: { HISTORIES_BUG: injectedBug },
    keepsDataOnFailure: injectedBug === '',
    print: (line) => printed.push(line),
  }).catch((error: unknown) => {
    throw new Error(`${String(error)}\n${printed.join('\n')}`);
  });
}

test(
  'the histories of a ring of real processes under kills, stops, cut wires, wiped disks, joins and leaves are ' +
    'linearizable, and nothing is lost',
  async () => {
    const { wrong, operationCount, faultCount } = await run(20, '');
    if (wrong.length > 0) throw new Error(`${wrong.join('\n')}\n${printed.join('\n')}`);
    expect(operationCount).toBeGreaterThan(100);
    expect(faultCount).toBeGreaterThan(4);
  },
  TEST_MS_MAX,
);

test(
  'a run notices nodes that lose acknowledged deletes',
  async () => {
    const { wrong } = await run(8, 'lostDeletes');
    expect(wrong.filter((text) => /is not linearizable|includes deleted version/.test(text))).not.toEqual([]);
  },
  TEST_MS_MAX,
);
