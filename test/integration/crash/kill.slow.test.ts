/**
 * Repeatedly sends SIGKILL to a real process writing to the real disk. Every acknowledged write must be intact or
 * superseded.
 */
import { afterAll, expect, test } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { scaled } from '../../support/long-run.ts';
import { buildKeyAt } from '../../unit/storage/store-fixture.ts';
import { createCrashTestBody, openCrashTestStore } from './kill-store.ts';

const ROUNDS = scaled(4, 100);
const directory = mkdtempSync(path.join(tmpdir(), 'dht-kill-'));
afterAll(() => {
  rmSync(directory, { recursive: true, force: true });
});

/** Runs a child, kills it after `afterLines` acknowledged writes, and returns its output lines. */
async function runAndKill(firstWriteNumber: number, afterLines: number): Promise<string[]> {
  const child = spawn(
    process.execPath,
    [path.join(import.meta.dirname, 'kill-child.ts'), directory, String(firstWriteNumber)],
    {
      stdio: ['ignore', 'pipe', 'inherit'],
    },
  );
  let text = '';
  child.stdout.on('data', (chunk: Buffer) => {
    text += chunk.toString();
    if (text.split('\n').length > afterLines) child.kill('SIGKILL');
  });
  await once(child, 'close');
  return text.split('\n').slice(0, -1);
}

test(
  `loses no acknowledged write across ${ROUNDS} SIGKILLs`,
  async () => {
    const lastAckedWriteByKey = new Map<number, number>();
    let nextWriteNumber = 1;
    let checkpoints = 0;
    for (let round = 0; round < ROUNDS; round++) {
      for (const line of await runAndKill(nextWriteNumber, 200 + Math.floor(Math.random() * 1500))) {
        const [keyIndex = 0, writeNumber = 0] = line.split(' ').map(Number);
        lastAckedWriteByKey.set(keyIndex, Math.max(writeNumber, lastAckedWriteByKey.get(keyIndex) ?? 0));
        nextWriteNumber = Math.max(nextWriteNumber, writeNumber + 100);
      }
      const store = await openCrashTestStore(directory);
      if (store.maintenance.report().checkpointBytes > 0) checkpoints++;
      for (const [keyIndex, writeNumber] of lastAckedWriteByKey) {
        const summary = await store.registers.readSummary(buildKeyAt(keyIndex));
        // The workload stores its write number in the ballot's `hlc` (hybrid logical clock) field.
        expect(summary?.accepted.hlc ?? 0).toBeGreaterThanOrEqual(writeNumber);
        if (summary?.bodyId === undefined || summary.bodyId === null) throw new Error('no body');
        const body = await store.bodies.readBody(buildKeyAt(keyIndex), summary.bodyId, 0, 1e6);
        expect(body?.bytes.equals(createCrashTestBody(summary.accepted.hlc))).toBe(true);
      }
      await store.close();
    }
    expect(lastAckedWriteByKey.size).toBeGreaterThan(200);
    expect(checkpoints).toBeGreaterThan(ROUNDS / 2);
  },
  60_000 + ROUNDS * 20_000,
);
