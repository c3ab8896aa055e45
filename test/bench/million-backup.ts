/** Measures whether beginning a backup blocks requests: windows with a begin alternate with equal ones without. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { backupSchema } from '../../src/common/domain/http/backup-types.ts';
import { median } from './median.ts';
import { ACCESS_KEY, type Dataset } from './million-dataset.ts';
import { runMixedLoad } from './million-latency.ts';
import type { Report } from './report.ts';

const BUDGET_MS = 100;
const ROUNDS = 10;
/** More would queue on a small machine, and hide a pause. */
const PUT_CONCURRENCY = 2;
const WARM_UP_MS = 5_000;
/** The load runs this long before and after the begin. */
const MARGIN_MS = 500;
/** Two backups must be over a second apart, and an earlier begin would only wait. */
const PAUSE_MS = 500;

export async function measureBackupLatency(dataset: Dataset, report: Report): Promise<void> {
  await runMixedLoad(dataset, AbortSignal.timeout(WARM_UP_MS));
  const beginMs: number[] = [];
  const slowestMs = { 'with a begin': [] as number[], 'without a begin': [] as number[] };
  for (let round = 0; round < ROUNDS; round++) {
    const begin = async (): Promise<void> => {
      const startMs = performance.now();
      await callBackup(dataset, 'begin', { durationSeconds: 600 });
      beginMs.push(performance.now() - startMs);
    };
    slowestMs['with a begin'].push(await measureSlowestRequest(dataset, begin));
    await callBackup(dataset, 'end', { isCopied: true });
    await sleep(PAUSE_MS);
    slowestMs['without a begin'].push(await measureSlowestRequest(dataset, () => sleep(beginMs[round])));
    await sleep(PAUSE_MS);
  }
  report({ label: 'backup: median begin, ms', value: median(beginMs) });
  report({ label: 'backup: slowest begin, ms', value: Math.max(...beginMs) });
  for (const [window, values] of Object.entries(slowestMs)) {
    const budget = window === 'with a begin' && { budget: BUDGET_MS };
    report({ label: `${window}: slowest request, ms`, value: Math.max(...values), ...budget });
    report({ label: `${window}: same, median of ${ROUNDS} windows`, value: median(values) });
  }
}

/** Returns the latency of the slowest PUT or listing around `action`, in milliseconds. */
async function measureSlowestRequest(dataset: Dataset, action: () => Promise<void>): Promise<number> {
  const controller = new AbortController();
  const window = sleep(MARGIN_MS)
    .then(action)
    .then(() => sleep(MARGIN_MS))
    .finally(() => controller.abort());
  const [results] = await Promise.all([runMixedLoad(dataset, controller.signal, PUT_CONCURRENCY), window]);
  return Math.max(...results.map(({ maxMs }) => maxMs));
}

async function callBackup(dataset: Dataset, step: 'begin' | 'end', body: object): Promise<void> {
  const response = await fetch(`${dataset.getNode(0).adminUrl}/v1/backup/${step}`, {
    method: 'POST',
    headers: { authorization: `Bearer ${ACCESS_KEY.id}:${ACCESS_KEY.secret}`, 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
  const text = await response.text();
  assert(response.ok, text);
  assert.deepEqual(backupSchema.parse(JSON.parse(text)).problems, []);
}
