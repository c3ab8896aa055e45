/**
 * Measures log maintenance on a real disk: the event loop delay during a checkpoint of a million small objects, and the
 * log's space amplification under random overwrites.
 */
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { monitorEventLoopDelay, performance } from 'node:perf_hooks';
import { setTimeout as delay } from 'node:timers/promises';
import { NodeRandom } from '../../src/platform/runtime/secrets/node-random.ts';
import { NODE_TUNING } from '../../src/node/lifecycle/node-tuning.ts';
import type { LogMaintenanceTuning } from '../../src/storage/maintenance/log-maintenance.ts';
import type { LocalStore } from '../../src/storage/local-store.ts';
import type { Report } from './report.ts';
import { makeBallot, makeBodyId, makeKey, makeRecord, openStore } from './disk-store.ts';

const OBJECT_COUNT = Number(process.env['BENCH_OBJECTS'] ?? 1_000_000);
const OBJECT_BYTES = 256;
const BODY = randomBytes(OBJECT_BYTES);
const OVERWRITTEN_KEYS = 20_000;
const OVERWRITTEN_SIZE = 1024;
const WRITE_BATCH_SIZE = 500;
/** Roughly the peak write rate of a three-node cluster, in which every node stores every write. */
const CLUSTER_WRITES_PER_SECOND = 5_000;
const OVERWRITES_PER_KEY = 20;
/** Smaller than in production, so that this short benchmark triggers many checkpoints and compactions. */
const SMALL_TUNING = { segmentBytes: 1024 * 1024, checkpointBytes: 4 * 1024 * 1024 };

const random = new NodeRandom();

export async function runLogBench(report: Report): Promise<void> {
  const directory = await fs.mkdtemp(path.join(process.env['BENCH_DIRECTORY'] ?? tmpdir(), 'dht-log-bench-'));
  try {
    await benchCheckpointUnderLoad(path.join(directory, 'checkpoint'), report);
    await benchOverwrites(path.join(directory, 'unthrottled-overwrites'), Infinity, report);
    await benchOverwrites(path.join(directory, 'overwrites'), CLUSTER_WRITES_PER_SECOND, report);
  } finally {
    await fs.rm(directory, { recursive: true, force: true });
  }
}

function openTunedStore(
  directory: string,
  maintenance: Partial<LogMaintenanceTuning>,
  segmentBytes = NODE_TUNING.store.segmentBytes,
): Promise<LocalStore> {
  return openStore(directory, { segmentBytes, maintenance: { ...NODE_TUNING.store.maintenance, ...maintenance } });
}

function put(store: LocalStore, keyIndex: number, n: number, body: Buffer): Promise<void> {
  const name = `photos/2026/${keyIndex.toString().padStart(7, '0')}/original.x`;
  return store.registers.hold(makeKey(keyIndex), () => {
    void store.registers.promise(makeKey(keyIndex), name, makeBallot(n), { bodyId: makeBodyId(n), bytes: body });
    return store.registers.accept(makeKey(keyIndex), name, makeBallot(n), makeRecord(n, body.length));
  });
}

async function loadObjects(directory: string): Promise<void> {
  const store = await openTunedStore(directory, {});
  for (let n = 0; n < OBJECT_COUNT; n++) {
    const durable = put(store, n, n, BODY);
    if (n % 1000 === 999) await durable;
  }
  await store.registers.waitForFlush();
  await store.close();
}

/** Writes until a background checkpoint completes, and reports its duration and the event loop delay. */
async function benchCheckpointUnderLoad(directory: string, report: Report): Promise<void> {
  await loadObjects(directory);
  const store = await openTunedStore(directory, {});
  const loopDelay = monitorEventLoopDelay({ resolution: 1 });
  const initialCheckpoints = store.maintenance.report().checkpoints;
  loopDelay.enable();
  let n = OBJECT_COUNT;
  const end = performance.now() + 60_000;
  while (store.maintenance.report().checkpoints === initialCheckpoints && performance.now() < end) {
    const durable = put(store, n % OBJECT_COUNT, n, BODY);
    n++;
    if (n % 50 === 0) await durable;
  }
  loopDelay.disable();
  report({
    label: 'checkpoint under write load, seconds',
    value: store.maintenance.report().checkpointMs / 1000,
  });
  report({
    label: 'max event loop delay during checkpoint, ms',
    value: loopDelay.max / 1e6,
    p99Ms: loopDelay.percentile(99) / 1e6,
  });
  await store.close();
}

/** Pass Infinity as `writesPerSecond` for an unthrottled run, which exceeds any real cluster's write rate. */
async function benchOverwrites(directory: string, writesPerSecond: number, report: Report): Promise<void> {
  const store = await openTunedStore(
    directory,
    { checkpointBytes: SMALL_TUNING.checkpointBytes, bytesPerSecond: 1024 * 1024 * 1024 },
    SMALL_TUNING.segmentBytes,
  );
  const body = randomBytes(OVERWRITTEN_SIZE);
  const start = performance.now();
  let peakAmplification = 0;
  for (let n = 0; n < OVERWRITES_PER_KEY * OVERWRITTEN_KEYS; n++) {
    const durable = put(store, random.intBelow(OVERWRITTEN_KEYS), n, body);
    if (n % WRITE_BATCH_SIZE !== WRITE_BATCH_SIZE - 1) continue;
    await durable;
    await delay(Math.max(0, start + (n / writesPerSecond) * 1000 - performance.now()));
    if (n > OVERWRITTEN_KEYS)
      peakAmplification = Math.max(
        peakAmplification,
        store.totals().logBytes / Math.max(1, store.maintenance.report().liveBytes),
      );
  }
  const { liveBytes, copiedBytes } = store.maintenance.report();
  const { logBytes } = store.totals();
  const rateLabel = Number.isFinite(writesPerSecond) ? `${writesPerSecond} writes/s` : 'unthrottled';
  report({
    label: `space amplification after ${OVERWRITES_PER_KEY} overwrites per key, ${rateLabel}`,
    value: logBytes / liveBytes,
    budget: 2,
  });
  report({ label: 'peak space amplification', value: peakAmplification });
  report({ label: 'compaction bytes / bytes written', value: copiedBytes / store.node.durablePosition() });
  await store.close();
}
