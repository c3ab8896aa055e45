/**
 * A killed process leaves unsynced writes in the page cache. Recovery must make those writes durable before serving
 * them. The test kills the process at each disk operation in turn, restarts it, cuts the power, and checks that no
 * recovered state was lost.
 */
import { describe, expect, test } from '@jest/globals';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import { SimDisk } from '../../simulation/harness/sim-disk.ts';
import { ballot, bodyId, buildKeyAt, buildLiveRecord, openStoreOrThrow } from './store-fixture.ts';
import { createTestClock, createTestRandom } from './test-disk.ts';
import { peek } from '../../support/peek.ts';

const KEYS = [1, 2, 3, 4, 5, 6].map((n) => buildKeyAt(n * 1000));
const SMALL_STORE_OPTIONS = { segmentBytes: 4096, recordCacheBytes: 0, bodyCacheBytes: 0 };
const NO_LATENCY = { minMs: 0, maxMs: 0 };

function createDisk(seed: string, onOperation: (count: number) => void): SimDisk {
  return new SimDisk(
    {
      clock: createTestClock(),
      random: createTestRandom(seed),
      onOperation: (_operation, count) => {
        onOperation(count);
      },
    },
    { capacityBytes: 2 ** 30, syncLatency: NO_LATENCY, otherLatency: NO_LATENCY },
  );
}

/** Writes 1 KB objects sequentially, enough to roll over to a new segment. */
async function writeObjects(store: LocalStore): Promise<void> {
  for (const [i, key] of KEYS.entries()) {
    await store.registers.promise(key, 'n', ballot(i + 1), { bodyId: bodyId(i), bytes: Buffer.alloc(1000, i) });
    await store.registers.accept(key, 'n', ballot(i + 1), buildLiveRecord(ballot(i + 1), bodyId(i), 1000));
  }
}

/** Returns the recovered log position and each key's promised and accepted Paxos ballots. */
const readState = (store: LocalStore): readonly number[] => [
  store.node.recoveredPosition,
  ...KEYS.flatMap((key) => [
    peek(store).getSummary(key)?.promised.hlc ?? 0,
    peek(store).getSummary(key)?.accepted.hlc ?? 0,
  ]),
];

describe('after a process kill', () => {
  test.each(['killed', 'sync failed'])('recovered state survives a power failure (%s)', async (fault) => {
    let operations = 0;
    const baseline = createDisk('baseline', (count) => {
      operations = count;
    });
    await writeObjects(await openStoreOrThrow(baseline.boot(), SMALL_STORE_OPTIONS));
    expect(operations).toBeGreaterThan(30);
    for (let faultAt = 1; faultAt <= operations; faultAt++) {
      const disk: SimDisk = createDisk(`${fault} ${faultAt}`, (count) => {
        if (count === faultAt && fault === 'killed') disk.kill();
        if (count === faultAt && fault === 'sync failed') disk.failNext('sync', 'EIO');
      });
      const workload = openStoreOrThrow(disk.boot(), SMALL_STORE_OPTIONS)
        .then(writeObjects)
        .catch(() => undefined);
      const flushMicrotasks = async (): Promise<void> => {
        for (let i = 0; i < 2000; i++) await Promise.resolve();
      };
      await Promise.race([workload, flushMicrotasks()]);
      disk.kill();
      const recovered = readState(await openStoreOrThrow(disk.boot(), SMALL_STORE_OPTIONS));
      disk.crash();
      const afterPowerLoss = readState(await openStoreOrThrow(disk.boot(), SMALL_STORE_OPTIONS));
      for (const [i, value] of recovered.entries())
        expect({ faultAt, i, isKept: (afterPowerLoss[i] ?? 0) >= value }).toEqual({
          faultAt,
          i,
          isKept: true,
        });
    }
  });
});
